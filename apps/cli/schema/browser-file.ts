import { existsSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { fieldsForBrowsers, type IndexField, type TypeDescription } from '@atoll/client/internal';
import { canonicalText } from '@atoll/core/encoding/canonical-json.js';
import { decodeTextFile } from '@atoll/core/encoding/decode-text-file.js';
import type { Json, JsonObject } from '@atoll/core/encoding/json.js';
import { parseJson } from '@atoll/core/encoding/parse-json.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import { messageOf } from '@atoll/core/errors.js';
import { usage } from '../terminal/exit.js';

/** The content of the file for `connectLive`, with sorted keys. It has only the named types. */
export function browserFileOf(types: readonly EntityType[], names: readonly string[]): JsonObject {
  const described = names.map((name) => {
    const type = types.find((one) => one.name === name);
    if (type) return [name, describe(type)] as const;
    throw usage(`the schema has no type '${name}'; its types are ${types.map((one) => one.name).join(', ')}`);
  });
  const file = { browserFormat: 1, types: Object.fromEntries(described) };
  return parseJson(canonicalText(file as unknown as Json)) as JsonObject;
}

/** Ignores the layout of the file, which a formatter may have changed. */
export function isUpToDate(path: string, content: JsonObject): boolean {
  if (!existsSync(path)) return false;
  if (!statSync(path).isFile())
    throw usage(`${path} is not a file; give --out a name such as live-schema.json`);
  const text = decodeTextFile(readFileSync(path));
  // Also a file with the markers of a merge conflict can be replaced.
  if (text.trim() !== '' && !text.includes('"browserFormat"'))
    throw usage(`${path} exists, and was not written by this command; choose another --out`);
  try {
    return canonicalText(parseJson(text) as Json) === canonicalText(content);
  } catch {
    return false;
  }
}

export function writeBrowserFile(path: string, content: JsonObject): void {
  try {
    writeFileSync(path, `${JSON.stringify(content, null, 2)}\n`);
  } catch (error) {
    throw usage(`cannot write ${path}: ${messageOf(error)}`);
  }
}

function describe({ fields, indexes }: EntityType): TypeDescription {
  const fieldOf = ({ name, shape, times }: IndexField): IndexField => ({
    name,
    shape,
    ...(times && { times }),
  });
  const described = [...fields].map(
    ([name, { policy, fallback = null, isRequired }]) =>
      [name, { policy: policy.description, fallback, required: isRequired }] as const,
  );
  return {
    fields: fieldsForBrowsers(Object.fromEntries(described)),
    indexes: Object.fromEntries(
      [...(indexes ?? [])].map(([name, { by, orderBy }]) => [
        name,
        { by: by.map(fieldOf), orderBy: orderBy && fieldOf(orderBy) },
      ]),
    ),
  };
}
