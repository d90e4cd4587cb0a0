import { describe, expect, it } from 'vitest';
import {
  scenario,
  type RegionName,
  type Scenario,
  type WriteOptions,
} from '@atoll/test/properties/scenario.js';
import type { Json } from '../../encoding/json.js';
import { addWinsMap, text } from '../policies.js';

const regionNames = ['us', 'eu', 'ap'] as const;

function create(regions: Scenario, region: RegionName, value: Json, options: WriteOptions = {}): Scenario {
  return regions.write(region, { op: 'set', value }, { creates: true, protocol: 2, ...options });
}

function createEverywhere(regions: Scenario, value: Json, options: WriteOptions = {}): Scenario {
  for (const region of regionNames) create(regions, region, value, options);
  return regions;
}

const append = (regions: Scenario, region: RegionName, insert: string): Scenario =>
  regions.write(region, {
    op: 'splice',
    index: (regions.valueAt(region) as string).length,
    delete: 0,
    insert,
  });

describe('equal creations of a text', () => {
  it.each([
    ['a short one', 'Welcome 😀'],
    ['one that takes several splices', 'Welcome. '.repeat(40_000)],
  ])('count once, for %s', (_, value) => {
    createEverywhere(scenario(text()), value).heal().thenEverywhere(value).thenConflicts().thenSameBytes();
  });

  it('count once in a map', () => {
    const value = { a: 'tea', b: 'tea' };
    createEverywhere(scenario(addWinsMap(text())), value)
      .heal()
      .thenEverywhere(value)
      .thenConflicts();
  });

  it('keep the edits that each region has made since', () => {
    const regions = createEverywhere(scenario(text()), 'a b c', { as: 'retried' });
    regions.write('us', { op: 'set', value: 'x b c' }, { observed: 'all', protocol: 2 });
    append(regions, 'eu', '!').heal().thenEverywhere('x b c!').thenSameBytes();
  });

  it.each([
    [1, 2],
    [2, 1],
  ])('count once if protocol version %i writes the first attempt, and %i the retry', (first, second) => {
    const regions = create(scenario(text()), 'us', 'tea', { as: 'retried', protocol: first });
    create(regions, 'eu', 'tea', { as: 'retried', protocol: second });
    create(regions, 'ap', 'tea').heal().thenEverywhere('tea').thenSameBytes();
  });

  it.each(['update-wins', 'delete-wins'] as const)(
    'count once after a delete of the same text: %s',
    (rule) => {
      const regions = create(scenario(text(), rule), 'us', 'tea').delete('us').heal();
      createEverywhere(regions, 'tea').heal().thenEverywhere('tea').thenConflicts();
    },
  );

  it('stay if another one has missed a delete that wins', () => {
    const regions = create(scenario(text(), 'delete-wins'), 'us', 'old').delete('us');
    create(create(regions, 'us', 'tea'), 'eu', 'tea')
      .heal()
      .thenEverywhere('tea');
  });

  it('do not use up the clients of an entity that is created again and again', () => {
    const regions = scenario(text());
    for (let round = 0; round < 150; round += 1)
      create(regions, 'us', 'tea').thenAt('us', 'tea').delete('us');
    expect(text().fullness?.(regions.stateAt('us') as never)).toBeLessThan(0.021);
  });
});

describe('unequal creations of a text', () => {
  const unequal = (): Scenario => create(create(scenario(text()), 'us', 'tea'), 'eu', 'milk');

  it('both stay, with a conflict that the next write ends', () => {
    const regions = append(unequal(), 'us', '').heal().thenConflicts('it: kept eu:1 us:1');
    expect(['teamilk', 'milktea']).toContain(regions.valueAt('us'));
    append(regions, 'ap', '!').thenMet('ap', 'it: kept eu:1 us:1').heal().thenConflicts().thenSameBytes();
  });

  it('have the same state whether a delete of one arrives before or after that write', () => {
    const regions = append(unequal().send('us', 'eu'), 'eu', '').delete('us');
    regions.heal().thenEverywhere('milk').thenSameBytes();
  });
});
