import { dotKey, formatDot, regionOf, sameDot, type Dot } from '@atoll/core/clocks/dot.js';
import { emptyVector, includes, union, type VersionVector } from '@atoll/core/clocks/version-vector.js';
import { isSuperseded, type EntityState } from '@atoll/core/entity/entity-state.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import { erasureStatement, isErased } from '@atoll/core/entity/erasure.js';
import { entityKey, type EntityRef, type Event } from '@atoll/core/events/event.js';
import type { EntityLog } from '../entity-log/entity-log.js';
import { errorOf } from '../entity-log/read-failures.js';
import type { OwnedShards } from '../executor/owned-shards.js';
import type { EventLog } from '../ports/event-log.js';
import type { ErasureRow } from '../ports/stores/erasure-store.js';
import type { ArrivalPage } from '../ports/stores/event-store.js';
import { isWriteNumber } from '@atoll/core/events/write-number.js';
import { findOrphans, holderIdOf, recordIdOf } from '../shard/write-numbers.js';
import type { MutationRow } from '../ports/stores/mutation-store.js';
import type { ShardStore, UnappliedRow } from '../ports/stores/shard-store.js';
import { typeNamed, type CommittedEntities } from '../shard/committed-entities.js';
import { findLostWrites } from './find-lost-writes.js';
import type { ReadOutcome } from './read-result.js';
import type { RegionContext } from '../runtime/region-context.js';

/*
 * Users ask what happened to an entity, and whether their write took effect. The log alone cannot answer
 * that: it also stores events that had no effect, and the status of an event changes as others arrive. So
 * each request derives the status from several sources:
 *
 *     status        meaning                                            source
 *     discarded     never applied, as after a change of the leader     the discarded rows
 *     pending       waits, for example for an event that it had seen   the unapplied rows
 *     quarantined   cannot be applied until an operator acts           the unapplied rows
 *     erased        an erasure has removed its effect and values       `erased` of the entity's state
 *     duplicate     another attempt of its command takes effect        `attempts` of the entity's state
 *     applied       none of the above
 *
 * `writeStatus` also reports `stored` (not in the entity's state yet), `superseded` (other writes have
 * replaced its changes) and `converged` (every region has applied it).
 *
 * For example, a client sends a command to us, loses the response, and retries in eu. Both regions create an
 * event. These attempts have the same mutation id and different dots (event ids). One takes effect and the
 * other is a duplicate. The command has the status of the attempt that takes effect.
 *
 * Two rules hold:
 * - The first matching line of the table wins. The version of the entity (`seen`) is not enough, because it
 *   also covers a discarded event once a later event of the same actor is applied.
 * - An erased event stays in the log for a while, so events pass `withoutValues` before a client sees their
 *   content.
 */

export interface HistoryEntry {
  /** Place in the order of arrival in this region. */
  readonly arrival: number;
  readonly event: Event;
  readonly hash: string;
  readonly bytes: number;
  /** How this region treated the event. */
  readonly state: 'applied' | 'pending' | 'quarantined' | 'duplicate' | 'discarded' | 'erased';
  /** The reason why the event is not applied, if its row has one. */
  readonly reason?: string;
  /** True if a concurrent delete or removal cancelled the effect of the event, or of one of its changes. */
  readonly lost: boolean;
}

export type WriteState =
  | 'stored'
  | 'pending'
  | 'quarantined'
  | 'applied'
  | 'superseded'
  | 'duplicate'
  | 'discarded'
  | 'erased'
  | 'converged';

export interface WriteStatus {
  readonly mutationId: string;
  readonly state: WriteState;
  readonly attempts: readonly { readonly dot: string; readonly region: string; readonly state: WriteState }[];
  readonly entity: EntityRef;
  /** The note of the command, if it had one. */
  readonly note?: string;
}

export interface ErasureStatus extends ErasureRow {
  /** Whether its signature is valid for a currently configured key of the event's region. */
  readonly isSigned: boolean;
}

export interface EventHistoryParts {
  readonly entityLog: EntityLog;
  readonly entities: CommittedEntities;
  readonly ownedShards: OwnedShards;
  readonly stabilityTest: (shard: number) => (dot: Dot) => boolean;
}

/** Unapplied events read per entity of a shard that another process owns. */
const unappliedRowsMax = 1_000;
/** Discarded events read per command. Each leader may have discarded one. */
const discardedAttemptsMax = 100;

/** Reports the status of the events of an entity, or of a command, in this region. */
export class EventHistory {
  constructor(
    private readonly context: RegionContext,
    private readonly parts: EventHistoryParts,
  ) {}

  /**
   * One page of the events of an entity, the latest arrival first.
   *
   * @throws OperatingError unknown_type, entity_damaged, entity_quarantined
   */
  async ofEntity(entity: EntityRef, page: ArrivalPage): Promise<readonly HistoryEntry[]> {
    const type = typeNamed(entity.type, this.context.userTypes);
    const shard = this.parts.entities.shardOf(entity);
    const logged = { type, entity, shard, present: await this.parts.entities.stateOf(entity) };
    const read = await this.parts.entityLog.historyPage(logged, page, await this.seenByErasures(entity));
    if (read.kind !== 'events') throw errorOf(read);
    const stored = read.events;
    const unapplied = await this.unapplied(entity, shard);
    // Read the state again: the page can have events that were applied after the first read.
    const state = await this.parts.entities.stateOf(entity);
    // A strong event (it has an epoch) can be discarded although `seen` covers it.
    const possiblyDiscarded = stored.filter(
      ({ event }) => event.epoch !== undefined || !includes(state.seen, event.dot),
    );
    const discardedRows = await this.discardedOfCommands(
      possiblyDiscarded.map(({ event }) => event.mutation.id),
    );
    const entries = stored.map(({ event, hash, bytes, arrival }): Omit<HistoryEntry, 'lost'> => ({
      arrival,
      event: withoutValues(state, event),
      hash,
      bytes: bytes.length,
      ...statusOf(event, state, discardedRows, unapplied),
    }));
    const applied = entries
      .filter((entry) => entry.state === 'applied' || entry.state === 'duplicate')
      .map(({ event }) => event);
    const sources = { log: this.context.log, entityLog: this.parts.entityLog };
    const lost = await findLostWrites(sources, { ...logged, present: state }, applied);
    return entries.map((entry) => ({ ...entry, lost: lost.has(entry.event) }));
  }

  /**
   * The events that the erasures of the entity had seen. The history leaves them out. Events that were
   * concurrent with an erasure stay in it, without their values.
   */
  private async seenByErasures(entity: EntityRef): Promise<VersionVector> {
    const erasures = await this.context.log.erasures.erasuresOf(entity);
    return erasures.reduce((seen, { event }) => union(seen, event.context), emptyVector);
  }

  /**
   * The time up to which `ofEntity` may be missing events that were compacted, erased or purged;
   * `undefined` if it has all.
   */
  async compactedUntilMillis(entity: EntityRef): Promise<number | undefined> {
    const { log, userTypes } = this.context;
    const { entities, entityLog } = this.parts;
    const type = typeNamed(entity.type, userTypes);
    const found = await entityLog.baseSnapshot({ type, entity, shard: entities.shardOf(entity) });
    if (found.kind !== 'found') throw errorOf(found);
    // Read after the base snapshot, which a purge deletes.
    const untilMillis = Math.max(found.baseSnapshot.untilMillis, await entities.purgedUntilMillis(entity));
    const erasures = await log.erasures.erasuresOf(entity);
    const millis = erasures.reduce(
      (latest, { event }) => Math.max(latest, event.time.wallMillis),
      untilMillis,
    );
    return millis > 0 ? millis : undefined;
  }

  /**
   * The ids of the reads whose entity is absent because of an erasure. After a purge, only the audit entry
   * shows that. So an id that was erased, created again and then purged counts as erased too.
   */
  async erasedAmong(type: string, reads: readonly ReadOutcome[]): Promise<ReadonlySet<string>> {
    const idsOf = (wanted: ReadOutcome['absence']): string[] =>
      reads.flatMap(({ entity, absence }) => (absence === wanted ? entity.id : []));
    const unwritten = idsOf('unwritten');
    const purged = unwritten.length === 0 ? [] : await this.context.log.erasures.erasedIds(type, unwritten);
    return new Set([...idsOf('erased'), ...purged]);
  }

  /**
   * The audit entries of the erasures of an entity, each with the result of checking its signature.
   *
   * @throws OperatingError unknown_type
   */
  async erasures(entity: EntityRef): Promise<readonly ErasureStatus[]> {
    const { auth, hashing, log, userTypes } = this.context;
    typeNamed(entity.type, userTypes);
    return (await log.erasures.erasuresOf(entity)).map((row) => {
      const { dot, erasure = '' } = row.event;
      const signature = hashing.fromBase64Url(erasure);
      const statement = hashing.utf8(erasureStatement(row.event));
      return {
        ...row,
        isSigned: signature !== undefined && auth.verify(regionOf(dot.actor), statement, signature),
      };
    });
  }

  /**
   * The state of a command, for clients that lost the response; `undefined` for an unknown command.
   *
   * @param id the mutation id of the command, or its write number
   * @param caller the access token that sent the command. Absent: any
   */
  async writeStatus(id: string, caller?: string): Promise<WriteStatus | undefined> {
    const holder = isWriteNumber(id) ? await this.holderOf(id, caller) : undefined;
    return holder ? this.statusOf(holderIdOf(holder), holder.caller) : this.statusOf(id, caller);
  }

  private async holderOf(writeNumber: string, caller: string | undefined): Promise<MutationRow | undefined> {
    const { entities } = this.context.log;
    const { mutations } = await entities.readForBatch({ entities: [], mutations: [recordIdOf(writeNumber)] });
    const rows = mutations.filter((row) => caller === undefined || row.caller === caller);
    const orphans = await findOrphans(entities, rows);
    return rows.find((row) => !orphans.includes(row));
  }

  private async statusOf(mutationId: string, caller: string | undefined): Promise<WriteStatus | undefined> {
    const { mutations } = await this.context.log.entities.readForBatch({
      entities: [],
      mutations: [mutationId],
    });
    const first = mutations.find((row) => caller === undefined || row.caller === caller);
    // A discarded event has no mutation record, because the command may have been executed again.
    const discardedRows = await this.discardedOfCaller(caller ?? first?.caller, mutationId);
    const discarded = discardedRows.map(({ dot, shard }) => ({
      dot: formatDot(dot, shard),
      region: regionOf(dot.actor),
      state: 'discarded' as const,
    }));
    if (!first) {
      const [firstDiscarded] = discardedRows;
      if (!firstDiscarded) return undefined;
      return { mutationId, state: 'discarded', attempts: discarded, entity: firstDiscarded.entity };
    }
    // All parts of an atomic change have the same state, so the first one is reported.
    const attemptRows = mutations.filter(
      (row) => row.caller === first.caller && row.groupIndex === first.groupIndex,
    );
    const type = typeNamed(first.entity.type, this.context.userTypes);
    const entityState = await this.parts.entities.stateOf(first.entity);
    const unapplied = await this.unapplied(first.entity, first.shard);
    const stateOf = async (attempt: MutationRow): Promise<WriteState> =>
      unapplied.find((row) => sameDot(row.dot, attempt.dot))?.state ??
      this.writeState(type, entityState, attempt);
    const attempts = await Promise.all(
      attemptRows.map(async (row) => ({
        dot: formatDot(row.dot, row.shard),
        region: regionOf(row.dot.actor),
        state: await stateOf(row),
      })),
    );
    const canonical =
      attempts.find(({ state }) => state !== 'duplicate' && state !== 'erased') ?? attempts[0];
    const state = canonical?.state ?? 'stored';
    const event = await this.storedEvent(first.entity, first.dot, first.shard);
    const note = event && withoutValues(entityState, event).note;
    return {
      mutationId,
      state,
      attempts: [...attempts, ...discarded],
      entity: first.entity,
      ...(note !== undefined && { note }),
    };
  }

  private unapplied(entity: EntityRef, shard: number): Promise<readonly UnappliedRow[]> {
    return readUnapplied(this.context.log, this.parts.ownedShards, entity, shard);
  }

  /** Discarded events of these commands. */
  private async discardedOfCommands(mutationIds: readonly string[]): ReturnType<ShardStore['discarded']> {
    if (mutationIds.length === 0) return [];
    return this.context.log.shards.discarded({
      mutationIds,
      limit: mutationIds.length * discardedAttemptsMax,
    });
  }

  /**
   * The discarded events of one command.
   *
   * @param caller `undefined`: of all callers
   */
  private async discardedOfCaller(
    caller: string | undefined,
    mutationId: string,
  ): ReturnType<ShardStore['discarded']> {
    const rows = await this.discardedOfCommands([mutationId]);
    const callers = await Promise.all(
      rows.map(async ({ entity, dot, shard }) => (await this.storedEvent(entity, dot, shard))?.caller ?? ''),
    );
    return rows.filter((_row, index) => caller === undefined || callers[index] === caller);
  }

  /** The status of an attempt that is neither pending nor quarantined. */
  private async writeState(
    type: EntityType,
    state: EntityState,
    { entity, dot, shard }: MutationRow,
  ): Promise<WriteState> {
    if (state.floor && includes(state.floor, dot)) return 'superseded';
    if (!includes(state.seen, dot)) return 'stored';
    const read = await this.parts.entityLog.eventsOf({ type, entity, shard, present: state }, [dot]);
    if (read.kind !== 'events') throw errorOf(read);
    const [event] = read.events;
    const noEffect = whyNoEffect(state, dot, event);
    if (noEffect) return noEffect;
    if (event && isSuperseded(state, event.changes)) return 'superseded';
    return this.parts.stabilityTest(shard)(dot) ? 'converged' : 'applied';
  }

  /**
   * Reads one event from the log.
   *
   * @returns `undefined` if it was deleted
   * @throws OperatingError entity_damaged
   */
  private async storedEvent(entity: EntityRef, dot: Dot, shard: number): Promise<Event | undefined> {
    const read = await this.parts.entityLog.storedAt({ entity, shard }, dot);
    if (read.kind !== 'events') throw errorOf(read);
    return read.events[0];
  }
}

/** The unapplied events of an entity, from memory if this process owns the shard. */
export async function readUnapplied(
  log: Pick<EventLog, 'shards'>,
  ownedShards: OwnedShards,
  entity: EntityRef,
  shard: number,
): Promise<readonly UnappliedRow[]> {
  const owned = ownedShards.stateOf(shard);
  if (owned) return [...owned.unapplied.ofEntity(entityKey(entity))];
  return log.shards.unapplied({ entity, limit: unappliedRowsMax });
}

/** The status of an event, by the table at the top of this file. */
function statusOf(
  event: Event,
  state: EntityState,
  discarded: readonly { readonly dot: Dot }[],
  unapplied: readonly UnappliedRow[],
): Pick<HistoryEntry, 'state' | 'reason'> {
  if (discarded.some(({ dot }) => sameDot(dot, event.dot))) return { state: 'discarded' };
  const row = unapplied.find(({ dot }) => sameDot(dot, event.dot));
  if (row) return { state: row.state, ...(row.reason !== undefined && { reason: row.reason }) };
  const noEffect = whyNoEffect(state, event.dot, event);
  if (noEffect) return { state: noEffect };
  // The list of unapplied events has a limit, so it may be missing this event.
  const isUnlisted = unapplied.length >= unappliedRowsMax && !includes(state.seen, event.dot);
  return { state: isUnlisted ? 'pending' : 'applied' };
}

/**
 * Why an applied event has no effect.
 *
 * @param event `undefined` if it was deleted
 */
function whyNoEffect(
  state: EntityState,
  dot: Dot,
  event: Event | undefined,
): 'erased' | 'duplicate' | undefined {
  // An erasure is an event too, and is not reported as erased.
  if (state.erased && includes(state.erased.events, dot) && event?.erasure === undefined) return 'erased';
  const [canonical = dot] = state.attempts.get(dotKey(dot)) ?? [];
  return sameDot(canonical, dot) ? undefined : 'duplicate';
}

/**
 * Removes the user data from an erased event, and returns any other event unchanged. `met` (the conflicts
 * that the event records) counts as user data, because it contains keys of maps and elements of sets.
 */
function withoutValues({ erased }: EntityState, event: Event): Event {
  if (event.erasure !== undefined || !isErased(event, erased?.by)) return event;
  const {
    note: _note,
    user: _user,
    domainEvent: _domainEvent,
    metadata: _metadata,
    resultShare: _share,
    met: _met,
    metOmitted: _omitted,
    ...rest
  } = event;
  return { ...rest, changes: [] };
}
