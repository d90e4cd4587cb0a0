import { expect, test } from 'vitest';
import { eventOf } from '@atoll/test/properties/make-event.js';
import type { Event } from '../events/event.js';
import { noEpoch, type Epoch } from './epoch.js';
import {
  parseProposal,
  readMemberships,
  readTermStart,
  writeMemberships,
  writeTermStart,
} from './records.js';
import type { TermStart } from './strong-log.js';
import type { Json, JsonObject } from '../encoding/json.js';
import { firstMembership } from './membership.js';

const epoch = (membership: number, counter: number): Epoch => ({ membership, counter });
const termStart: TermStart = {
  epoch: epoch(2, 3),
  leader: 'eu~1',
  seq: 5,
  previousEpoch: epoch(2, 1),
  previousSeq: 9,
};
const carried = (one: TermStart): Event => ({ ...eventOf('eu:5'), ...writeTermStart(one, 7) });

test('a term start is decoded to what was encoded', () => {
  for (const previous of [noEpoch, epoch(1, 9), epoch(2, 2)]) {
    expect(readTermStart(carried({ ...termStart, previousEpoch: previous }))).toEqual({
      ...termStart,
      previousEpoch: previous,
    });
  }
});

test('INV-14: rejects a term start whose previous epoch is not lower, or implausibly far below', () => {
  for (const previous of [termStart.epoch, epoch(2, 4), epoch(3, 1)]) {
    expect(readTermStart(carried({ ...termStart, previousEpoch: previous }))).toBeUndefined();
  }
  const last = { ...termStart, epoch: epoch(2, Number.MAX_SAFE_INTEGER) };
  for (const previous of [noEpoch, epoch(1, 9), epoch(2, 1)])
    expect(readTermStart(carried({ ...last, previousEpoch: previous }))).toBeUndefined();
  expect(readTermStart({ ...carried({ ...termStart, previousEpoch: noEpoch }), epoch: '' })).toBeUndefined();
});

const [first] = firstMembership(['eu', 'us'], ['ap']);
const record: JsonObject = { number: 1, voters: ['eu', 'us'], witnesses: ['ap'], stopped: [] };

test('memberships are decoded to what was encoded', () => {
  const known = [first, { ...first, number: 2, stopped: ['us'] }] as const;
  expect(parseProposal(writeMemberships(known))).toEqual(known);
  expect(readMemberships({ records: [record] })).toEqual([{ ...first, voters: ['eu', 'us'] }]);
  expect(readMemberships(undefined)).toBeUndefined();
});

test.each<[string, Json]>([
  ['nothing', null],
  ['no list', { ...record }],
  ['no record', []],
  ['null', [null]],
  ['an empty object', [{}]],
  ['a string', ['x']],
  ['a list', [[]]],
  ['no voters', [{ ...record, voters: [] }]],
  ['voters that are no names', [{ ...record, voters: ['eu', 7] }]],
  ['a voter without a name', [{ ...record, voters: ['eu', ''] }]],
  ['witnesses that are no list', [{ ...record, witnesses: 'ap' }]],
  ['no list of stopped regions', [{ number: 1, voters: ['eu'], witnesses: [] }]],
  ['a number that is text', [{ ...record, number: '1' }]],
  ['a first number that is not 1', [{ ...record, number: 2 }]],
  ['a gap', [record, { ...record, number: 3 }]],
  ['a later record that is null', [record, null]],
])('INV-14: rejects %s as memberships', (_what, records) => {
  expect(readMemberships({ records })).toBeUndefined();
  expect(parseProposal({ field: 'records', op: 'set', value: records })).toBeUndefined();
});
