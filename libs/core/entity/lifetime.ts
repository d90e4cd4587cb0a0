/**
 * The end of an entity (PROTOCOL §17). A duration is cleanup: the entity exists until its delete. A deadline
 * is exact: from that time, reads by id do not find the entity, and no region accepts an update.
 */
import type { JsonObject } from '../encoding/json.js';
import type { FieldChange } from '../events/event.js';
import { declaredField } from './declared-fields.js';
import { emptyEntity, type EntityState } from './entity-state.js';
import type { EntityType } from './entity-type.js';

const hoursPerUnit: Readonly<Record<string, number>> = { m: 1 / 60, h: 1, d: 24 };

/** The hours of a duration such as `90m`, `12h` or `90d`; `undefined` for anything else. */
export function hoursOf(duration: unknown): number | undefined {
  const [, number, unit = ''] = (typeof duration === 'string' && /^(\d+)([mhd])$/.exec(duration)) || [];
  const factor = hoursPerUnit[unit];
  return factor && Number(number) * factor;
}

export function hasLifetime({ expires, lifetimeHours, deadlineField }: EntityType): boolean {
  return (expires ?? lifetimeHours ?? deadlineField) !== undefined;
}

export function isPurged(type: EntityType): boolean {
  return type.purge === true || hasLifetime(type);
}

/** Whether the deadline has come. An entity from before its type had a deadline may have no time. */
export function hasEnded(type: EntityType, { exists, fields }: EntityState, nowMillis: number): boolean {
  const field = exists && type.deadlineField !== undefined && declaredField(type, type.deadlineField);
  if (!field || !fields.has(field.fieldKey)) return false;
  const endMillis = field.policy.value(fields.get(field.fieldKey));
  return typeof endMillis === 'number' && endMillis <= nowMillis;
}

/** What a read shows of an entity that has ended: only its version. */
export function asEnded(state: EntityState): EntityState {
  return { ...state, exists: false, fields: emptyEntity.fields, heads: [] };
}

/** As milliseconds, this is in 1973. As seconds, it is in the year 5138. */
const deadlineMillisMin = 1e11;
/** As microseconds, this is in 2001. As milliseconds, it is in the year 33658. */
const deadlineMillisMax = 1e15;

/**
 * Why the changes of an update are invalid for a type with a deadline; `undefined` if they are valid.
 *
 * @param isCreation the update creates the entity. Without a time, that would never end
 */
export function findWrongDeadline(
  type: EntityType,
  changes: readonly FieldChange[],
  isCreation: boolean,
): string | undefined {
  const field = type.deadlineField !== undefined && declaredField(type, type.deadlineField);
  if (!field) return undefined;
  const times = changes
    .filter(({ fieldKey }) => fieldKey === field.fieldKey)
    .map(({ change }) => Number((change as JsonObject).value));
  if (times.some((time) => time < deadlineMillisMin || time > deadlineMillisMax))
    return `Field '${field.name}': a deadline is in milliseconds since 1970, as from Date.now(), and not in seconds or microseconds. It only rises: to end a ${type.name} early, delete it.`;
  return isCreation && times.length === 0
    ? `This ${type.name} does not exist. A write that creates it must set its deadline, the field '${field.name}'.`
    : undefined;
}
