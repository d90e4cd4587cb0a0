/**
 * The only file that reads the events of an entity. `npm run check` enforces that.
 *
 * Histories, point-in-time reads and repairs all read old events. If a row were altered or missing, they
 * would silently compute a wrong value. So rows are checked here. A hash reveals an altered row. A missing
 * row is harder to find, because an actor (the database of one region) numbers its events per shard: a cart
 * may have only us:3, us:8 and us:20. But the state of the cart refers to us:20, and the context of each
 * event refers to the one before it. A break in that chain is a gap.
 *
 * Not every gap is damage. Compaction replaces old events with a base snapshot, and a purge deletes both.
 * Each can run during a read. A checkpoint is a later saved state, which only shortens a replay. Events have
 * ids called dots, and `present` is the entity's committed state.
 *
 *     choose the start ──► read rows ──► check them ──► events, or a replay of them
 *     base snapshot or     in bounded        ├─ wrong hash, or a gap ──► damaged ─────┬─► the status names
 *     checkpoint           statements        ├─ of a later release ────► unreadable ──┘   the entity
 *                                            └─ a gap in the base snapshot ──► compacted
 *
 * The check of a hash covers one row. Only a verification finds an event that was altered together with its
 * hash.
 *
 * `faults.gate.spec.ts` and `verification.gate.spec.ts` test the detection and the repair of damage.
 */
import { dotKey, sameDot, type Actor, type Dot } from '@atoll/core/clocks/dot.js';
import {
  covers,
  emptyVector,
  includes,
  seqOf,
  union,
  withDot,
  type VersionVector,
} from '@atoll/core/clocks/version-vector.js';
import { findPolicy } from '@atoll/core/crdt/field-key.js';
import { assert } from '@atoll/core/encoding/assert.js';
import { decodeEntity, emptyEntity, type EntityState } from '@atoll/core/entity/entity-state.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import { isErased } from '@atoll/core/entity/erasure.js';
import { entityKey, type EntityRef, type Event, type StoredEvent } from '@atoll/core/events/event.js';
import { requiredSides, type BaseSnapshot } from '@atoll/core/retention/base-snapshot.js';
import { canReach, outlineOf, Replay, type LogOutline } from '@atoll/core/retention/replay.js';
import type { LoggedVersion } from '../ports/stores/entity-store.js';
import type { ArrivalPage, EntityEventRange, EventRow, PageSize } from '../ports/stores/event-store.js';
import type { RegionContext } from '../runtime/region-context.js';
import { TimeSlices, yieldToOthers } from '../runtime/time-slices.js';
import { FaultyEntities } from './faulty-entities.js';
import {
  compacted,
  damaged,
  damagedEvent,
  damagedRow,
  purged,
  stopped,
  unreadable,
  type Compacted,
  type LogFault,
  type ReadFailure,
} from './read-failures.js';
import { decodeIfIntact } from '@atoll/core/encoding/decode-if-intact.js';
import {
  baseSnapshotOfRow,
  bytesOfRows,
  eventOfRow,
  eventPage,
  isFullPage,
  type FoundBaseSnapshot,
} from './stored-rows.js';

export interface EntityInShard {
  readonly entity: EntityRef;
  readonly shard: number;
}

export interface TypedEntity extends EntityInShard {
  readonly type: EntityType;
}

/** An entity with its committed state, against which its log is checked. */
export interface LoggedEntity extends TypedEntity {
  /** A committed state, read before the events. The log must have all events of its version. */
  readonly present: EntityState;
}

type FoundEntity = (LoggedEntity & { readonly kind: 'logged' }) | LogFault;

export interface OutlinedEntity extends TypedEntity {
  /**
   * The facts that a replay needs in advance: the applied events, the attempts of retried commands, and the
   * erasures.
   */
  readonly outline: LogOutline;
}

export interface Events<One = Event> {
  readonly kind: 'events';
  readonly events: readonly One[];
}

export interface Start {
  /** The state of the base snapshot, or a later checkpoint. */
  readonly start: EntityState;
  readonly baseSnapshot: BaseSnapshot;
}

export interface HistoryRequest extends LoggedEntity {
  /** Applied events that are read also if `present` does not have them. */
  readonly upTo?: VersionVector;
}

/** All applied events above the base snapshot. Those of each actor are in order. */
export interface History extends Events {
  readonly baseSnapshot: BaseSnapshot;
}

interface PointReads extends LoggedEntity {
  readonly dots: readonly Dot[];
}

export interface ReplayGoal {
  /**
   * `state` asks for the state after the events in `upTo`. `snapshot` asks for the state after as many of
   * them as a base snapshot or a checkpoint can have (`Replay.snapshot`).
   */
  readonly kind: 'state' | 'snapshot';
  readonly upTo: VersionVector;
  /**
   * An actor whose events are applied as late as possible, to test whether the state depends on the order.
   */
  readonly lateActor?: Actor | undefined;
}

export interface PageOptions {
  /** Receives each event once, in pages. */
  readonly visit?: (events: readonly Event[]) => void;
  /** Ends the read early. It is called only between two pages, so a short history is always read. */
  readonly shouldStop?: () => boolean;
}

export interface ReplayOptions extends PageOptions {
  /** Starts from the checkpoint if that is useful. Default: from the base snapshot. */
  readonly usesCheckpoint?: boolean;
  /** A result of `shortHistories`. Nothing is read then. */
  readonly history?: History | undefined;
}

export interface Replayed {
  readonly kind: 'replayed';
  readonly state: EntityState;
  readonly baseSnapshot: BaseSnapshot;
}

type ArrivedEvent = StoredEvent & { readonly arrival: number };

/** A row of the log. `event` is `undefined` if the row is altered. */
export interface InspectedRow {
  readonly dot: Dot;
  readonly event: Event | undefined;
}

/** The rows that a range has returned. */
interface RangeRows {
  readonly range: EntityEventRange;
  readonly rows: readonly EventRow[];
}

/** The next events of some actors. */
interface Page {
  readonly rangeRows: readonly RangeRows[];
  /** The number of events that were requested per actor. An actor with fewer events has no further ones. */
  readonly limit: number;
  /** The limit for the next page. It grows while the events are small. */
  readonly nextLimit: number;
}

/** Events of each actor in the first page of a history. */
export const firstPageEvents = 64;

/** The histories of so many entities fit into one statement, if each is shorter than a first page. */
export const entitiesAtOnce = 64;
const statementSize: PageSize = { ...eventPage, limit: entitiesAtOnce * firstPageEvents };
const oneRow: PageSize = { limit: 1, bytesMax: 1 };

/**
 * The size limit for the events of one actor in a page. A page is decoded in one turn of the event loop.
 * 1,024 ordinary events fit.
 */
const actorPageBytesMax = 1024 * 1024;

/** The most unapplied events of an entity that `hasFault` reads. */
const unappliedRowsMax = 1_000;

/**
 * Reads, checks and replays the events of entities. Its methods throw `LogUnavailable`. They report each
 * `LogFault` to `faultyEntities`, unless they state otherwise.
 */
export class EntityLog {
  readonly faultyEntities: FaultyEntities;

  /** @param onRepaired is called when a reported fault has ended. Pending events may have waited for that */
  constructor(
    private readonly context: RegionContext,
    onRepaired?: (subject: EntityInShard) => void,
  ) {
    this.faultyEntities = new FaultyEntities(
      context,
      (subject, fault) => this.hasFault(subject, fault),
      onRepaired,
    );
  }

  /**
   * The histories of different entities that are shorter than a first page. Usually one statement reads their
   * base snapshots, and another reads their events.
   *
   * @returns in the order of the requests. `undefined` for a history that has to be read by itself: it is
   *   longer, or has a fault
   */
  async shortHistories(requests: readonly HistoryRequest[]): Promise<readonly (History | undefined)[]> {
    const wanted: {
      request: HistoryRequest;
      baseSnapshot: BaseSnapshot;
      ranges: readonly EntityEventRange[];
    }[] = [];
    for await (const [request, found] of this.baseSnapshots(requests)) {
      const { present, upTo = emptyVector } = request;
      if (found.kind !== 'found') continue;
      const { baseSnapshot } = found;
      if (present.events - baseSnapshot.state.events >= firstPageEvents) continue;
      const ranges = rangesOf(request, baseSnapshot.state.seen, union(present.seen, upTo), firstPageEvents);
      wanted.push({ request, baseSnapshot, ranges });
    }
    const rangeRows = await this.read(
      wanted.flatMap(({ ranges }) => ranges),
      eventPage.bytesMax,
    );
    const histories = new Map<HistoryRequest, History>();
    for (const { request, baseSnapshot, ranges } of wanted) {
      const own = rangeRows.splice(0, ranges.length);
      // The limit on bytes has ended the read, or an actor has filled its page. More events may exist in both
      // cases.
      if (own.length < ranges.length || own.some(({ rows }) => rows.length === firstPageEvents)) continue;
      const checked = this.checkForReplay(outlined(request), own);
      if (checked.kind === 'events') histories.set(request, { ...checked, baseSnapshot });
    }
    return requests.map((request) => histories.get(request));
  }

  /** Computes an earlier state, one page at a time. It starts again if events are compacted meanwhile. */
  async replay(
    logged: LoggedEntity,
    goal: ReplayGoal,
    options: ReplayOptions = {},
  ): Promise<Replayed | ReadFailure> {
    const { entity, present } = logged;
    const { history, usesCheckpoint = false } = options;
    // Erased events stay in the log for some time, but no read may show a state from before the erasure.
    if (goal.kind === 'state' && present.erased && !covers(goal.upTo, present.erased.events))
      return { kind: 'compacted', detail: `The history of ${entityKey(entity)} begins with an erasure` };
    for (;;) {
      const found = history ?? (await this.baseSnapshot(logged));
      if (!('baseSnapshot' in found)) return found;
      const from = await this.chooseStart(logged, found.baseSnapshot, {
        usesCheckpoint: usesCheckpoint && !history,
      });
      if (from.kind !== 'start') return this.faultyEntities.report(logged, from);
      const result = await this.replayFrom(outlined(logged), from, goal, options);
      if (result.kind !== 'damaged' && result.kind !== 'unreadable') return result;
      if (result.dot && (await this.wasPurged(logged, result.dot))) return purged(entity);
      // The base snapshot included this event before the replay began. So no concurrent compaction caused the
      // fault, and a retry would never end.
      if (result.dot && includes(from.baseSnapshot.state.seen, result.dot))
        return this.faultyEntities.report(logged, result);
      if ((await this.reportUnlessCompacted(logged, result)).kind !== 'compacted') return result;
    }
  }

  /**
   * Replays from a given start, for a caller that trusts neither the row nor the stored base snapshot. It
   * reports no fault.
   */
  async replayFrom(
    subject: OutlinedEntity,
    { start: latest, baseSnapshot }: Start,
    { kind, upTo, lateActor }: ReplayGoal,
    { history, visit, shouldStop }: ReplayOptions = {},
  ): Promise<Replayed | ReadFailure> {
    const { clock, telemetry } = this.context;
    const { type, entity, outline } = subject;
    // A replay only goes forward. If the checkpoint is already past the wanted state, it starts at the base
    // snapshot.
    const start =
      kind === 'snapshot' ? latest : [latest, baseSnapshot.state].find((one) => canReach(one, upTo));
    if (!start) return compacted(entity, baseSnapshot);
    const replay = new Replay({ type, outline, start, upTo, lateActor });
    const slices = new TimeSlices(clock);
    // Events after the goal are read too: only the next event of an actor shows that one is missing.
    const last = union(outline.seen, upTo);
    for (let limit = this.firstLimit; replay.wantedActors.length > 0;) {
      const wanted = new Map(replay.wantedActors.map((actor) => [actor, seqOf(last, actor)]));
      const page = history ? undefined : await this.readPage(subject, replay.state.seen, wanted, limit);
      const read = history ?? this.checkForReplay(subject, page?.rangeRows ?? []);
      if (read.kind !== 'events') return read;
      const events = replay.addPage(read.events, page?.limit ?? Infinity);
      // A command that was retried in several regions has several events. Merging one needs the others, also
      // those of earlier pages.
      const attempts = await this.readAppliedEvents(subject, replay.missingAttempts(events), baseSnapshot);
      if (attempts.kind !== 'events') return attempts;
      const eventsByDot = new Map([...attempts.events, ...events].map((event) => [dotKey(event.dot), event]));
      await slices.map(events, (event) => replay.apply(event, eventsByDot));
      telemetry.count('events_replayed_total', { type: type.name }, events.length);
      visit?.(events);
      if (!page || replay.wantedActors.length === 0) break;
      limit = page.nextLimit;
      await yieldToOthers(clock);
      if (shouldStop?.()) return stopped(entity);
    }
    return { kind: 'replayed', state: kind === 'state' ? replay.state : replay.snapshot, baseSnapshot };
  }

  /**
   * Reads events again that a replay has applied already. An event that the base snapshot has replaced is
   * left out.
   */
  private async readAppliedEvents(
    subject: OutlinedEntity,
    dots: readonly Dot[],
    { state }: BaseSnapshot,
  ): Promise<Events | LogFault> {
    const events: Event[] = [];
    for (const ofRange of await this.read(dots.map((dot) => rangeAt(subject, dot, dot.seq)))) {
      const dot = { actor: ofRange.range.actor, seq: ofRange.range.from };
      if (ofRange.rows.length === 0 && includes(state.seen, dot)) continue;
      const checked = this.decodeAndCheck(withDot(emptyVector, dot), [ofRange]);
      if (checked.kind !== 'events') return checked;
      events.push(...checked.events);
    }
    return { kind: 'events', events };
  }

  /**
   * Passes the events between two vectors to `visit`, in pages with the next ones of each actor.
   *
   * @param upTo default: the applied events. It can include pending and quarantined ones
   */
  async scan(
    logged: LoggedEntity,
    { above, upTo = logged.present.seen }: { readonly above: VersionVector; readonly upTo?: VersionVector },
    { visit, shouldStop }: PageOptions,
  ): Promise<{ readonly kind: 'scanned' } | ReadFailure> {
    const { clock } = this.context;
    const { entity, present } = logged;
    for (let limit = this.firstLimit; ;) {
      const page = await this.readPage(logged, above, union(present.seen, upTo), limit);
      const checked = this.decodeAndCheck(present.seen, page.rangeRows);
      if (checked.kind !== 'events') return this.reportUnlessCompacted(logged, checked);
      const events = checked.events.filter(({ dot }) => includes(upTo, dot));
      if (events.length > 0) visit?.(events);
      if (events.length < page.limit) return { kind: 'scanned' };
      above = events.reduce((end, { dot }) => withDot(end, dot), above);
      limit = page.nextLimit;
      await yieldToOthers(clock);
      if (shouldStop?.()) return stopped(entity);
    }
  }

  /**
   * Reads single events of an entity, usually with one statement. It also finds events that compaction has
   * kept. A dot is left out if its event was compacted or discarded, or if it is no event of the entity.
   */
  async eventsOf(logged: LoggedEntity, dots: readonly Dot[]): Promise<Events | LogFault> {
    return this.checkPointReads(logged, await this.read(pointRanges({ ...logged, dots })));
  }

  /**
   * Reads the applied attempts of retried commands, which `evolve` needs. It works like `eventsOf`, for
   * several entities at once.
   *
   * @returns in the order of the requests
   */
  async attemptsOf(requests: readonly PointReads[]): Promise<readonly (Events | LogFault)[]> {
    const rangeRows = await this.read(requests.flatMap(pointRanges));
    const results: (Events | LogFault)[] = [];
    for (const request of requests) {
      const read = await this.checkPointReads(request, rangeRows.splice(0, request.dots.length));
      const erasures = request.present.erased?.by;
      const unknown =
        read.kind === 'events' ? read.events.find((one) => !canReplay(one, erasures)) : undefined;
      results.push(
        unknown ? this.faultyEntities.report(request, unreadable(request.entity, unknown.dot)) : read,
      );
    }
    return results;
  }

  /**
   * Checks the rows of single events. An absent event is normal if the base snapshot includes it. A faulty
   * row, or a gap above the base snapshot, is reported.
   */
  private async checkPointReads(
    logged: LoggedEntity,
    rangeRows: readonly RangeRows[],
  ): Promise<Events | LogFault> {
    const events: Event[] = [];
    let found: FoundBaseSnapshot | undefined;
    let openSides: ReadonlySet<string> | undefined;
    for (const ofRange of rangeRows) {
      const checked = this.decodeAndCheck(logged.present.seen, [ofRange]);
      const isStored = ofRange.rows[0]?.dot.seq === ofRange.range.from;
      if (checked.kind === 'events') {
        if (isStored) events.push(...checked.events);
        continue;
      }
      found ??= await this.baseSnapshot(logged);
      if (found.kind !== 'found') return found;
      const dot = { actor: ofRange.range.actor, seq: ofRange.range.from };
      if (isStored || !includes(found.baseSnapshot.state.seen, dot)) {
        if (await this.wasPurged(logged, dot)) continue;
        return this.faultyEntities.report(logged, checked);
      }
      // Compaction keeps the events of open conflicts (PROTOCOL §16), so a missing one is damage.
      openSides ??= new Set(requiredSides(logged.type, logged.present).map(dotKey));
      if (openSides.has(dotKey(dot)))
        return this.faultyEntities.report(logged, damagedEvent(logged, dot, 'missing'));
    }
    return { kind: 'events', events };
  }

  /**
   * An unapplied event of the entity, and after it the next intact events of its stream, which are of any
   * entity.
   */
  async streamFrom(
    subject: EntityInShard,
    dot: Dot,
    size: PageSize,
  ): Promise<Events<StoredEvent> | LogFault> {
    const { shard } = subject;
    const rows = await this.context.log.events.eventRows({ shard, actor: dot.actor, from: dot.seq, ...size });
    const events = rows.flatMap((row) => {
      const event = eventOfRow(this.context, row, shard);
      return event ? [{ event, bytes: row.bytes, hash: row.hash }] : [];
    });
    if (events[0]?.event.dot.seq === dot.seq) return { kind: 'events', events };
    const how = rows[0]?.dot.seq === dot.seq ? 'altered' : 'missing';
    return this.faultyEntities.report(subject, damagedEvent(subject, dot, how));
  }

  /**
   * Reads events that a batch will probably need, up to about `bytesMax`. It leaves out damaged ones and
   * reports no fault: `streamFrom` does that if the batch needs one of them.
   */
  async readAhead(
    ranges: readonly EntityEventRange[],
    bytesMax: number,
  ): Promise<{ readonly events: readonly Event[]; readonly bytes: number }> {
    const { rangeRows } = await this.readUntil(ranges, bytesMax);
    const events = await new TimeSlices(this.context.clock).map(rangeRows, ({ range, rows }) =>
      rows.flatMap((row) => eventOfRow(this.context, row, range.shard) ?? []),
    );
    return { events: events.flat(), bytes: bytesOfRows(rangeRows.flatMap(({ rows }) => rows)) };
  }

  /** One event, which may be discarded or undecided. None if the log does not have it. */
  async storedAt(subject: EntityInShard, dot: Dot): Promise<Events | LogFault> {
    const { shard } = subject;
    const [row] = await this.context.log.events.eventRows({
      shard,
      actor: dot.actor,
      from: dot.seq,
      ...oneRow,
    });
    if (row?.dot.seq !== dot.seq) return { kind: 'events', events: [] };
    const event = eventOfRow(this.context, row, shard);
    if (!event) return this.faultyEntities.report(subject, damagedEvent(subject, dot, 'altered'));
    return { kind: 'events', events: [event] };
  }

  /**
   * Reads a page of the history that users see: the stored events that `above` does not include, also
   * discarded ones, the latest arrival first.
   */
  async historyPage(
    logged: LoggedEntity,
    page: ArrivalPage,
    above: VersionVector,
  ): Promise<Events<ArrivedEvent> | LogFault> {
    const { entity, shard, present } = logged;
    const events: ArrivedEvent[] = [];
    // To find gaps, collect the events that must exist: those that the state refers to (on the first page),
    // and each predecessor.
    const requiredDots =
      page.before === undefined ? [...present.seen].map(([actor, seq]) => ({ actor, seq })) : [];
    const slices = new TimeSlices(this.context.clock);
    for (const row of await this.context.log.events.entityHistory(entity, shard, page, above)) {
      const { dot, bytes, hash, arrival } = row;
      const event = await slices.run(() => eventOfRow(this.context, row, shard));
      if (!event) return this.faultyEntities.report(logged, damagedEvent(logged, dot, 'altered'));
      events.push({ event, bytes, hash, arrival });
      if (includes(present.seen, dot)) requiredDots.push(event.isUnreadable ? dot : predecessorOf(event));
    }
    // A required event that is not on this page may be on another page, discarded, compacted or damaged. Read
    // it by itself to find out.
    const shown = new Set(events.flatMap(({ event }) => (event.isUnreadable ? [] : dotKey(event.dot))));
    const others = await this.eventsOf(
      logged,
      requiredDots.filter((dot) => !shown.has(dotKey(dot)) && !includes(above, dot)),
    );
    return others.kind === 'events' ? { kind: 'events', events } : others;
  }

  /**
   * Reads all internal events of one kind in a shard, such as the starts of Raft terms or the moves of types.
   * They are few. They have no state and do not refer to each other, so only a verification finds a missing
   * one.
   *
   * @param stored the cursors of the shard
   */
  async internalRecords(subject: EntityInShard, stored: VersionVector): Promise<Events | LogFault> {
    const rangeRows = await this.read(rangesOf(subject, emptyVector, stored, Infinity));
    const checked = this.decodeAndCheck(emptyVector, rangeRows);
    return checked.kind === 'events' ? checked : this.faultyEntities.report(subject, checked);
  }

  /**
   * The rows between two vectors, in pages. It continues after damage, and neither finds gaps nor reports a
   * fault.
   */
  async *uncheckedRows(
    subject: EntityInShard,
    above: VersionVector,
    upTo: VersionVector,
  ): AsyncGenerator<readonly InspectedRow[], void> {
    for (;;) {
      const ranges = rangesOf(subject, above, upTo, eventPage.limit);
      const rows = await this.context.log.events.entityEventRows(ranges, eventPage);
      yield rows.map((row) => ({ dot: row.dot, event: eventOfRow(this.context, row, subject.shard) }));
      if (!isFullPage(rows, eventPage)) return;
      above = rows.reduce((end, { dot }) => withDot(end, dot), above);
    }
  }

  /** Whether the entity has this event, and it is neither discarded nor undecided. */
  async has({ entity, shard }: EntityInShard, { actor, seq }: Dot): Promise<boolean> {
    const range = { entity, shard, actor, from: seq, to: seq, limit: 1 };
    return (await this.context.log.events.entityEventRows([range], oneRow)).length > 0;
  }

  /** Whether an applied event of the entity is gone, because the entity was purged after it. */
  async wasPurged({ entity, shard }: EntityInShard, dot: Dot): Promise<boolean> {
    const [found] = await this.context.log.entities.states([entity], Infinity);
    if (!found || found.isRowMissing) return false;
    const floor =
      found.state === undefined
        ? found.floors?.get(shard)?.upTo
        : decodeIfIntact(found.state, (json) => decodeEntity(json))?.floor;
    return floor !== undefined && includes(floor, dot);
  }

  async baseSnapshot(subject: TypedEntity): Promise<FoundBaseSnapshot> {
    const [text] = await this.context.log.compaction.baseSnapshots([subject.entity], Infinity);
    const found = baseSnapshotOfRow(subject, text);
    return found.kind === 'found' ? found : this.faultyEntities.report(subject, found);
  }

  /**
   * Chooses where a replay starts: at the checkpoint if that is wanted and includes the base snapshot, or
   * else at the base snapshot. It reports no fault.
   */
  async chooseStart(
    { entity }: TypedEntity,
    baseSnapshot: BaseSnapshot,
    { usesCheckpoint }: { readonly usesCheckpoint: boolean },
  ): Promise<(Start & { readonly kind: 'start' }) | LogFault> {
    const { state } = baseSnapshot;
    const row = usesCheckpoint ? await this.context.log.entities.checkpoint(entity) : undefined;
    const checkpoint = row ? decodeIfIntact(row.state, (json) => decodeEntity(json)) : state;
    if (!checkpoint) return damaged(entity, 'its checkpoint cannot be decoded');
    return { kind: 'start', start: covers(checkpoint.seen, state.seen) ? checkpoint : state, baseSnapshot };
  }

  /** Reads the committed state of one entity, and compares its version with the log. */
  async withCommittedState(subject: EntityInShard): Promise<FoundEntity> {
    const [found] = await this.checkedStates([subject]);
    assert(found !== undefined, 'one entity has one result');
    return found;
  }

  /**
   * Reads the committed states of entities of known types, and compares their versions with the log.
   *
   * @returns in the same order
   */
  async checkedStates(subjects: readonly EntityInShard[]): Promise<readonly FoundEntity[]> {
    const entities = subjects.map(({ entity }) => entity);
    const rows = await this.context.log.entities.readForBatch({ entities, mutations: [] });
    const texts = new Map(rows.entities.map(({ entity, state }) => [entityKey(entity), state]));
    const found = subjects.map((one) => this.withState(this.typed(one), texts.get(entityKey(one.entity))));
    const decoded = found.filter((one) => one.kind === 'logged');
    const faults = await this.checkRows(decoded, rows.logged);
    return found.map((one) => {
      if (one.kind !== 'logged') return one;
      return faults.get(entityKey(one.entity)) ?? one;
    });
  }

  private typed({ entity, shard }: EntityInShard): TypedEntity {
    const type = this.context.types.get(entity.type);
    assert(type !== undefined, 'the type of the entity is known');
    return { type, entity, shard };
  }

  /** @param text the stored state; `undefined` if the entity has none */
  private withState(subject: TypedEntity, text: string | undefined): FoundEntity {
    const present = text === undefined ? emptyEntity : decodeIfIntact(text, (json) => decodeEntity(json));
    if (!present)
      return this.faultyEntities.report(subject, damaged(subject.entity, 'its state cannot be decoded'));
    return { ...subject, kind: 'logged', present };
  }

  /**
   * Finds the entity rows that are missing, or have another version than their log. A write based on such a
   * row would create an event with a context that no other region accepts. Usually this reads nothing.
   *
   * @param versionsInLog by the key of the entity, from the same snapshot as the rows
   * @returns by the key of the entity
   */
  async checkRows(
    rows: readonly LoggedEntity[],
    versionsInLog: ReadonlyMap<string, LoggedVersion>,
  ): Promise<ReadonlyMap<string, LogFault>> {
    const wrong: LoggedEntity[] = [];
    const ahead: (LoggedEntity & { readonly last: VersionVector })[] = [];
    for (const row of rows) {
      const { last = emptyVector, snapshotEvents = 0 } = versionsInLog.get(entityKey(row.entity)) ?? {};
      if (!covers(row.present.seen, last) || row.present.events < snapshotEvents) wrong.push(row);
      else if (!covers(last, row.present.seen)) ahead.push({ ...row, last });
    }
    // A row behind its log is always wrong. A row ahead of it can be right, because compaction may have
    // deleted its last events.
    for await (const [row, found] of this.baseSnapshots(ahead)) {
      const known = found.kind === 'found' ? union(row.last, found.baseSnapshot.state.seen) : row.last;
      if (await this.refersToForeignEvent(row, known)) wrong.push(row);
    }
    return new Map(
      wrong.map((row) => {
        const how = row.present === emptyEntity ? 'is missing' : 'has a different version than its log';
        const fault = { ...damagedRow(row.entity, how), wrongVersion: row.present.seen };
        return [entityKey(row.entity), this.faultyEntities.report(row, fault)];
      }),
    );
  }

  /**
   * Whether the row names an event of another entity, or one after the end of its stream. A gap is a fault of
   * the log instead.
   */
  private async refersToForeignEvent(
    { entity, shard, present }: LoggedEntity,
    known: VersionVector,
  ): Promise<boolean> {
    const { events, shards } = this.context.log;
    for (const [actor, seq] of present.seen) {
      if (seq <= seqOf(known, actor)) continue;
      const cursor = (await shards.cursors()).get(shard)?.find((one) => one.actor === actor);
      if (seq > (cursor?.stored ?? 0)) return true;
      const [row] = await events.eventRows({ shard, actor, from: seq, ...oneRow });
      if (row?.dot.seq === seq && entityKey(row.entity) !== entityKey(entity)) return true;
    }
    return false;
  }

  private async *baseSnapshots<Subject extends TypedEntity>(
    subjects: readonly Subject[],
  ): AsyncGenerator<[Subject, FoundBaseSnapshot], void> {
    for (const left = [...subjects]; left.length > 0;) {
      const entities = left.map(({ entity }) => entity);
      const texts = await this.context.log.compaction.baseSnapshots(entities, statementSize.bytesMax);
      for (const [at, subject] of left.splice(0, texts.length).entries())
        yield [subject, baseSnapshotOfRow(subject, texts[at])];
    }
  }

  private get firstLimit(): number {
    return Math.min(firstPageEvents, 2 * this.context.limits.checkpointEvents);
  }

  /** The next events of each actor between two vectors. The limit is lowered if they are large. */
  private async readPage(
    subject: EntityInShard,
    above: VersionVector,
    upTo: VersionVector,
    limit: number,
  ): Promise<Page> {
    for (;;) {
      const ranges = rangesOf(subject, above, upTo, limit);
      const bytesMax = ranges.length * actorPageBytesMax;
      // One event per actor is read whatever its size, so this loop ends.
      const { rangeRows, complete } = await this.readUntil(ranges, limit === 1 ? Infinity : bytesMax);
      if (complete === rangeRows.length) {
        const hasRoom = rangeRows.every(({ rows }) => 2 * bytesOfRows(rows) < actorPageBytesMax);
        const limitMax = 2 * this.context.limits.checkpointEvents;
        return { rangeRows, limit, nextLimit: hasRoom ? Math.min(2 * limit, limitMax) : limit };
      }
      // A range that was cut short would look like the end of its actor's events. So read the whole page
      // again with a lower limit.
      const rows = rangeRows.reduce((count, ofRange) => count + ofRange.rows.length, 0);
      const rowsPerActor = Math.min(limit, Math.floor(rows / rangeRows.length));
      limit = Math.max(1, Math.floor(rowsPerActor / 2));
    }
  }

  /**
   * Reads ranges with as many statements as they need.
   *
   * @returns the rows of each range. If the read reaches `bytesMax`, only the first ranges, which are
   *   complete
   */
  private async read(ranges: readonly EntityEventRange[], bytesMax = Infinity): Promise<RangeRows[]> {
    const { rangeRows, complete } = await this.readUntil(ranges, bytesMax);
    return rangeRows.slice(0, complete);
  }

  /** @returns the rows of each range. Only the first `complete` ranges are sure to have all their rows */
  private async readUntil(
    ranges: readonly EntityEventRange[],
    bytesMax: number,
  ): Promise<{ readonly rangeRows: RangeRows[]; readonly complete: number }> {
    const rangeRows = ranges.map((range) => ({ range, rows: [] as EventRow[] }));
    let complete = 0;
    for (let bytesLeft = bytesMax; complete < rangeRows.length && bytesLeft > 0;) {
      const open = rangeRows.slice(complete, complete + statementSize.limit);
      const size = { ...statementSize, bytesMax: Math.ceil(Math.min(statementSize.bytesMax, bytesLeft)) };
      const rows = await this.context.log.events.entityEventRows(open.map(restOf), size);
      for (const row of rows) open[row.range]?.rows.push(row);
      // A full page may have ended within the range of its last row, so the next statement continues that
      // range.
      complete += isFullPage(rows, size) ? (rows.at(-1)?.range ?? 0) : open.length;
      bytesLeft -= bytesOfRows(rows);
    }
    return { rangeRows, complete };
  }

  /**
   * Decodes rows, and checks their hashes. The applied events have no gap: each names the previous one of its
   * actor, and `seen` names the last one.
   */
  private decodeAndCheck(seen: VersionVector, rangeRows: readonly RangeRows[]): Events | LogFault {
    const events: Event[] = [];
    for (const { range, rows } of rangeRows) {
      const last = { actor: range.actor, seq: seqOf(seen, range.actor) };
      let reached = range.from - 1;
      for (const row of rows) {
        const event = eventOfRow(this.context, row, range.shard);
        if (!event) return damagedEvent(range, row.dot, 'altered');
        const isApplied = row.dot.seq <= last.seq;
        // An unapplied event may still wait for its predecessor. Only the last applied event has to precede
        // it.
        const before = isApplied ? predecessorOf(event) : last;
        if (before.seq > reached) return damagedEvent(range, before, 'missing');
        if (isApplied && event.isUnreadable) return unreadable(range.entity, row.dot);
        reached = row.dot.seq;
        events.push(event);
      }
      if (reached < last.seq && rows.length < range.limit) return damagedEvent(range, last, 'missing');
    }
    return { kind: 'events', events };
  }

  /**
   * Runs `decodeAndCheck`, and also checks that this release knows the merge policy of each change.
   *
   * @param rangeRows of applied events
   */
  private checkForReplay(
    { entity, outline }: OutlinedEntity,
    rangeRows: readonly RangeRows[],
  ): Events | LogFault {
    const checked = this.decodeAndCheck(outline.seen, rangeRows);
    if (checked.kind !== 'events') return checked;
    const unknown = checked.events.find((event) => !canReplay(event, outline.erasures));
    return unknown ? unreadable(entity, unknown.dot) : checked;
  }

  /**
   * Decides whether a fault is damage or the result of compaction. Compaction can run during a read. So the
   * base snapshot is read again before a fault is reported.
   */
  private async reportUnlessCompacted(subject: TypedEntity, fault: LogFault): Promise<LogFault | Compacted> {
    const found = await this.baseSnapshot(subject);
    if (found.kind !== 'found') return found;
    const isCompacted = fault.dot !== undefined && includes(found.baseSnapshot.state.seen, fault.dot);
    if (isCompacted) return compacted(subject.entity, found.baseSnapshot);
    const isPurged = fault.dot !== undefined && (await this.wasPurged(subject, fault.dot));
    return isPurged ? purged(subject.entity) : this.faultyEntities.report(subject, fault);
  }

  /** Whether a reported fault remains. It reads only the place of the fault. */
  private async hasFault(subject: EntityInShard, { dot }: LogFault): Promise<boolean> {
    const { log, types } = this.context;
    const unapplied = await log.shards.unapplied({ entity: subject.entity, limit: unappliedRowsMax });
    // No state refers to an unapplied event or to an internal record, such as a term start. Read those from
    // their stream.
    if (dot && (!types.has(subject.entity.type) || unapplied.some((row) => sameDot(row.dot, dot))))
      return (await this.streamFrom(subject, dot, oneRow)).kind !== 'events';
    const logged = await this.withCommittedState(subject);
    if (logged.kind !== 'logged') return true;
    if (dot) {
      const read = await this.eventsOf(logged, [dot]);
      if (read.kind !== 'events') return true;
      return read.events.some((event) => !canReplay(event, logged.present.erased?.by));
    }
    const found = await this.baseSnapshot(logged);
    if (found.kind !== 'found') return true;
    return (await this.chooseStart(logged, found.baseSnapshot, { usesCheckpoint: true })).kind !== 'start';
  }
}

function outlined(logged: LoggedEntity): OutlinedEntity & LoggedEntity {
  return { ...logged, outline: outlineOf(logged.present) };
}

/** One range for each actor that has events between the vectors. */
function rangesOf(
  { entity, shard }: EntityInShard,
  above: VersionVector,
  upTo: VersionVector,
  limit: number,
): readonly EntityEventRange[] {
  return [...upTo]
    .map(([actor, to]) => ({ entity, shard, actor, from: seqOf(above, actor) + 1, to, limit }))
    .filter(({ from, to }) => from <= to)
    .sort((a, b) => (a.actor < b.actor ? -1 : 1));
}

/**
 * Builds a range of one row for each dot. If the log does not have the event, the range returns the next one,
 * which shows whether the event is missing.
 */
function pointRanges({ dots, present, ...subject }: PointReads): readonly EntityEventRange[] {
  return dots.map((dot) => rangeAt(subject, dot, Math.max(dot.seq, seqOf(present.seen, dot.actor))));
}

function rangeAt({ entity, shard }: EntityInShard, { actor, seq }: Dot, to: number): EntityEventRange {
  return { entity, shard, actor, from: seq, to, limit: 1 };
}

/** The part of a range that is not read yet. */
function restOf({ range, rows }: RangeRows): EntityEventRange {
  const last = rows.at(-1);
  return last ? { ...range, from: last.dot.seq + 1, limit: range.limit - rows.length } : range;
}

/** The previous event of the same actor and entity. Its sequence number is 0 if there is none. */
function predecessorOf({ dot: { actor }, context }: Event): Dot {
  return { actor, seq: seqOf(context, actor) };
}

/**
 * Whether this release can apply the event. A later release may have applied a policy that this one does not
 * know. No policy reads an erased event.
 */
function canReplay(event: Event, erasures: VersionVector | undefined): boolean {
  if (event.isUnreadable) return false;
  return (
    isErased(event, erasures) ||
    event.changes.every(({ fieldKey, change }) => findPolicy(fieldKey)?.readChange(change) !== undefined)
  );
}
