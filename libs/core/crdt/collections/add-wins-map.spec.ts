import { describe, expect, it } from 'vitest';
import { scenario } from '@atoll/test/properties/scenario.js';
import type { Json } from '../../encoding/json.js';
import type { Operation } from '../policy.js';
import { lastWriterWins } from '../registers/last-writer-wins.js';
import { addWinsMap } from './add-wins-map.js';
import { counter } from './counter.js';
import { addWinsSet, removeWinsSet } from './observed-remove-set.js';

const at = (key: string, then: Operation): Operation => ({ op: 'at', key, then: then as unknown as Json });
const remove = (key: string): Operation => ({ op: 'remove', key });
const by = (amount: number): Operation => ({ op: 'increment', by: amount });
const add = (element: string): Operation => ({ op: 'add', element });
const drop = (element: string): Operation => ({ op: 'remove', element });

describe('add-wins map of counters', () => {
  it('sums increments per key', () => {
    scenario(addWinsMap(counter()))
      .write('eu', at('tea', by(1)))
      .write('us', at('tea', by(2)))
      .write('us', at('milk', by(1)))
      .heal()
      .thenEverywhere({ tea: 3, milk: 1 })
      .thenConflicts();
  });

  it('keeps the increments that a removal of the key had not seen, without a conflict', () => {
    scenario(addWinsMap(counter()))
      .write('eu', at('tea', by(5)))
      .heal()
      .write('us', remove('tea'))
      .write('eu', at('tea', by(2)))
      .heal()
      .thenEverywhere({ tea: 2 })
      .thenConflicts();
  });

  it('drops a key when the removal had seen all of its changes', () => {
    scenario(addWinsMap(counter()))
      .write('eu', at('tea', by(5)))
      .heal()
      .write('us', remove('tea'))
      .heal()
      .thenEverywhere({})
      .write('eu', at('tea', by(1)))
      .heal()
      .thenEverywhere({ tea: 1 });
  });

  it('applies the operations of one command in their order', () => {
    scenario(addWinsMap(counter()))
      .write('eu', at('tea', by(5)))
      .write('eu', [remove('tea'), at('tea', by(2)), at('milk', by(1)), remove('milk')])
      .heal()
      .thenEverywhere({ tea: 2 });
  });

  it('removes the increments that one of the attempts of a removal had seen', () => {
    scenario(addWinsMap(counter()))
      .write('us', at('tea', by(1)))
      .send('us', 'ap')
      .write('us', at('tea', by(2)))
      .send('us', 'eu')
      .write('eu', remove('tea'), { as: 'retried' })
      .write('ap', remove('tea'), { as: 'retried' })
      .write('us', at('tea', by(4)))
      .heal()
      .thenEverywhere({ tea: 4 });
  });

  it('accepts __proto__ and constructor as ordinary keys', () => {
    scenario(addWinsMap(counter()))
      .write('eu', [at('__proto__', by(1)), at('constructor', by(2))])
      .heal()
      .thenEverywhere(JSON.parse('{"__proto__":1,"constructor":2}') as Json);
    expect(Object.getPrototypeOf({})).toBe(Object.prototype);
  });

  it('rejects invalid operations with the path into the inner operation', () => {
    scenario(addWinsMap(counter()))
      .write('eu', at('tea', { op: 'increment', by: 1.5 }))
      .thenRejected('invalid_value', '/then/by')
      .write('eu', at('tea', { op: 'set', value: 1 }))
      .thenRejected('unknown_operation', '/then/op')
      .write('eu', { op: 'at', key: 'tea', then: 'increment' })
      .thenRejected('invalid_value', '/then')
      .write('eu', { op: 'at', key: 7, then: by(1) as unknown as Json })
      .thenRejected('invalid_value', '/key')
      .write('eu', { op: 'remove', key: 'tea', then: null })
      .thenRejected('invalid_value', '/then')
      .write('eu', { op: 'put', key: 'tea' })
      .thenRejected('unknown_operation', '/op');
  });

  it('INV-14: rejects changes of peers that the inner policy rejects', () => {
    const map = addWinsMap(counter());
    expect(map.readChange({ at: 'tea', then: { by: 1 } })).toEqual({
      kind: 'at',
      key: 'tea',
      then: { by: 1 },
    });
    const wrong: readonly Json[] = [
      { at: 'tea', then: { by: 0.5 } },
      { at: 'tea' },
      { remove: 1 },
      { at: 1, then: { by: 1 } },
    ];
    for (const json of wrong) {
      expect(map.readChange(json)).toBeUndefined();
    }
  });
});

describe('add-wins map of other policies', () => {
  it('reports conflicts of the values at one key', () => {
    scenario(addWinsMap(lastWriterWins()))
      .write('eu', at('name', { op: 'set', value: 'a' }))
      .write('us', at('name', { op: 'set', value: 'b' }))
      .write('us', at('other', { op: 'set', value: 'c' }))
      .heal()
      .thenEverywhere({ name: 'b', other: 'c' })
      .thenConflicts('it/name: kept us:1, lost eu:1');
  });

  it('can be nested', () => {
    scenario(addWinsMap(addWinsMap(addWinsSet())))
      .write('eu', at('eu', at('tags', add('a'))))
      .write('us', at('eu', at('tags', add('b'))))
      .write('us', at('us', at('tags', add('c'))))
      .heal()
      .thenEverywhere({ eu: { tags: ['a', 'b'] }, us: { tags: ['c'] } })
      .write('eu', at('eu', remove('tags')))
      .write('us', at('eu', at('tags', drop('a'))))
      .heal()
      .thenEverywhere({ eu: {}, us: { tags: ['c'] } })
      .write('eu', remove('eu'))
      .heal()
      .thenEverywhere({ us: { tags: ['c'] } });
  });

  it('keeps a key with an empty set when the removal of the key had not seen the add', () => {
    scenario(addWinsMap(removeWinsSet()))
      .write('eu', at('tags', add('a')))
      .write('us', at('tags', drop('a')))
      .write('us', remove('tags'))
      .heal()
      .thenEverywhere({ tags: [] });
  });

  it('keeps the removals of a remove-wins set after the key was removed', () => {
    scenario(addWinsMap(removeWinsSet()))
      .write('eu', at('tags', drop('a')))
      .write('eu', remove('tags'))
      .write('us', at('tags', add('a')))
      .write('us', at('tags', add('b')))
      .heal()
      .thenEverywhere({ tags: ['b'] });
  });
});
