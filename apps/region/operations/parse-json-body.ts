import { OperatingError, type ErrorCode, type FieldError } from '@atoll/core/errors.js';
import { isWellFormed } from '@atoll/core/encoding/text-limits.js';
import type { Json } from '@atoll/core/encoding/json.js';
import { isExact, lossyNumbers, safeDigits } from '@atoll/core/encoding/lossy-numbers.js';
import { parseJson } from '@atoll/core/encoding/parse-json.js';
import { jsonDepthMax, jsonPropertiesMax, jsonValuesMax, operationsMax } from '@atoll/api/limits.js';

/** Field errors in one response. */
const fieldErrorsMax = 20;

/** How many more values the JSON texts of one request may contain together. */
export interface ValueBudget {
  left: number;
}

export interface TextLimits {
  /** Lower than the limit if the text is part of a larger body. */
  readonly depthMax?: number;
  /** Shared by all JSON texts of the request. */
  readonly budget?: ValueBudget;
}

/**
 * Parses the JSON of a client, more strictly than `JSON.parse`.
 *
 * Nesting depth and number of values are checked first, on the raw bytes: the code that follows is recursive,
 * and takes up to a hundred times as long as this check, during which no other request is served. Values that
 * Postgres or another JSON reader would change are rejected with their path: U+0000, lone surrogates,
 * integers beyond ±(2^53−1), numbers with digits that a double cannot keep, duplicate keys, and the key
 * `__proto__`.
 *
 * @throws OperatingError invalid_request, too_deep, too_large, invalid_value, out_of_range
 */
export function parseJsonBody(
  bytes: Uint8Array,
  { depthMax = jsonDepthMax, budget = { left: jsonValuesMax } }: TextLimits = {},
): Json {
  const { depth, values, topValues, keys, widest, hasExponent, hasLongNumber } = scan(
    bytes,
    depthMax,
    budget.left,
  );
  if (depth > depthMax)
    throw new OperatingError('too_deep', `JSON must not nest more than ${jsonDepthMax} levels deep.`);
  if (values > budget.left)
    throw new OperatingError(
      'too_large',
      `The JSON of a request must not contain more than ${jsonValuesMax} values: array elements and object properties, at all levels.`,
    );
  if (topValues >= operationsMax)
    throw new OperatingError(
      'too_large',
      `The JSON of a request must not have more than ${operationsMax} properties at its top level.`,
    );
  if (widest > jsonPropertiesMax)
    throw new OperatingError(
      'too_large',
      `A JSON object must not have more than ${jsonPropertiesMax} properties. Use a list, or divide it among several entities.`,
    );
  budget.left -= values;
  const text = decode(bytes);
  const value = parse(text);
  const walk: Walk = { errors: [], steps: [], keys: 0, hasZero: false };
  inspect(value, walk);
  if (hasLongNumber || (walk.hasZero && hasExponent)) reportLossyNumbers(text, walk);
  if (walk.errors.length > 0) throw fieldsError(walk.errors);
  if (walk.keys !== keys)
    throw new OperatingError('invalid_request', 'The JSON repeats a key within one object.');
  return value;
}

const [quote, backslash, colon, comma] = [0x22, 0x5c, 0x3a, 0x2c];
const [openBrace, closeBrace, openBracket, closeBracket] = [0x7b, 0x7d, 0x5b, 0x5d];
const [zero, nine, lowerE, upperE] = [0x30, 0x39, 0x65, 0x45];

interface Scanned {
  readonly depth: number;
  /**
   * Commas and opening brackets outside strings. There are at most this many values besides the whole text.
   */
  readonly values: number;
  /** Commas at the top level. Only the fields of a patch are many, and no more than operations. */
  readonly topValues: number;
  /** Colons outside strings. */
  readonly keys: number;
  /** The most keys of one object. */
  readonly widest: number;
  /** True if a number has an exponent. */
  readonly hasExponent: boolean;
  /** True if a number has more digits than every double keeps. */
  readonly hasLongNumber: boolean;
}

/** Reads the structure of JSON text. Stops when a limit is exceeded. */
function scan(bytes: Uint8Array, depthMax: number, valuesMax: number): Scanned {
  let depth = 0;
  let deepest = 0;
  let values = 0;
  let topValues = 0;
  let keys = 0;
  const keysByDepth = [0];
  let widest = 0;
  let hasExponent = false;
  let digits = 0;
  let hasLongNumber = false;
  for (let at = 0; at < bytes.length && values <= valuesMax && depth >= 0; at += 1) {
    const byte = bytes[at];
    if (byte === quote) at = endOfString(bytes, at);
    else if (byte === comma) {
      values += 1;
      digits = 0;
      if (depth === 1) topValues += 1;
    } else if (byte === colon) {
      keys += 1;
      widest = Math.max(widest, (keysByDepth[depth] = (keysByDepth[depth] ?? 0) + 1));
      digits = 0;
    } else if (byte === openBrace || byte === openBracket) {
      depth += 1;
      keysByDepth[depth] = 0;
      digits = 0;
      values += 1;
      if (depth > deepest) deepest = depth;
      if (deepest > depthMax) break;
    } else if (byte === closeBrace || byte === closeBracket) depth -= 1;
    else if (byte === lowerE || byte === upperE) hasExponent ||= isDigit(bytes[at - 1]);
    else if (isDigit(byte)) {
      digits += 1;
      if (digits > safeDigits) hasLongNumber = true;
    }
  }
  return { depth: deepest, values, topValues, keys, widest, hasExponent, hasLongNumber };
}

function isDigit(byte = 0): boolean {
  return byte >= zero && byte <= nine;
}

/**
 * The number of bytes of a string that are read one by one before `indexOf` is called, because the call takes
 * longer.
 */
const shortStringBytes = 32;

/** Index of the closing quote of the string that starts at `open`, or the length of the text. */
function endOfString(bytes: Uint8Array, open: number): number {
  for (let at = open + 1; at < bytes.length; at += 1) {
    for (const shortEnd = at + shortStringBytes; at < shortEnd; at += 1) {
      if (bytes[at] === backslash) at += 1;
      else if (bytes[at] === quote) return at;
    }
    at = bytes.indexOf(quote, at);
    if (at < 0) break;
    let slashes = 0;
    while (bytes[at - 1 - slashes] === backslash) slashes += 1;
    if (slashes % 2 === 0) return at;
  }
  return bytes.length;
}

const utf8 = new TextDecoder('utf-8', { fatal: true });

function decode(bytes: Uint8Array): string {
  try {
    return utf8.decode(bytes);
  } catch {
    throw new OperatingError('invalid_request', 'The body is not valid UTF-8.');
  }
}

function parse(text: string): Json {
  try {
    return parseJson(text) as Json;
  } catch (error) {
    const reason = error instanceof Error ? error.message.split('\n')[0] : '';
    throw new OperatingError('invalid_request', `The body is not JSON: ${reason}`);
  }
}

interface Walk {
  readonly errors: FieldError[];
  /** Path of the current value. */
  readonly steps: (string | number)[];
  keys: number;
  /** True if any number in the body parsed to zero. */
  hasZero: boolean;
}

function inspect(value: Json, walk: Walk): void {
  if (typeof value === 'string') {
    if (!isWellFormed(value)) report(walk, 'invalid_value', badText);
  } else if (typeof value === 'number') {
    if (value === 0) walk.hasZero = true;
    else if (!isExact(value)) report(walk, 'out_of_range', largeNumber);
  } else if (typeof value === 'object' && value !== null) {
    const { steps } = walk;
    const last = steps.push(0) - 1;
    if (Array.isArray(value)) {
      const items = value as readonly Json[];
      for (let index = 0; index < items.length; index += 1) {
        steps[last] = index;
        inspect(items[index]!, walk);
      }
    } else inspectObject(value as Readonly<Record<string, Json>>, walk, last);
    steps.pop();
  }
}

function inspectObject(value: Readonly<Record<string, Json>>, walk: Walk, last: number): void {
  for (const key of Object.keys(value)) {
    walk.keys += 1;
    walk.steps[last] = key;
    if (key === '__proto__') report(walk, 'invalid_request', 'The key __proto__ is not allowed.');
    else if (!isWellFormed(key)) report(walk, 'invalid_value', badText);
    else inspect(value[key]!, walk);
  }
}

function report({ errors, steps }: Walk, code: ErrorCode, detail: string): void {
  if (errors.length < fieldErrorsMax) errors.push({ path: pointerTo(steps), code, detail });
}

/** JSON pointer (RFC 6901). */
function pointerTo(steps: readonly (string | number)[]): string {
  return steps.map((step) => `/${escapePointer(String(step))}`).join('');
}

function reportLossyNumbers(text: string, { errors }: Walk): void {
  for (const steps of lossyNumbers(text)) {
    if (errors.length >= fieldErrorsMax) return;
    errors.push({ path: pointerTo(steps), code: 'out_of_range', detail: longNumber });
  }
}

const largeNumber =
  'A number must be within ±(2^53−1), about 9e15, even if it has an exponent: a larger one could be a rounded id. Send it as a string, or in a larger unit.';
const longNumber =
  'The number has more digits than a 64-bit float can store. Round it, or send it as a string.';
const badText = 'The string contains U+0000 or a lone surrogate.';

function fieldsError(errors: readonly FieldError[]): OperatingError {
  const [first] = errors;
  return new OperatingError(first?.code ?? 'invalid_request', first?.detail ?? '', {
    fields: errors.map(withPrintablePath),
  });
}

/** The response must not repeat the invalid characters. */
function withPrintablePath({ path, ...rest }: FieldError): FieldError {
  return { ...rest, path: path.toWellFormed().replaceAll('\u0000', '\ufffd') };
}

/** One step of a JSON pointer (RFC 6901). */
export function escapePointer(key: string): string {
  return key.replaceAll('~', '~0').replaceAll('/', '~1');
}
