/**
 * Ids, keys and values for display. A string has its stored characters, and `Text` marks the invisible ones.
 * A value has quotes only if it could be mistaken for something else. Everything but a string is JSON.
 */
import { signal } from '@preact/signals';
import type { Json, JsonObject } from '@atoll/api/types.js';
import type { Notation } from '@atoll/cli/console/describe-history.js';
import { isObject } from '@atoll/core/encoding/json.js';
import type { PolicyDefinition } from '@atoll/core/policies/policy-definition.js';

/** Whether the user has asked for the exact JSON of all values and changes. */
export const showsJson = signal(false);

/** The text of a value that does not exist. */
export const missing = '–';

/** An emoji, which can contain joiners, or a character that is invisible or looks like a space. */
export const emojiOrInvisible = new RegExp(String.raw`(\p{RGI_Emoji})|[[\p{C}\p{Z}\p{DI}]--[ ]]`, 'gv');

const escapeUnits = (text: string): string =>
  text.replace(/[^]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`);

/** JSON in which every character is visible. */
export function formatJson(value: Json): string {
  const json = JSON.stringify(value);
  if (/^[ -~]*$/.test(json)) return json;
  const visible = json.replace(emojiOrInvisible, (found, emoji?: string) => emoji ?? escapeUnits(found));
  // A letter and its combining accent look like the single character for both.
  return visible.replace(/\P{M}\p{M}*|\p{M}+/gu, (letter) =>
    letter === letter.normalize() ? letter : letter.replace(/[^ -~]/g, escapeUnits),
  );
}

/** For a place that cannot have styles, such as an option: JSON if a character would be invisible. */
export function formatPlain(text: string): string {
  const json = formatJson(text);
  return json.replace(/\\(["\\])/g, '$1') === `"${text}"` && !/^$|^[ "]| $| {2}/.test(text) ? text : json;
}

/** `cart/42` */
export const formatEntity = (type: string, id: string): string => `${type}/${id}`;

/** The key of a map. Its value can follow after a space. */
export const formatKey = (key: string): string => (/^$|^"|[ ,›]/.test(key) ? `"${key}"` : key);

/**
 * What reads as another type of JSON, as several values, or as a word that the screens use for no value. In a
 * sentence, a space at either end would seem to belong to the sentence.
 */
const ambiguousValue =
  /^(?:-?\d+(?:\.\d+)?(?:e[+-]?\d+)?|true|false|null|deleted|–|\?|"[^]*"|)$|^[[{ ]| $|,|(?:^| )or(?: |$)/;

/** One value, such as that of a register, or an element of a set. */
export function formatValue(value: Json): string {
  if (typeof value !== 'string' || showsJson.value) return formatJson(value);
  return ambiguousValue.test(value) ? `"${value}"` : value;
}

export const notation = (): Notation => ({
  key: formatKey,
  value: formatValue,
  change: showsJson.value ? formatJson : undefined,
});

/** The value of a field, or of an entry of a map. A set is a list, and siblings are alternatives. */
export function formatField({ kind }: Pick<PolicyDefinition, 'kind'>, value: Json | undefined): string {
  if (value === undefined) return missing;
  // The rest of a bounded counter differs by region.
  if (kind === 'units' && isObject(value)) return formatValue(value['value'] ?? null);
  if (showsJson.value) return formatJson(value);
  if (value === null) return missing;
  if (kind === 'set' && Array.isArray(value)) return value.map(formatValue).join(', ') || missing;
  if (kind === 'map' && isObject(value) && Object.keys(value).length === 0) return missing;
  const siblings = kind === 'siblings' && isObject(value) ? value['siblings'] : undefined;
  return Array.isArray(siblings) ? siblings.map(formatValue).join(' or ') : formatValue(value);
}

/** The fields of an entity that have a value. A flag that is off and an empty collection count as not set. */
export function formatFields(value: JsonObject): string {
  if (showsJson.value) return formatJson(value);
  const set = Object.entries(value).filter(
    ([, one]) => !['null', 'false', '[]', '{}'].includes(JSON.stringify(one)),
  );
  return set.map(([name, one]) => `${name} ${formatValue(one)}`).join(', ') || missing;
}
