import { describe, expect, it } from 'vitest';
import {
  anyObject,
  count,
  flag,
  list,
  object,
  oneOf,
  optional,
  orNull,
  pair,
  text,
  variants,
} from './codec.js';
import type { Json } from './json.js';

const cart = object({
  id: text(3, 1),
  lines: list(pair(text(10), count()), 2),
  note: optional(text(10)),
  owner: orNull(text(10)),
});
const value = { id: 'a', lines: [['sku', 2]], owner: undefined } as const;

it('reads back what it writes', () => {
  expect(cart.encode(value)).toEqual({ id: 'a', lines: [['sku', 2]], owner: null });
  expect(cart.decode(cart.encode(value))).toEqual(value);
});

it('ignores the fields that a later release has added', () => {
  expect(cart.decode({ id: 'a', lines: [], owner: null, colour: 'red' })).not.toHaveProperty('colour');
});

it.each<[string, Json | undefined]>([
  ['/id: expected a string of 1 to 3 characters', { id: 'long', lines: [], owner: null }],
  ['/id: expected a string of 1 to 3 characters', { lines: [], owner: null }],
  ['/id: expected a string of 1 to 3 characters', { id: '\ud800', lines: [], owner: null }],
  ['/lines: expected a list of 0 to 2 items', { id: 'a', lines: [1, 2, 3], owner: null }],
  ['/lines/1: expected a pair', { id: 'a', lines: [['x', 1], ['x']], owner: null }],
  ['/lines/0: expected a whole number from 0', { id: 'a', lines: [['x', -1]], owner: null }],
  ['/note: expected a string', { id: 'a', lines: [], owner: null, note: null }],
  ['expected an object', null],
  ['expected an object', undefined],
])('says where the message is wrong: %s', (message, json) => {
  expect(() => cart.decode(json)).toThrow(message);
});

describe('messages of several kinds', () => {
  const message = variants({ add: { by: count() }, stop: { force: flag } });

  it('have the fields of their kind', () => {
    expect(message.decode(message.encode({ kind: 'add', by: 1 }))).toEqual({ kind: 'add', by: 1 });
    expect(() => message.decode({ kind: 'stop', by: 1 })).toThrow('/force: expected true or false');
    expect(() => message.decode({ kind: 'toString' })).toThrow('kind is one of add, stop');
  });
});

describe('JSON of any form', () => {
  it.each<[string, Json]>([
    ['Infinity, which JSON.parse returns for 1e999', { a: [Infinity] }],
    ['a lone surrogate', { a: '\ud800' }],
    ['a key with U+0000', { '\u0000': 1 }],
    ['too many levels', { a: [[1]] }],
    ['a list', []],
  ])('does not include %s', (_, json) => {
    expect(() => anyObject(2).decode(json)).toThrow('JSON object');
  });

  it('is kept as it is', () => {
    const json = { a: [1, null, 'x'], __proto__: 'y' };
    expect(anyObject(2).decode(json)).toBe(json);
  });
});

it('knows only the declared words', () => {
  expect(oneOf('update', 'delete').decode('delete')).toBe('delete');
  expect(() => oneOf('update', 'delete').decode('drop')).toThrow('one of update, delete');
});
