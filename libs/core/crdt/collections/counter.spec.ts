import { describe, expect, it } from 'vitest';
import { scenario } from '@atoll/test/properties/scenario.js';
import type { Json } from '../../encoding/json.js';
import type { Operation } from '../policy.js';
import { counter } from './counter.js';
import { growOnlyCounter } from './grow-only-counter.js';

const by = (amount: Json): Operation => ({ op: 'increment', by: amount });
const most = Number.MAX_SAFE_INTEGER;

describe('counter', () => {
  it('sums the increments of all regions', () => {
    scenario(counter())
      .write('eu', by(3))
      .write('us', by(-1))
      .write('us', by(5))
      .heal()
      .thenEverywhere(7)
      .thenConflicts();
  });

  it('counts a command once when it was retried in another region', () => {
    scenario(counter())
      .write('eu', by(3), { as: 'retried' })
      .write('us', by(3), { as: 'retried' })
      .write('us', by(1))
      .heal()
      .thenEverywhere(4);
  });

  it('removes with a delete exactly the increments that the delete had seen', () => {
    scenario(counter())
      .write('eu', by(1))
      .write('eu', by(2))
      .send('eu', 'us')
      .write('eu', by(4))
      .delete('us')
      .heal()
      .thenEverywhere(4);
  });

  it('counts both increments of one command', () => {
    scenario(counter())
      .write('eu', [by(1), by(1)])
      .heal()
      .thenEverywhere(2);
  });

  it('stays exact when concurrent increments exceed the safe range, and is then shown as the nearest number', () => {
    scenario(counter())
      .write('eu', by(most))
      .write('us', by(most))
      .write('ap', by(-1))
      .heal()
      .thenEverywhere(2 * most - 1)
      .write('ap', by(1))
      .thenRejected('out_of_range', '/by')
      .write('ap', by(-most))
      .heal()
      .thenEverywhere(most - 1)
      .write('ap', by(1))
      .heal()
      .thenEverywhere(most);
  });

  it('rejects increments that exceed the safe range or are not integers', () => {
    scenario(counter())
      .write('eu', by(most))
      .write('eu', by(1))
      .thenRejected('out_of_range', '/by')
      .write('eu', by(1.5))
      .thenRejected('invalid_value', '/by')
      .write('eu', by('1'))
      .thenRejected('invalid_value', '/by')
      .write('eu', by(2 ** 53))
      .thenRejected('out_of_range', '/by')
      .write('eu', { op: 'spend', by: 1 })
      .thenRejected('unknown_operation', '/op')
      .thenAt('eu', most);
  });

  it('INV-14: rejects the same increments from peers as from clients', () => {
    expect(counter().readChange({ by: -2 })).toEqual({ by: -2 });
    const wrong: readonly Json[] = [
      { by: 0.5 },
      { by: 2 ** 53 },
      { by: '1' },
      {},
      { by: 1, also: 2 },
      1,
      null,
      [1],
    ];
    for (const json of wrong) {
      expect(counter().readChange(json)).toBeUndefined();
    }
  });
});

describe('grow-only counter', () => {
  it('rejects negative increments of clients and peers', () => {
    scenario(growOnlyCounter())
      .write('eu', by(3))
      .write('eu', by(-1))
      .thenRejected('invalid_value', '/by')
      .heal()
      .thenEverywhere(3);
    expect(growOnlyCounter().readChange({ by: -1 })).toBeUndefined();
    expect(growOnlyCounter().readChange({ by: 0 })).toEqual({ by: 0 });
  });
});

describe('the reset of a counter', () => {
  it('removes only the increments that it had seen, in either order of arrival', () => {
    scenario(counter())
      .write('eu', { op: 'increment', by: 5 })
      .heal()
      .write('us', { op: 'reset', to: 2 })
      .write('eu', { op: 'increment', by: 1 })
      .heal()
      .thenEverywhere(3)
      .thenSameBytes();
  });

  it('does not return through a late attempt after another reset has replaced it', () => {
    scenario(counter())
      .write('eu', { op: 'reset', to: 2 }, { as: 'retried' })
      .write('eu', { op: 'reset', to: 7 })
      .write('us', { op: 'reset', to: 2 }, { as: 'retried' })
      .heal()
      .thenEverywhere(7)
      .thenConflicts();
  });
});
