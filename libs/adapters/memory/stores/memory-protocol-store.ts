import type { ProtocolStore, StoredProtocol } from '@atoll/engine/ports/stores/protocol-store.js';
import type { MemoryDatabase } from '../memory-database.js';

export class MemoryProtocolStore implements ProtocolStore {
  constructor(private readonly database: MemoryDatabase) {}

  async read(): Promise<StoredProtocol> {
    return this.database.protocol;
  }

  async hasProcessBelow(version: number, ageMillisMax: number): Promise<boolean> {
    const sinceMillis = this.database.nowMillis() - ageMillisMax;
    return [...this.database.processes.values()].some(
      ({ protocolVersion, lastSeenMillis }) => protocolVersion < version && lastSeenMillis > sinceMillis,
    );
  }

  async switchTo(version: number): Promise<boolean> {
    const { processes, protocol, shards } = this.database;
    if (protocol.inUse > version || (protocol.inUse === version && protocol.isSwitched)) return false;
    this.database.protocol = { inUse: version, isSwitched: true };
    for (const table of shards) {
      if (table.owner === '' || (processes.get(table.owner)?.protocolVersion ?? 0) >= version) continue;
      table.owner = '';
      table.address = '';
      table.ownerEpoch += 1;
      table.leaseUntilMillis = -Infinity;
    }
    return true;
  }

  async lowerTo(version: number): Promise<void> {
    const { isConfirmed, protocol, shards } = this.database;
    const isInUse = shards.some(({ lastSeq, cursors }) => lastSeq > 0 || (isConfirmed && cursors.size > 0));
    if (protocol.isSwitched || protocol.inUse <= version || isInUse) return;
    this.database.protocol = { inUse: version, isSwitched: false };
  }
}
