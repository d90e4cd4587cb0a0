/** Only here do the `merge` functions of the schema run. The engine never calls them, because a bug in one would stop replication. */
import { hash } from 'node:crypto';
import { canonicalText } from '@atoll/core/encoding/canonical-json.js';
import { digestOfHash } from '@atoll/core/encoding/digest.js';
import type { JsonObject } from '@atoll/core/encoding/json.js';
import { OperatingError } from '@atoll/core/errors.js';
import type { EntityRef } from '@atoll/core/events/event.js';
import { comparedValue } from '@atoll/core/policies/compared-value.js';
import { pathOfCondition, type Conditions } from '@atoll/core/sessions/conditions.js';
import type {
  CallOptions,
  Command,
  CommandPart,
  WriteOptions,
  WriteOutcome,
} from '@atoll/engine/ports/commands.js';
import type { ApiContext } from '../api-context.js';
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
 * Executes a write, a transaction or a dry run. The engine checks the condition `unchanged` against siblings, but the client has read
 * their merged value. If only this difference rejects a part, the command is sent again with a condition for the siblings.
 */
export async function handleCommand(
  context: ApiContext,
  command: Command,
  options: WriteOptions,
  translated: readonly number[] = [],
): Promise<WriteOutcome> {
  try {
    return await context.service.commands.handle(command, options);
  } catch (error) {
    const index = indexOfChangedPart(error);
    const part = index === undefined ? undefined : [command, ...(command.also ?? [])][index];
    if (index === undefined || part === undefined || translated.includes(index)) throw error;
    const conditions = await conditionsForSiblings(context, part, command.session, options);
    if (conditions === undefined) throw error;
    const next =
      index === 0
        ? { ...command, conditions }
        : { ...command, also: (command.also ?? []).with(index - 1, { ...part, conditions }) };
    return handleCommand(context, next, options, [...translated, index]);
  }
}

/** The part of a command whose condition `unchanged` has caused the error. */
function indexOfChangedPart(error: unknown): number | undefined {
  const path = error instanceof OperatingError ? error.fields[0]?.path : undefined;
  if (!path?.endsWith(pathOfCondition('unchanged'))) return undefined;
  return Number(/^\/changes\/(\d+)/.exec(path)?.[1] ?? 0);
}

/** The same conditions for the present siblings, if they hold for the merged value. */
async function conditionsForSiblings(
  context: ApiContext,
  { entity, conditions }: CommandPart,
  session: string | undefined,
  { maxWaitMillis }: CallOptions,
): Promise<Conditions | undefined> {
  const declared = context.types.get(entity.type)?.fields;
  const { fields = [], digest } = conditions?.unchanged ?? {};
  if (!fields.some((name) => declared?.get(name)?.policy.mergeSiblings)) return undefined;
  const options = { level: { kind: 'session' }, maxWaitMillis, ...(session && { session }) } as const;
  const { value } = await context.service.reader.read(entity, options);
  const names = new Set(fields);
  const stored = value && Object.fromEntries(Object.entries(value).filter(([name]) => names.has(name)));
  const digestOf = (read: JsonObject | null): string => {
    const compared = comparedValue(read, (name) => declared?.get(name)?.policy.description);
    return digestOfHash(hash('sha256', canonicalText(compared), 'base64url'));
  };
  if (digestOf(valueForClients(context, entity, stored)) !== digest) return undefined;
  return { ...conditions, unchanged: { fields, digest: digestOf(stored ?? null) } };
}
