import { createHash } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import type { RegionClient } from '@atoll/client/admin';
import { shownEverywhere } from '@atoll/client/internal';
import type { Conflict, ListedEntity } from '@atoll/api/types.js';
import { concurrencyOf, type Concurrency } from '@atoll/checkers/history/concurrency.js';
import { conflictKey, conflictsByDefinition } from '@atoll/checkers/history/conflict-oracle.js';
import type { FieldRules } from '@atoll/checkers/history/field-rules.js';
import type { HistoryRecorder } from '@atoll/checkers/history/history-recorder.js';
import { checkRun, valueKey } from '@atoll/checkers/history/check-run.js';
import type { RunResult } from '@atoll/checkers/history/run-result.js';
import {
  recordFinalValues,
  historyEvents,
  loggedEvents,
  readAll,
  readConflicts,
  readHistories,
  touchedBy,
  type LoggedHistory,
} from '@atoll/checkers/workload/evidence.js';

/** The final state of one region. */
export interface RegionEvidence {
  readonly region: string;
  readonly entities: readonly ListedEntity[];
  readonly histories: readonly LoggedHistory[];
  readonly conflicts: readonly Conflict[];
}

/** Reads from every region the entities that the clients changed, their histories, and all conflicts. */
export async function readEvidence(
  regions: readonly RegionClient[],
  recorder: HistoryRecorder,
): Promise<readonly RegionEvidence[]> {
  const touched = touchedBy(recorder.operations);
  return Promise.all(
    regions.map(async (client) => ({
      region: client.region,
      entities: await readAll(client, touched),
      histories: await readHistories(client, touched),
      conflicts: await readConflicts(client),
    })),
  );
}

/** Finds lost and duplicate writes, and adds the final values to the recorded history. */
export function checkWrites(
  evidence: readonly RegionEvidence[],
  recorder: HistoryRecorder,
  before: ReadonlyMap<string, number>,
): RunResult {
  const finals = evidence.flatMap(({ region, entities }) => recordFinalValues(region, entities, recorder));
  return checkRun({
    operations: recorder.operations,
    regions: evidence.map(({ region }) => region),
    logs: evidence.flatMap(({ region, histories }) => loggedEvents(region, histories)),
    finals,
    before,
    isOpaque: (type, field) => type === 'note' && field === 'body',
  });
}

export interface ConflictComparison {
  readonly recorded: number;
  readonly equalsOracle: boolean;
  readonly sameInAllRegions: boolean;
}

/** Compares the recorded conflicts of each region with those that follow from the events of the first region. */
export function compareConflicts(evidence: readonly RegionEvidence[], rules: FieldRules): ConflictComparison {
  const [first] = evidence;
  const touched = new Set(first?.histories.map(({ entity }) => `${entity.type}\n${entity.id}`));
  const expected = new Map(
    (first?.histories ?? []).flatMap((history) => [...conflictsByDefinition(historyEvents(history), rules)]),
  );
  const recorded = evidence.map(({ conflicts }) =>
    conflicts
      .filter(({ type, entityId }) => touched.has(`${type}\n${entityId}`))
      .map((conflict) => ({ id: conflict.id, key: keyOf(conflict), resolvedBy: conflict.resolvedBy })),
  );
  const idsOf = (index: number): readonly string[] => (recorded[index] ?? []).map(({ id }) => id).toSorted();
  return {
    recorded: recorded[0]?.length ?? 0,
    equalsOracle: recorded.every(
      (own) =>
        own.length === expected.size &&
        own.every(({ key, resolvedBy }) => expected.get(key)?.resolvedBy === resolvedBy),
    ),
    sameInAllRegions: recorded.every((_, index) => isDeepStrictEqual(idsOf(index), idsOf(0))),
  };
}

function keyOf({ type, entityId, field, low, high }: Conflict): string {
  return conflictKey({ type, id: entityId, field, low: low.dot, high: high.dot });
}

/** Whether all regions have the same values and the same events. */
export function isConverged(evidence: readonly RegionEvidence[]): boolean {
  const values = evidence.map(({ entities }) =>
    entities.map(({ type, id, value, seen, quarantined }) => {
      const fields = Object.entries(value ?? {}).map(([field, one]) => [field, shownEverywhere(one)]);
      return { type, id, exists: value !== null, fields, seen, quarantined };
    }),
  );
  const allApplied = evidence.every(({ histories }) =>
    histories.every(({ entries }) =>
      entries.every(({ state }) => state !== 'pending' && state !== 'quarantined'),
    ),
  );
  return allApplied && values.every((one) => isDeepStrictEqual(one, values[0]));
}

/** Counts the commands of the replay that were concurrent with a command of another region on the same entity. */
export function measureConcurrency(
  evidence: readonly RegionEvidence[],
  isOfReplay: (mutationId: string) => boolean,
): Concurrency {
  const counts = (evidence[0]?.histories ?? []).map((history) =>
    concurrencyOf(historyEvents(history).filter(({ mutationId }) => isOfReplay(mutationId))),
  );
  return {
    commands: counts.reduce((sum, { commands }) => sum + commands, 0),
    concurrent: counts.reduce((sum, { concurrent }) => sum + concurrent, 0),
  };
}

export function countDuplicates(evidence: readonly RegionEvidence[]): number {
  const [first] = evidence;
  return (first?.histories ?? []).reduce(
    (sum, { entries }) => sum + entries.filter(({ state }) => state === 'duplicate').length,
    0,
  );
}

/** Units that a region has sold of each product since the start of the run. */
export function soldSince(
  { entities }: RegionEvidence,
  products: Iterable<string>,
  before: ReadonlyMap<string, number>,
): ReadonlyMap<string, number> {
  const sold = new Map(
    entities
      .filter(({ type }) => type === 'product')
      .map(({ id, value }) => [id, Number(value?.['sold'] ?? 0)]),
  );
  return new Map(
    [...products].map((id) => [id, (sold.get(id) ?? 0) - (before.get(valueKey('product', id, 'sold')) ?? 0)]),
  );
}

export function sha256Hex(text: string): string {
  return createHash('sha256').update(text, 'utf8').digest('hex');
}
