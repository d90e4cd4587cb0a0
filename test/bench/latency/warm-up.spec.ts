import { describe, expect, it } from 'vitest';
import { percentilesOf } from '../statistics.js';
import { warmUp } from './warm-up.js';

const plan = { perSecond: 100, stepSeconds: 60, steadySteps: 2, stepsMin: 3, stepsMax: 6 };

/** @param backlogSeconds by which the other region is behind at the end of each step */
function warmUpWith(mediansMillis: number[], backlogSeconds = 0, lagsMillis: number[] = []) {
  return warmUp(plan, ({ perSecond, seconds }) => {
    const next = (all: number[]) => percentilesOf(perSecond === plan.perSecond ? all.splice(0, 1) : []);
    const millis = next(mediansMillis);
    const replication = { lagMillis: next(lagsMillis), missing: 0, seconds: seconds + backlogSeconds };
    const result = { count: 1, seconds, errors: {}, latencyMillis: millis, lateMillis: millis };
    return Promise.resolve({ ...result, replication });
  });
}

describe('a warm-up', () => {
  it('ends when the latency has stopped falling, and not at its first pause', async () => {
    expect(await warmUpWith([9, 9, 5, 4.8, 5, 1])).toMatchObject({ seconds: 300, hasSettled: true });
  });

  it('has not settled if the latency still falls at its time limit', async () => {
    expect(await warmUpWith([7, 6, 5, 4, 3, 2, 1])).toMatchObject({ seconds: 360, hasSettled: false });
  });

  it('continues while only the lag falls', async () => {
    expect(await warmUpWith([5, 5, 5, 5, 5, 5], 0, [90, 60, 30, 30, 30])).toMatchObject({ seconds: 300 });
  });

  it('has not settled while the other region falls behind', async () => {
    expect(await warmUpWith([5, 5, 5, 5, 5, 5], 2)).toMatchObject({ hasSettled: false });
  });
});
