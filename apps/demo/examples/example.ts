import { isDeepStrictEqual } from 'node:util';
import type {
  Conflict,
  EntityRead,
  EntityRef,
  FieldOperation,
  Json,
  JsonObject,
  WriteResult,
} from '@atoll/api/types.js';

/** The regions of an example. With fewer than three regions, the last one is repeated. */
export type ThreeRegions = readonly [string, string, string];

/** The operations of an example. Every write is recorded in the history. */
export interface ExampleClient {
  readonly regions: ThreeRegions;
  /** An entity id that is unique to this run, also if the data of an earlier run was kept. */
  id(name: string): string;
  write(region: string, entity: EntityRef, ...operations: FieldOperation[]): Promise<WriteResult>;
  /** Like `write`, for an entity that does not exist. It also brings back a deleted one. */
  create(region: string, entity: EntityRef, ...operations: FieldOperation[]): Promise<WriteResult>;
  /**
   * Returns false if the region has too little escrow for the operation.
   *
   * @throws CommandFailed for any other rejection
   */
  tryWrite(region: string, entity: EntityRef, operation: FieldOperation): Promise<boolean>;
  /** Tries one strong read; `undefined` if the region cannot reach a majority. */
  tryReadStrong(region: string, entity: EntityRef): Promise<EntityRead | undefined>;
  /** Retries a strong read until it succeeds. */
  readStrong(region: string, entity: EntityRef): Promise<EntityRead>;
  /** Sets a field if the entity has not changed since `read`. Returns whether it did. */
  compareAndSet(region: string, read: EntityRead, field: string, value: Json): Promise<boolean>;
  /** Sends the same command to two regions, like a client that got no response from the first. */
  writeInTwoRegions(
    first: string,
    second: string,
    entity: EntityRef,
    operation: FieldOperation,
  ): Promise<void>;
  remove(region: string, entity: EntityRef): Promise<WriteResult>;
  /** The conflicts that a region lists for an entity. */
  conflicts(region: string, entity: EntityRef, state: 'open' | 'past'): Promise<readonly Conflict[]>;
  /** Writes as a client that has observed all sides of an open conflict. */
  resolve(region: string, conflict: Conflict, operation: FieldOperation): Promise<WriteResult>;
}

export interface Expectation {
  readonly what: string;
  readonly holds: boolean;
}

/** Shows one use of Atoll, on one entity. `runExamples` calls the methods in this order. */
export interface Example {
  readonly name: string;
  readonly summary: string;
  readonly entity: (client: ExampleClient) => EntityRef;
  /** All regions have these writes before the links are cut. */
  prepare?(client: ExampleClient): Promise<unknown>;
  /** Runs while all links are cut. */
  whilePartitioned(client: ExampleClient): Promise<unknown>;
  /** Runs when the links are healed and all regions have all writes. */
  afterHeal?(client: ExampleClient): Promise<unknown>;
  /** The value of the entity, as one cell of the printed table. */
  show(value: JsonObject | null): string;
  /** Checks the values that were read after each phase. */
  expect(
    client: ExampleClient,
    values: ObservedValues,
  ): Promise<readonly Expectation[]> | readonly Expectation[];
}

/** The value of the entity by region, after each phase. */
export interface ObservedValues {
  readonly partitioned: Readonly<Record<string, JsonObject | null>>;
  readonly healed: Readonly<Record<string, JsonObject | null>>;
  readonly afterwards?: Readonly<Record<string, JsonObject | null>>;
}

/** Expects a field to have this value in every region. */
export function equalsEverywhere(
  values: Readonly<Record<string, JsonObject | null>>,
  field: string,
  expected: Json,
): Expectation {
  const holds = Object.values(values).every((value) => isDeepStrictEqual(value?.[field] ?? null, expected));
  return { what: `${field} is ${JSON.stringify(expected)} in every region`, holds };
}

/** Field names and values as one line of text; for a single field only the value. */
export function showFields(value: JsonObject | null, ...fields: readonly string[]): string {
  if (value === null) return 'none';
  const shown = fields
    .map((field) => [field, value[field] ?? null] as const)
    .filter(([, one]) => one !== null);
  return (
    shown
      .map(([field, one]) => (fields.length === 1 ? formatValue(one) : `${field} ${formatValue(one)}`))
      .join(', ') || '-'
  );
}

function formatValue(value: Json): string {
  if (typeof value === 'string') return value;
  if (Array.isArray(value)) return `{${value.map((one: Json) => formatValue(one)).join(' ')}}`;
  if (typeof value === 'object' && value !== null) {
    const { siblings } = value as JsonObject;
    if (Array.isArray(siblings)) return siblings.map((one: Json) => formatValue(one)).join(' or ');
    const entries = Object.entries(value).toSorted(([a], [b]) => (a < b ? -1 : 1));
    return `{${entries.map(([key, one]) => `${key} ${formatValue(one)}`).join(', ')}}`;
  }
  return String(value);
}
