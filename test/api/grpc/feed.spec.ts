import { once } from 'node:events';
import {
  credentials,
  loadPackageDefinition,
  status,
  type ClientReadableStream,
  type Metadata,
} from '@grpc/grpc-js';
import { loadSync } from '@grpc/proto-loader';
import { afterAll, beforeAll, expect, it, onTestFinished, vi } from 'vitest';
import { LogUnavailable } from '@atoll/engine/ports/event-log.js';
import { atollLoaderOptions, atollProtoPaths } from '@atoll/region/grpc/grpc-server.js';
import { addWinsMap, defineAtoll, entity, lastWriterWins } from '@atoll/schema';
import { MemoryOwnershipStore } from '@atoll/adapters/memory/stores/memory-ownership-store.js';
import { useFastClock } from '../../fast-clock.js';
import { sendRequest } from '../http-client.js';
import { MemoryApiServers, apiServerStartMillisMax } from '../memory-api-servers.js';

useFastClock();

const types = defineAtoll({
  entities: { album: entity({ fields: { photos: addWinsMap(lastWriterWins()) } }) },
});

interface ChangeNotification {
  readonly id: string;
  readonly valueJson: string;
  readonly valueOmitted: boolean;
  readonly changedFields: readonly string[];
}
interface PlainClient {
  followChanges(request: object): ClientReadableStream<ChangeNotification>;
  close(): void;
}

let apiServers: MemoryApiServers;
let base: string;
let client: PlainClient;
beforeAll(async () => {
  // With the default limit, one large change or concurrent changes make such an entity.
  apiServers = await MemoryApiServers.started([], { us: types, eu: types }, { entityBytesMax: 2 ** 22 });
  const listening = await apiServers.listen('us');
  base = listening.base;
  const { atoll } = loadPackageDefinition(loadSync(atollProtoPaths(), atollLoaderOptions)) as unknown as {
    readonly atoll: {
      readonly v1: { readonly Atoll: new (address: string, secure: unknown) => PlainClient };
    };
  };
  // No options: this client accepts messages of 4 MiB.
  client = new atoll.v1.Atoll(listening.grpc, credentials.createInsecure());
}, apiServerStartMillisMax);
afterAll(async () => {
  client?.close();
  await apiServers?.stop();
}, apiServerStartMillisMax);

const addPhoto = (id: string, key: string, bytes: number) =>
  sendRequest(base, {
    url: `/v1/entities/album/${id}/changes`,
    body: JSON.stringify({
      operations: [{ field: 'photos', op: 'at', key, then: { op: 'set', value: 'x'.repeat(bytes) } }],
    }),
  });

it('a client with default limits receives the changes after those of an entity that exceeds them', async () => {
  for (let photo = 0; photo < 4; photo += 1) await addPhoto('large', `p${photo}`, 900_000);
  const { body: barrier } = await sendRequest(base, { url: '/v1/barriers' });
  await addPhoto('large', 'small', 1);
  await addPhoto('other', 'small', 1);
  const received: ChangeNotification[] = [];
  const stream = client.followChanges({ type: 'album', after: barrier.token });
  for await (const notification of stream as AsyncIterable<ChangeNotification>) {
    received.push(notification);
    if (notification.id === 'other') break;
  }
  expect(received).toMatchObject([
    { id: 'large', valueOmitted: true, valueJson: '', changedFields: ['photos'] },
    { id: 'other', valueOmitted: false, valueJson: '{"photos":{"small":"x"}}' },
  ]);
});

it('ends with UNAVAILABLE at a deploy, and resumes at its start position without a gap', async () => {
  const stream = client.followChanges({ type: 'album' }).resume();
  const [metadata] = (await once(stream, 'metadata')) as [Metadata];
  const ended = once(stream, 'end').catch((error: unknown) => error);
  apiServers.at('us').feeds.stopAll();
  expect(await ended).toMatchObject({ code: status.UNAVAILABLE });
  await addPhoto('between', 'small', 1);
  const resumed = client.followChanges({ type: 'album', after: metadata.get('atoll-position')[0] });
  expect(await once(resumed, 'data')).toMatchObject([{ id: 'between' }]);
  resumed.on('error', () => undefined).cancel();
});

it('ends the feed of a process that has lost its database', async () => {
  const stream = client.followChanges({ type: 'album' }).resume();
  await once(stream, 'metadata');
  const outage = vi
    .spyOn(MemoryOwnershipStore.prototype, 'countRenewal')
    .mockRejectedValue(new LogUnavailable('the database is stopped'));
  onTestFinished(() => outage.mockRestore());
  expect(await once(stream, 'error')).toMatchObject([{ code: status.UNAVAILABLE }]);
}, 30_000);
