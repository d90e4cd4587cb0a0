import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { phasesShownBy, type DrillProgress, type RegionsState } from './phases.js';

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

it('a phase shows the progress of its work, and otherwise what the regions wait for', async () => {
  let describe: () => DrillProgress;
  let state: RegionsState = { problems: [], backlog: 3 };
  const phase = phasesShownBy(
    (given, work) => {
      describe = given;
      return work();
    },
    () => state,
  );
  await phase('filling', async (report) => {
    vi.advanceTimersByTime(4_000);
    expect(describe()).toEqual({ text: 'filling (4 s)', done: 0, total: undefined });
    state = { problems: ['eu is not ready'], backlog: 8_000 };
    report({ text: '1 cart', done: 1, total: 2 });
    expect(describe()).toEqual({ text: 'filling (4 s): 1 cart', done: 1, total: 2 });
    report({ text: '2 carts', done: 2, total: 2 });
    expect(describe()).toEqual({ text: 'filling (4 s): 8000 events to replicate', done: 0, total: 8_000 });
    state = { ...state, backlog: 2_000 };
    expect(describe()).toMatchObject({ done: 6_000, total: 8_000 });
    state = { ...state, backlog: 0 };
    expect(describe()).toEqual({ text: 'filling (4 s): eu is not ready', done: 0, total: undefined });
  });
});
