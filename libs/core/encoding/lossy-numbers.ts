import type { Json } from './json.js';
import { parseJson } from './parse-json.js';
import { closingQuote } from './text-limits.js';

/**
 * Whether a number is finite and, if it is an integer, safe. Beyond ±(2^53−1), `JSON.parse` rounds
 * neighbouring integers to the same number.
 */
export function isExact(value: number): boolean {
  return Number.isFinite(value) && (!Number.isInteger(value) || Number.isSafeInteger(value));
}

export function hasExactNumbers(json: Json): boolean {
  if (typeof json === 'number') return isExact(json);
  return typeof json !== 'object' || json === null || Object.values(json).every(hasExactNumbers);
}

/**
 * `parseJson` for what a user has typed.
 *
 * @throws SyntaxError; RangeError if parsing would change a number
 */
export function parseExactly(text: string): Json {
  const json = parseJson(text) as Json;
  if (hasExactNumbers(json) && lossyNumbers(text).next().done === true) return json;
  throw new RangeError('A number cannot be represented exactly. Enter it as a string.');
}

interface Level {
  readonly isArray: boolean;
  /** Current index in an array. */
  index: number;
  /** Current key in an object, as written, with its quotes. */
  key: string;
}

const number = /-?\d[\d.eE+-]*/y;

/**
 * Paths of the numbers that were parsed to another number. The parsed value no longer shows the difference.
 *
 * @param text valid JSON
 */
export function* lossyNumbers(text: string): Generator<readonly (string | number)[]> {
  const levels: Level[] = [];
  for (let at = 0; at < text.length; at += 1) {
    const character = text.charAt(at);
    const level = levels.at(-1);
    if (character === '"') {
      const end = closingQuote(text, at);
      // The last string before a number in an object is its key.
      if (level) level.key = text.slice(at, end + 1);
      at = end;
    } else if (character === '{' || character === '[') {
      levels.push({ isArray: character === '[', index: 0, key: '' });
    } else if (character === '}' || character === ']') {
      levels.pop();
    } else if (character === ',') {
      if (level) level.index += 1;
    } else if (character === '-' || (character >= '0' && character <= '9')) {
      number.lastIndex = at;
      const [written = character] = number.exec(text) ?? [];
      if (isLossy(written)) yield levels.map(stepOf);
      at += written.length - 1;
    }
  }
}

/** Every decimal number with at most so many digits is still the same after it was stored in a double. */
export const safeDigits = 15;
/** Many languages write so many digits of every double. */
const doubleDigits = 17;
/** The most digits that `toPrecision` returns. */
const precisionMax = 100;

/**
 * Whether parsing changes a written number. Some languages write more digits than necessary, such as
 * 0.10000000000000001 for 0.1, which is no loss.
 */
function isLossy(written: string): boolean {
  const value = Number(written);
  if (value !== 0 && written.length <= safeDigits) return false;
  if (String(value) === written) return false;
  if (value.toPrecision(doubleDigits) === written) return false;
  // Without the lookbehind, a long run of zeros before another digit takes quadratic time.
  const digits = significantDigits(written).replace(/(?<!0)0+$/, '');
  if (value === 0) return digits !== '';
  if (!isExact(value)) return false; // `inspect` has reported it
  if (digits.length <= safeDigits || significantDigits(String(value)) === digits) return false;
  return digits.length > precisionMax || significantDigits(value.toPrecision(digits.length)) !== digits;
}

/** The digits of a number from the first that is not 0, without its exponent. */
function significantDigits(number: string): string {
  return number.replace(/e.*$/i, '').replaceAll(/[-.]/g, '').replace(/^0+/, '');
}

function stepOf({ isArray, index, key }: Level): string | number {
  return isArray ? index : (parseJson(key) as string);
}
