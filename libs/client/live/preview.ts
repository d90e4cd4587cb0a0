/**
 * The effect of a change on a value, without the state of a merge policy. A new change has seen the whole value, so nothing is
 * concurrent with it. `preview.property.spec.ts` compares this file with the engine.
 */
import type { FieldOperation, Json, JsonObject } from '@atoll/api/types.js';
import { compareUtf8 } from '@atoll/core/encoding/canonical-json.js';
import { propertyOf } from './values.js';
import type { FieldDescriptions, SyncChange } from './wire.js';

/** The description of a merge policy. */
interface Policy {
  readonly name: string;
  readonly custom?: boolean;
  readonly of?: Policy;
  readonly statuses?: readonly string[];
  readonly min?: number;
  readonly max?: number | null;
}

/** The innermost operation of nested maps. */
export interface Target {
  /** The field, and then the keys. */
  readonly path: readonly string[];
  readonly operation: JsonObject;
  /** The name of the built-in policy there; `undefined` if it is custom or unknown. */
  readonly policy: string | undefined;
}

export function targetOf(fields: FieldDescriptions | undefined, outer: FieldOperation): Target {
  const path = [outer.field];
  let policy = policyOf(fields, outer.field);
  let operation: JsonObject = outer;
  while (policy?.of && operation.op === 'at' && operation.then) {
    path.push(String(operation.key));
    [policy, operation] = [policy.of, operation.then as JsonObject];
  }
  return { path, operation, policy: policy?.custom ? undefined : policy?.name };
}

export function valueAt(value: Json | undefined, path: readonly string[]): Json {
  return path.reduce<Json>(
    (outer, key) => propertyOf(outer as JsonObject | null, key) ?? null,
    value ?? null,
  );
}

/** The value after a change; `null` if the entity does not exist. An operation without a preview changes nothing. */
export function preview(
  fields: FieldDescriptions,
  value: JsonObject | null,
  { kind, operations }: Pick<SyncChange, 'kind' | 'operations'>,
): JsonObject | null {
  if (kind === 'delete') return null;
  let result = value ?? initialEntity(fields);
  let exists = value !== null || operations.length === 0;
  for (const operation of operations) {
    const { field } = operation;
    const policy = policyOf(fields, field);
    const next = policy && apply(policy, result[field] ?? initialOf(policy), operation);
    if (next === undefined) continue;
    result = { ...result, [field]: next ?? fields[field]?.fallback ?? null };
    exists ||= !onlyRemoves(operation);
  }
  return exists ? result : null;
}

function policyOf(fields: FieldDescriptions | undefined, field: string): Policy | undefined {
  return propertyOf(fields, field)?.policy as Policy | undefined;
}

/** Such an operation creates neither an entity nor the key of a map. */
function onlyRemoves({ op, then }: JsonObject): boolean {
  return op === 'at' ? onlyRemoves(then as JsonObject) : op === 'remove' || op === 'disable';
}

function initialEntity(fields: FieldDescriptions): JsonObject {
  return Object.fromEntries(
    Object.entries(fields).map(([field, { policy, fallback }]) => [
      field,
      initialOf(policy as unknown as Policy) ?? fallback,
    ]),
  );
}

/** `null` for a custom policy: its description has no initial value. */
function initialOf({ name, custom, statuses, min = 0, max }: Policy): Json {
  switch (custom ? undefined : name) {
    case 'counter':
    case 'grow-only-counter':
      return 0;
    case 'bounded-counter':
      return { value: Math.max(min, Math.min(0, max ?? 0)), escrowHere: 0 };
    case 'add-wins-set':
    case 'remove-wins-set':
      return [];
    case 'add-wins-map':
      return {};
    case 'flag':
      return false;
    case 'ordered-status':
      return statuses?.[0] ?? null;
    case 'text':
      return '';
    default:
      return null;
  }
}

/** `undefined` if the operation has no preview, or is plainly invalid. */
function apply(policy: Policy, value: Json, operation: JsonObject): Json | undefined {
  const { op, by, value: written, element, to } = operation;
  switch (policy.custom ? undefined : `${policy.name} ${String(op)}`) {
    case 'last-writer-wins set':
    case 'multi-value set':
      return written;
    case 'counter increment':
    case 'grow-only-counter increment':
      return Number.isSafeInteger(by) ? (value as number) + (by as number) : undefined;
    case 'max-register raise':
      return typeof written === 'number' ? Math.max(written, (value as number | null) ?? written) : undefined;
    case 'min-register lower':
      return typeof written === 'number' ? Math.min(written, (value as number | null) ?? written) : undefined;
    case 'flag enable':
    case 'flag disable':
      return op === 'enable';
    case 'ordered-status advance': {
      const rankOf = (status: unknown): number => policy.statuses?.indexOf(status as string) ?? -1;
      return rankOf(to) > rankOf(value) ? to : value;
    }
    case 'add-wins-set add':
    case 'remove-wins-set add':
      return element === undefined ? undefined : withElement(value as readonly Json[], element);
    case 'add-wins-set remove':
    case 'remove-wins-set remove':
      return (value as readonly Json[]).filter((other) => other !== element);
    case 'add-wins-map at':
      return policy.of && applyAtKey(policy.of, value as JsonObject, operation);
    case 'add-wins-map remove':
      return Object.fromEntries(Object.entries(value as JsonObject).filter(([key]) => key !== operation.key));
    default:
      return undefined;
  }
}

/** In the order of a read. */
function withElement(elements: readonly Json[], element: Json): readonly Json[] {
  if (elements.includes(element)) return elements;
  const text = JSON.stringify(element);
  const at = elements.findIndex((other) => compareUtf8(JSON.stringify(other), text) > 0);
  return elements.toSpliced(at === -1 ? elements.length : at, 0, element);
}

function applyAtKey(inner: Policy, map: JsonObject, { key, then }: JsonObject): Json | undefined {
  if (typeof key !== 'string' || !then) return undefined;
  const entry = propertyOf(map, key);
  const next = apply(inner, entry ?? initialOf(inner), then as JsonObject);
  if (next === undefined) return undefined;
  return entry === undefined && onlyRemoves(then as JsonObject) ? map : { ...map, [key]: next };
}
