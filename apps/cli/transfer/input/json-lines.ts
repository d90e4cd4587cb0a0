import type { EntityTypeDescription } from '@atoll/api/types.js';
import { isObject, type Json, type JsonObject } from '@atoll/core/encoding/json.js';
import { lossyNumbers } from '@atoll/core/encoding/lossy-numbers.js';
import { excerpt } from '@atoll/core/policies/unreachable-value.js';
import { usage } from '../../terminal/exit.js';
import { needsMark } from '../export-entities.js';
import type { ColumnNames } from './column-names.js';
import {
  BadLine,
  brokenRow,
  checkKeys,
  checkNumbers,
  readLine,
  rejectUtf16,
  requireUtf8,
  tryJson,
  type InputFormat,
  type InputLine,
  type RawLine,
} from './input-lines.js';
import { timeReadersOf } from './times.js';
import { UnreadBytes } from './unread-bytes.js';

const decoder = new TextDecoder();

/**
 * Reads one JSON object per line: `{ id, value }`, or `id` beside the fields. Skips empty lines.
 *
 * @throws CommandFailed if a line is not JSON or is too long; at the end, if an ignored name is neither a key
 *   nor a field
 */
export async function* readJsonLines(
  input: AsyncIterable<Buffer>,
  format: InputFormat,
): AsyncGenerator<InputLine> {
  const readObject = objectReaderOf(format);
  let isFirst = true;
  for await (const line of splitLines(input)) {
    const text = decoder.decode(line.bytes).trim();
    if (text === '') continue;
    if (isFirst) rejectOtherFormats(line, text);
    requireUtf8(line);
    const json = tryJson(text);
    if (json instanceof SyntaxError) {
      const advice = `write one object per line, as jq -c does${isFirst ? ', or add --csv' : ''}`;
      throw brokenRow(line.number, `not JSON: ${json.message}; ${advice}`);
    }
    isFirst = false;
    if (json instanceof BadLine) yield { ...line, kind: 'bad', reason: json.message };
    else if (isObject(json)) yield readObject(line, text, json);
    else yield { ...line, kind: 'bad', reason: `expected a JSON object, got ${excerpt(json)}` };
  }
  if (!isFirst) format.names.requireAllSeen();
}

function objectReaderOf({
  type,
  names,
  spellings,
}: InputFormat): (line: RawLine, text: string, json: JsonObject) => InputLine {
  const timeReaders = timeReadersOf(type, spellings);
  return (line, text, json) => {
    for (const keys of [json, json.value]) if (isObject(keys)) for (const key in keys) names.note(key);
    const lossy = [...lossyNumbers(text)];
    const idKey = 'id' in json ? 'id' : (Object.keys(json).find((key) => names.isId(key)) ?? 'id');
    const { [idKey]: id = null, $export: isMarked, ...rest } = json;
    const readId = (): Json => {
      if (id === null) throw new BadLine(`there is no id; the keys are ${excerpt(Object.keys(json))}`);
      if (typeof id !== 'number') return id;
      if (Number.isSafeInteger(id) && !lossy.some(([key]) => key === idKey)) return String(id);
      throw new BadLine(
        'the id must be a string, or a whole number within ±(2^53−1); put this number in quotes',
      );
    };
    return readLine(line, readId, () => {
      checkKeys(text, json);
      const isExported = isExportedLine(type, rest, isMarked);
      const fields = new Map<string, Json>();
      const lossyKeys = new Set(lossy.map((path) => path[isExported ? 1 : 0]));
      for (const [key, value] of Object.entries(isExported ? (rest.value as JsonObject) : rest)) {
        if (names.isIgnored(key)) continue;
        // An export has the declared names and the stored times.
        const field = isExported ? key : fieldOf(key, names);
        if (fields.has(field)) throw new BadLine(`two keys name the field ${excerpt(field)}`);
        checkNumbers(field, value, lossyKeys.has(key));
        const readTime = isExported ? undefined : timeReaders.get(field);
        fields.set(field, readTime && typeof value === 'string' ? readTime(value) : value);
      }
      return Object.fromEntries(fields);
    });
  };
}

/** Returns an unknown key itself. Its line is rejected later, with all of its unknown keys. */
function fieldOf(key: string, names: ColumnNames): string {
  const [field = key, other] = names.targetsOf(key);
  if (other !== undefined) throw new BadLine(names.describeUnknown(key));
  return field === 'id' ? key : field;
}

/**
 * Whether `value` holds the fields.
 *
 * @throws BadLine if the line may be an export from before the type had a field `value`
 */
function isExportedLine(type: EntityTypeDescription, line: JsonObject, isMarked: unknown): boolean {
  if (!isObject(line.value) || Object.keys(line).length > 1) return false;
  if (isMarked === true || !needsMark(type)) return true;
  const keys = Object.keys(line.value);
  const hasOnlyOtherFields = keys.every((key) => key !== 'value' && Object.hasOwn(type.fields, key));
  if (isMarked === undefined && keys.length > 0 && hasOnlyOtherFields)
    throw new BadLine(
      'the line is ambiguous: add "$export":true if "value" has all fields, or "$export":false if it is one field',
    );
  return false;
}

/** These mistakes get their own advice. */
function rejectOtherFormats({ number, bytes }: RawLine, text: string): void {
  rejectUtf16(bytes);
  if (text.startsWith('['))
    throw usage(`line ${number} begins a JSON array; write one object per line, as jq -c '.[]' does`);
  if (!text.includes('{') && /(?:^|[,;\t])"?id"?(?:[,;\t]|$)/i.test(text))
    throw usage(`line ${number} is a CSV header; add --csv`);
}

/**
 * `readline` has no limit, replaces bytes that are not UTF-8, and also splits at characters that values may
 * contain.
 */
async function* splitLines(input: AsyncIterable<Buffer>): AsyncGenerator<RawLine> {
  const unread = new UnreadBytes();
  let [number, position] = [1, 0];
  // A carriage return at the end of a chunk may be the first half of a line break.
  let held = '';
  for await (const chunk of input) {
    unread.add(chunk);
    const text = held + chunk.toString('latin1');
    for (const { 0: lineBreak, index } of text.matchAll(/\r\n|\n|\r(?!$)/g)) {
      yield { number, bytes: unread.takeUpTo(position + index + lineBreak.length) };
      number += 1;
    }
    unread.checkLength(number);
    held = text.endsWith('\r') ? '\r' : '';
    position += text.length - held.length;
  }
  yield { number, bytes: unread.takeUpTo() };
}
