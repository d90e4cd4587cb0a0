import { expect, it } from 'vitest';
import { fieldKeyLengthMax, type FieldKey } from '../events/event.js';
import { builtInPreviews } from '../policies/preview-of.js';
import { fieldKeyOf, findPolicy, nameInKey } from './field-key.js';
import * as policies from './policies.js';
import type { AnyPolicy, ValueSchema } from './policy.js';

const schema: ValueSchema = { description: { type: 'string' }, check: (value) => ({ kind: 'valid', value }) };

/** Stored events have these codes, so none may change. */
const codes: readonly (readonly [string, AnyPolicy])[] = [
  ['lww', policies.lastWriterWins(schema)],
  ['mv', policies.multiValue(schema, () => null)],
  ['max', policies.maxRegister()],
  ['min', policies.minRegister()],
  ['status', policies.orderedStatus(['open', 'paid'])],
  ['counter', policies.counter()],
  ['gcounter', policies.growOnlyCounter()],
  ['awset', policies.addWinsSet(schema)],
  ['rwset', policies.removeWinsSet()],
  ['flag(enable)', policies.flag({ concurrent: 'enable-wins' })],
  ['flag(disable)', policies.flag({ concurrent: 'disable-wins' })],
  ['text', policies.text()],
  ['map(map(lww))', policies.addWinsMap(policies.addWinsMap(policies.lastWriterWins(schema)))],
  ['bounded(0,)', policies.boundedCounter({ min: 0 })],
  ['bounded(-3,10)', policies.boundedCounter({ min: -3, max: 10 })],
];

it('has an example of each policy', () => {
  expect(new Set(codes.map(([, { name }]) => name))).toEqual(new Set(Object.keys(builtInPreviews)));
});

it.each(codes)('makes the policy %s from its key, without a value schema', (code, policy) => {
  const fieldKey = fieldKeyOf('it', policy);
  expect([fieldKey, nameInKey(fieldKey)]).toEqual([`it:${code}`, 'it']);
  expect(findPolicy(fieldKey)).toMatchObject({ name: policy.name, code });
  expect(findPolicy(fieldKey)?.valueSchema).toBeUndefined();
});

const nested = (inner: string): string => {
  const depth = Math.floor((fieldKeyLengthMax - 2 - inner.length) / 5);
  return `a:${'map('.repeat(depth)}${inner}${')'.repeat(depth)}`;
};

it('makes the deepest map that an event can have', () => {
  expect(findPolicy(nested('lww') as FieldKey)).toBeDefined();
});

it.each([
  ...['', ':', 'lww', 'a:', ':lww', 'A:lww', 'a:b:lww', 'constructor:lww', '__proto__:lww', '*:lww'],
  ...['a:later', 'a:constructor', 'a:lww()', 'a:lww(1)', 'a:lww\n', 'a:flag', 'a:flag(both)', 'a:status(x)'],
  ...['a:map', 'a:map()', 'a:map(lww', 'a:map(lww))', 'a:map(bounded(0,))', nested('later')],
  ...[
    '',
    ',',
    ',1',
    '0',
    '1e3,',
    '01,',
    '-0,',
    '0.5,',
    ' 1,',
    'NaN,',
    '0,Infinity',
    '3,3',
    '3,1',
    '0,,',
    '0,1,1000',
  ]
    .concat('-9007199254740991,9007199254740991')
    .map((options) => `a:bounded(${options})`),
])('INV-14: makes no policy from %j', (fieldKey) => {
  expect(findPolicy(fieldKey as FieldKey)).toBeUndefined();
});
