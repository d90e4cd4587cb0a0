/**
 * A removal takes away only what its region has. A region that is missing the session's own write accepts the
 * removal, and the write returns later. So a removal always carries the session's tokens for its shard, while
 * other writes continue without them. Each policy says which of its operations are such removals.
 */
import type { TransactionChange } from '@atoll/api/types.js';
import { sameValue } from '@atoll/core/encoding/canonical-json.js';
import { definitionOf } from '@atoll/core/policies/definition-of.js';
import type { Operation, PolicyDefinition } from '@atoll/core/policies/policy-definition.js';
import { innermost, needsResolution, resolveOperation } from '@atoll/core/policies/resolve-operation.js';
import { RequestRejected } from '../base/errors.js';
import type { RegionTypes } from '../failover/region-types.js';

/** True if one of the changes needs what the session has seen. It may have to read the schema. */
export async function hasRemoval(
  client: { readonly types: RegionTypes },
  changes: readonly TransactionChange[],
): Promise<boolean> {
  for (const { type, kind, ifNoneMatch, restoring, operations = [] } of changes) {
    // A creation has nothing to remove.
    if (ifNoneMatch !== undefined) continue;
    if (kind === 'delete') return true;
    const types = await client.types.known((known) =>
      known.some(({ name, fields }) => name === type && operations.every(({ field }) => field in fields)),
    );
    const { fields = {}, onDelete } = types.find(({ name }) => name === type) ?? {};
    // The session's own delete would win against the write that restores the entity.
    if (restoring && onDelete === 'delete-wins') return true;
    if (
      operations.some((operation) => needsSession(definitionOf(fields[operation.field]?.policy), operation))
    )
      return true;
  }
  return false;
}

function needsSession(field: PolicyDefinition, outer: Operation): boolean {
  const { definition, operation } = innermost(field, outer);
  if (!needsResolution(field, outer)) return definition.needsSession?.(operation.op) === true;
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
  return steps.some((step) => needsSession(field, step));
}

/**
 * The token with which a removal can continue after `not_caught_up`. There is none if the shard of its entity
 * is behind, or if the region runs an earlier version.
 */
export function caughtUpSessionOf(error: unknown): string | undefined {
  return error instanceof RequestRejected ? error.problem.caughtUpSession : undefined;
}
