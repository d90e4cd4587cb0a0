/**
 * The catalog of a database has the options and the field keys of each entity type (PROTOCOL §12). A process
 * adds what it declares when it starts, and what an event writes before that event is applied. So all
 * processes of a region apply a type by the same options. The options of a written type never change: regions
 * that merged the same events by different options would diverge.
 */
import { isDeclarableName, findPolicy, nameInKey } from '../crdt/field-key.js';
import type { Event, FieldKey, TypeOptions } from '../events/event.js';
import { defaultOptions, differingOption, optionsOf } from '../events/type-options.js';
import { declaredField, declaredFields, declaredName } from './declared-fields.js';
import type { EntityType, EntityTypes } from './entity-type.js';

export interface CatalogEntry {
  readonly type: string;
  /**
   * The options that the last starting process declared, until the type is written. Then they never change.
   */
  readonly options: TypeOptions;
  /** The keys that any process of this region has ever declared. */
  readonly declared: readonly FieldKey[];
  /** The keys of the events that are applied, or pending. Absent until the first one. */
  readonly written?: readonly FieldKey[];
}

/** The entries by the name of their type. */
export type Catalog = ReadonlyMap<string, CatalogEntry>;

/** The options and keys that an event adds to the catalog. */
export interface CatalogWrite {
  readonly type: string;
  readonly options: TypeOptions;
  readonly fieldKeys: readonly FieldKey[];
}

/**
 * Most types, and most keys of a type, that no process of the region has declared. They bound what a faulty
 * region can add for ever (INV-15).
 */
export const undeclaredTypesMax = 1_000;
export const undeclaredKeysMax = 1_000;

type CatalogedEvent = Pick<Event, 'entity' | 'options' | 'changes'>;

export function catalogWriteOf({ entity, options = defaultOptions, changes }: CatalogedEvent): CatalogWrite {
  return { type: entity.type, options, fieldKeys: changes.map(({ fieldKey }) => fieldKey) };
}

/**
 * `listed`: it can be applied. `unlisted`: after it is added to the catalog. Otherwise the reason of its
 * quarantine.
 */
export type CatalogCheck =
  'listed' | 'unlisted' | 'unreadable' | 'unknown_policy' | 'other_options' | 'catalog_full';

/** @param type as this process knows it, if it does */
export function checkCatalog(
  catalog: Catalog,
  type: TypeOptions | undefined,
  event: CatalogedEvent,
): CatalogCheck {
  const { entity, options = defaultOptions, changes } = event;
  const entry = catalog.get(entity.type);
  if ((type && differingOption(type, options)) || (entry && differingOption(entry.options, options)))
    return 'other_options';
  // Check the policies of listed keys too, because a later release may have listed them.
  if (!changes.every(({ fieldKey }) => findPolicy(fieldKey))) return 'unknown_policy';
  const written = entry?.written;
  if (written && changes.every(({ fieldKey }) => written.includes(fieldKey))) return 'listed';
  if (!isDeclarableName(entity.type)) return 'unreadable';
  if (
    !entry &&
    [...catalog.values()].filter(({ declared }) => declared.length === 0).length >= undeclaredTypesMax
  )
    return 'catalog_full';
  const undeclared = (keys: readonly FieldKey[] = []): number =>
    keys.filter((key) => entry?.declared.includes(key) !== true).length;
  const after = undeclared(withWritten(entry, catalogWriteOf(event)).written);
  return after > Math.max(undeclaredKeysMax, undeclared(written)) ? 'catalog_full' : 'unlisted';
}

/** Adds the keys that an event writes. The entry stays as it is if it has other options. */
export function withWritten(entry: CatalogEntry | undefined, write: CatalogWrite): CatalogEntry {
  const { type, options, fieldKeys } = write;
  if (entry && differingOption(entry.options, options)) return entry;
  return { type, options, declared: entry?.declared ?? [], written: union(entry?.written, fieldKeys) };
}

/** Adds the declaration of a type. Call it only if `findIncompatibilities` has found none. */
export function withDeclared(entry: CatalogEntry | undefined, type: EntityType): CatalogEntry {
  const keys = declaredFields(type).map(({ fieldKey }) => fieldKey);
  return { ...entry, type: type.name, options: optionsOf(type), declared: union(entry?.declared, keys) };
}

/**
 * An entry that a bootstrap has copied, with the keys that this region has declared. Otherwise its own
 * release could fail to start.
 */
export function withOwnDeclared(copied: CatalogEntry | undefined, own: CatalogEntry): CatalogEntry {
  const declared = union(copied?.declared, own.declared);
  return copied?.written ? { ...copied, declared } : { type: own.type, options: own.options, declared };
}

function union(a: readonly FieldKey[] = [], b: readonly FieldKey[]): readonly FieldKey[] {
  return [...new Set([...a, ...b])].sort();
}

/**
 * Why a process cannot start with these types: one was written with other options, or a field only with
 * another policy. A key that was declared here before always passes. Otherwise a rollback could fail to
 * start.
 */
export function findIncompatibilities(catalog: Catalog, types: EntityTypes): readonly string[] {
  return [...types.values()].flatMap((type) => {
    const entry = catalog.get(type.name);
    if (!entry?.written) return [];
    const { declared, written } = entry;
    const option = differingOption(entry.options, type);
    if (option) {
      const [was, is] = [entry.options, type].map((one) => JSON.stringify(one[option] ?? null));
      const remedy = option === 'consistency' ? 'move it with atoll type move' : 'declare a new type';
      return `${type.name}: ${option} was ${was} and is ${is}; keep it as it was, and ${remedy}`;
    }
    return declaredFields(type).flatMap(({ name, fieldKey }) => {
      const other = written.find((key) => nameInKey(key) === name);
      if (!other || written.includes(fieldKey) || declared.includes(fieldKey)) return [];
      return `${type.name}.${name} was ${policyInWords(other)} and is ${policyInWords(fieldKey)}; keep it as it was, and declare a new field`;
    });
  });
}

/**
 * The declared fields that were also written under another policy. Clients of this release do not see those
 * writes.
 */
export function findHiddenWrites(
  type: EntityType,
): readonly { field: string; declared: string; written: string }[] {
  return (type.undeclaredKeys ?? []).flatMap((key) => {
    const field = nameInKey(key);
    const declared = declaredField(type, field)?.fieldKey;
    return declared ? { field, declared: policyInWords(declared), written: policyInWords(key) } : [];
  });
}

/** Describes a policy for messages, such as `add-wins-map of counter` or `bounded-counter (0,10)`. */
function policyInWords(fieldKey: FieldKey): string {
  const code = fieldKey.slice(fieldKey.indexOf(':') + 1);
  const name = findPolicy(fieldKey)?.name;
  if (name === undefined) return code;
  const options = /\((.*)\)$/.exec(code)?.[1];
  if (options === undefined) return name;
  return code.startsWith('map(') ? `${name} of ${policyInWords(`entry:${options}`)}` : `${name} (${options})`;
}

/**
 * A type with what only the catalog has.
 *
 * @param declared absent: the release does not declare it
 */
export function withCatalog(declared: EntityType | undefined, entry: CatalogEntry): EntityType {
  const type = declared ?? { ...entry.options, name: entry.type, schemaVersion: 0, fields: new Map() };
  // After a downgrade, the catalog can have a policy that this release does not know.
  const undeclaredKeys = entry.written?.filter((key) => !declaredName(type, key) && findPolicy(key)) ?? [];
  return undeclaredKeys.length > 0 ? { ...type, undeclaredKeys } : type;
}
