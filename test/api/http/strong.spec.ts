import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest';
import { counter, defineAtoll, entity, lastWriterWins } from '@atoll/schema';
import { sendRequest, type TestResponse } from '../http-client.js';
import { MemoryApiServers, apiServerStartMillisMax } from '../memory-api-servers.js';

const payment = entity({ fields: { state: lastWriterWins() }, consistency: 'strong' });
const account = entity({
  fields: { balance: counter() },
  consistency: 'strong',
  partitionBy: { idBefore: ':' },
});
const payments = defineAtoll({ entities: { payment, account } });

let apiServers: MemoryApiServers;
const bases: Record<string, string> = {};
beforeAll(async () => {
  apiServers = await MemoryApiServers.started([], { us: payments, eu: payments });
  for (const region of ['us', 'eu']) {
    const listening = await apiServers.listen(region);
    bases[region] = listening.base;
  }
}, apiServerStartMillisMax);
afterAll(() => apiServers?.stop(), apiServerStartMillisMax);

const write = (region: string, state: string, headers = {}): Promise<TestResponse> =>
  sendRequest(bases[region]!, {
    method: 'PATCH',
    url: '/v1/entities/payment/1',
    body: JSON.stringify({ state }),
    headers: { 'atoll-max-wait': '8000', ...headers },
  });
const read = (region: string): Promise<TestResponse> =>
  sendRequest(bases[region]!, {
    method: 'GET',
    url: '/v1/entities/payment/1',
    headers: { 'atoll-consistency': 'strong', 'atoll-max-wait': '8000' },
  });
const handOver = (shard: number, body: object): Promise<TestResponse> =>
  sendRequest(bases.us!, {
    url: `/v1/admin/shards/${shard}/handover`,
    body: JSON.stringify({ dryRun: false, ...body }),
  });

describe('a strong type over HTTP', () => {
  it('is written, read and compared in any region, and its leader can change', async () => {
    const first = await write('us', 'created');
    expect(first.status).toBe(200);
    const found = await read('eu');
    expect(found.body).toMatchObject({ value: { state: 'created' }, version: first.body.version });
    const { epoch } = first.body;
    expect(epoch).toMatch(/^1\.\d+$/);
    expect(found.body.epoch).toBe(epoch);
    const none = { method: 'GET', url: '/v1/entities/payment/none' } as const;
    const strongly = { 'atoll-consistency': 'strong', 'atoll-max-wait': '8000' };
    expect((await sendRequest(bases.eu!, { ...none, headers: strongly })).body).toMatchObject({
      code: 'not_found',
      epoch: expect.stringMatching(/^1\./),
    });
    expect((await sendRequest(bases.eu!, none)).body).not.toHaveProperty('epoch');
    const ifMatch = { 'if-match': `"${String(found.body.version)}"` };
    const second = await write('eu', 'captured', ifMatch);
    expect(second.status).toBe(200);
    for (const region of ['us', 'eu'])
      expect((await write(region, 'cancelled', ifMatch)).body).toMatchObject({
        code: 'precondition_failed',
        detail: expect.stringMatching(/ at the leader .* If-Match/),
      });

    const shard = Number(String(second.body.dot).split(':')[1]);
    const { audited } = apiServers.at('us');
    audited.splice(0);
    const planned = await handOver(shard, { to: 'eu', dryRun: undefined });
    expect(planned.body).toMatchObject({ shard, applied: false, leader: expect.any(String) });
    const request = { action: 'HandOver', target: { shard, to: 'eu', force: false }, role: 'admin' };
    expect(audited.splice(0)).toMatchObject([{ ...request, dryRun: true, outcome: 'done' }]);
    for (const to of ['eu', 'us', 'eu']) {
      const moved = await handOver(shard, { to });
      expect(moved.body).toMatchObject({ shard, applied: true, leader: to, region: 'us' });
      expect(audited.splice(0)).toMatchObject([
        { ...request, target: { shard, to }, dryRun: false, outcome: 'requested' },
        { ...request, target: { shard, to }, dryRun: false, outcome: 'done', millis: expect.any(Number) },
      ]);
      const { body } = await write('us', `by ${to}`);
      expect(String(body.dot).startsWith(`${to}~`)).toBe(true);
    }
    expect((await read('us')).body.value).toEqual({ state: 'by eu' });
    const { body: response } = await sendRequest(bases.us!, { method: 'GET', url: '/v1/admin/shards' });
    expect(response.shards[shard]).toMatchObject({ leader: 'eu', epoch: expect.stringMatching(/\d/) });
    for (const dryRun of [true, false])
      expect((await handOver(shard, { to: 'mars', dryRun })).body.code).toBe('invalid_request');
    expect(audited.at(-1)).toMatchObject({ outcome: 'rejected', code: 'invalid_request' });
    expect((await handOver(999, { to: 'eu', dryRun: true })).body.code).toBe('invalid_request');
  }, 60_000);

  it('shows the voters, and changes them only without dryRun', async () => {
    const voters = (body: object): Promise<TestResponse> =>
      sendRequest(bases.us!, {
        url: '/v1/admin/voters',
        body: JSON.stringify(body),
        headers: { 'atoll-max-wait': '20000' },
      });
    const both = { number: 1, voters: ['eu', 'us'].map((region) => ({ region, witness: false })) };
    const planned = await voters({ change: 'add', region: 'eu', witness: true });
    expect(planned.body).toMatchObject({ applied: false, before: both, after: { number: 2 } });
    const done = await voters({ change: 'add', region: 'eu', witness: true, dryRun: false });
    expect(done.body).toMatchObject({ applied: true, after: { number: 2 } });
    await vi.waitFor(
      async () => {
        const { body } = await sendRequest(bases.us!, { method: 'GET', url: '/v1/admin/voters' });
        expect(body).toMatchObject({ region: 'us', number: 2, former: [] });
        const shards = body.shards as readonly { readonly leader: string; readonly decided: string }[];
        for (const { leader, decided } of shards) expect(`${leader} ${decided}`).toMatch(/^us 2\./);
      },
      { timeout: 20_000, interval: 100 },
    );
    expect((await voters({ change: 'remove', region: 'us', dryRun: false })).body.code).toBe(
      'invalid_request',
    );
    const senseless = await voters({ change: 'add', region: 'eu', stopped: true });
    expect(senseless.body).toMatchObject({ code: 'invalid_request', errors: [{ path: '/stopped' }] });
    expect((await handOver(0, { to: 'eu' })).body.code).toBe('invalid_request');
  }, 60_000);

  it('lists events that a new leader discarded', async () => {
    await vi.waitFor(async () => {
      const { body } = await sendRequest(bases.us!, { method: 'GET', url: '/v1/admin/discarded' });
      expect(body).toEqual({ region: 'us', events: [] });
    }, 20_000);
  });
});

const add = (id: string, by: number, more = {}): object => ({
  type: 'account',
  id,
  ...more,
  operations: [{ field: 'balance', op: 'increment', by }],
});
const transact = (region: string, changes: readonly object[], headers = {}): Promise<TestResponse> =>
  sendRequest(bases[region]!, {
    url: '/v1/transactions',
    body: JSON.stringify({ changes }),
    headers: { 'atoll-max-wait': '8000', ...headers },
  });
const balances = async (region: string, ...ids: string[]): Promise<unknown[]> => {
  const { body } = await sendRequest(bases[region]!, {
    url: '/v1/entities/account/get',
    body: JSON.stringify({ ids }),
    headers: { 'atoll-consistency': 'strong', 'atoll-max-wait': '8000' },
  });
  return body.entities.map(
    ({ value }: { readonly value: { readonly balance: number } | null }) => value?.balance,
  );
};

describe('an atomic change over HTTP', () => {
  it('changes all entities or none, and a retry returns the first result', async () => {
    const key = { 'idempotency-key': 'us.first' };
    const { status, body } = await transact('us', [add('acme:a', -5), add('acme:b', 5)], key);
    expect(status).toBe(200);
    const epoch = expect.stringMatching(/^\d+\.\d+$/);
    expect(body).toMatchObject({ mutationId: 'us.first', replayed: false, epoch, region: 'us' });
    expect(body.changes).toMatchObject([{ id: 'acme:a' }, { id: 'acme:b' }]);
    const again = await transact('eu', [add('acme:a', -5), add('acme:b', 5)], key);
    expect(again.body).toMatchObject({ replayed: true, changes: body.changes });
    expect(await balances('eu', 'acme:a', 'acme:b')).toEqual([-5, 5]);

    const [a, b] = body.changes as readonly { readonly version: string }[];
    const both = [add('acme:a', 1, { ifMatch: a!.version }), add('acme:b', -1, { ifMatch: a!.version })];
    const rejected = await transact('eu', both);
    expect(rejected.body).toMatchObject({ code: 'precondition_failed', errors: [{ path: '/changes/1' }] });
    both[1] = add('acme:b', -1, { ifMatch: b!.version });
    expect((await transact('eu', both)).status).toBe(200);
    expect(await balances('us', 'acme:a', 'acme:b')).toEqual([-4, 4]);

    const create = [add('acme:a', 1), add('acme:c', 0, { ifNoneMatch: '*' })];
    const created = await transact('us', create);
    expect(created.body.changes).toMatchObject([{ changed: true }, { changed: true }]);
    expect((await transact('us', create)).body).toMatchObject({
      code: 'precondition_failed',
      errors: [{ path: '/changes/1' }],
    });
    const nothing = await transact('us', [add('acme:c', 0)]);
    expect(nothing.body.changes).toMatchObject([{ changed: false }]);

    const { body: response } = await sendRequest(bases.us!, { method: 'GET', url: '/v1/writes/us.first' });
    expect(response).toMatchObject({ type: 'account', id: 'acme:a' });
    expect(response.attempts).toHaveLength(1);
  }, 60_000);
});
