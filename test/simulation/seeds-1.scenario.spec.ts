import { it } from 'vitest';
import { sized } from '../scenario-size.js';
import { expectSeedsToHold } from './expect-seeds.js';

it('keeps every invariant and converges, from seed 1', () =>
  expectSeedsToHold(1, sized({ short: 18, full: 250 })));
