import { describe, expect, it } from 'vitest';
import { nextEpoch, noEpoch, type Epoch } from './epoch.js';
import {
  changeVoters,
  votersOf,
  firstMembership,
  formerVoters,
  latestOf,
  isNextMembership,
  mayLead,
  type VoterChange,
  type Memberships,
} from './membership.js';
import { membershipEntity, parseProposal, readMemberships, writeMemberships } from './records.js';
import { electionResult } from './promises.js';
import { noPosition, type Position } from './strong-log.js';

const three = firstMembership(['us', 'eu', 'ap']);
const add = (region: string, isWitness = false): VoterChange => ({ kind: 'add', region, isWitness });
const remove = (region: string, isStopped = false): VoterChange => ({ kind: 'remove', region, isStopped });
function after(known: Memberships, ...changes: readonly VoterChange[]): Memberships {
  return changes.reduce<Memberships>((all, change) => {
    const changed = changeVoters(all, change);
    if (changed.kind !== 'changed') throw new Error(`${JSON.stringify(change)} is ${changed.kind}`);
    const [first, ...later] = all;
    return [first, ...later, changed.next];
  }, known);
}
const epoch = (membership: number, counter: number): Epoch => ({ membership, counter });
const at = (membership: number, counter: number, seq: number): Position => ({
  epoch: epoch(membership, counter),
  seq,
});
const promised = (by: Readonly<Record<string, Position>>): ReadonlyMap<string, Position> =>
  new Map(Object.entries(by));

describe('a membership', () => {
  it('has a number and changes by one region at a time', () => {
    const known = after(three, remove('ap'), add('ap'), add('sa'));
    expect(known.map(({ number, voters }) => `${number} ${voters.join()}`)).toEqual([
      '1 ap,eu,us',
      '2 eu,us',
      '3 ap,eu,us',
      '4 ap,eu,sa,us',
    ]);
  });

  it('stays the same if a change has no effect', () => {
    expect(changeVoters(three, add('us')).kind).toBe('same');
    expect(changeVoters(three, remove('sa')).kind).toBe('same');
  });

  it('always keeps a voter that can lead', () => {
    const one = after(three, remove('ap'), remove('eu'));
    expect(changeVoters(one, remove('us')).kind).toBe('rejected');
    expect(changeVoters(one, add('us', true)).kind).toBe('rejected');
    expect(changeVoters(after(one, add('eu', true)), remove('us')).kind).toBe('rejected');
  });

  it('counts witnesses like any voter, but they never lead', () => {
    const known = after(three, add('ap', true));
    const latest = latestOf(known);
    expect(latest.voters).toEqual(['ap', 'eu', 'us']);
    expect(latest.voters.filter((region) => mayLead(latest, region))).toEqual(['eu', 'us']);
    expect(latestOf(after(known, add('ap'))).witnesses).toEqual([]);
    expect(latestOf(after(known, remove('ap'))).witnesses).toEqual([]);
  });

  it('lets a region be declared stopped only if there are two voters', () => {
    expect(changeVoters(three, remove('ap', true)).kind).toBe('rejected');
    const two = after(three, remove('ap'));
    expect(latestOf(after(two, remove('eu', true)))).toEqual({
      number: 3,
      voters: ['us'],
      witnesses: [],
      stopped: ['eu'],
    });
  });

  it('is decided in an epoch of the previous one', () => {
    const proposed = after(three, remove('ap'), add('ap'));
    expect(isNextMembership(proposed, epoch(2, 5))).toBe(true);
    expect(isNextMembership(proposed, epoch(1, 5))).toBe(false);
    expect(isNextMembership(proposed, epoch(3, 1))).toBe(false);
  });

  it('is decoded to what was encoded', () => {
    const known = after(three, add('ap', true), remove('eu'), add('eu'));
    const operation = writeMemberships(known);
    expect(parseProposal(operation)).toEqual(known);
    expect(readMemberships({ records: operation.value! })).toEqual(known);
    expect(readMemberships({ records: null })).toBeUndefined();
    expect(readMemberships(undefined)).toBeUndefined();
    expect(parseProposal({ field: 'other', op: 'set', value: 1 })).toBeUndefined();
    expect(membershipEntity.type.startsWith('atoll.')).toBe(true);
  });
});

describe('a candidate', () => {
  /** From one voter to three: two of the three are a majority without the first. */
  const grown = after(firstMembership(['us']), add('eu'), add('ap'));

  it('needs a majority of every membership from that of the adopted position up to its own', () => {
    const held = at(1, 4, 9);
    expect(electionResult(promised({ eu: noPosition, ap: noPosition }), grown, 3).kind).toBe('waiting');
    expect(electionResult(promised({ eu: held, ap: held }), grown, 3).kind).toBe('waiting');
    expect(electionResult(promised({ eu: held, us: held }), grown, 3)).toEqual({
      kind: 'chosen',
      position: held,
    });
  });

  it('needs no majority of memberships before the adopted position', () => {
    const held = at(3, 1, 2);
    expect(electionResult(promised({ eu: held, ap: noPosition }), grown, 3)).toEqual({
      kind: 'chosen',
      position: held,
    });
  });

  it('needs a majority of the voterships in between, which may have decided further events', () => {
    const moved: Memberships = [
      { number: 1, voters: ['us'], witnesses: [], stopped: [] },
      { number: 2, voters: ['eu'], witnesses: [], stopped: [] },
      { number: 3, voters: ['ap', 'us'], witnesses: [], stopped: [] },
    ];
    const held = at(1, 1, 5);
    expect(electionResult(promised({ us: held, ap: held }), moved, 3).kind).toBe('waiting');
    expect(electionResult(promised({ us: held, ap: held, eu: at(2, 1, 1) }), moved, 3)).toEqual({
      kind: 'chosen',
      position: at(2, 1, 1),
    });
  });

  it('is outdated if a voter has a position of a later membership', () => {
    expect(electionResult(promised({ us: at(2, 1, 3), eu: noPosition, ap: noPosition }), grown, 1).kind).toBe(
      'outdated',
    );
  });

  it('does not wait for regions that a later membership declared stopped', () => {
    const alone = after(three, remove('ap'), remove('eu', true), add('eu'));
    expect(votersOf(alone, { number: 2, own: 3 })).toEqual(['us']);
    expect(votersOf(alone, { number: 2, own: 2 })).toEqual(['eu', 'us']);
    expect(votersOf(alone, { number: 4, own: 4 })).toEqual(['eu', 'us']);
    expect(electionResult(promised({ us: at(2, 1, 8) }), alone, 3)).toEqual({
      kind: 'chosen',
      position: at(2, 1, 8),
    });
    expect(electionResult(promised({ us: at(2, 1, 8) }), alone, 4).kind).toBe('waiting');
  });

  it('cannot campaign in a membership below a promised one', () => {
    expect(nextEpoch(noEpoch, 1)).toEqual(epoch(1, 1));
    expect(nextEpoch(epoch(1, 7), 2)).toEqual(epoch(2, 1));
    expect(nextEpoch(epoch(2, 1), 1)).toBeUndefined();
  });
});

describe('a region that was removed', () => {
  const known = after(three, remove('ap'), remove('eu'), add('eu'));

  it('is retired when every shard has a decided term start in a membership without it', () => {
    expect(formerVoters(known, [2, 1, 4])).toEqual([{ region: 'ap', lastMembership: 1, isRetired: false }]);
    expect(formerVoters(known, [2, 4, 4])).toEqual([{ region: 'ap', lastMembership: 1, isRetired: true }]);
    expect(formerVoters(known, [0, 4, 4])).toEqual([{ region: 'ap', lastMembership: 1, isRetired: false }]);
    expect(formerVoters(three, [1])).toEqual([]);
  });
});
