import { bodyBytesMax, operationsMax } from '@atoll/api/limits.js';
import type { EntityTypeDescription, FieldOperation } from '@atoll/api/types.js';
import { sameValue } from '@atoll/core/encoding/canonical-json.js';
import type { Json, JsonObject } from '@atoll/core/encoding/json.js';
import { definitionOf } from '@atoll/core/policies/definition-of.js';
import type { Step } from '@atoll/core/policies/policy-definition.js';
import { innermost } from '@atoll/core/policies/resolve-operation.js';
import {
  cannotCreate,
  creationOf,
  stepsBetween,
  type LeftField,
} from '@atoll/core/policies/steps-between.js';
import { excerpt, UnreachableValue } from '@atoll/core/policies/unreachable-value.js';

export interface Difference {
  /**
   * The operations of each change; no change if the entity has the wanted value. Send them in this order,
   * each with the version of the present value as `observed`, or with that of the change before if it has a
   * splice. There are several for siblings and for large values.
   */
  readonly changes: readonly (readonly FieldOperation[])[];
  /** No operation concerns these fields. */
  readonly left: readonly LeftField[];
}

/**
 * The operations that turn the present value of an entity into a wanted one.
 *
 * @param present as a read shows it; `null` if the entity does not exist. The changes then create it
 * @param wanted fields as a read shows them. A field that is absent stays as it is, and `null` is the initial
 *   value of any policy
 * @param fixed fields that must not be written, each with the reason
 */
export function difference(
  type: EntityTypeDescription,
  present: JsonObject | null,
  wanted: JsonObject,
  fixed: readonly LeftField[] = [],
): Difference {
  const written: FieldSteps[] = [];
  const left: LeftField[] = [];
  for (const field of Object.keys(wanted)) {
    try {
      const steps = stepsOfField(type, field, present, wanted);
      const obstacle = steps.length > 0 && fixed.find((one) => one.field === field);
      if (obstacle) left.push(obstacle);
      else written.push([field, steps]);
    } catch (error) {
      if (!(error instanceof UnreachableValue)) throw error;
      left.push({ field, reason: error.message });
    }
  }
  if (present === null && written.every(([, steps]) => steps.length === 0)) {
    const [field, steps] = creationOfEntity(type);
    if (steps.length === 0 && left.length === 0) left.push({ field, reason: cannotCreate });
    written.push([field, steps]);
  }
  // Small fields come first. If a value schema rejects one of them, nothing is stored.
  const steps = written
    .sort(([, a], [, b]) => a.length - b.length)
    .flatMap(([field, own]) =>
      own.map(({ operation, round }) => ({ operation: { field, ...operation }, round })),
    );
  const changes = [...Map.groupBy(steps, ({ round }) => round)]
    .sort(([a], [b]) => a - b)
    .flatMap(([, ofRound]) => split(ofRound.map(({ operation }) => operation)));
  return { changes, left };
}

/** A splice continues the text of the change before it. It never shares a change with a further sibling. */
export function continuesText(
  { fields }: EntityTypeDescription,
  operations: readonly FieldOperation[],
): boolean {
  return operations.some(
    (one) => innermost(definitionOf(fields[one.field]?.policy), one).operation.op === 'splice',
  );
}

type FieldSteps = readonly [field: string, steps: readonly Step[]];

function stepsOfField(
  type: EntityTypeDescription,
  name: string,
  present: JsonObject | null,
  wanted: JsonObject,
): readonly Step[] {
  const field = Object.hasOwn(type.fields, name) ? type.fields[name] : undefined;
  if (field === undefined) throw new UnreachableValue(`${type.name} has no such field`);
  const definition = definitionOf(field.policy);
  const [from, to] = [present?.[name] ?? null, wanted[name] ?? null];
  // Reads show the default of a register that has no value.
  if (present !== null && to === null && sameValue(from, field.fallback)) return [];
  // As with `create`, the 0 of a new counter competes with a value that another region sets.
  const mustWrite = present === null && to !== null && definition.writesInitial === true;
  const steps = stepsBetween(definition, mustWrite ? undefined : from, to);
  if (steps.length === 0) return steps;
  // The rank of that status is unknown here, so the write could have no effect.
  const { statuses } = field.policy as { readonly statuses?: readonly Json[] };
  if (from !== null && statuses?.includes(from) === false)
    throw new UnreachableValue(
      `the release of this region does not declare its current status ${excerpt(from)}`,
    );
  if (type.consistency === 'strong' && steps.some(({ round }) => round > 0))
    throw new UnreachableValue('a strong type cannot get siblings');
  return steps;
}

/** The field that creates an entity with the fewest operations; any field and no steps if none can. */
function creationOfEntity({ fields }: EntityTypeDescription): FieldSteps {
  const candidates = Object.entries(fields).map(
    ([name, { policy }]) => [name, creationOf(definitionOf(policy))] as const,
  );
  const cost = ([, steps]: FieldSteps): number => steps.length || operationsMax;
  return candidates.reduce((best, candidate) => (cost(candidate) < cost(best) ? candidate : best));
}

/** Splits operations into changes that a region accepts. */
function split(operations: readonly FieldOperation[]): readonly (readonly FieldOperation[])[] {
  const changes: FieldOperation[][] = [];
  let bytes = Infinity;
  for (const operation of operations) {
    const size = Buffer.byteLength(JSON.stringify(operation));
    if (bytes + size > bodyBytesMax || changes.at(-1)?.length === operationsMax) {
      changes.push([]);
      bytes = 0;
    }
    changes.at(-1)?.push(operation);
    bytes += size;
  }
  return changes;
}

export function describeLeft({ field, reason }: LeftField): string {
  return `field ${excerpt(field)}: ${reason}`;
}
