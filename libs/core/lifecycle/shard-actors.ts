import { regionOf, type Actor, type Dot } from '../clocks/dot.js';

/*
 * Which databases take part in a shard, and where the streams of the others end (PROTOCOL §9).
 *
 * The problem: each database numbers its events under its own name, its actor, such as `eu~1`. These events
 * are its stream. If the database is lost, its last events may have reached some regions, or none. The
 * regions must agree on which of them count. Otherwise they would diverge, or wait for ever for an event that
 * no region has.
 *
 * The idea: a stream ends in two steps. First the regions stop taking its events from Kafka, because of a
 * replacement record (`replacement-records.ts`) or a removal (`removals.ts`). Then the highest number that
 * any of them stores becomes its end:
 *
 *     eu~1 wrote 1 to 9;  us stores 7, and ap stores 8
 *       ─►  the stream ends at 8, us fetches 8, and 9 is lost
 *
 * Invariants:
 * - `replacementRecords` has one record per region. It lists all known earlier actors, and not only the last
 *   one.
 * - A replaced or removed actor without an entry in `lastSeqs` is between the two steps.
 * - Each actor of a complete removal has an entry in `lastSeqs`.
 */

/** A database that its region uses in place of earlier ones. */
export interface ReplacementRecord {
  readonly actor: Actor;
  /** The earlier actors of the region. */
  readonly replaces: readonly Actor[];
  /** Signature of the region over both, as base64url. */
  readonly signature: string;
}

/** A region that an operator has removed: it will not return with the data that it had. */
export interface Removal {
  /** The databases of the removed region. */
  readonly actors: readonly Actor[];
  /**
   * Whether this region has everything that is left of their events. From then on, nothing waits for the
   * region.
   */
  readonly isComplete: boolean;
}

/** The regions among which a creation divides the units of a bounded counter (`sharing.ts`). */
export interface Sharing {
  /** Sorted. */
  readonly regions: readonly string[];
  readonly isAgreed: boolean;
}

/** Which databases take part in a shard. It is stored with the shard. */
export interface ShardActors {
  /**
   * False while this region's database may be missing something that it had stored before, or that every
   * other region has.
   */
  readonly isJoined: boolean;
  /** The latest accepted replacement record of each region, including this region's own. */
  readonly replacementRecords: ReadonlyMap<string, ReplacementRecord>;
  /** The removals by region. */
  readonly removed: ReadonlyMap<string, Removal>;
  /**
   * The number of the last event that any region has of each replaced or removed actor. Absent until that is
   * certain. What the actor wrote after that is lost.
   */
  readonly lastSeqs: ReadonlyMap<Actor, number>;
  /** A database that protocol version 1 has written last has none. It is then computed again. */
  readonly sharing?: Sharing | undefined;
}

/** The part of a stored shard that joins and removals read. */
export interface StoredShard {
  readonly actors: ShardActors;
  /** The number of each actor's last stored event. */
  readonly cursors: ReadonlyMap<Actor, { readonly stored: number }>;
}

/** Entries of `ShardActors.lastSeqs`. */
export type StreamEnds = readonly (readonly [Actor, number])[];

/** A shard in which no region has ever replaced its database. */
export const firstActors: ShardActors = {
  isJoined: true,
  replacementRecords: new Map(),
  removed: new Map(),
  lastSeqs: new Map(),
};

/** Whether no region has the event, and none will take it. */
export function isLost(lastSeqs: ShardActors['lastSeqs'], { actor, seq }: Dot): boolean {
  return seq > (lastSeqs.get(actor) ?? Infinity);
}

/** Whether a database does not count any more. Its events are taken only from what other regions store. */
export function isReplaced({ replacementRecords, removed }: ShardActors, actor: Actor | undefined): boolean {
  if (actor === undefined) return false;
  const region = regionOf(actor);
  return (
    replacementRecords.get(region)?.replaces.includes(actor) === true ||
    removed.get(region)?.actors.includes(actor) === true
  );
}

/**
 * Whether a region takes an event that its Kafka cluster delivers. A new database takes those of its own
 * earlier ones until their streams have ended, because no other region may have them.
 */
export function takesFromKafka(actors: ShardActors, ownRegion: string, dot: Dot): boolean {
  if (isLost(actors.lastSeqs, dot)) return false;
  return !isReplaced(actors, dot.actor) || regionOf(dot.actor) === ownRegion;
}

/** The databases of a region of which the shard has events, or which it had accepted or removed. */
export function actorsOf({ actors, cursors }: StoredShard, region: string): readonly Actor[] {
  const withEvents = [...cursors.keys()].filter((actor) => regionOf(actor) === region);
  const replacementRecord = actors.replacementRecords.get(region);
  const accepted = replacementRecord ? [replacementRecord.actor, ...replacementRecord.replaces] : [];
  const removed = actors.removed.get(region)?.actors ?? [];
  return [...new Set([...withEvents, ...accepted, ...removed])];
}

/** Returns the same object if the ends are known already. */
export function withStreamEnds(actors: ShardActors, ends: StreamEnds): ShardActors {
  if (ends.every(([actor, last]) => actors.lastSeqs.get(actor) === last)) return actors;
  return { ...actors, lastSeqs: new Map([...actors.lastSeqs, ...ends]) };
}

/**
 * Ends these streams at their last stored events. The shard must have all that is left of them. A lost event
 * stays lost.
 */
export function endStreams({ actors, cursors }: StoredShard, ended: readonly Actor[]): ShardActors {
  const lastSeqOf = (actor: Actor): number =>
    Math.min(cursors.get(actor)?.stored ?? 0, actors.lastSeqs.get(actor) ?? Infinity);
  return withStreamEnds(
    actors,
    ended.map((actor) => [actor, lastSeqOf(actor)]),
  );
}

/** The last event of each stream that this database stores beyond its end. Such a database cannot join. */
export function storedLostEvents({ actors, cursors }: StoredShard): readonly Dot[] {
  const heads = [...cursors].map(([actor, { stored }]) => ({ actor, seq: stored }));
  return heads.filter((dot) => isLost(actors.lastSeqs, dot));
}
