import type { TypeDescription } from '@atoll/core/entity/type-compatibility.js';
import type { TypeStore } from '@atoll/engine/ports/stores/type-store.js';
import type { MemoryDatabase } from '../memory-database.js';

export class MemoryTypeStore implements TypeStore {
  constructor(private readonly database: MemoryDatabase) {}

  async learnTypes(descriptions: readonly TypeDescription[]): Promise<readonly TypeDescription[]> {
    return this.database.learnTypes(descriptions);
  }
}
