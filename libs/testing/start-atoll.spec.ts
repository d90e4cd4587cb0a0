import { beforeAll, expect, it } from 'vitest';
import { build } from '@atoll/test/build.js';
import { kitOptions } from '@atoll/test/contracts/test-kit.contract.js';
import type schema from '@atoll/test/contracts/test-kit-schema.js';
import { startAtoll } from './start-atoll.js';

const buildMillisMax = 300_000;

beforeAll(build, buildMillisMax);

it('starts regions in memory that merge the writes of a network partition', async () => {
  await using atoll = await startAtoll<typeof schema, 'us' | 'eu'>({ ...kitOptions, servers: false });
  await atoll.cut('eu');
  for (const session of [atoll.in.us, atoll.in.eu])
    await session.cart.update('1', { views: { increment: 1 } });
  await atoll.heal();
  await atoll.converged();
  expect(await atoll.everywhere(async ({ cart }) => (await cart.read('1')).value?.views)).toEqual([2, 2]);
});

it('ages writes, so that an entity expires exactly at the end of its lifetime', async () => {
  await using atoll = await startAtoll<typeof schema, 'us' | 'eu'>({ ...kitOptions, servers: false });
  const ids = () =>
    atoll.everywhere(async ({ visit }) => (await visit.list()).entities.map(({ id }) => id).join());
  await atoll.in.us.visit.create('old', {});
  await atoll.in.us.visit.create('renewed', {});
  await atoll.age('89d');
  // An empty update, which `atoll import --update` sends for an equal line.
  await atoll.in.eu.visit.update('renewed', {});
  await atoll.age('23h');
  expect(await ids()).toEqual(['old,renewed', 'old,renewed']);
  await atoll.age('1h');
  expect(await ids()).toEqual(['renewed', 'renewed']);
  await atoll.cut('eu');
  await expect(atoll.age('90d')).rejects.toThrow('while a region is away');
  await atoll.heal();
  await atoll.age('90d');
  expect(await ids()).toEqual(['', '']);
});
