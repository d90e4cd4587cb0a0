import { BatchPacer } from '../overload/batch-pacer.js';
import { assert } from '@atoll/core/encoding/assert.js';
import { dotKey, regionOf } from '@atoll/core/clocks/dot.js';
import { withDot, type VersionVector } from '@atoll/core/clocks/version-vector.js';
import { OperatingError } from '@atoll/core/errors.js';
import type { Event, StoredEvent } from '@atoll/core/events/event.js';
import { sleep } from '../ports/clock.js';
import {
  CommitRejected,
  CommitTimedOut,
  CommitUnknown,
  type EventLog,
  type ShardCommit,
} from '../ports/event-log.js';
import type { PartOutcome } from '../ports/service.js';
import type { LinkDelays } from '../runtime/link-delays.js';
import { applyDependents, isFulfilled, type ReliedOn } from './apply-dependents.js';
import { BatchTooLarge, type BatchLoader, type Checkpoints } from './batch-loader.js';
import type { CommitHealth } from './commit-health.js';
import type { EntityCache } from '../shard/entity-cache.js';
import type { BufferedEvents } from '../shard/buffered-events.js';
import type { WorkQueue, Worker } from './work-queue.js';
import { middleOf, type CommandWork, type Work } from './work-items.js';
import type { CommandDecision } from '../batch/batch-result.js';
import type { ShardBatch } from '../batch/shard-batch.js';
import { ShardDecision } from './shard-decision.js';
import type { ShardListener } from './shard-listener.js';
import type { ShardQueues, ShardWork } from './take-batch.js';
import type { ShardState } from '../shard/shard-state.js';
import { isAwaited } from '../shard/unapplied-seqs.js';
import { isStorageError } from '../runtime/errors.js';
import type { RegionContext } from '../runtime/region-context.js';

export interface ExecutorParts {
  readonly health: Pick<CommitHealth, 'observe' | 'failed'>;
  readonly loader: BatchLoader;
  readonly cache: EntityCache;
  readonly checkpoints: Checkpoints;
  /** Cursors that satisfy dependencies, of any shard. */
  readonly causal: (shard: number) => VersionVector;
  readonly bufferedEvents: BufferedEvents;
  readonly workQueue: WorkQueue;
  readonly links: LinkDelays;
  readonly listener: ShardListener;
}

/** The decided part of a batch that concerns one shard. */
interface DecidedShard {
  readonly decision: ShardDecision;
  readonly commit: ShardCommit | undefined;
}

/**
 * Decides and commits everything that happens to the shards of this process, in batches. While one batch commits, the items
 * of the next one queue up.
 */
export class Executor {
  private readonly running: Promise<void>[] = [];
  private readonly pace = new BatchPacer();
  private stopping = false;

  constructor(
    private readonly context: RegionContext,
    private readonly parts: ExecutorParts,
  ) {}

  start(): void {
    for (const worker of this.parts.workQueue.workers) this.running.push(this.runWorker(worker));
  }

  /** Completes the batches in progress and rejects the items that are still queued. */
  async stop(): Promise<void> {
    this.stopping = true;
    this.parts.workQueue.close();
    await Promise.all(this.running);
    for (const shard of this.parts.workQueue.owned()) this.parts.listener.lost(shard);
  }

  private async runWorker(worker: Worker): Promise<void> {
    while (!this.stopping) {
      const work = this.parts.workQueue.nextBatch(worker);
      if (work.length === 0) await worker.wake.wait();
      else {
        await this.putBack(await this.runBatch(work, true));
        await this.pause(worker);
        this.parts.workQueue.batchEnded(worker);
      }
    }
  }

  /** Lets clients that were just answered get their next commands into the next batch, and a bit longer where larger batches pay. */
  private async pause(worker: Worker): Promise<void> {
    const { clock } = this.context;
    const { workQueue } = this.parts;
    const began = clock.monotonicMillis();
    await sleep(clock, 0);
    this.pace.recordTurn(clock.monotonicMillis() - began);
    await workQueue.pause(worker, this.pace.pauseMillis);
  }

  /**
   * Decides a batch, commits it, and then applies it: to the state in memory, to the components that `ShardSubscribers` lists,
   * and last to the clients, who are answered (INV-2).
   *
   * @param mayLink whether events may be applied together with their dependencies. If that fails because of one shard, each is
   * decided for itself.
   * @returns the part that was not committed and has to be decided again
   */
  private async runBatch(work: readonly ShardWork[], mayLink: boolean): Promise<readonly ShardWork[]> {
    let sent: readonly DecidedShard[] | undefined;
    let hasDependents = false;
    const began = this.context.clock.monotonicMillis();
    try {
      const decisions = await deciding(this.decide(work));
      hasDependents = mayLink && decisions.some(({ batch }) => batch.hasDependents);
      const reliedOn = hasDependents
        ? await deciding(
            applyDependents(decisions, { causal: this.parts.causal, limits: this.context.limits }),
          )
        : nothing;
      const isLinked = reliedOn.size > 0;
      const decided: DecidedShard[] = [];
      for (const decision of decisions)
        decided.push({ decision, commit: await deciding(decision.toCommit()) });
      if (!isFulfilled(reliedOn)) return await this.runBatch(work, false);
      const commits = decided.flatMap(({ commit }) => (commit ? [commit] : []));
      sent = decided;
      const { fenced } =
        commits.length > 0
          ? await this.parts.health.observe(() => this.context.log.commit(commits, isLinked))
          : { fenced: [] };
      if (isLinked && fenced.length > 0) return await this.runBatch(work, false);
      this.apply(decided, new Set(fenced));
      this.context.telemetry.observe('commit_millis', this.context.clock.monotonicMillis() - began);
      return [];
    } catch (error) {
      if (error instanceof BatchTooLarge) return this.runParts(work, middleOf);
      if (isStorageError(error)) this.parts.health.failed(error, began);
      if (error instanceof CommitTimedOut)
        return hasDependents ? this.runBatch(work, false) : this.splitSlow(work);
      if (error instanceof CommitUnknown && sent) return this.resolveUnknown(sent);
      if (
        error instanceof CommitRejected ||
        error instanceof OperatingError ||
        error instanceof DecisionFailed
      )
        return hasDependents ? this.runBatch(work, false) : this.bisect(work, error);
      if (isStorageError(error)) return work;
      throw error;
    }
  }

  private async decide(work: readonly ShardWork[]): Promise<readonly ShardDecision[]> {
    const { loader } = this.parts;
    const decisions: ShardDecision[] = [];
    for (const [one, data] of await loader.load(work)) {
      const decision = new ShardDecision(one, loader.contextFor(one.queues.state, data), loader);
      await decision.decide();
      decisions.push(decision);
    }
    return decisions;
  }

  private apply(decided: readonly DecidedShard[], fenced: ReadonlySet<number>): void {
    const kept: DecidedShard[] = [];
    for (const one of decided) {
      const { shard, work } = one.decision;
      if (!fenced.has(shard)) kept.push(one);
      else {
        this.context.telemetry.count('batches_fenced_total');
        this.rejectCommands(
          work.items,
          new OperatingError('owner_moved', 'another process owns the shard now'),
        );
        this.parts.listener.lost(shard);
      }
    }
    this.applyCommitted(kept);
  }

  /** Changes the state of all shards before anyone is notified: no client sees an effect without its cause. */
  private applyCommitted(decided: readonly DecidedShard[]): void {
    this.observeTransaction(decided);
    const callbacks = decided.map((one) => this.changeState(one));
    for (const notify of callbacks) notify?.();
    for (const { decision } of decided) {
      for (const entity of decision.postponed) this.parts.checkpoints.prepareRebuild(decision.shard, entity);
      for (const [command, outcome] of decision.decisions) answer(command, outcome);
      for (const [task, result] of decision.results) task.resolve(result);
    }
    this.context.telemetry.gauge('cache_bytes', this.parts.cache.bytes);
  }

  private observeTransaction(committed: readonly DecidedShard[]): void {
    const commits = committed.flatMap(({ commit }) => (commit ? [commit] : []));
    if (commits.length === 0) return;
    const events = commits.reduce((sum, commit) => sum + commit.events.length, 0);
    this.context.telemetry.observe('batch_events', events);
  }

  /** Copies the changes of a shard to its state in memory. @returns what notifies the other components */
  private changeState({ decision, commit }: DecidedShard): (() => void) | undefined {
    const { batch, work } = decision;
    const { state } = work.queues;
    const { limits, telemetry, log } = this.context;
    const { checkpoints, listener } = this.parts;
    for (const dot of batch.forks()) {
      state.stoppedStreams.set(dot.actor, { dot, reason: 'fork' });
      telemetry.count('forks_total', { actor: dot.actor });
      telemetry.log('error', 'two different events have the same dot: the stream is stopped', { dot });
    }
    if (batch.counts.redelivered > 0)
      telemetry.count('events_redelivered_total', {}, batch.counts.redelivered);
    // If the shard was lost and acquired again during the commit, its new state was read with this batch.
    const isCurrent = this.parts.workQueue.stateOf(state.shard) === state;
    if (!commit || !isCurrent) return undefined;
    for (const { entity, state: grown } of batch.grownEntities(limits.checkpointEvents))
      checkpoints.grown(state.shard, entity, grown);
    const isStrongLogChanged = batch.afterCommit(this.parts.cache, commit);
    const { actor } = log.identity;
    const own = commit.events.filter(({ event }) => event.dot.actor === actor);
    const received = commit.events.filter(({ event }) => event.dot.actor !== actor);
    this.bufferUnapplied(commit);
    this.report(batch, own.length, received);
    const { unapplied } = commit;
    const erased = commit.erasures?.map(({ entity }) => entity) ?? [];
    return () => listener.committed(state, { own, received, unapplied, erased, isStrongLogChanged });
  }

  /** Keeps the events in memory that the commit stored and could not apply. */
  private bufferUnapplied({ shard, events, unapplied, newlyApplied }: ShardCommit): void {
    const { telemetry } = this.context;
    const { bufferedEvents } = this.parts;
    for (const dot of newlyApplied) bufferedEvents.drop(shard, dot);
    if (unapplied.length === 0) return;
    const rows = new Map(unapplied.map((row) => [dotKey(row.dot), row]));
    for (const stored of events) {
      const row = rows.get(dotKey(stored.event.dot));
      if (!row) continue;
      bufferedEvents.add(shard, stored);
      if (isAwaited(row)) telemetry.count('events_pending_total', { type: row.entity.type });
    }
  }

  private report(batch: ShardBatch, own: number, received: readonly StoredEvent[]): void {
    const { telemetry } = this.context;
    const { counts } = batch;
    if (own > 0) telemetry.count('events_committed_total', {}, own);
    if (received.length > 0) this.reportLag(received);
    if (counts.duplicates > 0) telemetry.count('duplicate_events_total', {}, counts.duplicates);
    for (const type of counts.rebuilds) telemetry.count('rebuilds_total', { type });
    for (const { type, reason, events } of counts.quarantined)
      telemetry.count('events_quarantined_total', { type, reason }, events);
    for (const row of counts.conflicts)
      telemetry.count('conflicts_total', { type: row.entity.type, policy: row.policy });
  }

  private reportLag(received: readonly StoredEvent[]): void {
    const { telemetry, clock, log } = this.context;
    const { links } = this.parts;
    const now = clock.wallMillis();
    const to = log.identity.region;
    const applied = new Map<string, { events: number; inTime: number }>();
    for (const { event } of received) {
      const from = regionOf(event.dot.actor);
      const lagMillis = Math.max(0, now - event.time.wallMillis);
      telemetry.observe('lag_millis', lagMillis, { from, to });
      let counts = applied.get(from);
      if (!counts) applied.set(from, (counts = { events: 0, inTime: 0 }));
      counts.events += 1;
      if (links.isInTime(from, lagMillis)) counts.inTime += 1;
    }
    for (const [from, { events, inTime }] of applied) {
      telemetry.count('events_received_total', { from }, events);
      telemetry.count('events_in_time_total', { from }, inTime);
    }
  }

  /** The outcome of the commit is unknown. Raises the owner epoch, which ends the transaction, and reads it (PROTOCOL §2). */
  private async resolveUnknown(decided: readonly DecidedShard[]): Promise<readonly ShardWork[]> {
    this.context.telemetry.count('commit_unknown_total');
    const left: ShardWork[] = [];
    const kept: DecidedShard[] = [];
    for (const one of decided) {
      const { decision, commit } = one;
      if (!commit) {
        kept.push(one);
        continue;
      }
      const { state } = decision.work.queues;
      const claim = await this.raiseOwnerEpoch(state);
      // A database that was restored meanwhile can have the same owner epoch, and an earlier batch.
      if (claim.kind === 'lost' || claim.fence.batch < commit.fence.batch) {
        this.rejectCommands(
          decision.work.items,
          new OperatingError(
            'unavailable',
            'it is not known whether the command was stored: retry it with the same mutation id',
          ),
        );
        this.parts.listener.lost(state.shard);
        continue;
      }
      const committed = claim.fence.batch === commit.fence.batch + 1;
      assert(
        committed || claim.fence.batch === commit.fence.batch,
        'INV-1: only the owner moves the batch number',
      );
      state.fence = { ...state.fence, ownerEpoch: claim.fence.ownerEpoch };
      if (committed) kept.push(one);
      else left.push(decision.work);
    }
    this.applyCommitted(kept);
    return left;
  }

  private async raiseOwnerEpoch(state: ShardState): ReturnType<EventLog['raiseOwnerEpoch']> {
    for (
      let pause = this.context.timing.retryMillis;
      ;
      pause = Math.min(pause * 2, this.context.timing.retryMillisMax)
    ) {
      if (this.stopping) return { kind: 'lost' };
      const began = this.context.clock.monotonicMillis();
      try {
        return await this.context.log.raiseOwnerEpoch(state.shard, state.fence.ownerEpoch);
      } catch (error) {
        if (!isStorageError(error)) throw error;
        this.parts.health.failed(error, began);
        await sleep(this.context.clock, pause);
      }
    }
  }

  /**
   * Finds the item that the database rejects, whose entity cannot be decoded, or that causes an unexpected error, by bisection.
   * Commits the others.
   */
  private async bisect(work: readonly ShardWork[], error: Error): Promise<readonly ShardWork[]> {
    this.context.telemetry.count('batches_split_total');
    const [first] = work;
    const item = first?.items[0];
    if (work.length > 1 || first?.items.length !== 1 || !item)
      return this.runParts(work, ({ length }) => length >> 1);
    this.rejectWork(first.queues, item, error);
    return [];
  }

  /**
   * Commits a batch in parts that took too long as a whole. A single item is retried later, and is not rejected: a lock or a
   * stalled disk causes the same error, and a rejected event would stop its stream.
   */
  private async splitSlow(work: readonly ShardWork[]): Promise<readonly ShardWork[]> {
    if (work.length === 1 && work[0]?.items.length === 1) return work;
    this.context.telemetry.count('batches_split_total');
    // A received record stays whole, unless it is too slow by itself.
    return this.runParts(work, (items) => middleOf(items) ?? items.length >> 1);
  }

  /** Runs a batch for each shard, or two for the items of a single shard. @param splitAt the length of the first half */
  private async runParts(
    work: readonly ShardWork[],
    splitAt: (items: readonly Work[]) => number | undefined,
  ): Promise<readonly ShardWork[]> {
    const left: ShardWork[] = [];
    for (const one of work) {
      const middle = work.length === 1 ? splitAt(one.items) : undefined;
      // Each part can take as long as the time limit of the database.
      if (this.stopping) left.push(one);
      else if (middle === undefined) left.push(...(await this.runBatch([one], false)));
      else left.push(...(await this.runHalves(one, middle)));
    }
    return left;
  }

  /** Keeps the order: an event is dropped if its predecessor is not stored. */
  private async runHalves({ queues, items }: ShardWork, middle: number): Promise<readonly ShardWork[]> {
    const [left] = await this.runBatch([{ queues, items: items.slice(0, middle) }], false);
    const second = items.slice(middle);
    return left
      ? [{ queues, items: [...left.items, ...second] }]
      : this.runBatch([{ queues, items: second }], false);
  }

  private rejectWork(queues: ShardQueues, item: Work, error: Error): void {
    const { telemetry } = this.context;
    if (error instanceof DecisionFailed) {
      telemetry.count('unexpected_errors_total', { during: item.kind });
      telemetry.log('error', 'an unexpected error: one item of a batch is rejected', { error: error.cause });
    } else telemetry.log('error', 'the database rejects one item of a batch', { reason: error.message });
    if (item.kind === 'command' || item.kind === 'task')
      item.reject(
        error instanceof OperatingError
          ? error
          : new OperatingError('internal', 'the command could not be stored', { cause: error }),
      );
    else if (item.kind === 'event') {
      const { dot } = item.stored.event;
      queues.state.stoppedStreams.set(dot.actor, { dot, reason: 'rejected' });
    }
  }

  private async putBack(work: readonly ShardWork[]): Promise<void> {
    if (work.length === 0) return;
    for (const one of work) this.parts.workQueue.putBack(one);
    await sleep(this.context.clock, this.context.timing.retryMillis);
  }

  private rejectCommands(items: readonly Work[], error: OperatingError): void {
    for (const item of items) if (item.kind === 'command' || item.kind === 'task') item.reject(error);
  }
}

const nothing: ReliedOn = new Map();

/** An unexpected error before anything was committed. */
class DecisionFailed extends Error {
  override readonly name = 'DecisionFailed';
}

/**
 * One command or event must not end the process, for all others, again after each restart. So a bug in its decision, even a
 * broken invariant, costs only that item: the batch works on a copy of the committed state.
 */
async function deciding<T>(work: Promise<T>): Promise<T> {
  try {
    return await work;
  } catch (error) {
    if (error instanceof OperatingError || error instanceof BatchTooLarge || isStorageError(error))
      throw error;
    throw new DecisionFailed('the batch could not be decided', { cause: error });
  }
}

function answer(work: CommandWork, decision: CommandDecision): void {
  if (decision.kind === 'rejected') return work.reject(decision.error);
  const { dependencies } = decision;
  const kept = { ...(dependencies && { dependencies }), ...(decision.hasUnread && { hasUnread: true }) };
  if (decision.kind === 'replayed')
    work.resolve({ dot: decision.row.dot, seen: undefined, changed: undefined, replayed: true, ...kept });
  else {
    const also = decision.also.map(outcomeOf);
    const { event, seen } = decision;
    const done = { dot: event.dot, seen, changed: event.noop !== true, replayed: false, ...kept };
    work.resolve(also.length > 0 ? { ...done, also } : done);
  }
}

function outcomeOf({ dot, context, noop }: Event): PartOutcome {
  return { dot, seen: withDot(context, dot), changed: noop !== true };
}
