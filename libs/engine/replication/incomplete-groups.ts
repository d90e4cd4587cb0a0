import type { Actor } from '@atoll/core/clocks/dot.js';
import type { StoredEvent } from '@atoll/core/events/event.js';
import { eventBytes } from '../executor/work-items.js';
import { streamKey } from '../runtime/stream-key.js';

export type GroupResult =
  /** All events of the group have arrived. */
  | { readonly kind: 'whole'; readonly events: readonly StoredEvent[] }
  | { readonly kind: 'open' }
  /** No leader writes such a group. `events` ends with the event that does not fit. */
  | { readonly kind: 'malformed'; readonly events: readonly StoredEvent[] };

/**
 * Buffers the events of an atomic group until the last one has arrived.
 *
 * An atomic change of several entities creates a group of consecutive events, which can arrive in different records. A
 * group must be stored completely or not at all (PROTOCOL §8). Each stream (the events of one writer in one shard) is
 * added in order, so it has at most one incomplete group, with a limit in bytes (INV-15).
 */
export class IncompleteGroups {
  private readonly streams = new Map<string, StoredEvent[]>();

  constructor(private readonly bytesMax: number) {}

  /** Number of buffered events of a stream. */
  count(shard: number, actor: Actor): number {
    return this.streams.size === 0 ? 0 : (this.streams.get(streamKey(shard, actor))?.length ?? 0);
  }

  /** Number of events that the current group of a stream is still missing. */
  missing(shard: number, actor: Actor): number {
    if (this.streams.size === 0) return 0;
    const events = this.streams.get(streamKey(shard, actor));
    return (events?.[0]?.event.group?.size ?? 0) - (events?.length ?? 0);
  }

  /** Adds the next event of a stream. An event without a group is complete by itself. */
  add(shard: number, stored: StoredEvent): GroupResult {
    const { dot, group } = stored.event;
    if (!group && this.count(shard, dot.actor) === 0) return { kind: 'whole', events: [stored] };
    const key = streamKey(shard, dot.actor);
    const events = this.streams.get(key) ?? [];
    if (!group || !follows(events, stored) || this.bytes([...events, stored]) > this.bytesMax)
      return { kind: 'malformed', events: [...events, stored] };
    events.push(stored);
    this.streams.set(key, events);
    if (events.length < group.size) return { kind: 'open' };
    this.streams.delete(key);
    return { kind: 'whole', events };
  }

  dropShard(shard: number): void {
    for (const key of this.streams.keys()) if (key.startsWith(`${shard} `)) this.streams.delete(key);
  }

  private bytes([first, ...rest]: readonly StoredEvent[]): number {
    return first ? eventBytes({ stored: first, rest }) : 0;
  }
}

function follows(events: readonly StoredEvent[], { event: { group, mutation } }: StoredEvent): boolean {
  if (group?.index !== events.length) return false;
  const first = events[0]?.event;
  return first === undefined || (first.group?.size === group.size && first.mutation.id === mutation.id);
}
