import { dotKey, parseDot, type Dot } from '../clocks/dot.js';
import {
  includes,
  union,
  withDot,
  withoutDots,
  emptyVector,
  type VersionVector,
} from '../clocks/version-vector.js';
import { compareEvents } from '../crdt/attempts.js';
import { getOrPut } from '../encoding/collections.js';
import { isExpiry, type Event, type FieldKey } from '../events/event.js';
import type { EntityState } from './entity-state.js';

/*
 * `atoll undo` reverts what one caller did in a period, such as a faulty job between 10:00 and 10:05. For
 * each entity it needs the version before that caller's first change. It must also know whether a later
 * change exists, which it would overwrite. This file finds both in one pass over the events.
 *
 * The changes of an undo are no later changes, so an interrupted undo can run again. Two exceptions keep a
 * mistake from returning. Suppose that an undo has reverted changes at 10:01 and 10:03:
 *
 * - An undo since 10:02 would restore the value of 10:01. So an undo that went further back counts as later.
 * - An undo since 10:04 finds only the first undo, and would revert it. So only a period with an end can do
 *   that. A part of the first period ends before the first undo ran.
 *
 * An undo that had nothing to write leaves no event, so these exceptions do not see it. A later undo of a
 * part of its period then restores a value from the middle of the mistake.
 */

const undoNotePrefix = 'atoll undo of ';

/**
 * The note of each change that `atoll undo` writes. It is stored, so its form never changes.
 *
 * @param firstDot the first change that the undo reverts
 */
export function undoNoteOf(firstDot: string): string {
  return `${undoNotePrefix}${firstDot}`;
}

/** Stands for the caller of an expiry. */
const expiryCaller = 'atoll.expiry';

/**
 * Selects changes by the wall time of their timestamps, in milliseconds since 1970. Both ends belong to the
 * period.
 */
export interface Period {
  readonly sinceMillis: number;
  /** `Infinity`: no end. */
  readonly untilMillis: number;
  /** Name of an access token. Absent: for each entity, the one that changed it first in the period. */
  readonly caller?: string | undefined;
}

/** An event without its changes, which can be large. */
export type ChangeStamp = Pick<Event, 'dot' | 'time' | 'context' | 'kind' | 'note'> & {
  readonly caller: string;
};

/** The changes of one caller to one entity in a period. */
export interface PeriodSummary {
  readonly first: ChangeStamp;
  /** True if one of its changes is a delete. */
  readonly hasDelete: boolean;
  /** The events before the first change. */
  readonly earlier: VersionVector;
  /**
   * The last change that an undo would overwrite: by another caller after the first change, or after the
   * period. Without one, an earlier undo that must stay. That can be `first` itself.
   */
  readonly later: ChangeStamp | undefined;
}

/** A change that `atoll undo` has written. */
interface Undo {
  readonly stamp: ChangeStamp;
  /** The first change that it reverts. */
  readonly reverted: Dot;
}

interface CallerChanges {
  first?: ChangeStamp;
  hasDelete: boolean;
  /** The caller's last change that is not part of an undo. */
  last?: ChangeStamp;
  /** The caller's events, and the events that they had seen. */
  seen: VersionVector;
}

/**
 * Summarizes the events of an entity since the start of a period (ADR 0032). It takes them in any order, and
 * keeps only a few per caller, the changes of undos, and the dots of deletes.
 */
export class PeriodChanges {
  private readonly callers = new Map<string, CallerChanges>();
  /** The first attempt of each retried command, by its canonical dot. */
  private readonly retried = new Map<string, ChangeStamp>();
  private readonly deletes: Dot[] = [];
  private readonly undos: Undo[] = [];
  /** The events that the changes of each field had seen. */
  private readonly seenByField = new Map<FieldKey, VersionVector>();

  /** @param start the events before the period */
  constructor(
    private readonly period: Period,
    private readonly present: Pick<EntityState, 'seen' | 'attempts'>,
    private readonly start: VersionVector,
  ) {}

  /**
   * Ignores the bookkeeping of a region, such as a transfer of escrow, and what left every value as it was.
   */
  add(event: Event): void {
    const { dot, time, context, kind, note, noop } = event;
    const caller = isExpiry(event) ? expiryCaller : event.caller;
    if (kind === 'delete') this.deletes.push(dot);
    if (caller === undefined || noop) return;
    for (const { fieldKey } of event.changes)
      this.seenByField.set(fieldKey, union(this.seenByField.get(fieldKey) ?? emptyVector, context));
    const stamp = { dot, time, context, kind, caller, ...(note !== undefined && { note }) };
    const attempts = this.present.attempts.get(dotKey(dot));
    if (attempts === undefined) return this.count(stamp);
    if (attempts.some((attempt) => includes(this.start, attempt))) return;
    const key = dotKey(attempts[0] ?? dot);
    this.retried.set(key, earlierOf(this.retried.get(key), stamp));
  }

  /** @returns `undefined` if no applied change belongs to the period */
  summary(): PeriodSummary | undefined {
    for (const stamp of this.retried.values()) this.count(stamp);
    const all = [...this.callers.values()];
    const [first] = all.flatMap((one) => one.first ?? []).sort(compareEvents);
    if (first === undefined) return undefined;
    const isLater = (last: ChangeStamp): boolean =>
      last.caller === first.caller ? !this.isInPeriod(last) : compareEvents(last, first) > 0;
    const lasts = all.flatMap(({ last }) => last ?? []).sort(compareEvents);
    // The first change may not have seen earlier ones from other regions.
    const isEarlier = (stamp: ChangeStamp | undefined): boolean =>
      stamp !== undefined && compareEvents(stamp, first) < 0;
    const earlier = [
      ...all.filter(({ last }) => isEarlier(last)).map(({ seen }) => seen),
      ...this.undos.filter(({ stamp }) => isEarlier(stamp)).map(({ stamp }) => versionAfter(stamp)),
    ].reduce((vector, seen) => union(vector, seen), union(this.start, first.context));
    const hasDelete = this.callers.get(first.caller)?.hasDelete === true;
    return { first, hasDelete, earlier, later: lasts.findLast(isLater) ?? this.undoToKeep(first, earlier) };
  }

  /**
   * The events before the deletes that have emptied a field, and those that were concurrent with them.
   *
   * @param earlier deletes among these events do not count
   * @returns `undefined` if there is no such delete, or the field was changed afterwards
   */
  beforeDeletesOf(fieldKey: FieldKey, earlier: VersionVector): VersionVector | undefined {
    const seen = union(earlier, this.seenByField.get(fieldKey) ?? emptyVector);
    const emptying = this.deletes.filter((dot) => !includes(seen, dot));
    return emptying.length > 0 ? withoutDots(this.present.seen, emptying) : undefined;
  }

  /** The undo whose mistake would return if the entity got its value at `earlier` again. */
  private undoToKeep(first: ChangeStamp, earlier: VersionVector): ChangeStamp | undefined {
    const revertsUndo = revertedBy(first) !== undefined;
    if (revertsUndo && this.period.untilMillis === Infinity) return first;
    const isSelected = (stamp: ChangeStamp): boolean =>
      revertsUndo && stamp.caller === first.caller && this.isInPeriod(stamp);
    const newestFirst = this.undos
      .filter(({ stamp }) => compareEvents(stamp, first) > 0 && !isSelected(stamp))
      .sort((a, b) => compareEvents(b.stamp, a.stamp));
    // An undo also reverts the undos since its first reverted change. Those no longer have an effect.
    let revertedSince: Dot | undefined;
    for (const { stamp, reverted } of newestFirst) {
      if (revertedSince && includes(versionAfter(stamp), revertedSince)) continue;
      if (includes(earlier, reverted)) return stamp;
      revertedSince = reverted;
    }
    return undefined;
  }

  private count(stamp: ChangeStamp): void {
    const changes = getOrPut(this.callers, stamp.caller, (): CallerChanges => ({
      hasDelete: false,
      seen: emptyVector,
    }));
    if (this.isInPeriod(stamp)) {
      changes.first = earlierOf(changes.first, stamp);
      changes.hasDelete ||= stamp.kind === 'delete';
    }
    const reverted = revertedBy(stamp);
    if (reverted) {
      this.undos.push({ stamp, reverted });
      return;
    }
    if (changes.last === undefined || compareEvents(changes.last, stamp) < 0) changes.last = stamp;
    changes.seen = union(changes.seen, versionAfter(stamp));
  }

  private isInPeriod({ dot, time, caller }: ChangeStamp): boolean {
    const { untilMillis, caller: wanted = caller } = this.period;
    return caller === wanted && time.wallMillis <= untilMillis && includes(this.present.seen, dot);
  }
}

/** The first change that an undo reverts; `undefined` for any other change. */
function revertedBy({ note }: ChangeStamp): Dot | undefined {
  return note?.startsWith(undoNotePrefix) ? parseDot(note.slice(undoNotePrefix.length))?.dot : undefined;
}

function versionAfter({ context, dot }: ChangeStamp): VersionVector {
  return withDot(context, dot);
}

function earlierOf(a: ChangeStamp | undefined, b: ChangeStamp): ChangeStamp {
  return a !== undefined && compareEvents(a, b) < 0 ? a : b;
}
