import { isDeclared, type EntityType, type EntityTypes } from '@atoll/core/entity/entity-type.js';
import { OperatingError } from '@atoll/core/errors.js';

/** The entity types that requests can name. The catalog also knows types that only other releases declare. */
export class KnownTypes {
  constructor(readonly all: EntityTypes) {}

  /** The types that this release declares. */
  declared(): readonly EntityType[] {
    return [...this.all.values()].filter(isDeclared);
  }

  /** @throws OperatingError unknown_type, also for a type that only the catalog has */
  requireDeclared(name: string): EntityType {
    const type = this.requireKnown(name);
    if (isDeclared(type)) return type;
    const detail = `The release in this region does not declare the entity type '${name}'. Clients can only delete its entities.`;
    throw new OperatingError('unknown_type', detail);
  }

  /** @throws OperatingError unknown_type */
  requireKnown(name: string): EntityType {
    const type = this.all.get(name);
    if (type) return type;
    const names = this.declared()
      .map((declared) => declared.name)
      .join(', ');
    throw new OperatingError('unknown_type', `There is no entity type '${name}'. The types are ${names}.`);
  }
}
