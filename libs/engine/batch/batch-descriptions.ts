import { getOrPut } from '@atoll/core/encoding/collections.js';
import type { Json } from '@atoll/core/encoding/json.js';
import { describeInEvent } from '@atoll/core/entity/description-codec.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import type { Event } from '@atoll/core/events/event.js';
import type { ShardState } from '../shard/shard-state.js';

/**
 * Which fields the stream of this region has described in a shard, with the events of one batch. A stream has no gaps, so a region
 * that stores an event has also received the descriptions of its fields (PROTOCOL §12).
 */
export class BatchDescriptions {
  private readonly added = new Map<EntityType, Set<string>>();

  constructor(private readonly committed: ShardState['described']) {}

  /** What the next event has to describe; nearly always nothing. */
  missing(type: EntityType, changes: Event['changes']): Json | undefined {
    const [before, added] = [this.committed.get(type), this.added.get(type)];
    const isNew = ({ field }: Event['changes'][number]): boolean => !before?.has(field) && !added?.has(field);
    if ((before ?? added) && !changes.some(isNew)) return undefined;
    return describeInEvent(
      type,
      changes.filter(isNew).map(({ field }) => field),
    );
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
