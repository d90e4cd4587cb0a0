import { getOrPut } from '@atoll/core/encoding/collections.js';
import type { Json } from '@atoll/core/encoding/json.js';
import { describeInEvent } from '@atoll/core/entity/description-codec.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import type { Event, StoredEvent } from '@atoll/core/events/event.js';
import type { ShardState } from '../shard/shard-state.js';

/**
 * Which fields the stream of this region has described in a shard, with the events of one batch. A stream has no gaps, so a region
 * that stores an event has also received the descriptions of its fields (PROTOCOL §12).
 */
export class BatchDescriptions {
  private readonly added = new Map<EntityType, Set<string>>();

  constructor(private readonly committed: ShardState['described']) {}

  /**
   * What the next event has to describe; nearly always nothing.
   *
   * @param earlier the events of its group before it, which the batch has not stored yet
   */
  missing(type: EntityType, changes: Event['changes'], earlier: readonly StoredEvent[]): Json | undefined {
    const before = this.committed.get(type);
    if (before && changes.every(({ field }) => before.has(field))) return undefined;
    const added = this.added.get(type);
    const inGroup = earlier
      .filter(({ event }) => event.description !== undefined && event.entity.type === type.name)
      .map(({ event }) => new Set(fieldsOf(event.changes)));
    const described = [before, added, ...inGroup].filter((fields) => fields !== undefined);
    const names = fieldsOf(changes).filter((name) => !described.some((fields) => fields.has(name)));
    // A delete has no fields, but it may be the first event of its type.
    return described.length > 0 && names.length === 0 ? undefined : describeInEvent(type, names);
  }

  /** The batch has stored an event with a description. */
  add(type: EntityType, changes: Event['changes']): void {
    const fields = getOrPut(this.added, type, () => new Set<string>());
    for (const { field } of changes) fields.add(field);
  }

  afterCommit(): void {
    for (const [type, fields] of this.added)
      this.committed.set(type, new Set([...(this.committed.get(type) ?? []), ...fields]));
  }
}

function fieldsOf(changes: Event['changes']): readonly string[] {
  return changes.map(({ field }) => field);
}
