import { dotKey, type Actor } from '@atoll/core/clocks/dot.js';
import { assert } from '@atoll/core/encoding/assert.js';
import { withOwnDeclared } from '@atoll/core/entity/catalog.js';
import type { BootstrapProgress, Snapshot } from '@atoll/core/lifecycle/bootstrap-progress.js';
import { LogUnavailable } from '@atoll/engine/ports/event-log.js';
import type {
  BootstrapReader,
  BootstrapSource,
  BootstrapStep,
  BootstrapTarget,
} from '@atoll/engine/ports/region-database.js';
import type { EventRecord, MemoryDatabase } from './memory-database.js';
import { pack, unpack } from './pack.js';

interface HeldSnapshot {
  readonly id: string;
  readonly database: MemoryDatabase;
  /** Everything but the bytes of events. */
  readonly tables: string;
  readonly isHeld: () => boolean;
}

/**
 * The snapshots that each database holds, by the region that bootstraps from them. A restored volume has
 * none.
 */
const snapshotsOf = new WeakMap<MemoryDatabase, Map<string, HeldSnapshot>>();

/** A database in memory from which other regions bootstrap, as one process uses it. */
export class MemoryBootstrapSource implements BootstrapSource {
  readonly format: string;
  /** The snapshots of this process end when it returns false. */
  isAlive = (): boolean => true;
  private readonly snapshots: Map<string, HeldSnapshot>;

  constructor(private readonly database: MemoryDatabase) {
    this.format = `memory ${database.identity.shards}`;
    this.snapshots = snapshotsOf.get(database) ?? new Map();
    snapshotsOf.set(database, this.snapshots);
  }

  async openSnapshot(region: string): Promise<Snapshot> {
    const database = this.database.copy();
    const { nowMillis: _clock, ...tables } = database.copy();
    for (const { events } of tables.shards)
      for (const record of [...events.values()].flat()) Object.assign(record, { bytes: undefined });
    const id = `${database.serverStart} ${(this.database.snapshotsOpened += 1)}`;
    const isHeld = (): boolean => this.isAlive() && this.database.serverStart === database.serverStart;
    this.snapshots.set(region, { id, database, tables: pack(tables), isHeld });
    return { id, rows: database.entities.size };
  }

  async closeSnapshot(region: string): Promise<void> {
    this.snapshots.delete(region);
  }

  async read<T>(
    id: string | undefined,
    work: (reader: BootstrapReader) => Promise<T>,
  ): Promise<T | undefined> {
    const snapshot = [...this.snapshots.values()].find((one) => one.id === id && one.isHeld());
    if (id !== undefined && !snapshot) return undefined;
    const database = snapshot?.database ?? this.database;
    if (!database.isServerChecked || database.loss !== undefined)
      throw new LogUnavailable('it is not certain that its database has all commits');
    return work(readerOf(database, snapshot?.tables ?? ''));
  }
}

function readerOf(database: MemoryDatabase, tables: string): BootstrapReader {
  return {
    heads: async () =>
      database.shards.flatMap(({ cursors }, shard) =>
        [...cursors.values()].flatMap(({ actor, stored: seq, hash }) =>
          seq > 0 ? { shard, actor, seq, hash } : [],
        ),
      ),
    async events({ shard, actor, from, upTo, limit, bytesMax }) {
      const stream = database.shard(shard).events.get(actor) ?? [];
      const records: EventRecord[] = [];
      let bytes = 0;
      for (const record of stream.filter(({ seq }) => seq >= from && seq <= upTo).slice(0, limit)) {
        records.push(record);
        bytes += record.bytes.length;
        if (bytes >= bytesMax) break;
      }
      const last = records.at(-1);
      return {
        rows: pack({ shard, records }),
        count: records.length,
        bytes,
        previousHash: stream.find(({ seq }) => seq === from - 1)?.hash,
        ...(last && { last: { seq: last.seq, hash: last.hash } }),
      };
    },
    async tables(after, bytesMax) {
      const from = Number(after ?? 0);
      const end = from + bytesMax;
      const isLast = end >= tables.length;
      const count = isLast ? database.entities.size : 0;
      return { rows: tables.slice(from, end), count, next: isLast ? undefined : String(end) };
    },
  };
}

/** A database in memory that is bootstrapped from another database, as one process uses it. */
export class MemoryBootstrapTarget implements BootstrapTarget {
  private readonly actor: Actor;

  /** @param newActor returns an actor that no database has had */
  constructor(
    private readonly database: MemoryDatabase,
    private readonly newActor: () => Actor,
  ) {
    this.actor = database.identity.actor;
  }

  async begin(progress: BootstrapProgress): Promise<boolean> {
    const { database } = this;
    const hasEvents = database.shards.some(({ cursors }) =>
      [...cursors.values()].some(({ stored }) => stored > 0),
    );
    if (hasEvents || database.bootstrapping || database.identity.actor !== this.actor) return false;
    database.bootstrapping = { steps: 0, progress, events: new Map(), tables: '' };
    database.loss ??= 'its database is an unfinished bootstrap';
    for (const table of database.shards)
      Object.assign(table, {
        owner: '',
        address: '',
        ownerEpoch: table.ownerEpoch + 1,
        leaseUntilMillis: Infinity,
      });
    return true;
  }

  async read(): ReturnType<BootstrapTarget['read']> {
    const { bootstrapping } = this.database;
    return bootstrapping && { steps: bootstrapping.steps, progress: bootstrapping.progress };
  }

  async store(
    steps: number,
    { progress, discards, events = [], tables = '' }: BootstrapStep,
  ): Promise<boolean> {
    const { bootstrapping } = this.database;
    if (bootstrapping?.steps !== steps) return false;
    if (discards === 'all') bootstrapping.events.clear();
    for (const { rows, proof } of events) {
      const { shard, records } = unpack(rows) as { shard: number; records: readonly EventRecord[] };
      for (const record of records) {
        const key = `${shard} ${dotKey(record)}`;
        assert(!bootstrapping.events.has(key), 'an event is copied once');
        bootstrapping.events.set(key, proof && record === records.at(-1) ? { ...record, proof } : record);
      }
    }
    Object.assign(bootstrapping, {
      steps: steps + 1,
      progress,
      tables: (discards ? '' : bootstrapping.tables) + tables,
    });
    return true;
  }

  async finish(steps: number, replaces: readonly Actor[] | undefined): Promise<boolean> {
    const { database } = this;
    const { bootstrapping, identity, indexes, indexBuildStep, serverStart } = database;
    if (bootstrapping?.steps !== steps) return false;
    const tables = unpack(bootstrapping.tables) as MemoryDatabase;
    for (const [shard, table] of tables.shards.entries()) {
      for (const record of [...table.events.values()].flat()) {
        const copied = bootstrapping.events.get(`${shard} ${dotKey(record)}`);
        assert(copied?.hash === record.hash, 'a bootstrapped database has each event of its snapshot');
        const { bytes, proof } = copied;
        Object.assign(record, { bytes: Uint8Array.from(bytes) }, proof && { proof: Uint8Array.from(proof) });
      }
      table.retentionProgress.clear();
      table.outbox = [];
    }
    const own = { identity, indexes, indexBuildStep, serverStart, renewals: 0, bootstrapping: undefined };
    const { catalog, protocol } = database;
    Object.assign(database, tables, own, { protocol, isDrained: false });
    for (const [type, { entry }] of catalog)
      database.storeInCatalog(withOwnDeclared(database.catalog.get(type)?.entry, entry));
    database.replaceActor(this.newActor(), replaces);
    return true;
  }
}
