import { canonicalText } from '@atoll/core/encoding/canonical-json.js';
import type { Json, JsonObject } from '@atoll/core/encoding/json.js';
import { messageOf } from '@atoll/core/errors.js';
import type { ValueSchema } from '@atoll/core/crdt/policy.js';
import { changedPartsMax, findFallback } from './find-fallback.js';
import { hasHiddenRules } from './hidden-rules.js';
import { listTransforms } from './list-transforms.js';
import { SchemaError } from './schema-error.js';
import { examplesWith, jsonExamples } from '@atoll/core/policies/example-values.js';
import type { StandardIssue, StandardSchema } from './standard-schema.js';

/** Types that no client can send. */
const notJson: readonly unknown[] = [new Date(0), 1n, new Map(), new Set()];

type Checked = ReturnType<ValueSchema['check']>;

/**
 * Adapts a Standard Schema to the interface of `@atoll/core`: synchronous, with JSON values and JSON
 * pointers.
 *
 * The stored value is the value schema's output, for example a trimmed string. Clients may send back what
 * they have read, so the value schema must accept its output without changing it again. A value is invalid if
 * a fallback would replace a part of it.
 *
 * @throws SchemaError if the value is not a Standard Schema, validates asynchronously, or accepts no value
 *   that can be stored
 */
export function toValueSchema(schema: StandardSchema): ValueSchema {
  const standard = readStandard(schema);
  assertUsable(standard);
  return {
    description: describe(standard),
    hasHiddenRules: () => hasHiddenRules(standard),
    transforms: () =>
      listTransforms(schema)?.map(({ path, apply }) => ({
        path,
        apply: (value) => tryTransform(apply, value),
      })),
    jsonSchemas: () => ({
      input: withoutRemarks(jsonSchemaOf(standard, 'input')),
      output: withoutRemarks(jsonSchemaOf(standard, 'output')),
    }),
    check: (value) => checkWithoutFallbacks(standard, value),
  };
}

type Standard = StandardSchema['~standard'];

function readStandard(schema: unknown): Standard {
  const standard = isRecord(schema) ? schema['~standard'] : undefined;
  if (isRecord(standard) && standard.version === 1 && typeof standard.validate === 'function') {
    const { version, vendor, jsonSchema } = standard as unknown as Standard;
    const validate = (value: unknown) => validateWithoutThrowing(schema as StandardSchema, value);
    return { version, vendor, validate, ...(jsonSchema && { jsonSchema }) };
  }
  throw new SchemaError(
    'invalid_value_schema',
    'a value schema must be a Standard Schema, for example z.string() of zod 4',
  );
}

/** A refinement such as `new URL(text)` throws for a bad value. That is a rejection of the value. */
function validateWithoutThrowing(schema: StandardSchema, value: unknown): ReturnType<Standard['validate']> {
  let result: ReturnType<Standard['validate']> | undefined;
  try {
    result = schema['~standard'].validate(value);
    // zod also returns a promise after an exception. Its `safeParse` shows that exception.
    if (isThenable(result)) (schema as { safeParse?(value: unknown): unknown }).safeParse?.(value);
    return result;
  } catch (error) {
    const reason = messageOf(error);
    if (result && reason.includes('during synchronous parse')) return result;
    const message = `a refinement or transform has thrown for this value: ${reason.slice(0, 200).toWellFormed()}`;
    const issue = { message, code: 'custom' };
    return { issues: [issue] };
  }
}

function asynchronous(): SchemaError {
  return new SchemaError(
    'invalid_value_schema',
    'the value schema validates asynchronously; a merge policy decides without waiting, so only synchronous checks can be used',
  );
}

function checkWithoutFallbacks(standard: Standard, value: Json): Checked {
  const checked = check(standard, value);
  if (checked.kind === 'invalid' || sameJson(checked.value, value)) return checked;
  const found = findFallback((probe) => tryExample(standard, probe), value, checked.value);
  if (found === undefined) return checked;
  if (found.kind === 'too-many')
    return rejectionOfInput(
      `The value schema replaces more than ${changedPartsMax} parts of this value. Send them as it stores them.`,
    );
  const path = pointer(found.path);
  if (found.kind === 'dropped')
    return rejectionOfInput(
      'The value schema of this release would drop a property here, and also changes the length of its array. Send only the items that it keeps, or deploy the release that has the property.',
      path,
    );
  const message =
    'The value schema of this release would replace this value with a fallback. Send a value that it keeps, or deploy the release that accepts this one.';
  return { kind: 'invalid', path, message };
}

function check(standard: Standard, value: Json): Checked {
  const result = standard.validate(value);
  if (isThenable(result)) throw asynchronous();
  if (result.issues !== undefined) return invalid(result.issues);
  const json = toJson(result.value);
  if (json === undefined) return rejection("the value schema's output for this value is not JSON");
  if (sameJson(json, value) || keeps(standard, json)) return { kind: 'valid', value: json };
  return rejectionOfInput('the value schema does not accept its own output for this value unchanged');
}

/**
 * Tries examples, so that a value schema with which every write would fail is rejected here.
 * `z.coerce.date()` accepts a string and makes a Date of it, which is not JSON.
 */
function assertUsable(standard: Standard): void {
  const schema = jsonSchemaOf(standard, 'input');
  const tried = jsonExamples(schema).map((value) => ({
    value: value as Json,
    ...tryExample(standard, value),
  }));
  const accepted = tried.filter(({ isAccepted }) => isAccepted);
  if (accepted.length === 0 && tried.some(({ isPromise }) => isPromise)) throw asynchronous();
  const checked = accepted.map(({ value }) => check(standard, value));
  if (checked.some(({ kind }) => kind === 'valid')) return;
  const [rejected] = checked;
  const needsOther = examplesWith(schema, notJson).some((value) => tryExample(standard, value).isAccepted);
  if (rejected === undefined && !needsOther) return;
  const reason =
    rejected?.kind === 'invalid'
      ? rejected.message
      : 'the value schema accepts only values that are not JSON';
  throw new SchemaError(
    'invalid_value_schema',
    `no write would succeed: ${reason}. Declare the stored form, for example z.iso.datetime() for a date`,
  );
}

function tryExample(
  standard: Standard,
  value: unknown,
): {
  readonly isAccepted: boolean;
  readonly isPromise: boolean;
  readonly output?: Json | undefined;
  readonly issuePaths?: readonly string[];
} {
  const result = standard.validate(value);
  if (isThenable(result)) return { isPromise: true, isAccepted: false };
  if (result.issues === undefined)
    return { isPromise: false, isAccepted: true, output: toJson(result.value) };
  return {
    isPromise: false,
    isAccepted: false,
    issuePaths: result.issues.map(({ path = [] }) => pointer(path)),
  };
}

function tryTransform(apply: (value: unknown) => unknown, value: Json): Json | undefined {
  try {
    const output = apply(value);
    return isThenable(output) ? undefined : toJson(output);
  } catch {
    return undefined;
  }
}

/**
 * The JSON Schema of the values that clients send, or of those that are stored; `{}` where the library cannot
 * express it.
 */
function jsonSchemaOf(standard: Standard, side: 'input' | 'output'): Json {
  try {
    // An option of zod, without which one part that it cannot express would hide the others.
    const libraryOptions = { unrepresentable: 'any' };
    return toJson(standard.jsonSchema?.[side]?.({ target: 'draft-2020-12', libraryOptions })) ?? {};
  } catch {
    return {};
  }
}

function rejection(message: string): Checked {
  return { kind: 'invalid', path: '', message };
}

function rejectionOfInput(message: string, path = ''): Checked {
  return { kind: 'invalid', path, message, isRestorable: true };
}

function keeps(standard: Standard, made: Json): boolean {
  const again = standard.validate(made);
  if (isThenable(again)) throw asynchronous();
  const json = again.issues === undefined ? toJson(again.value) : undefined;
  return json !== undefined && sameJson(json, made);
}

function sameJson(a: Json, b: Json): boolean {
  return a === b || canonicalText(a) === canonicalText(b);
}

function invalid(issues: readonly StandardIssue[]): Checked {
  const [first] = issues;
  return {
    kind: 'invalid',
    path: pointer(first?.path ?? []),
    message: first?.message ?? 'the value is not valid',
    ...(first && issues.every(isOfRefinement) && { isRestorable: true }),
  };
}

/**
 * Standard Schema has no kinds of issues. These are the names for a user's own condition in zod, arktype and
 * valibot.
 */
function isOfRefinement(issue: StandardIssue): boolean {
  const { code, type } = issue as { readonly code?: unknown; readonly type?: unknown };
  return ['custom', 'predicate', 'check', 'partial_check', 'raw_check'].includes(String(code ?? type));
}

/** RFC 6901. */
function pointer(path: NonNullable<StandardIssue['path']>): string {
  return path
    .map((step) => String(typeof step === 'object' ? step.key : step))
    .map((key) => `/${key.replaceAll('~', '~0').replaceAll('/', '~1')}`)
    .join('');
}

/**
 * Describes a value schema for users and tools. Code within a value schema (refinements, transforms) is not
 * included.
 */
function describe(standard: Standard): Json {
  try {
    const json = toJson(standard.jsonSchema?.input({ target: 'draft-2020-12' }));
    if (json !== undefined) return withoutRemarks(json);
  } catch {
    // Not expressible as JSON Schema.
  }
  return { vendor: standard.vendor };
}

/** JSON Schema keywords without effect on validation. */
const remarks: ReadonlySet<string> = new Set([
  ...['$schema', '$id', '$comment', 'id', 'title', 'description', 'examples', 'example'],
  ...['deprecated', 'readOnly', 'writeOnly'],
]);
/** JSON Schema keywords whose values are schemas by name, and those whose values are plain data. */
const named: ReadonlySet<string> = new Set([
  'properties',
  'patternProperties',
  'dependentSchemas',
  '$defs',
  'definitions',
]);
const values: ReadonlySet<string> = new Set(['const', 'enum', 'default']);

function withoutRemarks(schema: Json): Json {
  if (Array.isArray(schema)) return (schema as readonly Json[]).map(withoutRemarks);
  if (typeof schema !== 'object' || schema === null) return schema;
  const kept: [string, Json][] = [];
  for (const [key, inner] of Object.entries(schema as JsonObject)) {
    if (remarks.has(key)) continue;
    if (values.has(key)) kept.push([key, inner]);
    else if (named.has(key)) kept.push([key, eachWithoutRemarks(inner)]);
    else kept.push([key, withoutRemarks(inner)]);
  }
  return Object.fromEntries(kept);
}

function eachWithoutRemarks(schemas: Json): Json {
  if (typeof schemas !== 'object' || schemas === null) return schemas;
  return Object.fromEntries(
    Object.entries(schemas).map(([name, schema]) => [name, withoutRemarks(schema as Json)]),
  );
}

/**
 * Converts a value to JSON and omits keys with the value `undefined`. Returns `undefined` if it is not JSON.
 */
export function toJson(value: unknown): Json | undefined {
  if (value === null || typeof value === 'string' || typeof value === 'boolean') return value;
  if (typeof value === 'number') return Number.isFinite(value) ? value : undefined;
  if (Array.isArray(value)) {
    const items = value.map(toJson);
    return items.includes(undefined) ? undefined : (items as Json[]);
  }
  return isRecord(value) ? recordToJson(value) : undefined;
}

function recordToJson(value: Readonly<Record<string, unknown>>): JsonObject | undefined {
  // Plain objects only, also those of another realm, which has its own Object.prototype.
  const prototype: unknown = Object.getPrototypeOf(value);
  if (prototype !== null && Object.getPrototypeOf(prototype) !== null) return undefined;
  const entries: [string, Json][] = [];
  for (const [key, inner] of Object.entries(value)) {
    if (inner === undefined) continue;
    const json = toJson(inner);
    if (json === undefined) return undefined;
    entries.push([key, json]);
  }
  return Object.fromEntries(entries);
}

function isRecord(value: unknown): value is Readonly<Record<string, unknown>> {
  // Schemas can also be functions with properties (arktype).
  return (typeof value === 'object' || typeof value === 'function') && value !== null;
}

export function isThenable(value: unknown): value is Promise<unknown> {
  const thenable = isRecord(value) && typeof value.then === 'function';
  // Prevents an unhandled rejection, because the promise is not awaited.
  if (thenable) (value as unknown as Promise<unknown>).then(undefined, () => undefined);
  return thenable;
}
