import { regionOf } from '../clocks/dot.js';
import type { ShardActors, Sharing, StoredShard } from './shard-actors.js';

/*
 * The problem: a creation divides the units of a bounded counter among the regions (`creations.ts`). If us
 * divides 40 among two regions while ap divides 40 among three, the shares merge to 54.
 *
 * The idea: each shard stores the regions among which it divides, and changes them in two steps.
 *
 *               a region has joined, was removed,
 *               or has left the settings
 *     agreed ─────────────────────────────────────► proposed: it creates no units
 *        ▲                                              │
 *        └──────────────────────────────────────────────┘
 *          each of these regions has the same list, and this shard
 *          has applied the events that they stored by then
 *
 * So a creation has seen every creation that has another list, or that is from before the switch to protocol
 * version 2. This fails only for regions that know nothing of each other (PROTOCOL §8).
 */

/** The region of a shard, and all regions of its settings. */
export interface Settings {
  readonly region: string;
  readonly allRegions: readonly string[];
}

/** A database without its own replacement record has skipped the join, as regions in memory do. */
export function sharingOf(actors: ShardActors, { region, allRegions }: Settings): Sharing | undefined {
  if (actors.sharing || !actors.isJoined || actors.replacementRecords.has(region)) return actors.sharing;
  return { regions: allRegions.toSorted(), isAgreed: true };
}

/**
 * Proposes another list if the regions have changed. Otherwise it returns `shard.actors` itself. A silent
 * region stays in the list, and one that the settings only name does not enter it.
 *
 * @param joined the regions whose heartbeats show that they have joined
 */
export function proposeSharing(
  { actors, cursors }: StoredShard,
  settings: Settings,
  joined: readonly string[],
): ShardActors {
  const before = sharingOf(actors, settings);
  const known = before?.regions ?? [
    ...actors.replacementRecords.keys(),
    ...[...cursors.keys()].map(regionOf),
  ];
  const takesPart = (region: string): boolean =>
    region === settings.region ||
    ((known.includes(region) || joined.includes(region)) && actors.removed.get(region)?.isComplete !== true);
  const regions = settings.allRegions.filter(takesPart).sort();
  return regions.join() === before?.regions.join()
    ? actors
    : { ...actors, sharing: { regions, isAgreed: false } };
}

/** `undefined` until the regions agree, and from the moment at which one of the list has left. */
export function agreedRegions(shard: StoredShard, settings: Settings): readonly string[] | undefined {
  const sharing = sharingOf(proposeSharing(shard, settings, []), settings);
  return sharing?.isAgreed ? sharing.regions : undefined;
}
