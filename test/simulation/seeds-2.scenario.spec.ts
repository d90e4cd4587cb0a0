import { it } from 'vitest';
import { sized } from '../scenario-size.js';
import { expectSeedsToHold } from './expect-seeds.js';

// A file of its own, for the second core.
it('keeps every invariant and converges, from seed 251', () =>
  expectSeedsToHold(251, sized({ short: 18, full: 250 })));
