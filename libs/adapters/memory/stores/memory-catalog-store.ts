import { withWritten, type CatalogWrite } from '@atoll/core/entity/catalog.js';
import type { CatalogRow, CatalogStore } from '@atoll/engine/ports/stores/catalog-store.js';
import type { MemoryDatabase } from '../memory-database.js';

export class MemoryCatalogStore implements CatalogStore {
  constructor(private readonly database: MemoryDatabase) {}

  async changedAfter(version: number): Promise<readonly CatalogRow[]> {
    return [...this.database.catalog.values()].filter((row) => row.version > version);
  }

  async addWritten(write: CatalogWrite): Promise<void> {
    this.database.storeInCatalog(withWritten(this.database.catalog.get(write.type)?.entry, write));
  }
}
