import {
  anyJson,
  count,
  custom,
  flag,
  isPlain,
  list,
  Malformed,
  mapped,
  object,
  oneOf,
  optional,
  pair,
  text,
} from '../encoding/codec.js';
import type { Json } from '../encoding/json.js';
import { eventDepthMax } from '../events/event-codec.js';
import type { Event } from '../events/event.js';
import { isDeclarableName, type EntityType } from './entity-type.js';
import { describeType, type TypeDescription } from './type-compatibility.js';

export const declaredName = custom('the name of a type or field', {
  write: (name: string) => name,
  read: (json) => (typeof json === 'string' && isDeclarableName(json) ? json : undefined),
});

/** Levels of maps in a field, and of the options of a policy. */
const policyDepthMax = 32;

const fieldDescription = pair(
  declaredName,
  object({
    policy: anyJson(policyDepthMax),
    fallback: anyJson(eventDepthMax),
    isRequired: optional(flag),
    isLearned: optional(flag),
    revision: optional(count()),
    isFinal: optional(flag),
    finalSince: optional(count()),
    declared: optional(anyJson(policyDepthMax)),
  }),
);

/** The form in which regions send the description of a type: in a response, or in an event. */
export const typeDescription = mapped(
  object({
    name: declaredName,
    schemaVersion: count(),
    onDelete: oneOf('update-wins', 'delete-wins'),
    consistency: oneOf('eventual', 'strong'),
    partitionBy: optional(object({ idBefore: text(64, 1) })),
    fields: list(fieldDescription, 10_000),
  }),
  {
    write: (type: TypeDescription) => ({ ...type, fields: Object.entries(type.fields) }),
    read: (type): TypeDescription => ({ ...type, fields: Object.fromEntries(type.fields) }),
  },
);

/**
 * The description of a type with only these fields, for `Event.description`.
 *
 * @returns `undefined` for a type of the service itself, and if no region could read an event with it
 */
export function describeInEvent(type: EntityType, names: readonly string[]): Json | undefined {
  if (!isDeclarableName(type.name)) return undefined;
  const fields = new Map([...type.fields].filter(([name]) => names.includes(name)));
  const json = typeDescription.encode(describeType({ ...type, fields }));
  return isPlain(json, eventDepthMax - 1) ? json : undefined;
}

/** @returns `undefined` if the event has no description of its own type. A malformed one is ignored. */
export function descriptionIn({
  entity,
  description,
}: Pick<Event, 'entity' | 'description'>): TypeDescription | undefined {
  if (description === undefined) return undefined;
  try {
    const described = typeDescription.decode(description);
    return described.name === entity.type ? described : undefined;
  } catch (error) {
    if (!(error instanceof Malformed)) throw error;
    return undefined;
  }
}
