import { formatDot, sameDot } from '@atoll/core/clocks/dot.js';
import {
  covers,
  includes,
  emptyVector,
  intersection,
  union,
  withoutDots,
  type VersionVector,
} from '@atoll/core/clocks/version-vector.js';
import type { EntityState } from '@atoll/core/entity/entity-state.js';
import { PeriodChanges, type Period } from '@atoll/core/entity/period-changes.js';
import { OperatingError } from '@atoll/core/errors.js';
import { entityKey, type EntityRef } from '@atoll/core/events/event.js';
import type { BaseSnapshot } from '@atoll/core/retention/base-snapshot.js';
import type { RegionCursors } from '../anti-entropy/region-cursors.js';
import { eventPages, eventsOf, fromBaseSnapshot, type LoggedEntity } from '../history/entity-events.js';
import { historyCompacted, replayEntity } from '../history/replay-entity.js';
import { sleep } from '../ports/clock.js';
import type { StateRow } from '../ports/event-log.js';
import type { ChangedEntity, ChangedPage, ChangedQuery, Moment, ShardDot } from '../ports/point-in-time.js';
import type { CallOptions, ReadOptions, ReadOutcome } from '../ports/service.js';
import { memoryOf } from '../runtime/memory-size.js';
import type { RegionContext } from '../runtime/region-context.js';
import { typeNamed, type CommittedEntities } from '../shard/committed-entities.js';
import { decodeStoredState } from '../shard/decode-stored-state.js';
import type { Reader } from './reader.js';
import { TimeCut } from './time-cut.js';

export interface PointInTimeReadsParts {
  readonly reader: Reader;
  readonly entities: CommittedEntities;
  readonly cursors: RegionCursors;
}

/** One statement of a search for changed entities. Decoding its states takes some milliseconds. */
const scanRows = 500;
const scanBytesMax = 1024 * 1024;
/** A page of changed entities ends after this time, also if it has none. */
const scanMillisMax = 2_000;

/** Reads what entities were, from their logs (ADR 0032). */
export class PointInTimeReads {
  constructor(
    private readonly context: RegionContext,
    private readonly parts: PointInTimeReadsParts,
  ) {}

  /** @see RegionService.readAt */
  async read(entity: EntityRef, moment: Moment, options: ReadOptions): Promise<ReadOutcome> {
    const { clock, userTypes } = this.context;
    const { reader, entities } = this.parts;
    if (options.level?.kind === 'strong')
      throw new OperatingError(
        'level_not_available',
        'Point-in-time reads do not support the level strong. Use quorum.',
      );
    const deadlineMillis = clock.monotonicMillis() + options.maxWaitMillis;
    // It waits for the events that the level requires.
    const { after, session, quarantined, stalenessMillis } = await reader.read(entity, options);
    const type = typeNamed(entity.type, userTypes);
    const shard = entities.shardOf(entity);
    const logged = { type, entity, shard, present: await entities.stateOf(entity), deadlineMillis };
    // Before an erasure, the entity reads as it does directly after it.
    const upTo = union(await this.eventsUntil(logged, moment), logged.present.erased?.events ?? emptyVector);
    const state = await this.stateAfter(logged, upTo);
    const value = entities.valueOf(type, state, shard);
    return {
      entity,
      value,
      seen: state.seen,
      after,
      session,
      openConflicts: [],
      quarantined,
      stalenessMillis,
    };
  }

  /** @see RegionService.changedEntities */
  async changed(query: ChangedQuery, { maxWaitMillis }: CallOptions): Promise<ChangedPage> {
    const { clock, log, userTypes } = this.context;
    const { period, limit, bytesMax } = query;
    const type = typeNamed(query.type, userTypes);
    const deadlineMillis = clock.monotonicMillis() + maxWaitMillis;
    const endMillis = clock.monotonicMillis() + Math.min(scanMillisMax, maxWaitMillis / 2);
    const cut = new TimeCut(log, this.parts.cursors, period.sinceMillis - 1);
    const entities: ChangedEntity[] = [];
    let bytes = 0;
    for await (const { entity, shard, state } of this.states(query)) {
      const present = decodeStoredState(type, entity, state);
      // No period begins before an erasure.
      const start = union(await cut.of(shard, present.seen), present.erased?.events ?? emptyVector);
      const logged = { type, entity, shard, present, deadlineMillis };
      const changed = covers(start, present.seen) ? undefined : await this.describe(logged, period, start);
      if (changed) {
        entities.push(changed);
        bytes += memoryOf(changed);
      }
      const isFull = entities.length === limit || bytes >= bytesMax || clock.monotonicMillis() > endMillis;
      if (isFull) return { entities, next: entity.id };
    }
    return { entities, next: undefined };
  }

  private async stateAfter(logged: LoggedEntity, upTo: VersionVector): Promise<EntityState> {
    return covers(upTo, logged.present.seen) ? logged.present : replayEntity(this.context, logged, upTo);
  }

  /** @throws OperatingError event_not_found, history_compacted */
  private async eventsUntil(logged: LoggedEntity, moment: Moment): Promise<VersionVector> {
    const { context } = this;
    const { entity, shard, present } = logged;
    if ('before' in moment)
      return fromBaseSnapshot(context, logged, (baseSnapshot) =>
        this.contextOf(logged, moment.before, baseSnapshot),
      );
    const cut = await new TimeCut(context.log, this.parts.cursors, moment.atMillis).of(shard, present.seen);
    if (covers(cut, present.seen)) return cut;
    return fromBaseSnapshot(context, logged, async (baseSnapshot) =>
      withBaseSnapshot(entity, baseSnapshot, { cut, millis: moment.atMillis }),
    );
  }

  /** What the region of an event had applied when it created the event. @throws OperatingError event_not_found, history_compacted */
  private async contextOf(
    logged: LoggedEntity,
    { dot, shard }: ShardDot,
    baseSnapshot: BaseSnapshot,
  ): Promise<VersionVector> {
    const { entity, present } = logged;
    const isApplied = shard === logged.shard && includes(present.seen, dot);
    if (isApplied && includes(present.erased?.events ?? emptyVector, dot)) return emptyVector;
    if (isApplied && includes(baseSnapshot.state.seen, dot)) throw historyCompacted(entity, baseSnapshot);
    const events = isApplied ? await eventsOf(this.context, logged)(withoutDots(present.seen, [dot]), 1) : [];
    const event = events.find((one) => sameDot(one.dot, dot));
    if (event) return event.context;
    const detail = `${formatDot(dot, shard)} is no event of ${entityKey(entity)} that this region has applied.`;
    throw new OperatingError('event_not_found', detail);
  }

  private async *states({ type, id, after }: ChangedQuery): AsyncGenerator<StateRow, void> {
    const { log, clock } = this.context;
    if (id !== undefined) {
      if (after === undefined)
        yield* (await log.prepare({ entities: [{ type, id }], mutations: [] })).entities;
      return;
    }
    for (;;) {
      const rows = await log.listStates(type, after, scanRows, scanBytesMax);
      if (rows.length === 0) return;
      yield* rows;
      after = rows.at(-1)?.entity.id;
      await sleep(clock, 0);
    }
  }

  /** @returns `undefined` if the entity has no change in the period */
  private async describe(
    logged: LoggedEntity,
    period: Period,
    cut: VersionVector,
  ): Promise<ChangedEntity | undefined> {
    const { type, entity, shard, present } = logged;
    const { entities } = this.parts;
    const now = { entity, shard, value: entities.valueOf(type, present, shard), seen: present.seen };
    try {
      const summary = await fromBaseSnapshot(this.context, logged, async (baseSnapshot) => {
        const start = withBaseSnapshot(entity, baseSnapshot, { cut, millis: period.sinceMillis - 1 });
        const changes = new PeriodChanges(period, present, start);
        for await (const page of eventPages(this.context, eventsOf(this.context, logged), start))
          for (const event of page) changes.add(event);
        return changes.summary();
      });
      if (summary === undefined) return undefined;
      const earlier = await this.stateAfter(logged, intersection(summary.earlier, present.seen));
      return { ...now, inPeriod: { summary, value: entities.valueOf(type, earlier, shard) } };
    } catch (error) {
      // One entity must not hide the following ones.
      if (!(error instanceof OperatingError)) throw error;
      return { ...now, inPeriod: error };
    }
  }
}

/**
 * Adds the compacted events of an entity to a consistent cut, which may not include them.
 *
 * @param baseSnapshot read after the cut was made
 * @throws OperatingError history_compacted
 */
function withBaseSnapshot(
  entity: EntityRef,
  baseSnapshot: BaseSnapshot,
  { cut, millis }: { readonly cut: VersionVector; readonly millis: number },
): VersionVector {
  if (baseSnapshot.state.events > 0 && millis < baseSnapshot.untilMillis)
    throw historyCompacted(entity, baseSnapshot);
  return union(cut, baseSnapshot.known);
}
