/**
 * Work arrives one item at a time, but is committed in batches. It waits here, in three queues per shard:
 * commands, received events, and replays with tasks (see `work-items.ts`).
 *
 * The shards are divided between two workers, so one batch can be decided while the other waits for Postgres.
 * A worker calls `nextBatch`, then `putBack` for any items that it could not commit, and then `batchEnded`.
 * Under light load, one batch takes the shards of both workers, which saves a transaction.
 *
 * When the queues are full, a command is rejected as `overloaded`. A received event is never rejected for
 * that reason. Its receiver pauses in `untilRoom` instead.
 *
 * Invariants:
 * - A shard is in at most one batch at a time: no two entries of `inProgress` share a worker.
 * - `queuedItems` is the total length of all queues. The other `queued` fields count their commands and
 *   events.
 * - The commands and the events of a shard each keep their order, also through `putBack`.
 * - The commands of a running batch still count in `hasRoom`, so `putBack` always has room for them.
 */
import { CongestionDetector } from '../overload/congestion-detector.js';
import { ClientUsage, isWithinShare } from '../overload/fair-share.js';
import { assert } from '@atoll/core/encoding/assert.js';
import { OperatingError } from '@atoll/core/errors.js';
import type { EntityRef, StoredEvent } from '@atoll/core/events/event.js';
import type { Limits } from '../ports/limits.js';
import type { Clock } from '../ports/clock.js';
import type { PreparedCommand } from '../shard/prepared-command.js';
import type { ShardBatch } from '../batch/shard-batch.js';
import {
  eventsOf,
  Fifo,
  CommandWork,
  type CommandWaiter,
  type CommittedCommand,
  type EventWork,
  type ReplayWork,
  type TaskWork,
  type Work,
} from './work-items.js';
import type { ShardState } from '../shard/shard-state.js';
import { takeBatch, type ShardQueues, type ShardWork } from './take-batch.js';
import { StoredEventMemory } from '../runtime/memory-size.js';
import { Signal } from '../runtime/signal.js';

/** One loop of the executor that decides and commits batches. */
export interface Worker {
  readonly wake: Signal;
  readonly shards: Map<number, ShardQueues>;
  /**
   * The number of received events that its last batch took beyond its share. The next batch may take fewer.
   */
  excessEvents: number;
}

/** Two transactions at a time, and never two for one shard: each worker has half of the shards. */
const workerCount = 2;

/**
 * Up to this many queued items, one batch takes the items of all workers. A batch of ten items costs about as
 * much as a batch of one, so two small batches would cost twice as much. A few hundred concurrent writers
 * queue more than this and keep both workers busy.
 */
const smallBatchItemsMax = 64;

/**
 * Events can wait for each other across workers. A joint batch, which takes the shards of all workers,
 * applies such a chain at once. Under load, this many separate batches run between two joint ones, so
 * eventual writes do not wait for long chains.
 */
const separateBatchesMin = workerCount;

/**
 * Replays and tasks of a shard that a batch takes before its commands. A backlog can queue thousands of
 * replays.
 */
const replaysAheadMax = 16;

/**
 * Clients count as writing for this time after a command. Batches stay short meanwhile, so the next command
 * waits less.
 */
const writersMillis = 1_000;

interface BatchInProgress {
  /** Workers whose shards are in the batch. */
  readonly workers: readonly Worker[];
  /** Commands of the batch that may be put back. */
  commands: number;
  commandBytes: number;
}

/** Commands, received events and tasks that wait for a batch, by shard, within limits (INV-15). */
export class WorkQueue {
  readonly workers: readonly Worker[];
  private queuedItems = 0;
  private readonly queuedCommands = new ClientUsage();
  private readonly queuedCommandBytes = new ClientUsage();
  private readonly queuedEvents = new StoredEventMemory();
  private waitingForRoom: (() => void)[] = [];
  /**
   * Every shard that this process has ever owned keeps its worker: if it is lost and acquired again, a batch
   * with it may still be in progress.
   */
  private readonly workerByShard = new Map<number, Worker>();
  private readonly inProgress = new Map<Worker, BatchInProgress>();
  /**
   * Whether a replay was queued, since the last joint batch, for a shard on which events of another worker's
   * shards depend.
   */
  private hasCrossWorkerChain = false;
  /** Number of batches since the last joint batch. */
  private separateBatches = 0;
  private batchNumber = 0;
  private lastCommandMillis = -Infinity;
  private closed = false;
  /** Whether the process still receives events. It becomes false when the process stops. */
  isReceiving = true;
  private readonly congestion: CongestionDetector;

  constructor(
    private readonly limits: Limits,
    private readonly clock: Clock,
    /** Supplies the error for new commands while the database stores nothing. */
    private readonly health: { readonly rejection: OperatingError | undefined } = { rejection: undefined },
  ) {
    this.congestion = new CongestionDetector(limits.commandQueueMin);
    this.workers = Array.from({ length: workerCount }, () => ({
      wake: new Signal(),
      shards: new Map<number, ShardQueues>(),
      excessEvents: 0,
    }));
  }

  /** Rejects all further items. */
  close(): void {
    this.closed = true;
    for (const worker of this.workers) worker.wake.notify();
    this.notifyRoom();
  }

  /**
   * Ends the backpressure on received events: the process stops, and perhaps no worker is left to apply them.
   */
  stopReceiving(): void {
    this.isReceiving = false;
    this.notifyRoom();
  }

  acquired(state: ShardState): void {
    const queues = {
      commands: new Fifo<CommandWork>(),
      events: new Fifo<EventWork>(),
      replays: new Fifo<ReplayWork | TaskWork>(),
      eventsTakenIn: 0,
    };
    const { shard } = state;
    const worker = this.workerByShard.get(shard) ?? this.workers.reduce(withFewerShards);
    assert(
      !worker.shards.has(shard),
      'INV-15: a shard is lost before it is acquired again, so that its queues stop counting',
    );
    this.workerByShard.set(shard, worker);
    worker.shards.set(shard, { state, ...queues });
  }

  /** Forgets a shard. Its commands fail with `owner_moved`. */
  lost(shard: number): void {
    const worker = this.workerOf(shard);
    const queues = worker.shards.get(shard);
    if (!queues) return;
    worker.shards.delete(shard);
    for (const work of queues.commands.drain()) {
      this.itemDequeued(work);
      work.reject(new OperatingError('owner_moved', 'another process owns the shard of this entity now'));
    }
    for (const work of queues.events.drain()) this.itemDequeued(work);
    this.rejectTasks(queues);
  }

  /**
   * Queues a command. Resolves after its commit.
   *
   * @throws OperatingError owner_moved, unavailable, overloaded, deadline_exceeded (it may still be stored),
   *   or why it was rejected
   */
  submit(shard: number, command: PreparedCommand, deadlineMillis: number): Promise<CommittedCommand> {
    return new Promise((done, failed) => this.queueCommand(shard, command, deadlineMillis, { done, failed }));
  }

  /** Queues a command without a promise. The waiter may be called before this returns. */
  queueCommand(shard: number, command: PreparedCommand, deadlineMillis: number, waiter: CommandWaiter): void {
    const worker = this.workerOf(shard);
    const queues = worker.shards.get(shard);
    if (!queues || this.closed)
      return waiter.failed(new OperatingError('owner_moved', 'this process does not own the shard'));
    const { rejection } = this.health;
    if (rejection) return waiter.failed(rejection);
    if (!this.hasRoom(command.caller, { bytes: command.bytes }))
      return waiter.failed(
        new OperatingError('overloaded', 'the command queue of this process has no room for this client'),
      );
    const work = new CommandWork(command, deadlineMillis, waiter, this.clock);
    queues.commands.push(work);
    this.lastCommandMillis = work.queuedMillis;
    this.countCommand(command, 1);
    this.itemQueued(worker);
  }

  /**
   * Whether a command of this size would be queued: it fits beside those that wait and those that a batch may
   * put back, and would not wait much longer than half a second. Clients share the queue fairly.
   *
   * @param client name of its access token; '' for the region itself
   */
  hasRoom(client = '', { bytes = 0 } = {}): boolean {
    const { commandQueueMax, commandQueueBytesMax } = this.limits;
    const { queuedCommands, queuedCommandBytes } = this;
    const own = queuedCommands.of(client) + 1;
    let commands = queuedCommands.total + 1;
    const congestedMax = this.congestion.lengthMax(this.clock.monotonicMillis());
    if (!isWithinShare(own, commands, congestedMax)) return false;
    // A command that is larger than the limit fits into an empty queue.
    const added = Math.min(bytes, commandQueueBytesMax);
    let commandBytes = queuedCommandBytes.total + added;
    for (const batch of this.inProgress.values()) {
      commands += batch.commands;
      commandBytes += batch.commandBytes;
    }
    return (
      isWithinShare(own, commands, commandQueueMax) &&
      isWithinShare(queuedCommandBytes.of(client) + added, commandBytes, commandQueueBytesMax)
    );
  }

  /**
   * Queues a received event. `rest` has the other events of its atomic group. The caller awaits `untilRoom`
   * between records.
   */
  queueEvent(shard: number, stored: StoredEvent, rest?: readonly StoredEvent[]): void {
    const worker = this.workerOf(shard);
    const queues = worker.shards.get(shard);
    if (!queues) return;
    const work: EventWork = { kind: 'event', stored, ...(rest && { rest }) };
    queues.events.push(work);
    for (const one of eventsOf(work)) this.queuedEvents.add(one);
    this.itemQueued(worker);
  }

  /** Lets a batch check the unapplied events of an entity again. */
  replay(shard: number, entity: EntityRef): void {
    const worker = this.workerOf(shard);
    const queues = worker.shards.get(shard);
    if (!queues) return;
    this.hasCrossWorkerChain ||= this.workers.some((other) => other !== worker && isWaitingFor(other, shard));
    queues.replays.push({ kind: 'replay', entity });
    this.itemQueued(worker);
  }

  /**
   * Queues a task. Resolves with its result after the commit of its batch.
   *
   * @throws OperatingError owner_moved
   */
  task<T>(
    shard: number,
    run: (batch: ShardBatch) => T,
    subjects: TaskWork['subjects'],
    before?: TaskWork['before'],
  ): Promise<T> {
    const worker = this.workerOf(shard);
    const queues = worker.shards.get(shard);
    if (!queues || this.closed)
      return Promise.reject(new OperatingError('owner_moved', 'this process does not own the shard'));
    return new Promise((resolve, reject) => {
      const done = resolve as (result: unknown) => void;
      queues.replays.push({ kind: 'task', subjects, run, resolve: done, reject, ...(before && { before }) });
      this.itemQueued(worker);
    });
  }

  /**
   * Runs I/O once, while no batch of the shard is in progress. The next batch waits for it.
   *
   * @throws OperatingError owner_moved
   */
  async betweenBatches(shard: number, work: () => Promise<void>): Promise<void> {
    let done: Promise<void> | undefined;
    // A repeated batch calls `before` again, so the promise is kept. Its error goes to the caller, and not to
    // the batch.
    const before = (): Promise<void> => (done ??= work()).catch(() => undefined);
    await this.task(
      shard,
      () => undefined,
      () => [],
      before,
    );
    return done;
  }

  /** Resolves when the received events are below their limit. */
  async untilRoom(): Promise<void> {
    while (this.queuedEvents.bytes > this.limits.applyQueueBytesMax && this.isReceiving && !this.closed) {
      await new Promise<void>((resolve) => this.waitingForRoom.push(resolve));
    }
  }

  /** Whether new commands are rejected because the database stores nothing. */
  get isFailing(): boolean {
    return this.health.rejection !== undefined;
  }

  /** Whether clients write at the moment. */
  get hasWriters(): boolean {
    return this.clock.monotonicMillis() - this.lastCommandMillis < writersMillis;
  }

  get depths(): { readonly commands: number; readonly commandBytes: number; readonly eventBytes: number } {
    return {
      commands: this.queuedCommands.total,
      commandBytes: this.queuedCommandBytes.total,
      eventBytes: this.queuedEvents.bytes,
    };
  }

  /**
   * Takes the items of the worker's next batch. Their shards are in no other batch until `batchEnded`. The
   * result is empty while another batch has the shards, or while a joint batch is due and the running batch
   * has not ended.
   */
  nextBatch(worker: Worker): readonly ShardWork[] {
    assert(this.queuedItems >= this.queuedCommands.total, 'the queued items include the queued commands');
    if (this.queuedItems === 0) return [];
    const workers = this.workersForNextBatch(worker);
    const commands = this.queuedCommands.total;
    const commandBytes = this.queuedCommandBytes.total;
    const work = this.take(
      worker,
      workers.flatMap(({ shards }) => [...shards.values()]),
    );
    if (work.length === 0) return work;
    this.inProgress.set(worker, {
      workers,
      commands: commands - this.queuedCommands.total,
      commandBytes: commandBytes - this.queuedCommandBytes.total,
    });
    const isJoint = workers.length > 1;
    if (isJoint) this.hasCrossWorkerChain = false;
    this.separateBatches = isJoint ? 0 : this.separateBatches + 1;
    return work;
  }

  batchEnded(worker: Worker): void {
    const batch = this.inProgress.get(worker);
    if (!batch) return;
    this.inProgress.delete(worker);
    for (const other of this.workers) if (other !== worker) other.wake.notify();
  }

  /** The batch in progress that has the shards of this worker. */
  private batchWith(worker: Worker): BatchInProgress | undefined {
    return [...this.inProgress.values()].find(({ workers }) => workers.includes(worker));
  }

  /** The workers whose items the next batch of this worker may take. */
  private workersForNextBatch(worker: Worker): readonly Worker[] {
    if (this.batchWith(worker)) return [];
    const isChainDue = this.hasCrossWorkerChain && this.separateBatches >= separateBatchesMin;
    if (!this.hasFewItems && !isChainDue) return [worker];
    // A joint batch needs the shards of all workers, so it waits until the running batch has ended.
    return this.inProgress.size > 0 ? [] : this.workers;
  }

  private get hasFewItems(): boolean {
    return this.queuedItems <= smallBatchItemsMax;
  }

  private itemQueued(worker: Worker): void {
    this.queuedItems += 1;
    worker.wake.notify();
  }

  private take(worker: Worker, shards: readonly ShardQueues[]): readonly ShardWork[] {
    const nowMillis = this.clock.monotonicMillis();
    this.batchNumber += 1;
    const taken = new Map<ShardQueues, number>();
    const { work, commands, waitedMillis, excessEvents } = takeBatch(shards, {
      limits: this.limits,
      nowMillis,
      batchNumber: this.batchNumber,
      hasWriters: this.hasWriters,
      excessEvents: worker.excessEvents,
      nextLocal: (queues) => {
        const count = taken.get(queues) ?? 0;
        taken.set(queues, count + 1);
        // After `replaysAheadMax` items, commands alternate with replays and tasks, so that neither starves.
        const isCommandDue = count >= replaysAheadMax && count % 2 === 0;
        return this.takeLocal(queues, nowMillis, isCommandDue);
      },
      nextEvent: (queues) => this.takeEvent(queues),
    });
    worker.excessEvents = excessEvents;
    const isEmptied = shards.every((queues) => queues.commands.length === 0);
    if (commands > 0) this.congestion.recordTaken(commands, waitedMillis / commands, nowMillis, isEmptied);
    return work.length > 0 ? [...work, ...this.dependentsOf(work, shards)] : [];
  }

  /**
   * The shards that have no items in the batch, but events that wait for a dependency. They join it, because
   * it may apply that dependency.
   */
  private dependentsOf(work: readonly ShardWork[], shards: readonly ShardQueues[]): readonly ShardWork[] {
    const waiting = shards.filter(({ state }) => state.unapplied.hasDependents);
    if (waiting.length === 0) return [];
    const taken = new Set(work.map(({ queues }) => queues));
    return waiting.filter((queues) => !taken.has(queues)).map((queues) => ({ queues, items: [] }));
  }

  private takeEvent({ events }: ShardQueues): Work | undefined {
    const event = events.shift();
    if (event) this.itemDequeued(event);
    return event;
  }

  private takeLocal(queues: ShardQueues, nowMillis: number, isCommandDue: boolean): Work | undefined {
    for (;;) {
      const replayOrTask = isCommandDue && queues.commands.length > 0 ? undefined : queues.replays.shift();
      if (replayOrTask) {
        this.queuedItems -= 1;
        return replayOrTask;
      }
      const next = queues.commands.shift();
      if (!next) return undefined;
      this.itemDequeued(next);
      if (next.deadlineMillis < nowMillis) {
        // An expired command shows a long wait, but adds nothing to the throughput.
        this.congestion.recordTaken(0, nowMillis - next.queuedMillis, nowMillis);
        next.reject(
          new OperatingError(
            'deadline_exceeded',
            'the command was still queued at its deadline; it was not executed',
          ),
        );
        continue;
      }
      return next;
    }
  }

  private countCommand({ caller = '', bytes }: PreparedCommand, change: 1 | -1): void {
    this.queuedCommands.add(caller, change);
    this.queuedCommandBytes.add(caller, change * bytes);
  }

  private itemDequeued(work: CommandWork | EventWork): void {
    this.queuedItems -= 1;
    if (work.kind === 'command') {
      this.countCommand(work.command, -1);
    } else {
      for (const one of eventsOf(work)) this.queuedEvents.remove(one);
      if (this.queuedEvents.bytes <= this.limits.applyQueueBytesMax) this.notifyRoom();
    }
  }

  /** Returns items of a batch that was not committed to their queues, in order. */
  putBack({ queues, items }: ShardWork): void {
    const commands: CommandWork[] = [];
    const events: EventWork[] = [];
    const worker = this.workerOf(queues.state.shard);
    const batch = this.batchWith(worker);
    for (const item of items) {
      if (item.kind === 'command') {
        commands.push(item);
        this.countCommand(item.command, 1);
        if (!batch) continue;
        batch.commands -= 1;
        batch.commandBytes -= item.command.bytes;
      } else if (item.kind === 'event') {
        events.push(item);
        for (const one of eventsOf(item)) this.queuedEvents.add(one);
      } else queues.replays.push(item);
    }
    queues.commands.unshift(commands);
    queues.events.unshift(events);
    this.queuedItems += items.length;
    // If the shard was lost during the batch, no worker reads these queues any more. Its events can be
    // dropped, because the next owner gets them again.
    const isCurrent = worker.shards.get(queues.state.shard)?.state === queues.state;
    if (this.closed || !isCurrent) {
      for (const work of queues.commands.drain()) {
        this.itemDequeued(work);
        work.reject(
          new OperatingError(
            'owner_moved',
            'this process has released the shard; the command was not executed',
          ),
        );
      }
    }
    if (!isCurrent) for (const work of queues.events.drain()) this.itemDequeued(work);
    if (this.closed || !isCurrent) this.rejectTasks(queues);
    worker.wake.notify();
  }

  private rejectTasks({ replays }: ShardQueues): void {
    for (const work of replays.drain()) {
      this.queuedItems -= 1;
      if (work.kind === 'task')
        work.reject(new OperatingError('owner_moved', 'this process has released the shard'));
    }
  }

  private notifyRoom(): void {
    for (const resume of this.waitingForRoom.splice(0)) resume();
  }

  /** A shard that was never owned gets the first worker, where the caller then finds no queues for it. */
  private workerOf(shard: number): Worker {
    const worker = this.workerByShard.get(shard) ?? this.workers[0];
    assert(worker !== undefined, 'there is a worker');
    return worker;
  }
}

function isWaitingFor({ shards }: Worker, shard: number): boolean {
  for (const { state } of shards.values()) if (state.unapplied.dependsOn(shard)) return true;
  return false;
}

function withFewerShards(least: Worker, worker: Worker): Worker {
  return worker.shards.size < least.shards.size ? worker : least;
}
