import { expect, it } from 'vitest';
import { OperatingError } from '@atoll/core/errors.js';
import { ManualClock } from '@atoll/test/simulation/harness/manual-clock.js';
import { MemoryTelemetry } from '@atoll/test/simulation/harness/memory-telemetry.js';
import { LogUnavailable, ReadRejected, ServerUnchecked } from '../ports/event-log.js';
import { PeerUnavailable } from '../ports/peers.js';
import { toClientError } from './errors.js';
import { JobFailures } from './job-failures.js';

const timeout = new LogUnavailable('broken');

/** The job fails for carts each second of a minute, and succeeds for notes. */
async function afterOneMinuteOf(error: unknown) {
  const [clock, telemetry] = [new ManualClock(), new MemoryTelemetry()];
  const jobs = new JobFailures({ clock, telemetry });
  for (let seconds = 0; seconds <= 60; seconds += 1) {
    expect(telemetry.problems()).toEqual([]);
    jobs.failed('TTL', error, 'cart');
    jobs.succeeded('TTL', 'note');
    await clock.advance(1_000);
  }
  return { clock, telemetry, jobs };
}

it.each([
  timeout,
  toClientError(timeout),
  new ReadRejected('broken'),
  new OperatingError('internal', 'broken'),
])('counts each failure, logs the first, and reports it after a minute: %s', async (error) => {
  const { telemetry } = await afterOneMinuteOf(error);
  expect(telemetry.counts.get('job_failures_total')).toBe(61);
  expect([...telemetry.messages]).toEqual([
    ['a background job failed, and will be retried', 1],
    ["the job 'TTL' keeps failing for cart: broken", 1],
  ]);
});

it.each([new PeerUnavailable('eu'), new OperatingError('no_quorum', 'alone'), new ServerUnchecked()])(
  'ignores a job that waits for other regions: %s',
  async (error) => {
    const { telemetry } = await afterOneMinuteOf(error);
    expect([telemetry.counts.size, telemetry.messages.size]).toEqual([0, 0]);
  },
);

it('passes on a bug', async () => {
  await expect(afterOneMinuteOf(new TypeError('bug'))).rejects.toThrow('bug');
});

it('has one problem for all parts of a job, and ends it if they are no longer attempted', async () => {
  const { clock, telemetry, jobs } = await afterOneMinuteOf(timeout);
  for (const millis of [60_000, 16 * 60_000]) {
    for (let part = 0; part < 500; part += 1) jobs.failed('TTL', timeout, String(part));
    expect([telemetry.problems().length, telemetry.lines.length]).toEqual([1, 2]);
    await clock.advance(millis);
  }
  jobs.succeeded('heartbeats');
  expect(telemetry.problems()).toEqual([]);
});
