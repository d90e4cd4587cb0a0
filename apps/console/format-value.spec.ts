import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import type { Json } from '@atoll/api/types.js';
import { formatField, formatFields, formatJson, formatPlain, formatValue } from './format-value.js';

it.each([
  'Room A',
  '10:00',
  'a & b',
  'Zürich',
  '東京',
  '👨‍👩‍👧 ❤️',
  'order',
  '27" screen',
  'C:\\new',
  'a\u00a0b',
])('shows %s without quotes', (text) => {
  expect(formatValue(text)).toBe(text);
});

it('shows values that look alike as different texts', () => {
  const values: readonly Json[] = [
    ...[5, '5', true, 'true', null, 'null', '', ' ', '""', [], '[]', {}, '{}', ['a'], 'a', '"a"', '–'],
    ...['"5"', '""5""'],
  ];
  expect(new Set(values.map(formatValue)).size).toBe(values.length);
});

it('keeps the elements of a set, and siblings, apart', () => {
  expect(formatField({ kind: 'set' }, ['a', 'b, c', '1'])).toBe('a, "b, c", "1"');
  expect(formatField({ kind: 'siblings' }, { siblings: ['a', 'b or c'] })).toBe('a or "b or c"');
  expect(formatField({ kind: 'register' }, { siblings: ['a'] })).toBe('{"siblings":["a"]}');
});

it('shows the fields of a value that are set', () => {
  const value = { coupon: null, city: 'Rome', lines: { tea: 2, cup: 1 }, tags: [], isPaid: false };
  expect(formatFields(value)).toBe('city Rome, lines {"tea":2,"cup":1}');
  expect(formatFields({ coupon: null })).toBe('–');
});

it('quotes an option only if a character would be invisible', () => {
  expect(['42', 'a, b', 'trail ', 'a\nb'].map(formatPlain)).toEqual(['42', 'a, b', '"trail "', '"a\\nb"']);
});

it('shows JSON that gives the same string again', async () => {
  await fc.assert(
    fc.property(fc.string({ unit: 'binary' }), (text) => JSON.parse(formatJson(text)) === text),
  );
});
