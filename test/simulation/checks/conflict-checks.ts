import { dotKey, formatDot, sameDot, type Dot } from '@atoll/core/clocks/dot.js';
import { covers, includes, type VersionVector } from '@atoll/core/clocks/version-vector.js';
import { everyField, isLeftToUsers, openConflicts, sidesOf } from '@atoll/core/conflicts/conflicts.js';
import { commandKey } from '@atoll/core/crdt/attempts.js';
import { policyOf, scopeOfChange } from '@atoll/core/crdt/field-key.js';
import { sameValue } from '@atoll/core/encoding/canonical-json.js';
import { named as withNames, type Named } from '@atoll/core/entity/declared-fields.js';
import type { EntityType, EntityTypes } from '@atoll/core/entity/entity-type.js';
import { isErased } from '@atoll/core/entity/erasure.js';
import { entityKey, type Conflict, type EntityRef, type Event } from '@atoll/core/events/event.js';
import type { ConflictQuery, ListedConflict } from '@atoll/engine/ports/conflicts.js';
import type { HistoryEntry } from '@atoll/engine/reads/event-history.js';
import type { MemoryDatabase } from '@atoll/adapters/memory/memory-database.js';
import { judgeConflicts, leftByBrowser, type JudgedWrite } from '@atoll/test/properties/conflict-promise.js';
import { replayLog } from '../../properties/replay-log.js';
import {
  check,
  checkConflictCounts,
  readEvent,
  seenOf,
  storedEntities,
  withoutErased,
} from './commit-checks.js';
import { compactedFrom } from './compacted-table.js';
import { baseSnapshotVersion } from './compacted-events.js';
import { checkCounters } from './counter-checks.js';
import { logOf } from './erasure-checks.js';
import type { EventOrigins } from './event-origins.js';
import type { ObservedWorld } from './observed-world.js';

/** An open conflict, or with `metBy` a past one. */
interface LoggedConflict extends Conflict {
  readonly metBy?: Dot | undefined;
}

/** An entity as a replay of its whole log gives it. */
interface Replayed {
  readonly entity: EntityRef;
  readonly type: EntityType;
  readonly events: readonly Event[];
  readonly seen: VersionVector;
  readonly open: readonly LoggedConflict[];
  readonly past: readonly LoggedConflict[];
}

/**
 * Checks the promise of PROTOCOL §4 after all databases have become equal, in two steps. The conflicts of the
 * whole log must keep the promise. Each region must list exactly these, except past ones whose events it has
 * compacted (INV-7).
 */
export class ConflictChecks {
  private readonly replayed: readonly Replayed[];

  /** @param declared the types of the release that all regions run */
  constructor(
    private readonly world: ObservedWorld,
    private readonly declared: EntityTypes,
  ) {
    const database = world.databases[0]!;
    this.replayed = storedEntities(database).map(({ entity, type }) => {
      const events = logOf(database, entity);
      const state = replayLog(type, events);
      const past = withoutErased(events).flatMap(({ dot, met = [] }) =>
        met.map((one) => ({ ...one, metBy: dot })),
      );
      return { entity, type, events, seen: state.seen, open: openConflicts(type, state), past };
    });
  }

  /** @returns by entity, the writes that only the history shows as lost */
  checkPromise(observer: {
    readonly origins: EventOrigins;
    readonly isForked: boolean;
  }): ReadonlyMap<EntityRef, readonly JudgedWrite[]> {
    const unnamed = new Map<EntityRef, readonly JudgedWrite[]>();
    for (const replayed of this.replayed) {
      const { entity, type, events } = replayed;
      const onLostBranch = observer.origins.onLostBranch(this.world.databases[0]!, events);
      check(
        observer.isForked || onLostBranch.length === 0,
        `INV-8: without a fork, a context in ${entityKey(entity)} names other events than its region had seen`,
      );
      const { writes, violations } = judgeConflicts(type, events, replayed, { onLostBranch });
      check(violations.length === 0, `§4: in ${entityKey(entity)}, ${violations.join('; ')}`);
      if (onLostBranch.length === 0) checkCounters(this.world, replayed);
      for (const { fate } of writes) this.world.tally(`write ${fate}`);
      for (const situation of situationsOf(replayed)) this.world.tally(situation);
      const behind = writes.filter(({ fate }) => fate === 'behind a named write');
      if (behind.length > 0) unnamed.set(entity, behind);
    }
    return unnamed;
  }

  /** The columns that the lists use follow from the states and events. */
  checkColumns(database: MemoryDatabase): void {
    const { region } = database.identity;
    for (const { entity, shard, type, state } of storedEntities(database)) {
      const row = database.entities.get(entityKey(entity))!;
      const name = `${entityKey(entity)} in ${region}`;
      checkConflictCounts(name, row, type, state);
      const needsDecision = openConflicts(type, state).some(
        ({ fieldKey, isOfSaves }) => isOfSaves ?? isLeftToUsers(type, fieldKey),
      );
      check(
        needsDecision === (row.needsDecision ?? false),
        `§4: needsDecision of ${name} is ${row.needsDecision}`,
      );
      for (const record of database.shard(shard).histories.get(entityKey(entity)) ?? [])
        check(
          record.hasMet === (readEvent(record.bytes).met !== undefined),
          `§4: hasMet of ${dotKey(record)} of ${name} is ${record.hasMet}`,
        );
    }
  }

  /** @param sources the databases that have answered the pages */
  checkListed(
    state: ConflictQuery['state'],
    all: readonly ListedConflict[],
    sources: readonly MemoryDatabase[],
  ): void {
    const name = `INV-7: the ${state} conflicts of ${sources.map(({ identity }) => identity.region).join()}`;
    for (const { entity, seen, events, [state]: named } of this.replayed) {
      const logged = withNames(this.declared.get(entity.type)!, withSidesAmong(withoutErased(events), named));
      const key = entityKey(entity);
      // Regions write to bounded counters by themselves.
      if (sources.some(({ entities }) => !covers(seen, seenOf(entities.get(key)!.state)))) continue;
      const compacted = sources.map((database) => baseSnapshotVersion(database, entity));
      const isInHistory = ({ metBy }: Pick<LoggedConflict, 'metBy'>): boolean =>
        !metBy || !compacted.some((version) => includes(version, metBy));
      const listed = all.filter((one) => entityKey(one.entity) === key).map((one) => textOf(withDots(one)));
      const allowed = new Set(logged.map(textOf));
      for (const text of listed) check(allowed.delete(text), `${name} have ${key} ${text} too often`);
      for (const text of logged.filter(isInHistory).map(textOf))
        check(!allowed.has(text), `${name} are missing ${key} ${text}`);
      for (const { sides, metBy } of all.filter((one) => entityKey(one.entity) === key))
        for (const { dot, changes } of sides) {
          // A past conflict can be compacted after it was listed. Its sides then came from their events, and
          // a delete has no value.
          if (changes.length === 0 && !isInHistory({ metBy })) continue;
          const side = events.find((event) => sameDot(event.dot, dot))!;
          if (!sources.every((database) => compactedFrom(database).events.has(formatDot(dot, side.shard))))
            continue;
          const written = events.flatMap((event) =>
            commandKey(event) === commandKey(side) ? event.changes : [],
          );
          check(
            changes.some(({ change }) => written.some((one) => sameValue(one.change, change))),
            `${name} do not have the value of the compacted ${dotKey(dot)} of ${key}`,
          );
          this.world.tally(`${state} conflict listed with a compacted side`);
        }
      if (listed.length > 0) this.world.tally(`${state} conflict listed`);
    }
  }

  /** The history marks an attempt of each of these writes as lost, unless it has compacted the write. */
  checkMarkedLost(
    database: MemoryDatabase,
    entity: EntityRef,
    writes: readonly JudgedWrite[],
    history: readonly HistoryEntry[],
  ): void {
    const compacted = baseSnapshotVersion(database, entity);
    for (const { dot } of writes.filter((write) => !includes(compacted, write.dot))) {
      check(
        history.some(({ event, lost }) => lost && sameDot(event.dot, dot)),
        `§4: ${database.identity.region} does not mark ${dotKey(dot)} of ${entityKey(entity)} as lost`,
      );
      this.world.tally('write marked as lost');
    }
  }
}

/**
 * An event stays, with its duplicates, while an open conflict or an event above the base snapshot names it
 * (PROTOCOL §16). Only an unread value of a register can be compacted before it becomes a side.
 *
 * @param entities default: all
 */
export function checkSidesStored(
  { tally }: ObservedWorld,
  database: MemoryDatabase,
  entities?: readonly EntityRef[],
): void {
  for (const { entity, shard, type, state } of storedEntities(database, entities)) {
    const { histories, discarded, unapplied } = database.shard(shard);
    const compacted = baseSnapshotVersion(database, entity);
    const past = (histories.get(entityKey(entity)) ?? [])
      .filter((record) => record.hasMet && !includes(compacted, record))
      .filter((record) => !discarded.has(dotKey(record)) && !unapplied.has(dotKey(record)))
      .map(({ bytes }) => readEvent(bytes))
      .flatMap((event) => (isErased(event, state.erased?.by) ? [] : (event.met ?? [])));
    for (const [kind, conflicts] of Object.entries({ open: openConflicts(type, state), past }))
      for (const conflict of conflicts)
        for (const dot of sidesOf(conflict).flatMap((side) => state.attempts.get(dotKey(side)) ?? side)) {
          const gone = compactedFrom(database).events.get(formatDot(dot, shard));
          check(
            !gone ||
              entityKey(gone.record.entity) !== entityKey(entity) ||
              logOf(database, entity).some((event) => overwritesUnread(event, conflict, dot)),
            `§16: ${database.identity.region} has compacted ${dotKey(dot)}, which ${kind} conflicts of ${entityKey(entity)} name`,
          );
          if (includes(compacted, dot)) tally(`${kind} conflict with a side below the base snapshot`);
        }
  }
}

/**
 * Whether the event writes the last-writer-wins register of a conflict, and only its region had seen the
 * side.
 */
function overwritesUnread(event: Event, { fieldKey, path }: Conflict, side: Dot): boolean {
  const { context, observed = context, changes } = event;
  const left = leftByBrowser(event, fieldKey);
  if (left) return left.includes(dotKey(side));
  return (
    fieldKey.includes('lww') &&
    includes(context, side) &&
    !includes(observed, side) &&
    changes.some((change) => change.fieldKey === fieldKey && sameValue(scopeOfChange(change).path, path))
  );
}

/** Lists show only events of the same entity. After a fork, `met` can name the numbers of others. */
function withSidesAmong(
  events: readonly Event[],
  conflicts: readonly LoggedConflict[],
): readonly LoggedConflict[] {
  const dots = new Set(events.map(({ dot }) => dotKey(dot)));
  const isAmong = (dot: Dot): boolean => dots.has(dotKey(dot));
  return conflicts
    .map((one) => ({ ...one, kept: one.kept.filter(isAmong), lost: one.lost.filter(isAmong) }))
    .filter((one) => sidesOf(one).length > 0);
}

function withDots({ field, path, sides, metBy }: ListedConflict): Named<LoggedConflict> {
  const dotsOf = (isKept: boolean): readonly Dot[] =>
    sides.filter(({ kept }) => kept === isKept).map(({ dot }) => dot);
  return { field, path, kept: dotsOf(true), lost: dotsOf(false), metBy };
}

function textOf({ field, path, kept, lost, metBy }: Named<LoggedConflict>): string {
  const sides = `kept ${kept.map(dotKey).join()}, lost ${lost.map(dotKey).join()}`;
  return `${[field, ...path].join('/')} (${sides}${metBy ? `, met by ${dotKey(metBy)}` : ''})`;
}

/** The policies and features that the conflicts and retries of an entity involve. */
function* situationsOf({ type, events, open, past }: Replayed): Iterable<string> {
  for (const { fieldKey } of [...open, ...past])
    yield `conflict of ${fieldKey === everyField ? type.onDelete : policyOf(fieldKey).name}`;
  const left = withoutErased(events);
  for (const event of events.filter(({ met }) => met)) {
    if (!left.includes(event)) yield 'conflict erased';
    if (event.epoch !== undefined) yield 'conflict met by a strong write';
    if (events.some((other) => other !== event && other.mutation.id === event.mutation.id))
      yield 'conflict met by a retried command';
  }
  for (const conflict of [...open, ...events.flatMap(({ met = [] }) => met)])
    for (const event of events.filter(({ dot }) => conflict.kept.some((side) => sameDot(side, dot)))) {
      if (!conflict.lost.some((side) => overwritesUnread(event, conflict, side))) continue;
      yield left.includes(event) ? 'unread value kept' : 'unread value erased';
      if (events.some((other) => other !== event && other.mutation.id === event.mutation.id))
        yield 'unread value kept by a retried command';
      if (left.some(({ kind, met }) => kind === 'delete' && met?.includes(conflict)))
        yield 'unread value deleted';
    }
  yield* retriesAmong(left);
  const withDeletes = [...open, ...past].filter(({ fieldKey }) => fieldKey === everyField);
  const sides = new Set(withDeletes.flatMap(sidesOf).map(dotKey));
  for (const { fieldKey } of events.flatMap(({ dot, changes }) => (sides.has(dotKey(dot)) ? changes : [])))
    yield `delete concurrent with ${policyOf(fieldKey).name}`;
}

function* retriesAmong(events: readonly Event[]): Iterable<string> {
  const kindOf = ({ kind, changes }: Event): string => {
    if (kind === 'delete') return kind;
    return changes.some((change) => scopeOfChange(change).removes !== 'nothing') ? 'removal' : 'write';
  };
  for (const attempts of Map.groupBy(events, commandKey).values()) {
    if (attempts.length < 2) continue;
    yield `retried ${kindOf(attempts[0]!)}`;
    for (const event of events.filter((one) => !attempts.includes(one))) {
      const seen = attempts.filter(({ dot }) => includes(event.context, dot)).length;
      if (seen > 0 && seen < attempts.length) yield `${kindOf(event)} that had seen only some attempts`;
    }
  }
}
