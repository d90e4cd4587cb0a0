import { expect, it } from 'vitest';
import { chooseFirstVoters, type FirstVoters } from './first-voters.js';

const three = { voters: ['ap', 'eu', 'us'], witnesses: [], isRecorded: false };
const onlyUs = { voters: ['us'], witnesses: [], isRecorded: true };

const choose = (others: Record<string, FirstVoters>) =>
  chooseFirstVoters(three, new Map(Object.entries({ eu: three, ...others })));

it('takes the record of another region, although a majority has other settings', () => {
  expect(choose({ ap: three, us: onlyUs })).toEqual({ kind: 'record', voters: onlyUs });
});

it('records the settings of a majority', () => {
  expect(choose({ ap: three })).toEqual({ kind: 'record', voters: three });
});

it('waits for a majority', () => {
  expect(choose({})).toEqual({ kind: 'no-majority', regions: ['ap', 'us'] });
});

it('waits for every voter if a region reports that a silent one may have another record', () => {
  const ap = { ...three, needsAll: true };
  expect(choose({ ap })).toEqual({ kind: 'needs-response', regions: ['us'] });
  expect(choose({ ap, us: three })).toEqual({ kind: 'record', voters: three });
});

it.each([{ voters: ['eu', 'us'] }, { witnesses: ['ap'] }])(
  'waits while the settings differ by %j',
  (other) => {
    expect(choose({ ap: three, us: { ...three, ...other } })).toEqual({
      kind: 'other-settings',
      regions: ['us'],
    });
  },
);
