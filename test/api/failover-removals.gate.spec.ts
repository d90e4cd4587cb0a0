import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { RequestRejected, type Session } from '@atoll/client';
import { shardOfEntity } from '@atoll/core/events/sharding.js';
import {
  addWinsMap,
  addWinsSet,
  counter,
  defineAtoll,
  entity,
  flag,
  lastWriterWins,
  removeWinsSet,
  text,
} from '@atoll/schema';
import { useTwoRegions } from './two-regions.js';

const fields = {
  items: addWinsSet(),
  lines: addWinsMap(counter()),
  lists: addWinsMap(addWinsSet()),
  options: addWinsMap(flag({ concurrent: 'enable-wins' })),
  gift: flag({ concurrent: 'enable-wins' }),
  guests: removeWinsSet(),
  finished: flag({ concurrent: 'disable-wins' }),
  views: counter(),
  isOpen: lastWriterWins(z.boolean()),
  note: text(),
};
const schema = defineAtoll({
  entities: { cart: entity({ fields }), draft: entity({ fields, onDelete: 'delete-wins' }) },
});
const { client, doors, servers, regionOf, everywhere } = useTwoRegions(schema);

type Shopper = Session<typeof schema>;
type Write = (session: Shopper, id: string) => Promise<unknown>;

const notCaughtUp = { code: 'not_caught_up', retryable: true };
const addAll = {
  items: { add: ['tea'] },
  lines: { at: { tea: { increment: 2 } } },
  lists: { at: { later: { add: ['tea'] } } },
  options: { at: { wrap: true } },
  gift: true,
  guests: { add: ['ada'] },
  finished: true,
  views: { increment: 1 },
} as const;
const removeTea = { items: { remove: ['tea'] } } as const;

let idCount = 0;
function newIdInShard(shard: number): string {
  for (;;) {
    const id = String((idCount += 1));
    if (shardOfEntity({ type: 'cart', id }, { shards: 4, types: schema.entityTypes }) === shard) return id;
  }
}

/**
 * All regions have three carts. The user's last write, to the cart `own`, is only in eu, which is down.
 * `neighbour` is in the same shard, and `distant` in another one.
 */
async function failOver() {
  const [own, neighbour, distant] = [newIdInShard(0), newIdInShard(0), newIdInShard(1)];
  const before = client('eu', { connectMillis: 30_000 }).session();
  for (const id of [own, neighbour, distant]) await before.cart.update(id, { ...addAll, note: insert('ab') });
  await valuesOf(own);
  servers.cut();
  await before.cart.update(own, { ...addAll, note: insert('X') });
  await doors.eu.close();
  const atoll = client('eu', { connectMillis: 30_000 });
  return { own, neighbour, distant, atoll, session: atoll.session({ token: before.token }) };
}

const insert = (characters: string) => ({ splice: { index: 0, delete: 0, insert: characters } });

async function valuesOf(id: string) {
  servers.heal();
  await doors.eu.open();
  return everywhere(async ({ cart }) => (await cart.read(id)).value);
}

const update =
  (change: object): Write =>
  ({ cart }, id) =>
    cart.update(id, change);
const save =
  (change: object): Write =>
  async ({ cart }, id) =>
    cart.update(id, change, { basedOn: await cart.read(id) });

const removals: Readonly<Record<string, Write>> = {
  'a delete': ({ cart }, id) => cart.delete(id),
  'the removal of an element': update(removeTea),
  'the removal of a key': update({ lines: { removeKeys: ['tea'] } }),
  'a removal inside a map': update({ lists: { at: { later: { remove: ['tea'] } } } }),
  'a removal beside other operations': update({ ...removeTea, isOpen: true, views: { increment: 1 } }),
  'a flag that is switched off': update({ gift: false }),
  'a flag in a map that is switched off': update({ options: { at: { wrap: false } } }),
  'the operation remove': ({ cart }, id) => cart.change(id, { field: 'items', op: 'remove', element: 'tea' }),
  'the operation disable': ({ cart }, id) => cart.change(id, { field: 'gift', op: 'disable' }),
  'the operation reset': ({ cart }, id) =>
    cart.change(id, { field: 'views', op: 'reset', from: 1, to: 0 } as never),
  'a whole set without an element': save({ items: { set: ['cup'] } }),
  'a whole set with ifUnchanged': async ({ cart }, id) =>
    cart.update(id, { items: { set: ['cup'] } }, { ifUnchanged: await cart.read(id) }),
  'a whole map without a key': save({ lists: { set: { now: ['cup'] } } }),
  'a whole map without an inner element': save({ lists: { set: { later: ['cup'] } } }),
  'a whole map with a flag that is off': save({ options: { set: { wrap: false } } }),
  'an empty set in place of one that the read did not show': save({ lists: { at: { now: { set: [] } } } }),
  'an empty set in which removals win': save({ guests: { set: [] } }),
  'a removal after a read that is syncing': async ({ cart }, id) => {
    expect(await cart.read(id)).toMatchObject({ syncing: true });
    return cart.update(id, removeTea);
  },
  'a removal after another write': async ({ cart }, id) => {
    await cart.update(id, { isOpen: true });
    return cart.update(id, removeTea);
  },
};

const otherWrites: Readonly<Record<string, Write>> = {
  'adds and increments': update(addAll),
  'a register that is set to false': update({ isOpen: false }),
  'a whole set that only adds': save({ items: { set: ['cup', 'tea'] } }),
  'a creation with empty values': ({ cart }) =>
    cart.create(newIdInShard(0), { gift: false, items: { set: [] } }),
};

describe('after a failover to a region that is missing a write of the session', { timeout: 60_000 }, () => {
  it.each(Object.entries(removals))('%s fails only in the shard of that write', async (_name, remove) => {
    const { own, neighbour, distant, session } = await failOver();
    await expect(remove(session, own)).rejects.toMatchObject(notCaughtUp);
    await expect(remove(session, neighbour)).rejects.toMatchObject(notCaughtUp);
    await remove(session, distant);
    await expect(remove(session, own)).rejects.toMatchObject(notCaughtUp);
  });

  it.each(Object.entries(otherWrites))('the session continues with %s', async (_name, write) => {
    const { own, session } = await failOver();
    await expect(write(session, own)).resolves.toMatchObject({ region: 'us' });
  });

  it('a removal takes effect once the write has arrived', async () => {
    const { own, session } = await failOver();
    await expect(session.cart.update(own, removeTea)).rejects.toMatchObject(notCaughtUp);
    servers.heal();
    await session.cart.update(own, removeTea, { maxWaitMillis: 10_000 });
    expect(await valuesOf(own)).toMatchObject([{ items: [] }, { items: [] }]);
  });

  it('a removal that wins against the missing write continues, and takes effect', async () => {
    const { own, session } = await failOver();
    await session.cart.update(own, { guests: { remove: ['ada'] }, finished: false });
    const removed = { guests: [], finished: false };
    expect(await valuesOf(own)).toMatchObject([removed, removed]);
  });

  it('a write that restores an entity fails if the missing delete would win against it', async () => {
    const before = client('eu').session();
    await before.draft.update('1', { isOpen: true });
    await everywhere(({ draft }) => draft.read('1'));
    servers.cut();
    await before.draft.delete('1');
    await doors.eu.close();
    const { draft } = client('eu', { connectMillis: 30_000 }).session({ token: before.token });
    await expect(draft.update('1', { isOpen: false }, { restoring: true })).rejects.toMatchObject(
      notCaughtUp,
    );
  });

  it('a splice deletes the characters that its read has shown', async () => {
    const { own, session } = await failOver();
    await save({ note: { splice: { index: 0, delete: 1, insert: '' } } })(session, own);
    expect(await valuesOf(own)).toMatchObject([{ note: 'Xb' }, { note: 'Xb' }]);
  });

  it.each([
    ['first', false],
    ['after a read that is syncing', true],
  ])('a batch fails only its removals in that shard: %s', async (_name, readsFirst) => {
    const { own, neighbour, distant, session } = await failOver();
    if (readsFirst) await session.cart.read(own);
    const outcomes = await session.batch(
      [
        { type: 'cart', id: newIdInShard(0), update: addAll },
        { type: 'cart', id: own, update: removeTea },
        { type: 'cart', id: neighbour, delete: true },
        { type: 'cart', id: distant, update: removeTea },
      ],
      { settled: true },
    );
    const failed = { ok: false, error: notCaughtUp };
    expect(outcomes).toMatchObject([{ ok: true }, failed, failed, { ok: true }]);
  });

  it('all removals fail in a region of the previous version, and other writes continue', async () => {
    const { own, distant, atoll, session } = await failOver();
    const us = regionOf(atoll, 'us');
    const { change } = us;
    us.change = (...call) =>
      change(...call).catch((error: RequestRejected) => {
        const { caughtUpSession: _unknown, ...problem } = error.problem;
        throw new RequestRejected(problem as typeof error.problem);
      });
    for (const id of [own, distant]) {
      await expect(session.cart.update(id, removeTea)).rejects.toMatchObject(notCaughtUp);
      await session.cart.update(id, addAll);
    }
  });
});
