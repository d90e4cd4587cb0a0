import type { Json } from '../encoding/json.js';
import { findPolicy, policyOf } from '../crdt/field-key.js';
import { onlyRemoves, type AnyPolicy, type ValueSchema } from '../crdt/policy.js';
import type { Event, FieldKey, TypeOptions } from '../events/event.js';
import type { IndexDefinition } from './index-definition.js';

/**
 * A field as a release declares it. Merging depends on none of this: it takes the policy from the field key.
 */
export interface Field {
  readonly policy: AnyPolicy;
  /** Value that reads show while the field has none. */
  readonly fallback?: Json;
  /** Registers only: a write that creates the entity must set it, and none can clear it. */
  readonly isRequired?: true;
  /** Registers only: the value is the id of an entity of this type. Only clients use it. */
  readonly references?: string;
  /** Registers only: the field is unique, and each of its values has a claim, an entity of this type. */
  readonly claims?: string;
}

/**
 * An entity type as the release of this process declares it (PROTOCOL §12). Regions exchange none of this.
 */
export interface EntityType extends TypeOptions {
  readonly name: string;
  readonly schemaVersion: number;
  /**
   * The declared fields by name. Empty if the release does not declare the type, and only the catalog has it.
   */
  readonly fields: ReadonlyMap<string, Field>;
  /** The written keys in the catalog that the release does not declare. Absent: none. */
  readonly undeclaredKeys?: readonly FieldKey[];
  /** Strong types only: the fewest acks that a write may request. Absent: a majority. */
  readonly acks?: 'local' | '1';
  /** The declared indexes by name. Absent: none. */
  readonly indexes?: ReadonlyMap<string, IndexDefinition>;
  /** How long this region keeps the events. Absent: for ever. */
  readonly historyDays?: number;
  /**
   * An entity without an event for `historyDays` is deleted. The next two are properties of their own,
   * because version 0.2 would take any value here for `true`.
   */
  readonly expires?: true;
  /** In place of `expires`: an entity is deleted this long after its last write. */
  readonly lifetimeHours?: number;
  /** In place of `expires`: the name of the max-register with the end of the entity. See `lifetime.ts`. */
  readonly deadlineField?: string;
  /** Deleted entities are purged, even without one of the three above. */
  readonly purge?: true;
  /** The value schemas of the type's domain events, by name. */
  readonly events?: ReadonlyMap<string, ValueSchema>;
  /** The options of publishing, if this region publishes the changes (PROTOCOL §19). */
  readonly publish?: { readonly fields: readonly string[]; readonly valueBytesMax: number };
}

/** No younger event is compacted, so that a region can catch up from a backup of this age. */
export const historyDaysMin = 7;

/** The longest history that a type can declare. Each shard remembers the age of its events for this long. */
export const historyDaysMax = 36_500;

/** Whether the release declares the type. If not, clients can only delete and erase its entities. */
export function isDeclared(type: EntityType | undefined): boolean {
  return type !== undefined && type.fields.size > 0;
}

/**
 * A field that reads of a strong type promise to have, although it has no default. A concurrent delete could
 * remove it.
 */
export function findPromisedField({ consistency, fields }: EntityType): string | undefined {
  if (consistency !== 'strong') return undefined;
  return [...fields].find(([, { isRequired, fallback }]) => isRequired && fallback === undefined)?.[0];
}

export type EntityTypes = ReadonlyMap<string, EntityType>;

/** Whether any type is strong by its schema. A type that is not may have been moved. */
export function hasStrongType(types: EntityTypes): boolean {
  for (const { consistency } of types.values()) if (consistency === 'strong') return true;
  return false;
}

/**
 * Whether an update adds something. One that only takes something away creates no entity, and does not bring
 * a deleted one back (PROTOCOL §11). Neither does an update without changes of an entity that existed, such
 * as a note.
 */
export function addsSomething({ changes, noop }: Pick<Event, 'changes' | 'noop'>): boolean {
  if (changes.length === 0) return noop !== true;
  return changes.some(({ fieldKey, change: json }) => {
    const policy = policyOf(fieldKey);
    const change: unknown = policy.readChange(json);
    return change !== undefined && !onlyRemoves(policy, change);
  });
}

/**
 * Whether an event has only changes that regions make by themselves, such as transfers of escrow
 * (PROTOCOL §11).
 */
export function isBookkeeping({ changes }: Pick<Event, 'changes'>): boolean {
  if (changes.length === 0) return false;
  return changes.every(({ fieldKey, change: json }) => {
    const policy = findPolicy(fieldKey);
    if (!policy?.isBookkeeping) return false;
    const change: unknown = policy.readChange(json);
    return change !== undefined && policy.isBookkeeping(change);
  });
}
