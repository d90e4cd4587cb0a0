import type { OutboxHead, OutboxRow, OutboxStore } from '@atoll/engine/ports/stores/outbox-store.js';
import type { MemoryDatabase } from '../memory-database.js';
import { firstBytes, requireCheckedServer } from './table-rows.js';

export class MemoryOutboxStore implements OutboxStore {
  constructor(private readonly database: MemoryDatabase) {}

  async read(
    ...[type, positions, { limit, bytesMax }]: Parameters<OutboxStore['read']>
  ): Promise<readonly OutboxRow[]> {
    requireCheckedServer(this.database);
    return positions
      .toSorted((a, b) => a.shard - b.shard)
      .flatMap(({ shard, after, batch }) => {
        const rows = this.database
          .shard(shard)
          .outbox.filter((row) => row.entity.type === type && row.sequence > after && row.batch <= batch)
          .slice(0, limit)
          .map(({ sequence, entity, id, body }) => ({ shard, sequence, entity, id, body }));
        return firstBytes(rows, bytesMax, ({ body }) => Buffer.byteLength(body));
      });
  }

  async remove(...[type, ranges]: Parameters<OutboxStore['remove']>): Promise<void> {
    for (const { shard, after, upTo } of ranges) {
      const table = this.database.shard(shard);
      table.outbox = table.outbox.filter(
        ({ entity, sequence }) => entity.type !== type || sequence <= after || sequence > upTo,
      );
    }
  }

  async heads(): Promise<readonly OutboxHead[]> {
    return this.database.shards.flatMap(({ outbox }) => {
      const oldest = new Map(outbox.toReversed().map((row) => [row.entity.type, row]));
      return [...oldest].map(([type, { shard, sequence, storedMillis }]) => ({
        type,
        shard,
        sequence,
        ageMillis: this.database.nowMillis() - storedMillis,
      }));
    });
  }

  async count(limit: number): Promise<number> {
    return Math.min(
      limit,
      this.database.shards.reduce((sum, { outbox }) => sum + outbox.length, 0),
    );
  }
}
