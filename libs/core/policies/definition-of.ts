import { isObject, propertyOf, type Json, type JsonObject } from '../encoding/json.js';
import { collections } from './collections.js';
import { counters } from './counters.js';
import type { Define, PolicyDefinition, PolicyDetails } from './policy-definition.js';
import { previewOf, type builtInPreviews } from './preview-of.js';
import { registers } from './registers.js';
import { textDetails } from './text.js';
import { UnreachableValue } from './unreachable-value.js';

export type PolicyName = keyof typeof builtInPreviews;

const builtIn: Record<PolicyName, Define> = { ...registers, ...counters, ...collections, text: textDetails };

/** The names in the descriptions of the built-in policies. A custom policy cannot use them. */
export const builtInPolicyNames: ReadonlySet<string> = new Set(Object.keys(builtIn));

/** Requests look up the definitions of their fields. */
const cached = new WeakMap<JsonObject, PolicyDefinition>();

/** @param description of a policy, as the API and `MergePolicy.description` have it */
export function definitionOf(description: Json | undefined): PolicyDefinition {
  if (!isObject(description)) return definitionOf({});
  let definition = cached.get(description);
  if (definition === undefined) {
    const define = description.custom ? undefined : propertyOf<Define>(builtIn, String(description.name));
    const { kind, initial, operations } = previewOf(description);
    definition = { kind, initial, operations, ...(define ?? unknown)(description, definitionOf) };
    cached.set(description, definition);
  }
  return definition;
}

/** The description of a custom policy has neither its functions nor its initial value. */
function unknown({ name = '' }: JsonObject): PolicyDetails {
  return {
    summary: `Own policy ${name}`,
    forms: {},
    valueSchema: undefined,
    column: 'jsonb',
    index: {},
    addsUp: true,
    difference() {
      throw new UnreachableValue(`only the operations of the custom policy ${name} can write it`);
    },
    touch: () => undefined,
    sample: () => null,
    operationOf: () => undefined,
  };
}

/** The definition of the values within all maps of a policy. */
export function valueDefinitionOf(description: Json): PolicyDefinition {
  let definition = definitionOf(description);
  while (definition.entry) definition = definition.entry;
  return definition;
}
