import type { TypeDescription } from '@atoll/core/entity/type-compatibility.js';

/** The descriptions of the entity types that the region knows. */
export interface TypeStore {
  /**
   * Adds the fields and statuses that only these descriptions have to the stored ones. Where both describe a field, the stored
   * policy stays.
   *
   * @returns all stored descriptions, one per type
   */
  learnTypes(descriptions: readonly TypeDescription[]): Promise<readonly TypeDescription[]>;
}
