/** The entry of a key. A new one replaces the first idle one above the limit. */
export function cached<T extends { readonly isIdle: boolean }>(
  entries: Map<string, T>,
  key: string,
  sizeMax: number,
  create: () => T,
): T {
  const known = entries.get(key);
  if (known !== undefined) return known;
  for (const [other, entry] of entries) {
    if (entries.size < sizeMax) break;
    if (entry.isIdle) entries.delete(other);
  }
  const entry = create();
  entries.set(key, entry);
  return entry;
}
