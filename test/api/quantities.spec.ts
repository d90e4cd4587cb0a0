import { describe, expect, it, onTestFinished } from 'vitest';
import { newMutationId, type EntityApi } from '@atoll/client';
import type { SyncResult } from '@atoll/client/internal';
import { operationsMax } from '@atoll/api/limits.js';
import { LiveService } from '@atoll/nestjs/internal';
import { addWinsMap, counter, defineAtoll, entity } from '@atoll/schema';
import { useTwoRegions } from './two-regions.js';

const fields = {
  lines: addWinsMap(counter({ min: 0 })),
  bags: addWinsMap(addWinsMap(counter({ min: 0 }))),
  debts: addWinsMap(counter()),
  views: counter(),
};
const cart = entity({ fields, indexes: { byViews: { by: ['views'] } } });
const { servers, client, regionOf, everywhere } = useTwoRegions(
  defineAtoll({ entities: { cart, order: entity({ fields, consistency: 'strong' }) } }),
);

type Carts = EntityApi<typeof cart>;
const steady = { connectMillis: 60_000 };
const cartsIn = (region: 'us' | 'eu'): Carts => client(region, steady).session().cart;
const tea = (increment: number) => ({ at: { tea: { increment } } });
const addTea = (by: number) => ({ lines: tea(by), bags: { at: { gift: tea(by) } }, debts: tea(by) });

async function valueOf(id: string) {
  const [inUs, inEu] = await everywhere(async (session) => (await session.cart.read(id)).value);
  expect(inEu).toEqual(inUs);
  return inUs;
}

async function apart(id: string, inUs: (carts: Carts) => Promise<unknown>, inEu = inUs) {
  await valueOf(id);
  servers.cut();
  await inUs(cartsIn('us'));
  await inEu(cartsIn('eu'));
  servers.heal();
  return valueOf(id);
}

/** One region removes the tea, and the other lowers it from 2 to 1. */
async function withMinusOneTea(id: string) {
  const noTea = { removeKeys: ['tea'] };
  await cartsIn('us').update(id, addTea(2));
  return apart(
    id,
    (carts) => carts.update(id, { lines: noTea, bags: { at: { gift: noTea } }, debts: noTea }),
    (carts) => carts.update(id, addTea(-1)),
  );
}

describe('a line below 1 in a map of quantities', () => {
  it('is omitted by reads and queries, while a map of plain counters shows it', async () => {
    const value = { lines: {}, bags: { gift: {} }, debts: { tea: -1 }, views: 0 };
    expect(await withMinusOneTea('read')).toEqual(value);
    const { entities } = await cartsIn('us').query('byViews', { where: { views: 0 } });
    expect(entities.find(({ id }) => id === 'read')?.value).toEqual(value);
  });

  it('is omitted by a strong read in each region', async () => {
    await client('us', steady).session().order.update('1', addTea(-1));
    for (const region of ['us', 'eu'] as const) {
      const { value } = await client(region, steady).session().order.read('1', { consistency: 'strong' });
      expect(value).toEqual({ lines: {}, bags: { gift: {} }, debts: { tea: -1 }, views: 0 });
    }
  });

  it('counts as 0 for the next addition, even if both regions add', async () => {
    await withMinusOneTea('add');
    expect(await apart('add', (carts) => carts.update('add', addTea(1)))).toEqual({
      lines: { tea: 2 },
      bags: { gift: { tea: 2 } },
      debts: { tea: 1 },
      views: 0,
    });
  });

  it('counts an addition once if it is retried in another region', async () => {
    await withMinusOneTea('retry');
    const operations = [{ field: 'lines', op: 'at', key: 'tea', then: { op: 'increment', by: 1 } }];
    const options = { mutationId: newMutationId('us') };
    servers.cut();
    for (const name of ['us', 'eu'] as const)
      await regionOf(client(name, steady), name).change(
        { type: 'cart', id: 'retry' },
        { operations },
        options,
      );
    servers.heal();
    expect((await valueOf('retry'))?.lines).toEqual({ tea: 1 });
  });

  it('counts as 0 for a later operation of the same write', async () => {
    const changes = [-5, 1].map(
      (by) => ({ field: 'lines', op: 'at', key: 'tea', then: { op: 'increment', by } }) as const,
    );
    await cartsIn('us').change('twice', changes);
    expect((await valueOf('twice'))?.lines).toEqual({ tea: 1 });
  });

  it('can be set from a read that omits it', async () => {
    await withMinusOneTea('set');
    const carts = cartsIn('us');
    const whole = { lines: { set: { tea: 3, cup: 0 } }, bags: { at: { gift: { at: { tea: 4 } } } } };
    await carts.update('set', whole, { basedOn: await carts.read('set') });
    const value = await valueOf('set');
    expect([value?.lines, value?.bags]).toEqual([{ tea: 3 }, { gift: { tea: 4 } }]);
  });

  it('does not make its removal, or a further decrement, count as a change', async () => {
    await withMinusOneTea('same');
    for (const lines of [tea(-1), { removeKeys: ['tea'] }])
      expect(await cartsIn('us').update('same', { lines })).toMatchObject({ changed: false });
  });

  it('does not reject the addition of a browser that has not seen its writes', async () => {
    await withMinusOneTea('tab');
    const service = new LiveService({ atoll: client('us', steady), report: () => undefined });
    onTestFinished(() => service.close());
    const operations = [{ field: 'lines', op: 'at', key: 'tea', then: { op: 'increment', by: 1 } }];
    const changes = [{ key: newMutationId('us'), kind: 'update', operations, version: {} }];
    const caller = { rules: { cart: { read: () => true, change: () => true } }, user: 'ada' };
    const body = { user: 'ada', type: 'cart', id: 'tab', after: {}, changes };
    expect(((await service.sync(caller, body)) as SyncResult).value?.lines).toEqual({ tea: 1 });
  });

  it('rejects a write whose removals would exceed the operations of an event', async () => {
    const keys = Array.from({ length: operationsMax / 2 + 1 }, (_, at) => `sku${at}`);
    const each = (increment: number) => ({
      lines: { at: Object.fromEntries(keys.map((key) => [key, { increment }])) },
    });
    await cartsIn('us').update('many', each(-1));
    await expect(cartsIn('us').update('many', each(1))).rejects.toMatchObject({ code: 'too_large' });
  });
});
