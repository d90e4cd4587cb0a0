import { parseExactly } from '@atoll/core/encoding/lossy-numbers.js';
import { scalarTypeOf } from '@atoll/core/policies/scalar-type.js';
import type { FieldOperation, Json, JsonObject } from '@atoll/api/types.js';
import { definitionOf } from '@atoll/core/policies/definition-of.js';
import type { PolicyDefinition } from '@atoll/core/policies/policy-definition.js';
import { isObject } from '@atoll/core/encoding/json.js';
import { formatJson } from '../format-value.js';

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

/** The operations that a user can enter for a field. Empty for texts, which need a program. */
export function formsOf(policy: Json): readonly OperationForm[] {
  const definition = definitionOf(policy);
  const { entry } = definition;
  if (entry === undefined) return ownForms(definition, 'none');
  // A form has one key, so it cannot reach into nested maps.
  return [...(entry.entry ? [] : ownForms(entry, 'inside')), ...ownForms(definition, 'itself')];
}

function ownForms(definition: PolicyDefinition, key: OperationForm['key']): readonly OperationForm[] {
  const input = inputOf(definition);
  return Object.entries(definition.forms).map(([op, { label, argument }]) => ({
    name: label,
    op,
    ...(argument !== undefined && { argument }),
    input,
    key,
  }));
}

/** How a user enters a value of the policy, or an element. */
export function inputOf({ kind, valueSchema: schema }: PolicyDefinition): OperationForm['input'] {
  const accepted = scalarTypeOf(schema);
  if (isObject(schema) && Array.isArray(schema['enum']) && accepted?.type === 'string')
    return schema['enum'].map(String);
  if (accepted === undefined) return kind === 'set' ? 'text' : 'json';
  if (accepted.type === 'boolean') return ['true', 'false'];
  return accepted.type === 'string' ? 'text' : 'number';
}

/** Whether the operation has the same meaning, whatever the field holds: Add and Take. */
export const needsNoBasis = ({ op, argument }: OperationForm): boolean => argument === 'by' || op === 'add';

/**
 * The form for a field that holds `present`, and the text with which its input begins. An input would drop
 * the line breaks of a string, so such a string is edited as JSON.
 */
export function startWith(form: OperationForm, present: Json): { form: OperationForm; text: string } {
  const isReplaced = form.argument === 'value' || form.argument === 'to';
  if (!isReplaced || present === null) return { form, text: '' };
  const isPlain = typeof present === 'string' && form.input !== 'json' && !/[\r\n]/.test(present);
  if (isPlain) return { form, text: present };
  return { form: form.input === 'text' ? { ...form, input: 'json' } : form, text: formatJson(present) };
}

/** @throws as `parseExactly` if `text` must be JSON */
export function buildOperation(
  field: string,
  form: OperationForm,
  { key, text }: { readonly key: string; readonly text: string },
): FieldOperation {
  const { op, argument, input } = form;
  if (form.key === 'itself') return { field, op, key };
  const isJson = input === 'json' || input === 'number' || String(input) === 'true,false';
  // A number input also accepts `.5` and `007`, which are not JSON.
  const json = text.replace(/^(-?)0*(?=\d)/, '$1').replace(/^(-?)(?=\.\d)/, (sign) => `${sign}0`);
  const value = isJson && argument !== undefined ? parseExactly(input === 'number' ? json : text) : text;
  const operation: JsonObject = { op, ...(argument !== undefined && { [argument]: value }) };
  return form.key === 'inside' ? { field, op: 'at', key, then: operation } : { field, op, ...operation };
}
