import { runInNewContext } from 'node:vm';
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest';
import { newMutationId, type AtollClient } from '@atoll/client';
import { createRegionClient, eraseEntity, type RegionClient } from '@atoll/client/admin';
import { combineRegions } from '@atoll/client/internal';
import { counter, defineAtoll, entity, lastWriterWins } from '@atoll/schema';
import { MemoryApiServers, apiServerStartMillisMax } from './memory-api-servers.js';

const fields = { title: lastWriterWins(), views: counter() };
const schema = defineAtoll({
  entities: {
    card: entity({ fields }),
    list: entity({ fields }),
    account: entity({ fields, consistency: 'strong' }),
  },
});

let servers: MemoryApiServers;
let us: RegionClient;
let eu: RegionClient;
let atoll: AtollClient<typeof schema>;
beforeAll(async () => {
  servers = await MemoryApiServers.started([], { us: schema, eu: schema });
  const listening = await servers.listen('us');
  us = createRegionClient({ region: 'us', url: listening.base });
  eu = createRegionClient({ region: 'eu', url: (await servers.listen('eu')).base });
  atoll = combineRegions([us, eu], { nearest: 'us' });
}, apiServerStartMillisMax);
afterAll(async () => {
  atoll?.close();
  await servers?.stop();
}, apiServerStartMillisMax);

const title = (value: string) => ({ field: 'title', op: 'set', value }) as const;
const view = { field: 'views', op: 'increment', by: 1 } as const;

/** A time after all writes so far, and before all later ones. */
async function now(): Promise<string> {
  const millis = Date.now() + 2;
  await vi.waitUntil(() => Date.now() > millis, { interval: 1, timeout: apiServerStartMillisMax });
  return new Date(millis).toISOString();
}

describe('a point-in-time read', () => {
  it.each(['card', 'account'] as const)(
    'shows a %s as it was at a time and before an event',
    async (type) => {
      const entities = atoll.session()[type];
      const empty = await now();
      const created = await entities.create('1', { title: 'first', views: 2 });
      const first = await now();
      const changed = await entities.change('1', [title('second'), view]);
      const deleted = await entities.delete('1');

      const original = { value: { title: 'first', views: 2 }, version: created.version };
      expect(await entities.readAt('1', { at: first })).toMatchObject(original);
      expect(await entities.readAt('1', { at: new Date(first) })).toMatchObject(original);
      // A `Temporal.ZonedDateTime`. Some builds of Node have no `Temporal`.
      const zoned = {
        epochMilliseconds: Date.parse(first),
        toJSON: () => first.replace('Z', '+00:00[Europe/London]'),
      };
      expect(await entities.readAt('1', { at: zoned })).toMatchObject(original);
      const ofOtherRealm = runInNewContext('new Date(first)', { first }) as Date;
      expect(await entities.readAt('1', { at: ofOtherRealm })).toMatchObject(original);
      expect(await entities.readAt('1', { before: changed.dot })).toMatchObject(original);
      expect((await entities.readAt('1', { before: deleted.dot })).value).toEqual({
        title: 'second',
        views: 3,
      });
      for (const moment of [{ at: empty }, { before: created.dot }, { at: '2999-01-01T00:00:00+01:00' }])
        expect((await entities.readAt('1', moment)).value).toBeNull();

      const there = await eu.readAt({ type, id: '1' }, { at: first }, { session: await us.barrier() });
      expect(there).toMatchObject(original);
    },
  );

  it('rejects what names no moment of the entity', async () => {
    const { card } = atoll.session();
    await card.create('2', { title: 'mine' });
    const other = await card.create('3', { title: 'other' });
    const codeOf = (moment: object, options = {}) =>
      us.readAt({ type: 'card', id: '2' }, moment as { at: string }, options).catch(({ code }) => code);
    const at = await now();
    expect(await codeOf({ before: other.dot })).toBe('event_not_found');
    expect(await codeOf({ at }, { consistency: 'strong' })).toBe('level_not_available');
    const invalid = [
      {},
      { at, before: other.dot },
      { at: '2026-03-01T14:30:00' },
      { at: '2026-02-30T00:00:00Z' },
    ];
    for (const moment of [...invalid, { before: 'us:1' }])
      expect(await codeOf(moment)).toBe('invalid_request');
    await expect(card.readAt('2', { at: new Date(NaN) })).rejects.toMatchObject({
      code: 'invalid_request',
    });
  });
});

describe('the list of changed entities', () => {
  it('has each entity of the period once, in pages from any region', async () => {
    const session = atoll.session();
    for (const id of ['a', 'b', 'c', 'd']) await session.list.create(id, { title: id });
    const since = await now();
    const deleted = await session.list.delete('a');
    for (const id of ['c', 'c', 'e']) await session.list.change(id, view);
    await session.card.change('d', view);
    const until = await now();
    await session.list.delete('d');
    const later = await session.list.delete('c');
    await eu.awaitBarrier(await us.barrier(), 30_000);

    const found = [];
    for (let after: string | undefined, turn = 0; ; turn += 1) {
      const page = await [us, eu][turn % 2]!.listChanged('list', { since, until, after, limit: 1 });
      found.push(...page.entities);
      if (page.next === null) break;
      after = page.next;
    }
    expect(found).toMatchObject([
      {
        id: 'a',
        value: null,
        earlier: { title: 'a' },
        deleted: true,
        first: { dot: deleted.dot, caller: 'local' },
      },
      { id: 'c', earlier: { title: 'c', views: 0 }, deleted: false, later: { dot: later.dot } },
      { id: 'e', value: { views: 1 }, earlier: null, later: null, error: null },
    ]);
    await expect(us.listChanged('list', { since: until, until: since })).rejects.toMatchObject({
      code: 'invalid_request',
    });
  });
});

describe('an erasure', () => {
  it.each(['card', 'account'] as const)('keeps a later write of a %s when it is retried', async (type) => {
    const ref = { type, id: 'erased-once' };
    const body = { ...ref, reason: 'ticket 17', dryRun: false };
    const mutationId = newMutationId('us');
    const erase = () => us.request('POST /v1/admin/erase', { body }, { mutationId });
    await atoll.session()[type].create(ref.id, { title: 'Maria' });
    const { dot } = await erase();
    await atoll.session()[type].create(ref.id, { title: 'Ada' });
    const retry = await erase();
    expect((await us.read(ref)).value).toMatchObject({ title: 'Ada' });
    expect(retry.dot).toBe(dot);
  });

  it.each(['card', 'account'] as const)(
    'ends point-in-time reads and the history of a %s in every region',
    async (type) => {
      const ref = { type, id: 'erased' };
      await atoll.session()[type].create(ref.id, { title: 'Maria' });
      const at = await now();
      const request = { ...ref, reason: 'ticket 17' };
      await expect(eraseEntity(us, { ...request, reason: ' ', dryRun: false })).rejects.toMatchObject({
        code: 'invalid_request',
      });
      expect(await eraseEntity(us, { ...request, dryRun: true })).toMatchObject({
        applied: false,
        dot: null,
      });
      const { dot } = await eraseEntity(us, { ...request, dryRun: false });
      for (const region of [us, eu]) {
        await expect
          .poll(async () => (await region.history(ref, {})).entries)
          .toMatchObject([{ dot, kind: 'erase', note: 'ticket 17', state: 'applied' }]);
        expect((await region.readAt(ref, { at })).value).toBeNull();
        expect(
          (await region.listChanged(type, { since: '2000-01-01T00:00:00Z', id: ref.id })).entities,
        ).toEqual([]);
      }
    },
  );
});
