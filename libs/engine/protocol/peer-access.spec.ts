import { expect, it } from 'vitest';
import type { OperatingError } from '@atoll/core/errors.js';
import { testHashing } from '@atoll/test/simulation/harness/memory-auth.js';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import { like, removeIn, snapshotOf } from '@atoll/test/simulation/harness/world-steps.js';
import { decodeResponse, encodeRequest, type Request } from './messages.js';

async function started() {
  const world = await MemoryWorld.started({ regions: ['us', 'eu', 'ap'], shards: 1 });
  await like(world, 'us', 'a');
  const { handlers, log } = world.region('us');
  const codeOf = ({ code }: OperatingError) => code;
  const send = (caller: string, request: Request) =>
    handlers
      .request(caller, encodeRequest(request, testHashing))
      .then((response) => decodeResponse(response, testHashing).kind)
      .catch(codeOf);
  return {
    world,
    send,
    audit: world.telemetry.get('us')!.audit,
    openSnapshot: (caller: string) =>
      send(caller, { kind: 'open-snapshot', format: log.bootstrapSource.format, source: undefined }),
    fetch: (caller: string) =>
      handlers
        .fetch({ caller, shard: 0, actor: 'us~1', from: 1, limit: 9, bytesMax: 1e6 })
        .then(({ events }) => events.length, codeOf),
  };
}

async function withoutEu() {
  const us = await started();
  const { world } = us;
  world.links.isolate('eu', ['us', 'ap']);
  await world.clock.advance(15_000);
  await removeIn(world, ['us', 'ap'], 'eu');
  await world.clock.advance(5_000);
  return us;
}

it('gives no data to a region that has only a key in the settings', async () => {
  const { world, send, audit, openSnapshot, fetch } = await started();
  const responses = await world.run(
    Promise.all([openSnapshot('closed'), fetch('closed'), send('closed', { kind: 'database' })]),
  );
  expect(responses).toEqual(['permission_denied', 'permission_denied', 'database']);
  expect(audit).toMatchObject(Array(2).fill({ caller: 'closed', outcome: 'rejected' }));
});

it('audits each region that copies the database, and what a removed region fetches, once a minute', async () => {
  const { world, audit, openSnapshot, fetch } = await withoutEu();
  for (const caller of ['eu', 'ap', 'eu', 'ap'])
    await world.run(Promise.all([openSnapshot(caller), fetch(caller)]));
  expect(audit).toMatchObject([
    { action: 'CopyDatabase', caller: 'eu', role: 'removed region' },
    { action: 'CallRegion', caller: 'eu', role: 'removed region', target: { call: 'fetch' } },
    { action: 'CopyDatabase', caller: 'ap', role: 'region' },
  ]);
});

it('gives events to a removed region only for a comparison', async () => {
  const { world } = await withoutEu();
  const range = { caller: 'eu', shard: 0, actor: 'us~1', from: 1, limit: 9, bytesMax: 1e6 };
  const { fetch } = world.region('us').handlers;
  await expect(world.run(fetch(range))).rejects.toThrow('was removed');
  expect((await world.run(fetch({ ...range, isComparison: true }))).events).toHaveLength(1);
});

it('gives no events to a removed region while the process owns no shard', async () => {
  const world = await MemoryWorld.started({ regions: ['us', 'eu', 'ap'], shards: 1, hasGuards: true });
  await like(world, 'us', 'a');
  world.links.isolate('eu', ['us', 'ap']);
  await world.clock.advance(15_000);
  await removeIn(world, ['us', 'ap'], 'eu');
  world.links.isolate('us', ['ap']);
  await world.restore('us', snapshotOf(world, 'us').restartServer());
  const range = { caller: 'eu', shard: 0, actor: 'us~1', from: 1, limit: 9, bytesMax: 1e6 };
  await expect(world.run(world.region('us').handlers.fetch(range))).rejects.toThrow('was removed');
});

it('audits the call by which a removed region joins again', async () => {
  const { world, send, audit } = await withoutEu();
  const replacementRecord = { actor: 'eu~2', replaces: ['eu~1'], signature: 'unsigned' };
  await world.run(send('eu', { kind: 'join', shard: 0, replacementRecord, lastSeqs: [] }));
  expect(audit).toMatchObject([{ caller: 'eu', role: 'removed region', target: { call: 'join' } }]);
});

it('works on two requests of a bootstrap at a time, for each region', async () => {
  const { world, openSnapshot } = await started();
  const responses = await world.run(Promise.all([...Array(150).fill('eu'), 'ap'].map(openSnapshot)));
  expect(responses.filter((one) => one !== 'overloaded')).toHaveLength(3);
  expect(await world.run(openSnapshot('eu'))).toBe('snapshot');
});
