import { randomUUID } from 'node:crypto';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest';
import { z } from 'zod';
import type { FieldOperation } from '@atoll/api/types.js';
import { clearRemoved } from '@atoll/cli/transfer/clear-removed.js';
import { awaitConvergence, createRegionClient, type RegionClient } from '@atoll/client/admin';
import {
  addWinsMap,
  addWinsSet,
  counter,
  defineAtoll,
  entity,
  flag,
  lastWriterWins,
  maxRegister,
  multiValue,
  text,
  type Atoll,
} from '@atoll/schema';
import { useFastClock } from '../fast-clock.js';
import { sendRequest } from './http-client.js';
import { apiServerStartMillisMax, MemoryApiServers } from './memory-api-servers.js';
import { runAtoll } from './run-atoll.js';

useFastClock();

/** Everything that must disappear contains this word. */
const secret = 'secret';

const kept = { name: lastWriterWins(z.string()), mobile: lastWriterWins(z.string()) };
const indexes = { byName: { by: ['name'] } } as const;
const place = z.object({ city: z.string() });
const placeBefore = place.extend({ street: z.string() });
const before = defineAtoll({
  entities: {
    customer: entity({
      fields: {
        ...kept,
        address: lastWriterWins(placeBefore),
        phone: lastWriterWins(z.string()),
        nickname: multiValue(z.string()),
        devices: addWinsSet(z.string()),
        contacts: addWinsMap(lastWriterWins()),
        notes: text(),
        visits: counter(),
        agrees: flag({ concurrent: 'enable-wins' }),
        age: maxRegister(),
      },
      indexes,
    }),
    survey: entity({ fields: { answer: lastWriterWins() } }),
  },
});
const after = defineAtoll({
  entities: { customer: entity({ fields: { ...kept, address: lastWriterWins(place) }, indexes }) },
});

type Region = 'us' | 'eu';
const regions = ['us', 'eu'] as const;
const patient = { timeout: apiServerStartMillisMax };
const ann = { type: 'customer', id: 'ann' };
let servers: MemoryApiServers;
const at = {} as Record<Region, RegionClient>;

async function connect(region: Region): Promise<void> {
  at[region]?.close();
  at[region] = createRegionClient({ region, url: (await servers.listen(region)).base });
  await vi.waitFor(async () => expect(await at[region].isReady()).toBe(true), patient);
}

async function deploy(region: Region, schema: Atoll): Promise<void> {
  await servers.restart(region, schema);
  await connect(region);
}

const converged = () => awaitConvergence([at.us, at.eu], apiServerStartMillisMax);
const set = (field: string, value: unknown) => ({ field, op: 'set', value }) as FieldOperation;
const change = (region: Region, id: string, operations: readonly FieldOperation[], type = 'customer') =>
  at[region].change({ type, id }, { operations }, { mutationId: randomUUID() });
const patch = (region: Region, body: unknown) =>
  sendRequest(at[region].url, {
    method: 'PATCH',
    url: '/v1/entities/customer/ann',
    body: JSON.stringify(body),
  });
const valueIn = async (region: Region) => (await at[region].read(ann)).value;

const atoll = (...args: string[]) =>
  runAtoll(args.includes('--endpoint') ? {} : { us: at.us.url, eu: at.eu.url }, args);

/** A register is one value, so reads show its removed property. */
const keptValue = (city: string) => ({ name: 'Ann', mobile: 'copy', address: { city, street: 'Main St' } });

beforeAll(async () => {
  servers = await MemoryApiServers.started([], { us: before, eu: before });
  for (const region of regions) await connect(region);
  await change('us', 'ann', [
    set('name', 'Ann'),
    set('phone', secret),
    set('address', { city: 'Oslo', street: 'Main St' }),
    { field: 'contacts', op: 'at', key: secret, then: { op: 'set', value: 1 } },
    { field: 'notes', op: 'splice', index: 0, delete: 0, insert: secret },
    { field: 'visits', op: 'increment', by: 3 },
    { field: 'agrees', op: 'enable' },
    { field: 'age', op: 'raise', value: 40 },
  ]);
  // More elements than one event can remove.
  for (const from of [0, 600]) {
    const elements = Array.from({ length: 600 }, (_, index) => `${secret} ${from + index}`);
    await change(
      'us',
      'ann',
      elements.map((element) => ({ field: 'devices', op: 'add', element })),
    );
  }
  await change('us', 'bob', [set('name', 'Bob'), set('phone', `${secret} of Bob`)]);
  await change('us', '1', [set('answer', secret)], 'survey');
  await converged();
  servers.cut();
  for (const region of regions) await change(region, 'ann', [set('nickname', `${secret} ${region}`)]);
  await at.us.remove({ type: 'customer', id: 'bob' }, { mutationId: randomUUID() });
  await change('eu', 'bob', [set('name', 'Bobby'), set('phone', `new ${secret}`)]);
  servers.heal();
  await converged();
}, apiServerStartMillisMax);
afterAll(async () => {
  for (const client of Object.values(at)) client.close();
  await servers?.stop();
});

/** In this order: the steps of docs/operating/changing-a-field.md. */
describe('a field is renamed, and fields, a nested property and a type are removed:', () => {
  it('export and import copy the old field into the new one', async ({ onTestFinished }) => {
    const directory = await mkdtemp(join(tmpdir(), 'atoll-rename-'));
    onTestFinished(() => rm(directory, { recursive: true }));
    const lines = (await atoll('export', 'customer')).out.trim().split('\n');
    const copies = lines
      .map((line) => JSON.parse(line) as { id: string; value: { phone: string } })
      .map(({ id, value }) => JSON.stringify({ id, mobile: value.phone.replace(secret, 'copy') }));
    await writeFile(join(directory, 'copies.jsonl'), copies.join('\n'));
    expect(
      (await atoll('import', 'customer', join(directory, 'copies.jsonl'), '--update', '--existing')).code,
    ).toBe(0);
    expect(await valueIn('us')).toMatchObject({ mobile: 'copy' });
  });

  it('atoll clear changes nothing while a partitioned region declares them', async ({ onTestFinished }) => {
    servers.cut();
    onTestFinished(() => servers.heal());
    await deploy('us', after);
    await expect.poll(async () => (await at.us.types()).map(({ name }) => name)).toEqual(['customer']);
    const onlyUs = ['--endpoint', `us=${at.us.url}`];
    for (const target of [['survey'], ['customer', 'phone'], ['customer', 'address']]) {
      expect((await atoll('clear', ...target, '--apply')).code).toBe(5);
      expect((await atoll('clear', ...target, '--apply', ...onlyUs)).code).toBe(2);
    }
    expect((await atoll('clear', 'survey', '--apply', ...onlyUs, 'eu=http://127.0.0.1:1')).code).toBe(3);
  });

  it('a region without them hides them, while another region still shows and writes them', async () => {
    expect(await valueIn('us')).toEqual(keptValue('Oslo'));
    expect(await valueIn('eu')).toMatchObject({ phone: secret, visits: 3 });
    expect((await patch('us', await valueIn('us'))).status).toBe(200);
    expect((await atoll('clear', 'customer', 'phone', '--apply')).code).toBe(5);
    await converged();
    await change('eu', 'ann', [set('address', { city: 'Bergen', street: 'Main St' })]);
    await change('eu', 'cy', [set('name', 'Cy'), set('phone', secret)]);
    await converged();
    servers.cut();
    await at.us.remove({ type: 'customer', id: 'cy' }, { mutationId: randomUUID() });
    await change('eu', 'cy', [set('name', 'Other')]);
    servers.heal();
    await converged();
  });

  it('a write of such a field is rejected, also with null or its stored value', async () => {
    for (const body of [{ phone: 'other' }, { phone: secret }, { phone: null }, { visits: null }])
      expect((await patch('us', body)).body).toMatchObject({ code: 'unknown_field' });
  });

  it('after the last region, no response has the fields or the type', async () => {
    await deploy('eu', after);
    for (const region of regions) {
      const client = at[region];
      await expect.poll(() => valueIn(region)).toEqual(keptValue('Bergen'));
      await expect.poll(async () => (await client.types()).map(({ name }) => name)).toEqual(['customer']);
      const { conflicts } = await client.conflicts({ type: 'customer', id: 'cy' });
      expect(conflicts).toMatchObject([
        { removed: { name: 'Cy' }, sides: [{ value: { name: 'Other' } }, {}] },
      ]);
      expect((await client.conflicts({ state: 'past' })).conflicts).toMatchObject([
        { entityId: 'bob', field: '*' },
      ]);
      expect((await client.read(ann)).conflicts).toEqual([]);
      const last = await change(region, 'last', [set('name', region)]);
      const notifications = [];
      const feed = await client.changes({ after: 'beginning' });
      for await (const notification of feed) {
        notifications.push(notification);
        const ids = new Set(notifications.map(({ id }) => id));
        if (ids.has('ann') && ids.has('bob') && notifications.some(({ dot }) => dot === last.dot)) break;
      }
      feed.stop();
      const responses = await Promise.all([
        client.types(),
        client.list('customer', {}),
        vi.waitFor(() => client.query('customer', { index: 'byName', where: { name: 'Ann' } }), patient),
        client.history(ann, {}),
        client.readAt(ann, { at: new Date().toISOString() }),
        client.listChanged('customer', { since: new Date(0).toISOString() }),
        client.conflictSummary(),
        client.conflicts({}),
        client.conflicts({ state: 'past' }),
        atoll('export', 'customer'),
      ]);
      // A restore has to name the fields that it leaves out.
      expect(conflicts[0]?.sides[0]?.undeclared).toEqual(['phone']);
      expect(
        JSON.stringify([responses, conflicts, notifications]).replaceAll('"undeclared":["phone"]', ''),
      ).not.toMatch(/secret|phone|nickname|survey/);
      await expect(client.read({ type: 'survey', id: '1' })).rejects.toMatchObject({ code: 'unknown_type' });
    }
  });

  it('atoll clear empties a removed field while other fields of the entity are written', async () => {
    const type = (await at.us.types()).find(({ name }) => name === 'customer');
    const change: RegionClient['change'] = (...call) =>
      patch('us', { name: 'Ann' }).then(() => at.us.change(...call));
    const options = {
      region: { ...at.us, change },
      typeName: 'customer',
      type,
      fields: ['visits'],
      applies: true,
    };
    expect((await clearRemoved(options)).found).toBeGreaterThan(0);
    expect(await clearRemoved({ ...options, applies: false })).toMatchObject({ found: 0 });
    await converged();
  });

  it('atoll clear rejects the path of a property, for which it would find nothing', async () => {
    expect(await atoll('clear', 'customer', 'address.floor', '--apply')).toMatchObject({ code: 2 });
  });

  it('atoll clear empties them in all regions, so that a rollback shows nothing of them', async () => {
    const fields = ['address', 'phone', 'nickname', 'devices', 'contacts', 'notes', 'visits', 'agrees'];
    expect((await atoll('clear', 'customer')).out).toContain('customer.phone: in 2 entities');
    expect((await atoll('clear', 'customer', '--apply')).code).toBe(2);
    expect(await atoll('clear', 'customer', ...fields, '--apply')).toMatchObject({ code: 0 });
    expect((await atoll('clear', 'customer', 'age')).out).toContain('0 entities would be cleared\nrejected');
    expect(await atoll('clear', 'customer', 'age', '--apply')).toMatchObject({ code: 1 });
    expect(await atoll('clear', 'survey', '--apply')).toMatchObject({
      code: 0,
      out: 'survey.answer: in 1 entity\n1 entity deleted, 0 left\n',
    });
    await converged();
    // The write that cleared the nickname has met its conflict.
    const past = async () =>
      JSON.stringify([
        await at.eu.conflicts({ state: 'past' }),
        (await at.eu.history(ann, {})).entries.map(({ met }) => met),
      ]);
    expect(await past()).not.toContain('nickname');
    await deploy('eu', before);
    expect(await past()).toContain('nickname');
    expect(await valueIn('eu')).toEqual({
      name: 'Ann',
      mobile: 'copy',
      address: { city: 'Bergen' },
      phone: null,
      nickname: null,
      devices: [],
      contacts: {},
      notes: '',
      visits: 0,
      agrees: false,
      age: 40,
    });
    expect((await at.eu.list('survey', {})).entities).toEqual([]);
  });
});
