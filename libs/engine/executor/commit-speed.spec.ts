import { describe, expect, it } from 'vitest';
import { defineAtoll, entity, lastWriterWins } from '@atoll/schema';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import { sleep } from '../ports/clock.js';
import { distinctProblems } from '../ports/deployment-problems.js';
import { LogUnavailable } from '../ports/event-log.js';
import { CommitSpeed } from './commit-speed.js';

const { entityTypes: types } = defineAtoll({
  entities: { payment: entity({ fields: { state: lastWriterWins() }, consistency: 'strong' }) },
});
const regions = ['us', 'eu', 'ap'];
const leaderReturnMillis = 15_000;

type Hook = () => Promise<void>;
const healthy: Hook = async () => {};

/** Starts regions. The hooks of `database` run before the small commits and the reads of us. */
async function start() {
  const database = { commit: healthy, read: healthy };
  const world = await MemoryWorld.started({
    regions,
    types,
    shards: 1,
    preferredLeader: 'us',
    timing: new Map(regions.map((region) => [region, { leaderReturnMillis }])),
    observe: (region, ports) => {
      const { ownership, health } = ports.log;
      const delay = (store: object, method: string, hook: keyof typeof database): void => {
        const intact = (Reflect.get(store, method) as (...args: unknown[]) => Promise<unknown>).bind(store);
        Object.assign(store, {
          [method]: (...args: unknown[]) => database[hook]().then(() => intact(...args)),
        });
      };
      if (region !== 'us') return ports;
      delay(ownership, 'countRenewal', 'commit');
      delay(ownership, 'renew', 'commit');
      delay(health, 'nowMillis', 'read');
      return ports;
    },
  });
  const telemetry = world.telemetry.get('us')!;
  const problems = () => telemetry.problems().filter(({ subject }) => subject === 'slow commits');
  const reports = () =>
    telemetry.lines.filter(({ details }) => details?.['subject'] === 'slow commits').length;
  return { world, clock: world.clock, database, telemetry, problems, reports };
}

describe('slow commits', () => {
  it('are reported once with their time, without any write, until the repair', async () => {
    const { clock, database, problems, reports } = await start();
    database.commit = () => sleep(clock, 800);
    await clock.until(() => problems().length > 0, 'the report', 6_000);
    await clock.advance(20_000);
    expect(problems()).toMatchObject([
      { severity: 'error', problem: 'Postgres needs up to 800 ms for a small commit' },
    ]);
    database.commit = healthy;
    await clock.until(() => problems().length === 0, 'the end of the problem', 5_000);
    expect(reports()).toBe(1);
  });

  it('are reported although none finishes', async () => {
    const { clock, database, problems, reports } = await start();
    database.commit = () => sleep(clock, 15_000).then(() => Promise.reject(new LogUnavailable('timeout')));
    await clock.until(() => problems().length > 0, 'the report', 8_000);
    await clock.advance(35_000);
    expect([problems().length, reports()]).toEqual([1, 1]);
  });

  it('are not reported for an outlier', async () => {
    const { clock, database, reports } = await start();
    for (let outlier = 0; outlier < 3; outlier += 1) {
      database.commit = () => {
        database.commit = healthy;
        return sleep(clock, 2_500);
      };
      await clock.advance(7_000);
    }
    expect(reports()).toBe(0);
  });

  it('are not reported while the database is unreachable, or when it returns', async () => {
    const { clock, database, reports } = await start();
    const outage = sleep(clock, 12_000);
    database.read = () => outage;
    database.commit = () => outage.then(() => sleep(clock, 5));
    await clock.advance(20_000);
    expect(reports()).toBe(0);
  });

  it('are no longer reported when the database is down', async () => {
    const { clock, database, problems } = await start();
    database.commit = () => sleep(clock, 800);
    await clock.until(() => problems().length > 0, 'the report');
    database.commit = () => Promise.reject(new LogUnavailable('connection refused'));
    await clock.advance(3_000);
    expect(problems()).toEqual([]);
  });

  it('are not reported if only the event loop is busy', async () => {
    const { clock, telemetry, reports } = await start();
    const turnMillis = 600;
    const busy = {
      wallMillis: () => clock.wallMillis(),
      monotonicMillis: () => clock.monotonicMillis(),
      after: (millis: number, action: () => void) => clock.after(Math.max(millis, turnMillis), action),
    };
    const speed = new CommitSpeed({ log: undefined as never, clock: busy, telemetry });
    for (let commit = 0; commit < 10; commit += 1)
      await clock.run(speed.measure(() => sleep(clock, 3 * turnMillis)));
    expect(reports()).toBe(0);
  });

  it('are one problem of a region, although its processes measure different times', async () => {
    const { clock, database, problems } = await start();
    database.commit = () => sleep(clock, 400);
    await clock.until(() => problems().length > 0, 'the report');
    const first = problems();
    database.commit = () => sleep(clock, 800);
    await clock.advance(5_000);
    expect(problems()).not.toEqual(first);
    expect(distinctProblems([...first, ...problems()])).toHaveLength(1);
  });

  it('keep the preferred leader from taking its shards back, until the repair', async () => {
    const { world, clock, database } = await start();
    const leader = (): string | undefined => world.region('ap').status.leaders().get(0)?.region;
    await clock.until(() => leader() === 'us', 'us leads');
    await clock.advance(3_000);
    world.links.isolate('us', ['eu', 'ap']);
    await clock.until(() => leader() !== undefined && leader() !== 'us', 'another region leads');
    await clock.advance(3_000);
    database.commit = () => sleep(clock, 400);
    world.links.healAll();
    await clock.advance(2 * leaderReturnMillis);
    expect(leader()).not.toBe('us');
    database.commit = healthy;
    await clock.until(() => leader() === 'us', 'us leads again');
  });
});
