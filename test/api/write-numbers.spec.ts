import { randomBytes, randomUUID } from 'node:crypto';
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest';
import type { OperationName } from '@atoll/api/operations.js';
import { counter, defineAtoll, entity, lastWriterWins } from '@atoll/schema';
import { useFastClock } from '../fast-clock.js';
import { GrpcTestClient } from './grpc-client.js';
import { sendOverGrpc, sendOverHttp, type ApiRequest } from './grpc/both-protocols.js';
import { apiServerStartMillisMax, MemoryApiServers } from './memory-api-servers.js';

useFastClock();

const schema = defineAtoll({
  entities: {
    post: entity({ fields: { views: counter(), title: lastWriterWins() } }),
    account: entity({ fields: { views: counter() }, consistency: 'strong', partitionBy: { idBefore: ':' } }),
  },
});

let servers: MemoryApiServers;
let base: string;
let grpc: GrpcTestClient;
beforeAll(async () => {
  servers = await MemoryApiServers.ofDeployment('default', schema, ['us']);
  const addresses = await servers.listen('us');
  base = addresses.base;
  grpc = new GrpcTestClient(addresses.grpc);
  await vi.waitUntil(() => servers.at('us').health.isReady(), { timeout: apiServerStartMillisMax });
}, apiServerStartMillisMax);
afterAll(async () => {
  grpc?.close();
  expect(servers.at('us').reported).toEqual([]);
  await servers.stop();
}, apiServerStartMillisMax);

const view = { operations: [{ field: 'views', op: 'increment', by: 1 }] };
const newDigest = (): string => randomBytes(16).toString('base64url');
const newPost = () => ({ type: 'post', id: randomUUID() });
const numbers = (text: string) => ({ 'idempotency-numbers': text, 'atoll-max-wait': '15000' });
const send = async (name: OperationName, request: ApiRequest) =>
  (await sendOverHttp(base, name, request)).body;
const change = (text: string) =>
  send('ChangeEntity', { path: newPost(), body: view, headers: numbers(text) });
const statusOf = (mutationId: string) => send('GetWrite', { path: { mutationId } });

/** Takes the number 1 of a new request. */
async function takeNumber() {
  const digest = newDigest();
  const { mutationId, type, id } = await change(`${digest}:1`);
  return { digest, holder: { mutationId, type, id } };
}

describe('the header Idempotency-Numbers', () => {
  it.each<[OperationName, () => ApiRequest]>([
    ['ChangeEntity', () => ({ path: newPost(), body: view })],
    ['PatchEntity', () => ({ path: newPost(), body: { title: 'a' } })],
    ['DeleteEntity', () => ({ path: newPost() })],
    [
      'Transact',
      () => ({ body: { changes: ['p:a', 'p:b'].map((id) => ({ type: 'account', id, ...view })) } }),
    ],
  ])('takes a free number in %s, and fails with the holder of a taken one', async (name, request) => {
    const { digest, holder } = await takeNumber();
    const taken = { ...request(), headers: numbers(`${digest}:1`) };
    const problem = await send(name, taken);
    expect(problem).toMatchObject({ status: 422, code: 'mutation_reused', retryable: false, holder });
    expect(problem.detail).toContain(`post/${holder.id}`);
    const { properties } = (await sendOverGrpc(grpc, name, taken)).body;
    expect(JSON.parse(properties.holder)).toEqual(holder);

    expect(await statusOf(`${digest}:2`)).toMatchObject({ code: 'write_not_found' });
    const { mutationId } = await send(name, { ...request(), headers: numbers(`${digest}:2`) });
    expect(await statusOf(`${digest}:2`)).toMatchObject({ mutationId, state: expect.any(String) });
  });

  it('numbers each change of a batch', async () => {
    const { digest, holder } = await takeNumber();
    const changes = Array.from({ length: 5 }, () => ({ ...newPost(), ...view, mutationId: randomUUID() }));
    const { outcomes } = await send('Batch', { body: { changes }, headers: numbers(`${digest}:,1,0,3,`) });
    expect(outcomes).toMatchObject([
      { ok: true },
      { error: { code: 'mutation_reused', holder } },
      { ok: true },
      { ok: true },
      { ok: true },
    ]);
    expect(await statusOf(`${digest}:0`)).toMatchObject({ id: changes[2]?.id });
    expect(await statusOf(`${digest}:3`)).toMatchObject({ id: changes[3]?.id });
  });

  it('belongs to each call of a shared request', async () => {
    const { digest, holder } = await takeNumber();
    const calls = [1, 2].map((number) => ({
      route: 'POST /v1/entities/:type/:id/changes',
      path: newPost(),
      query: {},
      headers: numbers(`${digest}:${number}`),
      body: JSON.stringify(view),
    }));
    const post = (headers: object) =>
      fetch(`${base}/v1/calls/write`, {
        method: 'POST',
        headers: { 'content-type': 'application/json', ...headers },
        body: JSON.stringify({ calls }),
      });
    expect((await post({ 'idempotency-numbers': `${digest}:1` })).status).toBe(400);
    const lines = (await (await post({})).text()).trimEnd().split('\n').sort();
    expect(lines.map((line) => (JSON.parse(line) as unknown[]).slice(1, 3))).toMatchObject([
      [422, { holder }],
      [200, { replayed: false }],
    ]);
  });

  const digest = newDigest();
  it.each(
    [
      ...['', ':1', '1', digest, `${digest}a:1`, `${digest.slice(1)}:1`, `${'+'.repeat(22)}:1`, 'short:'],
      ...['01', '-1', '1.5', 'a', '1:2', '1'.repeat(16), '1,2', ','].map((text) => `${digest}:${text}`),
      `${digest}:1, ${digest}:2`,
    ].map((text, index) => [index, text] as const),
  )('is rejected in its invalid form %i', async (_, text) => {
    expect(await change(text)).toMatchObject({
      code: 'invalid_request',
      detail: expect.stringContaining('Idempotency-Numbers'),
    });
  });

  it('is rejected in a batch of another length, and in a dry run', async () => {
    const changes = [newPost(), newPost()].map((post) => ({ ...post, ...view }));
    for (const text of ['1', '1,2,3'])
      expect(await send('Batch', { body: { changes }, headers: numbers(`${digest}:${text}`) })).toMatchObject(
        {
          code: 'invalid_request',
        },
      );
    const body = { entities: [{ ...newPost(), changes: [view] }] };
    expect(await send('DryRun', { body, headers: numbers(`${digest}:1`) })).toMatchObject({
      code: 'invalid_request',
      detail: expect.stringContaining('Idempotency-Numbers'),
    });
    expect(await statusOf(`${digest}:1`)).toMatchObject({ code: 'write_not_found' });
  });
});
