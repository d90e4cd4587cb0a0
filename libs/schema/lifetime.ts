import { historyDaysMax, type EntityType } from '@atoll/core/entity/entity-type.js';
import { hoursOf } from '@atoll/core/entity/lifetime.js';
import { definitionOf } from '@atoll/core/policies/definition-of.js';
import { checkOptions } from './check-options.js';
import type { Fields } from './field.js';
import { SchemaError } from './schema-error.js';

/** A whole number of minutes, hours or days, such as `'90d'`. */
export type Duration = `${number}${'m' | 'h' | 'd'}`;

export type Expires<Field extends string = string> = true | Duration | { readonly at: Field };

interface Declared {
  readonly fields: Fields;
  readonly onDelete: string;
  readonly consistency: string;
  readonly historyDays?: number | undefined;
  readonly expires?: Expires | false | undefined;
  readonly purge?: boolean | undefined;
}

/**
 * The options `expires` and `purge` in the form of the engine.
 *
 * @throws SchemaError
 */
export function lifetimeOf(
  declared: Declared,
): Pick<EntityType, 'expires' | 'lifetimeHours' | 'deadlineField' | 'purge'> {
  const { historyDays, expires = false, purge = false } = declared;
  if (typeof purge !== 'boolean') throw invalid('purge must be true or false');
  if ((expires !== false || purge) && historyDays === undefined)
    throw invalid(`${purge ? 'purge' : 'expires'} needs historyDays, after which a deleted entity is purged`);
  if (declared.purge === false && expires !== false)
    throw invalid('a type with expires is always purged; leave out purge');
  const purging = purge ? { purge } : {};
  if (expires === false) return purging;
  if (expires === true) return { ...purging, expires };
  if (typeof expires === 'object' && expires !== null && 'at' in expires)
    return { ...purging, deadlineField: checkedDeadline(expires, declared) };
  const hours = hoursOf(expires);
  if (hours === undefined || hours < 1 || hours > 24 * historyDaysMax)
    throw invalid(
      `expires must be true, a duration from '1h' to '${historyDaysMax}d', or { at: 'field' }, which also suits a shorter lifetime`,
    );
  return { ...purging, lifetimeHours: Math.ceil(hours) };
}

function checkedDeadline(
  expires: { readonly at: string },
  { fields, onDelete, consistency }: Declared,
): string {
  checkOptions('expires', expires, ['at']);
  const { at } = expires;
  const field = Object.hasOwn(fields, at) ? fields[at] : undefined;
  if (!field || !definitionOf(field.policy.description).keepsHighest)
    throw invalid(`expires.at must name a maxRegister() with the end in milliseconds, and '${at}' is none`);
  // Otherwise an edit that is concurrent with a delete could leave an entity without a time.
  if (onDelete !== 'delete-wins' || consistency !== 'eventual')
    throw invalid("expires.at needs an eventual type with onDelete: 'delete-wins'");
  const bounded = Object.keys(fields).find((name) => fields[name]?.policy.alwaysLosesToDeletes);
  if (bounded !== undefined)
    throw invalid(`expires.at needs a type without bounded counters, but '${bounded}' is one`);
  return at;
}

function invalid(detail: string): SchemaError {
  return new SchemaError('invalid_options', detail);
}
