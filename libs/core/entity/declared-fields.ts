/**
 * Translates between the field keys of events and states, and the names that clients use. A release shows
 * only the fields that it declares. Other keys are still stored, merged and replicated, so a rollback loses
 * nothing (PROTOCOL §12).
 */
import { fieldKeyOf, nameInKey, policyOf } from '../crdt/field-key.js';
import type { ReadContext } from '../crdt/policy.js';
import type { Json, JsonObject } from '../encoding/json.js';
import type { FieldKey, Place } from '../events/event.js';
import { withoutOmittedLines } from '../policies/collections.js';
import { definitionOf } from '../policies/definition-of.js';
import type { EntityState } from './entity-state.js';
import type { EntityType, Field } from './entity-type.js';

export interface DeclaredField extends Field {
  readonly name: string;
  readonly fieldKey: FieldKey;
}

/** An item for clients: it has the name of its field, or `*`, in place of the key. */
export type Named<Item> = Omit<Item, 'fieldKey'> & { readonly field: string };

interface Translation {
  readonly all: readonly DeclaredField[];
  readonly byName: ReadonlyMap<string, DeclaredField>;
  readonly byKey: ReadonlyMap<string, DeclaredField>;
}

const translations = new WeakMap<EntityType['fields'], Translation>();

function translationOf({ fields }: Pick<EntityType, 'fields'>): Translation {
  let translation = translations.get(fields);
  if (!translation) {
    const all = [...fields].map(([name, field]) => ({
      ...field,
      name,
      fieldKey: fieldKeyOf(name, field.policy),
    }));
    translation = {
      all,
      byName: new Map(all.map((field) => [field.name, field])),
      byKey: new Map(all.map((field) => [field.fieldKey, field])),
    };
    translations.set(fields, translation);
  }
  return translation;
}

/** @param names default: all. Those that the type does not declare are ignored */
export function declaredFields(
  type: Pick<EntityType, 'fields'>,
  names?: readonly string[],
): readonly DeclaredField[] {
  const { all, byName } = translationOf(type);
  return names ? names.flatMap((name) => byName.get(name) ?? []) : all;
}

export function declaredField(type: Pick<EntityType, 'fields'>, name: string): DeclaredField | undefined {
  return translationOf(type).byName.get(name);
}

/**
 * @param field of an operation: the name of a declared field, or a key, which only the commands of a region
 *   itself can have
 */
export function fieldOfOperation(type: EntityType, field: string): DeclaredField | undefined {
  const { byName, byKey } = translationOf(type);
  const declared = byName.get(field) ?? byKey.get(field);
  const fieldKey = declared ? undefined : type.undeclaredKeys?.find((key) => key === field);
  return fieldKey ? undeclaredField(fieldKey) : declared;
}

export function undeclaredField(fieldKey: FieldKey): DeclaredField {
  return { name: nameInKey(fieldKey), fieldKey, policy: policyOf(fieldKey) };
}

/** The name under which clients see a key; `undefined` if they do not. `*` stays as it is. */
export function declaredName(
  type: Pick<EntityType, 'fields'>,
  fieldKey: Place['fieldKey'],
): string | undefined {
  return fieldKey === '*' ? fieldKey : translationOf(type).byKey.get(fieldKey)?.name;
}

/** The opposite of `declaredName`. */
export function declaredKey(type: Pick<EntityType, 'fields'>, name: string): Place['fieldKey'] | undefined {
  return name === '*' ? name : declaredField(type, name)?.fieldKey;
}

/** Changes, places or conflicts as clients see them: only those of declared fields, and with names. */
export function named<Item extends Pick<Place, 'fieldKey'>>(
  type: Pick<EntityType, 'fields'>,
  items: readonly Item[],
): Named<Item>[] {
  return items.flatMap(({ fieldKey, ...rest }) => {
    const field = declaredName(type, fieldKey);
    return field === undefined ? [] : { field, ...rest };
  });
}

/** The keys at which clients see conflicts: `*`, and those of the declared fields. */
export function declaredPlaces(type: EntityType): readonly Place['fieldKey'][] {
  return ['*', ...declaredFields(type).map(({ fieldKey }) => fieldKey)];
}

/** The keys that the release declares, and those that only the catalog has. */
export function knownKeys(type: EntityType): readonly FieldKey[] {
  return [...declaredFields(type).map(({ fieldKey }) => fieldKey), ...(type.undeclaredKeys ?? [])];
}

/** The text of the error `unknown_field`. */
export function unknownField({ name: type, fields }: EntityType, name: string): string {
  return `${type} has no field '${name}' in the release of this region. Its fields are ${[...fields.keys()].join(', ')}.`;
}

/**
 * The entity's value: its declared fields by name. A field without a value shows its default.
 *
 * @param context the reading region, for responses to clients. Without it, the value is the same in all
 *   regions with this release.
 * @param fields default: all
 * @returns `undefined` if the entity does not exist
 */
export function entityValue(
  type: EntityType,
  state: EntityState,
  context?: ReadContext,
  fields: Iterable<DeclaredField> = translationOf(type).byName.values(),
): JsonObject | undefined {
  if (!state.exists) return undefined;
  const reader = readerOf(type, context);
  const shown: [string, Json][] = [];
  for (const { name, fieldKey, policy, fallback } of fields) {
    const value = shownValue(policy, state.fields.get(fieldKey) ?? policy.initial(), reader);
    shown.push([name, value === null && fallback !== undefined ? fallback : value]);
  }
  return Object.fromEntries(shown);
}

/**
 * The written keys with what reads show, for a process that may run another release. It translates them with
 * `valueByName`.
 */
export function valueByKey(
  type: EntityType,
  state: EntityState,
  context: ReadContext,
): JsonObject | undefined {
  if (!state.exists) return undefined;
  const reader = readerOf(type, context);
  return Object.fromEntries(
    [...state.fields].map(([fieldKey, field]) => [fieldKey, shownValue(policyOf(fieldKey), field, reader)]),
  );
}

/** Computes the same value as `entityValue`, from the result of `valueByKey`. */
export function valueByName(type: EntityType, byKey: JsonObject, context: ReadContext): JsonObject {
  const reader = readerOf(type, context);
  return Object.fromEntries(
    declaredFields(type).map(({ name, fieldKey, policy, fallback = null }) => [
      name,
      valueOfKey(byKey, { fieldKey, policy }) ?? shownValue(policy, policy.initial(), reader) ?? fallback,
    ]),
  );
}

/** What reads show for a field in a value by keys, which is the same under every release. */
export function valueOfKey(
  byKey: JsonObject,
  { fieldKey, policy }: Pick<DeclaredField, 'fieldKey' | 'policy'>,
): Json {
  return withoutOmittedLines(definitionOf(policy.description), byKey[fieldKey] ?? null);
}

function readerOf({ consistency }: EntityType, context: ReadContext | undefined): ReadContext | undefined {
  return context && consistency === 'strong' ? { ...context, isStrong: true } : context;
}

function shownValue(policy: Field['policy'], field: unknown, reader: ReadContext | undefined): Json {
  return reader && policy.localValue ? policy.localValue(field, reader) : policy.value(field);
}

/** The value that reads show for a field without changes: its default, or the first value of its policy. */
export function unwrittenValue({ policy, fallback = null }: Field): Json {
  return policy.value(policy.initial()) ?? fallback;
}
