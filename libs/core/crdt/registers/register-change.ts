import type { Json } from '../../encoding/json.js';
import type { Decision, Operation, ValueSchema } from '../policy.js';
import { checkValue, type StoredValues } from '../check-value.js';
import { hasExactly, invalidValue, isStorable, unknownOperation, wrongArguments } from '../validation.js';

/** The change of a register: a write. `null` removes the value; so every value schema accepts it. */
export interface RegisterChange {
  readonly value: Json;
}

/** Decides `set`. The value schema may change the value, for example apply defaults (`checkValue`). */
export function decideSet(
  policy: string,
  operation: Operation,
  { schema, stored }: { readonly schema: ValueSchema | undefined; readonly stored: StoredValues },
): Decision<RegisterChange> {
  if (operation.op !== 'set') return unknownOperation(policy, operation, ['set']);
  const wrong = wrongArguments(operation, ['value']);
  if (wrong) return wrong;
  const value = operation.value as Json;
  if (!isStorable(value))
    return invalidValue('/value', 'The value contains U+0000, a lone surrogate or an infinite number.');
  if (!schema || value === null) return { kind: 'accepted', change: { value } };
  const checked = checkValue(schema, value, stored);
  if (checked.kind === 'invalid') return invalidValue(`/value${checked.path}`, checked.message);
  if (isStorable(checked.value)) return { kind: 'accepted', change: { value: checked.value } };
  return invalidValue('/value', 'The value schema transforms this value into one that cannot be stored.');
}

export function readSet(json: Json): RegisterChange | undefined {
  if (!hasExactly(json, ['value'])) return undefined;
  const value = json.value as Json;
  return isStorable(value) ? { value } : undefined;
}
