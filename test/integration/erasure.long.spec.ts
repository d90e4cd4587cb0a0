import { createPublicKey, randomBytes, verify } from 'node:crypto';
import { expect, it } from 'vitest';
import type { FieldOperation } from '@atoll/api/types.js';
import { newMutationId } from '@atoll/client';
import { eraseEntity, readErasures } from '@atoll/client/admin';
import { eventTopicOf } from '@atoll/engine/ports/transport.js';
import { compiledModule } from '../paths.js';
import { openFaultHarness, type FaultHarness } from './faults/fault-harness.js';
import { clusterOf, readTopic } from './faults/topic-tools.js';
import { execute } from './own-database.js';
import { sharedStack } from './shared-stack.js';
import { until } from './until.js';
import { markersIn, markersInDatabase } from './retention/find-marker.js';
import { passDay, untilNone } from './retention/pass-days.js';
import { historyDays } from './retention/with-history.js';

const regions = ['us', 'eu', 'ap'];
const entity = { type: 'customer', id: '42' };
const marker = 'Lindqvist_';
const places = ['register', 'values', 'added', 'removed', 'key', 'entry', 'text', 'note'];
/** It has topics of its own, so the test can delete their records. */
const deployment = `erasure-${randomBytes(3).toString('hex')}`;
const topics = regions.map((region) => eventTopicOf(region, deployment));
const entriesOfEntity = `select from atoll.index_entry where id = '${entity.id}'`;
const millisMax = 600_000;

/** Writes `<prefix><place>_<region>` through each policy. */
async function write(harness: FaultHarness, region: string, id: string, prefix: string): Promise<void> {
  const word = (place: string): string => `${prefix}${place}_${region}`;
  const operations: readonly FieldOperation[] = [
    { field: 'register', op: 'set', value: word('register') },
    { field: 'values', op: 'set', value: word('values') },
    { field: 'added', op: 'add', element: word('added') },
    { field: 'removed', op: 'remove', element: word('removed') },
    { field: 'map', op: 'at', key: word('key'), then: { op: 'set', value: word('entry') } },
    { field: 'text', op: 'splice', index: 0, delete: 0, insert: `${word('text')}.` },
  ];
  const client = harness.client(region);
  const { version: observed } = await client.read({ ...entity, id });
  const change = { operations, observed, note: word('note') };
  await client.change({ ...entity, id }, change, { mutationId: newMutationId(region) });
}

async function markersInKafka(harness: FaultHarness, region: string): Promise<readonly string[]> {
  const records = await Promise.all(topics.map((topic) => readTopic(clusterOf(harness, region), topic, 0)));
  return markersIn(
    marker,
    records
      .flat()
      .map(({ message }) => `${String(message.key)} ${String(message.value)}`)
      .join(' '),
  );
}

/** As `retention.ms` does. */
async function deleteRecords(harness: FaultHarness, region: string): Promise<void> {
  const admin = clusterOf(harness, region).admin();
  await admin.connect();
  for (const topic of topics) {
    const ends = await admin.fetchTopicOffsets(topic);
    await admin.deleteTopicRecords({
      topic,
      partitions: ends.map(({ partition, high }) => ({ partition, offset: high })),
    });
  }
  await admin.disconnect();
}

it(
  'an erased text is gone from reads at once, from the tables after 7 days, and from Kafka after its retention',
  async ({ onTestFinished }) => {
    const harness = await openFaultHarness(sharedStack(), {
      regions,
      schema: compiledModule('integration/retention/customers.js'),
      environment: { ATOLL_DEPLOYMENT: deployment },
    });
    onTestFinished(() => harness.close());
    const databases = regions.map(harness.databaseUrl);
    const untilApplied = (events: number): Promise<void> =>
      untilNone(
        databases,
        `select where (select count(*) from atoll.event where entity_type = 'customer') <> ${events}
           or exists (select from atoll.unapplied_event join atoll.event using (shard, actor, seq) where event.entity_type = 'customer')`,
      );
    const wordsOf = (writers: readonly string[]) =>
      writers.flatMap((region) => places.map((place) => `${marker}${place}_${region}`)).sort();

    await write(harness, 'us', 'other', 'Okafor_');
    await harness.cut('us');
    for (const region of ['us', 'eu']) await write(harness, region, entity.id, marker);
    await harness.heal();
    await untilApplied(3);
    for (const url of databases) {
      await until(async () => 'atoll.index_entry' in (await markersInDatabase(marker, url)));
      const found = await markersInDatabase(marker, url);
      expect(found['atoll.event']).toEqual(wordsOf(['us', 'eu']));
      // A state has no notes.
      expect(found['atoll.entity']).toEqual(wordsOf(['us', 'eu']).filter((word) => !word.includes('note')));
      expect(Object.keys(found)).toContain('atoll.event_view');
    }

    await harness.cut('ap');
    await eraseEntity(harness.client('us'), { ...entity, reason: 'ticket 17', dryRun: false });
    await write(harness, 'ap', entity.id, marker);
    await harness.heal();
    await untilApplied(5);
    for (const region of regions) {
      expect(await markersInDatabase(marker, harness.databaseUrl(region))).toEqual({
        'atoll.event': wordsOf(regions),
      });
      expect(await execute(harness.databaseUrl(region), entriesOfEntity)).toEqual([]);
      await until(async () => (await markersInKafka(harness, region)).length === wordsOf(regions).length);
      const { entries } = await harness.client(region).history(entity, {});
      expect(entries.map(({ kind, state }) => `${kind} ${state}`).sort()).toEqual([
        'erase applied',
        'update erased',
      ]);
      expect(markersIn(marker, JSON.stringify(entries))).toEqual([]);
    }

    for (let day = 0; day < historyDays; day += 1) await passDay(databases);
    for (const url of databases) expect(await markersInDatabase(marker, url)).toHaveProperty(['atoll.event']);
    for (let day = 0; day < 2; day += 1) await passDay(databases);
    await untilNone(databases, 'select from atoll.erasure where completed_at is null');
    await Promise.all(regions.map((region) => deleteRecords(harness, region)));

    const key = createPublicKey({
      key: Buffer.from(harness.keys['us']!.public, 'base64'),
      format: 'der',
      type: 'spki',
    });
    for (const region of regions) {
      const client = harness.client(region);
      expect(await markersInDatabase(marker, harness.databaseUrl(region))).toEqual({});
      expect(await markersInKafka(harness, region)).toEqual([]);
      const { erasures } = await readErasures(client, entity);
      expect(erasures).toMatchObject([
        { reason: 'ticket 17', signed: true, statement: expect.stringContaining('"id":"42"') },
      ]);
      const { statement, signature } = erasures[0]!;
      expect(verify(null, Buffer.from(statement!), key, Buffer.from(signature, 'base64url'))).toBe(true);
      const { entities } = await client.query('customer', {
        index: 'byElement',
        where: { added: 'Okafor_added_us' },
      });
      expect(entities).toMatchObject([{ id: 'other', value: { register: 'Okafor_register_us' } }]);
      const ofOther = "select from atoll.event where entity_id = 'other'";
      expect(await execute(harness.databaseUrl(region), ofOther)).toHaveLength(1);
    }
  },
  millisMax,
);
