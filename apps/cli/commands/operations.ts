import type { Command } from 'commander';
import { scalarTypeOf, type AcceptedScalars } from '@atoll/core/policies/scalar-type.js';
import { lossyNumbers } from '@atoll/core/encoding/lossy-numbers.js';
import { parseJson } from '@atoll/core/encoding/parse-json.js';
import type { EntityTypeDescription, FieldOperation, Json, JsonObject } from '@atoll/api/types.js';
import { definitionOf } from '@atoll/core/policies/definition-of.js';
import { usage } from '../terminal/exit.js';

/** The operations of a change. Each option may be given more than once. */
export interface OperationFlags {
  readonly set?: readonly string[];
  readonly clear?: readonly string[];
  readonly increment?: readonly string[];
  readonly add?: readonly string[];
  readonly remove?: readonly string[];
  readonly enable?: readonly string[];
  readonly disable?: readonly string[];
  readonly op?: readonly string[];
}

export function addOperations(command: Command): Command {
  return command
    .option(
      '--set <field=value...>',
      'set a register, or a counter with --if-match or --create; field/key=value for a map. The value has the declared type of the field',
    )
    .option('--clear <field...>', 'remove the value of a register; field/key for a map')
    .option('--increment <field=by...>', 'add to a counter; field/key=by for a map of counters')
    .option(
      '--add <field=element...>',
      'add an element to a set; it is a string unless the set declares another type',
    )
    .option(
      '--remove <field=element...>',
      'remove an element from a set; field/key removes the entry of a map',
    )
    .option('--enable <field...>', 'enable a flag')
    .option('--disable <field...>', 'disable a flag')
    .option(
      '--op <json...>',
      'any operation as JSON, such as \'{"field":"state","op":"advance","to":"sent"}\'',
    );
}

/** Returns the declared entity type; `undefined` if the region does not know it. */
export type DescribeType = () => Promise<EntityTypeDescription | undefined>;

/**
 * The operations of the flags, in the order: set, clear, increment, add, remove, enable, disable, op.
 *
 * @param describeType called only if the type of a value depends on the schema
 * @throws CommandFailed usage
 */
export async function readOperations(
  flags: OperationFlags,
  describeType: DescribeType,
): Promise<readonly FieldOperation[]> {
  let described: ReturnType<DescribeType> | undefined;
  const describeOnce = (): ReturnType<DescribeType> => (described ??= describeType());
  const operations: FieldOperation[] = [];
  for (const text of flags.set ?? []) {
    const { place, value } = readPair(text);
    operations.push(at(place, { op: 'set', value: await readValue(value, place, describeOnce) }));
  }
  for (const place of flags.clear ?? []) operations.push(at(readPlace(place), { op: 'set', value: null }));
  for (const text of flags.increment ?? []) operations.push(readIncrement(text));
  for (const text of flags.add ?? []) {
    const { place, value } = readPair(text);
    operations.push(at(place, { op: 'add', element: await readValue(value, place, describeOnce) }));
  }
  for (const text of flags.remove ?? []) operations.push(await readRemove(text, describeOnce));
  for (const place of flags.enable ?? []) operations.push(at(readPlace(place), { op: 'enable' }));
  for (const place of flags.disable ?? []) operations.push(at(readPlace(place), { op: 'disable' }));
  for (const text of flags.op ?? []) operations.push(readOperation(text));
  if (operations.length === 0)
    throw usage('there is nothing to change: add an option such as --set name=Ada or --increment sold=1');
  return operations;
}

/** A field, or the entry of a map: `lines/sku-1`. */
interface Place {
  readonly field: string;
  /** May contain slashes, which names of fields cannot. */
  readonly key?: string;
}

function readPlace(text: string): Place {
  const cut = text.indexOf('/');
  return cut < 0 ? { field: text } : { field: text.slice(0, cut), key: text.slice(cut + 1) };
}

function at({ field, key }: Place, operation: { readonly op: string } & JsonObject): FieldOperation {
  return key === undefined ? { field, ...operation } : { field, op: 'at', key, then: operation };
}

function readPair(text: string): { readonly place: Place; readonly value: string } {
  const cut = text.indexOf('=');
  if (cut < 1) throw usage(`expected field=value, not ${JSON.stringify(text)}`);
  return { place: readPlace(text.slice(0, cut)), value: text.slice(cut + 1) };
}

/**
 * The value for a register or a set. Text that is not JSON is a string, and so is JSON in quotes. Any other
 * JSON is a string if the field is declared to hold text: `--set title=2024`.
 */
export async function readValue(text: string, place: Place, describeType: DescribeType): Promise<Json> {
  const json = readJson(text);
  if (json === undefined || typeof json === 'string') return json ?? text;
  const accepted = acceptedScalars(place, await describeType());
  if (accepted?.type === 'string' && !(json === null && accepted.acceptsNull)) return text;
  checkNumbers(json, text);
  return json;
}

/**
 * The scalar type that the schema accepts at the place. Elements of sets are strings unless it says
 * otherwise.
 */
function acceptedScalars(
  { field, key }: Place,
  type: EntityTypeDescription | undefined,
): AcceptedScalars | undefined {
  const declared = definitionOf(type?.fields[field]?.policy);
  const { kind, valueSchema } = (key === undefined ? declared : declared.entry) ?? {};
  if (kind === 'set' && valueSchema === undefined) return { type: 'string', acceptsNull: false };
  return scalarTypeOf(valueSchema);
}

function readJson(text: string): Json | undefined {
  try {
    return parseJson(text) as Json;
  } catch {
    return undefined;
  }
}

/**
 * Rejects numbers that parse to another number. Infinity would be sent as null, and the region could not see
 * the digits that others have lost.
 */
function checkNumbers(json: unknown, text: string): void {
  if (hasInfinity(json)) throw usage(`a number is too large: ${text}`);
  const [place] = lossyNumbers(text);
  if (place) throw usage(`a number has more digits than can be kept: ${text}; send it as a string`);
}

function hasInfinity(json: unknown): boolean {
  if (typeof json === 'number') return !Number.isFinite(json);
  return typeof json === 'object' && json !== null && Object.values(json).some(hasInfinity);
}

function readIncrement(text: string): FieldOperation {
  const { place, value } = readPair(text);
  const by = readJson(value);
  if (typeof by !== 'number') throw usage(`expected a number in --increment ${text}`);
  checkNumbers(by, value);
  return at(place, { op: 'increment', by });
}

async function readRemove(text: string, describeType: DescribeType): Promise<FieldOperation> {
  if (text.includes('=')) {
    const { place, value } = readPair(text);
    return at(place, { op: 'remove', element: await readValue(value, place, describeType) });
  }
  const { field, key } = readPlace(text);
  if (key === undefined) throw usage(`expected field=element or field/key, not ${JSON.stringify(text)}`);
  return { field, op: 'remove', key };
}

function readOperation(text: string): FieldOperation {
  let json: unknown;
  try {
    json = parseJson(text);
  } catch (error) {
    throw usage(`--op takes JSON: ${(error as Error).message}`);
  }
  checkNumbers(json, text);
  const { field, op } = (json ?? {}) as { field?: unknown; op?: unknown };
  if (typeof field !== 'string' || typeof op !== 'string') throw usage('--op needs "field" and "op"');
  return json as FieldOperation;
}
