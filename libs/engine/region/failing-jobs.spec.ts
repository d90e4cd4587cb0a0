import { expect, it } from 'vitest';
import { boundedCounter, counter, defineAtoll, entity } from '@atoll/schema';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import { wrapStores } from '@atoll/test/simulation/harness/wrap-stores.js';
import { LogUnavailable } from '../ports/event-log.js';

const expiring = entity({ fields: { count: counter() }, historyDays: 7, expires: true });
const { entityTypes: types } = defineAtoll({
  entities: {
    cart: expiring,
    note: expiring,
    item: entity({ fields: { count: boundedCounter({ min: 0 }) } }),
  },
});
const timing = {
  retentionCheckMillis: 1_000,
  watermarkMillis: 1_000,
  historyDayMillis: 1_000,
  mutationLogCleanMillis: 1_000,
  verifyMillis: 5_000,
};
const wait = { maxWaitMillis: 5_000 };
/** A history, and then more than a minute. */
const lastingMillis = 80_000;

/** @param timesOut decides for each call of a store, such as `mutations.dropMutations`, with its arguments */
async function start(timesOut: (call: string, args: readonly unknown[]) => boolean, regions = ['us']) {
  const world = await MemoryWorld.started({
    regions,
    types,
    shards: 1,
    hasGuards: true,
    timing: new Map([['us', timing]]),
    observe: (_region, ports) => ({
      ...ports,
      log: wrapStores(
        ports.log,
        (store, subject) =>
          new Proxy(store, {
            get:
              (_store, method: string) =>
              (...args: unknown[]) =>
                timesOut(`${subject}.${method}`, args)
                  ? Promise.reject(new LogUnavailable('statement timeout'))
                  : (Reflect.get(store, method) as (...args: unknown[]) => unknown).apply(store, args),
          }),
      ),
    }),
  });
  const write = (type: string) =>
    world.run(world.region('us').commands.handle(world.incrementCommand(type, 'a', 9), wait));
  const exists = async (type: string) =>
    (await world.run(world.region('us').reader.read({ type, id: 'a' }, wait))).value !== undefined;
  const failing = () =>
    world
      .region('us')
      .status.report()
      .problems.flatMap(({ subject, problem }) => (subject === 'background jobs' ? problem : []));
  return { world, write, exists, failing };
}

it('reports a type whose TTL times out, and still expires the later types', async () => {
  let isSlow = true;
  const { world, write, exists, failing } = await start(
    (call, [type]) => isSlow && call.startsWith('entities.') && type === 'cart',
  );
  for (const type of ['cart', 'note']) await write(type);
  await world.clock.advance(lastingMillis);
  expect([await exists('cart'), await exists('note')]).toEqual([true, false]);
  expect(failing()).toContain("the job 'TTL' keeps failing for cart: statement timeout");
  isSlow = false;
  await world.clock.advance(6_000);
  expect([await exists('cart'), failing()]).toEqual([false, []]);
});

it.each([
  ['mutation cleanup', 'mutations.dropMutations'],
  ['compaction', 'retention.retentionProgress'],
  ['catalog refresh', 'catalog.changedAfter'],
  ['heartbeats', 'ownership.stillOwned'],
  ['published offsets', 'shards.savePublishedOffsets'],
  ['verification', 'verification.verificationRecord'],
])("reports the job '%s' while %s times out", async (job, slowCall) => {
  let isSlow = false;
  const { world, write, failing } = await start((call) => isSlow && call === slowCall);
  await write('cart');
  isSlow = true;
  await world.clock.advance(lastingMillis);
  // Each comparison of rows also refreshes the catalog.
  const jobs = job === 'catalog refresh' ? [job, 'verification'] : [job];
  expect(failing()).toEqual(
    jobs.map((name) => expect.stringMatching(`^the job '${name}' keeps failing.*: statement timeout$`)),
  );
  isSlow = false;
  await world.clock.advance(6_000);
  expect(failing()).toEqual([]);
});

it('reports a change feed that cannot read, beside one that can', async () => {
  let isSlow = false;
  const { world, write, failing } = await start((call) => isSlow && call === 'events.eventRows');
  await write('item');
  await world.clock.advance(12_000);
  await world.restart('us');
  isSlow = true;
  const { feeds } = world.region('us');
  const ids = new Set<string>();
  feeds.follow({ after: 'beginning' }, async (change) => void ids.add(change.entity.id));
  feeds.follow({}, async () => {});
  await world.clock.advance(lastingMillis);
  expect(failing()).toContain("the job 'change feed' keeps failing: statement timeout");
  isSlow = false;
  await world.clock.advance(6_000);
  expect([[...ids], failing()]).toEqual([['a'], []]);
});

it('reports a scan of bounded counters that times out', async () => {
  const { world, failing } = await start((call, [type]) => call.startsWith('entities.') && type === 'item');
  await world.clock.advance(lastingMillis);
  expect(failing()).toContainEqual(expect.stringContaining("'escrow scan' keeps failing"));
});

it('counts no failure during a network partition', async () => {
  const { world, write } = await start(() => false, ['us', 'eu']);
  world.links.isolate('us', ['eu']);
  for (const type of types.keys()) await write(type);
  await world.clock.advance(20_000);
  expect(world.count('job_failures_total')).toBe(0);
});

it('lists no jobs while the whole database is down', async () => {
  let isDown = false;
  const { world, failing } = await start(() => isDown);
  isDown = true;
  await world.clock.advance(lastingMillis);
  expect(world.count('job_failures_total')).toBeGreaterThan(0);
  expect(failing()).toEqual([]);
});
