import { membershipType } from '@atoll/core/consensus/records.js';
import type { EntityType, EntityTypes } from '@atoll/core/entity/entity-type.js';

/**
 * The types by which a process applies events and shows entities. Components keep the maps for ever: they grow, and a type that
 * learns a field is replaced in them. Only `KnownTypes` changes them.
 */
export class AppliedTypes {
  private readonly named: Map<string, EntityType>;
  private readonly withOwn: Map<string, EntityType>;

  /** @param declared what the code of this region declares */
  constructor(readonly declared: EntityTypes) {
    this.named = new Map(declared);
    this.withOwn = new Map([...declared, [membershipType.name, membershipType]]);
  }

  /** The types that clients can name. */
  get ofUsers(): EntityTypes {
    return this.named;
  }

  /** The same types, and those of the service itself. */
  get all(): EntityTypes {
    return this.withOwn;
  }

  set(type: EntityType): void {
    this.named.set(type.name, type);
    this.withOwn.set(type.name, type);
  }
}
