import type { VersionVector } from '@atoll/core/clocks/version-vector.js';
import { historyDaysMin } from '@atoll/core/entity/entity-type.js';
import type { Event } from '@atoll/core/events/event.js';
import type { RegionContext } from '../runtime/region-context.js';
import type { ShardState } from '../shard/shard-state.js';
import type { EntityBases, Obstacle } from './entity-bases.js';
import { ownerOf, type Marks } from './marks.js';

/** Erasures of a stream that one round completes. The others follow in the next rounds. */
const erasuresMax = 1_000;

/** Deletes erased events when they are as old as the shortest history: a backup may need younger ones to catch up (PROTOCOL §17). */
export class Erasures {
  constructor(
    private readonly context: RegionContext,
    private readonly parts: { readonly marks: Marks; readonly bases: EntityBases },
  ) {}

  /** @returns the first obstacle @throws LogUnavailable */
  async completeDue(state: ShardState): Promise<Obstacle | undefined> {
    const { shard } = state;
    const target = await this.parts.marks.earlierTarget(shard, historyDaysMin);
    if (!target) return undefined;
    let obstacle: Obstacle | undefined;
    for (const [actor, to] of target.upTo) {
      for (const { event } of await this.context.log.openErasures(
        { shard, actor, from: 1, to },
        erasuresMax,
      )) {
        const found = await this.complete(state, event, target.next);
        obstacle ??= found;
      }
    }
    return obstacle;
  }

  /** Whether erased events of the shard are still stored. @throws LogUnavailable */
  async hasOpen({ shard, cursors }: ShardState): Promise<boolean> {
    for (const [actor, { stored: to }] of cursors)
      if ((await this.context.log.openErasures({ shard, actor, from: 1, to }, 1)).length > 0) return true;
    return false;
  }

  /** @param mark has all events that had not seen the erasure */
  private async complete(
    state: ShardState,
    { entity, dot }: Event,
    mark: VersionVector,
  ): Promise<Obstacle | undefined> {
    const { log, types } = this.context;
    const type = types.get(entity.type);
    // Another process of this region has applied the erasure, and this one has not learned its type yet.
    if (!type) return undefined;
    const result = await this.parts.bases.deleteErased(state, type, entity, mark);
    if (result === 'kept') return undefined;
    if (result !== 'deleted') return result;
    await log.deleteDiscarded(ownerOf(state), entity, mark);
    await log.completeErasure(ownerOf(state), dot);
    return undefined;
  }
}
