/** 10000 -> `10,000`. */
export function formatCount(count: number): string {
  return count.toLocaleString('en-US');
}
