import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { z } from 'zod';
import { defineAtoll, entity, lastWriterWins } from '@atoll/schema';
import { openFeed } from '../feed-client.js';
import { GrpcTestClient } from '../grpc-client.js';
import { sendRequest, type TestResponse } from '../http-client.js';
import { MemoryApiServers, apiServerStartMillisMax } from '../memory-api-servers.js';

const regions = ['us', 'eu'] as const;
type Region = (typeof regions)[number];
const address = z.strictObject({ town: z.string(), street: z.string() });
const declared = defineAtoll({
  entities: {
    payment: entity({
      fields: { cents: lastWriterWins(z.int()), capturedBy: lastWriterWins(z.string()) },
      consistency: 'strong',
    }),
    customer: entity({ fields: { home: lastWriterWins(address), any: lastWriterWins() } }),
  },
});

let apiServers: MemoryApiServers;
const base: Record<string, string> = {};
const grpc: Record<string, GrpcTestClient> = {};
beforeAll(async () => {
  apiServers = await MemoryApiServers.started([], { us: declared, eu: declared });
  for (const region of regions) {
    const listening = await apiServers.listen(region);
    base[region] = listening.base;
    grpc[region] = new GrpcTestClient(listening.grpc);
  }
}, apiServerStartMillisMax);
afterAll(async () => {
  for (const client of Object.values(grpc)) client.close();
  await apiServers?.stop();
}, apiServerStartMillisMax);

const patch = (region: Region, entityPath: string, value: object, headers = {}): Promise<TestResponse> =>
  sendRequest(base[region]!, {
    method: 'PATCH',
    url: `/v1/entities/${entityPath}`,
    body: JSON.stringify(value),
    headers: { 'atoll-max-wait': '8000', ...headers },
  });
const read = (region: Region, entityPath: string, headers: object): Promise<TestResponse> =>
  sendRequest(base[region]!, {
    method: 'GET',
    url: `/v1/entities/${entityPath}`,
    headers: { 'atoll-max-wait': '8000', ...headers },
  });

describe('regions with the same events return identical JSON', () => {
  it('for a strong value, in every region', async () => {
    expect((await patch('us', 'payment/p1', { cents: 100, capturedBy: 'us' })).status).toBe(200);
    for (const region of regions) {
      const { body } = await read(region, 'payment/p1', { 'atoll-consistency': 'strong' });
      expect(JSON.stringify(body.value), region).toBe('{"capturedBy":"us","cents":100}');
    }
  });

  it('for an eventual value, in reads, lists and feeds, over HTTP and gRPC', async () => {
    const feeds = await Promise.all(
      regions.map((region) => openFeed(`${base[region]}/v1/changes?type=customer`)),
    );
    const written = {
      home: { town: 'x', street: 'y' },
      any: [{ b: { d: 1, c: 2 }, a: null, 10: 0, 9: 0 }],
    };
    const { body: write } = await patch('us', 'customer/1', written);
    const session = { 'atoll-session': write.session };
    const expected = '{"any":[{"9":0,"10":0,"a":null,"b":{"c":2,"d":1}}],"home":{"street":"y","town":"x"}}';
    for (const region of regions) {
      const one = await read(region, 'customer/1', session);
      const listed = await read(region, 'customer', {});
      const { message } = await grpc[region]!.call('getEntity', { type: 'customer', id: '1' }, session);
      expect(JSON.stringify(one.body.value), region).toBe(expected);
      expect(JSON.stringify(listed.body.entities[0].value), region).toBe(expected);
      expect(message.valueJson, region).toBe(expected);
      const { body: history } = await read(region, 'customer/1/history', {});
      const [{ change }] = history.entries[0].changes;
      expect(JSON.stringify(change), region).toBe('{"value":{"street":"y","town":"x"}}');
    }
    for (const feed of feeds) {
      const { data } = await feed.next();
      expect(JSON.stringify((data as { readonly value: unknown }).value)).toBe(expected);
      feed.close();
    }
  });

  it('for version vectors, in any order of writes', async () => {
    let headers = {};
    for (const region of ['us', 'eu'] as const) {
      const { body } = await patch(region, 'customer/2', { any: region }, headers);
      headers = { 'atoll-session': body.session };
      expect(Object.keys(body.seen)).toEqual(Object.keys(body.seen).toSorted());
    }
    const seen = await Promise.all(
      regions.map(async (region) => JSON.stringify((await read(region, 'customer/2', headers)).body.seen)),
    );
    expect(seen[0]).toMatch(/^{"eu~1":\d+,"us~1":\d+}$/);
    expect(seen[1]).toBe(seen[0]);
  });
});
