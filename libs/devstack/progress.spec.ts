import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { progressTo } from './progress.js';

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

it('reports a long step until it ends, also if it fails', async () => {
  const lines: string[] = [];
  const { promise, reject } = Promise.withResolvers<void>();
  const step = progressTo((line) => lines.push(line)).step('download Kafka', () => promise);
  vi.advanceTimersByTime(30_000);
  reject(new Error('no network'));
  await expect(step).rejects.toThrow('no network');
  vi.advanceTimersByTime(30_000);
  expect(lines).toEqual([15, 30].map((seconds) => `download Kafka: not finished after ${seconds} s`));
});
