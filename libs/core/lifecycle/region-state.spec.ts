import { expect, it } from 'vitest';
import {
  initialRegionState,
  nextRegionState,
  whyNotServing,
  type Findings,
  type RegionFact,
  type RegionState,
  type RegionTransition,
} from './region-state.js';

const database = { serverStart: 'a', isServerChecked: false, hasServed: true, renewals: 100, processes: 1 };
const nothing: Findings = {
  nowMillis: 0,
  regions: ['us', 'ap'],
  responses: new Map(),
  incomplete: [],
  isTopicRead: false,
  heartbeat: undefined,
  process: { renewals: 0, wasPaused: false },
  database,
};
const asked = (findings: Partial<Findings>): RegionFact => ({
  kind: 'asked',
  findings: { ...nothing, ...findings },
});
const serverStarted = (ownsAllShards: boolean): RegionFact => ({ kind: 'server-started', ownsAllShards });
const serving: RegionState = { name: 'serving' };

function after(state: RegionState, ...facts: readonly RegionFact[]): RegionTransition {
  return facts.reduce<RegionTransition>((last, fact) => nextRegionState(last.state, fact), { state });
}

/** A check of a process that starts, after one round of questions. */
const checked = (findings: Partial<Findings>): RegionTransition =>
  after(initialRegionState, serverStarted(false), asked({}), asked({ nowMillis: 3_600_000, ...findings }));

const responses = (renewals: Record<string, number>): Partial<Findings> => ({
  responses: new Map(Object.entries(renewals)),
});
const kafka = (heartbeat: Findings['heartbeat']): Partial<Findings> => ({ isTopicRead: true, heartbeat });
const memory = (renewals: number): Partial<Findings> => ({ process: { renewals, wasPaused: false } });

it('goes from checking over joining to serving', () => {
  const confirmed = after(checked(kafka(100)).state, { kind: 'confirmed' });
  expect(confirmed).toMatchObject({ state: { name: 'checking' }, action: { kind: 'start' } });
  const { state } = after(confirmed.state, { kind: 'components-started' });
  expect(state).toEqual({ name: 'joining' });
  expect(after(state, { kind: 'shards-joined' }).state).toEqual(serving);
});

it.each([
  ['all-regions', responses({ us: 0, ap: 0 })],
  ['all-regions', { ...responses({ ap: 0 }), regions: ['ap'] }],
  ['process', memory(100)],
  ['kafka', kafka(98)],
  ['kafka', { ...kafka(50), database: { ...database, processes: 2 } }],
  ['confirmed', { database: { ...database, isServerChecked: true } }],
])('continues on the evidence %s', (evidence, findings) => {
  expect(checked(findings).action).toEqual({ kind: 'confirm', serverStart: 'a', evidence });
});

it.each([
  ['nothing', {}],
  ['one of two regions', responses({ ap: 100 })],
  ['an old renewal of the process', memory(50)],
  ['a process that was paused', { process: { renewals: 100, wasPaused: true } }],
  ['an old heartbeat', kafka(50)],
  ['a Kafka without heartbeats', kafka('none')],
  ['a heartbeat without the end of the topic', { heartbeat: 100 }],
])('waits for any time with %s, and names the commands that end the wait', (_name, findings) => {
  const { state, action } = checked(findings);
  expect(action).toBeUndefined();
  expect(whyNotServing('eu', state, undefined)?.message).toMatch(
    /is checking.* us.* atoll region join eu --apply.* atoll region join eu --not-restored --apply$/,
  );
});

it.each([responses({ us: 101 }), kafka(101), memory(101)])(
  'stops if one witness is ahead of the database, whatever the others say: %o',
  (witness) => {
    const { state } = checked({ ...kafka(100), ...memory(100), ...witness });
    expect(state.name).toBe('stopped');
    expect(after(state, { kind: 'confirmed' }, { kind: 'components-started' })).toEqual({ state });
  },
);

it('gives silent regions a moment to contradict its evidence', () => {
  expect(checked({ ...kafka(100), nowMillis: 1_000 }).action).toBeUndefined();
});

it('drops the responses from before a further start of the server', () => {
  const restarted = { database: { ...database, serverStart: 'b' }, ...responses({ us: 0, ap: 0 }) };
  expect(checked(restarted)).toMatchObject({ state: { check: { serverStart: 'b', silent: ['us', 'ap'] } } });
});

it('serves during a check only with all of its shards, and only until the check is overdue', () => {
  expect(after(serving, serverStarted(false)).state.name).toBe('checking');
  const { state } = after(serving, serverStarted(true), asked({}));
  expect(state.name).toBe('serving');
  const overdue = after(state, asked({ nowMillis: 2_000 })).state;
  expect(overdue.name).toBe('checking');
  expect(after(overdue, { kind: 'confirmed' })).toEqual({ state: { name: 'joining' } });
});

it('does not serve if the server starts again while the components start', () => {
  const { state } = after(initialRegionState, serverStarted(false), { kind: 'components-started' });
  expect(state).toEqual({ name: 'checking', isRunning: true, check: 'due' });
});

it('names the step of a joining region, and the region that it waits for', () => {
  const progress = { step: 'accept', waitsFor: ['us'], missing: 3, lostEvent: undefined } as const;
  expect(whyNotServing('eu', { name: 'joining' }, progress)).toMatchObject({
    code: 'unavailable',
    properties: { state: 'joining', step: 'accept', waitsFor: ['us'] },
  });
});
