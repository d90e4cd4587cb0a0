import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { NoResponse, RequestRejected } from '../base/errors.js';
import { retryAfter, retryCall, type RetryOptions } from './retry.js';
import { classifyFailure } from '../base/outcome.js';

const rejection = (code: string, retryable: boolean, properties = {}): RequestRejected =>
  new RequestRejected({
    status: 400,
    code,
    title: '',
    detail: '',
    retryable,
    requestId: '1',
    region: 'us',
    errors: [],
    ...properties,
  });

/** A call that fails with these errors in turn, and then returns the number of its attempts. */
function failing(...errors: readonly Error[]): () => Promise<number> {
  let attempts = 0;
  return async () => {
    const error = errors[attempts];
    attempts += 1;
    if (error !== undefined) throw error;
    return attempts;
  };
}

describe('a call for one region', () => {
  beforeEach(() => void vi.useFakeTimers());
  afterEach(() => void vi.useRealTimers());

  async function outcomeOf(send: () => Promise<number>, options?: RetryOptions): Promise<unknown> {
    const outcome = retryCall(send, options).catch((error: unknown) => error);
    await vi.runAllTimersAsync();
    return outcome;
  }

  it('is retried while the region is overloaded, until its deadline', async () => {
    const errors = Array.from({ length: 200 }, () => rejection('overloaded', true));
    expect(await outcomeOf(failing(...errors), { timeoutMillis: 300_000 })).toBe(201);
    expect(await outcomeOf(failing(...errors))).toMatchObject({ code: 'overloaded' });
  });

  it('names the other regions that have failed, if it could choose them', async () => {
    const regions = ['us', 'eu', 'ap'];
    const choice = {
      regions,
      choose: ([first]: readonly string[]) => first!,
      health: () => ({ down: regions, isBudgetSpent: false }),
    };
    const send = () => Promise.reject(new NoResponse('no response', false));
    const first = {
      thrown: new NoResponse('no response', false),
      region: 'us',
      beganMillis: performance.now(),
    };
    const retried = retryAfter(first, send, { choice }).catch((error: unknown) => error);
    await vi.runAllTimersAsync();
    expect(await retried).toMatchObject({ message: 'no response (tried us, eu, ap)' });
    expect(await outcomeOf(send)).toMatchObject({ message: 'no response' });
  });

  it('is retried until its region has a majority again', async () => {
    expect(await outcomeOf(failing(rejection('no_majority', true, { unreachable: ['eu'] })))).toBe(2);
  });

  it.each(['invalid_value', 'wrong_region'])('ends with the rejection %s', async (code) => {
    expect(await outcomeOf(failing(new NoResponse('', true), rejection(code, false)))).toMatchObject({
      code,
    });
  });
});

describe('classifyFailure', () => {
  it.each([
    [new NoResponse('', true), true, true],
    [new NoResponse('', false), true, false],
    [rejection('deadline_exceeded', true), true, true],
    [rejection('overloaded', true), true, false],
    [rejection('unknown_field', false), false, false],
    [rejection('internal', false), false, true],
  ])(
    'tells whether to retry and whether the request may have been executed: %s',
    (error, retryable, mayHaveExecuted) => {
      expect(classifyFailure(error)).toMatchObject({ retryable, mayHaveExecuted });
    },
  );
});
