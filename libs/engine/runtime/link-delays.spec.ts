import { describe, expect, it } from 'vitest';
import { MemoryTelemetry } from '@atoll/test/simulation/harness/memory-telemetry.js';
import { LinkDelays } from './link-delays.js';

describe('the delay of a link', () => {
  it('is half of the shortest recent round trip', () => {
    const links = new LinkDelays(new MemoryTelemetry());
    expect([links.isInTime('us', 100), links.isInTime('us', 101)]).toEqual([true, false]);
    for (const millis of [90, 80, 300]) links.addRoundTrip('us', millis);
    expect([links.isInTime('us', 140), links.isInTime('us', 141)]).toEqual([true, false]);
    for (let sample = 0; sample < 16; sample += 1) links.addRoundTrip('us', 200);
    expect(links.isInTime('us', 200)).toBe(true);
    expect(links.isInTime('eu', 200)).toBe(false);
  });
});
