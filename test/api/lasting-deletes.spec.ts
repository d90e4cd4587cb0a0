import { describe, expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { newMutationId } from '@atoll/client';
import { eraseEntity } from '@atoll/client/admin';
import type { SyncChange, SyncResult } from '@atoll/client/internal';
import { LiveService } from '@atoll/nestjs/internal';
import {
  boundedCounter,
  counter,
  defineAtoll,
  entity,
  lastWriterWins,
  addWinsSet,
  removeWinsSet,
} from '@atoll/schema';
import { useTwoRegions } from './two-regions.js';

const fields = { name: lastWriterWins(z.string()), logins: counter(), roles: addWinsSet() };
const strong = { onDelete: 'delete-wins', consistency: 'strong', partitionBy: { idBefore: ':' } } as const;
const { client, regionOf, everywhere } = useTwoRegions(
  defineAtoll({
    entities: {
      account: entity({ fields, onDelete: 'delete-wins' }),
      member: entity({
        fields: { ...fields, name: lastWriterWins(z.string(), { required: true }) },
        onDelete: 'delete-wins',
      }),
      cart: entity({ fields: { ...fields, blocked: removeWinsSet(), credit: boundedCounter({ min: -3 }) } }),
      user: entity({ fields, ...strong }),
      author: entity({ fields, ...strong, unique: { fields: ['name'], claims: 'claim' } }),
      claim: entity({ fields: { owner: lastWriterWins(z.string()) }, ...strong }),
    },
  }),
);

const steady = { connectMillis: 60_000 };
const login = { logins: { increment: 1 } };
const wasDeleted = { code: 'precondition_failed', message: expect.stringContaining('was deleted') };
const wasErased = { code: 'precondition_failed', message: expect.stringContaining('was erased') };

async function deleted(type: 'account' | 'member' | 'cart' | 'user', id: string) {
  const session = client('us', steady).session();
  const entities = session[type] as typeof session.account;
  await entities.create(id, { name: 'Ada' });
  await entities.delete(id);
  return { session, entities };
}

async function erase(type: string, id: string): Promise<void> {
  const us = regionOf(client('us', steady), 'us');
  await eraseEntity(us, { type, id, reason: 'on request', dryRun: false });
}

describe('a deleted entity of a delete-wins type', () => {
  it.each(['account', 'member', 'user'] as const)('rejects a later update: %s', async (type) => {
    const { entities } = await deleted(type, 'p:later');
    await expect(entities.update('p:later', login)).rejects.toMatchObject(wasDeleted);
    await expect(entities.update('p:later', login)).rejects.toThrow(/create.*restoring.*If-Match/);
    expect(await everywhere(async (all) => (await all[type].read('p:later')).value)).toEqual([null, null]);
  });

  it('comes back by create, by restoring, and with the version of its tombstone', async () => {
    const { entities } = await deleted('account', 'back');
    for (const bringBack of [
      () => entities.create('back', { logins: 1 }),
      () => entities.update('back', login, { restoring: true }),
      async () => entities.update('back', login, { ifUnchanged: await entities.read('back') }),
    ]) {
      await bringBack();
      await entities.update('back', login);
      expect((await entities.read('back')).value).toEqual({ name: null, logins: 2, roles: [] });
      await entities.delete('back');
    }
  });

  it('accepts an update that only removes something, and stays deleted', async () => {
    const { entities } = await deleted('account', 'removal');
    await entities.update('removal', { roles: { remove: ['admin'] } });
    expect((await entities.read('removal')).value).toBeNull();
  });

  it('rejects the update in a batch, and the whole transaction that has it', async () => {
    const { session } = await deleted('user', 'p:gone');
    const gone = { type: 'user', id: 'p:gone', update: login } as const;
    expect(await session.batch([gone], { settled: true })).toMatchObject([{ ok: false, error: wasDeleted }]);
    await expect(session.transact([{ ...gone, id: 'p:other' }, gone])).rejects.toMatchObject(wasDeleted);
    expect((await session.user.read('p:other', { consistency: 'strong' })).value).toBeNull();
  });

  it('lets session.unique claim a released value again', async () => {
    const users = client('us', steady)
      .session()
      .unique({ type: 'author', fields: ['name'], claims: 'claim', prefix: 'u:', secret: 's'.repeat(32) });
    await users.create('u:1', { name: 'Ada' });
    await users.delete('u:1');
    await users.create('u:1', { name: 'Ada' });
    expect(await users.find('name', 'Ada', { consistency: 'strong' })).toMatchObject({ id: 'u:1' });
  });
});

describe('an entity of an update-wins type', () => {
  it('is filled again after a delete', async () => {
    const { entities } = await deleted('cart', 'again');
    await entities.update('again', login);
    expect((await entities.read('again')).value).toMatchObject({ logins: 1 });
  });

  it('stays erased after a removal and a delete', async () => {
    const { session, entities } = await deleted('cart', 'emptied');
    await erase('cart', 'emptied');
    await session.cart.update('emptied', { roles: { remove: ['admin'] }, blocked: { remove: ['spam'] } });
    await entities.delete('emptied');
    await expect(entities.update('emptied', login)).rejects.toMatchObject(wasErased);
  });

  it('stays erased after a delete and a spend, for which its region claims escrow', async () => {
    const { session, entities } = await deleted('cart', 'claimed');
    await erase('cart', 'claimed');
    await entities.delete('claimed');
    await expect(session.cart.update('claimed', { credit: { spend: 1 } })).rejects.toMatchObject(wasErased);
    await expect(entities.update('claimed', login)).rejects.toMatchObject(wasErased);
  });

  it('stays erased until it is created, even if a delete follows the erasure', async () => {
    const { entities } = await deleted('cart', 'erased');
    await erase('cart', 'erased');
    await expect(entities.update('erased', login)).rejects.toMatchObject(wasErased);
    await entities.delete('erased');
    await expect(entities.update('erased', login)).rejects.toMatchObject(wasErased);
    await entities.create('erased', { name: 'Bo' });
    await entities.delete('erased');
    await entities.update('erased', login);
    expect((await entities.read('erased')).value).toMatchObject({ name: null, logins: 1 });
  });
});

describe('a browser', () => {
  /** The request has the form that version 0.1 sends for its stored queue. */
  async function sync(type: string, id: string, basis?: Pick<SyncChange, 'version' | 'isBlind'>) {
    const service = new LiveService({ atoll: client('us', steady), report: () => undefined });
    onTestFinished(() => service.close());
    const operations = [{ field: 'logins', op: 'increment', by: 1 }];
    const changes = basis ? [{ key: newMutationId('us'), kind: 'update', operations, ...basis }] : [];
    const rules = { [type]: { read: () => true, change: () => true } };
    const body = { user: 'ada', type, id, after: {}, changes };
    return (await service.sync({ rules, user: 'ada' }, body)) as SyncResult;
  }

  it.each(['account', 'cart'] as const)('creates an entity again only if it saw it go: %s', async (type) => {
    await deleted(type, 'tab');
    if (type === 'cart') await erase(type, 'tab');
    const blind = await sync(type, 'tab', { version: {}, isBlind: true });
    expect(blind).toMatchObject({ outcomes: [{ code: 'unseen_delete' }], value: null });
    const aware = await sync(type, 'tab', { version: blind.seen });
    expect(aware).toMatchObject({ outcomes: [{ dot: {} }], value: { logins: 1 } });
  });

  it('has seen the delete if its change has no version', async () => {
    await deleted('account', 'no-version');
    expect(await sync('account', 'no-version', {})).toMatchObject({ value: { logins: 1 } });
  });
});
