import { withWritten, type CatalogWrite } from '@atoll/core/entity/catalog.js';
import type { CatalogRow, CatalogStore } from '@atoll/engine/ports/stores/catalog-store.js';
import { lockCatalog, parseEntry, readCatalog, storeEntry } from '../catalog.js';
import type { Statement } from '../protocol/binary-query.js';
import type { StoreContext } from './store-context.js';

const readChanged: Statement = {
  name: 'atoll_catalog_changed',
  text: 'select entry::text, version from atoll.catalog where version > $1',
};

/** Ends the lock of a process that is paused or disconnected. Batches of other processes wait for it. */
const idleMillisMax = 3_000;

export class PostgresCatalogStore implements CatalogStore {
  constructor(private readonly context: StoreContext) {}

  async changedAfter(after: number): Promise<readonly CatalogRow[]> {
    const rows = await this.context.brief.run(readChanged, [after]);
    return rows
      .map(([entry, version]) => ({ entry: parseEntry(entry as string), version: Number(version) }))
      .sort((a, b) => a.version - b.version);
  }

  addWritten(write: CatalogWrite): Promise<void> {
    return this.context.reads.transaction(async (client) => {
      await client.query(`set local idle_in_transaction_session_timeout = ${idleMillisMax}`);
      await lockCatalog(client);
      const catalog = await readCatalog(client, write.type);
      await storeEntry(client, withWritten(catalog.get(write.type), write));
    });
  }
}
