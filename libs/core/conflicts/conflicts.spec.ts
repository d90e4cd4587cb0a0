import { describe, expect, it } from 'vitest';
import { dotOf, eventOf, inEventOrder } from '@atoll/test/properties/make-event.js';
import { replayLog } from '@atoll/test/properties/replay-log.js';
import { scenario, type Scenario } from '@atoll/test/properties/scenario.js';
import { dotKey } from '../clocks/dot.js';
import {
  addWinsMap,
  addWinsSet,
  boundedCounter,
  counter,
  lastWriterWins,
  multiValue,
  removeWinsSet,
} from '../crdt/policies.js';
import type { Operation } from '../crdt/policy.js';
import { checkReadiness } from '../entity/readiness.js';
import { decodeEvent, encodeEvent } from '../events/event-codec.js';
import type { Conflict } from '../events/event.js';
import { boundMet, sidesOf } from './conflicts.js';
import { LostWrites } from './lost-writes.js';

const set = (value: string): Operation => ({ op: 'set', value });
const at = (key: string, then: Operation): Operation => ({ op: 'at', key, then });
const increment = (by: number): Operation => ({ op: 'increment', by });
const add: Operation = { op: 'add', element: 'ann' };
const remove: Operation = { op: 'remove', element: 'ann' };

/** The events that the history marks. */
function markedAsLost(regions: Scenario): readonly string[] {
  const log = regions.logAt('eu');
  const lost = new LostWrites(regions.type, replayLog(regions.type, log).attempts);
  for (const event of log) lost.add(event);
  return log.filter((event) => lost.isLost(event)).map(({ dot }) => dotKey(dot));
}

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
      .thenMet('us')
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

describe('a retried write', () => {
  const [first, second] = [{ as: 'first' }, { as: 'second' }];

  it.each([
    ['a last-writer-wins register', lastWriterWins()],
    ['a multi-value register', multiValue()],
  ])('is in no conflict with the write that has replaced one attempt, in %s', (_, policy) => {
    scenario(policy)
      .write('us', set('old'), first)
      .write('eu', set('old'), first)
      .write('eu', set('new'))
      .heal()
      .thenEverywhere('new')
      .thenConflicts();
  });

  it('is in no conflict with the removal that had seen one attempt', () => {
    scenario(removeWinsSet())
      .write('us', add, first)
      .write('eu', add, first)
      .write('eu', remove)
      .heal()
      .thenEverywhere([])
      .thenConflicts();
  });

  it('is in no conflict with a removal if one attempt had seen it', () => {
    scenario(removeWinsSet())
      .write('us', remove)
      .write('eu', add, first)
      .write('us', add, first)
      .heal()
      .thenEverywhere(['ann'])
      .thenConflicts();
  });

  it.each(['update-wins', 'delete-wins'] as const)(
    'is in no conflict with the delete that had seen one attempt, with %s',
    (rule) => {
      scenario(counter(), rule)
        .write('us', increment(1), first)
        .write('eu', increment(1), first)
        .delete('eu')
        .write('eu', increment(2))
        .heal()
        .thenEverywhere(2)
        .thenConflicts();
    },
  );

  it('stays in conflict with a delete if the deleted attempt had not seen an earlier write', () => {
    scenario(counter(), 'delete-wins')
      .write('us', increment(1))
      .write('us', increment(2), first)
      .write('eu', increment(2), first)
      .delete('eu')
      .heal()
      .thenEverywhere(undefined)
      .thenConflicts('*: kept eu:2, lost eu:1');
  });

  it('stays in conflict with a delete if the deleted attempt wrote another place', () => {
    scenario(addWinsMap(counter()), 'delete-wins')
      .write('us', at('tea', increment(1)), first)
      .write('eu', at('cup', increment(1)), first)
      .delete('eu')
      .heal()
      .thenConflicts('*: kept eu:2, lost eu:1');
  });

  it('stays in conflict with a delete that the replaced attempt had seen', () => {
    scenario(counter(), 'delete-wins')
      .write('us', increment(1), first)
      .delete('eu')
      .write('eu', increment(1), first)
      .write('eu', increment(2))
      .heal()
      .thenEverywhere(3)
      .thenConflicts('*: kept eu:1 eu:2');
  });

  it('is no lost side if one attempt had seen the delete, also behind a later write', () => {
    const regions = scenario(counter(), 'delete-wins')
      .delete('eu')
      .write('eu', increment(2), first)
      .write('eu', increment(3), second)
      .write('us', increment(3), second)
      .write('us', increment(2), first)
      .heal()
      .thenEverywhere(5)
      .thenConflicts('*: kept eu:1 eu:2');
    expect(markedAsLost(regions)).toEqual([]);
  });

  it('keeps the conflict of an earlier write that missed the delete', () => {
    const regions = scenario(counter(), 'delete-wins')
      .delete('us')
      .write('eu', increment(1))
      .write('eu', increment(2), first)
      .write('us', increment(2), first)
      .heal()
      .thenEverywhere(2)
      .thenConflicts('*: kept eu:2 us:1');
    expect(markedAsLost(regions)).toEqual(['eu~1:1']);
  });

  it('is not marked as lost if each region deleted its own attempt', () => {
    const regions = scenario(counter(), 'delete-wins');
    for (const region of ['eu', 'us'] as const) regions.write(region, increment(1), first).delete(region);
    expect(markedAsLost(regions.heal())).toEqual([]);
  });

  it('is not marked as lost if a region deleted an attempt that it showed', () => {
    const regions = scenario(counter(), 'delete-wins')
      .delete('ap')
      .write('us', increment(1), first)
      .delete('us')
      .write('ap', increment(1), first);
    expect(markedAsLost(regions.heal())).toEqual([]);
  });

  it('is a lost side if each attempt missed another delete', () => {
    const regions = scenario(counter(), 'delete-wins')
      .delete('eu')
      .delete('us')
      .write('eu', increment(1), first)
      .write('us', increment(1), first)
      .heal()
      .thenEverywhere(undefined)
      .thenConflicts('*: kept eu:1 us:1, lost eu:2');
    expect(markedAsLost(regions)).toEqual(['eu~1:2', 'us~1:2']);
  });

  it('conflicts with a write that two regions executed in opposite orders', () => {
    scenario(lastWriterWins())
      .write('us', set('a'), first)
      .write('us', set('b'), second)
      .write('eu', set('b'), second)
      .write('eu', set('a'), first)
      .heal()
      .thenEverywhere('a')
      .thenConflicts('it: kept eu:2, lost eu:1');
  });

  it('is in no conflict if updates win, and a delete had seen an attempt of each write', () => {
    const regions = scenario(counter());
    for (const region of ['us', 'eu'] as const)
      regions.write(region, increment(1), first).write(region, increment(2), second);
    regions.delete('eu').heal().thenEverywhere(undefined).thenConflicts();
  });

  it('stays in conflict with a delete that takes an unseen change of a bounded counter, although updates win', () => {
    scenario(boundedCounter({ min: 0 }))
      .write('us', increment(1))
      .write('us', increment(2), first)
      .write('eu', increment(2), first)
      .delete('eu')
      .heal()
      .thenEverywhere(undefined)
      .thenConflicts('*: kept eu:2, lost eu:1');
  });
});

describe('a retried removal', () => {
  it('that adds the element again is the only side if each attempt missed another removal', () => {
    const regions = scenario(removeWinsSet());
    for (const region of ['eu', 'us'] as const)
      regions.write(region, remove).write(region, [remove, add], { as: 'retried' });
    regions.heal().thenEverywhere([]).thenConflicts('it/"ann": kept , lost eu:2');
  });

  it('wins against an add that had seen only an attempt from before a delete', () => {
    const [removal, deletion] = [{ as: 'removal' }, { as: 'deletion' }];
    const regions = scenario(removeWinsSet(), 'delete-wins')
      .write('us', remove, removal)
      .delete('us', deletion)
      .write('us', add)
      .delete('eu', deletion)
      .write('eu', remove, removal)
      .heal()
      .thenEverywhere([])
      .thenConflicts('it/"ann": kept eu:2, lost us:3');
    expect(markedAsLost(regions)).toEqual(['us~1:3']);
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
    expect(text).toBe(inEventOrder(text));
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
