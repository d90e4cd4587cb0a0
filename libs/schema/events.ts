import type { ValueSchema } from '@atoll/core/crdt/policy.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import { builtInEventNames, isEventName } from '@atoll/core/events/annotations.js';
import { checkOptions } from './check-options.js';
import type { Fields } from './field.js';
import { SchemaError } from './schema-error.js';
import type { InputOf, OutputOf, StandardSchema } from './standard-schema.js';
import { toValueSchema } from './value-schema.js';

/** The value schema of each event's data, by event name. */
export type Events = Readonly<Record<string, StandardSchema>>;

/** An event that a write may send. */
export type EventInput<E> = E extends { readonly events: infer V extends Events }
  ? { [N in keyof V & string]: { readonly name: N; readonly data: InputOf<V[N]> } }[keyof V & string]
  : never;

/** An event as histories and feeds show it. */
export type EntityEvent<E> = E extends { readonly events: infer V extends Events }
  ? { [N in keyof V & string]: { readonly name: N; readonly data: OutputOf<V[N]> } }[keyof V & string]
  : never;

interface PublishOptions {
  readonly fields: readonly string[];
  readonly valueBytesMax: number;
}

const valueBytesDefault = 16 * 1024;
/** A record must fit Kafka's default limit of 1 MiB. */
const valueBytesLimit = 256 * 1024;

/** @throws SchemaError */
export function defineEvents(type: string, events: Events): ReadonlyMap<string, ValueSchema> {
  const defined = new Map<string, ValueSchema>();
  for (const [name, schema] of Object.entries(events)) {
    if (!isEventName(name))
      throw new SchemaError(
        'invalid_name',
        `invalid name '${name}' for an event: use 1 to 64 letters, digits, _, . and -, starting with a letter, and none of ${builtInEventNames.join(', ')}`,
        `entities.${type}.events.${name}`,
      );
    defined.set(name, toValueSchema(schema));
  }
  return defined;
}

/** @throws SchemaError */
export function readPublish(publish: unknown, declared: Fields): EntityType['publish'] {
  if (publish === undefined || publish === false) return undefined;
  if (publish !== true) checkOptions('publish', publish, ['fields', 'valueBytesMax']);
  const { fields, valueBytesMax = valueBytesDefault } = publish as Partial<PublishOptions>;
  if (!Array.isArray(fields))
    throw new SchemaError(
      'invalid_options',
      "publish must list the fields that consumers of the topic may read, such as publish: { fields: ['status'] }; the list can be empty",
    );
  for (const name of fields as readonly unknown[])
    if (typeof name !== 'string' || !Object.hasOwn(declared, name))
      throw new SchemaError(
        'invalid_options',
        `publish.fields: the type has no field '${String(name)}'; its fields are: ${Object.keys(declared).join(', ')}`,
      );
  if (Number.isInteger(valueBytesMax) && valueBytesMax >= 0 && valueBytesMax <= valueBytesLimit)
    return { fields: [...new Set<string>(fields)], valueBytesMax };
  throw new SchemaError(
    'invalid_options',
    `publish.valueBytesMax must be a whole number from 0 to ${valueBytesLimit}`,
  );
}
