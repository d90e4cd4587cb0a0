import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { newMutationId } from '@atoll/client';
import { unchangedFields, type SyncChange } from '@atoll/client/internal';
import { LiveService } from '@atoll/nestjs/internal';
import { addWinsMap, counter, defineAtoll, entity, lastWriterWins, multiValue } from '@atoll/schema';
import { useTwoRegions } from './two-regions.js';

const union = () =>
  multiValue(z.array(z.string()), {
    merge(siblings) {
      const items = [...new Set(siblings.flatMap((one) => one ?? []))].sort();
      if (items.includes('poison')) throw new Error('a bug');
      return items;
    },
  });
const strong = { consistency: 'strong', partitionBy: { idBefore: ':' } } as const;
const schema = defineAtoll({
  entities: {
    cart: entity({ fields: { items: union(), lists: addWinsMap(union()), views: counter() } }),
    user: entity({
      fields: { email: lastWriterWins(z.string()), prefs: union() },
      ...strong,
      unique: { fields: ['email'], claims: 'claim' },
    }),
    claim: entity({ fields: { owner: lastWriterWins(z.string()) }, ...strong }),
  },
});
const { servers, client, regionOf, everywhere, atoll } = useTwoRegions(schema);
const steady = { connectMillis: 30_000 };
const carts = (region: 'us' | 'eu' = 'us') => client(region, steady).session().cart;
const us = () => regionOf(client('us', steady), 'us');
const valuesOf = (id: string) => everywhere(async ({ cart }) => (await cart.read(id)).value);
const setItems = (...value: string[]) => ({ field: 'items', op: 'set', value }) as const;

/** Both regions create the cart during a partition. */
async function withSiblings(id: string, inEu = 'tea'): Promise<void> {
  servers.cut();
  await carts('us').create(id, { items: ['cup'], lists: { at: { wish: ['cup'] } } });
  await carts('eu').create(id, { items: [inEu], lists: { at: { wish: ['tea'] } } });
  servers.heal();
  await valuesOf(id);
}

describe('a register with merge', () => {
  it('shows the merged value, also in a map, and lists its conflict until the next write', async () => {
    await withSiblings('read');
    const merged = { items: ['cup', 'tea'], lists: { wish: ['cup', 'tea'] } };
    expect(await valuesOf('read')).toMatchObject([merged, merged]);
    expect((await us().list('cart', { select: 'items' })).entities[0]?.value).toEqual({
      items: merged.items,
    });
    expect(JSON.parse((await atoll('export', 'cart')).out)).toMatchObject({ value: merged });
    const basedOn = await carts().read('read');
    expect(basedOn.conflicts.map(({ field }) => field)).toEqual(['items', 'lists']);
    await carts().update('read', { items: ['tea'], lists: { at: { wish: [] } } }, { basedOn });
    expect(await carts().read('read')).toMatchObject({ value: { items: ['tea'] }, conflicts: [] });
  });

  it('rejects an update without basedOn, also if there are no siblings', async () => {
    await carts().create('blind', { items: ['cup'] });
    for (const update of [{ items: [] }, { lists: { at: { wish: [] } } }])
      await expect(carts().update('blind', update)).rejects.toMatchObject({
        code: 'observed_required',
        message: expect.stringContaining('basedOn') as string,
      });
  });

  it('accepts the version of an entity that does not exist, as the console sends it', async () => {
    const body = { operations: [setItems('cup')], observed: '-' };
    await us().change({ type: 'cart', id: 'new' }, body, { mutationId: newMutationId('us') });
    expect(await carts().read('new')).toMatchObject({ value: { items: ['cup'] } });
  });

  it('shows the siblings if merge fails, and reports that once', async () => {
    await withSiblings('failing', 'poison');
    const shown = { items: { siblings: [['cup'], ['poison']] } };
    expect(await valuesOf('failing')).toMatchObject([shown, shown]);
    expect(servers.reportedIn('us').map(String)).toEqual([
      expect.stringContaining('merge of cart.items has failed for cart/failing: a bug'),
    ]);
  });

  it('passes the condition unchanged with the merged value, and with no other', async () => {
    await withSiblings('condition');
    const write = (items: string[]) =>
      us().change(
        { type: 'cart', id: 'condition' },
        { operations: [{ field: 'views', op: 'increment', by: 1 }] },
        { mutationId: newMutationId('us'), conditions: { unchanged: unchangedFields({ items }, ['items']) } },
      );
    await expect(write(['cup'])).rejects.toMatchObject({ code: 'precondition_failed' });
    await expect(write(['cup', 'tea'])).resolves.toMatchObject({ changed: true });
  });

  it('passes that condition in each change of a dry run too', async () => {
    await withSiblings('dry');
    const changeIf = (...items: string[]) => ({
      kind: 'update' as const,
      operations: [{ field: 'views', op: 'increment', by: 1 }],
      conditions: { unchanged: unchangedFields({ items }, ['items']) },
    });
    const [merged, other] = [changeIf('cup', 'tea'), changeIf('cup')];
    const { outcomes } = await us().dryRun(
      [[merged], [merged, merged], [merged, other]].map((changes) => ({ type: 'cart', id: 'dry', changes })),
    );
    const failed = { error: { errors: [{ path: '/entities/2/changes/1/conditions/unchanged' }] } };
    expect(outcomes).toMatchObject([{ ok: true }, { ok: true }, failed]);
  });

  it('is updated together with a unique value, unless basedOn is outdated', { timeout: 60_000 }, async () => {
    const session = client('us', steady).session();
    const secret = 's'.repeat(32);
    const users = session.unique({ type: 'user', fields: ['email'], claims: 'claim', prefix: 'u:', secret });
    await users.create('u:1', { email: 'old', prefs: ['a'] });
    const basedOn = await session.user.read('u:1');
    await users.update('u:1', { email: 'new', prefs: ['b'] }, { basedOn });
    await expect(users.update('u:1', { email: 'late', prefs: [] }, { basedOn })).rejects.toMatchObject({
      code: 'precondition_failed',
    });
    expect(await users.find('email', 'new')).toMatchObject({ value: { prefs: ['b'] } });
  });

  it('is written by a browser whose rule reads it', async ({ onTestFinished }) => {
    await withSiblings('browser');
    const service = new LiveService({
      atoll: client('us', steady),
      report: (error) => expect.fail(String(error)),
    });
    onTestFinished(() => service.close());
    const change = ({ value }: { value: { items: string[] } }) => value.items.includes('tea');
    const { seen } = await us().read({ type: 'cart', id: 'browser' });
    const changes: SyncChange[] = [
      { key: newMutationId('us'), kind: 'update', operations: [setItems('jar')], version: seen },
    ];
    const caller = { user: 'ada', rules: { cart: { read: () => true, change } } };
    await service.sync(caller, { user: 'ada', type: 'cart', id: 'browser', after: {}, changes });
    expect(await carts().read('browser')).toMatchObject({ value: { items: ['jar'] } });
  });

  it('gets its merged value back from atoll undo, once', async () => {
    await withSiblings('undo');
    const { entries } = await us().history({ type: 'cart', id: 'undo' }, {});
    const since = Math.max(...entries.map(({ time }) => time.wallMillis)) + 1;
    await expect.poll(Date.now).toBeGreaterThan(since);
    await carts().update('undo', { items: [] }, { basedOn: await carts().read('undo') });
    const undo = () => atoll('undo', 'cart', 'undo', '--since', new Date(since).toISOString(), '--apply');
    expect((await undo()).out).toContain('1 reverted');
    expect(await carts().read('undo')).toMatchObject({ value: { items: ['cup', 'tea'] } });
    expect((await undo()).out).toContain('1 unchanged');
  });

  it('gets its merged value back when a delete is restored', async () => {
    await withSiblings('deleted');
    servers.cut();
    await carts('us').delete('deleted');
    await carts('eu').update('deleted', { views: { increment: 1 } });
    servers.heal();
    await valuesOf('deleted');
    const [conflict] = (await carts().conflicts({ id: 'deleted' })).conflicts;
    const edit = conflict!.sides.find(({ kind }) => kind === 'update')!;
    const { left } = await carts().restore(conflict!, edit, { basedOn: await carts().read('deleted') });
    expect([left, await carts().read('deleted')]).toMatchObject([[], { value: { items: ['cup', 'tea'] } }]);
  });

  it('is read and changed with the CLI', async () => {
    await withSiblings('cli');
    const { value, version } = JSON.parse((await atoll('--output', 'json', 'get', 'cart', 'cli')).out);
    expect(value.items).toEqual(['cup', 'tea']);
    const change = ['change', 'cart', 'cli', '--set', 'items=["jar"]'];
    expect((await atoll(...change)).err).toContain('observed');
    expect(await atoll(...change, '--observed', version)).toMatchObject({ code: 0 });
  });
});
