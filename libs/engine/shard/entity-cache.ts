import { includes, union, intersection, type VersionVector } from '@atoll/core/clocks/version-vector.js';
import type { EntityRef, Event } from '@atoll/core/events/event.js';
import type { Json } from '@atoll/core/encoding/json.js';
import type { ConflictIndex } from '@atoll/core/conflicts/conflict-index.js';
import type { TrackedConflict } from '@atoll/core/conflicts/resolution-tracker.js';
import { decodeEntity, type EntityState } from '@atoll/core/entity/entity-state.js';
import type { EntityTypes } from '@atoll/core/entity/entity-type.js';
import { parseJson } from '@atoll/core/encoding/parse-json.js';
import { getOrPut, type Writable } from '@atoll/core/encoding/collections.js';
import { memoryOf, memoryOfEvents, memoryOfText } from '../runtime/memory-size.js';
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
  /** Memory of the tail. Absent: 0. */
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
  /** Limit of the memory (INV-15). */
  readonly bytesMax: number;
  readonly types: EntityTypes;
  /** Events of the shard that every region has applied. */
  readonly stable: (shard: number) => VersionVector;
}

/** Memory of an entry besides its strings and state, of a conflict, and of a command in an index. */
const encodedBytes = 220;
const decodedBytes = 280;
const conflictBytes = 520;
const indexedBytes = 800;
/** The parts of the limit for decoded entities, and for encoded ones that have a tail. */
const decodedShare = 1 / 8;
const withTailShare = 1 / 4;

/**
 * Entities of the shards that this process owns, within a limit in bytes. An entity is in one of three parts. When a part is full,
 * its least recently used entities move on:
 *
 *     decoded ──► encoded, with its tail ──► encoded ──► only in the database
 *
 * Only entities in use are kept decoded. The others are kept as one string each, because the garbage collector visits
 * every live object, about twenty per decoded entity: with 100,000 of them that took a fifth of the time of a write.
 * Decoding one takes a few microseconds.
 *
 * While a region is down, no event becomes stable. Tails have a part of their own, so that they do not displace the states then.
 */
export class EntityCache {
  private readonly decoded: SecondChanceCache<DecodedEntity>;
  private readonly withTail: SecondChanceCache<EncodedEntity>;
  private readonly encoded: SecondChanceCache<EncodedEntity>;

  constructor(private readonly parts: EntityCacheParts) {
    const { bytesMax } = parts;
    this.decoded = new SecondChanceCache(bytesMax * decodedShare, (key, entity) => this.encode(key, entity));
    this.withTail = new SecondChanceCache(bytesMax * withTailShare, (key, entity) =>
      this.keepWithoutTail(key, entity),
    );
    this.encoded = new SecondChanceCache(bytesMax * (1 - decodedShare - withTailShare), () => undefined);
  }

  get(key: string): CachedEntity | undefined {
    const found = this.decoded.get(key);
    if (found) return found;
    const encoded = this.removeEncoded(key);
    return encoded && this.decode(key, encoded);
  }

  /** @param text the entity's state as it is stored in the database */
  set(key: string, committed: CachedEntity, text: string): CachedEntity {
    const { entity, shard, state, tailAbove, tail, tailBytes = 0, index, conflicts } = committed;
    const decoded: Writable<DecodedEntity> = {
      entity,
      shard,
      state,
      textLength: text.length,
      tailAbove,
      tail,
      tailBytes,
      text,
      bytes: decodedBytes + memoryOfEntry(key, committed, text) + memoryOf(state) + memoryOfTail(committed),
    };
    if (index) decoded.index = index;
    if (conflicts) decoded.conflicts = conflicts;
    if (!this.decoded.set(key, decoded)) this.removeEncoded(key);
    return decoded;
  }

  /** Frees the tails whose events have all become stable. A write does that only for its own entity. */
  dropStableTails(): void {
    const vectors = new Map<number, VersionVector>();
    const stableOf = (shard: number): VersionVector =>
      getOrPut(vectors, shard, () => this.parts.stable(shard));
    const isStable = ({ shard, tail }: Pick<CachedEntity, 'shard' | 'tail'>): boolean =>
      tail.length > 0 && tail.findLast(({ dot }) => !includes(stableOf(shard), dot)) === undefined;
    for (const [key, entity] of this.withTail.removeWhere(isStable)) this.keepWithoutTail(key, entity);
    this.decoded.shrink((decoded) => {
      if (!isStable(decoded)) return decoded;
      const { index: _index, ...rest } = decoded;
      const bytes = decoded.bytes - memoryOfTail(decoded);
      return { ...rest, tail: noEvents, tailAbove: decoded.state.seen, tailBytes: 0, bytes };
    });
  }

  remove(key: string): void {
    for (const part of [this.decoded, this.withTail, this.encoded]) part.remove(key);
  }

  /** Drops all entities of a shard that this process no longer owns. */
  lost(shard: number): void {
    for (const part of [this.decoded, this.withTail, this.encoded])
      part.removeWhere((entity) => entity.shard === shard);
  }

  get bytes(): number {
    return this.decoded.bytes + this.withTail.bytes + this.encoded.bytes;
  }

  /** Memory of all tails. It visits the entities that may have one. */
  get tailBytes(): number {
    let bytes = 0;
    for (const part of [this.decoded, this.withTail])
      for (const { tailBytes = 0 } of part.values()) bytes += tailBytes;
    return bytes;
  }

  private removeEncoded(key: string): EncodedEntity | undefined {
    return this.encoded.remove(key) ?? this.withTail.remove(key);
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
    if (tail.length === 0) return this.keepWithoutTail(key, decoded);
    const tailBytes = tail === decoded.tail ? (decoded.tailBytes ?? 0) : memoryOfEvents(tail);
    const bytes = encodedBytes + memoryOfEntry(key, decoded, text) + memoryOf(tailAbove) + tailBytes;
    this.withTail.set(key, { entity, shard, text, tail, tailAbove, tailBytes, bytes, conflicts });
  }

  private keepWithoutTail(key: string, kept: EncodedEntity): void {
    const { entity, shard, text, conflicts } = kept;
    const bytes = encodedBytes + memoryOfEntry(key, kept, text);
    this.encoded.set(key, { entity, shard, text, tail: noEvents, bytes, conflicts });
  }
}

const noEvents: readonly Event[] = [];

/** What an entity takes in each part of the cache. */
function memoryOfEntry(
  key: string,
  { entity, conflicts }: Pick<CachedEntity, 'entity' | 'conflicts'>,
  text: string,
): number {
  return (
    memoryOfText(key) +
    memoryOfText(entity.id) +
    memoryOfText(text) +
    (conflicts?.length ?? 0) * conflictBytes
  );
}

/** With its index, which also keeps events that have left the tail. */
function memoryOfTail({ tail, tailBytes = 0, index }: CachedEntity): number {
  if (!index) return tailBytes;
  const events = Math.max(index.size, tail.length);
  return Math.ceil((tailBytes * events) / Math.max(1, tail.length)) + index.size * indexedBytes;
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
  return { tail: left, tailAbove: union(tailAbove, intersection(stable, state.seen)) };
}
