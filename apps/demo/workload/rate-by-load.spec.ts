import { describe, expect, it } from 'vitest';
import { adaptRate } from './rate-by-load.js';

const target = { busyShare: 0.5, perSecondMin: 200, perSecondMax: 1_000 };

/** The rate after some samples on a machine that can execute `capacity` commands per second, beside other programs. */
function rateOn(capacity: number, busyWithOthers = 0): number {
  let perSecond = target.perSecondMin;
  for (let sample = 0; sample < 20; sample += 1)
    perSecond = adaptRate(perSecond, Math.min(1, busyWithOthers + perSecond / capacity), target);
  return Math.round(perSecond);
}

describe('a rate that follows the load', () => {
  it('uses about half of what the machine can do', () => {
    expect(rateOn(650)).toBe(325);
    expect(rateOn(1_600)).toBe(800);
  });

  it('leaves more of the machine to other programs, but not less than the minimum to itself', () => {
    expect(rateOn(1_600, 0.25)).toBeLessThan(500);
    expect(rateOn(300)).toBe(200);
    expect(rateOn(1_600, 1)).toBe(200);
  });

  it('has a maximum', () => {
    expect(rateOn(20_000)).toBe(1_000);
  });
});
