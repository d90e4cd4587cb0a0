import type { EntityRef } from '@atoll/core/events/event.js';
import type { Json } from '@atoll/core/encoding/json.js';
import { decodeEntity, type EntityState } from '@atoll/core/entity/entity-state.js';
import type { EntityTypes } from '@atoll/core/entity/entity-type.js';
import { parseJson } from '@atoll/core/encoding/parse-json.js';
import { memoryOf, memoryOfText } from '../runtime/memory-size.js';
import { SecondChanceCache } from '../runtime/second-chance-cache.js';

/** The committed state of an entity. */
export interface CachedEntity {
  readonly entity: EntityRef;
  readonly shard: number;
  readonly state: EntityState;
  /** Length of the stored state, as text. */
  readonly textLength?: number;
}

interface EncodedEntity extends Pick<CachedEntity, 'entity' | 'shard'> {
  /** The state, as it is stored in the database. */
  readonly text: string;
  readonly bytes: number;
}

type DecodedEntity = CachedEntity & EncodedEntity;

export interface EntityCacheParts {
  /** Limit of the memory (INV-15). */
  readonly bytesMax: number;
  readonly types: EntityTypes;
}

/** Memory of an entry besides its strings and state. */
const encodedBytes = 200;
const decodedBytes = 250;
/** The part of the limit for decoded entities. */
const decodedShare = 1 / 8;

/**
 * Entities of the shards that this process owns, within a limit in bytes. An entity is in one of two parts. When a part is full,
 * its least recently used entities move on:
 *
 *     decoded ──► encoded ──► only in the database
 *
 * Only entities in use are kept decoded. The others are kept as one string each, because the garbage collector visits
 * every live object, about twenty per decoded entity: with 100,000 of them that took a fifth of the time of a write.
 * Decoding one takes a few microseconds.
 */
export class EntityCache {
  private readonly decoded: SecondChanceCache<DecodedEntity>;
  private readonly encoded: SecondChanceCache<EncodedEntity>;

  constructor(private readonly parts: EntityCacheParts) {
    const { bytesMax } = parts;
    this.decoded = new SecondChanceCache(bytesMax * decodedShare, (key, entity) => this.encode(key, entity));
    this.encoded = new SecondChanceCache(bytesMax * (1 - decodedShare), () => undefined);
  }

  get(key: string): CachedEntity | undefined {
    const found = this.decoded.get(key);
    if (found) return found;
    const encoded = this.encoded.remove(key);
    return encoded && this.decode(key, encoded);
  }

  /** @param text the entity's state as it is stored in the database */
  set(key: string, { entity, shard, state }: CachedEntity, text: string): CachedEntity {
    const bytes = decodedBytes + memoryOfStrings(key, entity, text) + memoryOf(state);
    const decoded = { entity, shard, state, textLength: text.length, text, bytes };
    if (!this.decoded.set(key, decoded)) this.encoded.remove(key);
    return decoded;
  }

  remove(key: string): void {
    for (const part of [this.decoded, this.encoded]) part.remove(key);
  }

  /** Drops all entities of a shard that this process no longer owns. */
  lost(shard: number): void {
    for (const part of [this.decoded, this.encoded]) part.removeWhere((entity) => entity.shard === shard);
  }

  get bytes(): number {
    return this.decoded.bytes + this.encoded.bytes;
  }

  private decode(key: string, { entity, shard, text }: EncodedEntity): CachedEntity | undefined {
    const type = this.parts.types.get(entity.type);
    if (!type) return undefined;
    return this.set(key, { entity, shard, state: decodeEntity(type, parseJson(text) as Json) }, text);
  }

  private encode(key: string, { entity, shard, text }: DecodedEntity): void {
    this.encoded.set(key, { entity, shard, text, bytes: encodedBytes + memoryOfStrings(key, entity, text) });
  }
}

function memoryOfStrings(key: string, { id }: EntityRef, text: string): number {
  return memoryOfText(key) + memoryOfText(id) + memoryOfText(text);
}
