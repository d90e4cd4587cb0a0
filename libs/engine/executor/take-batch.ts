import type { Limits } from '../ports/limits.js';
import {
  bytesOf,
  lacksProof,
  type CommandWork,
  type EventWork,
  type Fifo,
  type ReplayWork,
  type TaskWork,
  type Work,
} from './work-items.js';
import type { ShardState } from '../shard/shard-state.js';

/** A shard that this process owns, with the items that wait for a batch. */
export interface ShardQueues {
  readonly state: ShardState;
  readonly commands: Fifo<CommandWork>;
  readonly events: Fifo<EventWork>;
  readonly replays: Fifo<ReplayWork | TaskWork>;
}

/** The part of a batch that concerns one shard. */
export interface ShardWork {
  readonly queues: ShardQueues;
  readonly items: readonly Work[];
}

export interface BatchRules {
  readonly limits: Pick<Limits, 'batchItemsMax' | 'batchBytesMax'>;
  readonly nowMillis: number;
  /** Removes the next item from the queues of a shard. `turn` is the number of items that the batch has of the shard. */
  readonly next: (queues: ShardQueues, turn: number, withEvents: boolean) => Work | undefined;
  /** Removes the next received event of a shard. */
  readonly nextEvent: (queues: ShardQueues) => Work | undefined;
}

export interface TakenBatch {
  readonly work: readonly ShardWork[];
  readonly commands: number;
  /** Sum over all commands. */
  readonly waitedMillis: number;
}

/** The items taken from one shard so far. */
interface PartialWork {
  readonly queues: ShardQueues;
  readonly items: Work[];
}

/** How much more the batch may take, and a summary of its commands. */
interface Progress {
  itemsLeft: number;
  bytesLeft: number;
  commands: number;
  waitedMillis: number;
}

/**
 * Takes the items of one batch. Half of it is divided evenly, so that no shard waits for the long queue of another. The other
 * half goes to the commands that have waited longest, so that the writes of a busy shard wait no longer than others.
 *
 * A batch has all events of a received record or range, or none. Only the last one has a proof, and the others cannot be passed
 * on without it (PROTOCOL §3). So one record or range can exceed the limits.
 */
export function takeBatch(shards: readonly ShardQueues[], rules: BatchRules): TakenBatch {
  const { batchItemsMax, batchBytesMax } = rules.limits;
  const partial: PartialWork[] = shards
    .filter((queues) => itemsOf(queues) > 0)
    .map((queues) => ({ queues, items: [] }));
  const progress: Progress = {
    itemsLeft: batchItemsMax,
    bytesLeft: batchBytesMax,
    commands: 0,
    waitedMillis: 0,
  };
  const even = Math.max(1, Math.floor(batchItemsMax / 2 / Math.max(1, partial.length)));
  // At least one item of every shard, whatever the limit: shards at the end of the list would starve.
  // Short queues first, because a long record fills the batch.
  for (const one of partial.toSorted((a, b) => a.queues.events.length - b.queues.events.length))
    while (one.items.length < even && progress.bytesLeft > 0 && takeOne(one, progress, rules));
  while (progress.itemsLeft > 0 && progress.bytesLeft > 0) {
    const longest = longestWaiting(partial, rules.nowMillis);
    if (!longest) break;
    takeOne(longest, progress, rules);
  }
  const { commands, waitedMillis } = progress;
  return { work: partial.filter(({ items }) => items.length > 0), commands, waitedMillis };
}

/** @returns `false` if no item was left */
function takeOne(
  { queues, items }: PartialWork,
  progress: Progress,
  { next, nextEvent, nowMillis }: BatchRules,
): boolean {
  const withEvents = progress.itemsLeft > 0 || !lacksProof(queues.events.peek());
  const first = next(queues, items.length, withEvents);
  for (let item = first; item; item = lacksProof(item) ? nextEvent(queues) : undefined) {
    items.push(item);
    progress.itemsLeft -= 1;
    progress.bytesLeft -= bytesOf(item);
  }
  if (first?.kind === 'command') {
    progress.commands += 1;
    progress.waitedMillis += nowMillis - first.queuedMillis;
  }
  return first !== undefined;
}

/** The shard whose next command has waited longest, or else the shard with the most items. */
function longestWaiting(partial: readonly PartialWork[], nowMillis: number): PartialWork | undefined {
  let longest: PartialWork | undefined;
  let since = Infinity;
  let most = 0;
  for (const one of partial) {
    const items = itemsOf(one.queues);
    if (items === 0) continue;
    const queuedMillis = one.queues.commands.peek()?.queuedMillis ?? nowMillis;
    if (queuedMillis > since || (queuedMillis === since && items <= most)) continue;
    longest = one;
    since = queuedMillis;
    most = items;
  }
  return longest;
}

function itemsOf({ commands, events, replays }: ShardQueues): number {
  return commands.length + events.length + replays.length;
}
