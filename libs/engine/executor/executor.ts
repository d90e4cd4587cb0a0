/**
 * The loop that writes to the shards: take a batch, decide it in memory, commit it, update the memory,
 * respond. `runBatch` shows these steps.
 *
 * Many unrelated items share one transaction, and the failure of one must not fail the others. So most of
 * this file handles the outcomes of a batch:
 *
 *     committed        apply it; a shard that another process has taken ("fenced") is dropped
 *     too-optimistic   decide it again without the shortcuts of `runBatch`
 *     too-large        run it in parts
 *     too-slow         run it in parts
 *     rejected         halve it until the bad item is alone, and reject only that item
 *     unknown          the response was lost: ask the database whether it has committed
 *     retry-later      put the items back, and retry after a pause
 *
 * Invariants:
 * - Readers, subscribers and clients see the effects of a batch only after its commit (INV-2).
 * - A shard starts no batch while the outcome of its last commit is unknown.
 * - The parts of a split batch keep the order of each shard's items.
 */
import { assert } from '@atoll/core/encoding/assert.js';
import { dotKey, regionOf } from '@atoll/core/clocks/dot.js';
import { emptyVector, withDot, type VersionVector } from '@atoll/core/clocks/version-vector.js';
import { OperatingError } from '@atoll/core/errors.js';
import { entityKey, type Event, type StoredEvent } from '@atoll/core/events/event.js';
import { sleep } from '../ports/clock.js';
import { CommitRejected, CommitTimedOut, CommitUnknown } from '../ports/event-log.js';
import { BackgroundWork, backoffMillis } from '../runtime/background-work.js';
import type { LinkDelays } from '../runtime/link-delays.js';
import { applyDependents, doAssumptionsHold, type AssumedApplied } from './apply-dependents.js';
import type { BatchLoader, BatchMode } from './batch-loader.js';
import type { CommitHealth } from './commit-health.js';
import type { EntityCheckpoints } from './entity-checkpoints.js';
import type { EntityCache } from '../shard/entity-cache.js';
import type { LargeEntities } from '../shard/large-entities.js';
import type { BufferedEvents } from '../shard/buffered-events.js';
import type { OwnedShards } from './owned-shards.js';
import type { WorkQueue, Worker } from './work-queue.js';
import { splitIndexOf, type CommandWork, type Work } from './work-items.js';
import type { CommandDecision } from '../batch/batch-result.js';
import type { ShardBatch } from '../batch/shard-batch.js';
import type { PartOutcome } from '../ports/commands.js';
import type { OwnershipStore } from '../ports/stores/ownership-store.js';
import type { ShardCommit } from '../ports/stores/shard-store.js';
import { ShardDecision } from './shard-decision.js';
import type { ShardListener } from './shard-listener.js';
import type { ShardOwners } from './shard-owners.js';
import type { ShardQueues, ShardWork } from './take-batch.js';
import type { ShardState } from '../shard/shard-state.js';
import { blocksDependents } from '../shard/unapplied-seqs.js';
import { isStorageError } from '../runtime/errors.js';
import type { RegionContext } from '../runtime/region-context.js';
import { TimeSlices } from '../runtime/time-slices.js';
import { isAnyNumberTaken } from '../shard/write-numbers.js';

/** The part of `StoredProofs` that signs some of this region's events before they are stored. */
export interface CommitProofs {
  addTo(events: readonly StoredEvent[]): readonly StoredEvent[];
}

export interface ExecutorParts {
  readonly storedProofs: CommitProofs;
  readonly commitHealth: Pick<CommitHealth, 'observe' | 'failed'>;
  readonly batchLoader: BatchLoader;
  readonly cache: EntityCache;
  readonly largeEntities: Pick<LargeEntities, 'record' | 'remove'>;
  readonly checkpoints: Pick<EntityCheckpoints, 'grown'>;
  /** Cursors that satisfy dependencies, of any shard. */
  readonly causalVector: (shard: number) => VersionVector;
  readonly bufferedEvents: BufferedEvents;
  readonly ownedShards: OwnedShards;
  readonly workQueue: WorkQueue;
  readonly owners: Pick<ShardOwners, 'committedBatches'>;
  readonly linkDelays: LinkDelays;
  readonly listener: ShardListener;
}

/** The decided part of a batch that concerns one shard. */
interface DecidedShard {
  readonly decision: ShardDecision;
  readonly commit: ShardCommit | undefined;
}

interface DecidedBatch {
  readonly kind: 'decided';
  readonly shards: readonly DecidedShard[];
  /** Whether events that wait for a dependency were checked again. They are not items of the batch. */
  readonly hasDependents: boolean;
  /**
   * Whether the shards may be committed only together, because an event relies on a dependency that this
   * batch applies.
   */
  readonly isLinked: boolean;
}

type CommitOutcome =
  | {
      readonly kind: 'committed';
      readonly shards: readonly DecidedShard[];
      readonly fenced: ReadonlySet<number>;
    }
  | { readonly kind: 'unknown'; readonly shards: readonly DecidedShard[]; readonly error: CommitUnknown };

/**
 * The reason why nothing of a batch was committed. `too-optimistic`: it may succeed without the shortcuts of
 * `runBatch`.
 */
interface Failure {
  readonly kind: 'too-optimistic' | 'too-large' | 'too-slow' | 'rejected' | 'retry-later';
  readonly error?: unknown;
}

/**
 * Decides and commits everything that happens to the shards of this process, in batches. While one batch
 * commits, the items of the next one queue up.
 */
export class Executor {
  private readonly background = new BackgroundWork();
  private readonly slices: TimeSlices;

  constructor(
    private readonly context: RegionContext,
    private readonly parts: ExecutorParts,
  ) {
    this.slices = new TimeSlices(context.clock);
  }

  start(): void {
    for (const worker of this.parts.workQueue.workers) this.background.add(this.runWorker(worker));
  }

  /** Completes the batches in progress and rejects the items that are still queued. */
  async stop(): Promise<void> {
    this.parts.workQueue.close();
    await this.background.stop();
    for (const shard of this.parts.ownedShards.numbers()) this.parts.listener.lost(shard);
  }

  private async runWorker(worker: Worker): Promise<void> {
    while (!this.background.isStopping) {
      const work = this.parts.workQueue.nextBatch(worker);
      if (work.length === 0) await worker.wake.wait();
      else {
        await this.putBack(await this.runBatch(work, 'with-shortcuts'));
        // Lets the requests that have arrived meanwhile into the next batch.
        await sleep(this.context.clock, 0);
        this.parts.workQueue.batchEnded(worker);
      }
    }
  }

  /**
   * Decides a batch, commits it, and then applies it: to the state in memory, to the components that
   * `ShardSubscribers` lists, and last to the clients, who are answered (INV-2).
   *
   * @param mode there are two shortcuts: events are applied together with their dependencies, and mutation
   *   ids that are new to their shard are not looked up. If one fails, the batch is decided again without
   *   both.
   * @returns the part that was not committed and has to be decided again
   */
  private async runBatch(work: readonly ShardWork[], mode: BatchMode): Promise<readonly ShardWork[]> {
    const began = this.context.clock.monotonicMillis();
    const batch = await this.decide(work, mode);
    const outcome = batch.kind === 'decided' ? await this.commit(batch) : batch;
    if ('error' in outcome && isStorageError(outcome.error))
      this.parts.commitHealth.failed(outcome.error, began);
    switch (outcome.kind) {
      case 'committed':
        this.apply(outcome.shards, outcome.fenced);
        this.context.telemetry.observe('commit_millis', this.context.clock.monotonicMillis() - began);
        return outcome.shards.flatMap(({ decision }) =>
          outcome.fenced.has(decision.shard) ? [] : decision.deferredWork,
        );
      case 'too-optimistic':
        this.context.telemetry.count('batches_repeated_total');
        return this.runBatch(work, 'without-shortcuts');
      case 'too-large':
        return this.runParts(work, splitIndexOf);
      case 'too-slow':
        return this.splitSlow(work);
      case 'rejected':
        return this.bisect(work, outcome.error);
      case 'unknown':
        return this.resolveUnknown(outcome.shards);
      case 'retry-later':
        return work;
    }
  }

  /**
   * Loads and decides a batch, and returns any error as a `Failure`. An item that crashed the process would
   * arrive again after each restart. So a bug in its decision, even a broken invariant, costs only that item.
   * That is safe, because the batch works on a copy of the committed state.
   */
  private async decide(work: readonly ShardWork[], mode: BatchMode): Promise<DecidedBatch | Failure> {
    const { batchLoader, causalVector } = this.parts;
    const { clock, telemetry } = this.context;
    const { slices } = this;
    let hasDependents = false;
    try {
      const loaded = await batchLoader.load(work, mode);
      if (loaded === 'too-large') return { kind: 'too-large' };
      const decisions = [...loaded].map(
        ([one, data]) =>
          new ShardDecision(one, batchLoader.contextFor(one.queues.state, data), {
            clock,
            telemetry,
            batchLoader,
            slices,
          }),
      );
      for (const decision of decisions) await decision.decide();
      // The commit checks the ids that were assumed to be new, but only those of accepted commands. A
      // rejected command needs the check too, because `mutation_reused` takes precedence over its other
      // errors.
      const unchecked = decisions.flatMap(({ uncheckedIds }) => uncheckedIds);
      if (unchecked.length > 0 && (await batchLoader.hasMutationRecords(unchecked)))
        return { kind: 'too-optimistic' };
      hasDependents = mode === 'with-shortcuts' && decisions.some(({ batch }) => batch.hasDependents);
      const assumedApplied = hasDependents
        ? await applyDependents(decisions, { causalVector, limits: this.context.limits })
        : nothingAssumed;
      if (!doAssumptionsHold(assumedApplied)) return { kind: 'too-optimistic' };
      const shards: DecidedShard[] = [];
      const repeated = { length: 0 };
      for (const decision of decisions) {
        const { batch } = decision;
        const rows = await slices.map(batch.entities.changed(), (entity) => entity.toRow());
        const records = await slices.map(batch.entities.published(), (entity) =>
          entity.toOutboxRecords(repeated),
        );
        shards.push({ decision, commit: batch.toCommit(rows, records.flat()) });
      }
      return { kind: 'decided', shards, hasDependents, isLinked: assumedApplied.size > 0 };
    } catch (error) {
      return failureOf(error, hasDependents);
    }
  }

  private async commit({ shards, hasDependents, isLinked }: DecidedBatch): Promise<CommitOutcome | Failure> {
    const commits = shards.flatMap(({ commit }) =>
      commit ? [{ ...commit, events: this.parts.storedProofs.addTo(commit.events) }] : [],
    );
    if (commits.length === 0) return { kind: 'committed', shards, fenced: new Set() };
    try {
      const { fenced } = await this.parts.commitHealth.observe(() =>
        this.context.log.shards.commit(commits, isLinked),
      );
      // If one of the linked shards is fenced, the database has committed none of them.
      if (isLinked && fenced.length > 0) return { kind: 'too-optimistic' };
      return { kind: 'committed', shards, fenced: new Set(fenced) };
    } catch (error) {
      if (error instanceof CommitUnknown) return { kind: 'unknown', shards, error };
      if (isRejection(error)) return this.handleRejection(commits, error, hasDependents);
      if (isStorageError(error)) return failureOf(error, hasDependents);
      throw error;
    }
  }

  private async handleRejection(
    commits: readonly ShardCommit[],
    error: unknown,
    hasDependents: boolean,
  ): Promise<Failure> {
    // The cause may be a mutation id that was wrongly assumed to be new.
    const checksIds = commits.some(({ mutations }) => mutations.some(({ mustBeNew }) => mustBeNew));
    if (checksIds) return { kind: 'too-optimistic' };
    // Or another shard has taken a write number since the lookup. The next decision rejects that command, so
    // the repetitions end.
    try {
      const records = commits.flatMap(({ mutations }) => mutations);
      if (await isAnyNumberTaken(this.context.log.entities, records)) return { kind: 'too-optimistic' };
    } catch (readError) {
      return failureOf(readError, hasDependents);
    }
    const patched = commits.flatMap(({ entities }) => entities.filter(({ patch }) => patch));
    if (patched.length === 0) return failureOf(error, hasDependents);
    // A large row is written as a patch, which fails if the row was deleted or replaced outside Atoll. The
    // next attempt writes these rows whole.
    for (const { entity } of patched) this.parts.cache.forgetPatchBase(entityKey(entity));
    return { kind: 'retry-later' };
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

  /**
   * Changes the state of all shards before anyone is notified: no client sees an effect without its cause.
   */
  private applyCommitted(decided: readonly DecidedShard[]): void {
    this.observeTransaction(decided);
    const callbacks = decided.map((one) => this.updateMemory(one));
    for (const notify of callbacks) notify?.();
    for (const { decision } of decided) {
      for (const [command, outcome] of decision.decisions) respondToCommand(command, outcome);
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

  /**
   * Copies the changes of a shard to its state in memory.
   *
   * @returns a function that notifies the other components
   */
  private updateMemory({ decision, commit }: DecidedShard): (() => void) | undefined {
    const { batch, work } = decision;
    const { state } = work.queues;
    const { telemetry, log } = this.context;
    const { checkpoints, listener } = this.parts;
    for (const dot of batch.forks()) {
      state.stoppedStreams.set(dot.actor, { dot, reason: 'fork' });
      telemetry.count('forks_total', { actor: dot.actor });
      telemetry.log('error', 'two different events have the same dot: the stream is stopped', { dot });
    }
    if (batch.counts.redelivered > 0)
      telemetry.count('events_redelivered_total', {}, batch.counts.redelivered);
    if (commit) this.parts.owners.committedBatches.set(state.shard, commit.fence.batch + 1);
    // The shard may have been lost during the commit. If it was acquired again, its new state already
    // includes this batch.
    const isCurrent = this.parts.ownedShards.stateOf(state.shard) === state;
    if (!isCurrent) return undefined;
    const { cache, largeEntities } = this.parts;
    // Cache large entities even if they are unchanged. Otherwise each rejected command would load and decode
    // its entity again.
    for (const stored of batch.entities.largeUnchanged()) {
      cache.set(entityKey(stored.entity), stored);
      largeEntities.record(entityKey(stored.entity), stored, stored.text.length);
    }
    if (!commit) return undefined;
    const changed = batch.entities.changed();
    for (const { entity, state: grown } of changed.filter((one) => one.needsCheckpoint))
      checkpoints.grown(state.shard, entity, grown);
    const isStrongLogChanged = batch.afterCommit(cache, commit);
    for (const { entity } of batch.entities.purged) largeEntities.remove(entityKey(entity));
    for (const [index, entity] of changed.entries())
      largeEntities.record(entity.key, entity, commit.entities[index]?.state.length ?? 0);
    const { actor } = log.identity;
    const own = commit.events.filter(({ event }) => event.dot.actor === actor);
    const received = commit.events.filter(({ event }) => event.dot.actor !== actor);
    this.bufferUnapplied(commit);
    this.report(batch, own.length, received);
    const { unapplied, outbox = [] } = commit;
    const erased = commit.erasures?.map(({ entity }) => entity) ?? [];
    return () =>
      listener.committed(state, { own, received, unapplied, changed, erased, outbox, isStrongLogChanged });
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
      if (blocksDependents(row)) telemetry.count('events_pending_total', { type: row.entity.type });
    }
  }

  private report(batch: ShardBatch, own: number, received: readonly StoredEvent[]): void {
    const { telemetry } = this.context;
    const { counts } = batch;
    if (own > 0) telemetry.count('events_committed_total', {}, own);
    if (received.length > 0) this.reportLag(received);
    if (counts.duplicates > 0) telemetry.count('duplicate_events_total', {}, counts.duplicates);
    for (const { type, reason, events } of counts.quarantined)
      telemetry.count('events_quarantined_total', { type, reason }, events);
    for (const labels of counts.conflicts) telemetry.count('conflicts_total', labels);
  }

  private reportLag(received: readonly StoredEvent[]): void {
    const { telemetry, clock, log } = this.context;
    const { linkDelays } = this.parts;
    const now = clock.wallMillis();
    const to = log.identity.region;
    const countsByOrigin = new Map<string, { events: number; inTime: number }>();
    for (const { event } of received) {
      const from = regionOf(event.dot.actor);
      const lagMillis = Math.max(0, now - event.time.wallMillis);
      telemetry.observe('lag_millis', lagMillis, { from, to });
      let counts = countsByOrigin.get(from);
      if (!counts) countsByOrigin.set(from, (counts = { events: 0, inTime: 0 }));
      counts.events += 1;
      if (linkDelays.isInTime(from, lagMillis)) counts.inTime += 1;
    }
    for (const [from, { events, inTime }] of countsByOrigin) {
      telemetry.count('events_received_total', { from }, events);
      telemetry.count('events_in_time_total', { from }, inTime);
    }
  }

  /**
   * Finds out whether a commit without a response has succeeded. It raises the owner epoch, so the
   * transaction can no longer commit. The shard's batch number then shows the outcome (PROTOCOL §2).
   */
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
    return [...left, ...kept.flatMap(({ decision }) => decision.deferredWork)];
  }

  private async raiseOwnerEpoch(state: ShardState): ReturnType<OwnershipStore['raiseOwnerEpoch']> {
    for (let retries = 0; ; retries += 1) {
      if (this.background.isStopping) return { kind: 'lost' };
      const began = this.context.clock.monotonicMillis();
      try {
        return await this.context.log.ownership.raiseOwnerEpoch(state.shard, state.fence.ownerEpoch);
      } catch (error) {
        if (!isStorageError(error)) throw error;
        this.parts.commitHealth.failed(error, began);
        await this.background.sleep(this.context.clock, backoffMillis(this.context.timing, retries));
      }
    }
  }

  /**
   * Finds the item that the database rejects, whose entity cannot be decoded, or that causes an unexpected
   * error, by bisection. Commits the others.
   */
  private async bisect(work: readonly ShardWork[], error: unknown): Promise<readonly ShardWork[]> {
    this.context.telemetry.count('batches_split_total');
    const [first] = work;
    const item = first?.items[0];
    if (work.length > 1 || first?.items.length !== 1 || !item)
      return this.runParts(work, ({ length }) => length >> 1);
    this.rejectWork(first.queues, item, error);
    return [];
  }

  /**
   * Commits a batch in parts, because it took too long as a whole. A single item is retried later, and is not
   * rejected: a lock or a stalled disk causes the same error, and a rejected event would stop its stream.
   */
  private async splitSlow(work: readonly ShardWork[]): Promise<readonly ShardWork[]> {
    if (work.length === 1 && work[0]?.items.length === 1) return work;
    this.context.telemetry.count('batches_split_total');
    // The events of one Kafka record or fetched range stay together, unless they are all that is left.
    return this.runParts(work, (items) => splitIndexOf(items) ?? items.length >> 1);
  }

  /**
   * Runs a batch for each shard, or two for the items of a single shard.
   *
   * @param splitAt the length of the first half
   */
  private async runParts(
    work: readonly ShardWork[],
    splitAt: (items: readonly Work[]) => number | undefined,
  ): Promise<readonly ShardWork[]> {
    const left: ShardWork[] = [];
    for (const one of work) {
      const middle = work.length === 1 ? splitAt(one.items) : undefined;
      // A stopping process starts no further part, because each can take as long as the time limit of the
      // database.
      if (this.background.isStopping) left.push(one);
      else if (middle === undefined) left.push(...(await this.runBatch([one], 'without-shortcuts')));
      else left.push(...(await this.runHalves(one, middle)));
    }
    return left;
  }

  /**
   * Runs the first half of the items, and the second half only if none of the first is left. The order
   * matters: an event is dropped if its predecessor is not stored.
   */
  private async runHalves({ queues, items }: ShardWork, middle: number): Promise<readonly ShardWork[]> {
    const [left] = await this.runBatch([{ queues, items: items.slice(0, middle) }], 'without-shortcuts');
    const second = items.slice(middle);
    return left
      ? [{ ...left, items: [...left.items, ...second] }]
      : this.runBatch([{ queues, items: second }], 'without-shortcuts');
  }

  private rejectWork(queues: ShardQueues, item: Work, error: unknown): void {
    const { telemetry } = this.context;
    if (!isRejection(error)) {
      telemetry.count('unexpected_errors_total', { during: item.kind });
      telemetry.log('error', 'an unexpected error caused one item of a batch to be rejected', { error });
    } else telemetry.log('error', 'the database rejects one item of a batch', { reason: error.message });
    if (item.kind === 'command' || item.kind === 'task')
      item.reject(
        error instanceof OperatingError
          ? error
          : new OperatingError('internal', 'the command could not be stored', { cause: error }),
      );
    else if (item.kind === 'event') {
      const { dot } = item.stored.event;
      // A stream has no gaps, so the later events of this actor cannot be stored either.
      queues.state.stoppedStreams.set(dot.actor, { dot, reason: 'rejected' });
    }
  }

  private async putBack(work: readonly ShardWork[]): Promise<void> {
    if (work.length === 0) return;
    for (const one of work) this.parts.workQueue.putBack(one);
    // Only a failure needs a pause. Deferred commands were left because the batch had no time for them.
    if (!work.every(({ isDeferred }) => isDeferred))
      await this.background.sleep(this.context.clock, this.context.timing.retryMillis);
  }

  private rejectCommands(items: readonly Work[], error: OperatingError): void {
    for (const item of items) if (item.kind === 'command' || item.kind === 'task') item.reject(error);
  }
}

const nothingAssumed: AssumedApplied = new Map();

function failureOf(error: unknown, hasDependents: boolean): Failure {
  const isSlow = error instanceof CommitTimedOut;
  if (isStorageError(error) && !isSlow) return { kind: 'retry-later', error };
  // The cause may be a pending event that the batch has applied besides its items. Bisection would blame an
  // item.
  if (hasDependents) return { kind: 'too-optimistic', error };
  return { kind: isSlow ? 'too-slow' : 'rejected', error };
}

function isRejection(error: unknown): error is CommitRejected | OperatingError {
  return error instanceof CommitRejected || error instanceof OperatingError;
}

/**
 * The outcome of a command that only checks the reads of a transaction function. Its dot is a placeholder.
 */
const nothingStored = { dot: { actor: '-', seq: 0 }, seen: emptyVector, changed: false, replayed: false };

function respondToCommand(work: CommandWork, decision: CommandDecision): void {
  if (decision.kind === 'rejected') return work.reject(decision.error);
  if (decision.kind === 'checked') return work.resolve(nothingStored);
  const { dependencies } = decision;
  const optional = { ...(dependencies && { dependencies }), ...(decision.hasUnread && { hasUnread: true }) };
  if (decision.kind === 'replayed')
    work.resolve({ dot: decision.row.dot, seen: undefined, changed: undefined, replayed: true, ...optional });
  else {
    const also = decision.also.map(outcomeOf);
    const { event, seen } = decision;
    const done = { dot: event.dot, seen, changed: event.noop !== true, replayed: false, ...optional };
    work.resolve(also.length > 0 ? { ...done, also } : done);
  }
}

function outcomeOf({ dot, context, noop }: Event): PartOutcome {
  return { dot, seen: withDot(context, dot), changed: noop !== true };
}
