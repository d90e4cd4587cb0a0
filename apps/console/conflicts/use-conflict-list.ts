import { useEffect, useMemo } from 'preact/hooks';
import type { ConflictQuery } from '@atoll/api/types.js';
import { useListPlace } from '../list-place.js';
import { retryMillis } from '../region-reads.js';
import type { ConflictCounts } from './conflict-counts.js';
import { ConflictList } from './conflict-list.js';

/**
 * The list of a screen, which is read again when the counts change. It begins anew only if the user chooses
 * another region: if a region fails, the rows keep their place.
 */
export function useConflictList(counts: ConflictCounts, filter: ConflictQuery): ConflictList {
  const list = useMemo(
    () => new ConflictList(counts.regions, () => counts.source.value, filter),
    [counts.chosen.value],
  );
  useEffect(() => void list.refresh(), [list, JSON.stringify(counts.shown.value)]);
  const rows = list.conflicts.value?.length;
  useEffect(() => {
    if (rows !== undefined || list.problem.value === undefined) return undefined;
    const timer = setInterval(() => void list.refresh(), retryMillis);
    return () => clearInterval(timer);
  }, [list, rows, list.problem.value]);
  useListPlace(rows, list.next.value === null ? undefined : (count) => void list.readMore(count));
  return list;
}
