import { describe, expect, it } from 'vitest';
import { dotOf, eventOf } from '@atoll/test/properties/make-event.js';
import { scenario, type Scenario } from '@atoll/test/properties/scenario.js';
import { addWinsMap, addWinsSet, counter, lastWriterWins, removeWinsSet } from '../crdt/policies.js';
import type { Operation } from '../crdt/policy.js';
import { canonicalText } from '../encoding/canonical-json.js';
import { checkReadiness } from '../entity/readiness.js';
import { decodeEvent, encodeEvent } from '../events/event-codec.js';
import type { Conflict } from '../events/event.js';
import { boundMet, sidesOf } from './conflicts.js';

const set = (value: string): Operation => ({ op: 'set', value });
const at = (key: string, then: Operation): Operation => ({ op: 'at', key, then });
const increment = (by: number): Operation => ({ op: 'increment', by });
const add: Operation = { op: 'add', element: 'ann' };
const remove: Operation = { op: 'remove', element: 'ann' };

describe('an open conflict', () => {
  it('has one conflict per place, however many writes a partition had', () => {
    const regions = scenario(lastWriterWins());
    for (let count = 0; count < 50; count += 1)
      for (const region of ['ap', 'eu', 'us'] as const) regions.write(region, set(`${region} ${count}`));
    regions.heal().thenConflicts('it: kept us:50, lost ap:50 eu:50');
  });

  it.each([
    ['delete-wins', '*: kept us:1, lost eu:3'],
    ['update-wins', '*: kept eu:3, lost us:1'],
  ] as const)('names the last edit that missed a delete, with %s', (rule, conflict) => {
    scenario(counter(), rule)
      .write('eu', increment(1))
      .heal()
      .delete('us')
      .write('eu', increment(2))
      .write('eu', increment(4))
      .heal()
      .thenConflicts(conflict)
      .write('ap', increment(8))
      .thenMet('ap', conflict)
      .heal()
      .thenConflicts();
  });

  it('stays open at an update that only removes', () => {
    scenario(addWinsSet(), 'delete-wins')
      .delete('us')
      .write('eu', add)
      .heal()
      .write('us', remove)
      .thenMet('us', '*: kept us:1, lost eu:1')
      .heal()
      .thenConflicts('*: kept us:1, lost eu:1');
  });

  it('names an add that missed a removal, also below a key', () => {
    const conflict = 'it/team/"ann": kept us:1, lost eu:1';
    scenario(addWinsMap(removeWinsSet()))
      .write('us', at('team', remove))
      .write('eu', at('team', add))
      .heal()
      .thenConflicts(conflict)
      .write('us', at('team', remove))
      .thenMet('us', conflict)
      .heal()
      .thenConflicts();
  });
});

describe('a retried update', () => {
  it('stays in conflict with a delete that only one attempt had seen', () => {
    scenario(counter(), 'delete-wins')
      .delete('us')
      .write('eu', increment(1))
      .write('eu', increment(2), { as: 'retried' })
      .write('us', increment(2), { as: 'retried' })
      .heal()
      .thenEverywhere(2)
      .thenConflicts('*: kept eu:2 us:1, lost eu:1');
  });

  it('stays in conflict with a removal that only one attempt had seen', () => {
    scenario(removeWinsSet())
      .write('us', remove)
      .write('eu', add)
      .write('eu', add, { as: 'retried' })
      .write('us', add, { as: 'retried' })
      .heal()
      .thenEverywhere(['ann'])
      .thenConflicts('it/"ann": kept eu:2 us:1, lost eu:1');
  });
});

describe('the conflicts that an event met', () => {
  const paths = [
    ['a', 'x'],
    ['a', 'y'],
    ['b', 'x'],
  ] as const;
  const conflictAt = (path: string): string => `it/${path}: kept us:1, lost eu:1`;

  function withThreeConflicts(): Scenario {
    const regions = scenario(addWinsMap(addWinsMap(lastWriterWins())));
    for (const region of ['eu', 'us'] as const)
      regions.write(
        region,
        paths.map(([outer, inner]) => at(outer, at(inner, set(region)))),
      );
    return regions.heal();
  }

  it('a write names its own place', () => {
    withThreeConflicts()
      .write('ap', at('a', at('y', set('new'))))
      .thenMet('ap', conflictAt('a/y'))
      .heal()
      .thenConflicts(conflictAt('a/x'), conflictAt('b/x'));
  });

  it('a removal names everything below its path, each place once', () => {
    withThreeConflicts()
      .write('ap', [at('a', at('y', set('new'))), { op: 'remove', key: 'a' }])
      .thenMet('ap', conflictAt('a/x'), conflictAt('a/y'));
  });

  it('a delete names all places', () => {
    withThreeConflicts().delete('ap').thenMet('ap', conflictAt('a/x'), conflictAt('a/y'), conflictAt('b/x'));
  });
});

describe('the limits of met', () => {
  const event = eventOf('ap:1', { context: 'us:1 eu:1' });
  const conflicts = (count: number, prefix = ''): Conflict[] =>
    Array.from({ length: count }, (_, key) => ({
      fieldKey: 'it:lww',
      path: [`${prefix}${key}`],
      kept: [dotOf('us:1')],
      lost: [dotOf('eu:1')],
    }));

  it('names the lost sides first, and counts the dots beyond 1,000', () => {
    const { met = [], metOmitted } = boundMet(conflicts(800), Infinity);
    expect(met.flatMap(({ lost }) => lost)).toHaveLength(800);
    expect(met.flatMap(sidesOf)).toHaveLength(1_000);
    expect(metOmitted).toBe(600);
  });

  it.each([32, 400, 5_000])('adds at most %i bytes to an event that every region can read', (bytesMax) => {
    const named = { ...event, ...boundMet(conflicts(100, '語'.repeat(50)), bytesMax) };
    const text = encodeEvent(named);
    expect(Buffer.byteLength(text) - encodeEvent(event).length).toBeLessThanOrEqual(bytesMax);
    expect(decodeEvent(text)).toEqual(named);
    expect(canonicalText(JSON.parse(text))).toBe(text);
  });

  it('decodes no event with more than 1,000 dots, or with a conflict without sides', () => {
    const decode = (met: readonly Conflict[]) => decodeEvent(encodeEvent({ ...event, met }));
    expect(decode(conflicts(500))).toBeDefined();
    expect(decode(conflicts(501))).toBeUndefined();
    expect(decode([{ fieldKey: 'it:lww', path: [], kept: [], lost: [] }])).toBeUndefined();
  });

  it('quarantines an event that names a side outside its context', () => {
    const readinessWith = (lost: string) =>
      checkReadiness({
        catalog: 'listed',
        event: {
          ...event,
          met: [{ fieldKey: 'it:lww', path: [], kept: [dotOf('us:1')], lost: [dotOf(lost)] }],
        },
        seen: event.context,
        isEntityQuarantined: false,
        ownActor: 'us~1',
        nowMillis: 1,
        attempts: [],
        missingDependency: undefined,
        shards: 8,
        phase: 'fits',
      });
    expect(readinessWith('eu:1')).toEqual({ kind: 'ready' });
    expect(readinessWith('eu:2')).toEqual({ kind: 'quarantined', reason: 'invalid_change' });
  });
});

it('a removal names an edit that has lost to a delete, because a retry of the edit can end the open conflict', () => {
  scenario(removeWinsSet(), 'delete-wins')
    .write('eu', { op: 'add', element: 'tea' }, { as: 'retried' })
    .delete('us')
    .send('us', 'eu')
    .write('eu', { op: 'remove', element: 'tea' })
    .thenMet('eu', '*: kept us:1, lost eu:1')
    .write('us', { op: 'add', element: 'tea' }, { as: 'retried' })
    .write('us', { op: 'add', element: 'cup' })
    .heal()
    .thenEverywhere(['cup'])
    .thenConflicts();
});
