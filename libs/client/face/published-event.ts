import type { builtInEventNames } from '@atoll/core/events/annotations.js';
import type { PublishedRecord } from '@atoll/core/events/published-event.js';
import { publicTopicOf } from '@atoll/core/lifecycle/deployment-name.js';
import type { BoundedValue, EntityEvent, EntityValue } from '@atoll/schema';

type ListedField<E> = E extends { readonly publish?: { readonly fields: readonly (infer Name)[] } }
  ? Name
  : never;

/** A record has no `escrowHere`, which changes without a write. */
type PublishedValue<Value, Listed> = {
  readonly [K in keyof Value & Listed & string]: Value[K] extends BoundedValue
    ? Omit<BoundedValue, 'escrowHere'>
    : Value[K];
};

type RecordOf<Event, Value> = Event extends { readonly name: infer Name; readonly data: infer Data }
  ? PublishedRecord<Name, Data, Value>
  : never;

/**
 * A record of the public topic of the entity type `E`: a CloudEvent. A check of `type` narrows
 * `data.eventData`.
 */
export type PublishedEvent<E> = RecordOf<
  EntityEvent<E> | { readonly name: (typeof builtInEventNames)[number]; readonly data: null },
  PublishedValue<EntityValue<E>, ListedField<E>>
>;

/**
 * The Kafka topic with the changes of a type that has `publish`. Each region has it in its own cluster. Do
 * not add partitions to it, because that can reorder records. Atoll does not use the default partitioner of
 * Kafka, so a stream join must repartition the records.
 *
 * @param deployment `ATOLL_DEPLOYMENT` of the regions, if they set it
 */
export function topicOf(type: string, deployment?: string): `atoll.${string}` {
  // For a plain string, `@EventPattern` of Nest 12 infers the payload `{}`, and rejects a typed handler.
  return publicTopicOf(type, deployment || undefined) as `atoll.${string}`;
}
