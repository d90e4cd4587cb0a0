import { batchChangesMax, maxWaitMillisMax } from '@atoll/api/limits.js';
import type {
  ChangedInPeriod,
  ChangedPage,
  ChangedQuery,
  ChangeStamp,
  EntityTypeDescription,
} from '@atoll/api/types.js';
import type { RegionClient } from '@atoll/client/admin';
import { findUniqueObstacle, isUnique, pagesOf } from '@atoll/client/internal';
import { sameValue } from '@atoll/core/encoding/canonical-json.js';
import { undoNoteOf } from '@atoll/core/entity/period-changes.js';
import type { LeftField } from '@atoll/core/policies/steps-between.js';
import type { Outcome, Target, ValueWriter } from './value-writer.js';

export interface UndoOptions {
  readonly region: RegionClient;
  readonly type: EntityTypeDescription;
  readonly writer: ValueWriter;
  readonly selection: Pick<ChangedQuery, 'since' | 'until' | 'caller' | 'id'>;
  /** Receives the last id that the search has passed. A search can pass many entities without a result. */
  readonly onPosition: (id: string) => void;
}

/** The effect of an undo on one entity. */
export interface UndoneEntity {
  readonly id: string;
  /** `restored`: it was deleted. `reverted`: it had other values. `deleted`: it did not exist before. */
  readonly result: 'restored' | 'reverted' | 'deleted' | 'unchanged' | 'skipped';
  /** The first change in the period; `null` if the history cannot be read. */
  readonly first: ChangeStamp | null;
  /** Why it is skipped. */
  readonly reason?: string;
  /** Fields that do not get their earlier value. */
  readonly left: readonly LeftField[];
}

/**
 * Gives the entities that were changed in a period the values that they had before (ADR 0032). Yields them in
 * id order, one page at a time.
 *
 * @throws as `ValueWriter.write`
 */
export async function* undoChanges(options: UndoOptions): AsyncGenerator<readonly UndoneEntity[], void> {
  for await (const { entities, next } of pagesOf((after) =>
    listChanged(options, { after, limit: batchChangesMax }),
  )) {
    if (next !== null) options.onPosition(next);
    const open = entities.filter((entity) => reasonToSkip(entity) === undefined);
    const outcomes = await options.writer.write(open.map((entity) => targetOf(entity, options)));
    const outcomeOf = new Map(open.map((entity, index) => [entity, outcomes[index]]));
    yield entities.map((entity) =>
      report(entity, outcomeOf.get(entity) ?? { kind: 'rejected', reason: reasonToSkip(entity) ?? '' }),
    );
  }
}

function listChanged(
  { region, type, writer, selection }: UndoOptions,
  page: Partial<ChangedQuery>,
): Promise<ChangedPage> {
  // The wait also limits the time for a long history.
  return writer.read((call) =>
    region.listChanged(type.name, { ...selection, ...page }, { ...call, maxWaitMillis: maxWaitMillisMax }),
  );
}

function reasonToSkip({ error, first, later }: ChangedInPeriod): string | undefined {
  if (error !== null || later === null) return error ?? undefined;
  return later.dot === first?.dot
    ? `its first change is an undo, ${describeStamp(later)}; to revert that undo, give --until`
    : `changed later, ${describeStamp(later)}`;
}

export function describeStamp({ caller, time }: ChangeStamp): string {
  return `by ${caller} at ${new Date(time.wallMillis).toISOString()}`;
}

function targetOf(listed: ChangedInPeriod, options: UndoOptions): Target {
  const { id, version, first, restorable } = listed;
  return {
    id,
    value: restorable,
    creates: true,
    derivesMutationIds: true,
    fixed: Object.entries(options.type.fields).flatMap(([field, { claims }]) =>
      claims === undefined ? [] : { field, reason: isUnique },
    ),
    note: undoNoteOf(first?.dot ?? ''),
    async findObjection(present, { changes }) {
      const obstacle = present.value === null ? findUniqueObstacle(options.type) : undefined;
      if (obstacle !== undefined || present.version === version) return obstacle;
      // This is read after `present`, so it has every change that the write would replace.
      const [now] = (await listChanged(options, { id })).entities;
      if (now === undefined) return changedMeanwhile;
      const fields = [...new Set(changes.flat().map(({ field }) => field))];
      const isSame =
        now.first?.dot === first?.dot &&
        fields.every((field) => sameValue(now.restorable?.[field] ?? null, restorable?.[field] ?? null));
      return reasonToSkip(now) ?? (isSame ? undefined : changedMeanwhile);
    },
  };
}

const changedMeanwhile = 'it was changed during the undo; retry the command';

const results = {
  created: 'restored',
  changed: 'reverted',
  deleted: 'deleted',
  unchanged: 'unchanged',
} as const;

function report({ id, first, left }: ChangedInPeriod, outcome: Outcome): UndoneEntity {
  if (outcome.kind === 'rejected') return { id, result: 'skipped', first, reason: outcome.reason, left: [] };
  return { id, result: results[outcome.kind], first, left: [...outcome.left, ...left] };
}
