import { expect, it } from 'vitest';
import { connectAtoll } from '@atoll/client';
import { awaitConvergence, joinRegion, readTopology, verify } from '@atoll/client/admin';
import { compiledModule } from '../../paths.js';
import { openFaultHarness } from '../faults/fault-harness.js';
import { execute, OwnDatabase } from '../own-database.js';
import { sharedStack } from '../shared-stack.js';
import { until } from '../until.js';
import { untilNone } from './pass-days.js';
import type schema from './timed-logins.js';

const regions = ['us', 'eu'];
const users = Array.from({ length: 40 }, (_, number) => number);

/** The rows of each table. The records of the days, which close tombstones, are events of their own type. */
async function countRows(url: string): Promise<Record<string, number>> {
  const tables = (await execute(
    url,
    `select tablename as name from pg_tables where schemaname = 'atoll'`,
  )) as { name: string }[];
  const counts = tables.map(({ name }) => {
    const ofLogins = name === 'event' || name === 'mutation' ? `where entity_type = 'login'` : '';
    return `(select count(*)::int from atoll.${name} ${ofLogins}) as "${name}"`;
  });
  const [{ watermark: _hours, erasure: _audit, ...others } = {}] = (await execute(
    url,
    `select ${counts.join()}`,
  )) as Record<string, number>[];
  return others;
}

it(
  'renews and ends logins during a partition, a restore and a purge, and frees all their rows',
  { timeout: 400_000 },
  async (context) => {
    const harness = await openFaultHarness(sharedStack(), {
      regions,
      schema: compiledModule('integration/retention/timed-logins.js'),
    });
    const clients = regions.map((nearest) =>
      connectAtoll<typeof schema>({ regions: { [nearest]: harness.url(nearest) }, nearest }),
    );
    const backup = await OwnDatabase.create(sharedStack(), 'eu');
    context.onTestFinished(async () => {
      for (const client of clients) client.close();
      await harness.close();
      await backup.drop();
    });
    const [us, eu] = [() => clients[0]!.session().login, () => clients[1]!.session().login];
    const databases = () => regions.map((region) => harness.databaseUrl(region));
    const converge = () => awaitConvergence(harness.clients, 60_000);

    /**
     * A third of the logins is renewed in eu, a third is logged out in us and used in eu, and the rest ends.
     */
    async function round(name: string, isRestored = false): Promise<void> {
      const ids = users.map((user) => `${user}:${name}`);
      const [renewed, loggedOut] = [0, 1].map((part) => ids.filter((_, at) => at % 3 === part)) as [
        string[],
        string[],
      ];
      const foundIn = async (login: ReturnType<typeof us>) =>
        (await login.readMany(ids)).flatMap(({ id, value }) => (value ? id : []));
      if (isRestored) await backup.copyFrom(harness.databaseUrl('eu'));
      const endsAt = Date.now() + 6_000;
      await Promise.all(ids.map((id) => us().create(id, { user: id, endsAt })));
      await converge();
      await harness.cut('eu');
      const renewedTo = endsAt + (isRestored ? 40_000 : 15_000);
      await Promise.all([
        ...renewed.map((id) => eu().update(id, { endsAt: { raise: renewedTo } })),
        ...loggedOut.flatMap((id) => [us().delete(id), eu().update(id, { uses: { increment: 1 } })]),
      ]);
      await until(() => Date.now() > endsAt);
      expect([await foundIn(us()), await foundIn(eu())]).toEqual([[], renewed]);
      await expect(us().update(renewed[0]!, { endsAt: { raise: renewedTo } })).rejects.toMatchObject({
        code: 'precondition_failed',
      });
      // Longer than the margin of the delete.
      await until(() => Date.now() > endsAt + 7_000);
      await harness.heal();
      await converge();
      if (isRestored) {
        await harness.replaceDatabase('eu', backup.url);
        await harness.restart('eu');
        await until(
          async () => (await readTopology(harness.client('eu')).catch(() => undefined))?.state === 'stopped',
        );
        await joinRegion(harness.client('eu'), { dryRun: false });
        await harness.ready('eu');
        await converge();
      }
      expect([await foundIn(us()), await foundIn(eu())]).toEqual([renewed, renewed]);
      await until(() => Date.now() > renewedTo);
      expect([await foundIn(us()), await foundIn(eu())]).toEqual([[], []]);
      expect(await us().eraseAll({ prefix: '0:', reason: 'test' })).toBe(1);
    }

    async function untilFreed(): Promise<Record<string, number>[]> {
      for (const table of ['event', 'mutation', 'tombstone'])
        await untilNone(databases(), `select from atoll.${table} where entity_type = 'login'`);
      return Promise.all(databases().map(countRows));
    }

    await us().create('first', { endsAt: Date.now() });
    await round('restored', true);
    // The logins of the round before are purged during this one.
    await round('second');
    const before = await untilFreed();
    await round('third');
    for (const [at, after] of (await untilFreed()).entries()) {
      for (const [table, rows] of Object.entries(after))
        expect.soft(rows, table).toBeLessThanOrEqual(before[at]![table]!);
      expect(after).toMatchObject({ entity: 0, base_snapshot: 0, index_entry: 0, index_total: 0 });
    }
    expect(await verify(harness.client('us'), { deep: true })).toMatchObject({ findings: [] });
  },
);
