import { dotKey } from '@atoll/core/clocks/dot.js';
import {
  covers,
  emptyVector,
  encodeVector,
  includes,
  intersection,
  withDot,
  type VersionVector,
} from '@atoll/core/clocks/version-vector.js';
import { attemptsByDot, groupIntoCommands } from '@atoll/core/crdt/duplicates.js';
import { canonicalText } from '@atoll/core/encoding/canonical-json.js';
import { getOrPut } from '@atoll/core/encoding/collections.js';
import type { Json } from '@atoll/core/encoding/json.js';
import { parseJson } from '@atoll/core/encoding/parse-json.js';
import {
  canRebuildFrom,
  decodeCheckpoint,
  emptyCheckpoint,
  encodeCheckpoint,
  type Checkpoint,
} from '@atoll/core/entity/checkpoint.js';
import { emptyEntity, type EntityState } from '@atoll/core/entity/entity-state.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import { rebuildFromLog } from '@atoll/core/entity/rebuild-from-log.js';
import type { Event } from '@atoll/core/events/event.js';
import {
  beforeLastEvents,
  outlineOf,
  pageOf,
  replay,
  type ReplayGoal,
  type ReplaySource,
} from '@atoll/core/retention/replay.js';
import { inRandomOrder, randomBelow } from './entity-histories.js';

/** How often a history led to situations that the test is about. */
export interface CheckpointCounts {
  checkpoints: number;
  /** Rebuilds from a checkpoint with at least one later event. */
  partial: number;
  /** Checkpoints with retried commands. */
  attempts: number;
  /** Rebuilds with events that are concurrent with those of the checkpoint. */
  concurrent: number;
  /** Checkpoints that were made for events which had arrived and were not applied yet. */
  prepared: number;
}

export const noCheckpointCounts = (): CheckpointCounts => ({
  checkpoints: 0,
  partial: 0,
  attempts: 0,
  concurrent: 0,
  prepared: 0,
});

/** Applies the events of one entity in some order, as a region does, and rebuilds it from checkpoints at any time. */
export function checkCheckpoints(
  type: EntityType,
  events: readonly Event[],
  { seed, counts, expectSame }: CheckpointCheck,
): void {
  const random = randomBelow(seed);
  const order = [...new Set(inRandomOrder(events, seed))];
  // Not from the last state: an erasure takes the attempts out of it.
  const attempts = attemptsByDot(groupIntoCommands(order));
  let stored = emptyCheckpoint;
  // Most of the time goes into rebuilds, and a log is often needed several times.
  const states = new Map<string, EntityState>();
  const stateOf = (log: readonly Event[]): EntityState =>
    getOrPut(states, canonicalText(encodeVector(lastOf(log))), () => rebuildFromLog(type, log));
  const compare = (checkpoint: Checkpoint, log: readonly Event[]): void => {
    // Both sides would be the same computation.
    if (checkpoint.state === emptyEntity) return;
    const later = above(log, checkpoint.state.seen);
    expectSame(rebuildFromLog(type, later, checkpoint.state), stateOf(log));
    if (checkpoint.state.events > 0 && later.length > 0) counts.partial += 1;
    if (checkpoint.state.attempts.size > 0) counts.attempts += 1;
    if (later.some(({ context }) => !covers(context, checkpoint.state.seen))) counts.concurrent += 1;
  };
  /** Adds all further events with which the checkpoint can still be used. */
  const compareWhileUsable = (checkpoint: Checkpoint, log: readonly Event[]): void => {
    const usable = [...log];
    for (const event of order.slice(log.length)) {
      if (!covers(lastOf(usable), event.context)) continue;
      const later = above([...usable, event], checkpoint.state.seen);
      if (!canRebuildFrom(checkpoint, later, (dot) => attempts.get(dotKey(dot)) ?? [])) continue;
      usable.push(event);
      if (!covers(event.context, checkpoint.state.seen)) compare(checkpoint, usable);
    }
    compare(checkpoint, usable);
  };
  for (let applied = 1; applied <= order.length; applied += 1) {
    const log = order.slice(0, applied);
    const missing = order.slice(applied);
    const seen = lastOf(log);
    const [from, pageSize] = [stored, 1 + random(9)];
    const target = () => ({ current: stateOf(log), from, pageSize });
    if (random(4) === 0) {
      const upTo = missing.reduce((vector, { context }) => intersection(vector, context), seen);
      const next = advanced(type, log, { ...target(), upTo, pending: [] });
      if (next.state !== stored.state) counts.checkpoints += 1;
      stored = restarted(next);
      if (!canRebuildFrom(stored, above(log, next.state.seen))) throw new Error('the checkpoint is unusable');
    }
    if (random(8) === 0) {
      const pending = missing.slice(0, random(4));
      const prepared = advanced(type, [...log, ...pending], { ...target(), upTo: seen, pending });
      compareWhileUsable(prepared, [...log, ...pending]);
      if (pending.some(({ context }) => !covers(context, prepared.state.seen))) counts.prepared += 1;
    }
    if (random(4) === 0) {
      const upTo = beforeLastEvents(outlineOf(stateOf(log)), log, 4 + random(12));
      compareWhileUsable(advanced(type, log, { ...target(), upTo, pending: [] }), log);
    }
    if (random(4) === 0 || missing.length === 0) compare(stored, log);
  }
}

interface CheckpointCheck {
  readonly seed: number;
  readonly counts: CheckpointCounts;
  readonly expectSame: (fromCheckpoint: EntityState, fromLog: EntityState) => void;
}

interface Advance {
  readonly from: Checkpoint;
  readonly upTo: VersionVector;
  readonly current: EntityState;
  readonly pending: readonly Event[];
  readonly pageSize: number;
}

/** Moves a checkpoint forward with events from memory. */
export function advanced(
  type: EntityType,
  log: readonly Event[],
  { from, upTo, current, pending, pageSize }: Advance,
  baseSnapshot = from,
): Checkpoint {
  const source = {
    type,
    outline: outlineOf(current),
    start: from,
    baseSnapshot,
    pageSizeFor: () => pageSize,
  };
  return replayed(log, source, { kind: 'checkpoint', upTo, pending });
}

function replayed(log: readonly Event[], source: ReplaySource, goal: ReplayGoal): Checkpoint {
  const sorted = log.toSorted((a, b) => a.dot.seq - b.dot.seq);
  const steps = replay(source, goal);
  let step = steps.next();
  while (!step.done) step = steps.next(pageOf(sorted, step.value));
  return step.value;
}

const above = (events: readonly Event[], vector: VersionVector): readonly Event[] =>
  events.filter(({ dot }) => !includes(vector, dot));

function lastOf(events: readonly Event[], before = emptyVector): VersionVector {
  return events.reduce((vector, { dot }) => withDot(vector, dot), before);
}

/** The checkpoint as it is read from the database. */
const restarted = (checkpoint: Checkpoint): Checkpoint =>
  decodeCheckpoint(parseJson(canonicalText(encodeCheckpoint(checkpoint))) as Json);
