import type { HistoryEntry, Seen } from '@atoll/api/types.js';
import { describeOutcome, isSettled } from '@atoll/cli/console/describe-history.js';

/** An event of an entity, and where it is. */
export interface HistoryRow {
  readonly entry: HistoryEntry;
  /** Regions that have applied it, or know that it has no effect. */
  readonly appliedIn: ReadonlySet<string>;
  /** Regions that have it, or are missing it. Of others, nothing is known. */
  readonly knownIn: ReadonlySet<string>;
}

/** The loaded part of the history of an entity in one region. */
export interface RegionHistory {
  /** The history, the latest arrival first. After a partition, that is not the order of the times. */
  readonly entries: readonly HistoryEntry[];
  /**
   * The version of the entity, read after the entries. It also has the events of pages that are not loaded.
   */
  readonly seen: Seen;
  /** Whether there are older ones. */
  readonly hasMore: boolean;
  /** See `HistoryPage`. */
  readonly compactedUntil?: string | null;
  /** Whether the region does not answer, so that its older entries cannot be loaded. */
  readonly isSilent?: boolean;
}

export const newestFirst = (a: HistoryEntry, b: HistoryEntry): number =>
  b.time.wallMillis - a.time.wallMillis ||
  b.time.counter - a.time.counter ||
  (a.dot < b.dot ? -1 : Number(a.dot > b.dot));

/** Only a region that has the delete marks an edit as lost, and one that has both attempts a duplicate. */
const knowledgeOf = (entry: HistoryEntry): number =>
  isSettled[entry.state] ? 1 + Number(entry.state === 'erased' || describeOutcome(entry) !== '') : 0;

/**
 * The histories of all regions as one, newest first. It ends where the shortest loaded part ends, so that it
 * shows no gap that the next page fills. The part of a silent region does not end it.
 */
export function mergeHistories(histories: ReadonlyMap<string, RegionHistory>): readonly HistoryRow[] {
  const byDot = new Map<string, HistoryEntry>();
  for (const { entries } of histories.values())
    for (const entry of entries)
      if (knowledgeOf(entry) >= knowledgeOf(byDot.get(entry.dot) ?? entry)) byDot.set(entry.dot, entry);
  const ends = [...histories.values()].flatMap(({ entries, hasMore, isSilent }) =>
    hasMore && !isSilent ? entries.toSorted(newestFirst).slice(-1) : [],
  );
  const end = ends.toSorted(newestFirst)[0];
  const shown = [...byDot.values()].filter((entry) => end === undefined || newestFirst(entry, end) <= 0);
  const regions = Array.from(histories, ([region, { entries, seen, compactedUntil }]) => ({
    region,
    seen,
    states: new Map(entries.map(({ dot, state }) => [dot, state])),
    compactedUntilMillis: compactedUntil ? Date.parse(compactedUntil) : -Infinity,
  }));
  return shown.toSorted(newestFirst).map((entry) => {
    const [knownIn, appliedIn] = [new Set<string>(), new Set<string>()];
    for (const { region, seen, states, compactedUntilMillis } of regions) {
      const state = states.get(entry.dot);
      // A discarded event need not reach the others, and a version covers it without having it.
      if (entry.state === 'discarded' && state === undefined) continue;
      if (isSettled[state ?? 'pending'] || hasSeen(seen, entry.dot)) appliedIn.add(region);
      // The version of a purged entity can be missing its events.
      else if (state === undefined && entry.time.wallMillis <= compactedUntilMillis) continue;
      knownIn.add(region);
    }
    return { entry, knownIn, appliedIn };
  });
}

/** Whether an event with this context had seen another event. */
export function hasSeen(context: Seen, dot: string): boolean {
  const [actor = '', , seq] = dot.split(':');
  return (context[actor] ?? 0) >= Number(seq);
}

/** Whether the versions refer to an event that is neither in `seen` nor one of the rows. */
export function missesOthers(seen: Seen, versions: readonly Seen[], rows: readonly HistoryRow[]): boolean {
  const listed = new Set(rows.map(({ entry }) => entry.dot.replace(/:\d+:/, ':')));
  return versions
    .flatMap((version) => Object.entries(version))
    .some(([actor, seq]) => seq > (seen[actor] ?? 0) && !listed.has(`${actor}:${seq}`));
}

/**
 * Finds the events that each event followed directly. An event that one of them had already seen is left out.
 *
 * @param entries newest first
 */
export function findParents(entries: readonly HistoryEntry[]): ReadonlyMap<string, readonly HistoryEntry[]> {
  return new Map(
    entries.map((entry, index) => {
      const parents: HistoryEntry[] = [];
      for (const older of entries.slice(index + 1)) {
        const isDirect = !parents.some((parent) => hasSeen(parent.context, older.dot));
        if (isDirect && hasSeen(entry.context, older.dot)) parents.push(older);
      }
      return [entry.dot, parents] as const;
    }),
  );
}

/** The lines of one row of the graph. Each is in the column of a region, which is given by its number. */
export interface GraphRow {
  /** Column of the event. */
  readonly place: number;
  /** Lines that come from above and end in the event. */
  readonly above: ReadonlySet<number>;
  readonly passing: ReadonlySet<number>;
  /** Lines that begin in the event and lead down. */
  readonly below: ReadonlySet<number>;
}

/**
 * A line leads from each event down to those that it followed directly. It stays in the column of the older
 * event where it passes no other event there, else in that of the newer one.
 */
export function drawGraph(entries: readonly HistoryEntry[], regions: readonly string[]): readonly GraphRow[] {
  const parents = findParents(entries);
  const rowOf = new Map(entries.map(({ dot }, index) => [dot, index] as const));
  const rows = entries.map(({ origin }) => ({
    place: Math.max(0, regions.indexOf(origin)),
    above: new Set<number>(),
    passing: new Set<number>(),
    below: new Set<number>(),
  }));
  for (const [index, { dot }] of entries.entries()) {
    for (const parent of parents.get(dot) ?? []) {
      const end = rowOf.get(parent.dot) ?? index;
      const between = rows.slice(index + 1, end);
      const [own, other] = [rows[index]?.place ?? 0, rows[end]?.place ?? 0];
      const line = between.some(({ place }) => place === other) ? own : other;
      rows[index]?.below.add(line);
      for (const row of between) row.passing.add(line);
      rows[end]?.above.add(line);
    }
  }
  return rows;
}
