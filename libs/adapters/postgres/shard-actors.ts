import {
  firstActors,
  type Removal,
  type ShardActors,
  type Succession,
} from '@atoll/core/lifecycle/shard-actors.js';

interface StoredActors {
  readonly isJoined: boolean;
  readonly successions: Readonly<Record<string, Succession>>;
  readonly removed?: Readonly<Record<string, Removal>>;
  readonly lastSeqs?: Readonly<Record<string, number>>;
}

/** The column `actors` of a shard, as `pg` returns it. */
export function readActors(json: unknown): ShardActors {
  if (json === null) return firstActors;
  const { isJoined, successions, removed = {}, lastSeqs = {} } = json as StoredActors;
  return {
    isJoined,
    successions: new Map(Object.entries(successions)),
    removed: new Map(Object.entries(removed)),
    lastSeqs: new Map(Object.entries(lastSeqs)),
  };
}

export function writeActors({ isJoined, successions, removed, lastSeqs }: ShardActors): string {
  const stored: StoredActors = {
    isJoined,
    successions: Object.fromEntries(successions),
    removed: Object.fromEntries(removed),
    lastSeqs: Object.fromEntries(lastSeqs),
  };
  return JSON.stringify(stored);
}
