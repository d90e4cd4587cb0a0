import { expect, it, type TestContext } from 'vitest';
import { connectAtoll } from '@atoll/client';
import { readTopology, verify } from '@atoll/client/admin';
import { rehearse, startAtoll } from '@atoll/testing';
import databaseLost from '../../../drills/database-lost.js';
import { fill } from '../../../drills/load/fill.js';
import { shopUnderLoad } from '../../../drills/load/shop.js';
import replaceRegion from '../../../drills/replace-region.js';
import volumeRestored from '../../../drills/volume-restored.js';
import { build } from '../../build.js';
import { compiledModule } from '../../paths.js';
import { sized } from '../../scenario-size.js';
import { openFaultHarness } from '../faults/fault-harness.js';
import { execute } from '../own-database.js';
import { sharedStack } from '../shared-stack.js';
import { until } from '../until.js';
import { compactEventsOf, endDay, passDay, untilNone } from './pass-days.js';
import type shop from './shop.js';
import { grownTables, measureTables } from './table-sizes.js';
import { historyDays } from './with-history.js';

const millisMax = sized({ short: 600_000, full: 3_600_000 });
const schema = compiledModule('integration/retention/shop.js');
const ids = Array.from({ length: 300 }, (_, index) => `${index}`);
const tea = { field: 'lines', op: 'at', key: 'tea', then: { op: 'increment', by: 1 } } as const;

async function start({ onTestFinished }: TestContext, regions: readonly string[]) {
  const harness = await openFaultHarness(sharedStack(), { regions, schema });
  const clients = new Map(
    regions.map((nearest) => [
      nearest,
      connectAtoll<typeof shop>({ regions: { [nearest]: harness.url(nearest) }, nearest }),
    ]),
  );
  onTestFinished(async () => {
    for (const client of clients.values()) client.close();
    await harness.close();
  });
  const databases = regions.map((region) => harness.databaseUrl(region));
  const clientOf = (region: string) => clients.get(region)!;
  async function addTea(region: string): Promise<void> {
    const session = clientOf(region).session();
    const outcomes = await session.batch(ids.map((id) => ({ type: 'cart', id, change: tea })));
    expect(outcomes.filter(({ ok }) => !ok)).toEqual([]);
  }
  const untilEqual = (): Promise<void> =>
    until(async () => {
      const sql = 'select sum(applied) from atoll.cursor';
      const sums = await Promise.all(databases.map((url) => execute(url, sql)));
      return new Set(sums.map((rows) => JSON.stringify(rows))).size === 1;
    });
  return { harness, databases, clientOf, addTea, untilEqual };
}

it(
  'a feed from an old position is rejected, and the client library continues with a list and loses no change',
  async (context) => {
    const { harness, databases, clientOf, addTea } = await start(context, ['us']);
    const { cart } = clientOf('us').session();
    await cart.change('abandoned', tea);
    const after = await clientOf('us').barrier();
    await cart.delete('abandoned');
    await addTea('us');
    await compactEventsOf('cart', databases);

    const feed = harness.client('us').changes({ type: 'cart', after });
    await expect(feed).rejects.toMatchObject({ code: 'position_expired' });
    const teas = new Map<string, unknown>();
    for await (const { id, value } of cart.follow(undefined, { after })) {
      // The list has passed this id already.
      if (teas.size === 0) await cart.change('+new', tea);
      teas.set(id, value && value.lines['tea']);
      if (id === '+new') break;
    }
    const expected = Object.fromEntries([...ids, '+new'].map((id) => [id, 1]));
    expect(Object.fromEntries(teas)).toEqual({ ...expected, abandoned: null });
  },
  millisMax,
);

it(
  'the tables stop growing under constant load, and a region that was away gets everything',
  { timeout: millisMax },
  async (context) => {
    // The first half must be longer than the history.
    const days = sized({ short: 2 * (historyDays + 4), full: 10 * historyDays });
    const regions = ['us', 'eu', 'ap'];
    const { harness, databases, clientOf, addTea, untilEqual } = await start(context, regions);
    const sizes = [];
    for (let day = 0; day < days; day += 1) {
      for (const region of regions) {
        await addTea(region);
        await untilEqual();
      }
      await passDay(databases);
      for (const url of databases)
        await execute(url, 'update atoll.mutation set created_millis = created_millis - 24 * 3600000');
      await untilNone(databases, 'select from atoll.mutation');
      const eventsMax = historyDays * regions.length * ids.length;
      await untilNone(databases, `select from atoll.event where entity_type = 'cart' offset ${eventsMax}`);
      const tables = await measureTables(harness.databaseUrl('eu'));
      sizes.push(tables.filter(({ name }) => name !== 'watermark'));
    }
    // Watermarks are kept for the longest possible history. Each shard has its first one, and one for each
    // day.
    const watermarks = 'select distinct count(*)::int as count from atoll.watermark group by shard';
    expect(await execute(harness.databaseUrl('eu'), watermarks)).toEqual([{ count: days + 1 }]);
    // Postgres needs several rounds of the history until it reuses all free space.
    expect(grownTables(sizes, sized({ short: ['rows'], full: ['rows', 'bytes'] }))).toEqual([]);

    await harness.shutDown('ap');
    const daysAway = historyDays + 1;
    const isHeld = async (): Promise<boolean> => {
      await endDay(databases.slice(0, 2));
      return JSON.stringify(await readTopology(harness.client('us'))).includes('region ap is unreachable');
    };
    for (let day = 0; day < daysAway; day += 1) {
      await addTea('us');
      await until(isHeld, { pollMillis: 250 });
    }
    await harness.start('ap');
    await untilEqual();
    await compactEventsOf('cart', databases);
    const reads = await clientOf('ap').session().cart.readMany(ids);
    const teas = regions.length * days + daysAway;
    expect(reads.map(({ value }) => value?.lines['tea'])).toEqual(ids.map(() => teas));
  },
);

it(
  'after a crash of Postgres, compaction waits for an event of that region in each shard',
  { timeout: millisMax },
  async (context) => {
    const { harness, databases, clientOf, addTea, untilEqual } = await start(context, ['us', 'eu']);
    const [us, eu] = databases as [string, string];
    await addTea('us');
    await untilEqual();
    await passDay(databases);
    await harness.shutDown('eu');
    await harness.kill('eu', 'postgres');
    await harness.start('eu', 'postgres');
    await harness.restart('eu', { schema: compiledModule('integration/retention/late-restart-records.js') });
    await harness.ready('eu');
    await clientOf('eu').session().cart.change('0', tea);
    await untilEqual();

    const shardsOf = async (url: string, query: string): Promise<readonly unknown[]> =>
      (await execute(url, query)).map((row) => (row as { shard: number }).shard);
    const [written] = await shardsOf(eu, "select shard from atoll.entity where type = 'cart' and id = '0'");
    const advanced = 'select distinct shard from atoll.watermark where created_millis > 0';
    // The first watermark has that write. The second one needs a report of the restarted region.
    for (let day = 0; day < 3; day += 1) {
      await endDay([us]);
      await until(async () => (await shardsOf(us, advanced)).includes(written));
    }
    const idle = await shardsOf(
      eu,
      `select shard from atoll.shard_owner, atoll.setting
       where name = 'restart_seqs' and (value::json ->> shard::int)::int8 = last_seq`,
    );
    expect(idle).not.toEqual([]);
    expect((await shardsOf(us, advanced)).filter((shard) => idle.includes(shard))).toEqual([]);

    await harness.restart('eu', { schema });
    await compactEventsOf('cart', databases);
    expect(await verify(harness.client('us'), { deep: true })).toMatchObject({ outcome: 'equal' });
  },
);

// The drill of a lost database kills the source of the bootstrap. These drills take minutes, and
// `new-region.long.spec.ts` bootstraps a database also in the short size.
it.for([volumeRestored, replaceRegion, databaseLost])(
  'the drill $name passes after a compaction',
  { timeout: millisMax, tags: 'long' },
  async ({ name, plan }) => {
    await build();
    const progress: string[] = [];
    await using atoll = await startAtoll<typeof shop>({
      ...shopUnderLoad,
      servers: true,
      config: schema,
      onProgress: (line) => progress.push(line),
    });
    const databases = Object.values(atoll.postgresUrls);
    await fill(atoll, 'eu', 500);
    await compactEventsOf('cart', databases);
    const { rtoMillis: _rto, failedRequests: _failed, ...kept } = plan.expect;
    const { failures } = await rehearse({ name, plan: { ...plan, expect: kept } }, atoll);
    expect(failures, progress.slice(-20).join('\n')).toEqual([]);
  },
);
