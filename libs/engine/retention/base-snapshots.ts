import { formatDot } from '@atoll/core/clocks/dot.js';
import {
  covers,
  emptyVector,
  includes,
  intersection,
  union,
  withDot,
  type VersionVector,
} from '@atoll/core/clocks/version-vector.js';
import { canonicalText } from '@atoll/core/encoding/canonical-json.js';
import { advanceCheckpoint } from '@atoll/core/entity/checkpoint.js';
import type { EntityState } from '@atoll/core/entity/entity-state.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import { countErased, withoutErased } from '@atoll/core/entity/erasure.js';
import { OperatingError } from '@atoll/core/errors.js';
import { entityKey, type EntityRef, type Event } from '@atoll/core/events/event.js';
import { countsForStability } from '@atoll/core/lifecycle/removals.js';
import {
  decodeBaseSnapshot,
  emptyBaseSnapshot,
  encodeBaseSnapshot,
  findGap,
  keptEvents,
  type BaseSnapshot,
} from '@atoll/core/retention/base-snapshot.js';
import type { KnownTypes } from '../schemas/known-types.js';
import { checkReadable, checkReadableBaseSnapshot } from '../executor/readable-history.js';
import { eventPages, firstPageEvents, type ReadEvents } from '../history/entity-events.js';
import { entitiesAtOnce, readShortHistories } from '../history/event-rows.js';
import { sleep } from '../ports/clock.js';
import type { BaseSnapshotChange } from '../ports/retention-log.js';
import { isStorageError } from '../runtime/errors.js';
import { EventsMissing } from '../runtime/log-gap.js';
import type { RegionContext } from '../runtime/region-context.js';
import { decodeStored, decodeStoredState } from '../shard/decode-stored-state.js';
import type { ShardState } from '../shard/shard-state.js';
import { ownerOf, type CompactionTarget } from './watermarks.js';

/** Why the base snapshot of an entity cannot move. */
export interface Obstacle {
  readonly cause: 'policies' | 'damage';
  /** A sentence without a full stop. */
  readonly detail: string;
}

interface StoredEntity {
  readonly entity: EntityRef;
  readonly present: EntityState;
  readonly baseSnapshot: BaseSnapshot;
  /** All events above the base snapshot, if they were read already. */
  readonly events?: readonly Event[] | undefined;
}

/** Limits the entities whose states are read together, and whose base snapshots are written together. */
const bytesAtOnce = 2 * 1024 * 1024;

/** Moves the base snapshots of entities forward, and deletes their events (PROTOCOL §16). */
export class BaseSnapshots {
  constructor(
    private readonly context: RegionContext,
    private readonly knownTypes: Pick<KnownTypes, 'makeFinal' | 'isFinalIn'>,
  ) {}

  /**
   * A base snapshot stays behind the target if an attempt of one of its commands, or a revocation of escrow, is later. It then moves with that event.
   * Concurrent calls are safe: of two that start from the same base snapshot, one has no effect.
   *
   * @param ids of different entities in the shard
   * @returns the first obstacle. The other entities have moved
   * @throws LogUnavailable
   */
  async advance(
    state: ShardState,
    type: EntityType,
    ids: readonly string[],
    target: CompactionTarget,
  ): Promise<Obstacle | undefined> {
    const { log } = this.context;
    let obstacle: Obstacle | undefined;
    for (let from = 0; from < ids.length;) {
      const entities = ids.slice(from, from + entitiesAtOnce).map((id) => ({ type: type.name, id }));
      const states = await log.states(entities, bytesAtOnce);
      const baseSnapshots = await log.baseSnapshots(entities.slice(0, states.length), bytesAtOnce);
      const readable: (StoredEntity & { readonly shard: number })[] = [];
      for (const [index, entity] of entities.slice(0, baseSnapshots.length).entries()) {
        const [present, baseSnapshot] = [states[index]?.state, baseSnapshots[index]];
        // All its events were discarded.
        if (present === undefined) continue;
        const stored = await orDamage(entity, () => decode(type, entity, { present, baseSnapshot }));
        if ('cause' in stored) obstacle ??= stored;
        else readable.push({ ...stored, shard: state.shard });
      }
      const histories = await readShortHistories(this.context, readable);
      const changes: BaseSnapshotChange[] = [];
      for (const stored of readable) {
        const events = histories.get(stored.entity.id);
        const result = await orDamage(stored.entity, () =>
          this.nextBaseSnapshot(state, type, { ...stored, events }, target),
        );
        if (result && 'cause' in result) obstacle ??= result;
        else if (result) changes.push(result);
      }
      if (changes.length > 0) await this.store(state, type, changes);
      from += baseSnapshots.length;
    }
    return obstacle;
  }

  /**
   * Moves the base snapshot of an entity past its erased events in a watermark (PROTOCOL §17). It only counts them, so no policy is involved.
   *
   * @returns `kept` if the compaction had no effect, because another process owns the shard or has moved the base snapshot
   * @throws LogUnavailable
   */
  async deleteErased(
    state: ShardState,
    type: EntityType,
    entity: EntityRef,
    watermark: VersionVector,
  ): Promise<Obstacle | 'deleted' | 'kept'> {
    const { log } = this.context;
    const [row] = await log.states([entity], Infinity);
    const [baseSnapshot] = await log.baseSnapshots([entity], Infinity);
    return orDamage(entity, async () => {
      const stored =
        row?.state === undefined ? undefined : decode(type, entity, { present: row.state, baseSnapshot });
      const erased = stored?.present.erased;
      if (!erased)
        throw new OperatingError('internal', `The state of ${entityKey(entity)} does not have its erasure`);
      const last = intersection(watermark, erased.events);
      const read: ReadEvents = async (above, limit) =>
        (await this.readPage(state.shard, stored, { above, limit })).filter(({ dot }) => includes(last, dot));
      let after = stored.baseSnapshot.state;
      for await (const page of eventPages(this.context, read, after.seen))
        after = countErased(after, erased.by, page);
      const moved = {
        ...stored.baseSnapshot,
        state: after,
        known: union(stored.baseSnapshot.known, union(after.seen, erased.by)),
      };
      checkReadableBaseSnapshot(entity, moved);
      await this.store(state, type, [baseSnapshotChange(type, stored, moved)]);
      // Of each actor, one erasure stays.
      const left = await log.entityEvents(entity, state.shard, emptyVector, 2);
      return left.some(({ event }) => event.erasure === undefined && includes(last, event.dot))
        ? 'kept'
        : 'deleted';
    });
  }

  /** @throws LogUnavailable */
  private async store(
    state: ShardState,
    type: EntityType,
    changes: readonly BaseSnapshotChange[],
  ): Promise<void> {
    const { log, telemetry } = this.context;
    telemetry.count(
      'events_compacted_total',
      { type: type.name },
      await log.compactEvents(ownerOf(state), changes),
    );
  }

  /** @returns `undefined` if the entity has no base snapshot, and gets none @throws OperatingError if it cannot be read; LogUnavailable */
  private async nextBaseSnapshot(
    state: ShardState,
    type: EntityType,
    stored: StoredEntity,
    { upTo, next }: CompactionTarget,
  ): Promise<BaseSnapshotChange | Obstacle | undefined> {
    const { entity, present, baseSnapshot: before } = stored;
    checkReadableBaseSnapshot(entity, before);
    if (present.isOutdated)
      return { cause: 'policies', detail: `${entityKey(entity)} has a field with another policy` };
    const current = { ...present, seen: intersection(present.seen, next) };
    const steps = advanceCheckpoint(type, before, { upTo, current, pending: [] }, firstPageEvents);
    let { known, untilMillis } = before;
    // The base snapshot does not have the changes that these have erased, also if they are later than `next`.
    if (present.erased) known = union(known, present.erased.by);
    let step = steps.next();
    while (!step.done) {
      const page = await this.readPage(state.shard, stored, step.value);
      const events = page.filter(({ dot, context }) => includes(next, dot) && covers(next, context));
      checkReadable(type, entity, events, present);
      // No policy reads an erased event, and its timestamp may be far ahead.
      const counted = withoutErased(events, present.erased?.by);
      const obstacle = await this.requireFinal(state, type, counted);
      if (obstacle) return obstacle;
      for (const { dot } of events) known = withDot(known, dot);
      for (const { time } of counted) untilMillis = Math.max(untilMillis, time.wallMillis);
      step = steps.next(events);
      if (!step.done && !stored.events) await sleep(this.context.clock, 0);
    }
    // An unchanged base snapshot is stored again, because an interrupted compaction may have left some of its events.
    const baseSnapshot =
      step.value.state === before.state ? before : { state: step.value.state, known, untilMillis };
    return baseSnapshot.state.events === 0 ? undefined : baseSnapshotChange(type, stored, baseSnapshot);
  }

  /** Damage must not become part of a base snapshot: other regions compact the event too. @throws EventsMissing, LogUnavailable */
  private async readPage(
    shard: number,
    { entity, present, events: known }: StoredEntity,
    request: Parameters<typeof findGap>[1],
  ): Promise<readonly Event[]> {
    const { log, hashing } = this.context;
    const stored = known ? [] : await log.entityEvents(entity, shard, request.above, request.limit);
    const events =
      known?.filter(({ dot }) => !includes(request.above, dot)) ?? stored.map(({ event }) => event);
    const damaged = stored.find(({ bytes, hash }) => hashing.sha256Hex(bytes) !== hash)?.event.dot;
    const gap = damaged ?? findGap(events, request, present.seen);
    if (gap) throw new EventsMissing(`an intact event ${formatDot(gap, shard)} of ${entityKey(entity)}`);
    return events;
  }

  /** A revision needs all changes of its field, so no region may make one after the first is compacted. @throws LogUnavailable */
  private async requireFinal(
    { actors }: ShardState,
    type: EntityType,
    events: readonly Event[],
  ): Promise<Obstacle | undefined> {
    const { identity, peers } = this.context;
    const regions = [
      identity.region,
      ...peers.regions.filter((region) => countsForStability(actors, region)),
    ];
    const fields = new Set(events.flatMap(({ changes }) => changes.map(({ field }) => field)));
    const open = [...fields].filter((field) => !this.knownTypes.isFinalIn(regions, type, field));
    if (open.length === 0) return undefined;
    await this.knownTypes.makeFinal(type.name, open);
    return {
      cause: 'policies',
      detail: `not all regions have confirmed the policy of ${type.name}.${open[0]}`,
    };
  }
}

function baseSnapshotChange(
  type: EntityType,
  { entity, baseSnapshot: before }: StoredEntity,
  baseSnapshot: BaseSnapshot,
): BaseSnapshotChange {
  return {
    entity,
    baseSnapshot: canonicalText(encodeBaseSnapshot(type, baseSnapshot)),
    events: baseSnapshot.state.events,
    eventsBefore: before.state.events,
    upTo: baseSnapshot.state.seen,
    kept: keptEvents(type, baseSnapshot),
    untilMillis: baseSnapshot.untilMillis,
  };
}

/** @throws OperatingError internal */
function decode(
  type: EntityType,
  entity: EntityRef,
  { present, baseSnapshot }: { readonly present: string; readonly baseSnapshot: string | undefined },
): StoredEntity {
  return {
    entity,
    present: decodeStoredState(type, entity, present),
    baseSnapshot:
      baseSnapshot === undefined
        ? emptyBaseSnapshot
        : decodeStored(entity, baseSnapshot, (json) => decodeBaseSnapshot(type, json)),
  };
}

/** One entity must neither stop the others nor the process. @throws LogUnavailable */
async function orDamage<T>(entity: EntityRef, work: () => Promise<T> | T): Promise<T | Obstacle> {
  try {
    return await work();
  } catch (error) {
    if (isStorageError(error)) throw error;
    if (!(error instanceof OperatingError))
      return {
        cause: 'damage',
        detail: `the events of ${entityKey(entity)} cannot be read: ${String(error)}`,
      };
    const cause = error.code === 'entity_quarantined' ? 'policies' : 'damage';
    return { cause, detail: error.message.replace(/\.$/, '') };
  }
}
