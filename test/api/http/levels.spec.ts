import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { incompleteWrite } from '@atoll/client';
import { createRegionClient, type RegionClient } from '@atoll/client/admin';
import { useFastClock } from '../../fast-clock.js';
import { GrpcTestClient } from '../grpc-client.js';
import { sendRequest } from '../http-client.js';
import { MemoryApiServers, apiServerStartMillisMax } from '../memory-api-servers.js';

useFastClock();

let apiServers: MemoryApiServers;
let base: string;
let grpc: GrpcTestClient;
let client: RegionClient;
beforeAll(async () => {
  apiServers = await MemoryApiServers.started();
  const listening = await apiServers.listen('us');
  base = listening.base;
  grpc = new GrpcTestClient(listening.grpc);
  client = createRegionClient({ region: 'us', url: base });
}, apiServerStartMillisMax);
afterAll(async () => {
  grpc?.close();
  client?.close();
  await apiServers?.stop();
}, apiServerStartMillisMax);

const entity = { type: 'cart', id: 'levels' };
const url = '/v1/entities/cart/levels';
const setCoupon = { operations: [{ field: 'coupon', op: 'set', value: 'A' }] };
const messages = [{ field: 'coupon', op: 'set', argumentsJson: '{"value":"A"}' }];
let mutations = 0;
const mutationId = (): string => `levels-${++mutations}`;

describe('consistency levels and acks over HTTP, gRPC and the client', () => {
  it('return the staleness of a read, as soon as it is known', async () => {
    await client.change(entity, setCoupon, { mutationId: mutationId() });
    await expect
      .poll(async () => (await client.read(entity)).stalenessMs, { timeout: 10_000 })
      .toEqual(expect.any(Number));
    const read = await sendRequest(base, { method: 'GET', url });
    expect(read.headers.get('atoll-staleness-ms')).toBe(String(read.body.stalenessMs));
    const { message, metadata } = await grpc.call('getEntity', entity);
    expect(metadata['atoll-staleness-ms']).toBe(message.stalenessMs);
    const missing = await sendRequest(base, { method: 'GET', url: '/v1/entities/cart/none' });
    expect(missing.headers.get('atoll-staleness-ms')).toBe(String(missing.body.stalenessMs));
    const listed = await sendRequest(base, { method: 'GET', url: '/v1/entities/cart' });
    expect(Number(listed.headers.get('atoll-staleness-ms'))).toBeGreaterThanOrEqual(0);
  });

  it('read at levels bounded and quorum', async () => {
    const read = await client.read(entity, { consistency: 'bounded;max=1000ms' });
    expect(read.stalenessMs).toBeLessThanOrEqual(1_000);
    expect((await client.read(entity, { consistency: 'quorum' })).value).toMatchObject({ coupon: 'A' });
    for (const level of ['quorum', 'bounded;max=1000ms;else=fetch'])
      expect((await grpc.call('getEntity', entity, { 'atoll-consistency': level })).message.id).toBe(
        'levels',
      );
  });

  it('return the regions that have confirmed a write', async () => {
    const write = await client.change(entity, setCoupon, { mutationId: mutationId(), acks: 'all' });
    expect(write.confirmed).toEqual(['eu']);
    const request = { ...entity, operations: messages };
    const { message } = await grpc.call('changeEntity', request, { 'atoll-acks': 'majority' });
    expect(message.confirmed).toEqual(['eu']);
    const changes = [{ ...entity, mutationId: mutationId(), ...setCoupon }];
    const { outcomes } = await client.batch(changes, { acks: '1' });
    expect(outcomes).toMatchObject([{ ok: true, write: { confirmed: ['eu'] } }]);
  });

  it('return the details of a write without enough acks, within the maximum wait', async () => {
    apiServers.cut();
    let hasPatientWriteEnded = false;
    const patient = client
      .change(entity, setCoupon, { mutationId: mutationId(), acks: '1', maxWaitMillis: 25_000 })
      .finally(() => (hasPatientWriteEnded = true));
    const options = { mutationId: mutationId(), acks: '1', maxWaitMillis: 300 } as const;
    const rejection = await client.change(entity, setCoupon, options).catch((error: unknown) => error);
    expect(hasPatientWriteEnded).toBe(false);
    const known = incompleteWrite(rejection);
    expect(known).toMatchObject({ confirmed: [], unconfirmed: ['eu'], mutationId: options.mutationId });
    const { code, metadata } = await grpc.errorOf(
      'changeEntity',
      { ...entity, operations: messages },
      {
        'atoll-acks': '1',
        'atoll-max-wait': '100',
      },
    );
    expect([code, metadata.unconfirmed, metadata.confirmed]).toEqual(['acks_incomplete', '["eu"]', '[]']);
    const changes = [{ ...entity, mutationId: mutationId(), ...setCoupon }];
    const { outcomes } = await client.batch(changes, { acks: '1', maxWaitMillis: 100 });
    expect(outcomes).toMatchObject([{ ok: false, error: { code: 'acks_incomplete', confirmed: [] } }]);
    apiServers.heal();
    const retried = await client.change(entity, setCoupon, { ...options, maxWaitMillis: 20_000 });
    expect(retried).toMatchObject({ replayed: true, dot: known?.dot, confirmed: ['eu'] });
    expect(await patient).toMatchObject({ confirmed: ['eu'] });
  });
});
