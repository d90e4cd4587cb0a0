import { once } from 'node:events';
import { request, type IncomingMessage, type Server } from 'node:http';
import { createInterface } from 'node:readline';
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import * as Y from 'yjs';
import {
  contextOf,
  hashOfText,
  type ListResult,
  type SyncChange,
  type SyncResult,
  type WatchEvent,
} from '@atoll/client/internal';
import { ATOLL_CLIENT, type LiveRules } from '@atoll/nestjs';
import { useTwoRegions } from '../two-regions.js';
import { like, liveSchema, update, type LiveSchema } from './live-schema.js';
import { startBrowserService, type BrowserService } from './browser-service.js';

const { doors, client } = useTwoRegions(liveSchema);
/** A slow response on a busy machine must not cause a failover. */
const connectMillis = 30_000;
const items = () => client('us', { connectMillis }).session().item;

/** The id of an item says what the rules answer. */
const rules: LiveRules<LiveSchema> = {
  item: {
    read: ({ id, user }) => {
      if (id.includes('broken')) throw new Error('the database of the rules is down');
      return !id.includes('hidden') || `Not for ${user}.`;
    },
    change: async ({ id, operation }) => {
      if (id.includes('truthy')) return 1 as never;
      if (operation.field === 'list' && operation.value === 'throw') throw new Error('a bug in a rule');
      return !id.includes('fixed') && (operation.field !== 'list' || 'Lists are fixed.');
    },
    delete: ({ id }) => !id.includes('fixed'),
    query: ({ where }) => where.list !== 'closed' || 'This list is closed.',
  },
};

function typed(text: string): string {
  const doc = new Y.Doc();
  doc.getText('text').insert(0, text);
  return Buffer.from(Y.encodeStateAsUpdate(doc)).toString('base64');
}

const operations = [
  { field: 'any', op: 'set', value: 1 },
  { field: 'slot', op: 'set', value: 'noon' },
  like,
  { field: 'tags', op: 'add', element: 'red' },
  { field: 'tags', op: 'remove', element: 'red' },
  { field: 'gift', op: 'enable' },
  { field: 'gift', op: 'disable' },
  { field: 'best', op: 'raise', value: 3 },
  { field: 'least', op: 'lower', value: 2 },
  { field: 'state', op: 'advance', to: 'paid' },
  { field: 'lines', op: 'at', key: 'tea', then: { op: 'increment', by: 1 } },
  { field: 'lines', op: 'remove', key: 'tea' },
  { field: 'body', op: 'splice', index: 0, delete: 0, insert: 'a' },
  { field: 'body', op: 'update', update: typed('b') },
];
const everyChange = (): readonly SyncChange[] => [
  ...operations.map((operation) => update(operation)),
  { ...update(), kind: 'delete' },
];
const prototypeKeys = ['__proto__', 'constructor', 'toString', 'hasOwnProperty'];

describe.each(['express', 'fastify'] as const)('a LiveController on %s', (platform) => {
  let service: BrowserService;
  const start = () =>
    startBrowserService<LiveSchema>({
      platform,
      rules,
      nearest: 'us',
      regions: { us: doors.us.url },
      connectMillis,
    });
  beforeAll(async () => void (service = await start()));
  afterAll(() => service?.app.close());

  let count = 0;
  const newId = (kind = 'open') => `${platform}-${kind}-${(count += 1)}`;

  async function post(route: string, body: unknown, headers: object = {}, { url } = service) {
    const all = { 'content-type': 'application/json', cookie: 'user=ada', ...headers };
    const sent = request(`${url}/live/${route}`, { method: 'POST', headers: all, agent: false });
    onTestFinished(() => void sent.destroy());
    sent.end(typeof body === 'string' ? body : JSON.stringify(body));
    const [response] = (await once(sent, 'response')) as [IncomingMessage];
    // The end of a test breaks its connections.
    for (const stream of [sent, response]) stream.on('error', () => undefined);
    return response;
  }
  const bodyOf = async (response: IncomingMessage): Promise<unknown> =>
    JSON.parse(Buffer.concat(await response.toArray()).toString());
  const syncRequest = (id: string, changes: readonly unknown[], more: object = {}) => ({
    user: 'ada',
    type: 'item',
    id,
    after: {},
    changes,
    ...more,
  });
  async function sync(id: string, changes: readonly unknown[] = [], more: object = {}): Promise<SyncResult> {
    const response = await post('sync', syncRequest(id, changes, more));
    expect(response.statusCode).toBe(200);
    return (await bodyOf(response)) as SyncResult;
  }
  const watchRequest = (ids: readonly string[], more: object = {}) => ({
    user: 'ada',
    entities: ids.map((id) => ({ type: 'item', id })),
    ...more,
  });
  /**
   * Resolves after the first heartbeat with a staleness, which follows the first notifications. `events` has
   * no heartbeats.
   */
  async function watch(ids: readonly string[], more: object = {}, user = newId().replaceAll('-', '')) {
    const response = await post('watch', watchRequest(ids, { ...more, user }), {
      cookie: `user=${user}`,
    });
    expect(response.statusCode).toBe(200);
    const events: WatchEvent[] = [];
    await new Promise<void>((resolve) => {
      const lines = createInterface({ input: response }).on('error', () => undefined);
      lines.on('line', (line) => {
        if (line === '') return;
        const event = JSON.parse(line.slice('data:'.length)) as WatchEvent;
        if (!('now' in event)) events.push(event);
        else if (event.stalenessMs !== null) resolve();
      });
    });
    return { events, response, user };
  }
  const storedEvents = async (id: string) => (await items().history(id)).entries.length;

  describe('sync', () => {
    it('stores every operation that the rules allow, once, also if the request is retried', async () => {
      const [id, changes] = [newId(), everyChange()];
      const first = await sync(id, changes);
      expect(first.outcomes).toEqual(changes.map(() => ({ dot: expect.anything() })));
      expect((await sync(id, changes)).outcomes).toEqual(first.outcomes);
      expect(await storedEvents(id)).toBe(changes.length);
    });

    it('passes the trace context on', async () => {
      const [id, traceparent] = [newId(), `00-${'a'.repeat(32)}-${'b'.repeat(16)}-01`];
      await bodyOf(await post('sync', syncRequest(id, [update(like)]), { traceparent }));
      expect((await items().history(id)).entries).toMatchObject([{ trace: traceparent }]);
    });

    it('counts a key once for each user and entity', async () => {
      const [id, other, change] = [newId(), newId(), update(like)];
      await sync(id, [change]);
      await bodyOf(await post('sync', syncRequest(id, [change], { user: 'bob' }), { cookie: 'user=bob' }));
      expect((await sync(id)).value).toMatchObject({ likes: 2 });
      expect((await sync(other, [change])).value).toMatchObject({ likes: 1 });
    });

    it('stores no operation that a rule rejects, or answers with something else than true', async () => {
      const [fixed, truthy] = [newId('fixed'), newId('truthy-fixed')];
      for (const id of [fixed, truthy])
        for (const change of everyChange())
          expect((await sync(id, [change])).outcomes).toEqual([
            { rejected: expect.stringContaining('You may not'), code: 'permission_denied' },
          ]);
      expect([await storedEvents(fixed), await storedEvents(truthy)]).toEqual([0, 0]);
    });

    it('rejects a change with one rejected operation whole, and executes no later one', async () => {
      const mixed = update(like, { field: 'list', op: 'set', value: 'a' });
      expect(await sync(newId(), [update(like), mixed, update(like)])).toMatchObject({
        outcomes: [{ dot: {} }, { rejected: 'Lists are fixed.' }],
        value: { likes: 1, list: null },
      });
    });

    it('returns only the reason if `read` rejects the entity, whatever is sent', async () => {
      const id = newId('hidden');
      await items().change(id, { field: 'body', op: 'splice', index: 0, delete: 0, insert: 'private' });
      const invalid = [update({ field: 'none', op: 'set' }), update({ ...like, by: 0.5 })];
      for (const changes of [[], ...[...everyChange(), ...invalid].map((change) => [change])])
        expect(await sync(id, changes, { texts: { body: '' } })).toEqual({ denied: 'Not for ada.' });
      expect(await storedEvents(id)).toBe(1);
    });

    it('gives the same answer for a type without rules as for one that does not exist', async () => {
      for (const type of ['secret', 'none', '', 'item/../secret', ...prototypeKeys])
        expect(await sync('1', [update({ field: 'code', op: 'set', value: 'x' })], { type })).toEqual({
          denied: 'You may not see this.',
        });
      expect((await client('us').session().secret.read('1')).value).toBeNull();
    });

    it('denies an id that is none, and takes every other one literally', async () => {
      for (const id of ['', '..', '\u0000', '\ud800', 'x'.repeat(2_000)])
        expect(await sync(id, [update(like)])).toEqual({ denied: expect.stringContaining('id: ') });
      for (const id of [`../secret/${platform}`, `${platform}?x#y`, `${platform}%2F`])
        expect((await sync(id, [update(like)])).value).toMatchObject({ likes: 1 });
    });

    it('rejects invalid changes one by one, with reasons that name no region', async () => {
      const id = newId();
      const bounded = ['increment', 'decrement', 'reserve', 'confirm', 'cancel', 'transfer'];
      const invalid: readonly (readonly [string, unknown])[] = [
        ...['none', ...prototypeKeys].map((field) => ['unknown_field', update({ ...like, field })] as const),
        ...bounded.map((op) => ['permission_denied', update(like, { field: 'units', op, by: 1 })] as const),
        ['unknown_operation', update({ field: 'likes', op: 'set', value: 1 })],
        ['invalid_value', update({ ...like, by: 0.5 })],
        ['invalid_value', update({ field: 'any', op: 'set', value: '\u0000' })],
        ['invalid_value', update({ field: 'body', op: 'update', update: 'AAAAA' })],
        ['out_of_range', update({ ...like, by: 2 ** 60 })],
        ['invalid_request', update()],
        ['invalid_request', update(null)],
        ['invalid_request', update({ op: 'set' })],
        ['invalid_request', update({ ...like, field: ['likes'] })],
        ['invalid_request', { ...update(like), kind: 'delete' }],
        ['invalid_mutation_id', { ...update(like), key: 'a key' }],
        ['mutation_expired', { ...update(like), key: 'us.00000000-0001-7000-8000-000000000000' }],
      ];
      for (const [code, change] of invalid) {
        const { outcomes } = await sync(id, [change, update(like)]);
        const isNeverStored = code === 'mutation_expired' || undefined;
        expect(outcomes, JSON.stringify(change)).toEqual([
          { code, rejected: expect.any(String), isNeverStored },
        ]);
        expect(JSON.stringify(outcomes)).not.toMatch(/\b(us|eu|secret)\b|127\.0/);
      }
      expect(await storedEvents(id)).toBe(0);
    });

    it('stores no JSON that would reach the region in another form than the rule', async () => {
      const id = newId();
      const body = JSON.stringify(syncRequest(id, [update({ field: 'any', op: 'set', value: '?' })]));
      const deep = '['.repeat(20_000) + ']'.repeat(20_000);
      for (const value of ['1e999', deep, '{"__proto__":{"admin":true}}', '1,"__proto__":{"field":"list"}']) {
        const response = await post('sync', body.replace('"?"', value));
        // Fastify rejects `__proto__` itself.
        if (response.statusCode !== 400)
          expect(await bodyOf(response)).toMatchObject({ outcomes: [{ code: 'invalid_request' }] });
      }
      expect(await storedEvents(id)).toBe(0);
    });

    it('returns a text as its difference, and ignores fields that are not text fields', async () => {
      const texts = { body: '', likes: '', constructor: '' };
      const result = await sync(
        newId(),
        [update(like, { field: 'body', op: 'update', update: typed('hi') })],
        { texts },
      );
      expect(Object.keys(result.texts ?? {})).toEqual(['body']);
      expect(result.value).toMatchObject({ likes: 1 });
      expect(result.value).not.toHaveProperty('body');
      const doc = new Y.Doc();
      Y.applyUpdate(doc, Buffer.from(result.texts?.body?.update ?? '', 'base64'));
      expect([doc.getText('text').toString(), result.texts?.body?.hash]).toEqual(['hi', hashOfText('hi')]);
    });

    it('answers a rule that throws with 503, which does not show its error', async () => {
      const id = newId();
      const responses = [
        await post('sync', syncRequest(newId('broken'), [update(like)])),
        await post('sync', syncRequest(id, [update({ field: 'list', op: 'set', value: 'throw' })])),
      ];
      for (const response of responses)
        expect(await bodyOf(response)).toEqual({
          status: 503,
          code: 'unavailable',
          detail: 'A rule for item failed. Send the request again.',
          retryable: true,
        });
      expect(service.errors.join()).toContain('a bug in a rule');
      expect(await storedEvents(id)).toBe(0);
    });
  });

  describe('both routes', () => {
    it('execute nothing for a malformed request', async () => {
      const id = newId();
      const [good, watched] = [syncRequest(id, [update(like)]), watchRequest([id])];
      const malformed = {
        sync: [
          { ...good, id: [id] },
          { ...good, after: { us: -1 } },
          { ...good, changes: [update(like), { ...update(like), kind: 'merge' }] },
          { ...good, changes: Array.from({ length: 101 }, () => update(like)) },
          { ...good, texts: { body: '!' } },
          { ...good, texts: { body: '////' } },
        ],
        watch: [
          { ...watched, entities: [id] },
          watchRequest(Array.from({ length: 101 }, () => id)),
          watchRequest([id], {
            queries: Array.from({ length: 100 }, () => ({ type: 'item', index: 'byList' })),
          }),
        ],
      };
      for (const [route, valid] of [
        ['sync', good],
        ['watch', watched],
      ] as const) {
        for (const body of ['', '{', 'null', '[]', {}, ...malformed[route]])
          expect((await post(route, body)).statusCode, JSON.stringify(body)).toBe(400);
        for (const type of ['text/plain', 'application/x-www-form-urlencoded'])
          expect((await post(route, valid, { 'content-type': type })).statusCode, type).toBe(400);
        // Newer versions of Fastify reject this invalid header themselves.
        const disguised = await post(route, valid, { 'content-type': 'text/plain;application/json' });
        expect([400, 415]).toContain(disguised.statusCode);
      }
      expect(await storedEvents(id)).toBe(0);
    });

    it('answer another user, and a request without a user, with 401', async () => {
      const id = newId();
      for (const [cookie, user] of [
        ['user=bob', 'ada'],
        ['', 'ada'],
        ['', ''],
      ]) {
        const responses = [
          await post('sync', syncRequest(id, [update(like)], { user }), { cookie }),
          await post('watch', watchRequest([id], { user }), { cookie }),
        ];
        expect(responses.map(({ statusCode }) => statusCode)).toEqual([401, 401]);
      }
      expect(await storedEvents(id)).toBe(0);
    });

    it('take 100 changes and 100 entities, and answer a body above the limit of the server with 413', async () => {
      const id = newId();
      const changes = Array.from({ length: 100 }, () => update(like));
      expect((await sync(id, changes)).outcomes[0]).toHaveProperty('dot');
      expect((await watch(changes.map(() => newId()))).events).toHaveLength(100);
      const large = newId();
      const value = 'x'.repeat(platform === 'express' ? 110_000 : 1_100_000);
      const body = JSON.stringify(syncRequest(large, [update({ field: 'any', op: 'set', value })]));
      // The server decides by the announced length, and may close the connection before it has the whole
      // body.
      const sent = platform === 'express' ? body : body.slice(0, 100);
      expect((await post('sync', sent, { 'content-length': body.length })).statusCode).toBe(413);
      expect(await storedEvents(large)).toBe(0);
    });
  });

  describe('watch', () => {
    it('announces only versions, and only of the entities that `read` allows', async () => {
      const [open, hidden, other] = [newId(), newId('hidden'), newId()];
      const denied = ['secret', 'none', ...prototypeKeys].map((type) => ({ type, id: open }));
      const entities = [...denied, ...[hidden, '..', open].map((id) => ({ type: 'item', id }))];
      const { events, user, response } = await watch([], { entities });
      expect(response.headers['access-control-allow-origin']).toBe('*');
      const session = client('us').session();
      await session.secret.change(open, { field: 'code', op: 'set', value: 'x' });
      for (const id of [hidden, other, open]) await session.item.change(id, like);
      await expect
        .poll(() => events)
        .toEqual([
          ...denied.map((entity) => ({ ...entity, denied: 'You may not see this.' })),
          { type: 'item', id: hidden, denied: `Not for ${user}.` },
          { type: 'item', id: '..', denied: expect.any(String) },
          { type: 'item', id: open, seen: {}, digest: expect.any(String) },
          { type: 'item', id: open, seen: (await sync(open)).seen },
        ]);
    });

    it('denies lists that `query` rejects, and invalid ones, without ending the stream', async () => {
      const byList = { type: 'item', index: 'byList', where: { list: 'a' } };
      const queries = [
        { ...byList, where: { list: 'closed' } },
        { ...byList, where: { list: ['closed'] } },
        { ...byList, where: {} },
        { ...byList, where: 'closed' },
        { ...byList, limit: 1_001 },
        { ...byList, after: 'x' },
        // These would show something of entities that the rules hide.
        ...[
          { filter: { likes: 1 } },
          { offset: 1 },
          { include: { list: true } },
          { withPositions: true },
        ].map((more) => ({ ...byList, where: { list: 'open' }, ...more })),
        ...['none', ...prototypeKeys].map((index) => ({ ...byList, index })),
        ...['secret', 'none', ...prototypeKeys].map((type) => ({
          type,
          index: 'byCode',
          where: { code: 'x' },
        })),
      ];
      const { events } = await watch([], { queries });
      await expect.poll(() => events.length).toBe(queries.length);
      expect(events.filter((event) => Object.keys(event).join() !== 'query,denied')).toEqual([]);
      expect(events).toContainEqual({ query: 0, denied: 'This list is closed.' });
    });

    it('leaves rows that `read` rejects out of a list, and does not announce their changes', async () => {
      const [list, open, hidden] = [newId(), newId(), newId('hidden')];
      for (const id of [open, hidden]) await items().change(id, { field: 'list', op: 'set', value: list });
      const entityStream = await watch([open]);
      const regions = contextOf(service.app.get(ATOLL_CLIENT)).failover;
      const query = vi.spyOn(regions.current, 'query');
      onTestFinished(() => query.mockRestore());
      const { events } = await watch([], { queries: [{ type: 'item', index: 'byList', where: { list } }] });
      const shown = () =>
        (events as ListResult[]).map(({ rows }) => rows.map(({ id, value }) => [id, value.likes]));
      await expect.poll(shown).toEqual([[[open, 0]]]);

      await items().change(hidden, { ...like, by: 777 });
      await expect.poll(() => JSON.stringify(query.mock.settledResults)).toContain('"likes":777');
      await items().change(open, like);
      await expect.poll(() => shown().at(-1)).toEqual([[open, 1]]);
      expect(shown()).toHaveLength(2);
      const { seen } = await sync(open);
      expect((events[1] as ListResult).rows[0]?.seen).toEqual(seen);
      // The list has replaced the feed of this stream by one with values.
      await expect.poll(() => entityStream.events.at(-1)).toEqual({ type: 'item', id: open, seen });
    });

    it('allows a user 16 streams, and a new one when one has closed', async () => {
      const streams = await Promise.all(Array.from({ length: 16 }, () => watch([], {}, 'eve')));
      const open = async () =>
        (await post('watch', watchRequest([], { user: 'eve' }), { cookie: 'user=eve' })).statusCode;
      expect(await open()).toBe(429);
      await watch([]);
      streams[0]?.response.destroy();
      await expect.poll(open).toBe(200);
    });

    it('ends its streams when the application stops, also that of a reader which has stalled', async () => {
      const own = await start();
      const list = newId();
      // More than the buffers of a connection hold.
      await items().change(newId(), [
        { field: 'list', op: 'set', value: list },
        { field: 'any', op: 'set', value: 'x'.repeat(500_000) },
      ]);
      const queries = Array.from({ length: 30 }, () => ({ type: 'item', index: 'byList', where: { list } }));
      const requested = once(own.app.getHttpServer() as Server, 'request');
      await post('watch', watchRequest([], { queries }), {}, own);
      const [{ socket }] = (await requested) as [IncomingMessage];
      await expect.poll(() => socket.writableLength).toBeGreaterThan(0);
      const reading = await post('watch', watchRequest([newId()]), {}, own);
      await Promise.all([own.app.close(), reading.toArray()]);
      expect([reading.complete, own.errors]).toEqual([true, []]);
    });
  });
});
