import { causalSize, covers, includes } from '@atoll/core/clocks/version-vector.js';
import { commandKey } from '@atoll/core/crdt/duplicates.js';
import { applyEvent } from '@atoll/core/entity/apply-event.js';
import type { Checkpoint } from '@atoll/core/entity/checkpoint.js';
import type { EntityState } from '@atoll/core/entity/entity-state.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import { rebuildFromLog } from '@atoll/core/entity/rebuild-from-log.js';
import type { Event } from '@atoll/core/events/event.js';

/**
 * Whether two causal orders of the events give different states. Each order prefers one actor, as the region of that actor does.
 *
 * @param events the first events above the base snapshot
 */
export function dependsOnOrder(
  type: EntityType,
  baseSnapshot: Checkpoint,
  events: readonly Event[],
  digestOf: (state: EntityState) => string,
): boolean {
  const sorted = events.toSorted((a, b) => causalSize(a.context) - causalSize(b.context));
  const results = [...new Set(events.map(({ dot }) => dot.actor))].map((preferred) => {
    // The base snapshot does not have what these have removed, so they cannot be applied one by one.
    const applied = sorted.filter(({ dot }) => includes(baseSnapshot.known, dot));
    let state = rebuildFromLog(type, applied, baseSnapshot.state);
    for (const left = new Set(sorted.filter((event) => !applied.includes(event))); ;) {
      const ready = [...left].filter(({ context }) => covers(state.seen, context));
      const event = ready.find(({ dot }) => dot.actor === preferred) ?? ready[0];
      if (!event) return digestOf(state);
      const attempts = applied.filter((one) => commandKey(one) === commandKey(event)).map(({ dot }) => dot);
      const result = applyEvent(type, state, event, attempts);
      applied.push(event);
      left.delete(event);
      state = result.kind === 'applied' ? result.state : rebuildFromLog(type, applied, baseSnapshot.state);
    }
  });
  return new Set(results).size > 1;
}
