import { randomUUID } from 'node:crypto';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { callHttp, newMutationId, NoResponse, type Session } from '@atoll/client';
import { sessionContextOf } from '@atoll/client/internal';
import { counter, defineAtoll, entity } from '@atoll/schema';
import { useTwoRegions } from './two-regions.js';

const schema = defineAtoll({
  entities: {
    cart: entity({ fields: { views: counter() } }),
    secret: entity({ fields: { views: counter() } }),
  },
});
const { servers, client, regionOf } = useTwoRegions(schema, [
  { name: 'shop', token: 's'.repeat(32), role: 'write', types: { cart: 'write' } },
]);
const steady = { connectMillis: 60_000, timeoutMillis: 60_000 };
const view = { views: { increment: 1 } };
const newIds = (length: number) => Array.from({ length }, () => randomUUID());
const writeAll = (session: Session<typeof schema>, ids: readonly string[]) =>
  Promise.all(ids.map((id) => session.cart.update(id, view)));

/** The regions are separated, because tokens omit the writes that all regions have. */
function newSession() {
  servers.cut();
  const atoll = client('us', steady);
  const [us, eu] = [regionOf(atoll, 'us'), regionOf(atoll, 'eu')];
  const { readMany } = us;
  const joins = { us: vi.spyOn(us, 'readMany'), eu: vi.spyOn(eu, 'readMany') };
  return { atoll, session: atoll.session(), us, readMany, joins };
}

describe('the token of a session', () => {
  it.each([30, 300])(
    'is short after %i parallel writes, and a region without them is behind',
    async (count) => {
      const { session, joins } = newSession();
      await writeAll(session, newIds(count));
      expect(session.token?.length).toBeLessThanOrEqual(2_048);
      expect(joins.us.mock.calls.length).toBeLessThanOrEqual(count / 10);
      const elsewhere = client('eu', steady).session({ token: session.token });
      expect(await elsewhere.cart.read('any', { maxWaitMillis: 0 })).toMatchObject({ syncing: true });
    },
  );

  it('is short after parallel reads', async () => {
    const { atoll, session } = newSession();
    const ids = newIds(40);
    await writeAll(atoll.session(), ids);
    await Promise.all(ids.map((id) => session.cart.read(id)));
    expect(session.token?.length).toBeLessThanOrEqual(2_048);
  });

  it('is short when a call for a forbidden type fails while another call still runs', async () => {
    const { session, us } = newSession();
    const held = Promise.withResolvers<void>();
    const { read } = us;
    us.read = (...args) => held.promise.then(() => read(...args));
    const slow = session.cart.read('slow');
    const { change } = us;
    const writes = writeAll(session, newIds(30));
    us.change = (...args) => writes.then(() => change(...args));
    await expect(session.secret.update('1', view)).rejects.toMatchObject({ code: 'permission_denied' });
    expect(session.token?.length).toBeLessThanOrEqual(2_048);
    held.resolve();
    await slow;
  });

  it('is joined by another region if the nearest does not respond', async () => {
    const { session, joins } = newSession();
    joins.us.mockReturnValue(new Promise(() => {}));
    await writeAll(session, newIds(30));
    expect(session.token?.length).toBeLessThanOrEqual(2_048);
  });

  it('keeps all its parts if no region responds', async () => {
    const { session, joins } = newSession();
    joins.us.mockReturnValue(new Promise(() => {}));
    joins.eu.mockRejectedValue(new NoResponse('down', false));
    await writeAll(session, newIds(30));
    expect(session.token?.split(',')).toHaveLength(30);
    expect([joins.us.mock.calls.length, joins.eu.mock.calls.length]).toEqual([2, 2]);
  });

  it('keeps a token that arrives during the join', async () => {
    const { session, joins, readMany } = newSession();
    let late = '';
    joins.us.mockImplementationOnce(async (...args) => {
      const other = client('us', steady).session();
      await other.cart.update('late', view);
      session.addToken((late = other.token ?? ''));
      return readMany(...args);
    });
    joins.eu.mockReturnValue(new Promise(() => {}));
    await writeAll(session, newIds(30));
    expect(session.token?.split(',')).toContain(late);
  });

  it('joins the parts that are set aside, and keeps them aside', async () => {
    const { session } = newSession();
    const writers = newIds(30).map((id) => ({ id, writer: client('eu', steady).session() }));
    await Promise.all(writers.map(({ id, writer }) => writer.cart.update(id, view)));
    const { tokens } = sessionContextOf(session);
    tokens.setAside(writers.map(({ writer }) => writer.token).join());
    await session.cart.update('here', view);
    expect(session.token?.length).toBeLessThanOrEqual(2_048);
    expect([tokens.isIncomplete, tokens.current?.split(',').length]).toEqual([true, 1]);
  });

  it('is short after parallel calls to another service', async () => {
    const { session } = newSession();
    const atoll = client('us', steady);
    const service = createServer((_request, response) => {
      const callee = atoll.session();
      void callee.cart
        .update(randomUUID(), view)
        .then(() => response.setHeader('atoll-session', callee.token ?? '').end());
    });
    await new Promise<void>((resolve) => service.listen(0, '127.0.0.1', resolve));
    onTestFinished(() => void service.close());
    const url = `http://127.0.0.1:${(service.address() as AddressInfo).port}`;
    await Promise.all(newIds(30).map((id) => callHttp(session, id, url, { method: 'POST' })));
    expect(session.token?.length).toBeLessThanOrEqual(2_048);
  });

  it('costs no request in sequential calls, even if it is long', async () => {
    const { session, us, joins } = newSession();
    for (const id of newIds(20)) await session.cart.update(id, view);
    const { change } = us;
    us.change = async (...args) => ({ ...(await change(...args)), session: 'x'.repeat(3_000) });
    await session.cart.update('long', view);
    expect(joins.us).not.toHaveBeenCalled();
  });
});

describe('a client with a wrong date', () => {
  it.each([
    { days: 1, code: 'invalid_mutation_id' },
    { days: -2, code: 'mutation_expired' },
  ])('gets advice at $days days, and writes again afterwards', async ({ days, code }) => {
    const atoll = client('us', steady);
    const now = vi.spyOn(Date, 'now').mockReturnValue(Date.now() + days * 86_400_000);
    const key = newMutationId('us');
    now.mockRestore();
    const { cart } = atoll.session({ request: { key, user: 'ada', content: null } });
    const failure = await cart.update('dated', view).catch((error: unknown) => error);
    await atoll.session().cart.update('dated', view);
    expect(failure).toMatchObject({ code, message: expect.stringContaining('fakes Date') });
  });

  it('creates different ids while its date stands still', () => {
    const now = vi.spyOn(Date, 'now').mockReturnValue(Date.now());
    const ids = new Set(Array.from({ length: 20_000 }, () => newMutationId('us')));
    now.mockRestore();
    expect(ids.size).toBe(20_000);
  });
});
