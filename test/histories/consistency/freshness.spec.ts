import { describe, expect, it } from 'vitest';
import { historyBuilder, type OperationDetails } from '../history-builder.js';
import { checkQuorum, checkStaleness } from './freshness.js';

/** A write acknowledged at 10 ms, and a read that started 100 ms later and misses it. */
function missed(write: OperationDetails, read: OperationDetails) {
  const history = historyBuilder();
  history.write('one', { during: [0, 10], dot: 'us~1:0:5', seen: { 'us~1': 5 }, ...write });
  history.read(null, { during: [110, 112], seen: { 'us~1': 4 }, ...read });
  return history.operations;
}

const staleness = (write: OperationDetails, read: OperationDetails): string[] =>
  checkStaleness(missed(write, read)).map(({ rule }) => rule);

describe('the reported staleness', () => {
  it('may be higher than the true one, never lower', () => {
    expect(staleness({}, { stalenessMillis: 100 })).toEqual([]);
    expect(staleness({}, { stalenessMillis: 99 })).toEqual(['staleness']);
  });

  it('ignores writes that were read, of unknown outcome, of other entities, or acknowledged later', () => {
    expect(staleness({}, { stalenessMillis: 0, seen: { 'us~1': 5 } })).toEqual([]);
    expect(staleness({ outcome: 'unknown', dot: null }, { stalenessMillis: 0 })).toEqual([]);
    expect(staleness({ id: '2' }, { stalenessMillis: 0 })).toEqual([]);
    expect(staleness({ during: [0, 111] }, { stalenessMillis: 0 })).toEqual([]);
  });

  it('is not checked if none was reported', () => {
    expect(staleness({}, {})).toEqual([]);
  });
});

describe('a bounded read', () => {
  it('must not be older than its bound', () => {
    const bounded = (millis: number): OperationDetails => ({
      consistency: `bounded;max=${millis}ms;else=fetch`,
    });
    expect(staleness({}, { ...bounded(100), stalenessMillis: 100 })).toEqual([]);
    expect(staleness({}, bounded(99))).toEqual(['bounded']);
  });
});

describe('a quorum read', () => {
  const quorum = (write: OperationDetails, regions = 3): string[] =>
    checkQuorum(missed(write, { consistency: 'quorum' }), regions).map(({ rule }) => rule);

  it('must contain what a majority had acknowledged', () => {
    expect(quorum({ acks: 'majority' })).toEqual(['quorum']);
    expect(quorum({ acks: 'all' })).toEqual(['quorum']);
  });

  it('may miss what only the origin had acknowledged', () => {
    expect(quorum({ acks: 'local' })).toEqual([]);
  });

  it('counts one other region as a majority of three, not of five', () => {
    expect(quorum({ acks: '1' })).toEqual(['quorum']);
    expect(quorum({ acks: '1' }, 5)).toEqual([]);
  });

  it('may miss a write that was acknowledged during the read', () => {
    expect(quorum({ acks: 'majority', during: [0, 111] })).toEqual([]);
  });
});
