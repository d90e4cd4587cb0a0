import { parseJson } from '@atoll/core/encoding/parse-json.js';
import { scalarTypeOf } from '@atoll/core/crdt/scalar-type.js';
import type { FieldOperation, Json, JsonObject } from '@atoll/api/types.js';
import { isObject } from './describe-change.js';

/** One operation of a merge policy, and the argument that a user enters for it. */
export interface OperationForm {
  /** The label: `Set to`. */
  readonly name: string;
  readonly op: string;
  /** `undefined`: the operation needs none. */
  readonly argument?: string;
  /** How the argument is entered. `json`: any value. */
  readonly input: 'text' | 'number' | 'json' | readonly string[];
  /** Whether it concerns an entry of a map, or removes one. */
  readonly key: 'none' | 'inside' | 'itself';
}

/** The operations that a user can enter for a field. Empty for texts and own policies, which need a program. */
export function formsOf(policy: Json): readonly OperationForm[] {
  if (!isObject(policy)) return [];
  const input = inputOf(policy['schema'] ?? null);
  const form = (
    name: string,
    op: string,
    argument?: string,
    entered: OperationForm['input'] = 'number',
  ): OperationForm => ({
    name,
    op,
    ...(argument !== undefined && { argument }),
    input: entered,
    key: 'none',
  });
  switch (policy['name']) {
    case 'last-writer-wins':
    case 'multi-value':
      return [form('Set to', 'set', 'value', input)];
    case 'counter':
    case 'grow-only-counter':
      return [form('Add', 'increment', 'by')];
    case 'bounded-counter':
      return [form('Take', 'spend', 'by'), form('Add', 'increment', 'by')];
    case 'max-register':
      return [form('Raise to', 'raise', 'value')];
    case 'min-register':
      return [form('Lower to', 'lower', 'value')];
    case 'ordered-status': {
      const states = policy['statuses'];
      return [form('Advance to', 'advance', 'to', Array.isArray(states) ? states.map(String) : 'text')];
    }
    case 'add-wins-set':
    case 'remove-wins-set': {
      const element = input === 'json' ? 'text' : input;
      return [form('Add', 'add', 'element', element), form('Remove', 'remove', 'element', element)];
    }
    case 'flag':
      return [form('Switch on', 'enable'), form('Switch off', 'disable')];
    case 'add-wins-map': {
      const inner = formsOf(policy['of'] ?? null).filter(({ key }) => key === 'none');
      const removal: OperationForm = { ...form('Remove', 'remove'), key: 'itself' };
      return [...inner.map((one): OperationForm => ({ ...one, key: 'inside' })), removal];
    }
    default:
      return [];
  }
}

function inputOf(schema: Json): OperationForm['input'] {
  const accepted = scalarTypeOf(schema);
  if (isObject(schema) && Array.isArray(schema['enum']) && accepted?.type === 'string')
    return schema['enum'].map(String);
  if (accepted === undefined) return 'json';
  if (accepted.type === 'boolean') return ['true', 'false'];
  return accepted.type === 'string' ? 'text' : 'number';
}

/** @throws SyntaxError if `text` must be JSON and is not */
export function buildOperation(
  field: string,
  form: OperationForm,
  { key, text }: { readonly key: string; readonly text: string },
): FieldOperation {
  const { op, argument, input } = form;
  if (form.key === 'itself') return { field, op, key };
  const isJson = input === 'json' || input === 'number' || String(input) === 'true,false';
  const value = isJson && argument !== undefined ? (parseJson(text) as Json) : text;
  const operation: JsonObject = { op, ...(argument !== undefined && { [argument]: value }) };
  return form.key === 'inside' ? { field, op: 'at', key, then: operation } : { field, op, ...operation };
}
