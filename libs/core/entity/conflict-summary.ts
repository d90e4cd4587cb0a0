import {
  covers,
  decodeVector,
  encodeVector,
  union,
  intersection,
  type VersionVector,
} from '../clocks/version-vector.js';
import { assert } from '../encoding/assert.js';
import type { Json, JsonObject } from '../encoding/json.js';
import type { Event } from '../events/event.js';
import { storedArray, storedObject } from '../crdt/state-codec.js';

/**
 * What tells whether an event can resolve a conflict of its entity. Most events cannot, and then the conflicts need not
 * be read.
 */
export interface ConflictSummary {
  /** Whether the entity has unresolved conflicts. */
  readonly isOpen: boolean;
  /** An event that had seen none of these vectors had not seen both sides of any conflict. At most one per two actors. */
  readonly sides: readonly VersionVector[];
  /** The latest event per actor that resolved a conflict. A concurrent event can take its place. */
  readonly resolvers: VersionVector;
}

/** Whether the event may change by which event a conflict is resolved. */
export function mayResolve(
  { isOpen, sides, resolvers }: ConflictSummary,
  { context, observed = context }: Event,
): boolean {
  return (isOpen || !covers(context, resolvers)) && sides.some((side) => covers(observed, side));
}

/** The summary of the conflicts of both. */
export function combineSummaries(a: ConflictSummary | undefined, b: ConflictSummary): ConflictSummary {
  if (a === undefined) return b;
  const sides = new Map<string, VersionVector>();
  for (const side of [...a.sides, ...b.sides]) {
    const actors = [...side.keys()].sort().join('\n');
    const known = sides.get(actors);
    sides.set(actors, known === undefined ? side : intersection(known, side));
  }
  return {
    isOpen: a.isOpen || b.isOpen,
    sides: [...sides.values()],
    resolvers: union(a.resolvers, b.resolvers),
  };
}

export function encodeConflictSummary({ isOpen, sides, resolvers }: ConflictSummary): JsonObject {
  return { open: isOpen, resolvers: encodeVector(resolvers), sides: sides.map(encodeVector) };
}

/** Decodes a summary that this region stored itself. */
export function decodeConflictSummary(json: Json): ConflictSummary {
  const { open, resolvers, sides } = storedObject(json);
  return {
    isOpen: open === true,
    sides: storedArray(sides).map(decodeStored),
    resolvers: decodeStored(resolvers),
  };
}

function decodeStored(json: Json | undefined): VersionVector {
  const vector = decodeVector(json);
  assert(vector !== undefined, 'a stored version vector is an object of seqs');
  return vector;
}
