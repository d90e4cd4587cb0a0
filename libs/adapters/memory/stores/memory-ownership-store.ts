import type { ShardActors } from '@atoll/core/lifecycle/shard-actors.js';
import type { RegionIdentity } from '@atoll/engine/ports/event-log.js';
import type {
  Fence,
  ProcessRow,
  ShardOwner,
  OwnedShard,
  OwnershipStore,
} from '@atoll/engine/ports/stores/ownership-store.js';
import type { MemoryDatabase, ShardTable } from '../memory-database.js';
import { fenceOf, compareBytes } from './table-rows.js';

/** How long a process stays listed after its last renewal. */
const processForgottenMillis = 3_600_000;

export class MemoryOwnershipStore implements OwnershipStore {
  constructor(
    private readonly database: MemoryDatabase,
    private readonly identity: RegionIdentity,
    private readonly protocolVersion: number,
  ) {}

  private get isOutdated(): boolean {
    return this.protocolVersion < this.database.protocol.inUse;
  }

  async takeOver(
    shard: number,
    process: Pick<ProcessRow, 'id' | 'address'>,
    leaseMillis: number,
  ): Promise<
    | { readonly kind: 'taken'; readonly ownerEpoch: number }
    | { readonly kind: 'held'; readonly by: ShardOwner }
  > {
    const table = this.database.shard(shard);
    const now = this.database.nowMillis();
    const isLeased = table.owner !== process.id && this.leaseEndOf(shard) >= now;
    if (!this.database.isServerChecked || isLeased || this.isOutdated)
      return { kind: 'held', by: this.ownerOf(shard, table) };
    table.owner = process.id;
    table.address = process.address;
    table.ownerEpoch += 1;
    table.leaseUntilMillis = now + leaseMillis;
    return { kind: 'taken', ownerEpoch: table.ownerEpoch };
  }

  async raiseOwnerEpoch(
    shard: number,
    ownerEpoch: number,
  ): Promise<{ readonly kind: 'kept'; readonly fence: Fence } | { readonly kind: 'lost' }> {
    const table = this.database.shard(shard);
    if (table.ownerEpoch !== ownerEpoch) return { kind: 'lost' };
    table.ownerEpoch += 1;
    return { kind: 'kept', fence: fenceOf(table) };
  }

  async renew(
    process: Omit<ProcessRow, 'ageMillis'>,
    shards: readonly OwnedShard[],
    leaseMillis: number,
  ): Promise<readonly number[]> {
    const now = this.database.nowMillis();
    const { processes } = this.database;
    const lease = { shards: shards.map(({ shard }) => shard), untilMillis: now + leaseMillis };
    processes.set(process.id, {
      ...process,
      protocolVersion: this.protocolVersion,
      lastSeenMillis: now,
      lease,
    });
    for (const [id, row] of processes)
      if (now - row.lastSeenMillis > processForgottenMillis) processes.delete(id);
    return shards
      .filter(({ shard, ownerEpoch }) => this.database.shard(shard).ownerEpoch !== ownerEpoch)
      .map(({ shard }) => shard)
      .sort((a, b) => a - b);
  }

  async countRenewal(): ReturnType<OwnershipStore['countRenewal']> {
    const { database } = this;
    if (database.identity.actor !== this.identity.actor) return undefined;
    if (database.isServerChecked && this.isOutdated) return undefined;
    if (database.isServerChecked) database.renewals += 1;
    return {
      renewals: database.renewals,
      serverStart: String(database.serverStart),
      isServerChecked: database.isServerChecked && database.loss === undefined,
      protocolInUse: database.protocol.inUse,
    };
  }

  async release(shards: readonly OwnedShard[], stoppedProcess?: string): Promise<void> {
    if (stoppedProcess !== undefined) this.database.processes.delete(stoppedProcess);
    for (const { shard, ownerEpoch } of shards) {
      const table = this.database.shard(shard);
      if (table.ownerEpoch === ownerEpoch) table.leaseUntilMillis = -Infinity;
    }
  }

  async stillOwned(shards: readonly OwnedShard[]): Promise<readonly number[]> {
    return shards
      .filter(({ shard, ownerEpoch }) => this.database.shard(shard).ownerEpoch === ownerEpoch)
      .map(({ shard }) => shard)
      .sort((a, b) => a - b);
  }

  async owners(): Promise<readonly ShardOwner[]> {
    return this.database.shards.map((table, shard) => this.ownerOf(shard, table));
  }

  async processes(): Promise<readonly ProcessRow[]> {
    const now = this.database.nowMillis();
    return [...this.database.processes]
      .map(([id, { lastSeenMillis, lease: _lease, protocolVersion: _version, ...row }]) => ({
        ...row,
        id,
        ageMillis: now - lastSeenMillis,
      }))
      .sort((a, b) => compareBytes(a.id, b.id));
  }

  async saveActors(shard: number, ownerEpoch: number, actors: ShardActors): Promise<boolean> {
    const table = this.database.shard(shard);
    if (table.ownerEpoch !== ownerEpoch) return false;
    table.actors = actors;
    return true;
  }

  async isDrained(): Promise<boolean> {
    return this.database.isDrained;
  }

  async setDrained(isDrained: boolean): Promise<void> {
    this.database.isDrained = isDrained;
  }

  /** The lease of its owner extends that of a shard, unless the shard was released. */
  private leaseEndOf(shard: number): number {
    const { owner, leaseUntilMillis } = this.database.shard(shard);
    const lease = this.database.processes.get(owner)?.lease;
    const isExtended = Number.isFinite(leaseUntilMillis) && lease?.shards.includes(shard) === true;
    return isExtended ? Math.max(leaseUntilMillis, lease.untilMillis) : leaseUntilMillis;
  }

  private ownerOf(shard: number, table: ShardTable): ShardOwner {
    const { owner, address, ownerEpoch, batch, actors } = table;
    const leaseRemainingMillis = Math.max(0, this.leaseEndOf(shard) - this.database.nowMillis());
    return { shard, owner, address, ownerEpoch, batch, leaseRemainingMillis, actors };
  }
}
