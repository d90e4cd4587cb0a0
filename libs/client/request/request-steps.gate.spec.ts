import { randomUUID } from 'node:crypto';
import { describe, expect, it, vi } from 'vitest';
import { AtollError, newMutationId, OutcomeUnknown, serverTime } from '@atoll/client';
import { steady, useRetriedRequests, type Loss, type Shop } from '@atoll/test/api/retried-requests.js';
import { unique } from '@atoll/test/api/sign-up-schema.js';

const { servers, client, regionOf, everywhere, other, newRequest } = useRetriedRequests();

async function untilDone<T>(call: () => Promise<T>): Promise<T> {
  for (let count = 1; ; count += 1)
    try {
      return await call();
    } catch (error) {
      if (!(error instanceof AtollError) || !error.retryable || count === 10) throw error;
    }
}

const fails = (call: Promise<unknown>) => expect(call).rejects.toMatchObject({ retryable: true });
const openOutcome = () => new AtollError('unavailable', 'no response', { retryable: true });
const mustWait = { code: 'unavailable', retryable: true, message: expect.stringContaining('was not sent') };
const sale = { sold: { increment: 1 } };
const edit = { edits: { increment: 1 } };
const lossesOfAttempts: Loss[][] = [['request', 'response'], [], ['response', 'request', 'response']];

describe('a write that a handler repeats after a retryable error', { timeout: 60_000 }, () => {
  it.each<[string, 'item' | 'user', string, (session: Shop, id: string) => Promise<unknown>]>([
    ['update', 'item', '', ({ item }, id) => item.update(id, { ...sale, label: serverTime() })],
    ['create', 'item', 'new', ({ item }, id) => item.create(id, sale)],
    ['change', 'item', '', ({ item }, id) => item.change(id, { field: 'sold', op: 'increment', by: 1 })],
    ['delete', 'item', '', ({ item }, id) => item.delete(id, { ifExists: true })],
    [
      'other metadata',
      'item',
      '',
      ({ item }, id) => item.update(id, sale, { metadata: { a: randomUUID() } }),
    ],
    [
      'a new read',
      'item',
      '',
      async ({ item }, id) => item.update(id, { sold: 5 }, { basedOn: await item.read(id) }),
    ],
    ['transact', 'user', '', (session, id) => session.transact([{ type: 'user', id, update: edit }])],
    [
      'unique create',
      'user',
      'new',
      (session, id) => session.unique(unique).create(id, { email: id, handle: id }),
    ],
    [
      'unique update',
      'user',
      '',
      (session, id) => session.unique(unique).update(id, { ...edit, handle: `new ${id}` }),
    ],
  ])(
    'is stored once, however often each attempt of the request fails: %s',
    async (_, type, suffix, write) => {
      const { id, attempt } = await newRequest();
      const reader = other();
      if (type === 'user') await reader.unique(unique).create(id, { email: id, handle: id });
      for (const losses of lossesOfAttempts) {
        const session = attempt(...losses);
        await untilDone(() => write(session, id + suffix));
      }
      if (type === 'user') await reader.user.read(id + suffix, { consistency: 'strong' });
      // The history also has the transfers of units between the regions.
      const { entries } = await reader[type].history(id + suffix);
      expect(entries.filter(({ user }) => user === 'ada')).toHaveLength(1);
    },
  );

  it.each(['1', 'all'] as const)(
    'needs the acks %s also if it finds a unique value applied',
    async (acks) => {
      const [id, atoll] = [`u:${randomUUID()}`, client('us', steady)];
      const request = { key: newMutationId('us'), user: 'ada', content: null };
      const create = () =>
        atoll.session({ request }).unique(unique).create(id, { email: id, handle: id }, { acks });
      await create();
      const transact = vi.spyOn(regionOf(atoll, 'us'), 'transact');
      await create();
      expect(transact).toHaveBeenCalledExactlyOnceWith([], expect.objectContaining({ acks }));
      expect(await transact.mock.results[0]?.value).toMatchObject({ replayed: true, confirmed: ['eu'] });
    },
  );

  it('restores a side of a conflict once', async () => {
    const { id, attempt } = await newRequest();
    servers.cut();
    for (const label of ['us', 'eu'] as const)
      await client(label, steady).session().item.update(id, { label });
    servers.heal();
    const [basedOn] = await everywhere(({ item }) => item.read(id, { consistency: 'session' }));
    const conflict = (await other().item.conflicts({ id })).conflicts[0]!;
    const side = conflict.sides.find(({ kept }) => !kept)!;
    for (const losses of lossesOfAttempts) {
      const { item } = attempt(...losses);
      const restored = await untilDone(() => item.restore(conflict, side, { basedOn: basedOn! }));
      expect(restored.replayed).toBe(true);
    }
  });

  it('keeps the step of each change of a batch, also if it was not sent', async () => {
    const { id, attempt, state } = await newRequest();
    for (const losses of lossesOfAttempts) {
      const session = attempt('none', ...losses);
      let left = [1, 1, 1, 10].map((increment) => ({
        type: 'item' as const,
        id,
        update: { sold: { increment } },
      }));
      for (let round = 0; round <= losses.length; round += 1) {
        await expect(session.batch([...left, { type: 'item', id } as never])).rejects.toThrow(
          'expected either',
        );
        const outcomes = await session.batch(left, { settled: true });
        left = left.filter((_, index) => !outcomes[index]?.ok);
      }
      expect({ left, ...(await state()) }).toMatchObject({ left: [], sold: 13 });
    }
  });

  it('never shares a step with an equal write that runs or has succeeded', async () => {
    const { attempt, sell, state } = await newRequest();
    for (const losses of lossesOfAttempts) {
      const session = attempt(...losses);
      await Promise.all([1, 2, 3].map(() => untilDone(() => sell(session))));
      await sell(session);
      expect(await state()).toMatchObject({ sold: 4 });
    }
  });

  it.each<[string, (session: Shop, id: string, variant: number) => Promise<unknown>]>([
    ['number', ({ item }, id, increment) => item.update(id, { sold: { increment } })],
    [
      'event',
      ({ item }, id, to) => item.update(id, sale, { event: { name: 'Sold', data: { to: `${to}` } } }),
    ],
  ])('keeps its step while a write with another %s comes first', async (_, write) => {
    const { id, attempt } = await newRequest();
    const [first, second] = [attempt('response'), attempt()];
    await fails(write(first, id, 1));
    expect(await write(first, id, 2)).toMatchObject({ replayed: false });
    expect(await write(first, id, 1)).toMatchObject({ replayed: true });
    for (const variant of [1, 2]) expect(await write(second, id, variant)).toMatchObject({ replayed: true });
  });

  type Write = (items: Shop['item'], id: string) => Promise<unknown>;
  const update =
    (fields: Parameters<Shop['item']['update']>[1], purpose?: string): Write =>
    (items, id) =>
      items.update(id, fields, { purpose });
  const remove: Write = (items, id) => items.delete(id);
  const hourOf = (name: string) => update({ hours: { at: { [name]: { increment: 1 } } } });

  it.each<[string, Write, Write]>([
    ['another value', update({ label: 'busy' }), update({ label: 'idle' })],
    ['another date', update({ label: new Date(1) as never }), update({ label: new Date(2) as never })],
    ['another purpose', update({ label: 'busy' }, 'lock'), update({ ...sale, label: 'idle' }, 'unlock')],
    ['the removal of its element', update({ tags: { add: ['a'] } }), update({ tags: { remove: ['a'] } })],
    ['the removal of its key', hourOf('ada'), update({ hours: { removeKeys: ['ada'] } })],
    ['a delete', update(sale), remove],
    ['a create', remove, (items, id) => items.create(id, sale)],
  ])('keeps a later write waiting that would replace its effect: %s', async (_, write, later) => {
    const { id, attempt } = await newRequest();
    const { item } = attempt('response');
    await fails(write(item, id));
    await expect(later(item, id)).rejects.toMatchObject(mustWait);
    expect(await write(item, id)).toMatchObject({ replayed: true });
    expect(await later(item, id)).toMatchObject({ replayed: false });
  });

  it.each<[string, Write, Write]>([
    ['field', update({ label: 'busy' }), update(sale)],
    ['element', update({ tags: { add: ['a'] } }), update({ tags: { remove: ['b'] } })],
    ['key', hourOf('ada'), update({ hours: { removeKeys: ['bob'] } })],
    ['entity', update({ label: 'busy' }), (items, id) => items.create(`${id}b`, { label: 'idle' })],
    ['time', update({ ...sale, label: serverTime() }), update({ label: serverTime() })],
  ])('is a retry after a write of another %s', async (_, write, between) => {
    const { id, attempt } = await newRequest();
    const { item } = attempt('response');
    await fails(write(item, id));
    await between(item, id);
    expect(await write(item, id)).toMatchObject({ replayed: true });
  });

  type Rename = (session: Shop, id: string, name: string) => Promise<unknown>;
  describe.each<[string, Rename]>([
    ['update', ({ user }, id, name) => user.update(id, { name })],
    ['transact', (session, id, name) => session.transact([{ type: 'user', id, update: { name } }])],
    [
      'a transaction function',
      (session, id, name) => session.transact('u', name, (tx) => tx.user.update(id, { name })),
    ],
    ['unique', (session, id, name) => session.unique(unique).update(id, { name, handle: id + name })],
    ['batch', (session, id, name) => session.batch([{ type: 'user', id, update: { name } }])],
  ])('with %s', (_, rename) => {
    async function newUser() {
      const { id, attempt } = await newRequest();
      await other().unique(unique).create(id, { email: id, handle: id });
      // Names are unique, so each has the id after its first word.
      const nameOf = async () =>
        (await other().user.read(id, { consistency: 'strong' })).value?.name?.split(' ')[0];
      const work = (session: Shop) =>
        rename(session, id, `busy ${id}`).finally(() => rename(session, id, `idle ${id}`));
      return { id, attempt, nameOf, work };
    }

    it('is not stored after the write in finally, when the request is retried', async () => {
      const { attempt, nameOf, work } = await newUser();
      await fails(work(attempt('request')));
      await work(attempt());
      expect(await nameOf()).toBe('idle');
    });

    it('is not stored after the write in finally, when session.retry repeats it', async () => {
      const { attempt, nameOf, work } = await newUser();
      const session = attempt('request');
      await session.retry('work', () => work(session));
      expect(await nameOf()).toBe('idle');
    });

    it('leaves the value of the last successful write if a loop catches its failure', async () => {
      const { id, attempt, nameOf } = await newUser();
      const session = attempt('response');
      for (const name of ['busy', 'idle']) await rename(session, id, `${name} ${id}`).catch(() => undefined);
      await rename(session, id, `busy ${id}`);
      expect(await nameOf()).toBe('busy');
    });
  });

  describe.each<
    [string, (session: Shop, change: { id: string; update?: typeof sale; delete?: true }) => Promise<unknown>]
  >([
    ['single writes', ({ item }, { id, update }) => (update ? item.update(id, update) : item.delete(id))],
    ['a batch', (session, change) => session.batch([{ type: 'item', ...change } as never])],
  ])('before an update, and a delete in finally, as %s', (_, write) => {
    const handle = async (session: Shop, id: string) => {
      try {
        await session.item.update(`${id}b`, sale);
        await write(session, { id, update: sale });
      } finally {
        await session.item.update(id, { label: 'closed' });
        await write(session, { id, delete: true });
      }
    };

    it('fails each retry before it creates the entity again', async () => {
      const { id, attempt } = await newRequest();
      await fails(handle(attempt('request'), id));
      for (const retry of [attempt(), attempt()])
        await expect(handle(retry, id)).rejects.toMatchObject({
          code: 'mutation_reused',
          retryable: false,
          message: expect.stringContaining('has taken effect'),
        });
      expect((await other().item.read(id)).value).toBeNull();
    });

    it('accepts the delete of a retry if the first attempt has stored the update', async () => {
      const { id, attempt } = await newRequest();
      await fails(handle(attempt('none', 'none', 'none', 'response'), id));
      await handle(attempt(), id);
      expect((await other().item.read(id)).value).toBeNull();
    });
  });

  it('fails the update of a retry that would follow a stored delete, in transactions', async () => {
    const { id, attempt } = await newRequest();
    const handle = (session: Shop) =>
      session.item
        .update(id, sale)
        .then(() => session.transact([{ type: 'user', id, update: { email: id } }]))
        .finally(() => session.transact([{ type: 'user', id, delete: true }]));
    await other().user.create(id, { email: id });
    await fails(handle(attempt('request')));
    await expect(handle(attempt())).rejects.toThrow('has taken effect');
  });

  it('accepts an early delete that has a purpose', async () => {
    const { id, attempt } = await newRequest();
    const handle = ({ item }: Shop) =>
      item
        .update(`${id}b`, sale)
        .then(() => item.update(id, { tags: { remove: ['a'] } }))
        .finally(() => item.delete(id, { purpose: 'clean up' }));
    await fails(handle(attempt('request')));
    await handle(attempt());
    expect((await other().item.read(id)).value).toBeNull();
  });

  it('accepts a delete that session.retry repeats after its entity was created again', async () => {
    const { id, attempt, state } = await newRequest();
    const session = attempt('none', 'none', 'request');
    await session.retry('replace', async () => {
      await session.item.delete(id);
      await session.item.update(id, sale);
      await session.item.update(`${id}b`, sale);
    });
    expect((await state()).sold).toBe(1);
  });

  it('does not unblock an earlier change of its batch', async () => {
    const { id, attempt } = await newRequest();
    const session = attempt('response');
    await fails(session.item.update(id, { label: 'busy' }));
    const outcomes = await session.batch(
      ['idle', 'busy'].map((label) => ({ type: 'item' as const, id, update: { label } })),
      { settled: true },
    );
    expect(outcomes).toMatchObject([{ error: mustWait }, { ok: true }]);
    expect((await session.item.read(id)).value?.label).toBe('busy');
  });

  it('keeps a delete waiting if it creates an empty entity', async () => {
    const { id, attempt } = await newRequest();
    const { item } = attempt('request');
    await fails(item.create(`${id}b`, {}));
    await expect(item.delete(`${id}b`)).rejects.toMatchObject(mustWait);
  });

  it('keeps a write waiting if the repeat of a transaction function fails before its changes', async () => {
    const { id, attempt } = await newRequest();
    const session = attempt('request');
    await fails(session.transact('u', 'lock', (tx) => tx.user.update(id, { name: 'busy' })));
    await fails(session.transact('u', 'lock', () => Promise.reject(openOutcome())));
    await expect(session.user.update(id, { name: 'idle' })).rejects.toMatchObject(mustWait);
  });

  it('keeps a write waiting if the last run of session.retry has not reached it', async () => {
    const { id, attempt, sell } = await newRequest();
    const session = attempt('none', 'request', 'request');
    const work = () => sell(session).then(() => session.item.update(id, { label: 'busy' }));
    await fails(session.retry('work', work, { attempts: 2 }));
    await expect(session.item.update(id, { label: 'idle' })).rejects.toMatchObject(mustWait);
  });

  it('ends a loop that retries with new values', async () => {
    const { id, attempt } = await newRequest();
    const { item } = attempt('request');
    for (let label = 0; label <= 100; label += 1) await fails(item.update(id, { label }));
    await expect(item.update(id, { label: 101 })).rejects.toMatchObject({
      code: 'invalid_request',
      message: expect.stringContaining('with the same values'),
    });
  });

  it('keeps the next round of an earlier conditional loop waiting', async () => {
    const { id, attempt } = await newRequest();
    const stale = await other().item.read(id);
    await other().item.update(id, { label: 'new' });
    const { item } = attempt('none', 'response');
    const release = (ifUnchanged: typeof stale) => item.update(id, { label: 'idle' }, { ifUnchanged });
    await expect(release(stale)).rejects.toThrow('precondition_failed');
    await fails(item.update(id, { label: 'busy' }));
    await expect(release(await item.read(id))).rejects.toMatchObject(mustWait);
  });

  it('notices another value in an object that the handler has changed', async () => {
    const { id, attempt } = await newRequest();
    const { item } = attempt('response');
    const label = { status: 'busy' };
    await fails(item.update(id, { label: { set: label } }));
    label.status = 'idle';
    await expect(item.update(id, { label: { set: label } })).rejects.toMatchObject(mustWait);
  });

  it('stays one step in a loop that also gets precondition_failed', async () => {
    const { id, attempt } = await newRequest();
    const stale = await other().item.read(id);
    const fresh = await other().item.update(id, { label: 'new' });
    const { item } = attempt('request', 'none', 'response');
    await fails(item.update(id, sale, { ifUnchanged: stale }));
    await expect(item.update(id, sale, { ifUnchanged: stale })).rejects.toThrow('precondition_failed');
    await fails(item.update(id, sale, { ifUnchanged: fresh }));
    for (const items of [item, attempt().item])
      expect(await items.update(id, sale, { ifUnchanged: fresh })).toMatchObject({ replayed: true });
  });
});

const isRejection = () => false;

describe('a call that a handler repeats after a rejection', { timeout: 60_000 }, () => {
  const steps = { work: () => Promise.resolve(), compensate: () => Promise.resolve(), isRejection };

  it.each<[string, (session: Shop, unit: Unit) => Promise<unknown>]>([
    ['a write', ({ item }, { id }) => item.update(id, { units: { spend: 150 } })],
    ['a take', (session, unit) => session.take('order', [{ ...unit, by: 150 }], steps)],
    [
      'a reservation',
      (session, unit) => session.withReservation('order', { ...unit, by: 150, forMillis: 60_000 }, steps),
    ],
  ])('takes effect once, although the retry of the request is not rejected: %s', async (_name, spend) => {
    const { id, attempt, state, unit } = await newRequest();
    const handle = (session: Shop) =>
      spend(session, unit).catch(async () => {
        await session.item.update(id, { units: { increment: 300 } });
        await spend(session, unit);
      });
    await handle(attempt());
    await handle(attempt());
    expect((await state()).taken).toBe(150 - 300);
  });
});

type Unit = Awaited<ReturnType<typeof newRequest>>['unit'];
type Around = (session: Shop, purpose: string, unit: Unit, work: () => Promise<unknown>) => Promise<unknown>;

describe.each<[string, number, Around]>([
  ['take', 1, (session, purpose, unit, work) => session.take(purpose, [unit], { work, isRejection })],
  [
    'withReservation',
    1,
    (session, purpose, unit, work) =>
      session.withReservation(
        purpose,
        { ...unit, forMillis: 3_600_000 },
        { work, compensate: () => expect.unreachable(), isRejection },
      ),
  ],
  ['retry', 0, (session, purpose, _, work) => session.retry(purpose, work, { attempts: 2 })],
  [
    'take inside retry',
    1,
    (session, purpose, unit, work) =>
      session.retry(purpose, () => session.take('units', [unit], { work, isRejection })),
  ],
])('a repeated %s', { timeout: 60_000 }, (_, taken, around) => {
  it.each([0, 1, 2, 3])('has the same writes, ids and keys if it fails after %i writes', async (count) => {
    const { attempt, sell, state, unit } = await newRequest();
    const ids = new Set<string>();
    for (const losses of lossesOfAttempts) {
      const session = attempt(...Array<Loss>(count).fill('none'), ...losses);
      const work = async () => {
        ids.add(session.newId() + session.headersFor('payment')['idempotency-key']);
        await sell(session);
        await sell(session);
      };
      await untilDone(() => around(session, 'order', unit, work));
      await untilDone(() => sell(session));
      ids.add(session.newId());
      expect({ ...(await state()), ids: ids.size }).toEqual({ sold: 3, taken, ids: 2 });
    }
  });

  it('keeps its units and keys if the work wraps an unknown outcome in its own error', async () => {
    const { attempt, state, unit } = await newRequest();
    const session = attempt();
    const keys = new Set<string>();
    const call = async () => keys.add(session.headersFor('payment')['idempotency-key']);
    const wrapped = new Error('checkout failed', { cause: new OutcomeUnknown('payment') });
    const failing = () => call().then(() => Promise.reject(wrapped));
    const thrown = await around(session, 'order', unit, failing).catch((error: unknown) => error);
    expect(taken === 0 ? thrown : (thrown as OutcomeUnknown).cause).toBe(wrapped);
    await around(session, 'order', unit, call);
    expect({ ...(await state()), keys: keys.size }).toMatchObject({ taken, keys: 1 });
  });

  it('shares no step with a concurrent one, in any order', async () => {
    const { attempt, sell, state, unit } = await newRequest();
    const ids = new Set<string>();
    const purposes = ['a', 'b'];
    for (const losses of lossesOfAttempts) {
      const session = attempt('none', 'none', ...losses);
      const order = (purpose: string) =>
        around(session, purpose, unit, async () => {
          ids.add(purpose + session.newId());
          await sell(session);
          await sell(session);
        });
      await Promise.all(purposes.reverse().map((purpose) => untilDone(() => order(purpose))));
      expect({ ...(await state()), ids: ids.size }).toEqual({ sold: 4, taken: 2 * taken, ids: 2 });
    }
  });
});

describe('the work of a take', () => {
  it('leaves its failed write to the handler', async () => {
    const { attempt, sell, unit } = await newRequest();
    const session = attempt('none', 'response');
    await fails(session.take('order', [unit], { work: () => sell(session), isRejection }));
    expect(await sell(session)).toMatchObject({ replayed: true });
  });

  it('is new for other units, and after a success', async () => {
    const { attempt, sell, state, unit } = await newRequest();
    const session = attempt('response');
    const take = (by: number) =>
      session.take('order', [{ ...unit, by }], { work: () => sell(session), isRejection });
    await fails(take(1));
    for (const by of [10, 1, 1]) await take(by);
    expect(await state()).toEqual({ sold: 3, taken: 12 });
  });

  it('does not change the steps of another session', async () => {
    const { attempt, sell, unit } = await newRequest();
    await attempt().take('order', [unit], { work: () => sell(attempt()), isRejection });
    expect(await sell(attempt())).toMatchObject({ replayed: true });
  });
});

describe('retry', () => {
  it('writes once if a branch of a failed run continues after the next run', async () => {
    const { attempt, sell, state } = await newRequest();
    const session = attempt('none', 'response');
    let resume = (): void => undefined;
    let late: Promise<unknown> | undefined;
    await session.retry('order', async () => {
      if (late) return sell(session);
      late = new Promise<void>((resolve) => (resume = resolve)).then(() => untilDone(() => sell(session)));
      throw openOutcome();
    });
    resume();
    await late;
    expect(await state()).toMatchObject({ sold: 1 });
  });

  it.each([
    [3, 'a retryable error', 'key', openOutcome()],
    [1, 'a rejection', 'key', new AtollError('invalid_value', 'no', { retryable: false })],
    [
      1,
      'a rejection with a retryable cause',
      'key',
      new AtollError('invalid_value', 'no', { retryable: false, cause: openOutcome() }),
    ],
    [1, 'a foreign error', 'key', new Error('declined')],
    [1, 'a retryable error without a key', undefined, openOutcome()],
  ])('makes %i runs for %s', async (runs, _, key, error) => {
    const work = vi.fn(() => Promise.reject(error));
    const session = client('us').session({ request: { key, user: 'ada', content: null } });
    await expect(session.retry('order', work)).rejects.toBe(error);
    expect(work).toHaveBeenCalledTimes(runs);
  });

  it.each([0, 1.5, NaN])('rejects %d attempts', async (attempts) => {
    await expect(other().retry('order', async () => 1, { attempts })).rejects.toThrow('whole number above 0');
  });
});
