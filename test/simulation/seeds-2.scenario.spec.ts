import { it } from 'vitest';
import { sized } from '../scenario-size.js';
import { runSeeds } from './seeds.js';

// A file of its own, for the second core.
it.each(sized({ short: [], full: [101] }))('keeps every invariant and converges, from seed %i', (first) =>
  runSeeds(first, 100),
);
