/** Only here do the `merge` functions of the schema run. The engine never calls them, because a bug in one would stop replication. */
import { hash } from 'node:crypto';
import { canonicalText } from '@atoll/core/encoding/canonical-json.js';
import type { JsonObject } from '@atoll/core/encoding/json.js';
import { OperatingError } from '@atoll/core/errors.js';
import type { EntityRef } from '@atoll/core/events/event.js';
import { comparedValue } from '@atoll/core/policies/compared-value.js';
import { pathOfCondition, type Conditions } from '@atoll/core/sessions/conditions.js';
import { digestCharacters } from '@atoll/engine/shard/prepared-command.js';
import type { ApiContext } from '../api-context.js';
import type { RequestContext } from '../request-context.js';
import { inCanonicalOrder } from './canonical-order.js';

/** The value of an entity in a response. */
export function valueForClients(
  context: ApiContext,
  entity: EntityRef,
  value: JsonObject | undefined,
): JsonObject | null {
  if (value === undefined) return null;
  let merged = value;
  for (const [field, { policy, fallback = null }] of context.types.get(entity.type)?.fields ?? []) {
    const stored = policy.mergeSiblings && value[field];
    if (stored === undefined) continue;
    const onFailure = (reason: string): void => reportOnce(context, entity, field, reason);
    merged = { ...merged, [field]: policy.mergeSiblings?.(stored, onFailure) ?? fallback };
  }
  return inCanonicalOrder(merged);
}

const reportedFields = new WeakMap<ApiContext, Set<string>>();

/** A merge that fails does so at every read. */
function reportOnce(context: ApiContext, { type, id }: EntityRef, field: string, reason: string): void {
  const reported = reportedFields.get(context) ?? new Set<string>();
  const name = `${type}.${field}`;
  if (reported.has(name)) return;
  reportedFields.set(context, reported.add(name));
  const effect = 'Reads return the siblings. This process reports no further failures of the field';
  context.report(new Error(`merge of ${name} has failed for ${type}/${id}: ${reason}. ${effect}`));
}

/**
 * The engine checks the condition `unchanged` against siblings, but the client has read their merged value.
 *
 * @param error of the write
 * @returns the same conditions for the present siblings, if only this difference has caused the error
 */
export async function conditionsForSiblings(
  context: ApiContext,
  entity: EntityRef,
  { conditions, session, maxWaitMillis }: RequestContext,
  error: unknown,
): Promise<Conditions | undefined> {
  if (!(error instanceof OperatingError) || error.fields[0]?.path !== pathOfCondition('unchanged'))
    return undefined;
  const declared = context.types.get(entity.type)?.fields;
  const { fields = [], digest } = conditions?.unchanged ?? {};
  if (!fields.some((name) => declared?.get(name)?.policy.mergeSiblings)) return undefined;
  const options = { level: { kind: 'session' }, maxWaitMillis, ...(session && { session }) } as const;
  const { value } = await context.service.reader.read(entity, options);
  const names = new Set(fields);
  const stored = value && Object.fromEntries(Object.entries(value).filter(([name]) => names.has(name)));
  const digestOf = (read: JsonObject | null): string => {
    const compared = comparedValue(read, (name) => declared?.get(name)?.policy.description);
    return hash('sha256', canonicalText(compared), 'base64url').slice(0, digestCharacters);
  };
  if (digestOf(valueForClients(context, entity, stored)) !== digest) return undefined;
  return { ...conditions, unchanged: { fields, digest: digestOf(stored ?? null) } };
}
