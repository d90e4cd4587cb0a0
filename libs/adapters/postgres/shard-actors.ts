import type { Removal, ShardActors, Sharing, ReplacementRecord } from '@atoll/core/lifecycle/shard-actors.js';

interface StoredActors {
  readonly isJoined: boolean;
  readonly replacementRecords: Readonly<Record<string, ReplacementRecord>>;
  readonly removed: Readonly<Record<string, Removal>>;
  readonly lastSeqs: Readonly<Record<string, number>>;
  readonly sharing?: Sharing | undefined;
}

/** The column `actors` of a shard, as `pg` returns it. */
export function readActors(json: unknown): ShardActors {
  const { isJoined, replacementRecords, removed, lastSeqs, sharing } = json as StoredActors;
  return {
    isJoined,
    replacementRecords: new Map(Object.entries(replacementRecords)),
    removed: new Map(Object.entries(removed)),
    lastSeqs: new Map(Object.entries(lastSeqs)),
    ...(sharing && { sharing }),
  };
}

export function writeActors({
  isJoined,
  replacementRecords,
  removed,
  lastSeqs,
  sharing,
}: ShardActors): string {
  const stored: StoredActors = {
    isJoined,
    replacementRecords: Object.fromEntries(replacementRecords),
    removed: Object.fromEntries(removed),
    lastSeqs: Object.fromEntries(lastSeqs),
    sharing,
  };
  return JSON.stringify(stored);
}
