import { describe, expect, it } from 'vitest';
import { scenario } from '@atoll/test/properties/scenario.js';
import type { Json } from '../../encoding/json.js';
import { addWinsMap } from '../collections/add-wins-map.js';
import type { Operation, ValueSchema } from '../policy.js';
import { lastWriterWins } from './last-writer-wins.js';

const set = (value: Json): Operation => ({ op: 'set', value });

describe('last-writer-wins', () => {
  it('is null before the first write', () => {
    expect(lastWriterWins().value(lastWriterWins().initial())).toBeNull();
  });

  it('dates a change that has waited after the values that its user has read', () => {
    const at = (wallMillis: number) => ({ wallMillis, counter: 0, actor: 'us~1' });
    const state = [{ dot: { actor: 'us~1', seq: 1 }, time: at(500), value: 'earlier' }];
    const decide = (isRead: boolean) =>
      lastWriterWins().decide(state, set('mine'), {
        dot: { actor: 'us~1', seq: 2 },
        time: at(900),
        hasObserved: false,
        wasRead: () => isRead,
        delay: { madeMillis: 100, mayConflict: true },
      });
    expect(decide(true)).toMatchObject({ change: { madeMillis: 501 } });
    expect(decide(false)).toMatchObject({ change: { madeMillis: 100 }, carried: [expect.any(String)] });
  });

  it('reads the time at which a change was made only if it is a whole number of milliseconds', () => {
    const { readChange } = lastWriterWins();
    expect(readChange({ value: 'a', madeMillis: 0 })).toEqual({ value: 'a', madeMillis: 0 });
    for (const madeMillis of [-1, 1.5, 2 ** 53, '1', null])
      expect(readChange({ value: 'a', madeMillis })).toBeUndefined();
    expect(readChange({ madeMillis: 1 })).toBeUndefined();
  });

  it('replaces a write by one that had seen it', () => {
    scenario(lastWriterWins())
      .write('eu', set('red'))
      .heal()
      .write('us', set('blue'))
      .heal()
      .thenEverywhere('blue')
      .thenConflicts();
  });

  it('chooses the concurrent write with the greater hybrid timestamp, and reports the conflict', () => {
    scenario(lastWriterWins())
      .write('eu', set('red'))
      .write('us', set('blue'))
      .heal()
      .thenEverywhere('blue')
      .thenConflicts('it: kept us:1, lost eu:1');
  });

  it('reports no conflict between concurrent writes of equal values', () => {
    scenario(lastWriterWins())
      .write('eu', set({ a: 1, b: 2 }))
      .write('us', set({ b: 2, a: 1 }))
      .heal()
      .thenConflicts();
  });

  it('shows the other concurrent write after a delete that had seen only the winner', () => {
    scenario(lastWriterWins())
      .write('eu', set('red'))
      .write('us', set('blue'))
      .delete('us')
      .heal()
      .thenEverywhere('red');
  });

  it('does not restore a replaced write when a delete removes its replacement', () => {
    scenario(lastWriterWins())
      .write('eu', set('red'))
      .heal()
      .write('us', set('blue'))
      .delete('us')
      .write('ap', set('green'))
      .heal()
      .thenEverywhere('green');
  });

  it('keeps the last of several writes in one command', () => {
    scenario(lastWriterWins())
      .write('eu', [set('red'), set('blue')])
      .heal()
      .thenEverywhere('blue');
  });

  it('keeps a write that was retried elsewhere, after the write that it replaced there', () => {
    scenario(lastWriterWins())
      .write('us', set('new'), { as: 'retried' })
      .write('eu', set('old'))
      .write('eu', set('new'), { as: 'retried' })
      .heal()
      .thenEverywhere('new');
  });

  it('keeps a write that replaced one attempt, and brings nothing back that the other attempt had replaced', () => {
    scenario(lastWriterWins())
      .write('us', set('new'), { as: 'retried' })
      .write('us', set('newer'))
      .write('eu', set('old'))
      .write('eu', set('new'), { as: 'retried' })
      .heal()
      .thenEverywhere('newer');
  });

  it('compares a retried write with concurrent ones by the time of its latest attempt', () => {
    scenario(lastWriterWins())
      .write('eu', set('retried'), { as: 'retried' })
      .write('ap', set('between'))
      .write('us', set('retried'), { as: 'retried' })
      .heal()
      .thenEverywhere('retried');
  });

  it('keeps the last of three writes if each one replaced another', () => {
    scenario(lastWriterWins())
      .write('us', set('a'), { as: 'a' })
      .write('us', set('b'), { as: 'b' })
      .write('eu', set('b'), { as: 'b' })
      .write('eu', set('c'), { as: 'c' })
      .write('ap', set('c'), { as: 'c' })
      .write('ap', set('a'), { as: 'a' })
      .heal()
      .thenEverywhere('a');
  });

  it('does not restore a replaced write when a change of another key is retried before it', () => {
    const at = (key: string, value: string) => ({ op: 'at', key, then: set(value) });
    scenario(addWinsMap(lastWriterWins()))
      .write('us', at('colour', 'red'), { as: 'red' })
      .write('us', at('colour', 'blue'))
      .write('us', at('size', 'small'), { as: 'small' })
      .write('eu', at('size', 'small'), { as: 'small' })
      .write('eu', at('colour', 'red'), { as: 'red' })
      .heal()
      .thenEverywhere({ colour: 'blue', size: 'small' });
  });

  it('rejects unknown operations, wrong arguments, and values that violate the value schema', () => {
    scenario(lastWriterWins())
      .write('eu', { op: 'increment', by: 1 })
      .thenRejected('unknown_operation', '/op')
      .write('eu', { op: 'set' })
      .thenRejected('invalid_value', '/value')
      .write('eu', { op: 'set', value: 1, 'a/b': 2 })
      .thenRejected('invalid_value', '/a~1b');
    scenario(lastWriterWins(shortText)).write('eu', set('too long')).thenRejected('invalid_value', '/value');
  });

  it('stores the output of the value schema, and checks only the form of what a peer sends', () => {
    const policy = lastWriterWins(shortText);
    scenario(policy).write('eu', set(' a ')).heal().thenEverywhere('a');
    expect(policy.readChange({ value: 'a' })).toEqual({ value: 'a' });
    expect(policy.readChange({ value: 'too long' })).toEqual({ value: 'too long' });
    expect(policy.readChange({ value: 'a', more: 1 })).toBeUndefined();
    expect(policy.readChange('a')).toBeUndefined();
  });

  it('loses its value by a write of null, whatever the value schema says', () => {
    scenario(lastWriterWins(shortText))
      .write('eu', set('red'))
      .heal()
      .write('us', set(null))
      .heal()
      .thenEverywhere(null);
  });
});

const shortText: ValueSchema = {
  description: 'short text',
  check: (value) =>
    typeof value === 'string' && value.length <= 4
      ? { kind: 'valid', value: value.trim() }
      : { kind: 'invalid', path: '', message: 'at most four characters' },
};

describe('a value that the client of a later write had not read', () => {
  it('stays as a conflict, also if its command was retried', () => {
    scenario(lastWriterWins())
      .write('eu', set('red'), { as: 'retried' })
      .write('us', set('red'), { as: 'retried' })
      .heal()
      .write('ap', set('blue'), { observed: 'nothing' })
      .heal()
      .thenEverywhere('blue')
      .thenConflicts('it: kept ap:1, lost eu:1')
      .thenSameBytes();
  });

  it('is replaced if the client had read another attempt of it', () => {
    const regions = scenario(lastWriterWins()).write('eu', set('red'), { as: 'retried' });
    const observed = regions.versionAt('eu');
    regions
      .write('us', set('red'), { as: 'retried' })
      .heal()
      .write('ap', set('blue'), { observed })
      .heal()
      .thenEverywhere('blue')
      .thenConflicts();
  });
});
