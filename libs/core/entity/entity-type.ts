import { assert } from '../encoding/assert.js';
import type { Json } from '../encoding/json.js';
import { onlyRemoves, type AnyPolicy, type ValueSchema } from '../crdt/policy.js';
import type { Event } from '../events/event.js';
import type { PartitionRule } from '../events/sharding.js';
import type { IndexDefinition } from './index-definition.js';
import type { Shape } from './value-shape.js';

/**
 * Effect of a delete on concurrent updates. `update-wins`: a delete removes only the updates that it had
 * seen. `delete-wins`: an update has an effect only if it had seen every delete.
 */
export type DeleteRule = 'update-wins' | 'delete-wins';

export interface Field {
  readonly policy: AnyPolicy;
  /** Value that reads show while the field has none. */
  readonly fallback?: Json;
  /** Registers only: a write that creates the entity must set it, and none can clear it. Merging does not depend on this. */
  readonly isRequired?: true;
  /**
   * Absent if the code of this region declares the field. Otherwise the region applies and shows it, and clients write it where the
   * code has its schema: in these regions, as far as they are known.
   */
  readonly declaredIn?: readonly string[];
  /** No release declares the field any more. It is still applied, and clients do not see it (`removed-fields.ts`). */
  readonly isRemoved?: true;
  /** What clients see of its values. Absent: everything. */
  readonly shape?: Shape;
  /** How often the policy of the field was replaced, since two regions had declared different ones. Absent: never. */
  readonly revision?: number;
  /** The policy can no longer be replaced, because changes of the field may be deleted (PROTOCOL §16). */
  readonly isFinal?: true;
  /** The revision at which the policy became final, if a later one has kept it. */
  readonly finalSince?: number;
  /** The description of the policy that the code of this region declares, if it is not the one that is applied. */
  readonly declared?: Json;
  /** Other regions whose code declares another policy. Until they agree, clients cannot write the field. */
  readonly disputedWith?: readonly string[];
}

/** An entity type: its schema, and fields that other releases or regions declare (`known-types.ts`). */
export interface EntityType {
  readonly name: string;
  readonly schemaVersion: number;
  readonly fields: ReadonlyMap<string, Field>;
  readonly onDelete: DeleteRule;
  readonly consistency: 'eventual' | 'strong';
  /** Strong types only: the fewest acks that a write may request. Absent: a majority. */
  readonly acks?: 'local' | '1';
  /** Absent: the whole id decides the shard. */
  readonly partitionBy?: PartitionRule;
  /** By name: the indexes that the code of this process declares. Other regions do not learn them. Absent: none. */
  readonly indexes?: ReadonlyMap<string, IndexDefinition>;
  /** How long this region keeps the events. Other regions do not learn it. Absent: for ever. */
  readonly historyDays?: number;
  /** An entity without an event for `historyDays` is deleted. Other regions do not learn it. */
  readonly expires?: true;
  /** By name: the value schemas of the domain events that the code of this process declares. */
  readonly events?: ReadonlyMap<string, ValueSchema>;
  /** Present if this region publishes the changes (PROTOCOL §19). Other regions do not learn it. */
  readonly publish?: { readonly fields: readonly string[]; readonly valueBytesMax: number };
}

/** No younger event is compacted, so that a region can catch up from a backup of this age. */
export const historyDaysMin = 7;

/**
 * Names of types and fields. They are used as JSON keys, URL path segments, names of SQL views and TypeScript properties. Objects
 * inherit `constructor` and others, so a lookup by such a name would find them.
 */
export function isDeclarableName(name: string): boolean {
  return /^[a-z][a-zA-Z0-9_]{0,63}$/.test(name) && !(name in Object.prototype);
}

/** Whether the code of this region declares the type. If not, clients can only read its entities here. */
export function isDeclared({ fields }: EntityType): boolean {
  return [...fields.values()].some(({ declaredIn }) => declaredIn === undefined);
}

/** A field that reads of a strong type promise to have, although it has no default. A concurrent delete could remove it. */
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
 * Whether an update adds something. One that only takes something away creates no entity, and does not bring a deleted one back
 * (PROTOCOL §11). Neither does an update without changes of an entity that existed, such as a note.
 */
export function addsSomething(type: EntityType, { changes, noop }: Pick<Event, 'changes' | 'noop'>): boolean {
  if (changes.length === 0) return noop !== true;
  return changes.some(({ field, change: json }) => {
    const { policy } = fieldOf(type, field);
    const change: unknown = policy.readChange(json);
    return change !== undefined && !onlyRemoves(policy, change);
  });
}

/** Whether an event has only changes that regions make by themselves, such as transfers of escrow (PROTOCOL §11). */
export function isBookkeeping(type: EntityType, { changes }: Pick<Event, 'changes'>): boolean {
  if (changes.length === 0) return false;
  return changes.every(({ field, change: json }) => {
    const policy = type.fields.get(field)?.policy;
    if (!policy?.isBookkeeping) return false;
    const change: unknown = policy.readChange(json);
    return change !== undefined && policy.isBookkeeping(change);
  });
}

/** The declared field. Events with undeclared fields are quarantined before they are applied. */
export function fieldOf(type: EntityType, name: string): Field {
  const field = type.fields.get(name);
  assert(field !== undefined, `INV-14: applied events have declared fields only, not ${type.name}.${name}`);
  return field;
}
