import type { EntityRef } from './event.js';

/** Default number of shards of a region. */
export const shardsDefault = 16;
export const shardsMax = 1024;

/**
 * The shard of an entity without a partition key: 32-bit FNV-1a of `type/id` over UTF-16 code units, low byte
 * first, modulo the number of shards. Part of the data format: it must never change.
 */
export function hashToShard(entity: EntityRef, shards: number): number {
  let hash = mix(0x811c9dc5, entity.type);
  hash = step(hash, 0x2f);
  return (mix(hash, entity.id) >>> 0) % shards;
}

/** The partition key is the part of an id before the first `idBefore`, or the whole id if it has none. */
export interface PartitionRule {
  readonly idBefore: string;
}

/** Configuration that assigns entities to shards. The same in all regions, and never changed. */
export interface Layout {
  readonly shards: number;
  /** Types by name, with their partition keys. */
  readonly types: ReadonlyMap<string, { readonly partitionBy?: PartitionRule }>;
}

/** The partition key of an id (PROTOCOL §8). */
export function partitionKey({ idBefore }: PartitionRule, id: string): string {
  const at = id.indexOf(idBefore);
  return at < 0 ? id : id.slice(0, at);
}

/**
 * The shard of an entity. For types with a partition key, only the key is hashed, without the type name. So
 * entities of several types with one key share a shard. Part of the data format.
 */
export function shardOfEntity(entity: EntityRef, { shards, types }: Layout): number {
  return shardByRule(entity, types.get(entity.type)?.partitionBy, shards);
}

export function shardByRule(entity: EntityRef, rule: PartitionRule | undefined, shards: number): number {
  if (!rule) return hashToShard(entity, shards);
  return hashToShard(wholePartition(partitionKey(rule, entity.id)), shards);
}

/** Stands for all entities with a partition key, and has their shard. No entity has its type. */
export function wholePartition(key: string): EntityRef {
  return { type: '', id: key };
}

function mix(start: number, text: string): number {
  let hash = start;
  for (let index = 0; index < text.length; index += 1) {
    const unit = text.charCodeAt(index);
    hash = step(hash, unit & 0xff);
    hash = step(hash, unit >>> 8);
  }
  return hash;
}

function step(hash: number, byte: number): number {
  return Math.imul(hash ^ byte, 0x01000193);
}
