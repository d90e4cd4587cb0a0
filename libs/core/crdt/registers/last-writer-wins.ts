import type { Dot } from '../../clocks/dot.js';
import { compareTimes, type HybridTimestamp } from '../../clocks/hybrid-timestamp.js';
import { sameValue } from '../../encoding/canonical-json.js';
import type { Json } from '../../encoding/json.js';
import type { MergePolicy, ValueSchema } from '../policy.js';
import { decodeTime, encodeTime } from '../state-codec.js';
import {
  decodeWrites,
  encodeWrite,
  hasShownWrite,
  linkTwins,
  shownWrites,
  unseenBy,
  withWrite,
  type Write,
} from '../writes.js';
import { decideSet, readSet, type RegisterChange } from './register-change.js';

interface TimedWrite extends Write {
  readonly time: HybridTimestamp;
  readonly value: Json;
}

/** The writes that no later write replaced and no delete removed, in order of dots. Usually one. */
export type LastWriterWins = readonly TimedWrite[];

/**
 * A last-writer-wins register. A write replaces the writes it has seen. Of concurrent writes, the one with the greatest
 * hybrid timestamp is the value.
 *
 * The state keeps all concurrent writes, and timestamps are compared only when the value is read. Keeping just the winner
 * would not converge: "later by causality, else by timestamp" is not transitive (PROTOCOL §4).
 *
 * Source: Preguiça et al., "Conflict-free Replicated Data Types: Overview", 2018, §3.2, arXiv:1806.10254, with the
 * timestamps of Kulkarni et al., "Logical Physical Clocks", 2014.
 *
 * @param schema checks the values of clients. Default: any JSON is valid.
 */
export function lastWriterWins(schema?: ValueSchema): MergePolicy<LastWriterWins, RegisterChange> {
  const policy: MergePolicy<LastWriterWins, RegisterChange> = {
    name: 'last-writer-wins',
    code: 'lww',
    description: { name: 'last-writer-wins', schema: schema?.description ?? null },
    valueSchema: schema,
    replacesObserved: false,

    initial: () => [],
    decide: (state, operation, { isRestoring }) =>
      decideSet('last-writer-wins', operation, { schema, stored: isRestoring ? 'all' : state }),
    readChange: readSet,
    writeChange: ({ value }) => ({ value }),

    evolve: (state, { change: { value }, event }) =>
      withWrite(unseenBy(state, event), { dot: event.dot, time: event.time, value }),
    link: linkTwins,
    remove: (state, { event }) => unseenBy(state, event),
    showsWrite: hasShownWrite,
    scopeOf: () => ({ path: [], removes: 'nothing' }),

    isNoop: (state, { change: { value } }) => sameValue(policy.value(state), value),
    conflictsAt(state) {
      const writes = shownWrites(state);
      if (writes.length < 2) return [];
      const shown = policy.value(state);
      const kept: Dot[] = [];
      const lost: Dot[] = [];
      for (const { dot, value } of writes) (sameValue(value, shown) ? kept : lost).push(dot);
      return lost.length === 0 ? [] : [{ path: [], kept, lost }];
    },

    value: (state) => latestOf(state)?.value ?? null,
    isVisible(state, { value }) {
      const latest = latestOf(state);
      return latest !== undefined && sameValue(latest.value, value);
    },
    encode: (state) => state.map((write) => encodeWrite(write, encodeTime(write.time), write.value)),
    decode: (json) => decodeWrites(json, 2, (time, value = null) => ({ time: decodeTime(time), value })),
  };
  return policy;
}

function latestOf(state: LastWriterWins): TimedWrite | undefined {
  let latest: TimedWrite | undefined;
  for (const write of shownWrites(state))
    if (!latest || compareTimes(write.time, latest.time) > 0) latest = write;
  return latest;
}
