import { describe, expect, it } from 'vitest';
import type { Json } from '@atoll/core/encoding/json.js';
import { findDifferences } from './find-differences.js';

type Row = [name: string, first: Json, second: Json, actual: Json];

describe('the comparison with samples', () => {
  it.each<Row>([
    ['a time', { at: '1', n: 1 }, { at: '2', n: 1 }, { at: '3', n: 1 }],
    ['random keys', { a: 1, x: 1 }, { a: 1, y: 1 }, { a: 1, z: 1 }],
    ['a random element of a sorted set', ['m', 'x'], ['m', 'y'], ['c', 'm']],
    ['random keys inside each other', { x: { u: 1 } }, { y: { v: 1 } }, { z: { w: 1 } }],
    ['a time in a list', [{ at: 1 }], [{ at: 2 }], [{ at: 3 }]],
  ])('ignores %s', (_, first, second, actual) => {
    expect(findDifferences('v', [first, second], actual)).toEqual([]);
  });

  it.each<[...Row, string]>([
    ['a value beside a time', { at: 1, n: 6 }, { at: 2, n: 6 }, { at: 3, n: 4 }, 'v.n: expected 6, got 4'],
    ['a missing time', { at: '1' }, { at: '2' }, { at: null }, 'v.at: expected "1", got null'],
    ['a missing key', { a: 1 }, { a: 1 }, {}, 'v.a: expected 1, got nothing'],
    ['a further key', {}, {}, { constructor: 1 }, 'v.constructor: expected nothing, got 1'],
    ['a further random key', { x: 1 }, { y: 1 }, { z: 1, w: 1 }, 'v: expected 1 items, got 2'],
    [
      'a value under a random key',
      { x: { at: 1, n: 6 } },
      { y: { at: 2, n: 6 } },
      { z: { at: 3, n: 4 } },
      'v.*.n[0]: expected 6, got 4',
    ],
    ['a further random element', ['x'], ['y'], ['z', 'w'], 'v: expected ["x"], got ["z","w"]'],
    [
      'a missing constant element',
      ['m', 'x'],
      ['m', 'y'],
      ['a', 'b'],
      'v: expected ["m","x"], got ["a","b"]',
    ],
    ['a number beside a time in a list', [1, 'a'], [1, 'b'], [2, 'c'], 'v: expected [1,"a"], got [2,"c"]'],
    [
      'a value in a list',
      [{ at: 1, n: 1 }],
      [{ at: 2, n: 1 }],
      [{ at: 3, n: 2 }],
      'v[0].n: expected 1, got 2',
    ],
  ])('finds %s', (_, first, second, actual, difference) => {
    expect(findDifferences('v', [first, second], actual)).toEqual([difference]);
  });
});
