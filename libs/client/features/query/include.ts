import type { EntityTypeDescription, Json } from '@atoll/api/types.js';
import { isDotSegment } from '@atoll/api/limits.js';
import { isEntityRef } from '@atoll/core/events/event-codec.js';
import type { EntityReferences } from '@atoll/schema';
import { AtollError, invalidRequest } from '../../base/errors.js';
import { checkedOptions } from '../../base/check-arguments.js';
import { isPlainObject } from '../../base/operations-of.js';
import { readEntities, type Found, type Read, type ReadOptions } from '../../session/reads.js';
import type { FieldList, Select, Selected } from '../../base/selection.js';
import type { ClientContext, SessionContext } from '../../session/session-context.js';

/** The type that a field of `E` refers to. `All` has the types of the schema by name. */
type Target<E, All, Field> = All[EntityReferences<E>[Field & keyof EntityReferences<E>] & keyof All];

/** The valid values of the option `include` for the type `E`. */
export type Includes<E, All> = {
  readonly [Field in keyof EntityReferences<E>]?: true | Select<FieldList<Target<E, All, Field>>>;
};

/** No value has this type. Its name explains the type error. */
interface NoFieldWithReferences<Field> {
  readonly wrong: Field;
}

export interface Include<E, Given> {
  /**
   * Fields with `references`, each with `true` or a `select`. Their entities are read with one `readMany` per
   * type, after the others. A failure of that read fails the call.
   */
  readonly include?: Given & {
    readonly [
      Field in Exclude<keyof Given, keyof EntityReferences<E>> & string
    ]: NoFieldWithReferences<Field>;
  };
}

/** The property that `include` adds to a read. */
export type Included<E, All, Given> = [keyof Given] extends [never]
  ? unknown
  : {
      /**
       * The entity that each field refers to. `null` if it does not exist, or the field has no value. It is
       * also `null` if it has not reached this region yet.
       */
      readonly included: {
        readonly [Field in keyof Given]: Found<
          Selected<
            Target<E, All, Field>,
            Given[Field] extends { readonly select: infer Names } ? Names : undefined
          >
        > | null;
      };
    };

type Names = readonly string[] | undefined;

/** The options of a read of any type. */
export interface AnyInclude extends ReadOptions, Select<Names> {
  readonly include?: Readonly<Record<string, true | Select<Names> | undefined>> | undefined;
}

type AnyRead = Omit<Read<never>, 'value' | 'syncing'> & {
  value: Record<string, Json> | null;
  syncing: boolean;
};

/**
 * Runs a read without its option `include`, and adds `included` to each entity of its result.
 *
 * @throws AtollError `invalid_request` for a field without `references`; the errors of all reads
 */
export function readIncluding<Options extends AnyInclude, Result extends object>(
  context: SessionContext,
  type: string,
  given: Options,
  read: (options: Omit<Options, 'include'>) => Promise<Result>,
  readsIn: (result: Result) => readonly object[],
): Promise<Result> {
  // `read` checks its options.
  return 'include' in Object(given) ? readAndInclude(context, type, given, read, readsIn) : read(given);
}

async function readAndInclude<Options extends AnyInclude, Result extends object>(
  context: SessionContext,
  type: string,
  given: Options,
  read: (options: Omit<Options, 'include'>) => Promise<Result>,
  readsIn: (result: Result) => readonly object[],
): Promise<Result> {
  const { include, ...options } = checkedOptions(given);
  if (include === undefined) return read(options);
  const references = await referencesOf(context.client, type, include);
  const { select, consistency, maxWaitMillis } = options;
  if (select !== undefined && !Array.isArray(select))
    throw invalidRequest('select: expected an array of fields');
  const added = select
    ? (references ?? []).map(({ field }) => field).filter((field) => !select.includes(field))
    : [];
  const result = await read(select ? { ...options, select: [...select, ...added] } : options);
  if (references === undefined)
    throw new AtollError('unknown_type', `include: the region has not described the type ${type}`, {
      retryable: true,
    });
  // They change in place, because a copy of a strong read is none.
  const reads = (readsIn(result) as AnyRead[]).map((one) =>
    Object.assign(one, { included: {} as Record<string, unknown> }),
  );
  // The other type may not be strong.
  const level = {
    ...(consistency && consistency !== 'strong' && { consistency }),
    ...(maxWaitMillis !== undefined && { maxWaitMillis }),
  };

  for (const [target, fields] of Map.groupBy(references, (one) => one.type)) {
    const idOf = ({ value }: AnyRead, field: string) => referencedId(target, field, value?.[field]);
    const ids = new Set(reads.flatMap((one) => fields.flatMap(({ field }) => idOf(one, field) ?? [])));
    const names = fields.every((one) => one.select) ? fields.flatMap((one) => one.select ?? []) : undefined;
    // As with a `select`, this read replaces no earlier one for `follow`: the row itself may be older.
    const found = await readEntities<never>(
      context,
      target,
      [...ids],
      {
        ...level,
        select: names && [...new Set(names)],
      },
      [],
    );
    const byId = new Map<string | undefined, AnyRead>(found.map((one) => [one.id, one]));
    for (const one of reads)
      for (const { field, select } of fields) {
        const other = byId.get(idOf(one, field));
        one.included[field] = other?.value ? { ...other, value: picked(other.value, select) } : null;
        // The entity may only be missing in this region.
        if (other?.syncing)
          for (const source of [one, result]) if ('syncing' in source) source.syncing = true;
      }
  }
  for (const { value } of reads) for (const field of added) delete value?.[field];
  return result;
}

function picked(value: Readonly<Record<string, Json>>, select: Names): object {
  return select
    ? Object.fromEntries(Object.entries(value).filter(([field]) => select.includes(field)))
    : value;
}

/**
 * `undefined` for a value that no entity can have as its id.
 *
 * @throws AtollError `invalid_request` for an array or an object
 */
function referencedId(type: string, field: string, value: Json | undefined): string | undefined {
  if (typeof value === 'object' && value !== null)
    throw invalidRequest(`include: the field ${field} must hold one id, not an array or an object`);
  const id = Number.isSafeInteger(value) ? (value as number).toString() : value;
  return typeof id === 'string' && id !== '' && !isDotSegment(id) && isEntityRef({ type, id })
    ? id
    : undefined;
}

async function referencesOf(
  client: ClientContext,
  type: string,
  include: NonNullable<AnyInclude['include']>,
) {
  const wanted = Object.entries(checkedOptions(include)).filter(([, how]) => how !== undefined);
  const targetIn = (types: readonly EntityTypeDescription[], field: string): string | undefined =>
    types.find(({ name }) => name === type)?.fields[field]?.references;
  const types = await client.types.known((known) =>
    wanted.every(([field]) => targetIn(known, field) !== undefined),
  );
  // The read then fails, and says whether the type is unknown or forbidden.
  if (!types.some(({ name }) => name === type)) return undefined;
  return wanted.map(([field, how]) => {
    const target = targetIn(types, field);
    if (target === undefined)
      throw invalidRequest(`include: ${type}.${field} is not a field with \`references\``);
    if (how !== true && !isPlainObject(how))
      throw invalidRequest(`include: ${field} must be true, or have a select`);
    return {
      field,
      type: target,
      select: how === true ? undefined : checkedOptions(how as Select<Names>, ['select']).select,
    };
  });
}
