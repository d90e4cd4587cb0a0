import { describe, expect, it } from 'vitest';
import { ManualClock } from '@atoll/test/simulation/harness/manual-clock.js';
import { MemoryTelemetry } from '@atoll/test/simulation/harness/memory-telemetry.js';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import { regionContext } from '@atoll/test/simulation/harness/region-context.js';
import { LogUnavailable, type EventLog } from '../ports/event-log.js';
import { timingDefault } from '../ports/limits.js';
import { ClockGuard } from './clock-guard.js';

const wait = { maxWaitMillis: 5_000 };
const hour = 3_600_000;
const regions = ['eu', 'us', 'ap'];

/** Regions that have received each other's heartbeats. */
async function acquainted(options: { readonly linkMillis?: number } = {}): Promise<MemoryWorld> {
  const world = await MemoryWorld.started({ regions, ...options });
  await world.clock.advance(1_000);
  return world;
}

const write = (world: MemoryWorld, region: string): Promise<unknown> =>
  world.run(world.region(region).commands.handle(world.incrementCommand('likes', 'a', 1), wait));

describe('a region with a wrong wall clock', () => {
  it('rejects writes until the clock is correct again', async () => {
    const world = await acquainted();
    for (const skew of [hour, -hour]) {
      world.setSkew('eu', skew);
      await expect(write(world, 'eu')).rejects.toMatchObject({
        code: 'clock_out_of_bounds',
        retryable: true,
      });
      await world.clock.advance(30_000);
      await expect(write(world, 'eu')).rejects.toMatchObject({ code: 'clock_out_of_bounds' });
      world.setSkew('eu', 0);
      await write(world, 'eu');
    }
  });

  it('accepts new mutation ids after its clock was days ahead during a cleanup', async () => {
    const world = await acquainted();
    world.setSkew('eu', 48 * hour);
    await world.clock.advance(2 * timingDefault.mutationLogCleanMillis);
    world.setSkew('eu', 0);
    const command = { ...world.incrementCommand('likes', 'a', 1), mutationId: world.newMutationId('eu') };
    await expect(world.run(world.region('eu').commands.handle(command, wait))).resolves.toBeDefined();
  });

  it('reports its offset to each other clock', async () => {
    const world = await acquainted();
    world.setSkew('eu', hour);
    await world.clock.advance(5_000);
    const { clock } = await world.run(world.region('eu').status.readLocal());
    expect(clock.isTrusted).toBe(false);
    expect(clock.disagreements.map(({ source: witness }) => witness).sort()).toEqual([
      'ap',
      'postgres',
      'us',
    ]);
    for (const { aheadMillis } of clock.disagreements) expect(Math.abs(aheadMillis - hour)).toBeLessThan(500);
  });

  it('does not affect writes in other regions', async () => {
    const world = await acquainted();
    world.setSkew('eu', hour);
    await world.clock.advance(5_000);
    await write(world, 'us');
    await write(world, 'ap');
    expect((await world.run(world.region('us').status.readLocal())).clock).toEqual({
      isTrusted: true,
      disagreements: [],
    });
  });

  it('applies the events of other regions', async () => {
    const world = await acquainted();
    for (const skew of [-hour, hour]) {
      world.setSkew('eu', skew);
      await write(world, 'us');
      await world.converged();
    }
    expect(world.cursorOf('eu', 'us', 'likes', 'a')).toMatchObject({ stored: 2, applied: 2 });
    expect(world.count('events_quarantined_total')).toBe(0);
  });

  it('returns the stored outcome to a retry', async () => {
    const world = await acquainted();
    const command = { ...world.incrementCommand('likes', 'a', 1), mutationId: world.newMutationId('eu') };
    const first = await world.run(world.region('eu').commands.handle(command, wait));
    world.setSkew('eu', hour);
    const again = await world.run(world.region('eu').commands.handle(command, wait));
    expect(again).toMatchObject({ dot: first.dot, replayed: true });
  });
});

describe('a correct wall clock', () => {
  it('is trusted over a link whose delay is above the bound', async () => {
    const world = await acquainted({ linkMillis: 40_000 });
    for (let minute = 0; minute < 3; minute += 1) {
      await world.clock.advance(60_000);
      await write(world, 'eu');
    }
  });
});

/** A guard alone, with the database's clock so far ahead of the process's. */
async function guardBeside(databaseAheadMillis: () => number): Promise<{
  readonly guard: ClockGuard;
  readonly clock: ManualClock;
  readonly telemetry: MemoryTelemetry;
}> {
  const clock = new ManualClock();
  const telemetry = new MemoryTelemetry();
  const nowMillis = (): Promise<number> => {
    const ahead = databaseAheadMillis();
    return Number.isNaN(ahead)
      ? Promise.reject(new LogUnavailable('down'))
      : Promise.resolve(clock.wallMillis() + ahead);
  };
  const log = { health: { nowMillis } } as EventLog;
  const guard = new ClockGuard(regionContext({ clock, telemetry, log }));
  await guard.start();
  return { guard, clock, telemetry };
}

describe('the clock guard', () => {
  it('compares with the database alone, and logs each change once', async () => {
    let ahead = 0;
    const { guard, clock, telemetry } = await guardBeside(() => ahead);
    expect(guard.reading().isTrusted).toBe(true);
    for (const next of [hour, 0]) {
      ahead = next;
      await clock.advance(10_000);
      expect(guard.reading().isTrusted).toBe(next === 0);
      expect(guard.trustedMillis() === undefined).toBe(next !== 0);
    }
    expect(telemetry.lines).toMatchObject([{ level: 'error' }]);
    await guard.stop();
  });

  it('warns once of a clock that differs by seconds, and accepts writes meanwhile', async () => {
    const { guard, clock, telemetry } = await guardBeside(() => 0);
    for (let second = 0; second < 10; second += 1) {
      const sinceMillis = second % 3 === 0 ? clock.monotonicMillis() : undefined;
      guard.recordHeartbeat({ region: 'us', wallMillis: clock.wallMillis() - 5_000 }, sinceMillis);
      await clock.advance(1_000);
    }
    expect(guard.reading().isTrusted).toBe(true);
    expect(telemetry.lines).toMatchObject([
      { level: 'warn', message: 'the clock of this machine is 5 s ahead of region us' },
    ]);
    await clock.advance(20_000);
    expect(telemetry.problems()).toEqual([]);
    await guard.stop();
  });

  it('ignores old samples, and keeps running while the database does not respond', async () => {
    let ahead = hour;
    const { guard, clock } = await guardBeside(() => ahead);
    expect(guard.reading().isTrusted).toBe(false);
    ahead = NaN;
    await clock.advance(30_000);
    expect(guard.reading()).toMatchObject({ isTrusted: true, disagreements: [] });
    await guard.stop();
  });

  it('trusts the clock of a process that was paused for minutes while heartbeats were queued', async () => {
    const { guard, clock } = await guardBeside(() => 0);
    await clock.advance(1_000);
    const sentMillis = clock.monotonicMillis();
    const saidMillis = clock.wallMillis();
    await clock.advance(300_000);
    for (const region of ['us', 'ap']) guard.recordHeartbeat({ region, wallMillis: saidMillis }, sentMillis);
    expect(guard.reading().isTrusted).toBe(true);
    await guard.stop();
  });
});
