import { compareUtf8 } from '../encoding/canonical-json.js';
import { isObject, propertyOf, type Json, type JsonObject } from '../encoding/json.js';
import {
  operationIn,
  setScalar,
  step,
  type Define,
  type DefinePreview,
  type Operation,
  type PolicyDefinition,
  type PolicyDetails,
  type PolicyPreview,
  type Step,
} from './policy-definition.js';
import { excerpt, expected, UnreachableValue } from './unreachable-value.js';

const addsSurvive = 'Adds survive; a removal removes only the adds it has seen';

const isRemove = (op: string): boolean => op === 'remove';

export const collections = {
  'add-wins-set': ({ schema }) => ({ ...setDetails(addsSurvive, schema), needsSession: isRemove }),
  'remove-wins-set': ({ schema }) => setDetails('Removals win over concurrent adds', schema),
  flag: flagDetails,
  'add-wins-map': ({ of }, definitionOf) => mapDetails(definitionOf(of)),
} satisfies Record<string, Define>;

export const collectionPreviews: Record<keyof typeof collections, DefinePreview> = {
  'add-wins-set': setPreview,
  'remove-wins-set': setPreview,
  flag: flagPreview,
  'add-wins-map': ({ of }, previewOf) => mapPreview(previewOf(of)),
};

function setPreview(): PolicyPreview {
  return {
    kind: 'set',
    initial: [],
    operations: {
      add: {
        preview: (present, { element }) =>
          element === undefined ? undefined : withElement(present as readonly Json[], element),
      },
      remove: {
        preview: (present, { element }) => (present as readonly Json[]).filter((other) => other !== element),
        onlyRemoves: () => true,
      },
    },
  };
}

function setDetails(summary: string, valueSchema: Json | undefined): PolicyDetails {
  return {
    summary,
    forms: { add: { label: 'Add', argument: 'element' }, remove: { label: 'Remove', argument: 'element' } },
    valueSchema,
    column: 'jsonb',
    index: { by: 'elements' },
    addsUp: false,
    difference: setSteps,
    touch(value) {
      const [element] = value as readonly Json[];
      return element === undefined ? undefined : { op: 'add', element };
    },
    sample: (element) => [element],
    operationOf(change) {
      const { add, remove } = isObject(change) ? change : {};
      if (add !== undefined) return { op: 'add', element: add };
      return remove === undefined ? undefined : { op: 'remove', element: remove };
    },
  };
}

/** Inserts an element at the position where a read would show it. */
function withElement(elements: readonly Json[], element: Json): readonly Json[] {
  if (elements.includes(element)) return elements;
  const text = JSON.stringify(element);
  const at = elements.findIndex((other) => compareUtf8(JSON.stringify(other), text) > 0);
  return elements.toSpliced(at === -1 ? elements.length : at, 0, element);
}

/**
 * The steps between two sets. Removals come first: a value schema may turn an added element into a removed
 * one.
 */
function setSteps(from: readonly Json[], to: Json): readonly Step[] {
  if (!Array.isArray(to)) throw expected('a JSON array', to);
  const [present, wanted] = [new Set(from), new Set(to as readonly Json[])];
  return [
    ...[...present].filter((one) => !wanted.has(one)).map((element) => step({ op: 'remove', element })),
    ...[...wanted].filter((one) => !present.has(one)).map((element) => step({ op: 'add', element })),
  ];
}

function flagPreview(): PolicyPreview {
  return {
    kind: 'scalar',
    initial: false,
    operations: {
      set: setScalar,
      enable: { preview: () => true },
      disable: { preview: () => false, onlyRemoves: () => true },
    },
  };
}

function flagDetails({ concurrent }: JsonObject): PolicyDetails {
  return {
    summary: 'On or off wins, as declared',
    forms: { enable: { label: 'Switch on' }, disable: { label: 'Switch off' } },
    valueSchema: { type: 'boolean' },
    column: 'boolean',
    index: { by: 'value' },
    addsUp: false,
    needsSession: (op) => op === 'disable' && concurrent === 'enable-wins',
    difference(_from, to) {
      if (typeof to !== 'boolean') throw expected('true or false', to);
      return [step({ op: to ? 'enable' : 'disable' })];
    },
    touch: (value) => (value === true ? { op: 'enable' } : undefined),
    sample: () => true,
    operationOf: (change) => (typeof change === 'string' ? { op: change } : undefined),
  };
}

/** Whether a map omits an entry with this value: a quantity below 1. */
export function isOmittedLine({ isQuantity }: PolicyPreview, value: Json): boolean {
  return isQuantity === true && Number.isInteger(value) && (value as number) < 1;
}

/** True for a map of quantities, and for the maps around one. */
export function hasQuantities({ entry }: PolicyPreview): boolean {
  return entry !== undefined && (entry.isQuantity ?? hasQuantities(entry));
}

/** The value that reads show for a stored value, which has all lines of its maps. */
export function withoutOmittedLines(policy: PolicyPreview, stored: Json): Json {
  const { entry } = policy;
  if (!entry || !hasQuantities(policy) || !isObject(stored)) return stored;
  return Object.fromEntries(
    shownLines(entry, stored).map(([key, value]) => [key, withoutOmittedLines(entry, value)]),
  );
}

function shownLines(entry: PolicyPreview, map: JsonObject): readonly [string, Json][] {
  return Object.entries(map).filter(([, value]) => !isOmittedLine(entry, value));
}

function withoutKey(map: JsonObject, key: Json | undefined): JsonObject {
  return Object.fromEntries(Object.entries(map).filter(([other]) => other !== key));
}

function mapPreview(entry: PolicyPreview): PolicyPreview {
  const onlyRemoves = ({ then }: JsonObject): boolean =>
    isObject(then) && operationIn(entry, then)?.onlyRemoves?.(then) === true;
  return {
    kind: 'map',
    initial: {},
    entry,
    operations: {
      at: {
        preview(present: JsonObject, operation) {
          const { key, then } = operation;
          if (typeof key !== 'string' || !isObject(then)) return undefined;
          const before = propertyOf(present, key);
          const after = operationIn(entry, then)?.preview(before ?? entry.initial, then);
          if (after === undefined) return undefined;
          if (isOmittedLine(entry, after)) return withoutKey(present, key);
          return before === undefined && onlyRemoves(operation) ? present : { ...present, [key]: after };
        },
        onlyRemoves,
      },
      remove: {
        preview: (present: JsonObject, { key }) => withoutKey(present, key),
        onlyRemoves: () => true,
      },
    },
  };
}

function mapDetails(entry: PolicyDefinition): PolicyDetails {
  return {
    summary: addsSurvive,
    forms: { remove: { label: 'Remove' } },
    valueSchema: undefined,
    entry,
    column: 'jsonb',
    index: {},
    addsUp: entry.addsUp,
    needsSession: isRemove,
    difference(present: JsonObject, wanted, stepsOfEntry) {
      if (!isObject(wanted)) throw expected('a JSON object', wanted);
      const from = Object.fromEntries(shownLines(entry, present));
      const to = Object.fromEntries(shownLines(entry, wanted));
      const removed = Object.keys(from).filter((key) => !Object.hasOwn(to, key));
      return [
        ...removed.map((key) => step({ op: 'remove', key })),
        ...atEachKey(to, (value, key) => stepsOfEntry(entry, propertyOf(from, key), value)),
      ];
    },
    touch(present: JsonObject) {
      for (const [key, value] of Object.entries(present)) {
        const then = entry.touch(value);
        if (then) return { op: 'at', key, then };
      }
      return undefined;
    },
    sample: (accepted) => ({ '': entry.sample(accepted) }),
    operationOf(change): Operation | undefined {
      const { at, then: inner = null, remove } = isObject(change) ? change : {};
      if (at === undefined) return remove === undefined ? undefined : { op: 'remove', key: remove };
      const then = entry.operationOf(inner);
      return then && { op: 'at', key: at, then };
    },
  };
}

/**
 * The steps of all entries, as steps of their map.
 *
 * @throws UnreachableValue that names the key
 */
function atEachKey(
  entries: JsonObject,
  stepsOf: (value: Json, key: string) => readonly Step[],
): readonly Step[] {
  return Object.entries(entries).flatMap(([key, value]) => {
    try {
      return stepsOf(value, key).map(({ operation, round }) =>
        step({ op: 'at', key, then: operation }, round),
      );
    } catch (error) {
      if (error instanceof UnreachableValue) error.message = `key ${excerpt(key)}: ${error.message}`;
      throw error;
    }
  });
}
