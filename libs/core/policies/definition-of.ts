import { isObject, propertyOf, type Json, type JsonObject } from '../encoding/json.js';
import { collections } from './collections.js';
import { counters } from './counters.js';
import type { Define, PolicyDefinition, PolicyDetails } from './policy-definition.js';
import { previewOf, type builtInPreviews } from './preview-of.js';
import { registers } from './registers.js';
import { textDetails } from './text.js';
import { UnreachableValue } from './unreachable-value.js';

type PolicyName = keyof typeof builtInPreviews;

const builtIn: Record<PolicyName, Define> = { ...registers, ...counters, ...collections, text: textDetails };

/** Definitions are cached, because each request looks up those of its fields. */
const cached = new WeakMap<JsonObject, PolicyDefinition>();

/**
 * Returns the definition of the merge policy that a schema describes as JSON.
 *
 * @param description of a policy, as the API and `MergePolicy.description` have it
 */
export function definitionOf(description: Json | undefined): PolicyDefinition {
  if (!isObject(description)) return definitionOf({});
  let definition = cached.get(description);
  if (definition === undefined) {
    const define = propertyOf<Define>(builtIn, String(description.name));
    const { entry: _entry, ...preview } = previewOf(description);
    definition = { ...preview, ...(define ?? unknown)(description, definitionOf) };
    cached.set(description, definition);
  }
  return definition;
}

/** The details of a policy that only a later release knows. A client can receive one from a newer region. */
function unknown({ name = '' }: JsonObject): PolicyDetails {
  return {
    summary: `Unknown policy ${String(name)}`,
    forms: {},
    valueSchema: undefined,
    column: 'jsonb',
    index: {},
    addsUp: true,
    needsSession: () => true,
    difference() {
      throw new UnreachableValue(`this release does not know the policy ${String(name)}`);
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
