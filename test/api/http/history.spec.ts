import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { boundedCounter, counter, defineAtoll, entity, lastWriterWins } from '@atoll/schema';
import { MemoryEventLog } from '@atoll/adapters/memory/memory-event-log.js';
import { compactAppliedEvents } from '../../contracts/compact-applied-events.js';
import { GrpcTestClient } from '../grpc-client.js';
import { sendRequest } from '../http-client.js';
import { MemoryApiServers, apiServerStartMillisMax } from '../memory-api-servers.js';

const schema = defineAtoll({
  entities: {
    cart: entity({ fields: { coupon: lastWriterWins(), views: counter() } }),
    visit: entity({ fields: { views: counter() }, historyDays: 7 }),
    stock: entity({ fields: { units: boundedCounter({ min: 0 }) } }),
    account: entity({
      fields: { balance: counter() },
      consistency: 'strong',
      partitionBy: { idBefore: ':' },
    }),
  },
});
const token = 'the-token-of-this-suite';
const headers = { authorization: `Bearer ${token}`, 'atoll-max-wait': '8000' };
const regions = ['us', 'eu'] as const;

let apiServers: MemoryApiServers;
const bases: Record<string, string> = {};
let grpc: GrpcTestClient;
beforeAll(async () => {
  apiServers = await MemoryApiServers.started([{ role: 'write', name: 'cart-service', token }], {
    us: schema,
    eu: schema,
  });
  for (const region of regions) {
    const listening = await apiServers.listen(region);
    bases[region] = listening.base;
    if (region === 'eu') grpc = new GrpcTestClient(listening.grpc);
  }
}, apiServerStartMillisMax);
afterAll(async () => {
  grpc?.close();
  await apiServers?.stop();
}, apiServerStartMillisMax);

const add = (field: string) => ({ operations: [{ field, op: 'increment', by: 1 }] });
const writes = [
  ['a change', 'cart/1', 'POST', '/v1/entities/cart/1/changes', add('views')],
  ['a patch', 'cart/2', 'PATCH', '/v1/entities/cart/2', { coupon: 'A' }],
  ['a delete', 'cart/3', 'DELETE', '/v1/entities/cart/3', undefined],
  ['a batch', 'cart/4', 'POST', '/v1/batch', { changes: [{ type: 'cart', id: '4', ...add('views') }] }],
  ['a bounded counter', 'stock/1', 'POST', '/v1/entities/stock/1/changes', add('units')],
  ['a strong change', 'account/a:1', 'POST', '/v1/entities/account/a:1/changes', add('balance')],
  [
    'a transaction',
    'account/b:2',
    'POST',
    '/v1/transactions',
    { changes: ['b:1', 'b:2'].map((id) => ({ type: 'account', id, ...add('balance') })) },
  ],
] as const;

describe('the history in each region names the token that wrote', () => {
  it.each(writes)('%s', async (_name, entityPath, method, url, body) => {
    for (const region of regions) {
      const written = await sendRequest(bases[region]!, {
        method,
        url,
        headers,
        ...(body === undefined ? {} : { body: JSON.stringify(body) }),
      });
      expect(written.status, JSON.stringify(written.body)).toBe(200);
    }
    for (const region of regions) {
      const history = { method: 'GET', url: `/v1/entities/${entityPath}/history`, headers } as const;
      const callers = async () => {
        const { body: page } = await sendRequest(bases[region]!, history);
        return page.entries.map(({ caller }: { readonly caller: string | null }) => caller);
      };
      await expect.poll(async () => (await callers()).length).toBe(2);
      expect(await callers()).toEqual(['cart-service', 'cart-service']);
    }
    const [type, id] = entityPath.split('/');
    const { message } = await grpc.call('getHistory', { type, id }, headers);
    expect(message.entries).toMatchObject([{ caller: 'cart-service' }, { caller: 'cart-service' }]);
  });
});

it('shows why a change was made, in the history of each region and in the status of the write', async () => {
  const note = 'the customer called: "wrong size"';
  const url = '/v1/entities/cart/noted';
  const written = await sendRequest(bases.us!, {
    method: 'POST',
    url: `${url}/changes`,
    headers: { ...headers, 'idempotency-key': 'noted-1' },
    body: JSON.stringify({ ...add('views'), note }),
  });
  expect(written.status, JSON.stringify(written.body)).toBe(200);
  for (const region of regions) {
    const notes = async () => {
      const { body } = await sendRequest(bases[region]!, { method: 'GET', url: `${url}/history`, headers });
      return body.entries?.map((entry: { readonly note: string | null }) => entry.note);
    };
    await expect.poll(notes).toEqual([note]);
    const status = await sendRequest(bases[region]!, { method: 'GET', url: '/v1/writes/noted-1', headers });
    expect(status.body).toMatchObject({ type: 'cart', id: 'noted', note });
  }
  const { message } = await grpc.call('getWrite', { mutationId: 'noted-1' }, headers);
  expect(message).toMatchObject({ note });
});

it('says up to when a region has compacted events', async () => {
  const url = '/v1/entities/visit/1';
  const write = {
    method: 'POST',
    url: `${url}/changes`,
    headers,
    body: JSON.stringify(add('views')),
  } as const;
  const page = async () =>
    (await sendRequest(bases.eu!, { method: 'GET', url: `${url}/history`, headers })).body;
  await sendRequest(bases.eu!, write);
  expect(await page()).toMatchObject({ entries: { length: 1 }, compactedUntil: null });
  await compactAppliedEvents(new MemoryEventLog(apiServers.databases.get('eu')!), 'visit');
  await sendRequest(bases.eu!, write);
  const part = { entries: { length: 1 }, compactedUntil: '1970-01-01T00:00:00.001Z' };
  expect(await page()).toMatchObject(part);
  expect((await grpc.call('getHistory', { type: 'visit', id: '1' }, headers)).message).toMatchObject(part);
});
