import { describe, expect, expectTypeOf, it } from 'vitest';
import { z } from 'zod';
import {
  AtollError,
  newMutationId,
  NoResponse,
  type AtollClient,
  type BatchChange,
  type BatchOutcome,
  type RetryableRequest,
  type Session,
} from '@atoll/client';
import type { BatchOutcome as RegionOutcome } from '@atoll/client/admin';
import { boundedCounter, counter, defineAtoll, entity, lastWriterWins, multiValue } from '@atoll/schema';
import { useTwoRegions } from './two-regions.js';

const schema = defineAtoll({
  entities: {
    cart: entity({
      fields: { views: counter(), coupon: lastWriterWins(z.string().max(8)), slot: multiValue(z.string()) },
    }),
    stock: entity({ fields: { units: boundedCounter({ min: 0 }), sold: counter() } }),
    wallet: entity({ fields: { units: boundedCounter({ min: 0 }) }, consistency: 'strong' }),
    account: entity({ fields: { cents: counter() }, consistency: 'strong', partitionBy: { idBefore: ':' } }),
  },
});
type Shop = typeof schema;
type Region = 'us' | 'eu';

const { servers, doors, regionOf, everywhere, ...regions } = useTwoRegions(schema);

/**
 * A busy machine must not move a call to another region. The doors of these tests refuse connections, which
 * needs no timeout.
 */
const client = (nearest: Region, options: { readonly timeoutMillis?: number } = {}) =>
  regions.client(nearest, { connectMillis: 60_000, ...options });

let ids = 0;
/** Later ids come later in a list. */
const newId = (): string => `id-${String((ids += 1)).padStart(5, '0')}`;
const request = (key: string): RetryableRequest => ({ key, user: 'ann', content: 'checkout' });
const keys = [
  ['with a region and a time', () => newMutationId('eu')],
  ['without them', newId],
] as const;

const view = { field: 'views', op: 'increment', by: 1 } as const;
const coupon = (value: string) => ({ field: 'coupon', op: 'set', value }) as const;
const pay = (by: number) => ({ field: 'cents', op: 'increment', by }) as const;
const viewsOf = (...listed: readonly string[]) =>
  everywhere(async ({ cart }) => (await cart.readMany(listed)).map(({ value }) => value?.views));
const codesOf = (outcomes: readonly BatchOutcome[]) =>
  outcomes.map((one) => (one.ok ? 'ok' : one.error.code));

/**
 * The region executes the next call of this method. Then its response is lost, and the region is out of
 * reach.
 */
function loseResponse(atoll: AtollClient<Shop>, name: Region, method: 'batch' | 'change' | 'transact') {
  const region = regionOf(atoll, name);
  const send = region[method] as (...call: unknown[]) => Promise<unknown>;
  region[method] = async (...call: unknown[]) => {
    region[method] = send as never;
    await send(...call);
    await doors[name].close();
    throw new NoResponse('the connection was lost', true);
  };
}

/** A session of us that has seen a change which only eu has. */
async function aheadOfUs(change: (session: Session<Shop>) => Promise<unknown>): Promise<Session<Shop>> {
  servers.cut();
  const inEu = client('eu').session();
  await change(inEu);
  return client('us').session({ token: inEu.token });
}

/** What a session shows must not be missing in its next read, without a sign of that. */
async function expectNoStepBack(
  id: string,
  show: (session: Session<Shop>) => Promise<unknown>,
): Promise<void> {
  const session = client('eu').session();
  await show(session);
  const inUs = client('us').session({ token: session.token });
  expect(await inUs.cart.read(id, { maxWaitMillis: 10 })).toMatchObject({ region: 'us', syncing: true });
}

const strictly = { consistency: 'session', maxWaitMillis: 10 } as const;
const notCaughtUp = { code: 'not_caught_up' };

describe('a list', () => {
  it('has each entity once, although its region fails between two pages', async () => {
    const session = client('eu').session();
    const [before, ...created] = Array.from({ length: 6 }, newId);
    await session.batch(created.map((id) => ({ type: 'cart', id, create: { views: 1 } })));
    const first = await session.cart.list({ after: before, limit: 3 });
    await viewsOf(...created);
    await doors.eu.close();
    const second = await session.cart.list({ after: first.next, limit: 3 });
    expect([first.region, second.region, second.next]).toEqual(['eu', 'us', null]);
    const listed = [...first.entities, ...second.entities];
    expect(listed.map(({ id, value }) => [id, value.views])).toEqual(created.map((id) => [id, 1]));
  });

  it('waits for the writes of its session, or says that it does not have them', async () => {
    const [after, id] = [newId(), newId()];
    const { cart } = await aheadOfUs((session) => session.cart.change(id, view));
    await expect(cart.list({ after, ...strictly })).rejects.toMatchObject(notCaughtUp);
    expect(await cart.list({ after, consistency: 'eventual' })).toMatchObject({
      entities: [],
      syncing: false,
    });
    servers.heal();
    expect(await cart.list({ after, maxWaitMillis: 30_000 })).toMatchObject({
      entities: [{ id }],
      region: 'us',
    });
    const behind = await aheadOfUs((session) => session.cart.change(newId(), view));
    expect(await behind.cart.list({ after: id, maxWaitMillis: 10 })).toMatchObject({
      entities: [],
      syncing: true,
    });
  });

  it('makes the last entity of a long page part of the session', async () => {
    const [after, ...created] = Array.from({ length: 501 }, newId);
    await client('eu')
      .session()
      .batch(created.map((id) => ({ type: 'cart', id, create: { views: 1 } })));
    await viewsOf(...created);
    servers.cut();
    const { id } = await client('eu').session().cart.change(newId(), view);
    await expectNoStepBack(id, ({ cart }) => cart.list({ after, limit: 1_000 }));
  });
});

describe('a batch', () => {
  it('has one outcome per change, and its session reads them in another region', async () => {
    const [a, b, c] = [newId(), newId(), newId()];
    const session = client('eu').session();
    const outcomes = await session.batch(
      [
        { type: 'cart', id: a, create: { views: 1 }, note: 'imported' },
        { type: 'cart', id: a, create: { views: 1 } },
        { type: 'cart', id: b, change: coupon('much too long') },
        { type: 'cart', id: b, change: view, ifExists: true },
        { type: 'cart', id: c, change: [view, view] },
        { type: 'cart', id: c, delete: true },
      ],
      { settled: true },
    );
    const rejected = 'precondition_failed';
    expect(codesOf(outcomes)).toEqual(['ok', rejected, 'invalid_value', rejected, 'ok', 'ok']);
    expect(outcomes[0]).toMatchObject({ written: { type: 'cart', id: a, changed: true, region: 'eu' } });
    const { cart } = client('us').session({ token: session.token });
    expect((await cart.readMany([a, b, c])).map(({ value }) => value?.views)).toEqual([
      1,
      undefined,
      undefined,
    ]);
    expect((await cart.history(a)).entries).toMatchObject([{ note: 'imported' }]);
    expect(await session.batch([])).toEqual([]);
  });

  it('makes the other changes if one is malformed', async () => {
    const outcomes = await client('eu')
      .session()
      .batch(
        [newId(), '..', newId()].map((id) => ({ type: 'cart', id, change: view })),
        { settled: true },
      );
    expect(codesOf(outcomes)).toEqual(['ok', 'invalid_request', 'ok']);
  });

  it('can have more changes than one request', async () => {
    const created = Array.from({ length: 501 }, newId);
    const outcomes = await client('eu')
      .session()
      .batch(created.map((id) => ({ type: 'cart', id, change: view })));
    expect(outcomes.map((outcome) => outcome.ok && outcome.written.id)).toEqual(created);
  });

  it('counts each change once when its response is lost, and another region gets it', async () => {
    const [a, b] = [newId(), newId()];
    const atoll = client('eu');
    servers.cut();
    loseResponse(atoll, 'eu', 'batch');
    const outcomes = await atoll.session().batch([a, b, a].map((id) => ({ type: 'cart', id, change: view })));
    expect(outcomes).toMatchObject(Array(3).fill({ written: { region: 'us' } }));
    servers.heal();
    await doors.eu.open();
    expect(await viewsOf(a, b)).toEqual(Array(2).fill([2, 1]));
  });

  it.each(keys)(
    'counts once when its request is retried in another order, with a key %s',
    async (_name, newKey) => {
      const [a, b, key] = [newId(), newId(), newKey()];
      const send = (region: Region, listed: readonly string[]) =>
        client(region)
          .session({ request: request(key) })
          .batch(listed.map((id) => ({ type: 'cart', id, change: view })));
      servers.cut();
      await send('eu', [a, a, b]);
      await send('us', [b, a, a]);
      servers.heal();
      expect(await viewsOf(a, b)).toEqual(Array(2).fill([2, 1]));
    },
  );

  /**
   * Both regions reject the changes that `isRejected` picks as overloaded, and execute the others. Returns
   * the ids of each request.
   */
  function overload(atoll: AtollClient<Shop>, isRejected: (id: string) => boolean): readonly string[][] {
    const requests: string[][] = [];
    for (const name of ['us', 'eu'] as const) {
      const region = regionOf(atoll, name);
      const { batch } = region;
      const problem = { status: 429, code: 'overloaded', retryable: true, title: '', detail: '', errors: [] };
      const rejection: RegionOutcome = {
        ok: false,
        error: { ...problem, type: '', requestId: '1', region: name },
      };
      region.batch = async (changes, call) => {
        requests.push(changes.map(({ id }) => id));
        const accepted = changes.filter(({ id }) => !isRejected(id));
        const result =
          accepted.length > 0 ? await batch(accepted, call) : { outcomes: [], region: name, session: null };
        return {
          ...result,
          outcomes: changes.map((one) => result.outcomes[accepted.indexOf(one)] ?? rejection),
        };
      };
    }
    return requests;
  }

  it('retries only the changes that were rejected, and keeps the order of each entity', async () => {
    const [a, b] = [newId(), newId()];
    const atoll = client('eu');
    let rejections = 0;
    const requests = overload(atoll, (id) => id === a && (rejections += 1) === 1);
    const session = atoll.session();
    const outcomes = await session.batch([
      { type: 'cart', id: a, change: coupon('first') },
      { type: 'cart', id: b, change: view },
      { type: 'cart', id: a, change: coupon('second') },
    ]);
    expect(codesOf(outcomes)).toEqual(['ok', 'ok', 'ok']);
    expect(requests).toEqual([[a, b], [a], [a]]);
    expect((await session.cart.read(a)).value?.coupon).toBe('second');
  });

  it('retries a limited part of an overload, and retries again soon after it', async () => {
    const atoll = client('eu');
    let isOverloaded = true;
    const requests = overload(atoll, () => isOverloaded);
    const write = () =>
      atoll.session().batch([{ type: 'cart', id: newId(), change: view }], { settled: true });
    await Promise.all(Array.from({ length: 500 }, write));
    expect(requests.length).toBeLessThanOrEqual(500 + 128);
    isOverloaded = false;
    await Promise.all(Array.from({ length: 25 }, write));
    isOverloaded = true;
    const before = requests.length;
    await write();
    expect(requests.length - before).toBe(2);
  });

  it('keeps its successes in the session when it gives up, and sends no later change', async () => {
    const [a, b] = [newId(), newId()];
    const atoll = client('eu', { timeoutMillis: 0 });
    const requests = overload(atoll, (id) => id === a);
    servers.cut();
    const session = atoll.session();
    const outcomes = await session.batch(
      [a, b, a].map((id) => ({ type: 'cart', id, change: view })),
      { settled: true },
    );
    expect(codesOf(outcomes)).toEqual(['overloaded', 'ok', 'unavailable']);
    expect(requests).toEqual([[a, b]]);
    const read = client('us').session({ token: session.token }).cart.read(b, strictly);
    await expect(read).rejects.toMatchObject(notCaughtUp);
  });

  it('says of a rejected change that another region may have stored it', async () => {
    const [a, b] = [newId(), newId()];
    const atoll = client('eu');
    servers.cut();
    await client('us').session().cart.create(a, { views: 1 });
    loseResponse(atoll, 'eu', 'batch');
    const outcomes = await atoll.session().batch(
      [a, b].map((id) => ({ type: 'cart', id, create: { views: 1 } })),
      { settled: true },
    );
    expect(outcomes).toMatchObject([{ error: { code: 'unavailable', retryable: true } }, { ok: true }]);
  });

  it('continues without changes of its session that are out of reach', async () => {
    const session = await aheadOfUs(({ cart }) => cart.change(newId(), view));
    const outcomes = await session.batch([{ type: 'cart', id: newId(), change: view }], {
      maxWaitMillis: 1_500,
    });
    expect(outcomes).toMatchObject([{ written: { region: 'us' } }]);
  });

  it('takes units from another region for the changes that need them', async () => {
    const [tea, cup] = [await stocked(10), await stocked(10)];
    const session = client('eu').session();
    servers.cut();
    const spend = (id: string, by: number) =>
      ({ type: 'stock', id, change: { field: 'units', op: 'spend', by } }) as const;
    await session.batch([spend(tea, 5)]);
    const outcomes = await client('eu')
      .session()
      .batch([spend(tea, 5), spend(cup, 5), spend(newId(), 1)], { maxWaitMillis: 1_500, settled: true });
    expect(outcomes).toMatchObject([
      { written: { region: 'us' } },
      { written: { region: 'eu' } },
      { error: { code: 'insufficient_escrow', retryable: false } },
    ]);
  });
});

describe('a transaction', () => {
  const accounts = () => {
    const customer = newId();
    return [`${customer}:giro`, `${customer}:savings`] as const;
  };
  const transfer = ([from, to]: readonly [string, string]) =>
    [
      { type: 'account', id: from, change: pay(-5) },
      { type: 'account', id: to, change: pay(5) },
    ] as const;
  const centsOf = async (listed: readonly string[]) => {
    const reads = await client('us').session().account.readMany(listed, { consistency: 'strong' });
    return reads.map(({ value }) => value?.cents);
  };

  it('makes all changes or none', async () => {
    const [giro, savings] = accounts();
    const session = client('eu').session();
    expect(await centsOf([giro]), 'the shard has a leader').toEqual([undefined]);
    const rejected = session.transact([
      { type: 'account', id: giro, change: pay(-5) },
      { type: 'account', id: savings, change: pay(5), ifExists: true },
    ]);
    await expect(rejected).rejects.toMatchObject({ code: 'precondition_failed' });
    expect(await centsOf([giro, savings])).toEqual([undefined, undefined]);
    const written = await session.transact(transfer([giro, savings]), { note: 'saved' });
    expect(written).toMatchObject([giro, savings].map((id) => ({ id, changed: true, replayed: false })));
    const { account } = client('us').session({ token: session.token });
    expect((await account.history(giro)).entries).toMatchObject([{ dot: written[0]?.dot, note: 'saved' }]);
    expect(await centsOf([giro, savings])).toEqual([-5, 5]);
  });

  it('counts once when its response is lost, and another region gets it', async () => {
    const pair = accounts();
    const atoll = client('eu');
    loseResponse(atoll, 'eu', 'transact');
    const written = await atoll.session().transact(transfer(pair));
    expect(written).toMatchObject(Array(2).fill({ region: 'us', replayed: true }));
    expect(await centsOf(pair)).toEqual([-5, 5]);
  });

  it.each(keys)('counts once when its request is retried, with a key %s', async (_name, newKey) => {
    const [pair, key] = [accounts(), newKey()];
    const session = (region: Region) => client(region).session({ request: request(key) });
    await session('eu').transact(transfer(pair));
    await session('us').transact(transfer(pair));
    const reordered = session('eu').transact(transfer(pair).toReversed());
    await expect(reordered).rejects.toMatchObject({ code: 'mutation_reused' });
    expect(await centsOf(pair)).toEqual([-5, 5]);
  });
});

describe('a history', () => {
  const written = async (): Promise<string> => {
    const id = newId();
    const { cart } = client('eu').session();
    for (const note of ['1', '2', '3']) await cart.change(id, view, { note });
    await viewsOf(id);
    return id;
  };

  it('continues in the region of its first page', async () => {
    const id = await written();
    const first = await client('eu').session().cart.history(id, { limit: 2 });
    const second = await client('us').session().cart.history(id, { limit: 2, after: first.next });
    expect(first).toMatchObject({ entries: [{ note: '3' }, { note: '2' }], region: 'eu' });
    expect(second).toMatchObject({ entries: [{ note: '1' }], region: 'eu', next: null });
  });

  it('begins again in another region when that region fails', async () => {
    const id = await written();
    const { cart } = client('eu').session();
    const { next: after } = await cart.history(id, { limit: 2 });
    await doors.eu.close();
    const rejected = { code: 'page_of_other_region', retryable: false };
    await expect(cart.history(id, { after })).rejects.toMatchObject(rejected);
    expect(await cart.history(id)).toMatchObject({ entries: { length: 3 }, region: 'us' });
  });

  it('waits for the writes of its session, and becomes part of the session', async () => {
    const id = newId();
    const { cart } = await aheadOfUs((session) => session.cart.change(id, view));
    await expect(cart.history(id, strictly)).rejects.toMatchObject(notCaughtUp);
    expect(await cart.history(id, { maxWaitMillis: 10 })).toMatchObject({ entries: [], syncing: true });
    await expectNoStepBack(id, (session) => session.cart.history(id));
  });
});

describe('a conflict', () => {
  const slot = (value: string) => ({ field: 'slot', op: 'set', value }) as const;

  /** A cart whose slot has two values, which both regions know. */
  async function conflicting(): Promise<string> {
    const id = newId();
    servers.cut();
    for (const region of ['us', 'eu'] as const) await client(region).session().cart.change(id, slot(region));
    servers.heal();
    await viewsOf(id);
    return id;
  }

  /** A conflict that only eu knows: it has received the change of us, but us has not received that of eu. */
  async function conflictingInEu(): Promise<string> {
    const id = newId();
    servers.cut();
    for (const region of ['us', 'eu'] as const) await client(region).session().cart.change(id, slot(region));
    servers.healTowards('eu');
    await expect.poll(async () => (await client('eu').session().cart.read(id)).conflicts).toHaveLength(1);
    return id;
  }

  it('is listed and resolved once, although the response is lost', async () => {
    const id = await conflicting();
    const atoll = client('eu');
    const { cart } = atoll.session();
    const read = await cart.read(id);
    const conflict = (await cart.conflicts({ id })).conflicts[0]!;
    const open = { id, field: 'slot', decision: 'user' } as const;
    expect((await cart.conflicts(open)).conflicts).toEqual([conflict]);
    expect((await cart.conflicts({ ...open, field: 'coupon' })).conflicts).toEqual([]);
    servers.cut();
    loseResponse(atoll, 'eu', 'change');
    const written = await cart.restore(conflict, conflict.sides[0]!, { basedOn: read, note: 'called' });
    expect(written).toMatchObject({ id, region: 'us' });
    servers.heal();
    await doors.eu.open();
    const resolved = { value: { slot: conflict.sides[0]!.region }, conflicts: [] };
    expect(await everywhere((session) => session.cart.read(id))).toMatchObject([resolved, resolved]);
  });

  it('is listed in pages of any region', async () => {
    const [older, newer] = [await conflicting(), await conflicting()];
    const first = await client('eu').session().cart.conflicts({ limit: 1 });
    const second = await client('us').session().cart.conflicts({ limit: 1, after: first.next });
    const listed = [...first.conflicts, ...second.conflicts].map(({ entityId }) => entityId);
    expect({ listed, region: second.region }).toEqual({ listed: [older, newer], region: 'us' });
  });

  it('is awaited in a region that does not have it yet', async () => {
    const id = await conflictingInEu();
    const inEu = client('eu').session();
    const conflict = (await inEu.cart.conflicts({ id })).conflicts[0]!;
    const atoll = client('us');
    const { cart } = atoll.session({ token: inEu.token });
    await expect(cart.conflicts(strictly)).rejects.toMatchObject(notCaughtUp);
    const basedOn = await inEu.cart.read(id);
    const us = regionOf(atoll, 'us');
    const { change } = us;
    us.change = (...call) => {
      servers.heal();
      return change(...call);
    };
    expect(
      await cart.restore(conflict, conflict.sides[0]!, { basedOn, maxWaitMillis: 30_000 }),
    ).toMatchObject({
      region: 'us',
    });
  });
});

/** An item whose units are added in us. eu has requested its share, and both know that. */
async function stocked(by: number): Promise<string> {
  const id = newId();
  await client('us').session().stock.change(id, { field: 'units', op: 'increment', by });
  const { stock } = client('eu').session();
  await expect.poll(async () => (await stock.read(id)).value?.units.escrowHere).toBe(by / 2);
  return id;
}

describe('a reservation', () => {
  const two = (id: string, forMillis = 600_000) =>
    ({ type: 'stock', id, field: 'units', by: 2, forMillis }) as const;
  const unitsOf = (id: string) =>
    everywhere(async ({ stock }) => {
      const { value, reserved = 0 } = (await stock.read(id)).value!.units;
      return { value, reserved };
    });
  const left = (value: number, reserved = 0) => Array(2).fill({ value, reserved });
  const paid = { kind: 'confirmed', result: 'paid' };

  /** Steps that record their calls. */
  function payment(work: () => Promise<unknown> = () => Promise.resolve()) {
    const calls: string[] = [];
    return {
      calls,
      async work() {
        calls.push('work');
        await work();
        return 'paid';
      },
      isRejection: (error: unknown) => String(error).includes('declined'),
      compensate: async (result: string, { code }: AtollError) => void calls.push(`undo ${result}: ${code}`),
    };
  }

  it('holds the units during the work, and then takes them', async () => {
    const tea = await stocked(10);
    const steps = payment(async () => expect(await unitsOf(tea)).toEqual(left(8, 2)));
    expect(await client('eu').session().withReservation('order', two(tea), steps)).toEqual(paid);
    expect(await unitsOf(tea)).toEqual(left(8));
  });

  it('is cancelled when the work fails, and a retried request fails in the same way', async () => {
    const [tea, key] = [await stocked(10), newMutationId('eu')];
    const steps = payment(() => Promise.reject(new Error('declined')));
    for (const region of ['eu', 'us'] as const) {
      const session = client(region).session({ request: request(key) });
      await expect(session.withReservation('order', two(tea), steps)).rejects.toThrow('declined');
    }
    expect(steps.calls).toEqual(['work']);
    expect(await unitsOf(tea)).toEqual(left(10));
  });

  it('has its work compensated when it expires, also in a retried request', async () => {
    const [tea, key] = [await stocked(10), newMutationId('eu')];
    const steps = payment(async () => {
      const startMillis = Date.now();
      await expect.poll(() => Date.now()).toBeGreaterThan(startMillis + 1);
    });
    for (let attempts = 0; attempts < 2; attempts += 1) {
      const session = client('eu').session({ request: request(key) });
      expect(await session.withReservation('order', two(tea, 1), steps)).toMatchObject({
        kind: 'compensated',
      });
    }
    expect(steps.calls).toEqual(Array(2).fill(['work', 'undo paid: reservation_not_found']).flat());
  });

  it('is made and confirmed in another region when a region is lost with its response', async () => {
    const tea = await stocked(10);
    const atoll = client('eu');
    servers.cut();
    loseResponse(atoll, 'eu', 'change');
    expect(await atoll.session().withReservation('order', two(tea), payment())).toEqual(paid);
    servers.heal();
    await doors.eu.open();
    expect(await unitsOf(tea), 'the lost reservation waits for its expiry').toEqual(left(6, 2));
  });

  it('is not compensated while its region is down, and a retried request confirms it there', async () => {
    const [tea, key] = [await stocked(10), newMutationId('eu')];
    const steps = payment(() => doors.eu.close());
    const first = client('eu', { timeoutMillis: 100 }).session({ request: request(key) });
    const unknown = { code: 'unavailable', retryable: true };
    await expect(first.withReservation('order', two(tea), steps)).rejects.toMatchObject(unknown);
    expect(steps.calls).toEqual(['work']);
    await doors.eu.open();
    expect(await unitsOf(tea)).toEqual(left(8, 2));
    const again = client('us').session({ request: request(key) });
    expect(await again.withReservation('order', two(tea), payment())).toEqual(paid);
    expect(await unitsOf(tea)).toEqual(left(8));
  });

  it('stays while it is unknown whether the work was done', async () => {
    const [tea, key] = [await stocked(10), newMutationId('eu')];
    const silence = new AtollError('unavailable', 'the bank does not answer', { retryable: true });
    const session = client('eu').session({ request: request(key) });
    const steps = payment(() => Promise.reject(silence));
    await expect(session.withReservation('order', two(tea), steps)).rejects.toBe(silence);
    expect(await unitsOf(tea)).toEqual(left(8, 2));
  });

  it.each(keys)(
    'counts once when it is retried while its region is down, with a key %s',
    async (_name, newKey) => {
      const [tea, key] = [await stocked(10), newKey()];
      const session = () => client('eu').session({ request: request(key) });
      await session().withReservation('order', two(tea), payment());
      await unitsOf(tea);
      await doors.eu.close();
      expect(await session().withReservation('order', two(tea), payment())).toEqual(paid);
      const more = session().withReservation('order', { ...two(tea), by: 3 }, payment());
      await expect(more).rejects.toMatchObject({ code: 'mutation_reused' });
      await doors.eu.open();
      expect(await unitsOf(tea)).toEqual(left(8));
    },
  );

  it('does not begin the work while it could not be confirmed', async () => {
    const tea = await stocked(10);
    const atoll = client('eu', { timeoutMillis: 0 });
    const eu = regionOf(atoll, 'eu');
    const { change } = eu;
    eu.change = (entity, body, call) => change(entity, body, { ...call, maxWaitMillis: 100 });
    const steps = payment();
    servers.cut();
    const reserved = atoll.session({ request: request(newId()) }).withReservation('order', two(tea), steps);
    await expect(reserved).rejects.toMatchObject({ retryable: true });
    expect(steps.calls).toEqual([]);
  });

  it('counts once and compensates nothing when two regions make it for one request', async () => {
    const [tea, key] = [await stocked(10), newId()];
    const steps = payment();
    servers.cut();
    const attempts = (['us', 'eu'] as const).map((region) =>
      client(region)
        .session({ request: request(key) })
        .withReservation('order', two(tea), steps),
    );
    for (const region of ['us', 'eu'] as const) {
      const { stock } = client(region).session();
      await expect
        .poll(async () => (await stock.read(tea, { consistency: 'eventual' })).value?.units.reserved)
        .toBe(2);
    }
    servers.heal();
    expect(await Promise.all(attempts)).toEqual([paid, paid]);
    expect(await unitsOf(tea)).toEqual(left(8));
  });

  it('is confirmed in its region by a change of a client that is near another region', async () => {
    const tea = await stocked(10);
    const reserve = { field: 'units', op: 'reserve', by: 2, forMillis: 600_000 } as const;
    const { dot: reservation } = await client('eu').session().stock.change(tea, reserve);
    const { stock } = client('us').session();
    expect(await stock.change(tea, { field: 'units', op: 'confirm', reservation })).toMatchObject({
      region: 'eu',
    });
  });
});

/** The compiler checks this function. It is never called. */
export async function typesOfSessions(session: Session<Shop>): Promise<void> {
  const { entities } = await session.cart.list();
  expectTypeOf(entities[0]!.value.views).toEqualTypeOf<number>();
  const { entries } = await session.cart.history('1');
  expectTypeOf(entries[0]!.changes[0]!.field).toEqualTypeOf<'views' | 'coupon' | 'slot'>();
  const conflict = (await session.stock.conflicts()).conflicts[0]!;
  expectTypeOf(conflict.field).toEqualTypeOf<'units' | 'sold' | '*'>();
  expectTypeOf<BatchChange<Shop>['type']>().toEqualTypeOf<'cart' | 'stock' | 'wallet' | 'account'>();
  expectTypeOf<AtollClient<Shop>>().not.toHaveProperty('regions');

  // @ts-expect-error: a list has no level above `session`
  await session.cart.list({ consistency: 'quorum' });
  // @ts-expect-error: the field belongs to another type
  await session.cart.conflicts({ field: 'units' });
  // @ts-expect-error: the conflict belongs to another type
  await session.cart.restore(conflict, conflict.sides[0]!, { basedOn: await session.cart.read('1') });
  // @ts-expect-error: the operation belongs to another type
  await session.batch([{ type: 'stock', id: '1', change: view }]);
  // @ts-expect-error: there is no such type
  await session.batch([{ type: 'order', id: '1', delete: true }]);
  // @ts-expect-error: a change does one thing
  await session.batch([{ type: 'cart', id: '1', change: view, delete: true }]);
  // @ts-expect-error: a cart is not strong
  await session.transact([{ type: 'cart', id: '1', change: view }]);
  const steps = {
    work: () => Promise.resolve(),
    compensate: () => Promise.resolve(),
    isRejection: () => false,
  };
  const sold = { type: 'stock', id: '1', field: 'sold', by: 1, forMillis: 1 } as const;
  // @ts-expect-error: the field is no bounded counter
  await session.withReservation('order', sold, steps);
}

it('confirms a reservation of a strong type while the region that made it is out of reach', async () => {
  const id = newId();
  const { wallet } = client('us').session();
  await wallet.change(id, { field: 'units', op: 'increment', by: 5 });
  const { dot } = await wallet.change(id, { field: 'units', op: 'reserve', by: 2, forMillis: 60_000 });
  await doors[dot.startsWith('us') ? 'us' : 'eu'].close();
  await wallet.change(id, { field: 'units', op: 'confirm', reservation: dot });
  expect((await wallet.read(id, { consistency: 'strong' })).value?.units).toEqual({
    value: 3,
    escrowHere: 3,
  });
});

it('gives the units of a strong type back if another item is sold out', async () => {
  const id = newId();
  const { wallet } = client('us').session();
  await wallet.update(id, { units: { increment: 5 } });
  const units = [id, `${id}b`].map((one) => ({ type: 'wallet', id: one, field: 'units', by: 2 }));
  const session = client('us').session({ request: request(newId()) });
  const taken = session.take('order', units, { work: () => Promise.resolve(), isRejection: () => false });
  await expect(taken).rejects.toMatchObject({ code: 'insufficient_escrow' });
  expect((await wallet.read(id, { consistency: 'strong' })).value?.units.value).toBe(5);
});
