import type { Actor } from '@atoll/core/clocks/dot.js';

/** Map key of a stream: the numbered events that one actor (a region's database) created in one shard. */
export function streamKey(shard: number, actor: Actor): string {
  return `${shard} ${actor}`;
}
