import { it } from 'vitest';
import { sized } from '../scenario-size.js';
import { runSeeds } from './seeds.js';

// A file of its own, for the second core.
it('keeps every invariant and converges, from seed 101', () => runSeeds(101, sized({ short: 3, full: 100 })));
