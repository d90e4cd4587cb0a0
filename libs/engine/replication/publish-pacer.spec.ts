import { expect, it } from 'vitest';
import { ManualClock } from '@atoll/test/simulation/harness/manual-clock.js';
import { PublishPacer } from './publish-pacer.js';

it.each([
  { intervalMillis: 20, commitMillis: 2, apartMillis: 20 },
  { intervalMillis: 20, commitMillis: 8, apartMillis: 32 },
  { intervalMillis: 20, commitMillis: 30, apartMillis: 40 },
  { intervalMillis: 5, commitMillis: 30, apartMillis: 10 },
  { intervalMillis: 50, commitMillis: 30, apartMillis: 50 },
])(
  'publishes every $apartMillis ms at an interval of $intervalMillis ms, if commits take $commitMillis ms',
  async ({ intervalMillis, commitMillis, apartMillis }) => {
    const clock = new ManualClock();
    const rounds: number[] = [];
    const pacer = new PublishPacer(clock, intervalMillis, () => rounds.push(clock.monotonicMillis()));
    for (let millis = 0; millis < 1_000; millis += 1) {
      pacer.request('ordinary', commitMillis);
      await clock.advance(1);
    }
    expect(rounds.at(-1)! - rounds.at(-2)!).toBe(apartMillis);
  },
);
