import { type TypeDescription, combineDescriptions } from '@atoll/core/entity/type-compatibility.js';
import type { TypeStore } from '@atoll/engine/ports/stores/type-store.js';
import { lockTypes, storeType, readTypes } from '../declared-types.js';
import type { StoreContext } from './store-context.js';

export class PostgresTypeStore implements TypeStore {
  constructor(private readonly context: StoreContext) {}

  learnTypes(added: readonly TypeDescription[]): Promise<readonly TypeDescription[]> {
    return this.context.reads.transaction(async (client) => {
      if (added.length === 0) return readTypes(client);
      const stored = new Map(await lockTypes(client));
      for (const one of added) {
        const joined = combineDescriptions(stored.get(one.name), one);
        stored.set(one.name, joined);
        await storeType(client, joined);
      }
      return [...stored.values()];
    });
  }
}
