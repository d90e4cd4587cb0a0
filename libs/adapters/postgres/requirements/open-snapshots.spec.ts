import { expect, it } from 'vitest';
import { OpenSnapshots } from './open-snapshots.js';

const holder = { kind: 'replica', pid: '7', role: 'copy', application: 'reports', name: '' } as const;

/** The ages that the last check reports. The database has one transaction per second. */
function agesAfter(seconds: number, horizonAt: (nextId: number) => number): readonly number[] {
  const snapshots = new OpenSnapshots();
  const check = (nextId: number) =>
    snapshots.note({ nextId, holders: [{ ...holder, horizon: horizonAt(nextId) }] }, nextId * 1_000);
  for (let second = 10; second < seconds; second += 10) check(second);
  return check(seconds).map((snapshot) => snapshot.seconds);
}

it('reports a snapshot after a minute, and still knows its age after hours', () => {
  expect([60, 70, 30_010].map((seconds) => agesAfter(seconds, () => 5))).toEqual([[], [60], [30_000]]);
});

it('reports a horizon that advances only if it stays far behind', () => {
  expect([15, 305].map((lag) => agesAfter(1_000, (nextId) => nextId - lag))).toEqual([[], [300]]);
});

it('does not take the transactions of a restored database for old ones', () => {
  const snapshots = new OpenSnapshots();
  snapshots.note({ nextId: 900, holders: [{ ...holder, horizon: 899 }] }, 0);
  expect(snapshots.note({ nextId: 500, holders: [{ ...holder, horizon: 499 }] }, 600_000)).toEqual([]);
});
