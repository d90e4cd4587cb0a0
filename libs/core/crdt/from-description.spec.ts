import { expect, it } from 'vitest';
import { leafCases } from '@atoll/test/properties/value-cases.js';
import type { Json } from '../encoding/json.js';
import { builtInPolicyNames } from '../policies/definition-of.js';
import { policyFromDescription, withoutValueSchemas } from './from-description.js';
import * as policies from './policies.js';
import type { AnyPolicy, ValueSchema } from './policy.js';

const schema: ValueSchema = { description: { type: 'string' }, check: (value) => ({ kind: 'valid', value }) };
const { addWinsMap, boundedCounter, lastWriterWins } = policies;

const samples: readonly AnyPolicy[] = [
  addWinsMap(addWinsMap(lastWriterWins(schema))),
  policies.addWinsSet(schema),
  boundedCounter({ min: -3, max: 10 }, { leaseMillis: 5_000 }),
  boundedCounter({ min: 0 }),
  policies.multiValue(schema),
  ...Object.values(leafCases).map(({ policy }) => policy),
];

it('makes every built-in policy from its description', () => {
  expect(new Set(samples.map(({ name }) => name))).toEqual(builtInPolicyNames);
  for (const { name, version, description } of samples) {
    const made = policyFromDescription(withoutValueSchemas(description));
    expect([made?.name, made?.version]).toEqual([name, version]);
    expect(withoutValueSchemas(made?.description ?? null)).toEqual(withoutValueSchemas(description));
  }
});

it.each([
  ['a custom policy', { name: 'longest', version: 1, custom: true, operations: ['write'] }],
  ['a policy of a later release', { name: 'counter', version: 2 }],
  ['an option of a later release', { name: 'flag', version: 1, concurrent: 'enable-wins', more: 1 }],
  ['an unknown value of an option', { name: 'flag', version: 1, concurrent: 'both' }],
  ['no bounds', { name: 'bounded-counter', version: 1 }],
  ['bounds in the wrong order', { name: 'bounded-counter', version: 1, min: 3, max: 1 }],
  ['a status twice', { name: 'ordered-status', version: 1, statuses: ['a', 'a'] }],
  ['no status', { name: 'ordered-status', version: 1, statuses: [] }],
  [
    'a map of bounded counters',
    { name: 'add-wins-map', version: 1, of: { name: 'bounded-counter', version: 1, min: 0, max: null } },
  ],
  ['a map of nothing', { name: 'add-wins-map', version: 1 }],
  ['no object', 'counter'],
] as [string, Json][])('makes no policy from %s', (_what, description) => {
  expect(policyFromDescription(description)).toBeUndefined();
});
