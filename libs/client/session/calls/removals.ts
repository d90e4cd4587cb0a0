/**
 * A removal takes away only what its region has. A region that is missing the session's own write accepts the
 * removal, and the write returns later. So a removal always carries the session's tokens for its shard, while
 * other writes continue without them.
 */
import type { TransactionChange } from '@atoll/api/types.js';
import { sameValue } from '@atoll/core/encoding/canonical-json.js';
import { definitionOf } from '@atoll/core/policies/definition-of.js';
import type { Operation, PolicyDefinition } from '@atoll/core/policies/policy-definition.js';
import { innermost, needsResolution, resolveOperation } from '@atoll/core/policies/resolve-operation.js';
import { RequestRejected } from '../../errors.js';
import type { RegionTypes } from '../../region-types.js';
import { innermostOf } from '../operations-of.js';

/**
 * A splice is not among them: it needs the version that it is based on, and deletes only characters of that
 * version.
 */
const removingOps: ReadonlySet<unknown> = new Set(['remove', 'disable', 'reset']);

/** True if one of the changes deletes, removes or resets something. It may have to read the schema. */
export async function hasRemoval(
  client: { readonly types: RegionTypes },
  changes: readonly TransactionChange[],
): Promise<boolean> {
  // A creation has nothing to remove.
  for (const { type, kind, operations = [] } of changes.filter(
    ({ ifNoneMatch }) => ifNoneMatch === undefined,
  )) {
    const ops = operations.map((operation) => innermostOf(operation).inner['op']);
    if (kind === 'delete' || ops.some((op) => removingOps.has(op))) return true;
    // The meaning of `set` depends on the policy.
    const sets = operations.filter((_operation, index) => ops[index] === 'set');
    if (sets.length === 0) continue;
    const types = await client.types.known((known) =>
      known.some(({ name, fields }) => name === type && sets.every(({ field }) => field in fields)),
    );
    const fields = types.find(({ name }) => name === type)?.fields;
    if (sets.some((set) => removesBySet(definitionOf(fields?.[set.field]?.policy), set))) return true;
  }
  return false;
}

function removesBySet(field: PolicyDefinition, outer: Operation): boolean {
  if (!needsResolution(field, outer)) return false;
  const { definition, operation } = innermost(field, outer);
  // An empty collection means "remove everything", even if the read did not show the session's own elements.
  const isCollection = definition.kind === 'set' || definition.kind === 'map';
  if (isCollection && sameValue(operation.value ?? null, definition.initial)) return true;
  const context = {
    present: () => null,
    earlier: [],
    basis: 'observed',
    exists: true,
    wallMillis: 0,
  } as const;
  const steps = resolveOperation(field, outer, context);
  // Without `basedOn`, only the region knows the value that is replaced.
  if ('code' in steps) return steps.code === 'unknown_operation';
  return steps.some((step) => removingOps.has(innermost(field, step).operation.op));
}

/**
 * The token with which a removal can continue after `not_caught_up`. There is none if the shard of its entity
 * is behind, or if the region runs an earlier version.
 */
export function caughtUpSessionOf(error: unknown): string | undefined {
  return error instanceof RequestRejected ? error.problem.caughtUpSession : undefined;
}
