import type { RegionClient } from '@atoll/client/admin';
import { pagesOf, retryCall, shownEverywhere } from '@atoll/client/internal';
import type { EntityRef, HistoryEntry, Json, JsonObject, ListedEntity } from '@atoll/api/types.js';
import { chunksOf } from '@atoll/core/encoding/collections.js';
import { isWrite, partsOf, type OperationLine } from '../consistency-checker/history-line.js';
import type { HistoryRecorder } from '../consistency-checker/history-recorder.js';
import type { HistoryEvent } from '../consistency-checker/history-event.js';
import type { FinalValue, LoggedEvent } from '../consistency-checker/run-result.js';
import { stableText } from '../consistency-checker/stable-json.js';

/** Ids by type. */
export type Touched = ReadonlyMap<string, ReadonlySet<string>>;

/** All entities that the operations wrote to or tried to write to. */
export function touchedBy(operations: readonly OperationLine[]): Touched {
  const touched = new Map<string, Set<string>>();
  for (const line of operations) {
    if (!isWrite(line)) continue;
    for (const { type, id } of partsOf(line)) {
      const ids = touched.get(type);
      if (ids) ids.add(id);
      else touched.set(type, new Set([id]));
    }
  }
  return touched;
}

const idsPerRead = 500;
const historyPage = 1_000;
const readsAtOnce = 12;

/** Reads the touched entities in one region. */
export async function readAll(client: RegionClient, touched: Touched): Promise<readonly ListedEntity[]> {
  const chunks = [...touched].flatMap(([type, ids]) =>
    chunksOf([...ids], idsPerRead).map((part) => ({ type, part })),
  );
  const pages = await mapConcurrently(chunks, 2, ({ type, part }) =>
    retryCall(() => client.readMany(type, part)),
  );
  return pages.flatMap(({ entities }) => entities);
}

/** Transfers of escrow come to rest after a few rounds. */
const readRoundsMax = 20;

/**
 * Reads the touched entities in all regions after the clients have stopped. Regions still transfer escrow
 * then, which changes version vectors. So entities with bounded counters are read until no region has changed
 * them during one convergence.
 *
 * @param converge waits until all regions have applied all events that exist when it is called
 * @returns the entities of each region, in the order of `clients`
 */
export async function readConverged(
  clients: readonly RegionClient[],
  touched: Touched,
  converge: () => Promise<unknown>,
): Promise<readonly (readonly ListedEntity[])[]> {
  let versionsBefore = stableText([]);
  for (let round = 0; round < readRoundsMax; round += 1) {
    await converge();
    const entities = await Promise.all(clients.map((client) => readAll(client, touched)));
    const versions = stableText(
      entities
        .flat()
        .filter(hasEscrow)
        .map(({ seen }) => seen),
    );
    if (versions === versionsBefore) return entities;
    versionsBefore = versions;
  }
  throw new Error(`bounded counters still change without a client, after ${readRoundsMax} reads`);
}

function hasEscrow({ value }: ListedEntity): boolean {
  return Object.values(value ?? {}).some((field) => shownEverywhere(field) !== field);
}

/** Records the final values of one region and returns them. */
export function recordFinalValues(
  region: string,
  entities: readonly ListedEntity[],
  recorder: HistoryRecorder,
): readonly FinalValue[] {
  const seen = new Map(entities.map((entity) => [`${entity.type}\n${entity.id}`, entity.seen]));
  const finals = finalValues(region, entities, recorder.operations);
  for (const final of finals)
    recorder.final({ ...final, seen: seen.get(`${final.type}\n${final.id}`) ?? {} });
  return finals;
}

export interface LoggedHistory {
  readonly entity: EntityRef;
  readonly entries: readonly HistoryEntry[];
}

/** The event history of every touched entity in one region. */
export async function readHistories(
  client: RegionClient,
  touched: Touched,
): Promise<readonly LoggedHistory[]> {
  const entities = [...touched].flatMap(([type, ids]) => [...ids].map((id) => ({ type, id })));
  return mapConcurrently(entities, readsAtOnce, async (entity) => {
    const entries: HistoryEntry[] = [];
    const pages = pagesOf((after) => retryCall(() => client.history(entity, { after, limit: historyPage })));
    for await (const page of pages) entries.push(...page.entries);
    return { entity, entries };
  });
}

export function loggedEvents(region: string, histories: readonly LoggedHistory[]): readonly LoggedEvent[] {
  return histories.flatMap(({ entries }) =>
    effective(entries).map(({ dot, mutationId, state }) => ({
      region,
      dot,
      mutationId,
      duplicate: state === 'duplicate',
    })),
  );
}

/** Leaves out the discarded events, which are in the log but in no state. */
function effective(entries: readonly HistoryEntry[]): readonly HistoryEntry[] {
  return entries.filter(({ state }) => state !== 'discarded');
}

export function historyEvents({ entity, entries }: LoggedHistory): readonly HistoryEvent[] {
  return effective(entries).map((entry) => {
    const [actor = '', , seq = ''] = entry.dot.split(':');
    const { dot, kind, changes, context, observed, time, mutationId } = entry;
    return {
      ...entity,
      actor,
      seq: Number(seq),
      dot,
      kind: kind === 'erase' ? 'delete' : kind,
      changes,
      context,
      time,
      mutationId,
      ...(observed === null ? {} : { observed }),
    };
  });
}

/** Values of all fields that the operations wrote to. A map entry is `lines/key`. */
export function finalValues(
  region: string,
  entities: readonly ListedEntity[],
  operations: readonly OperationLine[],
): readonly FinalValue[] {
  const fields = new Map<string, Set<string>>();
  for (const line of operations) {
    if (!isWrite(line)) continue;
    for (const { type, id, field } of partsOf(line)) {
      const key = `${type}\n${id}`;
      const named = fields.get(key);
      if (named) named.add(field);
      else fields.set(key, new Set([field]));
    }
  }
  return entities.flatMap(({ type, id, value }) =>
    [...(fields.get(`${type}\n${id}`) ?? [])]
      .filter((field) => field !== '*')
      .map((field) => ({ region, type, id, field, value: shownEverywhere(valueAt(value, field)) })),
  );
}

function valueAt(value: JsonObject | null, field: string): Json {
  let at: Json = value;
  for (const [depth, step] of field.split('/').entries()) {
    if (typeof at !== 'object' || at === null || Array.isArray(at)) return null;
    const key = depth === 0 ? step : decodeURIComponent(step);
    at = Object.hasOwn(at, key) ? ((at as JsonObject)[key] ?? null) : null;
  }
  return at;
}

/** Maps items with at most `width` calls in progress. Results are in the order of the items. */
async function mapConcurrently<T, R>(
  items: readonly T[],
  width: number,
  work: (item: T) => Promise<R>,
): Promise<R[]> {
  const results: R[] = [];
  let next = 0;
  const worker = async (): Promise<void> => {
    while (next < items.length) {
      const index = next;
      next += 1;
      results[index] = await work(items[index] as T);
    }
  };
  await Promise.all(Array.from({ length: Math.min(width, items.length) }, worker));
  return results;
}
