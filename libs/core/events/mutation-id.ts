/** The region and the time in a mutation id of the form `region.uuidv7`. */
export interface MutationOrigin {
  readonly region: string;
  readonly createdMillis: number;
}

/** Longest mutation id of either form, in characters. */
export const mutationIdLengthMax = 200;

/**
 * How far ahead of a region's clock a mutation id may have been created: another region creates it by its own
 * clock.
 */
export const mutationIdAheadMillisMax = 3_600_000;

/**
 * Parses the origin of a mutation id. `undefined` for a plain idempotency key, which has no origin. Every
 * region recognizes its retries too, but only while it keeps the record: the key has no time, so a later
 * retry cannot be rejected, and is executed as a new command (PROTOCOL §5).
 */
export function originOf(mutationId: string): MutationOrigin | undefined {
  const at = mutationId.length - uuidLength;
  if (at < 2 || at > regionLengthMax + 1 || mutationId.charCodeAt(at - 1) !== dot) return undefined;
  if (!isLower(mutationId.charCodeAt(0))) return undefined;
  for (let index = 1; index < at - 1; index += 1) {
    const unit = mutationId.charCodeAt(index);
    if (!isLower(unit) && unit !== hyphen) return undefined;
  }
  const createdMillis = uuidV7Millis(mutationId, at);
  return createdMillis === undefined ? undefined : { region: mutationId.slice(0, at - 1), createdMillis };
}

/**
 * Reads the time of a UUIDv7, character by character. Measured: this runs for every command and event, and a
 * regular expression allocates its groups.
 */
function uuidV7Millis(text: string, from: number): number | undefined {
  let millis = 0;
  for (let index = 0; index < uuidLength; index += 1) {
    const unit = text.charCodeAt(from + index);
    if (index === 8 || index === 13 || index === 18 || index === 23) {
      if (unit !== hyphen) return undefined;
      continue;
    }
    const digit = hexDigit(unit);
    if (digit < 0) return undefined;
    if (index < 13) millis = millis * 16 + digit;
    else if (index === 14 && digit !== 7) return undefined;
    else if (index === 19 && digit >> 2 !== variant) return undefined;
  }
  return millis;
}

const uuidLength = 36;
const regionLengthMax = 32;
/** The two highest bits of the variant digit: 8, 9, a or b. */
const variant = 0b10;
const hyphen = 0x2d;
const dot = 0x2e;
const zero = 0x30;
const lowerA = 0x61;
const lowerZ = 0x7a;

/** Whether a character is allowed in a region name: a lowercase letter or a digit. */
function isLower(unit: number): boolean {
  return (unit >= lowerA && unit <= lowerZ) || (unit >= zero && unit < zero + 10);
}

function hexDigit(unit: number): number {
  if (unit >= zero && unit < zero + 10) return unit - zero;
  return unit >= lowerA && unit < lowerA + 6 ? unit - lowerA + 10 : -1;
}
