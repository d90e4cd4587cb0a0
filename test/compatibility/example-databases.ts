import { expect } from 'vitest';
import { openPostgresEventLog } from '@atoll/adapters/postgres/postgres-event-log.js';
import type { Command } from '@atoll/engine/ports/commands.js';
import { counter, defineAtoll, entity } from '@atoll/schema';
import { dumpOf, execute } from '../integration/own-database.js';
import { passDay, untilNone } from '../integration/retention/pass-days.js';
import { entityOf, like, readEntities, update, wait, writeExampleData } from './example-data.js';
import { createDatabase, withRegions, type PostgresRegions } from './postgres-regions.js';
import schema from './schema.js';

/** What the dump of us has, beside events and entities. */
const features = [
  'base_snapshot',
  `catalog where entry::text like '%"written":%rank:counter%rank:max%'`,
  'checkpoint',
  'discarded_event',
  'entity where changed_fields is not null',
  'entity where needs_decision',
  'erasure where completed_at is null',
  'erasure where completed_at is not null',
  'event where has_met',
  `event where entity_id = 'reborn' and position('"floor"' in body) > 0`,
  'index_entry',
  'index_total',
  'last_compacted',
  'migration where oldest_protocol_version >= 3',
  'mutation',
  'outbox',
  `shard_owner where actors #> '{removed,ap}' is not null`,
  `shard_owner where actors #> '{replacementRecords,eu}' is not null`,
  'tombstone',
  `type_floor where floor::jsonb -> 'upTo' <> '{}'`,
  `unapplied_event where state = 'pending'`,
  `unapplied_event where state = 'quarantined'`,
];

const setBody = (value: string) => ({ field: 'body', op: 'set', value }) as const;
const endAt = (day: string) => ({ field: 'endsAt', op: 'raise', value: Date.parse(day) }) as const;

const purged = ['visit/purged', 'visit/reborn'];

async function untilRowsIn(url: string, tables: readonly string[]): Promise<void> {
  const findEmpty = tables.map(
    (from) => `select $$${from}$$ as empty where not exists (select from atoll.${from})`,
  );
  await expect.poll(() => execute(url, findEmpty.join(' union all ')), { interval: 250 }).toEqual([]);
}

/** An earlier release of us, with another policy for `rank` and other options for `memo`. */
export const earlier = defineAtoll({
  entities: {
    ...schema.entities,
    draft: entity({ fields: { likes: counter(), rank: counter() } }),
    memo: entity({ fields: { likes: counter() }, onDelete: 'delete-wins' }),
  },
});

/**
 * Dumps of us and eu after each operation that leaves rows behind, and the entities that both must show with
 * `schema`.
 */
export async function dumpExampleDatabases() {
  const urlOf = async (region: string): Promise<string> => (await createDatabase(region)).url;
  const urls = { us: await urlOf('us'), eu: await urlOf('eu'), ap: await urlOf('ap') };
  const first = { us: earlier, eu: schema, ap: schema };
  const { region, actor, shards } = await withRegions(urls, first, async (regions) => {
    await discardStrongWrite(regions);
    await regions.us.commands.handle(
      update('draft/revised', { field: 'rank', op: 'increment', by: 1 }),
      wait,
    );
    await removeAp(regions);
    return regions.eu.log.identity;
  });

  // The effect of `atoll region join eu`.
  const log = await openPostgresEventLog({ region, shards, url: urls.eu, trustStorage: true });
  await log.database.replaceActor([actor]).finally(() => log.close());

  const later = { us: earlier, eu: schema };
  const names = await withRegions(urls, later, async (regions) => {
    const { servers, us, eu } = regions;
    const written = await writeExampleData({ us, eu, cut: () => servers.cut(), heal: () => servers.heal() });
    const created = await createConcurrently(regions);
    await saveConcurrently(regions, 'item/saved');
    await us.commands.handle(update('login/open', endAt('2200-01-01')), wait);
    await eu.commands.handle(update('viewing/watched', like), wait);
    for (const name of purged) {
      await us.commands.handle(update(name, like), wait);
      await us.commands.handle({ ...update(name), kind: 'delete' }, wait);
    }
    const move = { type: 'seat', to: 'strong', dryRun: false, isAbort: false } as const;
    await expect.poll(() => us.typeAdmin.move(move, wait)).toMatchObject({ isDone: true });
    // Enough for a compaction, an expiry, a purge and the end of an erasure.
    for (let day = 0; day < 12; day += 1) await passDay([urls.us, urls.eu]);
    await untilNone([urls.us, urls.eu], `select from atoll.entity where id in ('purged', 'reborn')`);
    await us.commands.handle(update('visit/reborn', like), wait);
    await us.commands.handle(update('login/ended', endAt('2020-01-01')), wait);
    return [...written, ...created, ...purged, 'item/saved', 'login/open', 'login/ended', 'viewing/watched'];
  });

  // A process looks for expired entities when it starts.
  const entities = await withRegions(urls, later, async (regions) => {
    await untilRowsIn(
      urls.us,
      ['visit', 'login'].map(
        (type) => `event where entity_type = '${type}' and position('"expired"' in body) > 0`,
      ),
    );
    await leaveWorkUnfinished(regions);
    await writeWithoutMajority(regions, update('account/undecided', like));
    await untilRowsIn(urls.us, features);
    const further = ['account/discarded', 'item/of-all', 'item/large', 'draft/revised', 'memo/held'];
    return readEntities(regions.eu, [...names, ...further]);
  });
  return { entities, sql: { us: await dumpOf(urls.us), eu: await dumpOf(urls.eu) } };
}

/** Writes the forms that exist only after the switch to protocol 2. @returns the names of the entities */
async function createConcurrently({
  servers,
  us,
  eu,
  converge,
}: PostgresRegions): Promise<readonly string[]> {
  const creations = (number: number): readonly Command[] => [
    update('stock/created', { field: 'units', op: 'increment', by: number }),
    update('item/created', setBody('We meet on Monday.'), { field: 'views', op: 'set', value: number }),
  ];
  // A creation of units waits until the regions agree on who has joined.
  const first = {
    ...update('stock/agreed', { field: 'units', op: 'increment', by: 10 }),
    ifMatch: 'absent',
  } as const;
  await expect.poll(() => us.commands.handle(first, wait)).toBeDefined();
  await converge();
  servers.cut();
  for (const [region, number] of [
    [us, 40],
    [eu, 60],
  ] as const)
    for (const command of creations(number))
      await region.commands.handle({ ...command, ifMatch: 'absent' }, wait);
  servers.heal();
  await converge();
  const { seen: observed } = await us.reader.read(entityOf('item/created'), wait);
  const save = update('item/created', setBody('All of us meet on Friday.'));
  await us.commands.handle({ ...save, observed, writeNumber: `${'r'.repeat(22)}:1` }, wait);
  return ['stock/created', 'item/created'];
}

/** After the switch to protocol 3, two saves of one line have a conflict. */
async function saveConcurrently({ servers, us, eu, converge }: PostgresRegions, name: string): Promise<void> {
  await us.commands.handle({ ...update(name, setBody('Take 10 mg.')), ifMatch: 'absent' }, wait);
  await converge();
  const { seen: observed } = await us.reader.read(entityOf(name), wait);
  servers.cut();
  await us.commands.handle({ ...update(name, setBody('Take 20 mg.')), observed }, wait);
  await eu.commands.handle({ ...update(name, setBody('Take 30 mg.')), observed }, wait);
  servers.heal();
  await converge();
}

/** Partitions us from the others while it is the leader. It stores the command, and cannot decide it. */
async function writeWithoutMajority({ servers, us }: PostgresRegions, command: Command): Promise<void> {
  const { shard } = await us.commands.handle(command, wait);
  await us.leaderAdmin.handover(shard, 'us', false);
  await us.commands.handle(command, wait);
  servers.links.isolate('us', ['eu', 'ap']);
  await expect(us.commands.handle(command, { maxWaitMillis: 1_000 })).rejects.toThrow();
}

async function discardStrongWrite(regions: PostgresRegions): Promise<void> {
  const command = update('account/discarded', like);
  await writeWithoutMajority(regions, command);
  await expect.poll(() => regions.eu.commands.handle(command, wait)).toBeDefined();
  regions.servers.links.healAll();
}

async function removeAp({ servers, us, eu, converge }: PostgresRegions): Promise<void> {
  for (const region of [us, eu, servers.at('ap').process])
    await region.commands.handle(update('item/of-all', like), wait);
  await converge();
  await us.membershipAdmin.change(
    { kind: 'remove', region: 'ap', isStopped: false },
    { ...wait, dryRun: false },
  );
  await expect.poll(() => us.membershipAdmin.show()).toMatchObject({ former: [{ isRetired: true }] });
  await servers.stopRegion('ap');
  const removal = { apply: true, waitMillis: wait.maxWaitMillis };
  await expect
    .poll(() => Promise.all([us, eu].map((region) => region.removalAdmin.remove('ap', removal))))
    .toMatchObject([{ state: 'removed' }, { state: 'removed' }]);
}

async function leaveWorkUnfinished({ servers, us, eu, converge }: PostgresRegions): Promise<void> {
  const writeInUs = async (command: Command): Promise<void> => {
    await us.commands.handle(command, wait);
    await converge();
  };
  for (const name of ['archive/open', 'seat/1']) await writeInUs(update(name, like));
  await eu.commands.handle(update('draft/revised', { field: 'rank', op: 'raise', value: 3 }), wait);
  await writeInUs({ ...update('item/large'), kind: 'erase' });
  await writeInUs({
    ...update('item/large', { field: 'title', op: 'set', value: 'large '.repeat(2_000) }),
    ifMatch: 'absent',
  });
  for (let count = 0; count < 12; count += 1) await writeInUs(update('item/large', like));
  // Without Kafka, the record stays in the outbox.
  servers.clusters.cluster('us').crash();
  await writeInUs(update('item/large', like));
  // The release of us has other options for this type.
  await eu.commands.handle(update('memo/held', like), { ...wait, acks: 'all' });
}
