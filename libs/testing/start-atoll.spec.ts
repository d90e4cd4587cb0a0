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
