import { expect, it } from 'vitest';
import { ManualClock } from '@atoll/test/simulation/harness/manual-clock.js';
import { sleep } from '../ports/clock.js';
import { retry } from './retry.js';

const transient = new Error('transient');
const final = new Error('final');

/** An attempt that fails with these errors, one after the other, and then succeeds. */
function failing(...errors: readonly Error[]) {
  const isFirst: boolean[] = [];
  const attempt = (first: boolean): Promise<number> => {
    isFirst.push(first);
    const error = errors[isFirst.length - 1];
    return error ? Promise.reject(error) : Promise.resolve(isFirst.length);
  };
  return { attempt, isFirst };
}

function policy(clock: ManualClock, deadlineMillis = 100) {
  const waitAfter = (error: unknown): Promise<void> | undefined =>
    error === transient ? sleep(clock, 40) : undefined;
  return { clock, deadlineMillis, waitAfter };
}

it('retries an attempt until it succeeds', async () => {
  const clock = new ManualClock();
  const { attempt, isFirst } = failing(transient, transient);
  const result = retry(attempt, policy(clock));
  await clock.advance(80);
  expect(await result).toBe(3);
  expect(isFirst).toEqual([true, false, false]);
});

it('throws a final error at once', async () => {
  const clock = new ManualClock();
  const { attempt, isFirst } = failing(final);
  await expect(retry(attempt, policy(clock))).rejects.toBe(final);
  expect(isFirst).toHaveLength(1);
});

it('begins no attempt after the deadline, and throws the last error', async () => {
  const clock = new ManualClock();
  const { attempt, isFirst } = failing(transient, transient, transient, transient);
  const result = retry(attempt, policy(clock)).catch((error: unknown) => error);
  await clock.advance(1_000);
  expect(await result).toBe(transient);
  expect(isFirst).toHaveLength(3);
});
