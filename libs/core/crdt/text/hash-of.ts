/** The client ids of regions are above the random ids of yjs, which have 32 bits. */
export const regionClientMin = 2 ** 32;

/**
 * A 53-bit hash (cyrb53, public domain) within the client ids of regions. Two strings practically never share
 * one.
 */
export function hashOf(characters: string): number {
  let high = 0xdeadbeef;
  let low = 0x41c6ce57;
  for (let at = 0; at < characters.length; at += 1) {
    const unit = characters.charCodeAt(at);
    high = Math.imul(high ^ unit, 0x9e3779b1);
    low = Math.imul(low ^ unit, 0x5f356495);
  }
  high = Math.imul(high ^ (high >>> 16), 0x85ebca6b) ^ Math.imul(low ^ (low >>> 13), 0xc2b2ae35);
  low = Math.imul(low ^ (low >>> 16), 0x85ebca6b) ^ Math.imul(high ^ (high >>> 13), 0xc2b2ae35);
  const hash = 2 ** 32 * (low & 0x1fffff) + (high >>> 0);
  return regionClientMin + (hash % (2 ** 53 - regionClientMin));
}
