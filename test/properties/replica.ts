import { dotKey, type Dot } from '@atoll/core/clocks/dot.js';
import { seqOf, type VersionVector } from '@atoll/core/clocks/version-vector.js';
import { indexOfTail, mayConflict, type ConflictIndex } from '@atoll/core/conflicts/conflict-index.js';
import {
  EntityConflicts,
  isFinal,
  missedFinalResolver,
  type KnownConflicts,
} from '@atoll/core/conflicts/entity-conflicts.js';
import { resolveInSteps, type TrackedConflict } from '@atoll/core/conflicts/resolution-tracker.js';
import { resolvedBy, unresolved } from '@atoll/core/conflicts/resolutions.js';
import {
  findAllConflicts,
  conflictKeyText,
  findConflicts,
  type ConflictPair,
} from '@atoll/core/conflicts/conflicts.js';
import { pairsPerEventMax } from '@atoll/core/conflicts/footprints.js';
import { canonicalText } from '@atoll/core/encoding/canonical-json.js';
import { runToEnd } from '@atoll/core/encoding/collections.js';
import type { Json } from '@atoll/core/encoding/json.js';
import { parseJson } from '@atoll/core/encoding/parse-json.js';
import { applyEvent } from '@atoll/core/entity/apply-event.js';
import {
  decodeEntity,
  emptyEntity,
  encodeEntity,
  type EntityState,
} from '@atoll/core/entity/entity-state.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import { rebuildFromLog } from '@atoll/core/entity/rebuild-from-log.js';
import type { Event } from '@atoll/core/events/event.js';
import { attemptsAmong } from './entity-histories.js';

/** One entity in a region that applies events as they arrive. */
export interface Replica {
  readonly type: EntityType;
  readonly log: readonly Event[];
  readonly state: EntityState;
  /** How often the state had to be computed again from the log. */
  readonly rebuilds: number;
}

export function emptyReplica(type: EntityType): Replica {
  return { type, log: [], state: emptyEntity, rebuilds: 0 };
}

/** Applies one event. An event that the replica has already must change nothing. */
export function receive(replica: Replica, event: Event): Replica {
  const { type, state } = replica;
  const applied = applyEvent(type, state, event, attemptsAmong(replica.log, event));
  const isKnown = replica.log.some(({ dot }) => dotKey(dot) === dotKey(event.dot));
  const log = isKnown ? replica.log : [...replica.log, event];
  if (applied.kind === 'applied') return { ...replica, log, state: applied.state };
  return { ...replica, log, state: rebuildFromLog(type, log), rebuilds: replica.rebuilds + 1 };
}

/** Encodes and decodes the state, as a restart does. */
export function restart({ type, state, ...replica }: Replica): Replica {
  const text = canonicalText(encodeEntity(type, state));
  return { ...replica, type, state: decodeEntity(type, parseJson(text) as Json) };
}

/** Computes the state again from the log. */
export function rebuild(replica: Replica): Replica {
  return { ...replica, state: rebuildFromLog(replica.type, replica.log) };
}

/** The stored form of the state. Equal states have equal bytes. */
export function storedBytes({ type, state }: Replica): string {
  return canonicalText(encodeEntity(type, state));
}

/** Finds conflicts as a region does, one event at a time. */
export class IncrementalConflicts {
  readonly #pairs = new Map<string, ConflictPair>();
  #index: ConflictIndex | undefined;
  /** How often a longer tail of the log was needed. */
  lowered = 0;
  /** How many pairs were withdrawn because of duplicates. */
  withdrawn = 0;

  /**
   * @param indexed keeps an index of the tail between events, as regions do for busy entities
   * @param pairsMax see `pairsPerEventMax`
   */
  constructor(
    readonly indexed: boolean,
    readonly pairsMax = pairsPerEventMax,
  ) {}

  /** Compares an event with the log before it is applied. */
  compare(before: Replica, event: Event): void {
    const { type, log, state } = before;
    if (log.some(({ dot }) => dotKey(dot) === dotKey(event.dot))) return;
    const applied = applyEvent(type, state, event, attemptsAmong(log, event));
    if (applied.kind === 'rebuild' && applied.reason === 'duplicate') return this.#startAgain(before, event);
    if (this.indexed)
      this.#index ??= indexOfTail(type, { above: new Map(), events: log }, state.attempts, this.pairsMax);
    if (this.#index && !event.unread && !mayConflict(type, event, state)) return this.#index.add(event);
    for (const pair of this.#findPairs(before, event)) this.#pairs.set(conflictKeyText(pair, 0), pair);
  }

  #startAgain({ type, log }: Replica, event: Event): void {
    this.#index = undefined;
    const before = this.texts();
    this.#pairs.clear();
    for (const pair of findAllConflicts(type, [...log, event], this.pairsMax))
      this.#pairs.set(conflictKeyText(pair, 0), pair);
    this.withdrawn += before.filter((text) => !this.#pairs.has(text)).length;
  }

  #findPairs({ type, log, state }: Replica, event: Event): readonly ConflictPair[] {
    let above: VersionVector = state.seen;
    for (;;) {
      const from = above;
      const events = log.filter(({ dot }) => dot.seq > seqOf(from, dot.actor));
      const index = this.#index === undefined ? {} : { index: this.#index };
      const found = findConflicts({
        type,
        event,
        state,
        tail: { above, events },
        pairsMax: this.pairsMax,
        ...index,
      });
      if (found.kind === 'pairs') return found.pairs;
      if (
        [...found.above.values()].reduce((a, b) => a + b, 0) >= [...above.values()].reduce((a, b) => a + b, 0)
      ) {
        throw new Error('expected a request for a longer tail');
      }
      above = found.above;
      this.lowered += 1;
    }
  }

  get pairs(): readonly ConflictPair[] {
    return [...this.#pairs.values()];
  }

  texts(): readonly string[] {
    return [...this.#pairs.keys()].sort();
  }
}

/** Conflicts with the events that resolved them, as a region keeps them: a summary in memory, and rows in a database. */
export class IncrementalResolutions {
  readonly #pairs = new IncrementalConflicts(false);
  readonly #rows = new Map<string, TrackedConflict>();
  #known: KnownConflicts = { summary: undefined, conflicts: undefined };
  /** How often the rows were read from the database. */
  reads = 0;

  /**
   * @param stable events with which the region expects no later event to be concurrent
   * @param isEvicted whether the region forgets the conflicts after the event, except for their summary
   */
  apply(before: Replica, event: Event, stable: VersionVector, isEvicted: boolean): void {
    const { type, log, state } = before;
    if (log.some(({ dot }) => dotKey(dot) === dotKey(event.dot))) return;
    const known = new Set(this.#pairs.texts());
    this.#pairs.compare(before, event);
    const events = [...log, event];
    const added = this.#pairs.pairs
      .filter((pair) => !known.has(conflictKeyText(pair, 0)))
      .map((pair) => tracked(type, pair, events));
    let conflicts = new EntityConflicts(this.#known);
    const applied = applyEvent(type, state, event, attemptsAmong(log, event));
    if (applied.kind === 'rebuild' && applied.reason === 'duplicate') {
      const { attempts } = rebuildFromLog(type, events);
      const pairs = this.#pairs.pairs.map((pair) => tracked(type, pair, events));
      const all = runToEnd(resolveInSteps(type, pairs, { events, attempts }));
      conflicts.replace(type, attempts, all);
      this.#rows.clear();
      for (const row of all) this.#rows.set(row.id, row);
    } else {
      if (missedFinalResolver(conflicts, event))
        conflicts.replace(type, state.attempts, [...this.#rows.values()]);
      let changed = conflicts.apply(type, state.attempts, event);
      if (changed === undefined) {
        this.reads += 1;
        const rows = [...this.#rows.values()].filter((row) => !isFinal(row, conflicts.finalResolvers));
        conflicts = new EntityConflicts({ ...this.#known, conflicts: rows });
        changed = conflicts.apply(type, state.attempts, event) ?? [];
      }
      conflicts.add(type, state.attempts, added);
      for (const row of [...changed, ...added]) this.#rows.set(row.id, row);
    }
    this.#known = { ...conflicts.known(stable), ...(isEvicted && { conflicts: undefined }) };
  }

  texts(): readonly string[] {
    return [...this.#rows.values()]
      .map(({ id, resolutions }) => `${id} ${textOf(resolvedBy(resolutions))}`)
      .sort();
  }

  /** The conflicts that are open by the summary alone. */
  get isOpen(): boolean {
    return this.#known.summary?.isOpen ?? false;
  }
}

/** A conflict without resolutions. */
function tracked(type: EntityType, pair: ConflictPair, events: readonly Event[]): TrackedConflict {
  const [low, high] = [pair.low, pair.high].map((dot) =>
    events.find((event) => dotKey(event.dot) === dotKey(dot)),
  );
  if (!low || !high) throw new Error('both sides of a conflict are in the log');
  const { field } = pair;
  return { id: conflictKeyText(pair, 0), ...pair, resolutions: unresolved(type, field, low, high) };
}

function textOf(dot: Dot | null | undefined): string {
  return dot ? dotKey(dot) : 'open';
}
