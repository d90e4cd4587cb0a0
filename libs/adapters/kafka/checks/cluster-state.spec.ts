import { describe, expect, it } from 'vitest';
import { ClusterState } from './cluster-state.js';
import type { Cause, Finding } from './finding.js';

const found = (cause: Cause, severity: Finding['severity'] = 'warning'): Finding => ({
  cause,
  severity,
  problem: cause,
  remedy: '',
});
const causes = (state: ClusterState, nowMillis: number): readonly Cause[] =>
  state.reported(nowMillis).map(({ cause }) => cause);

describe('the problems of a cluster', () => {
  it('include an outage only when it lasts, and until the first request succeeds', () => {
    const state = new ClusterState();
    const fail = (nowMillis: number): readonly Cause[] => {
      state.failed('publish', new Error('rejected'), nowMillis);
      state.checked([found('unreachable')], nowMillis);
      return causes(state, nowMillis);
    };
    expect([fail(0), fail(9_000), fail(10_000)]).toEqual([[], [], ['unreachable']]);
    state.succeeded('publish');
    expect(causes(state, 10_001)).toEqual([]);
  });

  it('do not end while the cluster cannot be checked', () => {
    const state = new ClusterState();
    state.checked([found('compaction'), found('advertised-address', 'error')], 0);
    state.checked([found('unreachable')], 10_000);
    expect(causes(state, 10_000)).toEqual(['compaction']);
  });

  it('include a failing request with its first text, unless a check names the cause', () => {
    const state = new ClusterState();
    state.failed('read', new Error('timed out'), 0);
    state.failed('read', new Error('closed'), 10_000);
    expect(state.reported(10_000)[0]?.problem).toMatch(/cannot read: timed out$/);
    state.checked([found('permissions', 'error')], 10_000);
    expect(causes(state, 10_000)).toEqual(['permissions']);
    state.checked([], 12_000);
    expect(causes(state, 12_000)).toEqual([]);
  });

  it('name a rejected record once, and end when the setting is corrected', () => {
    const state = new ClusterState();
    state.recordSkipped(2_000_000, 0);
    expect(causes(state, 0)).toEqual(['record-size']);
    state.checked([found('record-size')], 1);
    state.recordSkipped(2_000_000, 2);
    expect(causes(state, 2)).toEqual(['record-size']);
    state.checked([], 3);
    expect(causes(state, 3)).toEqual([]);
  });
});
