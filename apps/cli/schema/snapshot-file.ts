import { existsSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { decodeTextFile } from '@atoll/core/encoding/decode-text-file.js';
import { canonicalText } from '@atoll/core/encoding/canonical-json.js';
import { isObject, type Json, type JsonObject } from '@atoll/core/encoding/json.js';
import { parseJson } from '@atoll/core/encoding/parse-json.js';
import { messageOf } from '@atoll/core/errors.js';
import { usage } from '../terminal/exit.js';
import type { Snapshot } from './snapshot.js';

const format = 1;

export function snapshotPathIn(directory: string): string {
  return join(directory, 'atoll.schema.json');
}

/**
 * `undefined` if the file does not exist.
 *
 * @param remedy what to do about a damaged file
 * @throws CommandFailed (usage)
 */
export function readSnapshot(path: string, remedy: string): Snapshot | undefined {
  if (!existsSync(path)) return undefined;
  try {
    const text = decodeTextFile(readFileSync(path));
    if (/^<{7}/m.test(text)) throw new Error('it has the markers of a merge conflict');
    const file = parseJson(text) as Json;
    if (!isObject(file) || file.format !== format || !hasOnly(file.types, isType))
      throw new Error('it is not a snapshot of this version of Atoll');
    return file.types as unknown as Snapshot;
  } catch (error) {
    throw usage(`cannot read ${path}: ${messageOf(error)}. ${remedy}`);
  }
}

function isType({ fields, events }: JsonObject): boolean {
  return (
    hasOnly(
      fields,
      ({ policy, earlierValues = [] }) => typeof policy === 'string' && Array.isArray(earlierValues),
    ) && hasOnly(events, () => true)
  );
}

function hasOnly(byName: Json | undefined, isValid: (entry: JsonObject) => boolean): boolean {
  return isObject(byName) && Object.values(byName).every((entry) => isObject(entry) && isValid(entry));
}

/** Keys are sorted, so the order of declarations does not show in a diff. */
export function writeSnapshot(path: string, snapshot: Snapshot): void {
  const types: unknown = parseJson(textOf(snapshot));
  writeFileSync(`${path}.new`, `${JSON.stringify({ format, types }, null, 2)}\n`);
  renameSync(`${path}.new`, path);
}

/** Ignores the layout of the file, which a formatter may have changed. */
export function isSameSnapshot(stored: Snapshot | undefined, next: Snapshot): boolean {
  return stored !== undefined && textOf(stored) === textOf(next);
}

function textOf(snapshot: Snapshot): string {
  return canonicalText(snapshot as unknown as Json);
}
