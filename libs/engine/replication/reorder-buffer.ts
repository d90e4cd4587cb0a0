import type { Actor } from '@atoll/core/clocks/dot.js';
import type { StoredEvent } from '@atoll/core/events/event.js';
import { StoredEventMemory } from '../runtime/memory-size.js';
import { streamKey } from '../runtime/stream-key.js';

/**
 * Events that arrived before their predecessors, with a limit in bytes over all streams (INV-15).
 *
 * Requests to Kafka can overtake each other, but a stream (the numbered events of one writer in one shard) is stored in
 * order. If 12 arrives before 11, it waits here until `Receiver` has queued 11.
 */
export class ReorderBuffer {
  private readonly streams = new Map<string, Map<number, StoredEvent>>();
  private readonly memory = new StoredEventMemory();

  constructor(private readonly bytesMax: number) {}

  /** Returns false if the buffer is full. The event is then fetched again later. */
  hold(shard: number, stored: StoredEvent): boolean {
    const { actor, seq } = stored.event.dot;
    const key = streamKey(shard, actor);
    const stream = this.streams.get(key) ?? new Map<number, StoredEvent>();
    if (stream.has(seq)) return true;
    this.memory.add(stored);
    if (this.memory.bytes > this.bytesMax) {
      this.memory.remove(stored);
      return false;
    }
    stream.set(seq, stored);
    this.streams.set(key, stream);
    return true;
  }

  /** Removes and returns the event, if it is buffered. */
  take(shard: number, actor: Actor, seq: number): StoredEvent | undefined {
    if (this.streams.size === 0) return undefined;
    const key = streamKey(shard, actor);
    const stream = this.streams.get(key);
    const stored = stream?.get(seq);
    if (!stream || !stored) return undefined;
    stream.delete(seq);
    this.memory.remove(stored);
    if (stream.size === 0) this.streams.delete(key);
    return stored;
  }

  /** The buffered event with the same dot and another hash, if there is one. */
  conflictWith({ event: { shard, dot }, hash }: StoredEvent): StoredEvent | undefined {
    if (this.streams.size === 0) return undefined;
    const buffered = this.streams.get(streamKey(shard, dot.actor))?.get(dot.seq);
    return buffered?.hash === hash ? undefined : buffered;
  }

  /** Streams with buffered events. */
  streamsHeld(): readonly { readonly shard: number; readonly actor: Actor }[] {
    return [...this.streams.keys()].map((key) => {
      const at = key.indexOf(' ');
      return { shard: Number(key.slice(0, at)), actor: key.slice(at + 1) };
    });
  }

  dropShard(shard: number): void {
    this.drop((key) => key.startsWith(`${shard} `));
  }

  dropStream(shard: number, actor: Actor): void {
    this.drop((key) => key === streamKey(shard, actor));
  }

  private drop(isDropped: (key: string) => boolean): void {
    for (const [key, stream] of this.streams) {
      if (!isDropped(key)) continue;
      for (const stored of stream.values()) this.memory.remove(stored);
      this.streams.delete(key);
    }
  }

  get bytes(): number {
    return this.memory.bytes;
  }
}
