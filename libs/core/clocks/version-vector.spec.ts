import { describe, expect, it } from 'vitest';
import { canonicalText } from '../encoding/canonical-json.js';
import type { Json } from '../encoding/json.js';
import { decodeVector, encodeVector, includes, union, emptyVector } from './version-vector.js';

describe('a version vector', () => {
  it('is encoded with its actors in order', () => {
    const vector = new Map([
      ['us~1', 3],
      ['ap~1', 1],
      ['eu~2', 2],
    ]);
    expect(JSON.stringify(encodeVector(vector))).toBe('{"ap~1":1,"eu~2":2,"us~1":3}');
    expect(decodeVector(encodeVector(vector))).toEqual(vector);
  });

  it.each([[['__proto__']], [['__proto__', 'us~1']]])('keeps any actor name: %j', (names) => {
    const vector = new Map(names.map((name, at) => [name, at + 1]));
    const text = canonicalText(encodeVector(vector));
    expect(decodeVector(JSON.parse(text) as Json)).toEqual(vector);
  });

  it('includes the dots of an actor up to its entry, and none of other actors', () => {
    const vector = new Map([['us~1', 3]]);
    expect([2, 3, 4].map((seq) => includes(vector, { actor: 'us~1', seq }))).toEqual([true, true, false]);
    expect(includes(vector, { actor: 'eu~1', seq: 1 })).toBe(false);
  });

  it('united with the empty vector is unchanged', () => {
    const vector = new Map([['us~1', 3]]);
    expect(union(emptyVector, vector)).toEqual(vector);
    expect(union(vector, emptyVector)).toBe(vector);
  });
});
