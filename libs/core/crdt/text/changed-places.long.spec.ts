import { expect, it } from 'vitest';
import { scenario } from '@atoll/test/properties/scenario.js';
import { text } from '../policies.js';
import { itemsMax } from './text-bounds.js';
import type { TextState } from './text-state.js';

it.each([2, 3])(
  'a text has room for 1,000 saves that each change 100 places, in version %i',
  { timeout: 300_000 },
  (protocol) => {
    const regions = scenario(text());
    for (let round = 0; round <= 1_000; round += 1) {
      const lines = Array.from({ length: 100 }, (_, line) => `line ${line} has ${1_000 + round} units`);
      const value = lines.join('\n');
      const save = { op: 'set', value, basedOn: regions.valueAt('us') ?? null };
      regions.write('us', save, { observed: 'all', protocol, isStable: true }).thenAt('us', value);
    }
    expect((regions.stateAt('us') as TextState).content.itemCount).toBeLessThan(0.9 * itemsMax);
  },
);
