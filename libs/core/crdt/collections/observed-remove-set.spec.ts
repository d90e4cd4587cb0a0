import { describe, expect, it } from 'vitest';
import { scenario } from '@atoll/test/properties/scenario.js';
import type { Json } from '../../encoding/json.js';
import type { Operation, ValueSchema } from '../policy.js';
import { addWinsSet, removeWinsSet } from './observed-remove-set.js';
import { ChunkedMap } from '../../encoding/chunked-map.js';

const add = (element: Json): Operation => ({ op: 'add', element });
const remove = (element: Json): Operation => ({ op: 'remove', element });

describe('add-wins set', () => {
  it('keeps an add that the removal had not seen, without a conflict', () => {
    scenario(addWinsSet())
      .write('eu', add('tea'))
      .heal()
      .write('eu', remove('tea'))
      .write('us', add('tea'))
      .heal()
      .thenEverywhere(['tea'])
      .thenConflicts();
  });

  it('removes all adds that the removal had seen', () => {
    scenario(addWinsSet())
      .write('eu', add('tea'))
      .write('us', add('tea'))
      .heal()
      .write('ap', remove('tea'))
      .heal()
      .thenEverywhere([])
      .thenConflicts();
  });

  it('applies the operations of one command in their order', () => {
    scenario(addWinsSet())
      .write('eu', [add('tea'), remove('tea'), remove('milk'), add('milk')])
      .heal()
      .thenEverywhere(['milk']);
  });

  it('removes what one of the attempts of a removal had seen', () => {
    scenario(addWinsSet())
      .write('us', add('tea'))
      .send('us', 'eu')
      .write('eu', remove('tea'), { as: 'retried' })
      .write('ap', remove('tea'), { as: 'retried' })
      .heal()
      .thenEverywhere([]);
  });

  it('removes an element if a retried add and a retried removal had each seen the other, also if the add is later', () => {
    scenario(addWinsSet())
      .write('us', add('tea'), { as: 'added' })
      .write('us', remove('tea'), { as: 'removed' })
      .write('eu', remove('tea'), { as: 'removed' })
      .write('eu', add('tea'), { as: 'added' })
      .heal()
      .thenEverywhere([]);
  });

  it('removes an element if a retried add and a retried removal had each seen the other, and the removal is later', () => {
    scenario(addWinsSet())
      .write('eu', remove('tea'), { as: 'removed' })
      .write('eu', add('tea'), { as: 'added' })
      .write('us', add('tea'), { as: 'added' })
      .write('us', remove('tea'), { as: 'removed' })
      .heal()
      .thenEverywhere([]);
  });

  it('keeps an element removed if a delete-wins delete was retried after its removal', () => {
    scenario(addWinsSet(), 'delete-wins')
      .delete('us', { as: 'deleted' })
      .write('us', add('tea'))
      .write('us', remove('tea'), { as: 'removed' })
      .write('eu', remove('tea'), { as: 'removed' })
      .delete('eu', { as: 'deleted' })
      .heal()
      .thenEverywhere([]);
  });

  it('sorts elements by their canonical bytes, and distinguishes 1 from "1"', () => {
    scenario(addWinsSet())
      .write('eu', [add('b'), add(10), add(9), add('1'), add(1), add(true), add('__proto__'), add(-0)])
      .heal()
      .thenEverywhere(['1', '__proto__', 'b', 0, 1, 10, 9, true]);
  });

  it('rejects elements that are not scalars', () => {
    scenario(addWinsSet())
      .write('eu', add(null))
      .thenRejected('invalid_value', '/element')
      .write('eu', add(['tea']))
      .thenRejected('invalid_value', '/element')
      .write('eu', { op: 'add' })
      .thenRejected('invalid_value', '/element')
      .write('eu', { op: 'toggle', element: 'tea' })
      .thenRejected('unknown_operation', '/op');
    expect(addWinsSet().readChange({ add: {} })).toBeUndefined();
    expect(addWinsSet().readChange({ add: 'a', remove: 'a' })).toBeUndefined();
  });
});

describe('a set with a value schema', () => {
  const years: ValueSchema = {
    description: { type: 'integer' },
    check: (value) =>
      Number.isInteger(value) ? { kind: 'valid', value } : { kind: 'invalid', path: '', message: 'no year' },
  };

  it.each([addWinsSet, removeWinsSet])('rejects other elements of clients (%o)', (declare) => {
    const policy = declare(years);
    scenario(policy)
      .write('eu', add(1984))
      .write('eu', add('1984'))
      .thenRejected('invalid_value', '/element')
      .write('eu', remove('1984'))
      .thenRejected('invalid_value', '/element')
      .heal()
      .thenEverywhere([1984]);
    expect(policy.readChange({ add: '1984' })).toEqual({ op: 'add', element: '1984' });
    expect(policy.description).toMatchObject({ schema: years.description });
  });

  it('still removes an element that an earlier value schema accepted', () => {
    const time = { wallMillis: 1, counter: 0, actor: 'eu~1' };
    const stamp = { dot: { actor: 'eu~1', seq: 2 }, time, hasObserved: false };
    const policy = addWinsSet(years);
    const old = ChunkedMap.from([['"MCM"', [{ dot: { actor: 'eu~1', seq: 1 } }]]]);
    expect(policy.decide(old, remove('MCM'), stamp).kind).toBe('accepted');
    expect(policy.decide(old, add('MCM'), stamp).kind).toBe('rejected');
  });
});

describe('remove-wins set', () => {
  it('drops an add that had not seen the removal', () => {
    scenario(removeWinsSet())
      .write('eu', add('tea'))
      .heal()
      .write('eu', remove('tea'))
      .write('us', add('tea'))
      .heal()
      .thenEverywhere([])
      .thenConflicts('it/"tea": kept eu:2, lost us:1');
  });

  it('has an element again after an add that had seen every removal', () => {
    scenario(removeWinsSet())
      .write('eu', remove('tea'))
      .write('us', remove('tea'))
      .send('eu', 'us')
      .write('us', add('tea'))
      .heal()
      .thenEverywhere(['tea']);
  });

  it('drops two adds that had each seen only one of two removals', () => {
    scenario(removeWinsSet())
      .write('eu', remove('tea'))
      .write('eu', add('tea'))
      .write('us', remove('tea'))
      .write('us', add('tea'))
      .heal()
      .thenEverywhere([]);
  });

  it('drops an add after two removals if the first removal was retried after it', () => {
    scenario(removeWinsSet())
      .write('eu', remove('tea'), { as: 'removed' })
      .write('eu', remove('tea'))
      .write('eu', add('tea'), { as: 'added' })
      .write('us', add('tea'), { as: 'added' })
      .write('us', remove('tea'), { as: 'removed' })
      .heal()
      .thenEverywhere([]);
  });

  it('keeps the effect of a removal after a delete that had seen it', () => {
    scenario(removeWinsSet())
      .write('eu', remove('tea'))
      .delete('eu')
      .write('us', [add('tea'), add('milk')])
      .heal()
      .thenEverywhere(['milk']);
  });

  it('applies the operations of one command in their order', () => {
    scenario(removeWinsSet())
      .write('eu', [add('tea'), remove('tea'), remove('milk'), add('milk')])
      .heal()
      .thenEverywhere(['milk']);
  });
});
