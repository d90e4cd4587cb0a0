import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest';
import { nextMillisecond, useFastClock } from '../../fast-clock.js';
import { MemoryApiServers, apiServerStartMillisMax } from '../memory-api-servers.js';

useFastClock();

let apiServers: MemoryApiServers;
beforeAll(async () => {
  apiServers = await MemoryApiServers.started();
  for (const region of ['us', 'eu']) await apiServers.at(region).app.init();
}, apiServerStartMillisMax);
afterAll(() => apiServers?.stop(), apiServerStartMillisMax);

interface SendOptions {
  readonly region?: string;
  readonly body?: unknown;
  readonly headers?: Readonly<Record<string, string>>;
}

async function send(
  method: 'GET' | 'POST' | 'PATCH' | 'DELETE',
  url: string,
  { region = 'us', body, headers = {} }: SendOptions = {},
) {
  const { app, reported } = apiServers.at(region);
  const response = await app.inject({
    method,
    url,
    headers,
    ...(body === undefined ? {} : { payload: body as object }),
  });
  expect(reported).toEqual([]);
  return { status: response.statusCode, headers: response.headers, body: response.json() };
}

const set = (field: string, value: unknown) => ({ field, op: 'set', value });
const change = (id: string, ...operations: object[]) =>
  send('POST', `/v1/entities/cart/${id}/changes`, { body: { operations } });

describe('an entity over HTTP', () => {
  it('is changed, read, patched and deleted', async () => {
    const changed = await change('a', set('coupon', 'TEN'), {
      field: 'lines',
      op: 'at',
      key: 'sku',
      then: { op: 'increment', by: 2 },
    });
    expect(changed.status).toBe(200);
    expect(changed.body).toMatchObject({
      type: 'cart',
      id: 'a',
      replayed: false,
      region: 'us',
      dot: expect.stringMatching(/^us~1:\d:\d+$/),
    });
    expect(changed.headers.etag).toBe(`"${changed.body.version}"`);
    expect(changed.headers['atoll-session']).toBe(changed.body.session);
    expect(changed.headers['atoll-region']).toBe('us');

    const read = await send('GET', '/v1/entities/cart/a');
    expect(read.body).toMatchObject({
      value: { coupon: 'TEN', lines: { sku: 2 }, views: 0, best: null, state: 'open' },
      conflicts: [],
      quarantined: false,
    });
    expect(read.headers.etag).toMatch(new RegExp(`^"${changed.body.version}\\.[\\da-f]{16}"$`));
    expect(read.headers['atoll-staleness-ms']).toBeUndefined();

    const patched = await send('PATCH', '/v1/entities/cart/a', { body: { coupon: 'SIX' } });
    expect(patched.status).toBe(200);
    expect((await send('GET', '/v1/entities/cart/a')).body.value).toMatchObject({
      coupon: 'SIX',
      lines: { sku: 2 },
    });

    expect((await send('DELETE', '/v1/entities/cart/a')).status).toBe(200);
    const deleted = await send('GET', '/v1/entities/cart/a');
    expect(deleted.status).toBe(404);
    expect(deleted.body).toMatchObject({ code: 'not_found', retryable: false, region: 'us', errors: [] });
    expect(Object.keys(deleted.body.seen)).toEqual(['us~1']);
    expect(deleted.headers['content-type']).toMatch(/^application\/problem\+json/);
  });

  it('is not found and has an empty version if it was never written', async () => {
    const { status, body, headers } = await send('GET', '/v1/entities/cart/never');
    expect(status).toBe(404);
    expect(body).toMatchObject({
      code: 'not_found',
      seen: {},
      version: '-',
      requestId: headers['atoll-request-id'],
    });
    expect(headers.etag).toBe('"-"');
  });

  it('can have any character in its id', async () => {
    const id = 'a/b ü😀%?#';
    const url = `/v1/entities/cart/${encodeURIComponent(id)}`;
    expect((await send('PATCH', url, { body: { coupon: 'X' } })).status).toBe(200);
    expect((await send('GET', url)).body.id).toBe(id);
  });

  it('is written only if If-Match has its version', async () => {
    const created = await send('PATCH', '/v1/entities/cart/match', {
      body: { coupon: 'A' },
      headers: { 'if-match': '"-"' },
    });
    expect(created.status).toBe(200);
    const rejected = await send('PATCH', '/v1/entities/cart/match', {
      body: { coupon: 'B' },
      headers: { 'if-match': '"-"' },
    });
    expect(rejected.status).toBe(412);
    expect(rejected.body.code).toBe('precondition_failed');
    const { etag } = created.headers;
    const matching = await send('PATCH', '/v1/entities/cart/match', {
      body: { coupon: 'B' },
      headers: { 'if-match': String(etag) },
    });
    expect(matching.status).toBe(200);
  });

  it('is written if one of the versions in If-Match is its own', async () => {
    const write = (coupon: string, ...tags: readonly string[]) =>
      send('PATCH', '/v1/entities/cart/list', { body: { coupon }, headers: { 'if-match': tags.join(', ') } });
    const first = String((await write('A', '"-"')).headers.etag);
    const second = await write('B', '"-"', `W/${first}`);
    expect(second.status).toBe(200);
    expect((await write('C', '"-"', first)).status).toBe(412);
    expect((await write('C', first, 'no-version')).status).toBe(400);
  });

  it('is created only once with If-None-Match: *, and changed only if it exists with If-Match: *', async () => {
    const write = async (method: 'PATCH' | 'DELETE', headers: Readonly<Record<string, string>>) => {
      const body = method === 'PATCH' ? { coupon: 'A' } : undefined;
      return (await send(method, '/v1/entities/cart/new', { headers, ...(body && { body }) })).status;
    };
    const [create, change] = [{ 'if-none-match': '*' }, { 'if-match': '*' }];
    expect(await write('PATCH', change)).toBe(412);
    expect(await write('PATCH', create)).toBe(200);
    expect(await write('PATCH', create)).toBe(412);
    expect(await write('PATCH', change)).toBe(200);
    expect(await write('DELETE', change)).toBe(200);
    expect(await write('PATCH', change)).toBe(412);
    expect(await write('PATCH', create)).toBe(200);
  });

  it('is not sent again to a client that names the ETag of its read in If-None-Match', async () => {
    await send('PATCH', '/v1/entities/cart/cached', { body: { coupon: 'A' } });
    const { headers } = await send('GET', '/v1/entities/cart/cached');
    const { app } = apiServers.at('us');
    const read = (etag: string) =>
      app.inject({ method: 'GET', url: '/v1/entities/cart/cached', headers: { 'if-none-match': etag } });
    for (const etag of [
      String(headers.etag),
      `"-", W/${headers.etag}`,
      String(headers.etag).replace(/"$/, '-gzip"'),
    ]) {
      const { statusCode, body, headers: sent } = await read(etag);
      expect([statusCode, body, sent.etag]).toEqual([304, '', headers.etag]);
    }
    expect((await read('"-"')).statusCode).toBe(200);
  });

  it('gets errors that say what exists instead, or what is missing', async () => {
    const detailOf = async (...request: Parameters<typeof send>) =>
      String((await send(...request)).body.detail);
    expect(await detailOf('GET', '/v1/entities/carts/a')).toMatch(/The types are .*\bcart\b/);
    expect((await change('a', set('cupon', 'A'))).body.detail).toMatch(/Its fields are .*\bcoupon\b/);
    expect(await detailOf('PATCH', '/v1/entities/cart/a', { body: { cupon: 'A' } })).toMatch(
      /Its fields are/,
    );
    expect(await detailOf('POST', '/v1/entities/cart/a/changes', { body: {} })).toBe(
      '/operations: Missing; expected array.',
    );
    const withoutData = { operations: [], event: { name: 'Emptied' } };
    expect(await detailOf('POST', '/v1/entities/cart/a/changes', { body: withoutData })).toBe(
      '/event/data: Missing; expected a value.',
    );
    const values = { operations: [{ coupon: 'A' }] };
    expect(await detailOf('POST', '/v1/entities/cart/a/changes', { body: values })).toMatch(
      /^\/operations\/0\/field: .*\{ field: 'title', op: 'set', value: /,
    );
    expect(await detailOf('PATCH', '/v1/cart/a', { body: {} })).toMatch(/^There is no PATCH .*\/docs/);
    expect(await detailOf('GET', '/v1/entities/')).toMatch(/^There is no GET .*\/docs/);
  });

  it('names the field of a wrong value, and says how much of a bounded counter is left here and everywhere', async () => {
    const wrong = await change('wrong', { field: 'state', op: 'enable' }, set('coupon', 5));
    expect(wrong.body.detail).toMatch(/^Field 'state': ordered-status has no operation 'enable'/);
    const number = await change('wrong', set('coupon', 5));
    expect(number.body.detail).toMatch(/^Field 'coupon': .*expected string, received number/);

    const units = (op: string, by: number, options: SendOptions) =>
      send('POST', '/v1/entities/stock/left/changes', {
        ...options,
        body: { operations: [{ field: 'units', op, by }] },
      });
    // Of several units, eu would send a share at any moment.
    await units('increment', 1, { region: 'eu', headers: { 'atoll-acks': 'all' } });
    await send('GET', '/v1/entities/stock/left');
    apiServers.cut();
    const spent = await units('spend', 1, { headers: { 'atoll-max-wait': '200' } });
    apiServers.heal();
    expect(spent.body).toMatchObject({
      code: 'insufficient_escrow',
      availableHere: 0,
      availableEverywhere: 1,
    });
  });

  it("cannot have the id '.' or '..', which URLs drop", async () => {
    const operations = [set('coupon', 'A')];
    for (const id of ['.', '..']) {
      const changes = [{ type: 'cart', id, operations }];
      const batch = await send('POST', '/v1/batch', { body: { changes } });
      expect([batch.status, batch.body.code]).toEqual([400, 'invalid_request']);
      const read = await send('POST', '/v1/entities/cart/get', { body: { ids: [id] } });
      expect(read.body.errors[0]).toMatchObject({ path: '/ids/0', detail: expect.stringContaining('URLs') });
    }
  });

  it('is in a list that waits for the session that wrote it', async () => {
    const written = await send('PATCH', '/v1/entities/stock/listed', { region: 'eu', body: { name: 'A' } });
    const headers = { 'atoll-session': String(written.headers['atoll-session']) };
    const { status, body } = await send('GET', '/v1/entities/stock', { headers });
    expect(status).toBe(200);
    expect(body.entities).toContainEqual(expect.objectContaining({ id: 'listed' }));
    expect(body.session).toBe(headers['atoll-session']);
  });

  it('is written once per mutation id, and a retry returns the first result', async () => {
    const headers = { 'idempotency-key': 'us.0199a000-0000-7000-8000-000000000001' };
    const fresh = { 'idempotency-key': `key-${Date.now()}` };
    const body = { operations: [{ field: 'views', op: 'increment', by: 1 }] };
    const first = await send('POST', '/v1/entities/cart/once/changes', { body, headers: fresh });
    const again = await send('POST', '/v1/entities/cart/once/changes', { body, headers: fresh });
    expect(again.body).toMatchObject({ dot: first.body.dot, version: first.body.version, replayed: true });
    const other = await send('POST', '/v1/entities/cart/once/changes', {
      body: { operations: [{ field: 'views', op: 'increment', by: 2 }] },
      headers: fresh,
    });
    expect(other.body.code).toBe('mutation_reused');
    const old = await send('POST', '/v1/entities/cart/once/changes', { body, headers });
    expect(old.body.code).toBe('mutation_expired');
    const write = await send('GET', `/v1/writes/${fresh['idempotency-key']}`);
    expect(write.body).toMatchObject({
      type: 'cart',
      id: 'once',
      attempts: [{ dot: first.body.dot, region: 'us' }],
    });
    expect(write.body.state).not.toBe('superseded');
    expect((await send('GET', '/v1/writes/unknown')).body.code).toBe('write_not_found');
  });

  it('reports a write as superseded after another write', async () => {
    const headers = { 'idempotency-key': `key-${Date.now()}` };
    await send('PATCH', '/v1/entities/cart/lost', { body: { coupon: 'A' }, headers });
    const stateOf = async (): Promise<unknown> =>
      (await send('GET', `/v1/writes/${headers['idempotency-key']}`)).body.state;
    expect(await stateOf()).not.toBe('superseded');
    await send('PATCH', '/v1/entities/cart/lost', { body: { coupon: 'B' } });
    expect(await stateOf()).toBe('superseded');
  });

  it('is listed in pages, and read together with others', async () => {
    for (const id of ['l-3', 'l-1', 'l-2']) {
      await send('PATCH', `/v1/entities/record/${id}`, { body: { value: id } });
    }
    const first = await send('GET', '/v1/entities/record?limit=2');
    expect(first.body.entities.map((one: { id: string }) => one.id)).toEqual(['l-1', 'l-2']);
    const second = await send('GET', `/v1/entities/record?limit=2&after=${first.body.next}`);
    expect(second.body.entities.map((one: { id: string }) => one.id)).toEqual(['l-3']);
    expect(second.body.next).toBeNull();
    const many = await send('POST', '/v1/entities/record/get', { body: { ids: ['l-3', 'none', 'l-1'] } });
    expect(many.body.entities.map((one: { value: unknown }) => one.value)).toEqual([
      { value: 'l-3' },
      null,
      { value: 'l-1' },
    ]);
  });

  it('has a history of its events', async () => {
    await change('h', set('coupon', 'A'));
    await change('h', set('coupon', 'B'), set('slot', 'noon'));
    const { body } = await send('GET', '/v1/entities/cart/h/history?limit=2');
    expect(body.entries).toHaveLength(2);
    expect(body.entries[0]).toMatchObject({
      origin: 'us',
      kind: 'update',
      state: 'applied',
      caller: 'local',
      changes: [
        { field: 'coupon', change: { value: 'B' } },
        { field: 'slot', change: { value: 'noon' } },
      ],
    });
    expect((await send('GET', `/v1/entities/cart/h/history?after=${body.next}`)).body).toMatchObject({
      entries: [],
      next: null,
    });
    expect((await send('GET', '/v1/entities/cart/h/history?after=x')).body).toMatchObject({
      code: 'invalid_request',
      errors: [{ path: '/query/after' }],
    });
  });

  it('is visible in another region with the session token of its write', async () => {
    const written = await change('s', set('coupon', 'A'));
    const headers = { 'atoll-session': String(written.headers['atoll-session']) };
    const read = await send('GET', '/v1/entities/cart/s', { region: 'eu', headers });
    expect(read.body.value.coupon).toBe('A');
    expect(read.body.region).toBe('eu');
    const forged = await send('GET', '/v1/entities/cart/s', { headers: { 'atoll-session': 'nonsense' } });
    expect(forged.body.code).toBe('invalid_session');
  });

  it('adds the dependencies of its writer to the session token of a causal read', async () => {
    apiServers.cut();
    const post = await change('post', set('coupon', 'A'));
    const after = (session: string, level: string) => ({
      'atoll-session': session,
      'atoll-consistency': level,
      'atoll-max-wait': '100',
    });
    const reply = await send('POST', '/v1/entities/cart/reply/changes', {
      body: { operations: [set('coupon', 'B')] },
      headers: { 'atoll-session': post.body.session, 'atoll-consistency': 'causal' },
    });
    expect(reply.status).toBe(200);
    const inUs = async (level: string): Promise<string> =>
      (await send('GET', '/v1/entities/cart/reply', { headers: { 'atoll-consistency': level } })).body
        .session;
    const inEu = async (session: string) =>
      (await send('GET', '/v1/entities/cart/post', { region: 'eu', headers: after(session, 'causal') })).body;
    expect(await inEu(await inUs('causal'))).toMatchObject({ code: 'not_caught_up', retryable: true });
    apiServers.heal();
    const there = {
      region: 'eu',
      headers: { ...after(await inUs('causal'), 'causal'), 'atoll-max-wait': '9000' },
    };
    expect((await send('GET', '/v1/entities/cart/post', there)).body.value.coupon).toBe('A');
  });

  it('carries its dependencies if it is changed at level causal in a batch', async () => {
    apiServers.cut();
    const first = await change('b-post', set('coupon', 'A'));
    const changes = ['b-1', 'b-2'].map((id) => ({ type: 'cart', id, operations: [set('coupon', 'B')] }));
    const headers = { 'atoll-session': first.body.session, 'atoll-consistency': 'causal' };
    await send('POST', '/v1/batch', { body: { changes }, headers });
    const causal = { 'atoll-consistency': 'causal' };
    const read = await send('POST', '/v1/entities/cart/get', {
      body: { ids: ['b-1', 'b-2'] },
      headers: causal,
    });
    const inEu = await send('GET', '/v1/entities/cart/b-post', {
      region: 'eu',
      headers: { ...causal, 'atoll-session': read.body.session, 'atoll-max-wait': '50' },
    });
    expect(inEu.body.code).toBe('not_caught_up');
    apiServers.heal();
  });
});

describe('a batch over HTTP', () => {
  it('has one outcome per change, in order, and is not atomic', async () => {
    const changes = [
      { type: 'cart', id: 'b-1', operations: [set('coupon', 'A')], mutationId: 'batch-1' },
      { type: 'cart', id: 'b-1', operations: [set('coupon', 'far too long')] },
      { type: 'nothing', id: 'x', operations: [set('a', 1)] },
      { type: 'cart', id: 'b-1', operations: [set('coupon', 'B')] },
      { type: 'cart', id: 'b-2', kind: 'delete' },
      { type: 'cart', id: 'b-3', operations: [] },
      { type: 'cart', id: 'b-4', operations: [set('coupon', 'A')], observed: '?' },
    ];
    const { status, body } = await send('POST', '/v1/batch', { body: { changes } });
    expect(status).toBe(200);
    expect(
      body.outcomes.map((one: { ok: boolean; error?: { code: string } }) => one.error?.code ?? one.ok),
    ).toEqual([true, 'invalid_value', 'unknown_type', true, true, 'invalid_request', 'invalid_request']);
    expect(body.outcomes[0].write.mutationId).toBe('batch-1');
    expect(body.outcomes[1].error.errors).toMatchObject([
      { path: '/changes/1/operations/0/value', code: 'invalid_value' },
    ]);
    expect(body.outcomes[6].error.errors).toMatchObject([{ path: '/changes/6/observed' }]);
    expect((await send('GET', '/v1/entities/cart/b-1')).body.value.coupon).toBe('B');
    const headers = { 'idempotency-key': 'one-for-all' };
    expect(
      (await send('POST', '/v1/batch', { body: { changes: changes.slice(0, 1) }, headers })).body.code,
    ).toBe('invalid_request');
  });

  it('takes the conditions of a single change', async () => {
    const write = async (condition: object) => {
      const changes = [{ type: 'cart', id: 'b-new', operations: [set('coupon', 'A')], ...condition }];
      const [outcome] = (await send('POST', '/v1/batch', { body: { changes } })).body.outcomes;
      return outcome.ok ? outcome.write.changed : outcome.error.code;
    };
    expect(await write({ ifMatch: '*' })).toBe('precondition_failed');
    expect(await write({ ifNoneMatch: '*' })).toBe(true);
    expect(await write({ ifNoneMatch: '*' })).toBe('precondition_failed');
    expect(await write({ ifMatch: '*' })).toBe(false);
    expect(await write({ ifMatch: '*', ifNoneMatch: '*' })).toBe('invalid_request');
  });

  it('returns one session token that covers all its changes', async () => {
    apiServers.cut();
    const ids = ['b-5', 'b-6'];
    const changes = ids.map((id) => ({ type: 'cart', id, operations: [set('coupon', 'A')] }));
    const { body } = await send('POST', '/v1/batch', { body: { changes } });
    expect(body.outcomes.map((one: { write: { session: string } }) => one.write.session)).toEqual(
      ids.map(() => body.session),
    );
    const inEu = (id: string, maxWait: string) => {
      const headers = { 'atoll-session': body.session, 'atoll-max-wait': maxWait };
      return send('GET', `/v1/entities/cart/${id}`, { region: 'eu', headers });
    };
    for (const id of ids) expect((await inEu(id, '50')).body.code).toBe('not_caught_up');
    apiServers.heal();
    for (const id of ids) expect((await inEu(id, '8000')).body.value.coupon).toBe('A');
  });
});

describe('an entity that is deleted in one region and edited in another', () => {
  it('returns with the edit, and names the conflict, which shows what the delete removed', async () => {
    await change('d', set('coupon', 'TEN'));
    const barrier = await send('POST', '/v1/barriers');
    await send('GET', `/v1/barriers/${barrier.body.token}`, {
      region: 'eu',
      headers: { 'atoll-max-wait': '8000' },
    });
    apiServers.cut();
    await send('DELETE', '/v1/entities/cart/d');
    await send('PATCH', '/v1/entities/cart/d', { region: 'eu', body: { slot: 'noon' } });
    apiServers.heal();
    const after = await send('POST', '/v1/barriers', { region: 'eu' });
    await send('GET', `/v1/barriers/${after.body.token}`, { headers: { 'atoll-max-wait': '8000' } });

    const { body: remnant } = await send('GET', '/v1/entities/cart/d');
    expect(remnant).toMatchObject({
      value: { coupon: null, slot: 'noon' },
      conflicts: [{ field: '*', path: [] }],
    });
    const [conflict] = (await send('GET', '/v1/conflicts?type=cart&id=d')).body.conflicts;
    expect(conflict).toMatchObject({ field: '*', metBy: null, removed: { coupon: 'TEN', slot: null } });
    const restored = await send('POST', '/v1/entities/cart/d/changes', {
      body: { operations: [set('coupon', conflict.removed.coupon)], observed: conflict.version },
    });
    expect(restored.status).toBe(200);
    expect((await send('GET', '/v1/entities/cart/d')).body).toMatchObject({
      value: { coupon: 'TEN', slot: 'noon' },
      conflicts: [],
    });
  });
});

describe('open conflicts', () => {
  it('are counted by field, with who decides them, and can be listed by both', async () => {
    apiServers.cut();
    for (const region of ['us', 'eu'] as const) {
      await send('PATCH', '/v1/entities/cart/open-1', { region, body: { coupon: region, slot: region } });
      await send('PATCH', '/v1/entities/cart/open-2', { region, body: { coupon: region } });
    }
    apiServers.heal();
    const barrier = await send('POST', '/v1/barriers', { region: 'eu' });
    await send('GET', `/v1/barriers/${barrier.body.token}`, { headers: { 'atoll-max-wait': '8000' } });

    const { body: summary } = await send('GET', '/v1/conflicts/summary');
    const ofCart = (summary.fields as readonly { type: string; field: string }[]).filter(
      ({ type }) => type === 'cart',
    );
    expect(ofCart.find(({ field }) => field === 'slot')).toMatchObject({ decision: 'user' });
    expect(ofCart.find(({ field }) => field === 'coupon')).toMatchObject({
      decision: 'rule',
      conflicts: expect.any(Number),
      entities: expect.any(Number),
    });

    const list = async (filter: string) => {
      const { status, body } = await send('GET', `/v1/conflicts?${filter}`);
      expect(status).toBe(200);
      return (body.conflicts as readonly { entityId: string; field: string }[])
        .filter(({ entityId }) => entityId.startsWith('open-'))
        .map(({ entityId, field }) => `${entityId} ${field}`)
        .toSorted();
    };
    expect(await list('decision=user')).toEqual(['open-1 slot']);
    expect(await list('decision=rule')).toEqual(['open-1 coupon', 'open-2 coupon']);
    expect(await list('type=cart&field=coupon')).toEqual(['open-1 coupon', 'open-2 coupon']);
    expect(await list('type=cart&field=coupon&decision=user')).toEqual([]);
    expect(await list('type=cart&id=open-1&decision=user')).toEqual(['open-1 slot']);
    const { version } = (await send('GET', '/v1/entities/cart/open-1')).body;
    const body = { operations: [set('slot', 'noon')], observed: version };
    expect((await send('POST', '/v1/entities/cart/open-1/changes', { body })).status).toBe(200);
    expect(await list('decision=user')).toEqual([]);
  });

  it.each([
    ['field=coupon', '/query/field'],
    ['state=all', '/query/state'],
    ['decision=nobody', '/query/decision'],
  ])('rejects the filters %s', async (filter, path) => {
    const { status, body } = await send('GET', `/v1/conflicts?${filter}`);
    expect(status).toBe(400);
    expect(body).toMatchObject({ code: 'invalid_request', errors: [{ path }] });
  });

  it('rejects a field that the type does not have', async () => {
    const { status, body } = await send('GET', '/v1/conflicts?type=cart&field=none');
    expect([status, body.code]).toEqual([422, 'unknown_field']);
  });
});

describe('a list that is read in pages while new entries are written', () => {
  /** Reads all pages, with a write before each further one. */
  async function readPages(
    url: string,
    nameOf: (entry: Readonly<Record<string, string>>) => string | undefined,
    write: () => Promise<unknown>,
  ): Promise<readonly (string | undefined)[]> {
    const read: (string | undefined)[] = [];
    for (let after = ''; ;) {
      const { status, body } = await send('GET', `${url}limit=2${after}`);
      expect(status).toBe(200);
      read.push(...(body.entries ?? body.entities ?? body.conflicts).map(nameOf));
      if (body.next === null) return read;
      after = `&after=${encodeURIComponent(body.next)}`;
      if (read.length < 6) await write();
    }
  }

  it('has each event of a history once', async () => {
    const dots: string[] = [];
    for (const value of ['1', '2', '3', '4', '5'])
      dots.unshift((await change('paged', set('coupon', value))).body.dot);
    const read = await readPages(
      '/v1/entities/cart/paged/history?',
      ({ dot }) => dot,
      () => change('paged', set('coupon', 'new')),
    );
    expect(read).toEqual(dots);
  });

  it('has each entity and each conflict once', async () => {
    const ids = ['p-1', 'p-3', 'p-5', 'p-7', 'p-9'];
    apiServers.cut();
    for (const id of ids)
      for (const region of ['us', 'eu'])
        await send('PATCH', `/v1/entities/cart/${id}`, { region, body: { coupon: region } });
    apiServers.heal();
    const barrier = await send('POST', '/v1/barriers', { region: 'eu' });
    await send('GET', `/v1/barriers/${barrier.body.token}`, { headers: { 'atoll-max-wait': '8000' } });
    let more = 0;
    const write = () => change(`p-${(more += 2)}`, set('coupon', 'new'));
    const entities = await readPages('/v1/entities/cart?', ({ id }) => id, write);
    expect(new Set(entities).size).toBe(entities.length);
    expect(entities).toEqual(expect.arrayContaining(ids));
    const conflicts = await readPages(
      '/v1/conflicts?type=cart&',
      ({ entityId, field }) => `${entityId} ${field}`,
      write,
    );
    expect(new Set(conflicts).size).toBe(conflicts.length);
    expect(conflicts.length).toBeGreaterThanOrEqual(ids.length);
  });
});

describe('a position in a list', () => {
  /** Reads all pages, each in the next region, as behind a load balancer. */
  const readEverywhere = async (url: string) => {
    const names: (string | undefined)[] = [];
    for (let [at, after] = [0, '']; ; at += 1) {
      const region = (['us', 'eu'] as const)[at % 2]!;
      const { status, body } = await send('GET', `${url}limit=2${after}`, { region });
      if (status !== 200) return { status, body };
      const entries = (body.entries ?? body.entities ?? body.conflicts) as readonly {
        id?: string;
        entityId?: string;
      }[];
      names.push(...entries.map(({ id, entityId }) => id ?? entityId));
      if (body.next === null) return names;
      after = `&after=${encodeURIComponent(body.next)}`;
    }
  };

  it('means the same in every region, or is rejected with the region that it belongs to', async () => {
    apiServers.cut();
    for (const id of ['q-1', 'q-2', 'q-3'])
      for (const region of ['us', 'eu'] as const)
        await send('PATCH', `/v1/entities/record/${id}`, { region, body: { value: region } });
    for (const value of [1, 2, 3]) await send('PATCH', '/v1/entities/record/q-1', { body: { value } });
    apiServers.heal();
    const barriers = await Promise.all(
      (['us', 'eu'] as const).map(
        async (region) => (await send('POST', '/v1/barriers', { region })).body.token,
      ),
    );
    for (const region of ['us', 'eu'] as const)
      for (const token of barriers) await send('GET', `/v1/barriers/${token}`, { region });

    expect(await readEverywhere('/v1/entities/record?')).toEqual(
      expect.arrayContaining(['q-1', 'q-2', 'q-3']),
    );
    expect(await readEverywhere('/v1/conflicts?type=record&')).toEqual(['q-1', 'q-2', 'q-3']);
    expect(await readEverywhere('/v1/entities/record/q-1/history?')).toMatchObject({
      status: 421,
      body: { code: 'page_of_other_region', regions: ['us'], errors: [{ path: '/query/after' }] },
    });
    for (const url of ['/v1/entities/record/q-1/history', '/v1/conflicts'])
      for (const after of ['7', 'us.', 'us.x', '.7'])
        expect((await send('GET', `${url}?after=${after}`)).body).toMatchObject({
          code: 'invalid_request',
          errors: [{ path: '/query/after' }],
        });
  });
});

describe('an operation that only takes something away', () => {
  it('is stored and answered, and creates neither an entity nor a key', async () => {
    const removal = { field: 'lines', op: 'remove', key: 'sku' };
    const written = await change('removed', removal);
    expect(written).toMatchObject({ status: 200, body: { id: 'removed', replayed: false } });
    expect(written.body).not.toHaveProperty('value');
    expect(await send('GET', '/v1/entities/cart/removed')).toMatchObject({
      status: 404,
      body: { code: 'not_found', seen: { 'us~1': expect.any(Number) } },
    });
    const { body } = await send('GET', '/v1/entities/cart/removed/history');
    expect(body.entries).toMatchObject([{ dot: written.body.dot, state: 'applied' }]);

    await change('removed', set('coupon', 'TEN'));
    await send('DELETE', '/v1/entities/cart/removed');
    expect((await change('removed', removal)).status).toBe(200);
    expect((await send('GET', '/v1/entities/cart/removed')).status).toBe(404);
  });
});

describe('the version in the answer to a write', () => {
  it('is not accepted as observed if it covers a value that its client has not read', async () => {
    apiServers.cut();
    await send('PATCH', '/v1/entities/cart/unread', { body: { slot: 'noon' } });
    await send('PATCH', '/v1/entities/cart/unread', { region: 'eu', body: { slot: 'one' } });
    apiServers.heal();
    const read = () => send('GET', '/v1/entities/cart/unread');
    await vi.waitFor(async () => expect((await read()).body.value.slot).toHaveProperty('siblings'), 10_000);
    const change = (operations: readonly object[], more: object = {}, headers = {}) =>
      send('POST', '/v1/entities/cart/unread/changes', { body: { operations, ...more }, headers });

    const before = (await read()).body.version;
    const blind = await change([set('coupon', 'A')], {}, { 'idempotency-key': 'us.unread' });
    expect(blind.body.version).not.toBe((await read()).body.version);
    const again = await change([set('coupon', 'A')], {}, { 'idempotency-key': 'us.unread' });
    expect(again.body).toMatchObject({ replayed: true, version: blind.body.version });
    const rejected = await change([set('slot', 'two')], { observed: blind.body.version });
    expect([rejected.status, rejected.body.code]).toEqual([428, 'observed_required']);
    expect((await read()).body.value.slot).toEqual({ siblings: ['noon', 'one'] });
    // The entity is as this client left it, so it may change other fields.
    const ifMatch = await change([set('coupon', 'B')], {}, { 'if-match': String(blind.headers.etag) });
    expect(ifMatch.status).toBe(200);

    const decided = await change([set('slot', 'two')], { observed: before });
    expect(decided.status).toBe(200);
    const next = await change([set('slot', 'three')], { observed: decided.body.version });
    expect(next.status).toBe(200);
    expect((await read()).body).toMatchObject({ value: { slot: 'three' }, version: next.body.version });
  });
});

describe('a conflict over HTTP', () => {
  it('says which change was kept, and who made each, when and why', async () => {
    apiServers.cut();
    const write = async (region: 'us' | 'eu', value: string) => {
      const body = { operations: [set('coupon', value)], note: `because of ${value}` };
      expect((await send('POST', '/v1/entities/cart/kept/changes', { region, body })).status).toBe(200);
    };
    await write('us', 'first');
    await nextMillisecond();
    await write('eu', 'second');
    apiServers.heal();
    const conflict = await vi.waitFor(async () => {
      const [found] = (await send('GET', '/v1/conflicts?type=cart&id=kept')).body.conflicts;
      expect(found).toBeDefined();
      return found;
    }, 10_000);
    const shown = (await send('GET', '/v1/entities/cart/kept')).body.value.coupon;
    expect(shown).toBe('second');
    const side = (region: string, value: string) => ({
      region,
      caller: 'local',
      note: `because of ${value}`,
      kept: value === shown,
      time: { wallMillis: expect.any(Number), counter: expect.any(Number) },
      kind: 'update',
      changes: [{ field: 'coupon', change: { value } }],
    });
    expect(conflict).toMatchObject({ sides: [side('eu', 'second'), side('us', 'first')] });
  });

  it('is listed, requires an observed version, and is past after the next write', async () => {
    apiServers.cut();
    await send('PATCH', '/v1/entities/cart/c', { body: { slot: 'noon' } });
    await send('PATCH', '/v1/entities/cart/c', { region: 'eu', body: { slot: 'one' } });
    apiServers.heal();
    const barrier = await send('POST', '/v1/barriers', { region: 'eu' });
    const reached = await send('GET', `/v1/barriers/${barrier.body.token}`, {
      headers: { 'atoll-max-wait': '8000' },
    });
    expect(reached.body).toMatchObject({ reached: true, missing: [] });

    const read = await send('GET', '/v1/entities/cart/c');
    expect(read.body.value.slot).toEqual({ siblings: ['noon', 'one'] });
    const { body: listed } = await send('GET', '/v1/conflicts?type=cart&id=c');
    expect(listed.conflicts).toMatchObject([
      {
        type: 'cart',
        entityId: 'c',
        field: 'slot',
        policy: 'multi-value',
        metBy: null,
        version: read.body.version,
      },
    ]);
    expect(read.body.conflicts).toEqual([{ field: 'slot', path: [] }]);

    const blind = await send('PATCH', '/v1/entities/cart/c', { body: { slot: 'two' } });
    expect(blind).toMatchObject({
      status: 428,
      body: { code: 'observed_required', errors: [{ path: '/slot' }] },
    });

    const resolved = await send('POST', '/v1/entities/cart/c/changes', {
      body: { operations: [set('slot', 'one')], observed: String(read.headers.etag) },
    });
    expect(resolved.status).toBe(200);
    expect((await send('GET', '/v1/entities/cart/c')).body).toMatchObject({
      value: { slot: 'one' },
      conflicts: [],
    });
    const [open] = listed.conflicts;
    expect((await send('GET', '/v1/conflicts?type=cart&id=c&state=past')).body.conflicts).toEqual([
      { ...open, metBy: resolved.body.dot, version: null },
    ]);
    expect((await send('GET', '/v1/entities/cart/c/history')).body.entries[0]).toMatchObject({
      met: [{ field: 'slot', path: [], kept: [open.sides[0].dot, open.sides[1].dot], lost: [] }],
      metOmitted: 0,
      lost: false,
    });
    expect((await send('GET', '/v1/barriers/none')).body.code).toBe('barrier_not_found');
  });
});
