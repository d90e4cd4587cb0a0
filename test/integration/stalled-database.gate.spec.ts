import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { openPostgresEventLog, type PostgresEventLog } from '@atoll/adapters/postgres/postgres-event-log.js';
import { newMutationId } from '@atoll/client';
import { createRegionClient } from '@atoll/client/admin';
import { limitsDefault } from '@atoll/engine/ports/limits.js';
import { counter, defineAtoll, entity } from '@atoll/schema';
import { GrpcTestClient, problemOfStatus, type FailedCall } from '../api/grpc-client.js';
import { apiServerStartMillisMax, MemoryApiServers } from '../api/memory-api-servers.js';
import { ScratchDatabase } from './scratch-database.js';

const schema = defineAtoll({ entities: { post: entity({ fields: { likes: counter() } }) } });
const like = { field: 'likes', op: 'increment', by: 1 };
const post = { type: 'post', id: '1' };

let database: ScratchDatabase;
let log: PostgresEventLog;
let servers: MemoryApiServers;

beforeAll(async () => {
  database = await ScratchDatabase.create();
  servers = await MemoryApiServers.onPostgres(
    { us: schema },
    async (options) =>
      (log = await openPostgresEventLog({ ...options, url: database.url, trustStorage: true })),
  );
}, apiServerStartMillisMax);
afterAll(async () => {
  await servers?.stop();
  await log?.close();
  await database?.drop();
}, apiServerStartMillisMax);

it('behind 512 writes that wait for Postgres, each interface rejects the next one, and stores none of these', async () => {
  const { base, grpc } = await servers.listen('us');
  const client = createRegionClient({ region: 'us', url: base, timeoutMillis: 60_000, queueMillis: 60_000 });
  const rpc = new GrpcTestClient(grpc);
  onTestFinished(() => [client, rpc].forEach((one) => one.close()));
  const write = () =>
    client.change(post, { operations: [like] }, { mutationId: newMutationId('us'), maxWaitMillis: 30_000 });
  const overHttp = async () => {
    const body = JSON.stringify({ operations: [like] });
    const request = { method: 'POST', headers: { 'content-type': 'application/json' }, body };
    return (await fetch(`${base}/v1/entities/post/1/changes`, request)).json();
  };
  const overGrpc = () =>
    rpc.call('changeEntity', {
      ...post,
      operations: [{ field: 'likes', op: 'increment', argumentsJson: '{"by":1}' }],
    });
  await expect.poll(() => client.isReady(), { timeout: 30_000 }).toBe(true);
  await Promise.all([write(), overHttp(), overGrpc()]);

  await database.sql.query('begin; lock table atoll.event in share mode');
  const { batchItemsMax } = limitsDefault;
  const waiting = Promise.all(Array.from({ length: batchItemsMax }, write));
  await expect
    .poll(() => servers.at('us').process.admission.inProgress.commands, { timeout: 10_000 })
    .toBe(batchItemsMax);
  const outcomes = await Promise.all([
    overHttp(),
    overGrpc().catch((error: FailedCall) => problemOfStatus(error)),
    write().catch((error: unknown) => error),
    write().catch((error: unknown) => error),
    client.read(post),
  ]);
  await database.sql.query('commit');
  expect(outcomes).toMatchObject([...Array(4).fill({ code: 'overloaded' }), { value: { likes: 3 } }]);
  expect(await client.text('/metrics')).toMatch(/^atoll_requests_rejected_total\{reason="delay"\} 4$/m);
  await waiting;
  await overHttp();
  expect((await client.read(post)).value).toEqual({ likes: 3 + batchItemsMax + 1 });
});
