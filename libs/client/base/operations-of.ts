/**
 * Turns the objects of `create` and `update` into operations, without a schema (ADR 0028). Browsers load this
 * file too.
 */
import type { FieldOperation } from '@atoll/api/types.js';
import { hiddenNames } from '@atoll/core/encoding/exact-json.js';
import type { ServerTime } from '@atoll/schema';
import { invalidRequest } from './errors.js';

/**
 * Stands for the time at which the region executes the write, as `2026-05-01T09:30:00.000Z`. Unlike your own
 * clock, it does not change the write when a request is retried. Only registers accept it.
 */
export function serverTime(): ServerTime {
  // No body of a request can contain a symbol, and the client rejects one inside a value.
  return Symbol.for('atoll.serverTime') as ServerTime;
}

/**
 * The operators in the order in which they apply, each with the name of its argument in the operation. An
 * operator with several arguments has them as an object.
 */
const operators = {
  set: 'value',
  removeKeys: 'key',
  at: '',
  remove: 'element',
  add: 'element',
  increment: 'by',
  spend: 'by',
  refund: 'by',
  raise: 'value',
  lower: 'value',
  advance: 'to',
  confirm: 'reservation',
  cancel: 'reservation',
  reserve: '',
  transfer: '',
  splice: '',
  operations: '',
};

const operatorEntries = Object.entries(operators);

export function isOperatorName(name: string): boolean {
  return Object.hasOwn(operators, name);
}

/** True for an object that came with a request. */
export type IsReceived = (object: object) => boolean;

/**
 * @param estimate what a browser shows for `serverTime()` until the change is saved
 * @throws AtollError `invalid_request` for an object that has no operators or other properties, or that came
 *   with a request
 */
export function operationsOf(
  fields: unknown,
  { estimate, isReceived }: { readonly estimate?: string; readonly isReceived?: IsReceived | undefined } = {},
): readonly FieldOperation[] {
  const set = (value: unknown): object[] => {
    if (value === undefined) return [];
    return [value === serverTime() ? { op: 'serverTime', estimate } : { op: 'set', value }];
  };
  const convert = (field: string, write: unknown): readonly object[] => {
    if (!isPlainObject(write)) return set(write);
    if (isReceived?.(write))
      throw invalidRequest(
        `field "${field}": an object that came with the request is not an operator; build the operator from its checked values, store it with { set: … }, or forward operations on purpose with change()`,
      );
    const given = propertiesOf(write);
    const used = operatorEntries.filter(([op]) => Object.hasOwn(given, op));
    if (used.length === 0 || used.length < Object.keys(given).length)
      throw invalidRequest(
        `field "${field}": expected operators (${Object.keys(operators).join(', ')}); write an object as { set: … }`,
      );
    return used.flatMap(([op, name]) => {
      const argument = given[op];
      const isList = name === 'element' || name === 'key' || op === 'operations';
      if (argument === undefined && (isList || op === 'at')) return [];
      if (op === 'set') return set(argument);
      if (op === 'at')
        return sortedEntries(argument).flatMap(([key, inner]) =>
          convert(field, inner).map((then) => ({ op, key, then })),
        );
      return (isList ? [argument].flat() : [argument]).map((one) => {
        if (name) return { op: name === 'key' ? 'remove' : op, [name]: one };
        const operation = { op, ...propertiesOf(one as object) };
        // In `{ splice: body.edit }`, the sender must not choose another operator.
        if (operation.op !== op && op !== 'operations')
          throw invalidRequest(`field "${field}": ${op} has no argument "op"; leave it out`);
        return operation;
      });
    });
  };
  const operations: FieldOperation[] = [];
  // `convert` returns new objects.
  for (const [field, write] of sortedEntries(fields))
    for (const operation of convert(field, write))
      operations.push(Object.assign(operation, { field }) as FieldOperation);
  return operations;
}

/** The operation at the end of a chain of `at`, and the keys that lead to it. */
export function innermostOf(operation: object): {
  readonly inner: Readonly<Record<string, unknown>>;
  readonly keys: readonly unknown[];
} {
  const keys: unknown[] = [];
  let inner = operation as Readonly<Record<string, unknown>>;
  // The limit ends a circular operation, which is rejected when it is sent.
  for (; inner['op'] === 'at' && isPlainObject(inner['then']) && keys.length < 100; inner = inner['then'])
    keys.push(inner['key']);
  return { inner, keys };
}

/** A retried request must send the same operations, also if the properties of its body have another order. */
function sortedEntries(object: unknown): readonly (readonly [string, unknown])[] {
  if (!isPlainObject(object)) throw invalidRequest(`expected an object, got ${JSON.stringify(object)}`);
  const entries = Object.entries(propertiesOf(object));
  return entries.length > 1 ? entries.sort(([a], [b]) => (a < b ? -1 : 1)) : entries;
}

/** A copy with all properties that the type of the object shows: also the getters of its class. */
export function propertiesOf<T extends object>(object: T): T {
  const hidden = hiddenNames(Object(object) as T);
  if (hidden.length === 0) return { ...object };
  return { ...object, ...Object.fromEntries(hidden.map((name) => [name, object[name as keyof T]])) };
}

/**
 * True for an object literal or the instance of a class. False for an array, a date, a `Map` or a promise.
 */
export function isPlainObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return Object.prototype.toString.call(value) === '[object Object]';
}
