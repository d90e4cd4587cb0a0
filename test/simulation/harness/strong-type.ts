import type { EntityType, Field } from '@atoll/core/entity/entity-type.js';
import { lastWriterWins } from '@atoll/core/crdt/policies.js';

/** A strong entity type for tests: one register `state`, where nothing else is said. */
export function strongType(
  name: string,
  more: { readonly fields?: Readonly<Record<string, Field>>; readonly acks?: EntityType['acks'] } = {},
): EntityType {
  const { fields = { state: { policy: lastWriterWins() } }, acks } = more;
  return {
    name,
    schemaVersion: 1,
    onDelete: 'update-wins',
    consistency: 'strong',
    ...(acks && { acks }),
    fields: new Map(Object.entries(fields)),
  };
}
