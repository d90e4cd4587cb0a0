import { randomUUID } from 'node:crypto';
import { describe, expect, expectTypeOf, it, onTestFinished, vi } from 'vitest';
import { z } from 'zod';
import { AtollError, NoResponse, type Session, type Transaction } from '@atoll/client';
import { addWinsSet, boundedCounter, counter, defineAtoll, entity, lastWriterWins } from '@atoll/schema';
import { useTwoRegions } from './two-regions.js';

const strong = { consistency: 'strong', partitionBy: { idBefore: ':' } } as const;
const schema = defineAtoll({
  entities: {
    account: entity({
      ...strong,
      fields: { cents: counter(), tags: addWinsSet() },
      events: { Paid: z.int() },
    }),
    room: entity({
      ...strong,
      fields: { guest: lastWriterWins(z.string()) },
      publish: { fields: ['guest'] },
      indexes: { byGuest: { by: ['guest'] } },
    }),
    wallet: entity({ ...strong, fields: { cents: boundedCounter({ min: 0 }) } }),
    moved: entity({ ...strong, fields: { cents: counter() } }),
    alone: entity({ consistency: 'strong', fields: { cents: counter() } }),
    cart: entity({ fields: { views: counter() } }),
  },
});
type Hotel = typeof schema;
type Work<T = unknown> = (tx: Transaction<Hotel>) => T | Promise<T>;

const tokens = [
  { name: 'hotel', token: 'h'.repeat(32), role: 'admin' },
  { name: 'other', token: 'o'.repeat(32), role: 'write' },
  { name: 'rooms', token: 'r'.repeat(32), role: 'write', types: { room: 'write' } },
] as const;
const { servers, client, regionOf, everywhere } = useTwoRegions(schema, tokens);
const steady = { connectMillis: 60_000, timeoutMillis: 60_000 };
const level = { consistency: 'strong' } as const;
const invalid = { code: 'invalid_request', retryable: false };

class Declined extends Error {}

/** A partition of its own, and the attempts of one request. `other` is a session of another request. */
function newHotel(timeoutMillis = steady.timeoutMillis) {
  const [key, idempotencyKey] = [randomUUID(), randomUUID()];
  const atoll = client('us', { ...steady, timeoutMillis });
  const other = client('eu', steady).session();
  const request = { key: idempotencyKey, user: 'ada', content: null };
  const attempt = () => atoll.session({ request });
  return {
    key,
    atoll,
    other,
    request,
    attempt,
    a: `${key}:a`,
    b: `${key}:b`,
    /** One attempt of the request. */
    transact: <T>(work: Work<T>) => attempt().transact(key, 'book', work),
    centsOf: async (id: string) => (await other.account.read(id, level)).value?.cents,
  };
}

const pay =
  (id: string): Work<string> =>
  async (tx) => {
    if (((await tx.account.read(id)).value?.cents ?? 0) < 500) return 'not enough';
    tx.account.update(id, { cents: { increment: -500 } });
    return 'paid';
  };

describe('a retried transaction function', { timeout: 60_000 }, () => {
  it('reports the payment of its first attempt, although the money is gone now', async () => {
    const { a, other, transact, centsOf } = newHotel();
    await other.account.create(a, { cents: 500 });
    expect([await transact(pay(a)), await transact(pay(a))]).toEqual(['paid', 'paid']);
    expect(await centsOf(a)).toBe(0);
  });

  it('gets its booking in another region, although the function now rejects the overlap', async () => {
    const { key, a, other, request } = newHotel();
    await other.wallet.update(a, { cents: { increment: 900 } });
    const book = (region: 'us' | 'eu', user: string) =>
      client(region, steady)
        .session({ request: { ...request, user } })
        .transact(key, 'book', async (tx) => {
          if ((await tx.room.read(a)).value) throw new Declined();
          tx.room.create(a, { guest: user });
          tx.wallet.update(a, { cents: { spend: 400 } });
          return { id: tx.newId(), at: new Date() };
        });
    const first = await book('us', 'ada');
    expectTypeOf(first).toEqualTypeOf<{ id: string; at: string }>();
    expect(first.at).toMatch(/Z$/);
    expect(await book('eu', 'ada')).toEqual(first);
    await expect(book('eu', 'bob')).rejects.toThrow(Declined);
    expect((await other.wallet.read(a, level)).value?.cents.value).toBe(500);
  });

  it('gets the first result whatever it does now', async () => {
    const { a, b, transact, centsOf } = newHotel();
    await transact((tx) => (tx.account.create(a, { cents: 1 }), 'first'));
    const retries: Work[] = [
      () => 'nothing',
      () => Promise.reject(new Declined()),
      (tx) => tx.account.create(b, { cents: 1 }),
      (tx) => tx.account.create('elsewhere:a', { cents: 1 }),
      (tx) => tx.account.read('elsewhere:a'),
      (tx) => tx.account.update('..', { cents: { increment: 1 } }),
      (tx) => tx.entities('cart' as 'account').read(a),
      () => 'x'.repeat(3_000),
    ];
    for (const work of retries) expect(await transact(work)).toBe('first');
    expect(await centsOf(b)).toBeUndefined();
  });

  it('decides again if its first attempt has stored nothing', async () => {
    const { a, other, transact } = newHotel();
    expect(await transact(pay(a))).toBe('not enough');
    await other.account.create(a, { cents: 500 });
    expect(await transact(pay(a))).toBe('paid');
  });

  it('takes effect once if attempts race, and all get one result', async () => {
    const { key, other, transact } = newHotel();
    const ids = [1, 2, 3, 4].map((number) => `${key}:${number}`);
    const results = await Promise.all(ids.map((id) => transact((tx) => (tx.room.create(id, {}), id))));
    const rooms = await other.room.readMany(ids, level);
    expect(rooms.flatMap(({ id, value }) => (value ? id : []))).toEqual([...new Set(results)]);
  });

  it('is repeated inside a handler after an unknown outcome, without a warning', async () => {
    const { key, a, atoll, other, attempt, centsOf } = newHotel(1);
    const warn = spyOnWarnings();
    await other.account.create(a, { cents: 1_000 });
    const us = regionOf(atoll, 'us');
    const { transact } = us;
    us.transact = async (...call) => {
      us.transact = transact;
      await transact(...call);
      throw new NoResponse('the response is lost', true);
    };
    const session = attempt();
    await expect(session.transact(key, 'pay', pay(a))).rejects.toMatchObject({ retryable: true });
    expect(await session.transact(key, 'pay', pay(a))).toBe('paid');
    expect([await centsOf(a), warn.mock.calls]).toEqual([500, []]);
    expect(await session.transact(key, 'pay', pay(a))).toBe('paid');
    expect(await centsOf(a)).toBe(0);
    expect(warn.mock.calls[0]?.[0]).toContain('calls transact twice');
  });

  it.each<[string, (id: string) => Work]>([
    ['has thrown', () => () => Promise.reject(new Declined())],
    ['was rejected', (id) => (tx) => tx.room.create(id, {})],
  ])('pays once if only its first attempt has repeated a function that %s', async (_name, failing) => {
    const { key, a, other, attempt, centsOf } = newHotel();
    const warn = spyOnWarnings();
    await other.account.create(a, { cents: 1_000 });
    await other.room.create(a, {});
    const first = attempt();
    await expect(first.transact(key, 'pay', failing(a))).rejects.toThrow();
    await first.transact(key, 'pay', pay(a));
    expect(await attempt().transact(key, 'pay', pay(a))).toBe('paid');
    expect([await centsOf(a), warn.mock.calls]).toEqual([500, []]);
  });

  it('pays once after a rejection in the work of take, which the next attempt skips', async () => {
    const { key, a, other, attempt, centsOf } = newHotel();
    await other.account.create(a, { cents: 1_000 });
    await other.wallet.update(a, { cents: { increment: 1 } });
    for (const session of [attempt(), attempt()]) {
      const taking = session.take('tea', [{ type: 'wallet', id: a, field: 'cents', by: 1 }], {
        work: () => session.transact(key, 'pay', () => Promise.reject(new Declined())),
        isRejection: (error) => error instanceof Declined,
      });
      await expect(taking).rejects.toThrow();
      await session.transact(key, 'pay', pay(a));
    }
    expect(await centsOf(a)).toBe(500);
  });

  it('spends once, as a write with a purpose, if only its first attempt has repeated a rejected call', async () => {
    const { a, other, attempt } = newHotel();
    const spend = (session: Session<Hotel>) =>
      session.wallet.update(a, { cents: { spend: 5 } }, { purpose: 'tea' });
    const first = attempt();
    await expect(spend(first)).rejects.toMatchObject({ code: 'insufficient_escrow' });
    await other.wallet.update(a, { cents: { increment: 20 } });
    await spend(first);
    await spend(attempt());
    expect((await other.wallet.read(a, level)).value?.cents.value).toBe(15);
  });
});

function spyOnWarnings() {
  const warn = vi.spyOn(process, 'emitWarning').mockReturnValue();
  onTestFinished(() => warn.mockRestore());
  return warn;
}

describe('the commit of a transaction function', { timeout: 60_000 }, () => {
  it.each([
    [
      'changed',
      true,
      (other: Session<Hotel>, id: string) => other.account.update(id, { cents: { increment: 1 } }),
    ],
    ['deleted', true, (other: Session<Hotel>, id: string) => other.account.delete(id)],
    ['created', false, (other: Session<Hotel>, id: string) => other.account.create(id, { cents: 1 })],
  ])('runs it again if an entity that it has only read was %s', async (_name, exists, change) => {
    const { key, a, b, atoll, other, centsOf } = newHotel();
    if (exists) await other.account.create(b, { cents: 7 });
    const session = atoll.session();
    const ids: string[][] = [];
    await session.transact(key, 'copy', async (tx) => {
      const [, read] = await tx.account.readMany([a, b]);
      if (ids.push([tx.newId(), session.newId(), tx.newId('x')]) === 1) await change(other, b);
      tx.account.update(a, { cents: read?.value?.cents ?? -1 });
    });
    expect(await centsOf(a)).toBe((await centsOf(b)) ?? -1);
    expect([ids.length, new Set(ids.flat()).size]).toEqual([2, 3]);
    expect((await other.account.history(b)).entries).toHaveLength(exists ? 2 : 1);
  });

  it.each(['throws', 'returns'])('hides what a function %s after inconsistent reads', async (ending) => {
    const { key, a, b, other } = newHotel();
    const move = () =>
      other.transact([
        { type: 'account', id: a, update: { cents: { increment: -5 } } },
        { type: 'account', id: b, update: { cents: { increment: 5 } } },
      ]);
    let runs = 0;
    const sum = await client('us', steady)
      .session()
      .transact(key, 'audit', async (tx) => {
        const first = await tx.account.read(a);
        if ((runs += 1) === 1) await move();
        const total = (first.value?.cents ?? 0) + ((await tx.account.read(b)).value?.cents ?? 0);
        if (total !== 0 && ending === 'throws') throw new Declined();
        return total;
      });
    expect([sum, runs]).toEqual([0, 2]);
  });

  it('runs it again after a conflict that follows a lost request', async () => {
    const { a, atoll, other, transact } = newHotel();
    await other.account.create(a, { cents: 500 });
    regionOf(atoll, 'us').transact = async () => {
      await other.account.update(a, { cents: { increment: -1 } });
      vi.spyOn(regionOf(atoll, 'us'), 'isReady').mockResolvedValue(false);
      throw new NoResponse('the request is lost', true);
    };
    expect(await transact(pay(a))).toBe('not enough');
  });

  it('fails with a retryable error if each run has a conflict until the deadline', async () => {
    const { a, b, other, transact, centsOf } = newHotel(1_000);
    const busy = transact(async (tx) => {
      await tx.account.read(b);
      await other.account.update(b, { cents: { increment: 1 } });
      tx.account.create(a, { cents: 1 });
    });
    await expect(busy).rejects.toMatchObject({ code: 'unavailable', retryable: true });
    expect(await centsOf(a)).toBeUndefined();
  });

  it('reports a rejected write at once, and makes no other write', async () => {
    const { a, b, other, transact, centsOf } = newHotel();
    await other.room.create(a, { guest: 'bob' });
    for (const [code, write] of [
      ['insufficient_escrow', (tx) => tx.wallet.update(a, { cents: { spend: 1 } })],
      ['precondition_failed', (tx) => tx.room.create(a, { guest: 'ada' })],
      ['precondition_failed', (tx) => tx.room.update(a, { guest: 'ada' }, { ifUnchanged: { version: '-' } })],
    ] satisfies [string, Work][]) {
      const work = vi.fn<Work>((tx) => (tx.account.create(b, { cents: 1 }), write(tx)));
      await expect(transact(work)).rejects.toMatchObject({ code, retryable: false });
      expect(work).toHaveBeenCalledOnce();
    }
    expect(await centsOf(b)).toBeUndefined();
  });

  it('joins the updates of one entity, as they were when the function made them', async () => {
    const { a, b, other, transact } = newHotel();
    await other.account.create(a, { cents: 1, tags: ['old'] });
    await transact(async (tx) => {
      const { value } = await tx.account.read(a);
      const tags = value?.tags as string[];
      tags.push('new');
      tx.account.update(a, { tags });
      for (let count = 0; count < 3; count += 1) tx.account.update(a, { cents: { increment: 2 } });
      tx.account.update(a, {}, { event: { name: 'Paid', data: 6 } });
      tx.account.create(b, { tags });
      tx.account.update(b, { cents: { increment: 5 } });
      tags.push('later');
    });
    expect((await other.account.readMany([a, b], level)).map(({ value }) => value)).toEqual([
      { cents: 7, tags: ['new', 'old'] },
      { cents: 5, tags: ['new', 'old'] },
    ]);
  });

  it('reads 100 entities in parallel', async () => {
    const { key, a, transact, centsOf } = newHotel();
    await transact(async (tx) => {
      const ids = [a, ...Array.from({ length: 99 }, (_, number) => `${key}:${number}`)];
      tx.account.create(a, { cents: (await Promise.all(ids.map((id) => tx.account.read(id)))).length });
    });
    expect(await centsOf(a)).toBe(100);
  });

  it('needs the permission to read each type that it checks', async () => {
    const { key, a } = newHotel();
    const run = { partitionKey: key, reads: [{ type: 'account', id: a, version: '-' }], result: '' };
    const us = regionOf(client('us', steady, tokens[2].token), 'us');
    await expect(us.transact([], { mutationId: key, run })).rejects.toMatchObject({
      code: 'permission_denied',
    });
  });
});

describe('a mistake in a transaction function', { timeout: 60_000 }, () => {
  const untyped = (tx: Transaction<Hotel>, type: string) => tx.entities(type as 'account');
  const one = { cents: { increment: 1 } };
  const units = (id: string) => [{ type: 'wallet', id, field: 'cents', by: 1 }];
  type Mistake = (
    tx: Transaction<Hotel>,
    context: Pick<ReturnType<typeof newHotel>, 'atoll' | 'key' | 'b'> & { session: Session<Hotel> },
  ) => unknown;

  it.each<[string, string, Mistake]>([
    ['a write with another key', 'cross_partition', (tx) => tx.account.update('other:a', one)],
    ['a read with another key', 'cross_partition', (tx) => tx.account.read('other:a')],
    ['a write without partitionBy', 'cross_partition', (tx, { b }) => tx.alone.update(b, one)],
    ['a read without partitionBy', 'cross_partition', (tx, { b }) => tx.alone.read(b)],
    ['a write of an eventual type', 'cross_partition', (tx, { b }) => untyped(tx, 'cart').delete(b)],
    ['a read of an eventual type', 'level_not_available', (tx, { b }) => untyped(tx, 'cart').read(b)],
    ['an unknown type', 'unknown_type', (tx, { b }) => untyped(tx, 'nothing').delete(b)],
    ['a missing id', 'invalid_request', (tx) => tx.account.read(undefined as never)],
    [
      'an unknown option',
      'invalid_request',
      (tx, { b }) => tx.account.update(b, one, { acks: 'all' } as never),
    ],
    [
      'a value that is not JSON',
      'invalid_value',
      (tx, { b }) => tx.account.update(b, { cents: { increment: NaN } }),
    ],
    [
      '101 entities',
      'too_large',
      (tx, { key }) => tx.account.readMany(Array.from({ length: 100 }, (_, number) => `${key}:${number}`)),
    ],
    [
      'a read after a write',
      'invalid_request',
      (tx, { b }) => (tx.account.update(b, one), tx.account.read(b)),
    ],
    [
      'a delete after a write',
      'duplicate_entity',
      (tx, { b }) => (tx.account.update(b, one), tx.account.delete(b)),
    ],
    ['a read that is not awaited', 'invalid_request', (tx, { b }) => void tx.account.read(b)],
    ['a write of the session', 'invalid_request', (_tx, { session, b }) => session.account.update(b, one)],
    [
      'a batch of the session',
      'invalid_request',
      (_tx, { session, b }) => session.batch([{ type: 'account', id: b, update: one }]),
    ],
    [
      'a nested transaction',
      'invalid_request',
      (_tx, { session, key, b }) => session.transact(key, 'inner', (inner) => inner.account.update(b, one)),
    ],
    [
      'a take',
      'invalid_request',
      (_tx, { session, b }) =>
        session.take('tea', units(b), { work: () => Promise.resolve(), isRejection: () => true }),
    ],
    [
      'a retry of the session, which would collect its writes again',
      'invalid_request',
      (tx, { session, b }) => session.retry('count', () => Promise.resolve(tx.account.update(b, one))),
    ],
    [
      'a take without units',
      'invalid_request',
      (_tx, { session }) =>
        session.take('tea', [], { work: () => Promise.resolve(), isRejection: () => true }),
    ],
    [
      'a write of the session inside a transaction of another session',
      'invalid_request',
      (_tx, { session, atoll, key, b }) =>
        atoll.session().transact(key, 'inner', async () => void (await session.account.update(b, one))),
    ],
    ['a call of a service', 'invalid_request', (_tx, { session }) => session.headersFor('charge')],
  ])('fails the transaction, even if the function catches the error: %s', async (_name, code, mistake) => {
    const { key, a, b, atoll, attempt, centsOf } = newHotel();
    for (const session of [attempt(), atoll.session()]) {
      const transaction = session.transact(key, 'book', async (tx) => {
        tx.account.create(a, { cents: 1 });
        await Promise.resolve()
          .then(() => mistake(tx, { session, atoll, key, b }))
          .catch(() => 'ignored');
      });
      await expect(transaction).rejects.toMatchObject({ code, retryable: false });
    }
    expect([await centsOf(a), await centsOf(b)]).toEqual([undefined, undefined]);
  });

  it.each([
    ['too_large', 'é'.repeat(1_024)],
    ['invalid_request', { tags: new Set() }],
    ['invalid_request', 1n],
  ])('writes nothing if its result fails with %s', async (code, result) => {
    const { a, transact, centsOf } = newHotel();
    const work: Work = (tx) => (tx.account.create(a, { cents: 1 }), result);
    await expect(transact(work)).rejects.toMatchObject({ code });
    expect(await centsOf(a)).toBeUndefined();
  });

  it.each<[string, (session: Session<Hotel>, id: string) => Promise<unknown>]>([
    ['a strong read', ({ account }, id) => account.read(id, level)],
    ['a read', ({ room }, id) => room.read(id)],
    ['an eventual readMany', ({ room }, id) => room.readMany([id], { consistency: 'eventual' })],
    ['a list', ({ room }) => room.list()],
    ['a loop over a list', ({ room }) => room.listAll().next()],
    ['a query', ({ room }) => room.query('byGuest', { where: { guest: 'ada' } })],
    ['a history', ({ room }, id) => room.history(id)],
  ])('fails after %s of a strong type through the session, even if it catches that', async (_, read) => {
    const { key, a, attempt, centsOf } = newHotel();
    const session = attempt();
    await read(session, a);
    const booking = session.transact(key, 'book', async (tx) => {
      await read(session, a).catch(() => undefined);
      tx.account.create(a, { cents: 1 });
    });
    await expect(booking).rejects.toMatchObject(invalid);
    await expect(booking).rejects.toThrow(
      /through tx, or before the function if a stale value is acceptable/,
    );
    expect(await centsOf(a)).toBeUndefined();
  });

  it('reads an eventual type through the session, and a strong type beside the function', async () => {
    const { key, a, atoll, centsOf } = newHotel();
    const session = atoll.session();
    const types = vi.spyOn(regionOf(atoll, 'us'), 'types');
    const [begun, beside] = [Promise.withResolvers<void>(), Promise.withResolvers<unknown>()];
    const booking = session.transact(key, 'book', async (tx) => {
      begun.resolve();
      await Promise.all([tx.account.read(a), session.cart.read(a), session.cart.list(), beside.promise]);
      tx.account.create(a, { cents: 1 });
    });
    await begun.promise;
    beside.resolve(session.room.read(a));
    await booking;
    expect(await centsOf(a)).toBe(1);
    expect(types).toHaveBeenCalledOnce();
  });

  it('fails the write of a branch that each run has left behind', async () => {
    const { key, a, atoll, other } = newHotel();
    const session = atoll.session();
    const committed = Promise.withResolvers<void>();
    const branches: Promise<unknown>[] = [];
    const countView = async () => {
      await committed.promise;
      await session.cart.update(a, { views: { increment: 1 } });
    };
    await session.transact(key, 'book', async (tx) => {
      await tx.account.read(a);
      if (branches.push(countView()) === 1) await other.account.create(a, { cents: 1 });
    });
    await session.cart.update(a, { views: { increment: 10 } });
    committed.resolve();
    expect(await Promise.allSettled(branches)).toMatchObject([{ reason: invalid }, { reason: invalid }]);
    expect((await session.cart.read(a)).value?.views).toBe(10);
  });

  it('lets another session write in the async context of a run that has ended', async () => {
    const { a, atoll, transact } = newHotel();
    const committed = Promise.withResolvers<void>();
    let writing: Promise<unknown> | undefined;
    await transact(() => {
      writing = committed.promise.then(() => atoll.session().cart.create(a, { views: 1 }));
    });
    committed.resolve();
    expect(await writing).toMatchObject({ changed: true });
  });

  it('rejects invalid arguments before the function runs, and tx after it has returned', async () => {
    const { key, a, atoll, attempt, transact } = newHotel();
    const work = vi.fn<Work>();
    await expect(attempt().transact(undefined as never, 'book', work)).rejects.toMatchObject(invalid);
    await expect(attempt().transact(key, '', work)).rejects.toMatchObject(invalid);
    await expect(attempt().transact(key, work as never, undefined as never)).rejects.toMatchObject(invalid);
    const early = { code: 'acks_not_available' };
    await expect(attempt().transact(key, 'book', work, { acks: 'local' as never })).rejects.toMatchObject(
      early,
    );
    const raw = regionOf(atoll, 'us').transact([], {
      mutationId: key,
      acks: 'local',
      run: { partitionKey: key, reads: [], result: '' },
    });
    await expect(raw).rejects.toMatchObject(early);
    expect(work).not.toHaveBeenCalled();
    await transact(work);
    expect(() => work.mock.calls[0]?.[0].account.delete(a)).toThrow('has already returned');
  });

  it('rejects a type that was moved to eventual, but not the retry of an earlier transaction', async () => {
    const { key, a, atoll, transact } = newHotel();
    const write: Work = (tx) => (tx.moved.update(a, one), 'done');
    await transact(write);
    await regionOf(atoll, 'us').request('POST /v1/admin/types/:type/move', {
      path: { type: 'moved' },
      body: { to: 'eventual', dryRun: false },
    });
    expect(await transact(write)).toBe('done');
    await expect(atoll.session().transact(key, 'new', write)).rejects.toThrow('moved was moved to eventual');
    const read = atoll.session().transact(key, 'new', (tx) => tx.moved.read(a));
    await expect(read).rejects.toMatchObject({ code: 'level_not_available' });
  });
});

describe('the result of a transaction function', { timeout: 60_000 }, () => {
  const book =
    (ids: readonly string[], result: string): Work<string> =>
    (tx) => (ids.forEach((id) => tx.room.update(id, { guest: 'ada' })), result);

  it('has 2,048 bytes, and only a retry of the same caller sees it', async () => {
    const { key, a, b, request, transact } = newHotel();
    const secret = 'secret'.repeat(341);
    expect(await transact(book([a, b], secret))).toBe(secret);
    expect(await transact(() => 'nothing')).toBe(secret);
    const stranger = client('us', steady, tokens[1].token).session({ request });
    expect(await stranger.transact(key, 'book', () => 'nothing')).toBe('nothing');

    const histories = await everywhere((session) => session.room.history(a));
    const feed = client('eu', steady).session().room.follow(a, { after: 'beginning' });
    const { value: change } = await feed.next();
    await feed.return?.();
    const published = () =>
      servers.publishedIn('eu', 'room').filter((record) => JSON.stringify(record).includes(a));
    await expect.poll(published).toHaveLength(1);
    expect(JSON.stringify([histories, change, published()])).not.toMatch(/secret|result/i);
  });

  it.each([0, 1])(
    'is gone after an erasure of entity %i, and the retry fails without a write',
    async (index) => {
      const { a, b, atoll, other, transact } = newHotel();
      const [erased, kept] = index === 0 ? [a, b] : [b, a];
      await transact(book([a, b], 'secret'));
      await regionOf(atoll, 'us').request('POST /v1/admin/erase', {
        body: { type: 'room', id: erased, reason: 'test', dryRun: false },
      });
      const error = await transact(book([a, b], 'secret')).catch((thrown: unknown) => thrown);
      expect(error).toBeInstanceOf(AtollError);
      expect(error).toMatchObject({ code: 'result_erased', retryable: false });
      expect((await other.room.read(erased, level)).value).toBeNull();
      // The events of the other entity stay for good.
      const records = servers
        .databaseOf('us')
        .shards.flatMap(({ histories }) => histories.get(`room/${kept}`) ?? []);
      const shares = records.map(
        ({ bytes }) => /"resultShare":"(.+?)"/.exec(Buffer.from(bytes).toString())?.[1],
      );
      expect(shares).toHaveLength(1);
      expect(Buffer.from(shares[0]!, 'base64url').toString()).not.toContain('secret');
    },
  );
});

/** The compiler checks this function. It is never called. */
export async function typesOfTransactions(session: Session<Hotel>): Promise<void> {
  const nothing = await session.transact('acme', 'book', async (tx) => {
    expectTypeOf((await tx.account.read('1')).value?.cents).toEqualTypeOf<number | undefined>();
    // @ts-expect-error: a cart is not strong
    await tx.cart.read('1');
    // @ts-expect-error: a room has no such field
    tx.room.update('1', { cents: 1 });
  });
  expectTypeOf(nothing).toBeVoid();
}
