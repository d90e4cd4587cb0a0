import { describe, expect, it } from 'vitest';
import { explainLosses, rpoMillisOf, type DatabaseHistory } from './data-loss.js';
import type { AcknowledgedWrite } from './load.js';

const everywhere = ['ap', 'eu', 'us'];
const history: DatabaseHistory = {
  regions: 3,
  voters: 3,
  replaced: 1,
  survivors: ['eu~new'],
  lastSeenMillis: new Map(),
};

const writeAt = (atMillis: number, changes: Partial<AcknowledgedWrite> = {}): AcknowledgedWrite => ({
  type: 'cart',
  id: '1',
  version: '',
  dot: 'eu~old:0:1',
  mutationId: `${atMillis}`,
  changed: true,
  replayed: false,
  region: 'eu',
  operation: 'writes',
  acks: null,
  isStrong: false,
  atMillis,
  ...changes,
});

describe('the RPO', () => {
  const lost = [writeAt(1_000), writeAt(4_000)];
  const rpoOf = (kept: readonly AcknowledgedWrite[], changes: Partial<DatabaseHistory> = {}): number => {
    const missing = lost.map((write) => ({ write, missingIn: everywhere }));
    return rpoMillisOf(explainLosses(missing, [...lost, ...kept], { ...history, ...changes }));
  };

  it('ends at the last write of the lost database, and not at those of its replacement', () => {
    const later = [writeAt(9_000, { dot: 'eu~new:0:1' }), writeAt(9_500, { replayed: true })];
    expect(rpoOf(later)).toBe(3_000);
  });

  it('ends later if the database has answered a health request after its last write', () => {
    expect(rpoOf([], { lastSeenMillis: new Map([['eu~old', 6_000]]) })).toBe(5_000);
  });

  it('is 0 only if no write is lost', () => {
    const write = writeAt(1_000);
    expect(rpoMillisOf(explainLosses([{ write, missingIn: everywhere }], [write], history))).toBe(1);
    expect(rpoMillisOf([])).toBe(0);
  });
});

it.each<[Partial<AcknowledgedWrite>, Partial<DatabaseHistory>, string]>([
  [{}, {}, 'no-acks'],
  [{}, { replaced: 0, survivors: ['eu~old'] }, 'broken-promise'],
  [{ dot: 'eu~new:0:1' }, {}, 'broken-promise'],
  [{ acks: '1' }, {}, 'broken-promise'],
  [{ acks: '1' }, { replaced: 2 }, 'too-few-acks'],
  [{ acks: 'all' }, { replaced: 2 }, 'broken-promise'],
  [{ acks: 'all' }, { replaced: 3 }, 'too-few-acks'],
  [{ isStrong: true }, {}, 'broken-promise'],
  [{ isStrong: true }, { voters: 1 }, 'too-few-acks'],
  [{ isStrong: true }, { replaced: 2 }, 'too-few-acks'],
])('the loss of a write of eu with %j after %j has the cause %s', (changes, happened, cause) => {
  const write = writeAt(0, changes);
  const lost = explainLosses([{ write, missingIn: everywhere }], [write], { ...history, ...happened });
  expect(lost).toMatchObject([{ cause }]);
});

it('a write that only some converged regions have is a broken promise', () => {
  const write = writeAt(0);
  expect(explainLosses([{ write, missingIn: ['eu'] }], [write], history)).toMatchObject([
    { cause: 'broken-promise' },
  ]);
});
