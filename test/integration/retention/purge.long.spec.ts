import { setTimeout as sleep } from 'node:timers/promises';
import { expect, it } from 'vitest';
import { connectAtoll } from '@atoll/client';
import { eraseEntity, verify } from '@atoll/client/admin';
import { compiledModule } from '../../paths.js';
import { openFaultHarness } from '../faults/fault-harness.js';
import { execute } from '../own-database.js';
import { sharedStack } from '../shared-stack.js';
import { until } from '../until.js';
import type schema from './logins.js';
import { untilNone } from './pass-days.js';
import { historyDays } from './with-history.js';

const regions = ['us', 'eu', 'ap'];
const loginsPerDay = 30;
const days = 5 * historyDays;
const use = { field: 'uses', op: 'increment', by: 1 } as const;

/** Each table that has rows of entities, with the column of their type. */
const tables = ['entity', 'base_snapshot', 'checkpoint', 'event', 'tombstone', 'mutation', 'index_entry'];

async function countRows(url: string): Promise<Record<string, number>> {
  const condition = (table: string) => (table === 'event' ? "where entity_type = 'login'" : '');
  const counts = tables.map(
    (table) => `(select count(*)::int from atoll.${table} ${condition(table)}) as ${table}`,
  );
  return (await execute(url, `select ${counts.join()}`))[0] as Record<string, number>;
}

it(
  'expired entities free their rows in all regions, also across a crash',
  { timeout: 900_000 },
  async (context) => {
    const harness = await openFaultHarness(sharedStack(), {
      regions,
      schema: compiledModule('integration/retention/logins.js'),
    });
    const urls = Object.fromEntries(regions.map((region) => [region, harness.url(region)]));
    const clients = regions.map((nearest) => connectAtoll<typeof schema>({ regions: urls, nearest }));
    context.onTestFinished(async () => {
      for (const client of clients) client.close();
      await harness.close();
    });
    const databases = regions.map((region) => harness.databaseUrl(region));
    const [, eu] = databases as [string, string, string];
    // A day ends with a watermark in the slowest shard, so a busy machine has longer days and the same load.
    const today = async () =>
      (
        (
          await execute(
            eu,
            'select min(last)::int as day from (select max(number) as last from atoll.watermark group by shard) as shards',
          )
        )[0] as { day: number }
      ).day;

    const sizes: Record<string, number>[] = [];
    for (let day = 0; day < days; day += 1) {
      const began = await today();
      const changes = Array.from({ length: loginsPerDay }, (_, at) => ({
        type: 'login' as const,
        id: `${day}.${at}`,
        change: [use, { field: 'user', op: 'set', value: `user ${at}` } as const],
      }));
      await clients[day % regions.length]!.session().batch(changes);
      if (day === 1)
        await eraseEntity(harness.client('us'), { type: 'login', id: '0.0', reason: 'test', dryRun: false });
      if (day === 2 * historyDays) {
        await harness.kill('ap');
        await harness.start('ap');
      }
      await until(async () => (await today()) > began, { pollMillis: 100 });
      sizes.push(await countRows(eu));
    }
    // A login expires after one period of `historyDays`, and is purged after another. So no table grows
    // after the third period. A table that is not cleaned gains at least one row per login, and the bound
    // lies halfway between the two.
    const mostRows = (table: string, periods: number) =>
      Math.max(...sizes.slice(0, periods * historyDays).map((counts) => counts[table]!));
    const laterLogins = 2 * historyDays * loginsPerDay;
    // Mutation ids expire by the clock, so their number follows the speed of the machine. The next step
    // checks that they are deleted.
    for (const table of tables.filter((name) => name !== 'mutation'))
      expect(mostRows(table, 5) - mostRows(table, 3), table).toBeLessThan(laterLogins / 2);

    // One entity stays alive, and the others fall away.
    const live = clients[0]!;
    let uses = 0;
    await until(
      async () => {
        await live.session().login.change('0.1', use);
        uses += 1;
        await sleep(500);
        const counts = await Promise.all(databases.map(countRows));
        return counts.every(({ entity, tombstone }) => entity === 1 && tombstone === 0);
      },
      { millisMax: 300_000 },
    );
    expect((await live.session().login.read('0.1')).value).toEqual({ user: null, uses });
    for (const table of ['base_snapshot', 'checkpoint', 'event', 'mutation'])
      await untilNone(
        databases,
        `select from atoll.${table} where entity_type = 'login' and entity_id <> '0.1'`,
      );
    await untilNone(databases, `select from atoll.index_entry where id <> '0.1'`);
    await untilNone(databases, 'select from atoll.erasure where completed_at is null');
    expect(await execute(eu, 'select entity_id from atoll.erasure')).toEqual([{ entity_id: '0.0' }]);
    expect(await verify(harness.client('ap'), { deep: true })).toMatchObject({ findings: [] });
  },
);
