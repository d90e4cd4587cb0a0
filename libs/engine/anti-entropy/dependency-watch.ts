import { regionOf, type Dot } from '@atoll/core/clocks/dot.js';
import { entityKey, type EntityRef, type StoredEvent } from '@atoll/core/events/event.js';
import { isLost } from '@atoll/core/lifecycle/shard-actors.js';
import type { AntiEntropy } from './anti-entropy.js';
import type { RegionCursors } from './region-cursors.js';
import type { OwnedShards } from '../executor/owned-shards.js';
import type { WorkQueue } from '../executor/work-queue.js';
import { causeOf } from '../ports/stores/pending-rows.js';
import type { UnappliedRow } from '../ports/stores/shard-store.js';
import type { ShardState } from '../shard/shard-state.js';
import { BackgroundWork } from '../runtime/background-work.js';
import type { RegionContext } from '../runtime/region-context.js';

/*
 * A client creates an order, and then an invoice with causal consistency. The two can be in different shards,
 * and the invoice can reach this region first. Its event is then stored as pending. The batch that later
 * applies the order works on another shard, perhaps in another process, and does not know about the invoice.
 *
 * This file connects them. It watches the cursors (the progress) of the shards that events wait for, and
 * queues a replay, in which a batch tries the entity's pending events again. The awaited event may also have
 * been lost with its database. That becomes known when the regions agree where the stream of that database's
 * events ends.
 */

export interface DependencyWatchParts {
  readonly ownedShards: OwnedShards;
  readonly workQueue: WorkQueue;
  readonly cursors: RegionCursors;
  readonly antiEntropy: Pick<AntiEntropy, 'reportDependency'>;
}

/**
 * Replays events that wait for causal dependencies in other shards, when these have been applied (PROTOCOL
 * §7). Also replays events that wait for one that was lost (PROTOCOL §9).
 *
 * Dependencies precede the events that depend on them. So only forks can cause a deadlock: a dot can then
 * refer to another event.
 */
export class DependencyWatch {
  /**
   * Owned shards with events that wait for dependencies. Nearly always empty, so that a commit costs nothing
   * here.
   */
  private readonly dependentShards = new Set<number>();
  /**
   * Keys of entities whose pending events have seen an event of this region that this database does not have.
   * That happens only if the database has lost commits, as in a restore from a backup.
   */
  private readonly awaitingOwn = new WeakMap<ShardState, Set<string>>();
  private readonly background = new BackgroundWork();
  private isPolling = false;

  constructor(
    private readonly context: RegionContext,
    private readonly parts: DependencyWatchParts,
  ) {}

  /**
   * Watches the new pending events of a shard, and replays those that waited for it. Call it after a takeover
   * or a commit.
   *
   * @param arrived events that are unapplied since this commit
   */
  committed(state: ShardState, arrived: Iterable<UnappliedRow>): void {
    // One replay checks all events of its entity.
    const toReplay = new Map<string, EntityRef>();
    // An event waits for a `dependency` (what its client had seen, in any shard) or for a `predecessor` (an
    // earlier event of its entity). The batch that applies a predecessor continues by itself, so only
    // predecessors that may never arrive matter here.
    for (const row of arrived) {
      const cause = causeOf(row);
      if (cause?.kind === 'dependency') {
        this.dependentShards.add(state.shard);
        this.parts.antiEntropy.reportDependency(cause.shard, cause.dot, regionOf(row.dot.actor));
      } else if (mayBeOrphaned(state, row)) toReplay.set(entityKey(row.entity), row.entity);
      else if (cause?.kind === 'predecessor' && cause.dot.actor === this.context.identity.actor)
        this.awaitingOwn.set(
          state,
          (this.awaitingOwn.get(state) ?? new Set<string>()).add(entityKey(row.entity)),
        );
    }
    for (const entity of toReplay.values()) this.parts.workQueue.replay(state.shard, entity);
    if (this.dependentShards.size === 0) return;
    // The dependencies may have been applied before this shard was added to `dependentShards`.
    if (this.dependentShards.has(state.shard))
      for (const shard of [...state.unapplied.dependencyShards()]) this.replayDependentsOf(shard);
    this.replayDependentsOf(state.shard);
    this.startPolling();
  }

  /**
   * Call it with the events of other regions that a commit has stored. If one is the last event of an ended
   * stream, events that still wait for this stream are checked again.
   */
  received(state: ShardState, events: readonly StoredEvent[]): void {
    const { lastSeqs } = state.actors;
    if (lastSeqs.size > 0 && events.some(({ event: { dot } }) => lastSeqs.get(dot.actor) === dot.seq))
      this.streamsEnded(state);
  }

  /**
   * Replays entities in `awaitingOwn` for which this region has created an event. After an unnoticed restore,
   * the new event can reach the number of a lost one, and the entity's version vector then covers the lost
   * event. Other regions then apply the events that waited for it, so this region must too.
   */
  created(state: ShardState, events: readonly StoredEvent[]): void {
    const keys = this.awaitingOwn.get(state);
    if (!keys) return;
    for (const key of keys) if (!state.unapplied.has(key)) keys.delete(key);
    for (const { event } of events)
      if (keys.has(entityKey(event.entity))) this.parts.workQueue.replay(state.shard, event.entity);
  }

  /** Checks all unapplied events of the shard again, because the ends of further streams are known now. */
  streamsEnded(state: ShardState): void {
    this.committed(state, state.unapplied.rows());
    this.context.progress.notify();
  }

  /** Another process owns the shard from now on. Its cursors are polled if events wait for them. */
  lost(shard: number): void {
    this.dependentShards.delete(shard);
    this.startPolling();
  }

  stop(): Promise<void> {
    return this.background.stop();
  }

  /** Replays the events that wait for dependencies in this shard and can now be applied. */
  private replayDependentsOf(shard: number): void {
    const covered = this.parts.cursors.vector(shard, 'causal');
    for (const dependentShard of [...this.dependentShards]) {
      const waiting = this.parts.ownedShards.stateOf(dependentShard)?.unapplied;
      for (const entity of waiting?.takeUnblocked(shard, covered) ?? [])
        this.parts.workQueue.replay(dependentShard, entity);
      if (!waiting?.hasDependents) this.dependentShards.delete(dependentShard);
    }
  }

  /** Polls the cursors of shards that other processes own, as long as events wait for them. */
  private startPolling(): void {
    if (this.background.isStopping || this.awaitedUnownedShards().size === 0) return;
    if (this.isPolling) return;
    this.isPolling = true;
    this.background.add(this.pollUnownedShards());
  }

  private async pollUnownedShards(): Promise<void> {
    for (;;) {
      const shards = this.awaitedUnownedShards();
      if (this.background.isStopping || shards.size === 0) {
        this.isPolling = false;
        return;
      }
      await this.parts.cursors.readUnownedShards(this.context.timing.cursorPollMillis);
      for (const shard of shards) this.replayDependentsOf(shard);
    }
  }

  private awaitedUnownedShards(): ReadonlySet<number> {
    const { ownedShards } = this.parts;
    const shards = new Set<number>();
    for (const dependentShard of this.dependentShards) {
      for (const shard of ownedShards.stateOf(dependentShard)?.unapplied.dependencyShards() ?? [])
        if (!ownedShards.stateOf(shard)) shards.add(shard);
    }
    return shards;
  }
}

/** Whether the event may have seen one that was lost. The replay decides. */
function mayBeOrphaned(state: ShardState, row: UnappliedRow): boolean {
  // The event seems to have seen another attempt of its own command, which no region does. If its stream has
  // ended (`lastSeqs`), that dot may have meant a lost event whose number was used again after a restore (a
  // fork).
  if (row.reason === 'duplicate_in_context') return state.actors.lastSeqs.has(row.dot.actor);
  const cause = causeOf(row);
  // The event waits for its type to move between eventual and strong. A fork can discard that move together
  // with the event's predecessors. The row does not name them, so any ended stream is a reason to check.
  // After a discarded move, later writes of the type wait until an operator repeats the move.
  if (cause?.kind === 'type_moving') return state.actors.lastSeqs.size > 0;
  return cause?.kind === 'predecessor' && isLostOrFullyStored(state, cause.dot);
}

/**
 * Whether the event belongs to a stream that has ended, and nothing more arrives for it: it is lost, or the
 * whole stream is stored.
 */
function isLostOrFullyStored({ actors: { lastSeqs }, cursors }: ShardState, dot: Dot): boolean {
  const last = lastSeqs.get(dot.actor);
  return last !== undefined && (isLost(lastSeqs, dot) || (cursors.get(dot.actor)?.stored ?? 0) >= last);
}
