/**
 * Chooses which queued items go into the next batch. Local items (commands, replays and tasks) compete with
 * the received events of other regions. After a network partition, a backlog of events could fill every
 * batch, and each write would wait for it. But if commands always went first, a busy region would never catch
 * up.
 *
 * So the share of the events depends on the clients:
 *
 *     no client writes        all the room that local items leave
 *     clients write           `eventsBesideWritesMax`, or as many as there are local items
 *     commands are delayed    `eventsBesideDelayedWrites`, or as many as there are local items
 *
 * The cause of a delay is unknown here. So catching up yields to local writes even if they wait only for a
 * slow database.
 */
import type { Limits } from '../ports/limits.js';
import {
  bytesOf,
  isUnsignedEvent,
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
  /** Requests to check the unapplied events of an entity again (replays), and tasks. */
  readonly replays: Fifo<ReplayWork | TaskWork>;
  /** Number of the last batch that took received events of the shard. */
  eventsTakenIn: number;
}

/** The part of a batch that concerns one shard. */
export interface ShardWork {
  readonly queues: ShardQueues;
  readonly items: readonly Work[];
  /** A batch has left the items for lack of time, and not after a failure. */
  readonly isDeferred?: true;
}

export interface BatchRules {
  readonly limits: Pick<Limits, 'batchItemsMax' | 'batchBytesMax'>;
  readonly nowMillis: number;
  /** The number of this batch. It rises with each batch. */
  readonly batchNumber: number;
  /** Whether clients write at the moment. A command waits for the batch in progress, and then for its own. */
  readonly hasWriters: boolean;
  /** `TakenBatch.excessEvents` of the worker's previous batch. */
  readonly excessEvents: number;
  /** Removes the next replay, task or command from the queues of a shard. */
  readonly nextLocal: (queues: ShardQueues) => Work | undefined;
  /** Removes the next received event of a shard. */
  readonly nextEvent: (queues: ShardQueues) => Work | undefined;
}

export interface TakenBatch {
  readonly work: readonly ShardWork[];
  readonly commands: number;
  /** The total time that the commands have waited in the queue. */
  readonly waitedMillis: number;
  /**
   * Received events that batches with delayed commands have taken beyond their share, because a record is
   * taken whole.
   */
  readonly excessEvents: number;
}

/** The items taken from one shard so far. */
interface PartialWork {
  readonly queues: ShardQueues;
  readonly items: Work[];
}

/** The room that is left in the batch, and a summary of its commands. */
interface BatchBudget {
  itemsLeft: number;
  bytesLeft: number;
  commands: number;
  waitedMillis: number;
}

/**
 * A batch takes this many received events while clients write, unless it has more local items. That many
 * events take about ten milliseconds.
 */
export const eventsBesideWritesMax = 128;

/** The commands of a batch are delayed if they have waited longer on average. */
const delayedAfterMillis = 50;
/**
 * A batch with delayed commands takes this many received events on average. Fewer would starve replication if
 * the database is the cause.
 */
export const eventsBesideDelayedWrites = 64;

/**
 * Takes the items of one batch. Local items and received events each get half of it, and the room that the
 * other kind leaves. While clients write, a backlog does not fill the batch. While their commands are
 * delayed, the backlog gets even less room.
 */
export function takeBatch(shards: readonly ShardQueues[], rules: BatchRules): TakenBatch {
  const { batchItemsMax, batchBytesMax } = rules.limits;
  const partial: PartialWork[] = shards.map((queues) => ({ queues, items: [] }));
  const queuedEvents = shards.reduce((count, queues) => count + queues.events.length, 0);
  const reservedForEvents = Math.min(queuedEvents, Math.floor(batchItemsMax / 2));
  const budget: BatchBudget = {
    itemsLeft: batchItemsMax - reservedForEvents,
    bytesLeft: batchBytesMax,
    commands: 0,
    waitedMillis: 0,
  };
  takeLocalItems(partial, budget, rules);
  budget.itemsLeft += reservedForEvents;
  const { commands, waitedMillis } = budget;
  const localItems = batchItemsMax - budget.itemsLeft;
  const isDelayed = rules.hasWriters && waitedMillis > commands * delayedAfterMillis;
  const share = isDelayed
    ? Math.max(eventsBesideDelayedWrites, localItems) - rules.excessEvents
    : Math.max(eventsBesideWritesMax, localItems);
  if (rules.hasWriters) budget.itemsLeft = Math.min(budget.itemsLeft, share);
  const room = budget.itemsLeft;
  if (share > 0) takeEvents(partial, budget, rules);
  const beyondShare = Math.max(0, room - budget.itemsLeft - share);
  // The next batches make up for the excess. It is capped, so at most two of them take no events after a long
  // fetched range: strong writes wait for received events.
  const excessEvents = isDelayed ? Math.min(beyondShare, eventsBesideWritesMax) : 0;
  return {
    work: partial.filter(({ items }) => items.length > 0),
    commands,
    waitedMillis,
    excessEvents,
  };
}

/**
 * Half of the room is divided evenly, so that no shard waits for the long queue of another. The other half
 * goes to the commands that have waited longest, so that the writes of a busy shard wait no longer than
 * others.
 */
function takeLocalItems(all: readonly PartialWork[], budget: BatchBudget, rules: BatchRules): void {
  const partial = all.filter(({ queues }) => localItemsOf(queues) > 0);
  const evenShare = Math.max(1, Math.floor(budget.itemsLeft / 2 / Math.max(1, partial.length)));
  // Each shard gets at least one item, even beyond `batchItemsMax`, or those at the end of the list would
  // starve. Only the limit of bytes ends this early.
  for (const shard of partial)
    while (shard.items.length < evenShare && budget.bytesLeft > 0) if (!takeOne(shard, budget, rules)) break;
  while (hasRoom(budget)) {
    const longest = longestWaiting(partial, rules.nowMillis);
    if (!longest) break;
    takeOne(longest, budget, rules);
  }
}

/**
 * Takes the events of one Kafka record or fetched range from each shard in turn, beginning with the shards
 * that were left out longest.
 *
 * Each is taken whole, so the last one can exceed the limits. Only its last event has a signature, and the
 * others cannot be passed on without it (PROTOCOL §3).
 */
function takeEvents(all: readonly PartialWork[], budget: BatchBudget, rules: BatchRules): void {
  const hasEvents = ({ queues }: PartialWork): boolean => queues.events.length > 0;
  let waiting = all.filter(hasEvents).sort((a, b) => a.queues.eventsTakenIn - b.queues.eventsTakenIn);
  for (; waiting.length > 0; waiting = waiting.filter(hasEvents))
    for (const shard of waiting) {
      shard.queues.eventsTakenIn = rules.batchNumber;
      let event;
      do {
        event = rules.nextEvent(shard.queues);
        if (event) add(shard, event, budget);
      } while (isUnsignedEvent(event));
      if (!hasRoom(budget)) return;
    }
}

/** @returns `false` if no item was left */
function takeOne(shard: PartialWork, budget: BatchBudget, { nextLocal, nowMillis }: BatchRules): boolean {
  const item = nextLocal(shard.queues);
  if (!item) return false;
  add(shard, item, budget);
  if (item.kind === 'command') {
    budget.commands += 1;
    budget.waitedMillis += nowMillis - item.queuedMillis;
  }
  return true;
}

function add({ items }: PartialWork, item: Work, budget: BatchBudget): void {
  items.push(item);
  budget.itemsLeft -= 1;
  budget.bytesLeft -= bytesOf(item);
}

function hasRoom({ itemsLeft, bytesLeft }: BatchBudget): boolean {
  return itemsLeft > 0 && bytesLeft > 0;
}

/** The shard whose next command has waited longest, or else the shard with the most items. */
function longestWaiting(partial: readonly PartialWork[], nowMillis: number): PartialWork | undefined {
  let longest: PartialWork | undefined;
  let since = Infinity;
  let most = 0;
  for (const shard of partial) {
    const items = localItemsOf(shard.queues);
    if (items === 0) continue;
    const queuedMillis = shard.queues.commands.peek()?.queuedMillis ?? nowMillis;
    const goesFirst = queuedMillis === since ? items > most : queuedMillis < since;
    if (!goesFirst) continue;
    longest = shard;
    since = queuedMillis;
    most = items;
  }
  return longest;
}

function localItemsOf({ commands, replays }: ShardQueues): number {
  return commands.length + replays.length;
}
