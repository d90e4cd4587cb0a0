import { describe, expect, it } from 'vitest';
import { scenario } from '@atoll/test/properties/scenario.js';
import type { Actor } from '../../clocks/dot.js';
import type { Json } from '../../encoding/json.js';
import type { ClusterView, Operation } from '../policy.js';
import { boundedCounter } from './bounded-counter.js';
import { readCounterChange, writeCounterChange, type BoundedCounterChange } from './counter-change.js';
import type { CounterBounds, Escrow } from './escrow.js';

const valueMax = Number.MAX_SAFE_INTEGER;
const us = 'us~1';
const eu = 'eu~1';

/** Two regions without delay: every event is stable at once. */
const cluster: ClusterView = {
  isStable: () => true,
  isOriginRegion: true,
  actorOf: () => undefined,
  mayRevoke: () => true,
};

/** A counter to which the actors write one after another. */
class SequentialCounter {
  private readonly policy;
  private escrow: Escrow;
  private seq = 0;

  constructor(bounds: CounterBounds) {
    this.policy = boundedCounter(bounds);
    this.escrow = this.policy.initial();
  }

  /** @returns the new value, or the code of the rejection */
  write(operation: Operation, actor: Actor = us): number | string {
    const change = this.decide(operation, actor);
    if (typeof change === 'string') return change;
    const dot = { actor, seq: this.seq };
    const time = { wallMillis: 1, counter: 0, actor };
    this.escrow = this.policy.evolve(this.escrow, { change, event: { dot, time, context: new Map() } });
    return (this.policy.value(this.escrow) as { readonly value: number }).value;
  }

  /** @returns the change as peers read it, or the code of the rejection */
  decide(operation: Operation, actor: Actor): BoundedCounterChange | string {
    this.seq += 1;
    const dot = { actor, seq: this.seq };
    const stamp = { dot, time: { wallMillis: 1, counter: 0, actor }, hasObserved: false, cluster };
    const decided = this.policy.decide(this.escrow, operation, stamp);
    if (decided.kind === 'rejected') return decided.code;
    const read = readCounterChange(writeCounterChange(decided.change));
    expect(read, `${JSON.stringify(decided.change)} is read as it was written`).toEqual(decided.change);
    return decided.change;
  }
}

const increment = (by: number): Operation => ({ op: 'increment', by });

describe('an increment of a counter without a maximum', () => {
  it('is accepted while the value stays within the safe range', () => {
    const counter = new SequentialCounter({ min: 0 });
    expect(counter.write(increment(2 ** 52))).toBe(2 ** 52);
    expect(counter.write(increment(1))).toBe(2 ** 52 + 1);
    expect(counter.write(increment(valueMax - 2 ** 52 - 1), eu)).toBe(valueMax);
    expect(counter.write(increment(1))).toBe('out_of_range');
  });

  it('considers the initial value', () => {
    const above = new SequentialCounter({ min: 10 });
    expect(above.write(increment(valueMax))).toBe('out_of_range');
    expect(above.write(increment(valueMax - 10))).toBe(valueMax);
    const below = new SequentialCounter({ min: -valueMax });
    expect(below.write({ op: 'claim' })).toBe(0);
    expect(below.write(increment(1))).toBe(1);
    expect(below.write(increment(valueMax))).toBe('out_of_range');
    expect(below.write(increment(valueMax - 1))).toBe(valueMax);
  });

  it('leaves room for reserved units that may be returned', () => {
    const counter = new SequentialCounter({ min: 0 });
    counter.write(increment(valueMax));
    expect(counter.write({ op: 'reserve', by: 5, forMillis: 1_000 })).toBe(valueMax - 5);
    expect(counter.write(increment(1))).toBe('out_of_range');
    expect(counter.write({ op: 'cancel', reservation: 'us~1:0:2' })).toBe(valueMax);
  });
});

describe('a revocation', () => {
  it('needs a valid name of an actor', () => {
    const revoke = (holder: Json): BoundedCounterChange | string =>
      new SequentialCounter({ min: 0 }).decide({ op: 'revoke', holder }, eu);
    for (const holder of ['', 'us\u0000', 'us\ud800', 7, null]) expect(revoke(holder)).toBe('invalid_value');
  });

  it('moves at most the safe range at once', () => {
    const counter = new SequentialCounter({ min: -valueMax });
    counter.write({ op: 'claim' });
    expect(counter.write(increment(9))).toBe(9);
    expect(counter.decide({ op: 'revoke', holder: us }, eu)).toMatchObject({
      action: { kind: 'revoke', holder: us, spend: valueMax, increment: 0 },
    });
  });
});

describe('INV-14: readCounterChange', () => {
  it.each<[string, Json]>([
    ['a transfer without a receiver', { kind: 'transfer', to: '', by: 1, side: 'spend' }],
    ['a receiver that cannot be stored', { kind: 'transfer', to: 'us\u0000', by: 1, side: 'spend' }],
    ['a holder that cannot be stored', { kind: 'revoke', holder: '\u0000', spend: 1, increment: 0 }],
    ['a reservation that cannot be stored', { kind: 'confirm', reservation: ['eu\udc00', 1] }],
    ['a vector that cannot be stored', { kind: 'spend', by: 1, stableCredits: { '\u0000': 1 } }],
    ['a vector with an empty name', { kind: 'spend', by: 1, stableCredits: { '': 1 } }],
  ])('rejects %s', (_what, json) => {
    expect(readCounterChange(json)).toBeUndefined();
  });

  it('reads what writeCounterChange writes', () => {
    const json = { kind: 'transfer', to: eu, by: 1, side: 'spend', stableCredits: { [us]: 3 } };
    const read = readCounterChange(json);
    expect(read && writeCounterChange(read)).toEqual(json);
  });
});

it('shows the nearest number if concurrent increments exceed the safe range', () => {
  const increment = { op: 'increment', by: valueMax };
  scenario(boundedCounter({ min: 0 }))
    .write('us', increment)
    .write('eu', increment)
    .heal()
    .thenEverywhere({ value: 2 * valueMax, escrow: { eu: valueMax, us: valueMax } });
});
