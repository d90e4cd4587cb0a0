import { it } from 'vitest';
import { sized } from '../scenario-size.js';
import { runSeeds } from './seeds.js';

it('keeps every invariant and converges, from seed 1', () => runSeeds(1, sized({ short: 25, full: 100 })));
