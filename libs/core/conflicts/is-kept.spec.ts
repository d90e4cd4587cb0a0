import { describe, expect, it } from 'vitest';
import { Scenario } from '@atoll/test/properties/scenario.js';
import {
  addWinsMap,
  addWinsSet,
  counter,
  flag,
  lastWriterWins,
  multiValue,
  removeWinsSet,
} from '../crdt/policies.js';
import { custom } from '../crdt/custom/custom.js';
import type { AnyPolicy, Operation } from '../crdt/policy.js';
import type { DeleteRule } from '../entity/entity-type.js';
import type { Event } from '../events/event.js';
import { findAllConflicts } from './conflicts.js';
import { isKept } from './is-kept.js';

const set = (value: string): Operation => ({ op: 'set', value });
const at = (then: Operation): Operation => ({ op: 'at', key: 'k', then });
const votes = custom<number, number>({
  name: 'votes',
  version: 1,
  operations: ['vote'],
  initial: 0,
  decide: () => ({ change: 1 }),
  apply: (value, change) => value + change,
  conflicts: () => true,
});

/** What became of a change in eu and a later, concurrent one in us, after both had seen `before`. */
function outcomes(
  policy: AnyPolicy,
  [eu, us]: readonly [Operation | 'delete', Operation | 'delete'],
  { before, onDelete = 'update-wins' }: { readonly before?: Operation; readonly onDelete?: DeleteRule } = {},
): readonly (boolean | null)[] {
  const type = {
    name: 'sample',
    schemaVersion: 1,
    onDelete,
    consistency: 'eventual' as const,
    fields: new Map([['it', { policy }]]),
  };
  const scenario = new Scenario(type);
  if (before) scenario.write('ap', before).heal();
  for (const [region, change] of [
    ['eu', eu],
    ['us', us],
  ] as const)
    if (change === 'delete') scenario.delete(region);
    else scenario.write(region, change);
  const events = scenario.heal().logAt('ap');
  const [conflict] = findAllConflicts(type, events);
  const side = ({ kind, time, changes }: Event) => ({
    kind,
    time,
    changes: changes.map(({ change }) => change),
  });
  const [low, high] = events.slice(-2).map(side);
  const field = String(conflict?.field);
  return [isKept(type, field, low!, high!), isKept(type, field, high!, low!)];
}

describe('of two conflicting changes, the merge keeps', () => {
  it.each([
    ['the later write of a register', lastWriterWins(), [set('a'), set('b')], [false, true]],
    ['the later write at a key', addWinsMap(lastWriterWins()), [at(set('a')), at(set('b'))], [false, true]],
    ['all siblings', multiValue(), [set('a'), set('b')], [true, true]],
    [
      'what the winner of a flag says',
      flag({ concurrent: 'disable-wins' }),
      [{ op: 'disable' }, { op: 'enable' }],
      [true, false],
    ],
    ['what only a custom policy knows', votes, [{ op: 'vote' }, { op: 'vote' }], [null, null]],
  ] as const)('%s', (_name, policy, changes, kept) => {
    expect(outcomes(policy as AnyPolicy, changes)).toEqual(kept);
  });

  const element = 'tea';
  const [add, remove] = [
    { op: 'add', element },
    { op: 'remove', element },
  ];
  it('the add of an add-wins set, and the removal of a remove-wins set', () => {
    expect(outcomes(addWinsSet(), [remove, add], { before: add })).toEqual([false, true]);
    expect(outcomes(removeWinsSet(), [remove, add], { before: add })).toEqual([true, false]);
  });

  it('a change at a key that the other one removed', () => {
    const increment = at({ op: 'increment', by: 1 });
    const changes = [increment, { op: 'remove', key: 'k' }] as const;
    expect(outcomes(addWinsMap(counter()), changes, { before: increment })).toEqual([true, false]);
  });

  it.each([
    ['update-wins', [false, true]],
    ['delete-wins', [true, false]],
  ] as const)('a delete or an edit, by the rule %s', (onDelete, kept) => {
    const options = { before: set('a'), onDelete };
    expect(outcomes(lastWriterWins(), ['delete', set('b')], options)).toEqual(kept);
  });
});
