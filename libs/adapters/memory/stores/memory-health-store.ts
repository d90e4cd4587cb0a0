import type { HealthStore } from '@atoll/engine/ports/stores/health-store.js';
import type { MemoryDatabase } from '../memory-database.js';

export class MemoryHealthStore implements HealthStore {
  constructor(private readonly database: MemoryDatabase) {}

  async checkWritable(): Promise<void> {}

  async nowMillis(): Promise<number> {
    return this.database.nowMillis();
  }
}
