import { describe, expect, it } from 'vitest';
import { MemoryTelemetry } from '@atoll/test/simulation/harness/memory-telemetry.js';
import { addressOfPeer, AuthenticationFailures } from './authentication-failures.js';

function createFailures() {
  let now = 0;
  const telemetry = new MemoryTelemetry();
  const failures = new AuthenticationFailures(telemetry, () => now);
  return { telemetry, failures, pass: (millis: number) => void (now += millis) };
}

describe('authentication failures', () => {
  it('are all counted, and logged once a minute per address', () => {
    const { telemetry, failures, pass } = createFailures();
    for (let second = 0; second < 120; second += 1) {
      for (const api of ['http', 'grpc', 'peer'] as const) failures.record(api, '10.0.0.7', 'unknown token');
      failures.record('http', '::1', 'unknown token');
      pass(1_000);
    }
    expect(telemetry.counts.get('authentication_failures_total')).toBe(480);
    expect(telemetry.lines.map(({ details }) => details?.address)).toEqual([
      ...['10.0.0.7', '::1'],
      ...['10.0.0.7', '::1'],
    ]);
  });

  it('of more addresses than fit in memory are counted but not logged', () => {
    const { telemetry, failures, pass } = createFailures();
    for (let host = 0; host < 5_000; host += 1) failures.record('http', `2001:db8::${host.toString(16)}`, '');
    expect(telemetry.lines).toHaveLength(1_000);
    pass(60_000);
    failures.record('http', '10.0.0.7', '');
    expect(telemetry.lines).toHaveLength(1_001);
    expect(telemetry.counts.get('authentication_failures_total')).toBe(5_001);
  });

  it.each([
    ['10.0.0.7:51034', '10.0.0.7'],
    ['::1:51034', '::1'],
    ['unknown', 'unknown'],
  ])('over gRPC from %s have the address %s', (peer, address) => {
    expect(addressOfPeer(peer)).toBe(address);
  });
});
