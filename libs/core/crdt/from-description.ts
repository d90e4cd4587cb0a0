import { canonicalText } from '../encoding/canonical-json.js';
import { isObject, type Json, type JsonObject } from '../encoding/json.js';
import {
  addWinsMap,
  addWinsSet,
  boundedCounter,
  counter,
  flag,
  growOnlyCounter,
  lastWriterWins,
  maxRegister,
  minRegister,
  multiValue,
  orderedStatus,
  removeWinsSet,
  text,
} from './policies.js';
import type { AnyPolicy } from './policy.js';

/** The description of a policy without its value schemas. Only the region that accepts a value checks it. */
export function withoutValueSchemas(description: Json): Json {
  if (!isObject(description)) return description;
  const { schema: _schema, of, ...rest } = description;
  return of === undefined ? rest : { ...rest, of: withoutValueSchemas(of) };
}

/**
 * Makes the merge policy that a description belongs to, so that a region can apply a field which its code does not declare. The
 * policy accepts any value.
 *
 * @returns `undefined` for a custom policy, whose functions are not in the description, and for one that this release does not know
 */
export function policyFromDescription(description: Json): AnyPolicy | undefined {
  const policy = isObject(description) ? make(description) : undefined;
  // Otherwise it has an option that this release does not know, or another version.
  const isSame =
    policy &&
    canonicalText(withoutValueSchemas(policy.description)) ===
      canonicalText(withoutValueSchemas(description));
  return isSame ? policy : undefined;
}

function make(description: JsonObject): AnyPolicy | undefined {
  switch (description.name) {
    case 'add-wins-map': {
      const inner = policyFromDescription(description.of ?? null);
      return inner && !inner.resetsOnDelete ? addWinsMap(inner) : undefined;
    }
    case 'add-wins-set':
      return addWinsSet();
    case 'bounded-counter':
      return makeBoundedCounter(description);
    case 'counter':
      return counter();
    case 'flag': {
      const { concurrent } = description;
      return concurrent === 'enable-wins' || concurrent === 'disable-wins' ? flag({ concurrent }) : undefined;
    }
    case 'grow-only-counter':
      return growOnlyCounter();
    case 'last-writer-wins':
      return lastWriterWins();
    case 'max-register':
      return maxRegister();
    case 'min-register':
      return minRegister();
    case 'multi-value':
      return multiValue();
    case 'ordered-status': {
      const statuses = statusesOf(description);
      return statuses && orderedStatus(statuses);
    }
    case 'remove-wins-set':
      return removeWinsSet();
    case 'text':
      return text();
    default:
      return undefined;
  }
}

function makeBoundedCounter({ min, max, leaseMillis }: JsonObject): AnyPolicy | undefined {
  if (!Number.isSafeInteger(min) || (max !== null && !Number.isSafeInteger(max))) return undefined;
  if (leaseMillis !== undefined && !Number.isSafeInteger(leaseMillis)) return undefined;
  const bounds = { min: min as number, ...(max !== null && { max: max as number }) };
  if (bounds.max !== undefined && bounds.max <= bounds.min) return undefined;
  return boundedCounter(bounds, leaseMillis === undefined ? {} : { leaseMillis: leaseMillis as number });
}

/** The declared statuses of an ordered status, from first to last; `undefined` if there are none, or one is there twice. */
export function statusesOf({ statuses }: JsonObject): readonly string[] | undefined {
  if (!Array.isArray(statuses) || statuses.length === 0 || new Set(statuses).size < statuses.length)
    return undefined;
  return statuses.every((status) => typeof status === 'string') ? (statuses as string[]) : undefined;
}
