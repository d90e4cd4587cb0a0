import { it } from 'vitest';
import { build } from '../build.js';
import { sized } from '../scenario-size.js';
import { searchSeconds } from '../search.js';
import { expectSeedsToHold } from './expect-seeds.js';

const first = searchSeconds ?? 10;
const count = sized({ short: 16, full: 250 });

it(`keeps every invariant and converges in ${count} runs, from seed ${first}`, async () => {
  await build();
  await expectSeedsToHold(first, count);
});
