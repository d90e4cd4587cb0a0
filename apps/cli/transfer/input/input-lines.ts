/** What the readers of JSON lines and of CSV have in common. */
import { isUtf8 } from 'node:buffer';
import { jsonDepthMax } from '@atoll/api/limits.js';
import { entityId } from '@atoll/api/operations/common.js';
import type { EntityTypeDescription } from '@atoll/api/types.js';
import { isUtf16 } from '@atoll/core/encoding/decode-text-file.js';
import type { Json, JsonObject } from '@atoll/core/encoding/json.js';
import { hasExactNumbers } from '@atoll/core/encoding/lossy-numbers.js';
import { parseJson } from '@atoll/core/encoding/parse-json.js';
import { closingQuote, nestingDepth } from '@atoll/core/encoding/text-limits.js';
import { excerpt } from '@atoll/core/policies/unreachable-value.js';
import { CommandFailed, exitCodes, usage } from '../../terminal/exit.js';
import { describeLeft } from '../difference.js';
import type { ColumnNames } from './column-names.js';

/**
 * A line of the input. A row of CSV with quoted line breaks counts as one, and has the number of its first
 * line.
 */
export interface RawLine {
  /** The line number, counted from 1. */
  readonly number: number;
  /** The bytes as the input has them, with the line break. */
  readonly bytes: Buffer;
}

export type InputLine = RawLine &
  (
    | {
        readonly kind: 'entity';
        readonly id: string;
        readonly value: JsonObject;
        readonly omitted?: readonly string[];
      }
    | { readonly kind: 'bad'; readonly reason: string; readonly id?: string | undefined }
    /** An earlier line has the same id: with the same values, or else with this reason to reject it. */
    | { readonly kind: 'repeat'; readonly id: string; readonly reason: string | undefined }
    | { readonly kind: 'title'; readonly text: string }
    | { readonly kind: 'header' }
  );

/** The options that decide ambiguous cells. */
export interface Spellings {
  readonly null?: string;
  readonly decimal?: 'point' | 'comma';
  readonly dates?: 'day-first' | 'month-first';
  readonly backslash?: 'literal' | 'escape';
}

export interface InputFormat {
  readonly type: EntityTypeDescription;
  readonly names: ColumnNames;
  readonly spellings: Spellings;
  /** True: only the form of the rows matters, so the fields of CSV are all `null`. */
  readonly isChecking?: boolean;
  /** What the first read of CSV has found, for the second. */
  readonly findings?: { hasDecimalComma?: true };
}

/** The reason to reject one line. The import continues. */
export class BadLine extends Error {}

export function badField(field: string, reason: string): BadLine {
  return new BadLine(describeLeft({ field, reason }));
}

/**
 * The error for a line that is not JSON, or a row that is not CSV with the cells of the header. It ends the
 * import, because the lines within a broken row can look like rows:
 *
 * ```
 * nail,"size 5"
 * 12,Main Street,Springfield
 * USA",b
 * ```
 */
export function brokenRow(number: number, reason: string): CommandFailed {
  return new CommandFailed(
    exitCodes.failedCheck,
    `line ${number}: ${reason}\nThe lines around it may be parts of the same row. Correct the input, and run the command again`,
  );
}

/**
 * Reads the id, and then the fields. A bad line keeps its id, so that a later line cannot take its place.
 */
export function readLine(line: RawLine, readId: () => Json, readFields: () => JsonObject): InputLine {
  const { number, bytes } = line;
  let id: string | undefined;
  try {
    id = checkId(readId());
    return { number, bytes, kind: 'entity', id, value: readFields() };
  } catch (error) {
    if (error instanceof BadLine) return { number, bytes, kind: 'bad', reason: error.message, id };
    throw error;
  }
}

function checkId(id: Json): string {
  if (typeof id !== 'string')
    throw new BadLine(`the id must be a string, or a whole number, got ${excerpt(id)}`);
  const [issue] = entityId.safeParse(id).error?.issues ?? [];
  if (issue) throw new BadLine(`the id ${excerpt(id)}: ${issue.message}`);
  return id;
}

/**
 * The encoding belongs to the file, so one wrong line ends the import. A short line in another encoding can
 * be valid UTF-8 by chance: 谢英 in GBK is лӢ.
 */
export function requireUtf8({ number, bytes }: RawLine): void {
  if (!isUtf8(bytes))
    throw new CommandFailed(
      exitCodes.failedCheck,
      `line ${number}: the text is not UTF-8\nIn a spreadsheet, save the file as "CSV UTF-8". Or convert it from its encoding, such as GBK or WINDOWS-1252: iconv -f ENCODING -t UTF-8`,
    );
}

/** PowerShell may have replaced characters while it converted an export, so it is not converted back. */
export function rejectUtf16(start: Buffer): void {
  if (isUtf16(start))
    throw usage(
      'the input is UTF-16, but must be UTF-8; save it in that encoding. If `>` in Windows PowerShell wrote it, use cmd or PowerShell 7.4 or newer',
    );
}

/** Checks the depth first, because the parser needs far more memory for a bracket than the text does. */
export function tryJson(text: string): Json | SyntaxError | BadLine {
  if (/^\s*[[{]/.test(text) && nestingDepth(text, jsonDepthMax) > jsonDepthMax)
    return new BadLine(`JSON must not nest more than ${jsonDepthMax} levels deep`);
  try {
    return parseJson(text) as Json;
  } catch (error) {
    return error as SyntaxError;
  }
}

/** Parsing keeps only the last value of a key, so the region cannot see the others. */
export function checkKeys(text: string, json: Json): void {
  if (typeof json === 'object' && countKeys(text) !== countKeys(JSON.stringify(json)))
    throw new BadLine('the JSON repeats a key within one object');
}

/** @param text valid JSON */
function countKeys(text: string): number {
  let count = 0;
  for (let at = 0; at < text.length; at += 1) {
    if (text[at] === '"') at = closingQuote(text, at);
    else if (text[at] === ':') count += 1;
  }
  return count;
}

/** The region cannot see the digits that parsing has dropped. */
export function checkNumbers(field: string, value: Json, hasLostDigits: boolean): void {
  if (hasLostDigits || !hasExactNumbers(value))
    throw badField(field, 'a number has more digits than can be kept; store it as a string');
}
