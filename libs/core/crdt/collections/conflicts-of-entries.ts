import type { FieldConflict } from '../policy.js';

/** `conflictsAt` of a map or set. It visits only the entry that the path names, or all entries for an empty path. */
export function conflictsOfEntries<Entry>(
  entries: ReadonlyMap<string, Entry>,
  [first, ...below]: readonly string[],
  conflictsOf: (entry: Entry, path: readonly string[]) => readonly FieldConflict[],
): readonly FieldConflict[] {
  const found: FieldConflict[] = [];
  for (const key of first === undefined ? entries.keys() : [first]) {
    const entry = entries.get(key);
    if (entry === undefined) continue;
    for (const conflict of conflictsOf(entry, below))
      found.push({ ...conflict, path: [key, ...conflict.path] });
  }
  return found;
}
