import { dotKey, formatDot } from '@atoll/core/clocks/dot.js';
import { replacing } from '@atoll/core/crdt/replaced-policy.js';
import type { Json } from '@atoll/core/encoding/json.js';
import { decodeEntity } from '@atoll/core/entity/entity-state.js';
import { fieldOf, type EntityType } from '@atoll/core/entity/entity-type.js';
import { entityKey, type Event } from '@atoll/core/events/event.js';
import type { ShardCommit } from '@atoll/engine/ports/stores/shard-store.js';
import { findSeq, type MemoryDatabase } from '@atoll/adapters/memory/memory-database.js';
import type { Origins } from '@atoll/test/properties/conflict-promise.js';
import { addedField, typesOfRelease } from '../world/entity-types.js';
import { compactedFrom } from './compacted-events.js';

interface Origin {
  /** The hashes of the events that the context names. */
  readonly seenHashes: string;
  /** The stored state of the entity after the commit. It names the revisions of its fields. */
  readonly state: string | undefined;
}

/** Remembers what a region had when it created an event. After a revision or a fork, a replay of the log gives something else. */
export class EventOrigins {
  private readonly byHash = new Map<string | undefined, Origin>();

  committed(database: MemoryDatabase, { events }: ShardCommit): void {
    for (const { event, hash } of events) {
      if (event.dot.actor !== database.identity.actor) continue;
      const state = database.entities.get(entityKey(event.entity))?.state;
      this.byHash.set(hash, { seenHashes: seenHashes(database, event), state });
    }
  }

  /** @param events those of one entity in the database */
  of(database: MemoryDatabase, type: EntityType, events: readonly Event[]): Origins {
    const disputed = disputedTypes(type);
    const earlierTypes = new Map<string, readonly EntityType[]>();
    const onLostBranch: Event[] = [];
    for (const event of events) {
      const origin = this.byHash.get(hashOf(database, event));
      if (!origin) continue;
      if (origin.seenHashes !== seenHashes(database, event)) onLostBranch.push(event);
      if (
        disputed &&
        origin.state !== undefined &&
        decodeEntity(type, JSON.parse(origin.state) as Json).isOutdated
      )
        earlierTypes.set(dotKey(event.dot), disputed);
    }
    return { earlierTypes, onLostBranch };
  }
}

/** The type with each policy that its added field has had; `undefined` if that has no revision. */
function disputedTypes(type: EntityType): readonly EntityType[] | undefined {
  if (type.fields.get(addedField)?.revision === undefined) return undefined;
  return [typesOfRelease.second, typesOfRelease.rival].map((types) => {
    const policy = replacing(fieldOf(types.get(type.name)!, addedField).policy);
    return { ...type, fields: new Map(type.fields).set(addedField, { policy }) };
  });
}

function seenHashes(database: MemoryDatabase, { shard, context }: Event): string {
  return [...context]
    .map(([actor, seq]) => hashOf(database, { shard, dot: { actor, seq } }))
    .sort()
    .join();
}

function hashOf(database: MemoryDatabase, { shard, dot }: Pick<Event, 'shard' | 'dot'>): string | undefined {
  const stream = database.shard(shard).events.get(dot.actor) ?? [];
  const { at, found } = findSeq(stream, dot.seq);
  return (found ? stream[at] : compactedFrom(database).events.get(formatDot(dot, shard))?.record)?.hash;
}
