import { includes, join, meet, type VersionVector } from '@atoll/core/clocks/version-vector.js';
import type { EntityRef, Event } from '@atoll/core/events/event.js';
import type { Json } from '@atoll/core/encoding/json.js';
import type { ConflictIndex } from '@atoll/core/conflicts/conflict-index.js';
import type { TrackedConflict } from '@atoll/core/conflicts/resolution-tracker.js';
import { decodeEntity, type EntityState } from '@atoll/core/entity/entity-state.js';
import type { EntityTypes } from '@atoll/core/entity/entity-type.js';
import { parseJson } from '@atoll/core/encoding/parse-json.js';
import type { Writable } from '@atoll/core/encoding/collections.js';
import { SecondChanceCache } from '../runtime/second-chance-cache.js';

/** The committed state of an entity, with its latest events. */
export interface CachedEntity {
  readonly entity: EntityRef;
  readonly shard: number;
  readonly state: EntityState;
  /** Length of the stored state, as text. */
  readonly textLength?: number;
  /** `tail` holds all applied events that this vector does not include. */
  readonly tailAbove: VersionVector;
  readonly tail: readonly Event[];
  /** `bytesOf` the tail. Absent: 0. */
  readonly tailBytes?: number;
  /** Only of entities with many concurrent events: the index that finds their conflicts. */
  readonly index?: ReusableIndex;
  /** The conflicts that `state.conflicts` summarizes. Absent: they are in the database only. */
  readonly conflicts?: readonly TrackedConflict[] | undefined;
}

/**
 * An index that the next batch takes over. Only one batch can: it adds its events to the index, and cannot undo that if
 * it is not committed.
 */
export class ReusableIndex {
  private index: ConflictIndex | undefined;
  readonly size: number;

  constructor(index: ConflictIndex) {
    this.index = index;
    this.size = index.size;
  }

  take(): ConflictIndex | undefined {
    const { index } = this;
    this.index = undefined;
    return index;
  }
}

interface EncodedEntity extends Omit<CachedEntity, 'state' | 'tailAbove' | 'index'> {
  /** The state, as it is stored in the database. */
  readonly text: string;
  /** Absent if `tail` is empty: then it is the version vector of the state. */
  readonly tailAbove?: VersionVector;
  readonly bytes: number;
}

interface DecodedEntity extends CachedEntity {
  readonly text: string;
  readonly bytes: number;
}

export interface EntityCacheParts {
  /** Limit of the estimated memory (INV-15). */
  readonly bytesMax: number;
  readonly types: EntityTypes;
  /** Events of the shard that every member region has applied. */
  readonly stable: (shard: number) => VersionVector;
}

/** Estimated memory of an entity, and of each of its events and conflicts, besides the text. */
const overheadBytes = 600;
/** The part of the limit that is for decoded entities. */
const decodedShare = 1 / 16;

/**
 * Entities of the shards that this process owns, within a limit in bytes. At the limit the least recently used ones are
 * dropped.
 *
 * Only entities in use are kept decoded. The others are kept as one string each, because the garbage collector visits
 * every live object, about twenty per decoded entity: with 100,000 of them that took a fifth of the time of a write.
 * Decoding one takes a few microseconds.
 */
export class EntityCache {
  private readonly decoded: SecondChanceCache<DecodedEntity>;
  private readonly encoded: SecondChanceCache<EncodedEntity>;

  constructor(private readonly parts: EntityCacheParts) {
    const decodedBytesMax = parts.bytesMax * decodedShare;
    this.encoded = new SecondChanceCache(parts.bytesMax - decodedBytesMax, () => undefined);
    this.decoded = new SecondChanceCache(decodedBytesMax, (key, entity) => this.encode(key, entity));
  }

  get(key: string): CachedEntity | undefined {
    const found = this.decoded.get(key);
    if (found) return found;
    const encoded = this.encoded.remove(key);
    return encoded && this.decode(key, encoded);
  }

  /** @param text the entity's state as it is stored in the database */
  set(key: string, committed: CachedEntity, text: string): CachedEntity {
    const { entity, shard, state, tailAbove, tail, tailBytes = 0, index, conflicts } = committed;
    const count = tail.length + (index?.size ?? 0) + (conflicts?.length ?? 0) + 1;
    const bytes = 2 * text.length + tailBytes + count * overheadBytes;
    const decoded: Writable<DecodedEntity> = {
      entity,
      shard,
      state,
      textLength: text.length,
      tailAbove,
      tail,
      tailBytes,
      text,
      bytes,
    };
    if (index) decoded.index = index;
    if (conflicts) decoded.conflicts = conflicts;
    // An entity is in one of the two caches.
    if (!this.decoded.set(key, decoded)) this.encoded.remove(key);
    return decoded;
  }

  /** Drops all entities of a shard that this process no longer owns. */
  lost(shard: number): void {
    this.decoded.deleteWhere((entity) => entity.shard === shard);
    this.encoded.deleteWhere((entity) => entity.shard === shard);
  }

  get bytes(): number {
    return this.decoded.bytes + this.encoded.bytes;
  }

  private decode(
    key: string,
    { entity, shard, text, tail, tailAbove, tailBytes = 0, conflicts }: EncodedEntity,
  ): CachedEntity | undefined {
    const type = this.parts.types.get(entity.type);
    if (!type) return undefined;
    const state = decodeEntity(type, parseJson(text) as Json);
    const known = { entity, shard, state, tail, tailAbove: tailAbove ?? state.seen, tailBytes, conflicts };
    return this.set(key, known, text);
  }

  private encode(key: string, decoded: DecodedEntity): void {
    const { entity, shard, text, conflicts } = decoded;
    const { tail, tailAbove } =
      decoded.tail.length === 0 ? decoded : withoutStable(decoded, this.parts.stable(shard));
    const tailBytes = tail === decoded.tail ? (decoded.tailBytes ?? 0) : bytesOf(tail);
    const count = tail.length + (conflicts?.length ?? 0);
    const bytes = text.length + tailBytes + overheadBytes / 2 + count * overheadBytes;
    const events = tail.length === 0 ? { tail: noEvents } : { tail, tailAbove, tailBytes };
    this.encoded.set(key, { entity, shard, text, ...events, bytes, ...(conflicts && { conflicts }) });
  }
}

const noEvents: readonly Event[] = [];

/** The length of all texts in the changes and descriptions of events. The rest of an event is small. */
export function bytesOf(events: readonly Event[]): number {
  let bytes = 0;
  for (const { changes, description = null } of events) {
    bytes += textLengthOf(description);
    for (const { change } of changes) bytes += textLengthOf(change);
  }
  return bytes;
}

function textLengthOf(json: Json): number {
  if (typeof json === 'string') return json.length;
  if (typeof json !== 'object' || json === null) return 0;
  let length = 0;
  for (const value of Object.values(json)) length += textLengthOf(value as Json);
  return length;
}

/**
 * Drops stable events from the tail: no event that is concurrent with them can still arrive. Only the oldest event is
 * checked first, because while a region is offline nothing becomes stable and tails grow long.
 */
export function withoutStable(
  { state, tail, tailAbove }: Pick<CachedEntity, 'state' | 'tail' | 'tailAbove'>,
  stable: VersionVector,
): Pick<CachedEntity, 'tail' | 'tailAbove'> {
  const [oldest] = tail;
  if (!oldest || !includes(stable, oldest.dot)) return { tail, tailAbove };
  const left = tail.filter(({ dot }) => !includes(stable, dot));
  return { tail: left, tailAbove: join(tailAbove, meet(stable, state.seen)) };
}
