/**
 * The value of each merge policy by definition: computed from all changes of a field at once, without regard to cost and
 * without the code of the policy. `libs/core/crdt/policy.property.spec.ts` compares the two.
 *
 * For a new policy, add its definition here and a case to `simpleCases` below. PROTOCOL §§4, 5 and 11 have the rules.
 */

import fc from 'fast-check';
import type { MapChange } from '@atoll/core/crdt/collections/add-wins-map.js';
import type { CounterChange } from '@atoll/core/crdt/collections/counter.js';
import type { FlagChange } from '@atoll/core/crdt/collections/flag.js';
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
import type { Json } from '@atoll/core/encoding/json.js';
import { parseJson } from '@atoll/core/encoding/parse-json.js';
import type { FieldOperation } from '@atoll/core/entity/decide-change.js';
import type { EntityType, Field } from '@atoll/core/entity/entity-type.js';
import type { DeleteRule } from '@atoll/core/events/event.js';
import {
  isAfter,
  latest,
  observed,
  replaces,
  takesAway,
  type DefinedChange,
  type FieldDefinition,
} from './entity-definition.js';

type Changes<Change> = readonly DefinedChange<Change>[];

/** The write with the greatest hybrid timestamp among those that no other write came after. */
const latestWrite: FieldDefinition = (changes) => {
  const writes = changes as Changes<RegisterChange>;
  const remaining = writes.filter(
    (write) => write.isEffective && !writes.some((other) => replaces(other, write, writes)),
  );
  return latest(remaining)?.change.value ?? null;
};

/** The values of the writes that no other write came after and had observed. */
const unobservedValues: FieldDefinition = (changes) => {
  const writes = changes as Changes<RegisterChange>;
  const remaining = writes.filter(
    (write) =>
      write.isEffective && !writes.some((other) => replaces(other, write, writes) && observed(other, write)),
  );
  const texts = [...new Set(remaining.map(({ change }) => JSON.stringify(change.value)))].sort();
  const values = texts.map((text) => parseJson(text) as Json);
  return values.length > 1 ? { siblings: values } : (values[0] ?? null);
};

const sumOfIncrements: FieldDefinition = (changes) =>
  effective<CounterChange>(changes).reduce((sum, { change }) => sum + change.by, 0);

const greatestValue: FieldDefinition = (changes) => {
  const values = effective<ExtremumChange>(changes).map(({ change }) => change.value);
  return values.length === 0 ? null : Math.max(...values);
};

const leastValue: FieldDefinition = (changes) => {
  const values = effective<ExtremumChange>(changes).map(({ change }) => change.value);
  return values.length === 0 ? null : Math.min(...values);
};

const furthestStatus =
  (statuses: readonly string[]): FieldDefinition =>
  (changes) => {
    const ranks = effective<StatusChange>(changes).map(({ change }) => statuses.indexOf(change.to));
    return statuses[Math.max(0, ...ranks)] as Json;
  };

/** The elements with an add that no removal had seen. */
const addWinsElements: FieldDefinition = (changes) => {
  const moves = changes as Changes<SetChange>;
  return elementsOf(
    effectiveAdds(moves).filter((add) => !removalsOf(moves, add).some((removal) => isAfter(removal, add))),
  );
};

/** The elements with an add after every removal of the element. */
const removeWinsElements: FieldDefinition = (changes) => {
  const moves = changes as Changes<SetChange>;
  return elementsOf(
    effectiveAdds(moves).filter((add) => removalsOf(moves, add).every((removal) => isAfter(add, removal))),
  );
};

function effectiveAdds(moves: Changes<SetChange>): Changes<SetChange> {
  return moves.filter(({ change, isEffective }) => isEffective && change.op === 'add');
}

function removalsOf(
  moves: Changes<SetChange>,
  { change: { element } }: DefinedChange<SetChange>,
): Changes<SetChange> {
  return moves.filter(({ change }) => change.op === 'remove' && change.element === element);
}

function elementsOf(adds: Changes<SetChange>): Json {
  return [...new Set(adds.map(({ change }) => JSON.stringify(change.element)))]
    .sort()
    .map((text) => parseJson(text) as Json);
}

/** True if there is an enable that no disable had seen. */
const enableWinsValue: FieldDefinition = (changes) => {
  const disables = (changes as Changes<FlagChange>).filter(({ change }) => change === 'disable');
  return effective<FlagChange>(changes).some(
    (one) => one.change === 'enable' && !disables.some((disable) => isAfter(disable, one)),
  );
};

/** True if there is an enable after every disable. */
const disableWinsValue: FieldDefinition = (changes) => {
  const disables = (changes as Changes<FlagChange>).filter(({ change }) => change === 'disable');
  return effective<FlagChange>(changes).some(
    (one) => one.change === 'enable' && disables.every((disable) => isAfter(one, disable)),
  );
};

/**
 * The keys with a change that adds something and that no removal of the key had seen. The value at a key is that of the inner policy, where the
 * changes that a removal had seen have no effect.
 */
const mapOfValues =
  (inner: FieldDefinition): FieldDefinition =>
  (changes, commands) => {
    const mapChanges = changes as Changes<MapChange<unknown>>;
    const entries: [string, Json][] = [];
    for (const key of new Set(mapChanges.map(({ change }) => change.key))) {
      const removals = mapChanges.filter(({ change }) => change.kind === 'remove' && change.key === key);
      const innerChanges: DefinedChange[] = [];
      for (const one of mapChanges) {
        const { change } = one;
        if (change.kind !== 'at' || change.key !== key) continue;
        const isRemoved = removals.some((removal) => isAfter(removal, one));
        innerChanges.push({ ...one, change: change.then, isEffective: one.isEffective && !isRemoved });
      }
      if (innerChanges.some(({ change, isEffective }) => isEffective && !takesAway(change))) {
        entries.push([key, inner(innerChanges, commands)]);
      }
    }
    return Object.fromEntries(entries);
  };

function effective<Change>(changes: readonly DefinedChange[]): Changes<Change> {
  return (changes as Changes<Change>).filter(({ isEffective }) => isEffective);
}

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
  counter: { policy: counter(), definition: sumOfIncrements, operation: increment },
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
  addWins: { policy: addWinsSet(), definition: addWinsElements, operation: move },
  removeWins: { policy: removeWinsSet(), definition: removeWinsElements, operation: move },
  enableWins: { policy: enableWins, definition: enableWinsValue, operation: toggle },
  disableWins: { policy: disableWins, definition: disableWinsValue, operation: toggle },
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
