import { dotKey, type Actor } from '@atoll/core/clocks/dot.js';
import { emptyVector } from '@atoll/core/clocks/version-vector.js';
import { compareUtf8 } from '@atoll/core/encoding/canonical-json.js';
import { entityKey, type EntityRef } from '@atoll/core/events/event.js';
import type { FoundState, ListedRow } from '@atoll/engine/ports/entity-row.js';
import type {
  BatchRead,
  BatchRows,
  CheckpointRow,
  ListScope,
  StateRow,
  EntityStore,
  LoggedVersion,
} from '@atoll/engine/ports/stores/entity-store.js';
import { undecidedReason } from '@atoll/engine/ports/stores/shard-store.js';
import { compareMutations, type MemoryDatabase } from '../memory-database.js';
import {
  floorsOf,
  isPurged,
  firstById,
  firstBytes,
  requireCheckedServer,
  entitiesOf,
  listed,
  type BeforePage,
} from './table-rows.js';

export class MemoryEntityStore implements EntityStore {
  constructor(
    private readonly database: MemoryDatabase,
    private readonly beforePage?: BeforePage,
  ) {}

  async readForBatch(wanted: BatchRead): Promise<BatchRows> {
    requireCheckedServer(this.database);
    const entities = new Map<string, StateRow>();
    const logged = new Map<string, LoggedVersion>();
    for (const ref of wanted.entities) {
      const version = this.loggedVersionOf(entityKey(ref));
      if (version) logged.set(entityKey(ref), version);
      const row = this.database.entities.get(entityKey(ref));
      if (row === undefined) continue;
      const { entity, shard, state } = row;
      entities.set(entityKey(ref), { entity, shard, state });
    }
    const mutations = [...new Set(wanted.mutations)].flatMap((id) => [
      ...(this.database.mutations.get(id)?.values() ?? []),
    ]);
    mutations.sort(compareMutations);
    const bytes = [...entities.values()].reduce((sum, { state }) => sum + Buffer.byteLength(state), 0);
    if (bytes > (wanted.bytesMax ?? Infinity)) return { entities: [], mutations, logged, isTooLarge: true };
    return { entities: [...entities.values()], mutations, logged };
  }

  private loggedVersionOf(key: string): LoggedVersion | undefined {
    const last = new Map<Actor, number>();
    const waiting = new Set<Actor>();
    for (const { histories, discarded, unapplied } of this.database.shards)
      for (const dot of histories.get(key)?.toSorted((a, b) => a.seq - b.seq) ?? []) {
        const row = unapplied.get(dotKey(dot));
        if (row && row.reason !== undecidedReason) waiting.add(dot.actor);
        if (!row && !waiting.has(dot.actor) && !discarded.has(dotKey(dot))) last.set(dot.actor, dot.seq);
      }
    const snapshot = this.database.baseSnapshots.get(key);
    return last.size > 0 || snapshot ? { last, snapshotEvents: snapshot?.events ?? 0 } : undefined;
  }

  async states(entities: readonly EntityRef[], bytesMax: number): Promise<readonly FoundState[]> {
    requireCheckedServer(this.database);
    const unapplied = new Set<string>();
    for (const table of this.database.shards)
      for (const { entity } of table.unapplied.values()) unapplied.add(entityKey(entity));
    const found: FoundState[] = [];
    let bytes = 0;
    for (const entity of entities) {
      const key = entityKey(entity);
      const state = this.database.entities.get(key)?.state;
      const isPatched = (this.database.wholeRows.get(key)?.patchesLength ?? 0) > 0;
      const isRowMissing = state === undefined && this.loggedVersionOf(key) !== undefined;
      const floors = state === undefined ? floorsOf(this.database, entity.type) : undefined;
      found.push({
        state,
        hasUnapplied: unapplied.has(key),
        ...(isPatched && { isPatched }),
        ...(isRowMissing && { isRowMissing }),
        ...(floors !== undefined && floors.size > 0 && { floors }),
      });
      bytes += Buffer.byteLength(state ?? '');
      if (bytes >= bytesMax) break;
    }
    return found;
  }

  async listEntities(
    type: string,
    after: string | undefined,
    limit: number,
    bytesMax = Infinity,
    { which = 'live', prefix = '' }: ListScope = {},
  ): Promise<readonly ListedRow[]> {
    if (this.beforePage) await this.beforePage();
    requireCheckedServer(this.database);
    const rest = entitiesOf(this.database, type, which !== 'live').filter(
      ({ entity: { id }, conflicts }) =>
        (after === undefined || compareUtf8(id, after) > 0) &&
        id.startsWith(prefix) &&
        (which !== 'conflicted' || conflicts !== undefined),
    );
    return listed(this.database, firstById(rest, limit), bytesMax);
  }

  async listStates(
    type: string,
    after: string | undefined,
    limit: number,
    bytesMax = Infinity,
  ): Promise<readonly StateRow[]> {
    if (this.beforePage) await this.beforePage();
    requireCheckedServer(this.database);
    const rest = entitiesOf(this.database, type, true).filter(
      ({ entity }) => compareUtf8(entity.id, after ?? '') > 0,
    );
    const page = firstById(rest, limit).map(({ entity, shard, state }) => ({ entity, shard, state }));
    return firstBytes(page, bytesMax, ({ state }) => Buffer.byteLength(state));
  }

  async checkpoint(entity: EntityRef): Promise<CheckpointRow | undefined> {
    return this.database.checkpoints.get(entityKey(entity));
  }

  async saveCheckpoint(checkpoint: CheckpointRow, version = emptyVector): Promise<void> {
    const { checkpoints, isServerChecked } = this.database;
    if (!isServerChecked || isPurged(this.database, checkpoint, version)) return;
    const key = entityKey(checkpoint.entity);
    if (checkpoint.events >= (checkpoints.get(key)?.events ?? 0)) checkpoints.set(key, checkpoint);
  }
}
