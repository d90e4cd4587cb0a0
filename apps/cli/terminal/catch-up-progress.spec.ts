import { expect, it } from 'vitest';
import { describeBacklogs } from './catch-up-progress.js';

const us = { region: 'us', events: 0, problem: null };

it('counts the progress from the largest backlog', () => {
  const eu = { region: 'eu', events: 3_000, problem: 'It joins.' };
  const text = 'eu is missing 3,000 events';
  expect(describeBacklogs([us, eu], 0)).toEqual({ text, done: 0, total: 3_000 });
  expect(describeBacklogs([us, eu], 4_000)).toEqual({ text, done: 1_000, total: 4_000 });
});

it('shows why a region does not serve, and no total, while its backlog is unknown', () => {
  const eu = { region: 'eu', events: undefined, problem: 'It bootstraps.' };
  expect(describeBacklogs([{ ...us, events: 2 }, eu], 4_000)).toBe(
    'us is missing 2 events; eu: It bootstraps.',
  );
});
