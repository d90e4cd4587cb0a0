import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { withProgress, type Progress } from './progress.js';

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

async function linesOf(...reports: readonly (string | Progress)[]): Promise<readonly string[]> {
  const lines: string[] = [];
  await withProgress(
    { warn: (line) => lines.push(line) },
    () => reports[lines.length]!,
    () => vi.advanceTimersByTimeAsync(2_000 * reports.length),
  );
  expect(vi.getTimerCount()).toBe(0);
  return lines;
}

const at = (done: number): Progress => ({ text: 'rows', done, total: 1_000 });

it('shows the time left by the rate of the present phase', async () => {
  expect(await linesOf(at(100), at(200), at(150), at(155))).toEqual([
    'rows; 10%',
    'rows; 20%, about 16 s left',
    'rows; 15%',
    'rows; 15%, about 6 min left',
  ]);
});

it('shows no time left after a minute without progress', async () => {
  const lines = await linesOf(at(0), ...Array.from({ length: 31 }, () => at(500)));
  expect(lines.at(-1)).toBe('rows; 50%');
});

it('shows only the text if the total is unknown, or was too low', async () => {
  expect(await linesOf('wait', { ...at(1), total: undefined }, at(1_001))).toEqual(['wait', 'rows', 'rows']);
});
