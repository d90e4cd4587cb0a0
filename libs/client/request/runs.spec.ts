import { AsyncResource } from 'node:async_hooks';
import { describe, expect, it } from 'vitest';
import { useRetriedRequests, type Shop } from '@atoll/test/api/retried-requests.js';

const { other, newRequest } = useRetriedRequests();
const sale = { sold: { increment: 1 } };
const foreign = { code: 'unavailable', retryable: true, message: expect.stringContaining('such as a lock') };

/** As with async-lock, the next callback runs in the async context of the code that releases the lock. */
function heldLock() {
  const waiting = Promise.withResolvers<() => void>();
  return {
    acquire: <T>(work: () => Promise<T>) =>
      new Promise<T>((resolve) => waiting.resolve(() => resolve(work()))),
    release: async () => (await waiting.promise)(),
  };
}

/** A server calls each handler in a context of its own. */
const handle = <T>(handler: () => T): T => new AsyncResource('request').runInAsyncScope(handler);

type Around = (
  session: Shop,
  unit: { type: 'item'; id: string; field: 'units'; by: 1 },
  work: () => Promise<unknown>,
) => Promise<unknown>;
const steps = (work: () => Promise<unknown>) => ({ work, isRejection: () => false });
const arounds: [string, Around][] = [
  ['retry', (session, _, work) => session.retry('sell', work, { attempts: 1 })],
  ['take', (session, unit, work) => session.take('sell', [unit], steps(work))],
  [
    'withReservation',
    (session, unit, work) =>
      session.withReservation(
        'sell',
        { ...unit, forMillis: 600_000 },
        { ...steps(work), compensate: async () => undefined },
      ),
  ],
];

describe.each(arounds)('a lock and %s', { timeout: 60_000 }, (_, around) => {
  it.each<[string, (release: () => Promise<void>) => Promise<unknown>]>([
    [
      'the work of another request',
      async (release) => (await newRequest()).attempt().retry('other', release),
    ],
    ['code without a session', (release) => release()],
  ])('fails the write inside if %s releases the lock, and the retry counts once', async (__, releaser) => {
    const { attempt, sell, state, unit } = await newRequest();
    const lock = heldLock();
    const first = handle(() => {
      const session = attempt();
      return around(session, unit, () => lock.acquire(() => sell(session)));
    });
    await Promise.all([expect(first).rejects.toMatchObject(foreign), handle(() => releaser(lock.release))]);
    const session = attempt();
    await around(session, unit, () => sell(session));
    expect((await state()).sold).toBe(1);
  });

  it('accepts a lock around the call and a parallel write, and the retry counts once', async () => {
    const { id, attempt, sell, state, unit } = await newRequest();
    const lock = heldLock();
    const both = (session: Shop) => {
      const beside = session.item.read(id).then(() => sell(session, 10));
      return Promise.all([beside, around(session, unit, () => beside.then(() => sell(session)))]);
    };
    const first = handle(() => {
      const session = attempt();
      return lock.acquire(() => both(session));
    });
    const second = await newRequest();
    await Promise.all([first, second.attempt().retry('other', lock.release)]);
    await both(attempt());
    expect((await state()).sold).toBe(11);
  });

  it('accepts a write of the handler while the call runs behind a lock, and the retry counts once', async () => {
    const { attempt, sell, state, unit } = await newRequest();
    const both = (session: Shop, acquire: (work: () => Promise<unknown>) => Promise<unknown>) => {
      const begun = Promise.withResolvers<void>();
      const beside = begun.promise.then(() => sell(session, 10));
      const work = () => {
        begun.resolve();
        return beside.then(() => sell(session));
      };
      return acquire(() => around(session, unit, work));
    };
    const lock = heldLock();
    await Promise.all([handle(() => both(attempt(), lock.acquire)), lock.release()]);
    await both(attempt(), (work) => work());
    expect((await state()).sold).toBe(11);
  });
});

describe('a callback in a foreign async context', { timeout: 60_000 }, () => {
  it.each<[string, (session: Shop, id: string) => unknown]>([
    ['a write', ({ item }, id) => item.update(id, sale)],
    ['a batch', (session, id) => session.batch([{ type: 'item', id, update: sale }], { settled: true })],
    ['a call to a service', (session) => session.headersFor('pay')],
    ['a read of a strong type', ({ user }, id) => user.read(id)],
    ['a new id', (session) => session.newId()],
  ])('cannot make %s while a transaction function runs', async (_, effect) => {
    const { id, attempt } = await newRequest();
    const lock = heldLock();
    const booking = handle(() => {
      const session = attempt();
      return session.transact('u', 'book', () => lock.acquire(async () => void (await effect(session, id))));
    });
    await Promise.all([expect(booking).rejects.toMatchObject(foreign), lock.release()]);
    expect((await other().item.read(id)).value?.sold).toBe(0);
  });

  it('cannot write in the pause between two runs of retry', async () => {
    const { id, attempt, sell, state } = await newRequest();
    const lock = heldLock();
    const failed = Promise.withResolvers<void>();
    let behindLock: Promise<unknown> | undefined;
    const request = handle(() => {
      const session = attempt('request');
      return session.retry('sell', async () => {
        if (behindLock) return void (await sell(session));
        behindLock = lock.acquire(() => sell(session)).catch((error: unknown) => error);
        await session.item.update(`${id}b`, sale).finally(() => setTimeout(failed.resolve, 1));
      });
    });
    await Promise.all([request, failed.promise.then(lock.release)]);
    expect([await behindLock, (await state()).sold]).toMatchObject([foreign, 1]);
  });

  it('writes if it is bound to its work, or if no work runs', async () => {
    const { attempt, sell, state } = await newRequest();
    const [inside, after] = [heldLock(), heldLock()];
    const request = handle(async () => {
      const session = attempt();
      await session.retry('sell', () => inside.acquire(AsyncResource.bind(() => sell(session))));
      await after.acquire(() => sell(session));
    });
    await Promise.all([request, inside.release(), after.release()]);
    expect((await state()).sold).toBe(2);
  });
});
