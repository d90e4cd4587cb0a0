import { formatDot } from '@atoll/core/clocks/dot.js';
import {
  covers,
  includes,
  emptyVector,
  intersection,
  union,
  type VersionVector,
} from '@atoll/core/clocks/version-vector.js';
import type { Json } from '@atoll/core/encoding/json.js';
import { declaredFields } from '@atoll/core/entity/declared-fields.js';
import type { EntityState } from '@atoll/core/entity/entity-state.js';
import { PeriodChanges, type Period } from '@atoll/core/entity/period-changes.js';
import { changedUndeclared } from '@atoll/core/entity/undeclared-data.js';
import { OperatingError } from '@atoll/core/errors.js';
import { entityKey, type EntityRef } from '@atoll/core/events/event.js';
import { definitionOf } from '@atoll/core/policies/definition-of.js';
import { isCausal } from '@atoll/core/sessions/level.js';
import type { RegionCursors } from '../anti-entropy/region-cursors.js';
import type { EntityLog, LoggedEntity } from '../entity-log/entity-log.js';
import { findChangedIds } from '../entity-log/find-changed-ids.js';
import {
  compacted,
  damagedRow,
  errorOf,
  formatMillis,
  purged,
  type ReadFailure,
} from '../entity-log/read-failures.js';
import { TimeCut } from '../entity-log/time-cut.js';
import type { RegionLifecycle } from '../lifecycle/region-lifecycle.js';
import { sleep } from '../ports/clock.js';
import type { CallOptions } from '../ports/commands.js';
import type { ChangedEntity, ChangedPage, ChangedQuery, Moment, ShardDot } from '../ports/point-in-time.js';
import { purgedUntilMillis } from '../ports/stores/purge-store.js';
import type { StateRow } from '../ports/stores/entity-store.js';
import { memoryOf } from '../runtime/memory-size.js';
import type { RegionContext } from '../runtime/region-context.js';
import { typeNamed, type CommittedEntities } from '../shard/committed-entities.js';
import { decodeStoredState } from '../shard/decode-stored-state.js';
import { sessionAfter, type ReadOutcome } from './read-result.js';
import type { Reader, ReadOptions } from './reader.js';
import type { Sessions } from './sessions.js';

export interface PointInTimeReadsParts {
  readonly lifecycle: Pick<RegionLifecycle, 'requireServing'>;
  readonly entityLog: EntityLog;
  readonly reader: Reader;
  readonly sessions: Pick<Sessions, 'issue'>;
  readonly entities: CommittedEntities;
  readonly cursors: RegionCursors;
}

/**
 * An entity that may have changed in a period. It has no state if the log has applied events of it, and its
 * row is missing.
 */
type Candidate = Pick<StateRow, 'entity' | 'shard'> & { readonly state: string | undefined };

/**
 * The size limit of one statement in a search for changed entities. Decoding its states takes some
 * milliseconds.
 */
const scanBytesMax = 1024 * 1024;
/** A page of changed entities ends after this time, also if it has none. */
const scanMillisMax = 2_000;

/**
 * Reads earlier values of entities (ADR 0032).
 *
 * The row of an entity has only its present state, so an earlier value is computed in two steps. First the
 * moment becomes a cut: a version vector of the events up to that moment. Then the entity's log is replayed
 * up to the cut. Compaction replaces the oldest events by a base snapshot, so a moment before that snapshot
 * is an error.
 */
export class PointInTimeReads {
  constructor(
    private readonly context: RegionContext,
    private readonly parts: PointInTimeReadsParts,
  ) {}

  /**
   * An entity as it was. The session and the staleness are those of a read of its present value.
   *
   * @throws OperatingError as `Reader.read`; event_not_found; level_not_available for `strong`;
   *   deadline_exceeded and too_large for very long histories
   */
  async read(entity: EntityRef, moment: Moment, options: ReadOptions): Promise<ReadOutcome> {
    const { clock, userTypes } = this.context;
    const { reader, entities, sessions } = this.parts;
    if (options.level?.kind === 'strong')
      throw new OperatingError(
        'level_not_available',
        'Point-in-time reads do not support the level strong. Use quorum.',
      );
    const deadlineMillis = clock.monotonicMillis() + options.maxWaitMillis;
    // Read the present value first, because that waits for the events that the level requires.
    const { after: sessionSoFar, quarantined, stalenessMillis } = await reader.read(entity, options);
    const type = typeNamed(entity.type, userTypes);
    const shard = entities.shardOf(entity);
    const logged = { type, entity, shard, present: await entities.stateOf(entity) };
    // Erased values must not be shown. So a moment before an erasure gives the state directly after the
    // erasure.
    const upTo = union(await this.eventsUntil(logged, moment), logged.present.erased?.events ?? emptyVector);
    const earlier = await this.stateAtCut(logged, upTo, deadlineMillis);
    if (earlier.kind !== 'state') throw errorOf(earlier);
    const { state } = earlier;
    const value = entities.valueOf(type, state, shard);
    // The token has to cover `logged.present`, which can have events that arrived after the first read.
    const causal = options.level !== undefined && isCausal(options.level);
    const after = sessionAfter({ session: sessionSoFar, shard, state: logged.present, causal });
    return {
      entity,
      value,
      seen: state.seen,
      after,
      session: sessions.issue(after),
      conflicts: [],
      quarantined,
      stalenessMillis,
    };
  }

  /**
   * Entities of a type that were changed or deleted in a period, from local data.
   *
   * @throws OperatingError history_compacted if purged entities may be among them
   */
  async changed(query: ChangedQuery, options: CallOptions): Promise<ChangedPage> {
    this.parts.lifecycle.requireServing();
    const page = await this.findChanged(query, options);
    // Read after the entities, so that it includes a purge during the search.
    const untilMillis = purgedUntilMillis(await this.context.log.purges.floors(query.type));
    if (untilMillis === 0 || query.period.sinceMillis > untilMillis) return page;
    const detail = `Deleted entities of ${query.type} were purged up to ${formatMillis(untilMillis)}. Begin at ${formatMillis(untilMillis + 1)} or later.`;
    throw new OperatingError('history_compacted', detail);
  }

  private async findChanged(query: ChangedQuery, { maxWaitMillis }: CallOptions): Promise<ChangedPage> {
    const { clock, limits, userTypes } = this.context;
    const { period, after, limit, bytesMax } = query;
    const type = typeNamed(query.type, userTypes);
    const deadlineMillis = clock.monotonicMillis() + maxWaitMillis;
    const startCut = new TimeCut(this.context, this.parts.cursors, period.sinceMillis - 1);
    const cuts = { start: startCut, end: new TimeCut(this.context, this.parts.cursors, period.untilMillis) };
    const leftMillis = (): number => deadlineMillis - clock.monotonicMillis();
    let candidates: AsyncGenerator<Candidate, void>;
    let nextAfterCandidates: string | undefined;
    if (query.id !== undefined) candidates = this.singleCandidate(query, query.id);
    else {
      // First search the log for the ids of changed entities. If that gives up or takes half of the time,
      // scan all entities of the type instead. A scan can end its page after any entity.
      const idPage = { type: query.type, after, limit: limits.adminPageRows };
      const isSlow = (): boolean => leftMillis() <= maxWaitMillis / 2;
      const ids = await findChangedIds(this.context, cuts, idPage, isSlow);
      candidates = ids ? this.candidatesByIds(query.type, ids) : this.scanCandidates(query);
      if (ids?.length === idPage.limit) nextAfterCandidates = ids.at(-1);
    }
    // The time of the page begins after that search. Otherwise a slow search would leave one entity for each
    // page.
    const endMillis = clock.monotonicMillis() + Math.min(scanMillisMax, leftMillis() / 2);
    const examine = async ({ entity, shard, state }: Candidate): Promise<ChangedEntity | undefined> => {
      if (state === undefined) {
        const inPeriod = errorOf(damagedRow(entity, 'is missing'));
        return { entity, shard, value: undefined, seen: emptyVector, inPeriod };
      }
      const present = decodeStoredState(entity, state);
      // Erased values must not be shown, so the period begins after the erased events at the earliest.
      const start = union(await startCut.of(shard, present.seen), present.erased?.events ?? emptyVector);
      if (covers(start, present.seen)) return undefined;
      return this.describe({ type, entity, shard, present }, period, start, deadlineMillis);
    };
    const entities: ChangedEntity[] = [];
    let bytes = 0;
    for await (const candidate of candidates) {
      const changed = await examine(candidate);
      if (changed) {
        entities.push(changed);
        bytes += memoryOf(changed);
      }
      const isFull = entities.length === limit || bytes >= bytesMax || clock.monotonicMillis() > endMillis;
      if (isFull) return { entities, next: candidate.entity.id };
    }
    return { entities, next: nextAfterCandidates };
  }

  private async stateAtCut(
    logged: LoggedEntity,
    upTo: VersionVector,
    deadlineMillis: number,
  ): Promise<{ readonly kind: 'state'; readonly state: EntityState } | ReadFailure> {
    const { clock, limits } = this.context;
    const { present } = logged;
    if (covers(upTo, present.seen)) return { kind: 'state', state: present };
    const options = {
      // A checkpoint is a cached state from which a replay can start. Only long histories have one.
      usesCheckpoint: present.events >= limits.checkpointEvents,
      shouldStop: () => clock.monotonicMillis() >= deadlineMillis,
    };
    const result = await this.parts.entityLog.replay(logged, { kind: 'state', upTo }, options);
    return result.kind === 'replayed' ? { kind: 'state', state: result.state } : result;
  }

  /**
   * The version vector of the events up to a moment.
   *
   * @throws OperatingError event_not_found, or that of a `ReadFailure`
   */
  private async eventsUntil(logged: LoggedEntity, moment: Moment): Promise<VersionVector> {
    if ('before' in moment) return this.contextOf(logged, moment.before);
    const { entity, shard, present } = logged;
    const untilMillis = present.floor ? await this.parts.entities.purgedUntilMillis(entity) : 0;
    if (moment.atMillis < untilMillis) throw errorOf(compacted(entity, { untilMillis }));
    const cut = await new TimeCut(this.context, this.parts.cursors, moment.atMillis).of(shard, present.seen);
    if (covers(cut, present.seen)) return cut;
    const whole = await this.withBaseSnapshot(logged, cut, moment.atMillis);
    if (whole.kind !== 'cut') throw errorOf(whole);
    return whole.cut;
  }

  /** Adds the compacted events of an entity to the consistent cut at a time, which may not include them. */
  private async withBaseSnapshot(
    logged: LoggedEntity,
    cut: VersionVector,
    millis: number,
  ): Promise<{ readonly kind: 'cut'; readonly cut: VersionVector } | ReadFailure> {
    const found = await this.parts.entityLog.baseSnapshot(logged);
    if (found.kind !== 'found') return found;
    const { state, untilMillis } = found.baseSnapshot;
    if (state.events > 0 && millis < untilMillis) return compacted(logged.entity, found.baseSnapshot);
    return { kind: 'cut', cut: union(cut, state.seen) };
  }

  /**
   * The events of the entity that a given event had seen when it was created.
   *
   * @throws as `eventsUntil`
   */
  private async contextOf(logged: LoggedEntity, { dot, shard }: ShardDot): Promise<VersionVector> {
    const { entity, present } = logged;
    const { entityLog } = this.parts;
    if (shard === logged.shard && includes(present.seen, dot)) {
      // An erased event may be gone from the log. The caller moves this empty cut to directly after the
      // erasure.
      if (includes(present.erased?.events ?? emptyVector, dot)) return emptyVector;
      const read = await entityLog.eventsOf(logged, [dot]);
      if (read.kind !== 'events') throw errorOf(read);
      if (read.events[0]) return read.events[0].context;
      const found = await entityLog.baseSnapshot(logged);
      if (found.kind !== 'found') throw errorOf(found);
      if (includes(found.baseSnapshot.state.seen, dot)) throw errorOf(compacted(entity, found.baseSnapshot));
    }
    if (shard === logged.shard && present.floor && includes(present.floor, dot))
      throw errorOf(purged(entity));
    const detail = `${formatDot(dot, shard)} is not an event of ${entityKey(entity)} that this region has applied.`;
    throw new OperatingError('event_not_found', detail);
  }

  private async *candidatesByIds(type: string, ids: readonly string[]): AsyncGenerator<Candidate, void> {
    for (const left = ids.map((id) => ({ type, id })); left.length > 0;) {
      const found = await this.context.log.entities.states(left, scanBytesMax);
      for (const [at, entity] of left.splice(0, found.length).entries()) {
        const state = found[at]?.state;
        // An entity has no row while all its events are unapplied.
        if (state !== undefined || found[at]?.isRowMissing)
          yield { entity, shard: this.parts.entities.shardOf(entity), state };
      }
    }
  }

  /** The entity that a query names. Only the first page has it. */
  private async *singleCandidate({ type, after }: ChangedQuery, id: string): AsyncGenerator<Candidate, void> {
    if (after === undefined) yield* this.candidatesByIds(type, [id]);
  }

  private async *scanCandidates({ type, after }: ChangedQuery): AsyncGenerator<Candidate, void> {
    const { log, clock, limits } = this.context;
    for (;;) {
      const rows = await log.entities.listStates(type, after, limits.adminPageRows, scanBytesMax);
      if (rows.length === 0) return;
      yield* rows;
      after = rows.at(-1)?.entity.id;
      // Let other requests run between two pages.
      await sleep(clock, 0);
    }
  }

  /**
   * Summarizes the changes of an entity in a period, with its value before them.
   *
   * @returns `undefined` if the entity has no change in the period
   */
  private async describe(
    logged: LoggedEntity,
    period: Period,
    cut: VersionVector,
    deadlineMillis: number,
  ): Promise<ChangedEntity | undefined> {
    const { type, entity, shard, present } = logged;
    const { entities, entityLog } = this.parts;
    const now = { entity, shard, value: entities.valueOf(type, present, shard), seen: present.seen };
    // One entity must not hide the following ones, so its error is a part of the page.
    const failed = (failure: ReadFailure): ChangedEntity => ({ ...now, inPeriod: errorOf(failure) });
    const start = await this.withBaseSnapshot(logged, cut, period.sinceMillis - 1);
    if (start.kind !== 'cut') return failed(start);
    const changes = new PeriodChanges(period, present, start.cut);
    const scanned = await entityLog.scan(
      logged,
      { above: start.cut },
      {
        visit: (events) => events.forEach((event) => changes.add(event)),
        shouldStop: () => this.context.clock.monotonicMillis() >= deadlineMillis,
      },
    );
    if (scanned.kind !== 'scanned') return failed(scanned);
    const summary = changes.summary();
    if (summary === undefined) return undefined;
    const earlier = await this.stateAtCut(
      logged,
      intersection(summary.earlier, present.seen),
      deadlineMillis,
    );
    if (earlier.kind !== 'state') return failed(earlier);
    // A delete empties a bounded counter (kind `units`). An undo needs its value without that delete.
    const deletedUnits: Record<string, Json> = {};
    for (const { name, fieldKey, policy } of declaredFields(type)) {
      const upTo = changes.beforeDeletesOf(fieldKey, summary.earlier);
      if (!upTo || definitionOf(policy.description).kind !== 'units') continue;
      const before = await this.stateAtCut(logged, upTo, deadlineMillis);
      if (before.kind !== 'state') return failed(before);
      deletedUnits[name] = entities.valueOf(type, before.state, shard)?.[name] ?? null;
    }
    return {
      ...now,
      inPeriod: {
        summary,
        value: entities.valueOf(type, earlier.state, shard),
        deletedUnits,
        changedUndeclared: changedUndeclared(type, earlier.state, present),
      },
    };
  }
}
