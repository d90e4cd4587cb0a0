export function check(count: number): void {
  if (count < 0) new Error('the count is negative');
}
