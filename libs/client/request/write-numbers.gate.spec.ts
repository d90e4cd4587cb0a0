import { randomUUID } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import type { AtollError } from '@atoll/client';
import { sessionContextOf } from '@atoll/client/internal';
import { useRetriedRequests, type Loss, type Shop } from '@atoll/test/api/retried-requests.js';
import { unique } from '@atoll/test/api/sign-up-schema.js';

const { other, newRequest } = useRetriedRequests();
const sale = { sold: { increment: 1 } };
const reused = {
  code: 'mutation_reused',
  retryable: false,
  message: expect.stringContaining('has taken effect'),
};
const fails = (call: Promise<unknown>) => expect(call).rejects.toMatchObject({ retryable: true });

async function idsBelow(type: 'item' | 'user', prefix: string) {
  const ids: string[] = [];
  for await (const { id } of other()[type as 'item'].listAll()) if (id.startsWith(`${prefix}-`)) ids.push(id);
  return ids;
}

describe('a retry that would store a substitute for its own write', { timeout: 120_000 }, () => {
  it.each<[string, 'item' | 'user', (session: Shop, id: string) => Promise<unknown>]>([
    ['create', 'item', ({ item }, id) => item.create(id, sale)],
    ['a batch', 'item', (session, id) => session.batch([{ type: 'item', id, create: sale }])],
    ['update', 'item', ({ item }, id) => item.update(id, sale)],
    ['change', 'item', ({ item }, id) => item.change(id, { field: 'sold', op: 'increment', by: 1 })],
    ['an update in a batch', 'item', (session, id) => session.batch([{ type: 'item', id, update: sale }])],
    [
      'an update in a transaction',
      'user',
      (session, id) => session.transact([{ type: 'user', id, update: { email: id } }]),
    ],
    [
      'retry',
      'item',
      (session, id) => session.retry('post', () => session.item.create(id, sale), { attempts: 1 }),
    ],
    [
      'a transaction',
      'user',
      (session, id) => session.transact([{ type: 'user', id, create: { email: id } }]),
    ],
    [
      'a unique value',
      'user',
      (session, id) => session.unique(unique).create(id, { email: id, handle: id.slice(0, 38) }),
    ],
  ])('fails if it creates a random id with %s', async (_, type, create) => {
    const { id, attempt } = await newRequest();
    const handle = (session: Shop) => create(session, `${id}-${randomUUID()}`);
    await fails(handle(attempt('response')));
    await expect(handle(attempt())).rejects.toMatchObject(reused);
    expect(await idsBelow(type, id)).toHaveLength(1);
  });

  it('fails in the second run of session.retry too', async () => {
    const { id, attempt } = await newRequest();
    const session = attempt('response');
    const posting = session.retry('post', () => session.item.create(`${id}-${randomUUID()}`, sale));
    await expect(posting).rejects.toMatchObject(reused);
    expect(await idsBelow('item', id)).toHaveLength(1);
  });

  it('fails if a later new write would follow a stored delete of its entity', async () => {
    const { id, attempt } = await newRequest();
    const handle = async ({ item }: Shop) => {
      try {
        for (const one of [`${id}b`, `${id}c`, id]) await item.update(one, sale);
      } finally {
        await item.delete(id);
      }
    };
    await fails(handle(attempt('request')));
    await expect(handle(attempt())).rejects.toMatchObject(reused);
    expect((await other().item.read(id)).value).toBeNull();
  });

  it('fails if it makes its writes in another order, so that a replay has the number of the left-out write', async () => {
    const { id, attempt, sell } = await newRequest();
    const post = ({ item }: Shop) => item.create(`${id}-${randomUUID()}`, {});
    const [first, retry] = [attempt(), attempt()];
    await post(first);
    await sell(first);
    await sell(retry);
    await expect(post(retry)).rejects.toMatchObject(reused);
    expect(await idsBelow('item', id)).toHaveLength(1);
  });

  it('fails if a toggle would undo itself', async () => {
    const { id, attempt } = await newRequest();
    const toggle = async ({ item }: Shop) => {
      const isLiked = (await item.read(id)).value?.tags.includes('ada');
      await item.update(id, { tags: isLiked ? { remove: ['ada'] } : { add: ['ada'] } });
    };
    await fails(toggle(attempt('response')));
    await expect(toggle(attempt())).rejects.toMatchObject(reused);
    expect((await other().item.read(id)).value?.tags).toEqual(['ada']);
  });

  it('fails if a repeated write has taken the number of the one that is left out', async () => {
    const { id, attempt, sell } = await newRequest();
    const visit = async (session: Shop) => {
      const isKnown = (await session.item.read(`${id}-a`)).value !== null;
      if (!isKnown) await session.item.create(`${id}-a`, { ...sale, label: 'new' });
      await sell(session, 1);
      await session.item.update(id, { label: 'visited' });
      if (isKnown) await session.item.update(`${id}-a`, sale);
    };
    await visit(attempt());
    await expect(visit(attempt())).rejects.toMatchObject(reused);
    expect((await other().item.read(`${id}-a`)).value?.sold).toBe(1);
  });

  type Write = (items: Shop['item'], id: string) => Promise<unknown>;
  const create: Write = (items, id) => items.create(id, { ...sale, label: 'new' });
  const update: Write = (items, id) => items.update(id, sale, { ifExists: true });
  const remove: Write = (items, id) => items.delete(id, { ifExists: true });

  it.each<[string, string, Write, Write, number | undefined, object]>([
    ['update, or else create', '-a', update, create, 1, reused],
    ['delete, or else create', '-a', remove, create, 1, reused],
    ['create, or else delete', '', create, remove, undefined, reused],
    ['create, or else update', '', create, update, 1, { replayed: true }],
  ])('does not make both writes of: %s', async (_, suffix, first, fallback, sold, outcome) => {
    const { id, attempt } = await newRequest();
    const handle = ({ item }: Shop) =>
      first(item, id + suffix).catch((error: AtollError) =>
        error.code === 'precondition_failed' ? fallback(item, id + suffix) : Promise.reject(error),
      );
    await fails(handle(attempt('none', 'response')));
    expect(await handle(attempt()).catch((error: unknown) => error)).toMatchObject(outcome);
    expect((await other().item.read(id + suffix)).value?.sold).toBe(sold);
  });
});

describe('a retry that rightly leaves out a write', { timeout: 120_000 }, () => {
  it.each(
    [0, 1, 2, 3, 4, 5].flatMap((count) =>
      (['request', 'response'] as const).map((loss) => [loss, count] as const),
    ),
  )('completes the loop of the guide after a lost %s behind %i writes', async (loss, count) => {
    const { id, attempt, state } = await newRequest();
    for (const name of ['a', 'b', 'c']) await other().item.create(`${id}-${name}`, {});
    const merge = async ({ item }: Shop) => {
      for (const part of await idsBelow('item', id)) {
        await item.update(id, sale, { purpose: `count ${part}` });
        await item.delete(part);
      }
    };
    await fails(merge(attempt(...Array<Loss>(count).fill('none'), loss)));
    await merge(attempt());
    expect([(await state()).sold, await idsBelow('item', id)]).toEqual([3, []]);
  });

  it.each<[string, (session: Shop, id: string, name: string) => Promise<unknown>]>([
    ['a purpose', ({ item }, id, name) => item.create(`${id}-${name}`, {}, { purpose: name })],
    ['update and a purpose', ({ item }, id, name) => item.update(`${id}-${name}`, sale, { purpose: name })],
    [
      'ids from newId',
      (session, id, name) => session.item.create(`${id}-${name}-${session.newId(name)}`, {}),
    ],
  ])('creates the missing entities of a list with %s', async (_, create) => {
    const { id, attempt } = await newRequest();
    const fill = async (session: Shop) => {
      const existing = await idsBelow('item', id);
      for (const name of ['a', 'b', 'c'])
        if (!existing.some((one) => one.startsWith(`${id}-${name}`))) await create(session, id, name);
    };
    await fails(fill(attempt('none', 'response')));
    await fill(attempt());
    expect(await idsBelow('item', id)).toHaveLength(3);
  });

  it('updates the existing entities that are left of a list', async () => {
    const { id, attempt } = await newRequest();
    const ids = ['a', 'b', 'c'].map((name) => `${id}-${name}`);
    for (const one of ids) await other().item.create(one, {});
    const sellUnsold = async ({ item }: Shop) => {
      for (const one of await item.readMany(ids)) if (one.value?.sold === 0) await item.update(one.id, sale);
    };
    await fails(sellUnsold(attempt('none', 'response')));
    await sellUnsold(attempt());
    expect((await other().item.readMany(ids)).map(({ value }) => value?.sold)).toEqual([1, 1, 1]);
  });

  it('sends its first new write twice, however many writes it has left out', async () => {
    const { id, attempt, sell, state } = await newRequest();
    await attempt().batch(
      Array.from(
        { length: 40 },
        (_, index) => ({ type: 'item', id: `${id}-${index}`, update: sale }) as const,
      ),
    );
    // A third request would be lost.
    await sell(attempt('none', 'none', 'request'));
    expect((await state()).sold).toBe(1);
  });

  it('completes "create, or else update" if its branches begin in another order', async () => {
    const { id, attempt } = await newRequest();
    await other().item.create(`${id}-a`, {});
    const upsert = ({ item }: Shop, one: string) =>
      item
        .create(one, sale)
        .catch((error: AtollError) =>
          error.code === 'precondition_failed' ? item.update(one, sale) : Promise.reject(error),
        );
    const [first, retry] = [attempt(), attempt()];
    for (const one of [id, `${id}-a`]) await upsert(first, one);
    await Promise.all([upsert(retry, `${id}-a`), upsert(retry, id)]);
    const reads = await other().item.readMany([id, `${id}-a`]);
    expect(reads.map(({ value }) => value?.sold)).toEqual([1, 1]);
  });

  it('waits for a parallel branch that repeats the write later', async () => {
    const { id, attempt, sell, state } = await newRequest();
    const label = ({ item }: Shop) => item.update(id, { label: 'new' });
    const first = attempt('none', 'request');
    await sell(first);
    await fails(label(first));
    const retry = attempt();
    const later = async () => {
      for (let count = 0; count < 3; count += 1) await retry.item.read(id);
      await sell(retry);
    };
    await Promise.all([label(retry), later()]);
    expect([(await state()).sold, (await other().item.read(id)).value?.label]).toEqual([1, 'new']);
  });
});

describe('the check of a rejected request', { timeout: 120_000 }, () => {
  const check = (session: Shop) =>
    sessionContextOf(session).steps.numbers!.checkRejection(new Error('not enough'));

  it.each<[string, (session: Shop, id: string) => Promise<unknown>]>([
    ['a write', ({ item }, id) => item.update(id, sale)],
    ['a write with a purpose', ({ item }, id) => item.update(id, sale, { purpose: 'pay' })],
    ['a write inside retry', (session, id) => session.retry('pay', () => session.item.update(id, sale))],
    [
      'a transaction function',
      (session, id) => session.transact('u', 'pay', (tx) => tx.user.create(id, { email: id })),
    ],
    [
      'take',
      (session, id) =>
        session.take('pay', [{ type: 'item', id, field: 'units', by: 1 }], {
          work: async () => undefined,
          isRejection: () => false,
        }),
    ],
  ])('fails only in an attempt that has not reached %s of an earlier one', async (_, write) => {
    const { id, attempt } = await newRequest();
    await check(attempt());
    for (const session of [attempt(), attempt()]) {
      await write(session, id);
      await check(session);
    }
    await expect(check(attempt())).rejects.toMatchObject(reused);
  });
});
