import { isDeepStrictEqual } from 'node:util';
import type { EntityTypes } from '@atoll/core/entity/entity-type.js';
import type { Json, JsonObject } from '@atoll/core/encoding/json.js';

/** Whether two changes of a field commute. Defined again here, independent of the code under test. */
export type FieldRule =
  /** Counters, min and max registers, statuses: changes commute. */
  | { readonly kind: 'commutes' }
  /** `{ value }`: two writes of different values do not commute. */
  | { readonly kind: 'register'; readonly keepsSiblings: boolean }
  /** `{ add }` or `{ remove }`: an add and a removal of one element do not commute. */
  | { readonly kind: 'set' }
  /** `{ update }`: edits commute. */
  | { readonly kind: 'text' }
  /** `enable` or `disable`. */
  | { readonly kind: 'flag' }
  /** `{ at, then }` or `{ remove }`: by key; within a key the inner rule. */
  | { readonly kind: 'map'; readonly inner: FieldRule };

/** Rules by type and field. */
export type FieldRules = ReadonlyMap<string, ReadonlyMap<string, FieldRule>>;

/** Rules of a schema, derived from the policy names. */
export function rulesOf(types: EntityTypes): FieldRules {
  return new Map(
    [...types].map(([name, type]) => [
      name,
      new Map([...type.fields].map(([field, { policy }]) => [field, ruleOf(policy.description)])),
    ]),
  );
}

function ruleOf(description: Json | undefined): FieldRule {
  const { name, of } = (description ?? {}) as JsonObject;
  switch (name) {
    case 'last-writer-wins':
      return { kind: 'register', keepsSiblings: false };
    case 'multi-value':
      return { kind: 'register', keepsSiblings: true };
    case 'add-wins-set':
    case 'remove-wins-set':
      return { kind: 'set' };
    case 'flag':
      return { kind: 'flag' };
    case 'text':
      return { kind: 'text' };
    case 'add-wins-map':
      return { kind: 'map', inner: ruleOf(of) };
    default:
      return { kind: 'commutes' };
  }
}

/** True if two changes give the same result in either order. */
export function commute(rule: FieldRule, a: Json, b: Json): boolean {
  const [one, other] = [a as JsonObject, b as JsonObject];
  switch (rule.kind) {
    case 'commutes':
    case 'text':
      return true;
    case 'register':
      return isDeepStrictEqual(one['value'], other['value']);
    case 'flag':
      return a === b;
    case 'set': {
      if ('add' in one === 'add' in other) return true;
      return (one['add'] ?? one['remove']) !== (other['add'] ?? other['remove']);
    }
    case 'map': {
      if ((one['at'] ?? one['remove']) !== (other['at'] ?? other['remove'])) return true;
      if ('at' in one && 'at' in other)
        return commute(rule.inner, one['then'] ?? null, other['then'] ?? null);
      return 'at' in one === 'at' in other;
    }
  }
}

/** True for a removal, a disabled flag and deleted text, also at the key of a map. */
export function onlyTakesAway(rule: FieldRule, change: Json): boolean {
  switch (rule.kind) {
    case 'flag':
      return change === 'disable';
    case 'set':
      return 'remove' in (change as JsonObject);
    case 'map': {
      const { then } = change as JsonObject;
      return then === undefined || onlyTakesAway(rule.inner, then);
    }
    case 'text':
      return onlyDeletesText(String((change as JsonObject)['update']));
    default:
      return false;
  }
}

/** A yjs update begins with the number of clients whose items it has. Its deletions follow, beginning with their number. */
function onlyDeletesText(update: string): boolean {
  const [clients, deletions = 0] = Buffer.from(update, 'base64');
  return clients === 0 && deletions > 0;
}

/** The part of the field that a change concerns: an element or a key. */
export function placeOf(rule: FieldRule, change: Json): string {
  const { add, remove, at } = change as JsonObject;
  switch (rule.kind) {
    case 'set':
      return JSON.stringify(add ?? remove);
    case 'map':
      return JSON.stringify(at ?? remove);
    default:
      return '';
  }
}
