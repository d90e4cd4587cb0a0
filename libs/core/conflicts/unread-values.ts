import type { Actor, Dot } from '../clocks/dot.js';
import { covers } from '../clocks/version-vector.js';
import { stampChange, stampOfEvent, type CommandStamp } from '../crdt/duplicates.js';
import type { AnyPolicy } from '../crdt/policy.js';
import { canonicalText } from '../encoding/canonical-json.js';
import type { EntityState } from '../entity/entity-state.js';
import { type EntityType, fieldOf } from '../entity/entity-type.js';
import type { Event, UnreadValue } from '../events/event.js';

const none: readonly UnreadValue[] = [];

/**
 * The values that a multi-value write conflicts with although they are in its causal context, because its client had not read
 * them (PROTOCOL §4): per field and actor the earliest one that differs.
 *
 * The region that creates the event finds them in its state. Other regions would have to search the log for them, back to what
 * the client had read, which can be very old.
 *
 * @param state the entity's state before the event
 */
export function unreadValues(
  type: EntityType,
  state: EntityState,
  event: Pick<Event, 'dot' | 'time' | 'context' | 'observed' | 'changes'>,
): readonly UnreadValue[] {
  const { observed, context, changes } = event;
  if (observed === undefined || covers(observed, context)) return none;
  const stamp = stampOfEvent(event, state.attempts);
  const unread: UnreadValue[] = [];
  for (const field of new Set(changes.map((change) => change.field))) {
    const { policy } = fieldOf(type, field);
    if (!policy.replacesObserved || !state.fields.has(field)) continue;
    const earliest = new Map<Actor, Dot>();
    for (const change of changes) {
      if (change.field !== field) continue;
      const written: unknown = policy.readChange(change.change);
      for (const dot of unreadAt(policy, state.fields.get(field), written, stamp))
        if (dot.seq < (earliest.get(dot.actor)?.seq ?? Infinity)) earliest.set(dot.actor, dot);
    }
    for (const dot of earliest.values()) unread.push({ field, dot });
  }
  return unread;
}

/** The unread values at the place of a change that differ from the written one. */
function unreadAt(policy: AnyPolicy, state: unknown, written: unknown, stamp: CommandStamp): readonly Dot[] {
  const { path, removes } = policy.scopeOf(written);
  if (removes !== 'nothing') return [];
  const alone: unknown = policy.apply(policy.initial(), stampChange(stamp, written, 'canonical'));
  const own = policy.siblings?.(alone, path).map(({ value }) => canonicalText(value));
  return (policy.siblings?.(state, path) ?? [])
    .filter(({ dot, value }) => !stamp.observes(dot) && own?.includes(canonicalText(value)) !== true)
    .map(({ dot }) => dot);
}
