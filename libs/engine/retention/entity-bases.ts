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
  decodeBase,
  emptyBase,
  encodeBase,
  findGap,
  keptEvents,
  type Base,
} from '@atoll/core/retention/base.js';
import type { KnownTypes } from '../declarations/known-types.js';
import { checkReadable, checkReadableBase } from '../executor/readable-history.js';
import { eventPages, firstPageEvents, type ReadEvents } from '../history/entity-events.js';
import { entitiesAtOnce, readShortHistories } from '../history/event-rows.js';
import { sleep } from '../ports/clock.js';
import type { BaseChange } from '../ports/retention-log.js';
import { isStorageError } from '../runtime/errors.js';
import { EventsMissing } from '../runtime/log-gap.js';
import type { RegionContext } from '../runtime/region-context.js';
import { decodeStored, decodeStoredState } from '../shard/decode-stored-state.js';
import type { ShardState } from '../shard/shard-state.js';
import { ownerOf, type BaseTarget } from './marks.js';

/** Why the base of an entity cannot move. */
export interface Obstacle {
  readonly cause: 'policies' | 'damage';
  /** A sentence without a full stop. */
  readonly detail: string;
}

interface StoredEntity {
  readonly entity: EntityRef;
  readonly present: EntityState;
  readonly base: Base;
  /** All events above the base, if they were read already. */
  readonly events?: readonly Event[] | undefined;
}

/** Limits the entities whose states are read together, and whose bases are written together. */
const bytesAtOnce = 2 * 1024 * 1024;

/** Moves the bases of entities forward, and deletes their events (PROTOCOL §16). */
export class EntityBases {
  constructor(
    private readonly context: RegionContext,
    private readonly knownTypes: Pick<KnownTypes, 'makeFinal' | 'isFinalIn'>,
  ) {}

  /**
   * A base stays behind the target if a copy of one of its commands, or a revocation of escrow, is later. It then moves with that event.
   * Concurrent calls are safe: of two that start from the same base, one has no effect.
   *
   * @param ids of different entities in the shard
   * @returns the first obstacle. The other entities have moved
   * @throws LogUnavailable
   */
  async advance(
    state: ShardState,
    type: EntityType,
    ids: readonly string[],
    target: BaseTarget,
  ): Promise<Obstacle | undefined> {
    const { log } = this.context;
    let obstacle: Obstacle | undefined;
    for (let from = 0; from < ids.length;) {
      const entities = ids.slice(from, from + entitiesAtOnce).map((id) => ({ type: type.name, id }));
      const states = await log.states(entities, bytesAtOnce);
      const bases = await log.bases(entities.slice(0, states.length), bytesAtOnce);
      const readable: (StoredEntity & { readonly shard: number })[] = [];
      for (const [index, entity] of entities.slice(0, bases.length).entries()) {
        const [present, base] = [states[index]?.state, bases[index]];
        // All its events were discarded.
        if (present === undefined) continue;
        const stored = await orDamage(entity, () => decode(type, entity, { present, base }));
        if ('cause' in stored) obstacle ??= stored;
        else readable.push({ ...stored, shard: state.shard });
      }
      const histories = await readShortHistories(this.context, readable);
      const changes: BaseChange[] = [];
      for (const stored of readable) {
        const events = histories.get(stored.entity.id);
        const result = await orDamage(stored.entity, () =>
          this.nextBase(state, type, { ...stored, events }, target),
        );
        if (result && 'cause' in result) obstacle ??= result;
        else if (result) changes.push(result);
      }
      if (changes.length > 0) await this.store(state, type, changes);
      from += bases.length;
    }
    return obstacle;
  }

  /**
   * Moves the base of an entity past its erased events in a mark (PROTOCOL §17). It only counts them, so no policy is involved.
   *
   * @returns `kept` if the deletion had no effect, because another process owns the shard or has moved the base
   * @throws LogUnavailable
   */
  async deleteErased(
    state: ShardState,
    type: EntityType,
    entity: EntityRef,
    mark: VersionVector,
  ): Promise<Obstacle | 'deleted' | 'kept'> {
    const { log } = this.context;
    const [row] = await log.states([entity], Infinity);
    const [base] = await log.bases([entity], Infinity);
    return orDamage(entity, async () => {
      const stored =
        row?.state === undefined ? undefined : decode(type, entity, { present: row.state, base });
      const erased = stored?.present.erased;
      if (!erased)
        throw new OperatingError('internal', `The state of ${entityKey(entity)} lacks its erasure`);
      const last = intersection(mark, erased.events);
      const read: ReadEvents = async (above, limit) =>
        (await this.readPage(state.shard, stored, { above, limit })).filter(({ dot }) => includes(last, dot));
      let after = stored.base.state;
      for await (const page of eventPages(this.context, read, after.seen))
        after = countErased(after, erased.by, page);
      const moved = {
        ...stored.base,
        state: after,
        known: union(stored.base.known, union(after.seen, erased.by)),
      };
      checkReadableBase(entity, moved);
      await this.store(state, type, [baseChange(type, stored, moved)]);
      // Of each actor, one erasure stays.
      const left = await log.entityEvents(entity, state.shard, emptyVector, 2);
      return left.some(({ event }) => event.erasure === undefined && includes(last, event.dot))
        ? 'kept'
        : 'deleted';
    });
  }

  /** @throws LogUnavailable */
  private async store(state: ShardState, type: EntityType, changes: readonly BaseChange[]): Promise<void> {
    const { log, telemetry } = this.context;
    telemetry.count(
      'events_deleted_total',
      { type: type.name },
      await log.deleteEvents(ownerOf(state), changes),
    );
  }

  /** @returns `undefined` if the entity has no base, and gets none @throws OperatingError if it cannot be read; LogUnavailable */
  private async nextBase(
    state: ShardState,
    type: EntityType,
    stored: StoredEntity,
    { upTo, next }: BaseTarget,
  ): Promise<BaseChange | Obstacle | undefined> {
    const { entity, present, base: before } = stored;
    checkReadableBase(entity, before);
    if (present.isOutdated)
      return { cause: 'policies', detail: `${entityKey(entity)} has a field with another policy` };
    const current = { ...present, seen: intersection(present.seen, next) };
    const steps = advanceCheckpoint(type, before, { upTo, current, pending: [] }, firstPageEvents);
    let { known, untilMillis } = before;
    // The base lacks the changes that these have erased, also if they are later than `next`.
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
    // An unchanged base is stored again, because an interrupted deletion may have left some of its events.
    const base = step.value.state === before.state ? before : { state: step.value.state, known, untilMillis };
    return base.state.events === 0 ? undefined : baseChange(type, stored, base);
  }

  /** Damage must not become part of a base: other regions delete their copies of the event. @throws EventsMissing, LogUnavailable */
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
    const lacking = damaged ?? findGap(events, request, present.seen);
    if (lacking)
      throw new EventsMissing(`an intact event ${formatDot(lacking, shard)} of ${entityKey(entity)}`);
    return events;
  }

  /** A revision needs all changes of its field, so no region may make one after the first is deleted. @throws LogUnavailable */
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

function baseChange(type: EntityType, { entity, base: before }: StoredEntity, base: Base): BaseChange {
  return {
    entity,
    base: canonicalText(encodeBase(type, base)),
    events: base.state.events,
    eventsBefore: before.state.events,
    upTo: base.state.seen,
    kept: keptEvents(type, base),
    untilMillis: base.untilMillis,
  };
}

/** @throws OperatingError internal */
function decode(
  type: EntityType,
  entity: EntityRef,
  { present, base }: { readonly present: string; readonly base: string | undefined },
): StoredEntity {
  return {
    entity,
    present: decodeStoredState(type, entity, present),
    base: base === undefined ? emptyBase : decodeStored(entity, base, (json) => decodeBase(type, json)),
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
