import { describe, expect, it } from 'vitest';
import { problemOf } from '@atoll/api/problem.js';
import { OperatingError, type ErrorCode } from '@atoll/core/errors.js';
import { NoResponse, RequestRejected, type AtollError } from '../base/errors.js';
import { decideRetry, noAttempts, wasSentInVain, type Failure } from './retry-decision.js';
import { showsRegionDown } from '../base/outcome.js';
import { ConnectionFailed, ProcessFailed } from '../connection/process-failed.js';

const lost = new NoResponse('reset', true);

/** @param regions that the problem names */
function rejection(code: ErrorCode, ...regions: readonly string[]): AtollError {
  const error = new OperatingError(code, '', { properties: { regions } });
  return new RequestRejected(problemOf(error, { requestId: '', region: '' }));
}

const isolated = new RequestRejected(
  problemOf(new OperatingError('no_majority', '', { properties: { unreachable: ['sa'] } }), {
    requestId: '',
    region: '',
  }),
);

const full = new RequestRejected(
  problemOf(new OperatingError('overloaded', '', { properties: { limit: 'waiting' } }), {
    requestId: '',
    region: '',
  }),
);

/**
 * The error of an attempt, the decision that must follow, and the state of the client if it is not the usual
 * one.
 */
type Step = readonly [AtollError, string, Partial<Failure>?];

/** Each attempt goes to the first region of the decision before it, beginning with eu. */
const table: Readonly<Record<string, readonly Step[]>> = {
  'tries each region once, pauses, and begins again': [
    [lost, 'send to us ap'],
    [rejection('unavailable'), 'send to ap'],
    [rejection('not_leader'), 'pause, then eu us ap'],
    [lost, 'send to us ap'],
  ],
  'retries once in the same region after a connection has failed, even if a process has failed before': [
    [new ProcessFailed('reset', true), 'send to eu'],
    [new ConnectionFailed('reset', true), 'send to eu'],
    [new ConnectionFailed('reset', true), 'send to us ap'],
  ],
  'fails with an error that is not retryable': [[rejection('invalid_value'), 'fail with invalid_value']],
  'fails with such an error of a later region too': [
    [lost, 'send to us ap'],
    [rejection('precondition_failed'), 'fail with precondition_failed'],
  ],
  'fails with the last error after the deadline': [
    [lost, 'send to us ap'],
    [rejection('no_majority'), 'fail with no_majority', { isPastDeadline: true }],
  ],
  'fails when no region has a majority': [
    [isolated, 'send to us ap'],
    [lost, 'send to ap'],
    [new NoResponse('refused', false), 'fail with no_majority'],
  ],
  'continues while other regions may have a majority': [
    [isolated, 'send to us ap'],
    [lost, 'send to ap'],
    [lost, 'pause, then eu us ap'],
    [isolated, 'send to us ap'],
    [isolated, 'send to ap'],
    [rejection('not_leader'), 'pause, then eu us ap'],
  ],
  'continues while a new leader is slow to start its term': [
    [lost, 'send to us ap'],
    [rejection('no_majority'), 'send to ap'],
    [rejection('no_majority'), 'pause, then eu us ap'],
  ],
  'waits for regions that are down': [[lost, 'send to us ap', { down: ['eu', 'us', 'ap'] }]],
  'retries in an overloaded region, unless it is down': [
    [rejection('overloaded'), 'pause, then eu'],
    [rejection('overloaded'), 'pause, then eu'],
    [rejection('overloaded'), 'send to us ap', { down: ['eu'] }],
  ],
  'ends a call at a full queue, unless it waits for room': [
    [full, 'pause, then eu', { waitsForRoom: true }],
    [full, 'fail with overloaded'],
  ],
  'ends an overloaded call when the budget is spent, and no other': [
    [lost, 'send to us ap', { isBudgetSpent: true }],
    [rejection('overloaded'), 'fail with overloaded', { isBudgetSpent: true }],
  ],
  'stays in a region that answers late while the budget is spent, unless it is down': [
    [rejection('deadline_exceeded'), 'pause, then eu', { isBudgetSpent: true }],
    [rejection('deadline_exceeded'), 'send to us ap', { isBudgetSpent: true, down: ['eu'] }],
  ],
  'stays in a region that may have stored the command': [
    [rejection('acks_incomplete'), 'pause, then eu'],
    [rejection('not_yet_stable'), 'pause, then eu'],
    [rejection('type_moving'), 'pause, then eu'],
    [rejection('owner_moved'), 'pause, then eu'],
    [lost, 'send to us ap'],
  ],
  'stays there also if a nearer region was only late': [
    [rejection('deadline_exceeded'), 'send to us ap'],
    [rejection('acks_incomplete'), 'pause, then us'],
  ],
  'asks the regions that the first rejection names, and fails with that rejection': [
    [rejection('insufficient_escrow', 'us', 'ap'), 'send to us ap'],
    [rejection('insufficient_escrow', 'eu'), 'send to ap'],
    [rejection('unknown_field'), 'fail with insufficient_escrow'],
  ],
  'fails if no other region has units': [[rejection('insufficient_escrow'), 'fail with insufficient_escrow']],
  'asks a region with units again that was late': [
    [rejection('deadline_exceeded'), 'send to us ap'],
    [rejection('insufficient_escrow', 'eu'), 'pause, then eu'],
  ],
  'asks for units after the deadline, but does not retry that': [
    [rejection('insufficient_escrow', 'ap'), 'send to ap', { isPastDeadline: true }],
    [rejection('overloaded'), 'fail with insufficient_escrow', { isPastDeadline: true }],
  ],
  'goes to the region of a page, and does not wait for it when it is down': [
    [rejection('page_of_other_region', 'ap'), 'send to ap'],
    [lost, 'fail with page_of_other_region', { down: ['ap'] }],
  ],
  'does not follow the redirect of a read': [
    [rejection('read_redirected', 'us'), 'fail with read_redirected'],
  ],
  'waits for the only region that can accept the call': [
    [lost, 'pause, then eu', { regions: ['eu'], down: ['eu'] }],
    [lost, 'fail with unavailable', { regions: ['eu'], down: ['eu'], isPastDeadline: true }],
  ],
};

describe('the decision about a failed call', () => {
  it.each(Object.entries(table))('%s', (_name, steps) => {
    const usual = { regions: ['eu', 'us', 'ap'], down: [], isBudgetSpent: false, isPastDeadline: false };
    let [region, attempts] = ['eu', noAttempts];
    const decisions = steps.map(([error, , state]) => {
      const decision = decideRetry(attempts, { ...usual, error, region, ...state });
      if (decision.kind === 'fail') return `fail with ${decision.error.code}`;
      [region, attempts] = [decision.regions[0]!, decision.attempts];
      return `${decision.kind === 'send' ? 'send to' : 'pause, then'} ${decision.regions.join(' ')}`;
    });
    expect(decisions).toEqual(steps.map(([, expected]) => expected));
  });

  it.each([
    [lost, true, true],
    [new NoResponse('refused', false), true, false],
    [rejection('unavailable'), true, false],
    [rejection('database_replaced'), true, false],
    [rejection('overloaded'), false, true],
    [full, false, false],
    [rejection('deadline_exceeded'), false, true],
    [rejection('not_caught_up'), false, false],
  ])(
    'tells whether the region is down, and whether the call was sent in vain: %s',
    (error, isDown, isInVain) => {
      expect([showsRegionDown(error), wasSentInVain(error)]).toEqual([isDown, isInVain]);
    },
  );
});
