/**
 * A fallback, such as `catch` of zod, replaces a value that the value schema does not know. Another release may have stored that value.
 *
 * Standard Schema does not say why an output differs from its input. So each changed part is replaced with nonsense, and validated
 * again. A transform such as `trim` then fails or returns another output. A fallback returns the same output.
 */
import { canonicalText, sameValue } from '@atoll/core/encoding/canonical-json.js';
import { isObject, propertyOf, type Json, type JsonObject } from '@atoll/core/encoding/json.js';

type Path = readonly (string | number)[];

/** Returns the output of the value schema, or `undefined` for an invalid value. */
type Parse = (value: Json) => Json | undefined;

interface ChangedPart {
  readonly path: Path;
  readonly sent: Json;
  readonly output: Json | undefined;
  /** The part is an item of an array whose length has changed, so its own output is unknown. */
  readonly isUnpaired?: true;
}

/** Each part costs a few validations of the whole value. */
export const changedPartsMax = 256;
/** Further parts that have only another spelling count as transformed. */
const respelledPartsMax = { inValue: 64, inArray: 8 };
const tupleLengthMax = 16;

const otherType: Json = [[{}]];

/** The path of a sent part that a fallback has replaced. */
export function findFallback(parse: Parse, sent: Json, output: Json): Path | 'too-many' | undefined {
  let partsLeft = changedPartsMax;
  function search(value: Json, result: Json, within: Path): Path | 'too-many' | undefined {
    const parts = [...changedParts(partAt(value, within) ?? null, partAt(result, within), within)];
    const replaced = parts.filter((part) => !isRespelled(part));
    partsLeft -= replaced.length;
    if (partsLeft < 0) return 'too-many';
    for (const part of [...replaced, ...sampleOf(parts.filter(isRespelled))]) {
      const array = part.path.slice(0, -1);
      // Alone in its array, an item is neither a duplicate nor beyond a maximum length.
      const alone = part.isUnpaired && withPart(value, array, [part.sent]);
      const ofAlone = alone && parse(alone);
      if (alone && ofAlone) {
        const found = search(alone, ofAlone, [...array, 0]);
        if (found) return found === 'too-many' ? found : part.path;
      } else if (isIgnored(parse, value, result, part)) return part.path;
    }
    return undefined;
  }
  return search(sent, output, []);
}

/** Without dropped properties, which `checkValue` handles. */
function* changedParts(sent: Json, output: Json | undefined, path: Path): Generator<ChangedPart> {
  if (sent === output) return;
  if (isObject(sent) && isObject(output)) {
    for (const [name, inner] of Object.entries(sent))
      if (Object.hasOwn(output, name)) yield* changedParts(inner, output[name], [...path, name]);
  } else if (isArray(sent) && isArray(output)) {
    const isPaired = sent.length === output.length;
    if (!isPaired) yield { path, sent, output };
    const texts = new Set(output.map((item) => canonicalText(item)));
    const bySpelling = new Map(output.map((item) => [spellingOf(item), item]));
    for (const [at, item] of sent.entries()) {
      // Each position of a tuple has its own value schema, so an equal item elsewhere proves nothing in a short array.
      if (sent.length > tupleLengthMax && texts.has(canonicalText(item))) continue;
      const moved = sent.length > tupleLengthMax ? bySpelling.get(spellingOf(item)) : undefined;
      if (isPaired || moved !== undefined) yield* changedParts(item, moved ?? output[at], [...path, at]);
      else yield { path: [...path, at], sent: item, output: undefined, isUnpaired: true };
    }
  } else yield { path, sent, output };
}

function isRespelled({ sent, output }: ChangedPart): boolean {
  if (typeof sent === 'number' && typeof output === 'number') return Math.abs(sent - output) < 1;
  return output !== undefined && spellingOf(sent) === spellingOf(output);
}

/** The items of an array usually share one value schema, so they must not use up the checks of other properties. */
function sampleOf(parts: readonly ChangedPart[]): readonly ChangedPart[] {
  const counts = new Map<string, number>();
  const sample = parts.filter(({ path }) => {
    const place = path.filter((step) => typeof step === 'string').join('/');
    const count = counts.get(place) ?? 0;
    counts.set(place, count + 1);
    return count < respelledPartsMax.inArray;
  });
  return sample.slice(0, respelledPartsMax.inValue);
}

function spellingOf(value: Json): string {
  const text = typeof value === 'string' ? value : canonicalText(value);
  return text
    .normalize('NFKD')
    .toLowerCase()
    .replaceAll(/[^\p{L}\p{N}]/gu, '');
}

function isIgnored(parse: Parse, value: Json, result: Json, { path, sent, output }: ChangedPart): boolean {
  const parseWith = (part: Json): Json | undefined => parse(withPart(value, path, part));
  const givesSame = (part: Json): boolean => agreeOn(value, result, parseWith(part));
  const ofOtherType = parseWith(otherType);
  if (ofOtherType !== undefined) {
    const isCoerced = output === true && partAt(parseWith(''), path) === false;
    if (isCoerced) return false;
    // A fallback can differ each time, as the present time does.
    if (agreeOn(value, result, ofOtherType) || !givesSame(sent)) return true;
  }
  // The value schema may check the type or the length before it reaches the fallback.
  if (typeof sent === 'string')
    return [sent.length || 1, sent.length + 8].some((length) =>
      ['qZ7', '4Xk'].every((letters) => givesSame(''.padEnd(length, letters))),
    );
  if (typeof sent !== 'number' || typeof output !== 'number') return false;
  // A clamp also gives one output for many numbers, but exactly for those on one side of it.
  const step = Math.sign(sent - output);
  return givesSame(sent + step * 1_009) && (givesSame(output - step * 1_009) || !givesSame(output + step));
}

/** Compares two outputs without the properties that were not sent, because a default can differ each time. */
function agreeOn(sent: Json | undefined, a: Json | undefined, b: Json | undefined): boolean {
  if (a === b) return true;
  if (isObject(sent) && isObject(a) && isObject(b))
    return Object.keys(sent).every((name) => agreeOn(sent[name], propertyOf(a, name), propertyOf(b, name)));
  if (isArray(sent) && isArray(a) && isArray(b))
    return a.length === b.length && a.every((item, at) => agreeOn(sent[at], item, b[at]));
  return a !== undefined && b !== undefined && sameValue(a, b);
}

function partAt(value: Json | undefined, path: Path): Json | undefined {
  return path.reduce<Json | undefined>(
    (outer, step) => (outer as JsonObject | null | undefined)?.[step],
    value,
  );
}

function withPart(value: Json | undefined, [step, ...rest]: Path, part: Json): Json {
  if (step === undefined) return part;
  const inner = withPart(partAt(value, [step]), rest, part);
  return isArray(value) ? value.with(Number(step), inner) : { ...(value as JsonObject), [step]: inner };
}

function isArray(value: Json | undefined): value is readonly Json[] {
  return Array.isArray(value);
}
