import { historyDaysMax, historyDaysMin } from '@atoll/core/entity/entity-type.js';
import { definitionOf } from '@atoll/core/policies/definition-of.js';
import { checkArguments, checkOptions } from './check-options.js';
import { readPublish, type Events } from './events.js';
import { SchemaError } from './schema-error.js';
import { hasPolicy, type Fields, type OperationOf, type ValueOf } from './field.js';
import type { Indexes, IndexesFor } from './indexes.js';
import { lifetimeOf, type Expires } from './lifetime.js';
import { checkUniqueFields, type UniqueFields } from './unique-fields.js';
import type { RequiredNames } from './writes.js';
import type { DeleteRule } from '@atoll/core/events/event.js';
import type { PartitionRule } from '@atoll/core/events/sharding.js';
import { isSeparator, separatorLengthMax } from '@atoll/core/events/type-options.js';

type Consistency = 'eventual' | 'strong';

/**
 * Options of an entity type.
 *
 * Once events are stored, do not edit the policies of their fields, `onDelete`, `consistency` or
 * `partitionBy`. `atoll build` rejects such an edit (`docs/operating/deploys.md`). To make a type strong or
 * eventual, use `atoll type move`.
 */
export interface EntityOptions<
  F extends Fields,
  C extends Consistency = Consistency,
  I extends Indexes = IndexesFor<F>,
  V extends Events = Events,
  P extends string = keyof F & string,
> {
  /** 1 to 256 fields by name, each with its merge policy. */
  readonly fields: F;
  /** The indexes by name, at most 8. A query uses one of them (`docs/guides/queries.md`). */
  readonly indexes?: I;
  /**
   * Effect of a delete on concurrent updates. `update-wins` (default): the delete removes only the updates
   * that it had seen. `delete-wins`: updates that had not seen the delete have no effect, and a later
   * `update` fails with `precondition_failed`; `create` brings the entity back. So does an `update` with
   * `restoring`, or with a read of the deleted entity as `ifUnchanged`. An expiry counts as a delete.
   */
  readonly onDelete?: DeleteRule;
  /**
   * `eventual` (default): every region accepts writes at any time. `strong`: linearizable; one region at a
   * time accepts writes, and a majority must store them.
   */
  readonly consistency?: C;
  /**
   * Strong types only: the fewest acks that a write may request with `Atoll-Acks`. Default: a majority. A
   * write with fewer is acknowledged before a majority has it. It is not linearizable, and a new leader may
   * discard it.
   */
  readonly acks?: 'local' | '1';
  /**
   * The partition key: the part of the id before the first `idBefore`. With `{ idBefore: ':' }`, the key of
   * `acme:savings` is `acme`. An id without `idBefore` is its own key.
   *
   * Entities with the same key share a shard, also across the types that declare `partitionBy`. Entities of
   * strong types that share a shard can be changed atomically. Cannot be added, changed or removed once there
   * are entities of the type.
   */
  readonly partitionBy?: PartitionRule;
  /**
   * The string `fields` that must each be unique, and the type of their `claims`
   * (`docs/guides/unique-values.md`). Only `session.unique` can give such a field a value. Both types must be
   * strong, and have the same `partitionBy`.
   */
  readonly unique?: { readonly fields: readonly NoInfer<keyof F & string>[]; readonly claims: string };
  /**
   * Events are compacted after this many days, at least 7. Current values stay, but histories, point-in-time
   * reads and feeds reach back only this far (`docs/operating/retention.md`). Default: they are kept for
   * ever.
   */
  readonly historyDays?: number;
  /**
   * A TTL (time to live), which needs `historyDays`, and implies `purge` (`docs/guides/lifetimes.md`).
   * Declare it in all regions. Nothing is deleted while a region is away. Default: false.
   *
   * A duration, such as `'12h'` or `'90d'`, deletes an entity at least that long after its last write. It
   * must be at least `'1h'`, and `true` stands for `historyDays`. The entity is readable until the delete,
   * which can be some hours or days later.
   *
   * `{ at: 'endsAt' }` names a `maxRegister` with a deadline, in milliseconds since 1970. From then on,
   * `read`, `readMany` and `include` do not find the entity, and `create` and `update` fail with
   * `precondition_failed`, until it is deleted. A write that creates the entity must set the time. The type
   * must be eventual and `delete-wins`, and have no bounded counter.
   *
   * Durations are rounded up to whole hours: `'1h'` ends after one to three hours, and `'90d'` after 90 to 93
   * days. The delete follows a deadline after one or two minutes, or later for millions of entities. Until
   * then, lists, queries, totals, feeds, histories, `readAt` and open browsers show the entity. If another
   * region has renewed it in time, it comes back whole. A deadline only rises, so to end an entity early,
   * delete it.
   */
  readonly expires?: false | Expires<NoInfer<keyof F & string>>;
  /**
   * Frees the space of a deleted entity after `historyDays`, which it needs. Default: only with `expires`.
   *
   * A deleted entity whose delete conflicts with an edit is deleted again when that conflict is as old as the
   * history, and then purged. If regions declare different histories, the shortest wins. While the regions
   * agree on a purge, a write to its ids fails with `not_yet_stable`. That takes a second, up to ten minutes
   * after a start of Postgres, or as long as an outage that begins then.
   *
   * Afterwards, a write that is based on an earlier read fails with `precondition_failed`. The history counts
   * as compacted, so a feed or an undo must begin after the last purged delete. The audit entries of
   * erasures, the claims of unique values, and one small event per day, shard and type remain.
   */
  readonly purge?: boolean;
  /**
   * The events that a write can carry, each with the value schema of its data, such as
   * `{ OrderPlaced: z.object({ total: z.int() }) }`.
   */
  readonly events?: V;
  /**
   * Publishes all changes to a Kafka topic in each region (`docs/guides/events.md`). A record has only the
   * listed `fields`. It omits a value with more than `valueBytesMax` bytes of JSON: 16 KiB by default, and at
   * most 256 KiB. Default: nothing is published. The id, the named event and the metadata are always
   * published. You cannot take a record back, so leave out secrets. Deploy this option to all regions before
   * you rely on it.
   */
  readonly publish?: false | { readonly fields: readonly P[]; readonly valueBytesMax?: number };
  /** Each event carries it, so that consumers know under which schema its values were written. Default: 1. */
  readonly schemaVersion?: number;
}

/** An entity type, as `entity` returns it: its fields and its options. */
export interface EntitySchema<
  F extends Fields = Fields,
  C extends Consistency = Consistency,
  I extends Indexes = Indexes,
  V extends Events = Events,
  P extends string = string,
> {
  readonly fields: F;
  readonly indexes: I;
  readonly onDelete: DeleteRule;
  readonly consistency: C;
  readonly acks?: 'local' | '1';
  readonly schemaVersion: number;
  readonly partitionBy?: PartitionRule;
  readonly unique?: UniqueFields;
  readonly historyDays?: number;
  readonly expires?: Expires;
  readonly purge?: true;
  readonly events: V;
  readonly publish?: { readonly fields: readonly P[]; readonly valueBytesMax: number };
}

/**
 * The value that a read returns. A required field of an eventual type can be null, unless it has a default.
 */
export type EntityValue<E> =
  E extends EntitySchema<infer F, infer C>
    ? {
        readonly [K in keyof F]: [C, K] extends ['strong', RequiredNames<F>]
          ? NonNullable<ValueOf<F[K]>>
          : ValueOf<F[K]>;
      }
    : never;

/** An operation that a write may send. */
export type EntityOperation<E> =
  E extends EntitySchema<infer F>
    ? { [K in keyof F & string]: { readonly field: K } & OperationOf<F[K]> }[keyof F & string]
    : never;

const optionNames: readonly (keyof EntityOptions<Fields>)[] = [
  'fields',
  'indexes',
  'onDelete',
  'consistency',
  'acks',
  'partitionBy',
  'unique',
  'historyDays',
  'expires',
  'purge',
  'events',
  'publish',
  'schemaVersion',
];

const schemaVersionMax = 1_000_000;

/**
 * Declares an entity type: its fields, each with a merge policy, and its options.
 *
 * @throws SchemaError if an option is invalid
 *
 * @example
 * ```ts
 * import { entity, lastWriterWins, orderedStatus } from '@atoll/schema';
 * import { z } from 'zod';
 *
 * const order = entity({
 *   consistency: 'strong',
 *   fields: { customer: lastWriterWins(z.string()), status: orderedStatus(['created', 'paid']) },
 *   indexes: { byCustomer: { by: ['customer'] } },
 * });
 * ```
 */
export function entity<
  const F extends Fields,
  C extends Consistency = 'eventual',
  const I extends IndexesFor<F> = Record<never, never>,
  V extends Events = Record<never, never>,
  P extends keyof F & string = never,
>(options: EntityOptions<F, C, I, V, P>): EntitySchema<F, NoInfer<C>, NoInfer<I>, NoInfer<V>, NoInfer<P>> {
  checkArguments('entity', arguments.length, 1);
  checkPolicies(options.fields);
  checkOptions('entity', options, optionNames);
  checkOptions('partitionBy', options.partitionBy, ['idBefore']);
  const { fields, onDelete = 'update-wins', consistency = 'eventual', schemaVersion = 1 } = options;
  const { acks, partitionBy, unique, historyDays, indexes = {} as I, events = {} as V } = options;
  const publish = readPublish(options.publish, fields) as EntitySchema<F, C, I, V, P>['publish'];
  if (onDelete !== 'update-wins' && onDelete !== 'delete-wins') {
    throw new SchemaError(
      'invalid_options',
      `onDelete must be 'update-wins' or 'delete-wins', not '${String(onDelete)}'`,
    );
  }
  if (consistency !== 'eventual' && consistency !== 'strong') {
    throw new SchemaError(
      'invalid_options',
      `consistency must be 'eventual' or 'strong', not '${String(consistency)}'`,
    );
  }
  if (acks !== undefined && (consistency !== 'strong' || !['local', '1'].includes(acks))) {
    throw new SchemaError('invalid_options', "acks must be 'local' or '1', and needs consistency: 'strong'");
  }
  if (!Number.isInteger(schemaVersion) || schemaVersion < 1 || schemaVersion > schemaVersionMax) {
    throw new SchemaError(
      'invalid_options',
      `schemaVersion must be a whole number from 1 to ${schemaVersionMax}`,
    );
  }
  if (historyDays !== undefined) checkHistoryDays(historyDays);
  const { expires, purge } = options;
  lifetimeOf({ fields, onDelete, consistency, historyDays, expires, purge });
  if (partitionBy !== undefined && !isSeparator(partitionBy.idBefore)) {
    throw new SchemaError(
      'invalid_options',
      `partitionBy.idBefore must have 1 to ${separatorLengthMax} characters`,
    );
  }
  if (unique !== undefined) checkUniqueFields(unique, { fields, consistency, partitionBy });
  return {
    fields,
    indexes,
    onDelete,
    consistency: consistency as C,
    schemaVersion,
    ...(acks !== undefined && { acks }),
    ...(partitionBy && { partitionBy }),
    ...(unique && { unique }),
    ...(historyDays !== undefined && { historyDays }),
    ...(expires && { expires }),
    ...(purge && { purge }),
    events,
    ...(publish && { publish }),
  };
}

function checkHistoryDays(days: number): void {
  if (Number.isInteger(days) && days >= historyDaysMin && days <= historyDaysMax) return;
  throw new SchemaError(
    'invalid_options',
    `historyDays must be a whole number from ${historyDaysMin} to ${historyDaysMax}; leave it out to keep all events`,
  );
}

function checkPolicies(fields: Fields | undefined): void {
  if (fields === undefined) throw new SchemaError('invalid_options', 'entity needs { fields: { … } }');
  for (const [name, field] of Object.entries(fields)) {
    if (!hasPolicy(field)) {
      throw new SchemaError(
        'invalid_options',
        'a field needs a merge policy, such as lastWriterWins(z.string()) or counter()',
        `fields.${name}`,
      );
    }
    if (definitionOf(field.policy.description).isQuantity) {
      throw new SchemaError(
        'invalid_options',
        'counter({ min: 0 }) has a meaning only within addWinsMap, which omits its lines below 1; for a field that never goes below 0, use boundedCounter({ min: 0 })',
        `fields.${name}`,
      );
    }
  }
}
