import { expect, it } from 'vitest';
import { ManualClock } from '@atoll/test/simulation/harness/manual-clock.js';
import { yieldToOthers } from './time-slices.js';

it.each([
  { turnMillis: 1, pauses: [0] },
  { turnMillis: 20, pauses: [0, 60] },
  { turnMillis: 2_000, pauses: [0, 150] },
])(
  'long work pauses for $pauses ms if others use $turnMillis ms of a turn',
  async ({ turnMillis, pauses }) => {
    const requested: number[] = [];
    class BusyClock extends ManualClock {
      override after(millis: number, action: () => void): () => void {
        requested.push(millis);
        return super.after(millis + turnMillis, action);
      }
    }
    const clock = new BusyClock();
    await Promise.all([yieldToOthers(clock), clock.advance(10_000)]);
    expect(requested).toEqual(pauses);
  },
);
