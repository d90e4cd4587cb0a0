/**
 * The value of each merge policy by definition: computed from all changes of a field at once, without regard
 * to cost and without the code of the policy. `libs/core/crdt/policy.property.gate.spec.ts` compares the two.
 *
 * For a new policy, add its definition here and a case to `simpleCases` below. PROTOCOL §§4, 5 and 11 have
 * the rules.
 */

import * as fc from 'fast-check';
import { dotKey } from '@atoll/core/clocks/dot.js';
import { compareTimes } from '@atoll/core/clocks/hybrid-timestamp.js';
import type { MapChange } from '@atoll/core/crdt/collections/add-wins-map.js';
import type { CounterChange } from '@atoll/core/crdt/collections/counter-state.js';
import type { SetChange } from '@atoll/core/crdt/collections/observed-remove-set.js';
import {
  addWinsMap,
  addWinsSet,
  counter,
  flag,
  growOnlyCounter,
  lastWriterWins,
  maxRegister,
  minRegister,
  multiValue,
  orderedStatus,
  removeWinsSet,
} from '@atoll/core/crdt/policies.js';
import type { AnyPolicy, Operation } from '@atoll/core/crdt/policy.js';
import type { ExtremumChange } from '@atoll/core/crdt/registers/min-max-register.js';
import type { StatusChange } from '@atoll/core/crdt/registers/ordered-status.js';
import type { RegisterChange } from '@atoll/core/crdt/registers/register-change.js';
import { sameValue } from '@atoll/core/encoding/canonical-json.js';
import { getOrPut } from '@atoll/core/encoding/collections.js';
import type { Json } from '@atoll/core/encoding/json.js';
import { parseJson } from '@atoll/core/encoding/parse-json.js';
import type { FieldOperation } from '@atoll/core/entity/decide-change.js';
import type { EntityType, Field } from '@atoll/core/entity/entity-type.js';
import type { DeleteRule } from '@atoll/core/events/event.js';
import {
  countedOnce,
  includesCommand,
  isAfter,
  ofLatestAttempts,
  showsWrite,
  survivingWrites,
  takesAway,
  withRemovals,
  type DefinedChange,
  type DefinedCommand,
  type FieldDefinition,
  type Replaces,
} from './entity-definition.js';

type Changes<Change> = readonly DefinedChange<Change>[];

function shownWrites<Change>(writes: Changes<Change>, replaces?: Replaces<Change>): Changes<Change> {
  return ofLatestAttempts(survivingWrites(writes, replaces));
}

function latestFirst<Change>(writes: Changes<Change>): Changes<Change> {
  return writes.toSorted((a, b) => compareTimes(b.attempt.time, a.attempt.time));
}

/** The writes as the region of `write` had them when it decided that write. */
function pastOf<Change>(write: DefinedChange, writes: Changes<Change>): Changes<Change> {
  return writes
    .filter((other) => isAfter(write, other))
    .map((other) => ({ ...other, removedBy: other.removedBy.filter((removal) => isAfter(write, removal)) }));
}

/**
 * The writes of a last-writer-wins register, with the winner first. A write replaces those that it had seen,
 * but keeps other values that its client had not read: the latest write of each value, and at most eight.
 * Large values have a lower limit, which this omits.
 */
export function registerWrites(changes: readonly DefinedChange[]): Changes<RegisterChange> {
  const writes = changes as Changes<RegisterChange>;
  const keptBy = new Map<string, readonly DefinedCommand[]>();
  const replaces: Replaces<RegisterChange> = (write, other) =>
    isAfter(write, other) &&
    !getOrPut(keptBy, `${dotKey(write.attempt.dot)} ${write.index}`, () => kept(write)).includes(
      other.command,
    );
  function kept(write: DefinedChange<RegisterChange>): readonly DefinedCommand[] {
    const { observed } = write.attempt;
    if (!observed) return [];
    const unread = latestFirst(shownWrites(pastOf(write, writes), replaces)).filter(
      ({ command }) => command !== write.command && !includesCommand(observed, command),
    );
    return unread
      .filter(
        ({ change }, at) =>
          ![write, ...unread.slice(0, at)].some((one) => sameValue(one.change.value, change.value)),
      )
      .slice(0, 8)
      .map(({ command }) => command);
  }
  return latestFirst(shownWrites(writes, replaces));
}

const latestWrite: FieldDefinition = (changes) => registerWrites(changes)[0]?.change.value ?? null;

/** The values of the writes that the client of no other write had observed. */
const unobservedValues: FieldDefinition = (changes) => {
  const writes = shownWrites(changes as Changes<RegisterChange>, (write, other) =>
    isAfter(write, other, write.attempt.observed),
  );
  const values = distinct(writes.map(({ change }) => change.value));
  return values.length > 1 ? { siblings: values } : (values[0] ?? null);
};

function distinct(values: readonly Json[]): readonly Json[] {
  return [...new Set(values.map((value) => JSON.stringify(value)))]
    .sort()
    .map((text) => parseJson(text) as Json);
}

function withUnwritten(unwritten: Json, definition: FieldDefinition): FieldDefinition {
  return Object.assign(definition, { unwritten });
}

/** Increments that add up to 0 show no write. */
const sumOfIncrements = withUnwritten(
  0,
  (changes) =>
    countedOnce(changes as Changes<CounterChange>).reduce((sum, { change }) => sum + change.by, 0) || null,
);

const isReset = (one: DefinedChange): one is DefinedChange<{ readonly to: number }> =>
  'to' in (one.change as object);

/** The resets of a counter that no other reset had seen, with the winner first. */
export function baseWrites(changes: readonly DefinedChange[]): Changes<RegisterChange> {
  return latestFirst(shownWrites(changes.filter(isReset))).map((one) => ({
    ...one,
    change: { value: one.change.to },
  }));
}

/**
 * The latest base, plus the increments that no reset had seen. A reset removes them even if its base has
 * lost.
 */
const baseAndIncrements = withUnwritten(0, (changes) => {
  const resets = changes.filter(isReset);
  const sum = sumOfIncrements(changes.filter((one) => !isReset(one)).map((one) => withRemovals(one, resets)));
  const [base] = baseWrites(changes);
  return base ? Number(base.change.value) + Number(sum) : sum;
});

/**
 * The change with the greatest rank. A write replaces those that are not greater, and those made below eight
 * greater ones.
 */
function greatest<Change>(
  changes: readonly DefinedChange[],
  rankOf: (change: Change) => number,
): Change | undefined {
  const writes = changes as Changes<Change>;
  const spare: DefinedChange[] = [];
  const replaces: Replaces<Change> = (write, other) =>
    isAfter(write, other) &&
    (rankOf(write.change) >= rankOf(other.change) ||
      spare.some(({ attempt, index }) => attempt === other.attempt && index === other.index));
  const countSeen = (write: DefinedChange): number => writes.filter((other) => isAfter(write, other)).length;
  for (const write of writes.toSorted((a, b) => countSeen(a) - countSeen(b))) {
    const hasEightGreater = (others: Changes<Change>): boolean =>
      others.filter(({ change }) => rankOf(change) > rankOf(write.change)).length >= 8;
    const past = pastOf(write, writes);
    if (hasEightGreater(past) && hasEightGreater(shownWrites(past, replaces))) spare.push(write);
  }
  return shownWrites(writes, replaces)
    .map(({ change }) => change)
    .sort((a, b) => rankOf(b) - rankOf(a))[0];
}

const greatestValue: FieldDefinition = (changes) =>
  greatest<ExtremumChange>(changes, ({ value }) => value)?.value ?? null;

const leastValue: FieldDefinition = (changes) =>
  greatest<ExtremumChange>(changes, ({ value }) => -value)?.value ?? null;

const furthestStatus = (statuses: readonly string[]): FieldDefinition =>
  withUnwritten(
    statuses[0] as string,
    (changes) => greatest<StatusChange>(changes, ({ to }) => statuses.indexOf(to))?.to ?? null,
  );

/** Whether an element or a flag is present after its adds and removals. */
type Presence = (changes: readonly DefinedChange[]) => boolean;

function survivingAdds(changes: readonly DefinedChange[]): readonly DefinedChange[] {
  const removals = changes.filter(({ change }) => takesAway(change));
  const adds = changes.filter(({ change }) => !takesAway(change));
  return survivingWrites(adds.map((add) => withRemovals(add, removals)));
}

const hasUnremovedAdd: Presence = (changes) => survivingAdds(changes).length > 0;

/** It is enough that the add had seen one attempt of each removal. */
const hasAddAfterAllRemovals: Presence = (changes) => {
  const removals = changes.filter(({ change }) => takesAway(change));
  return survivingAdds(changes).some((add) =>
    removals.every(({ command }) => removals.some((one) => one.command === command && isAfter(add, one))),
  );
};

const elementsThat =
  (isPresent: Presence): FieldDefinition =>
  (changes) =>
    distinct(
      [...Map.groupBy(changes as Changes<SetChange>, ({ change }) => change.element)]
        .filter(([, ofElement]) => isPresent(ofElement))
        .map(([element]) => element),
    );

/**
 * A key is present like an element of an add-wins set, and also while its value shows a write. That value is
 * the one of the inner policy, without the changes that a removal of the key had seen.
 */
const mapOfValues =
  (inner: FieldDefinition): FieldDefinition =>
  (changes) => {
    const entries: [string, Json][] = [];
    for (const [key, atKey] of Map.groupBy(
      changes as Changes<MapChange<unknown>>,
      ({ change }) => change.key,
    )) {
      const removals = atKey.filter(({ change }) => change.kind === 'remove');
      const ofValue = atKey.flatMap(({ change, ...one }) =>
        change.kind === 'at' ? withRemovals({ ...one, change: change.then }, removals) : [],
      );
      const value = inner(ofValue);
      const isMarked = survivingWrites(ofValue.filter(({ change }) => !takesAway(change))).length > 0;
      if (isMarked || showsWrite(value)) entries.push([key, value ?? inner.unwritten ?? null]);
    }
    return Object.fromEntries(entries);
  };

interface PolicyCase {
  readonly policy: AnyPolicy;
  readonly definition: FieldDefinition;
  /** Operations with few different values, so that concurrent changes often conflict. */
  readonly operation: fc.Arbitrary<Operation>;
  /** True if no operations lead back to an earlier value. */
  readonly isOneWay?: boolean;
}

const set = fc.record({ op: fc.constant('set'), value: fc.constantFrom('a', 'b', 'c') });
const increment = fc.record({ op: fc.constant('increment'), by: fc.integer({ min: -2, max: 9 }) });
const reset = fc.record({ op: fc.constant('reset'), to: fc.constantFrom(0, 2, 100) });
const grow = fc.record({ op: fc.constant('increment'), by: fc.nat(9) });
const number = fc.integer({ min: -3, max: 9 });
const move = fc.record({ op: fc.constantFrom('add', 'add', 'remove'), element: fc.constantFrom('x', 'y') });
const toggle = fc.record({ op: fc.constantFrom('enable', 'enable', 'disable') });
const statuses = ['created', 'paid', 'sent', 'done'];

const enableWins = flag({ concurrent: 'enable-wins' });
const disableWins = flag({ concurrent: 'disable-wins' });

function at(then: fc.Arbitrary<Operation>): fc.Arbitrary<Operation> {
  const key = fc.constantFrom('k', 'l');
  return fc.oneof(
    { arbitrary: fc.record({ op: fc.constant('at'), key, then }), weight: 3 },
    { arbitrary: fc.record({ op: fc.constant('remove'), key }), weight: 1 },
  );
}

function mapOf({ policy, definition, operation }: PolicyCase): PolicyCase {
  return { policy: addWinsMap(policy), definition: mapOfValues(definition), operation: at(operation) };
}

export const simpleCases = {
  register: { policy: lastWriterWins(), definition: latestWrite, operation: set },
  siblings: { policy: multiValue(), definition: unobservedValues, operation: set },
  counter: {
    policy: counter(),
    definition: baseAndIncrements,
    operation: fc.oneof(increment, increment, reset),
  },
  grown: { policy: growOnlyCounter(), definition: sumOfIncrements, operation: grow, isOneWay: true },
  highest: {
    policy: maxRegister(),
    definition: greatestValue,
    isOneWay: true,
    operation: fc.record({ op: fc.constant('raise'), value: number }),
  },
  lowest: {
    policy: minRegister(),
    definition: leastValue,
    isOneWay: true,
    operation: fc.record({ op: fc.constant('lower'), value: number }),
  },
  status: {
    policy: orderedStatus(statuses),
    definition: furthestStatus(statuses),
    isOneWay: true,
    operation: fc.record({ op: fc.constant('advance'), to: fc.constantFrom(...statuses) }),
  },
  addWins: { policy: addWinsSet(), definition: elementsThat(hasUnremovedAdd), operation: move },
  removeWins: { policy: removeWinsSet(), definition: elementsThat(hasAddAfterAllRemovals), operation: move },
  enableWins: { policy: enableWins, definition: hasUnremovedAdd, operation: toggle },
  disableWins: { policy: disableWins, definition: hasAddAfterAllRemovals, operation: toggle },
} satisfies Record<string, PolicyCase>;

/** Every policy with its definition and generated operations, by the name of a field. */
export const policyCases: Readonly<Record<string, PolicyCase>> = {
  ...simpleCases,
  mapOfCounter: mapOf(simpleCases.counter),
  mapOfRegister: mapOf(simpleCases.register),
  mapOfSiblings: mapOf(simpleCases.siblings),
  mapOfAddWins: mapOf(simpleCases.addWins),
  mapOfRemoveWins: mapOf(simpleCases.removeWins),
  mapOfDisableWins: mapOf(simpleCases.disableWins),
  mapOfStatus: mapOf(simpleCases.status),
  mapOfMapOfCounter: mapOf(mapOf(simpleCases.counter)),
  mapOfMapOfRemoveWins: mapOf(mapOf(simpleCases.removeWins)),
};

export const policyDefinitions: ReadonlyMap<string, FieldDefinition> = new Map(
  Object.entries(policyCases).map(([name, { definition }]) => [name, definition]),
);

/** An entity type with one field per case. */
export function allPoliciesType(onDelete: DeleteRule): EntityType {
  const fields = Object.entries(policyCases).map(([name, { policy }]): [string, Field] => [
    name,
    name === 'register' ? { policy, fallback: 'none yet' } : { policy },
  ]);
  return { name: 'sample', schemaVersion: 1, onDelete, consistency: 'eventual', fields: new Map(fields) };
}

/** Operations on one to three fields, so that the changes of a history interact. */
export const operationsOnFewFields: fc.Arbitrary<fc.Arbitrary<FieldOperation>> = fc
  .subarray(Object.keys(policyCases), { minLength: 1, maxLength: 3 })
  .map((names) => fc.oneof(...names.map(operationOn)));

function operationOn(name: string): fc.Arbitrary<FieldOperation> {
  const field = policyCases[name];
  if (field === undefined) throw new Error(`no such field: ${name}`);
  return field.operation.map((operation) => ({ ...operation, field: name }));
}
