import { covers, intersection } from '@atoll/core/clocks/version-vector.js';
import { assert } from '@atoll/core/encoding/assert.js';
import { historyDaysMin } from '@atoll/core/entity/entity-type.js';
import { OperatingError } from '@atoll/core/errors.js';
import type { Event } from '@atoll/core/events/event.js';
import type { RegionContext } from '../runtime/region-context.js';
import { decodeStoredState, storedBase } from '../shard/decode-stored-state.js';
import type { ShardState } from '../shard/shard-state.js';
import type { EntityBases, Obstacle } from './entity-bases.js';
import { ownerOf, type BaseTarget, type Marks } from './marks.js';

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
    const target = await this.parts.marks.target(shard, historyDaysMin);
    if (!target) return undefined;
    let obstacle: Obstacle | undefined;
    for (const [actor, to] of target.upTo) {
      for (const { event } of await this.context.log.openErasures(
        { shard, actor, from: 1, to },
        erasuresMax,
      )) {
        const found = await this.complete(state, event, target).catch(toObstacle);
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

  private async complete(
    state: ShardState,
    { entity, dot }: Event,
    { upTo, next }: BaseTarget,
  ): Promise<Obstacle | undefined> {
    const { log, types } = this.context;
    const type = types.get(entity.type);
    const text = (await log.states([entity], Infinity))[0]?.state;
    // Another process of this region has applied the erasure, and this one has not learned its type yet.
    if (!type || text === undefined) return undefined;
    const { erased } = decodeStoredState(type, entity, text);
    assert(erased !== undefined, 'an audit entry commits with the state that it has erased');
    const obstacle = await this.parts.bases.advance(state, type, [entity.id], {
      upTo: intersection(upTo, erased.events),
      next,
    });
    if (obstacle) return obstacle;
    await log.deleteDiscarded(ownerOf(state), entity, upTo);
    // Events that are concurrent with the erasure can be one mark younger.
    const base = await storedBase(log, entity, type);
    if (covers(base.state.seen, intersection(next, erased.events)))
      await log.completeErasure(ownerOf(state), dot);
    return undefined;
  }
}

function toObstacle(error: unknown): Obstacle {
  if (!(error instanceof OperatingError)) throw error;
  return { cause: 'damage', detail: error.message.replace(/\.$/, '') };
}
