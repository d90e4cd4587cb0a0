import { regionOf, type Actor, type Dot } from '@atoll/core/clocks/dot.js';
import { seqOf, type VersionVector } from '@atoll/core/clocks/version-vector.js';
import { assert } from '@atoll/core/encoding/assert.js';
import { mayReceive } from '@atoll/core/lifecycle/join-state.js';
import { isReplaced } from '@atoll/core/lifecycle/shard-actors.js';
import type { ClockGuard } from '../executor/clock-guard.js';
import type { ShardOwners } from '../executor/shard-owners.js';
import { eventsBesideWritesMax } from '../executor/take-batch.js';
import type { OwnedShards } from '../executor/owned-shards.js';
import type { WorkQueue } from '../executor/work-queue.js';
import type { ShardCursors } from '../protocol/messages.js';
import type { PeerRequests } from '../protocol/peer-requests.js';
import type { ProcessRequests } from '../protocol/process-requests.js';
import type { ShardState } from '../shard/shard-state.js';
import { PeerUnavailable, type Heartbeat, type ProvenEvents, type ShardHeartbeat } from '../ports/peers.js';
import type { LinkStatus } from '../protocol/process-report.js';
import type { Staleness } from './staleness.js';
import { silenceMillisMax, type PeerTracker } from '../replication/peer-tracker.js';
import type { FallbackWatch } from '../replication/fallback-watch.js';
import type { Receiver } from '../replication/receiver.js';
import type { MissingRange, MissingRanges } from '../replication/missing-ranges.js';
import { firstToFetch, dependenciesOf } from './fetch-order.js';
import type { HeartbeatSender } from './heartbeat-sender.js';
import { BackgroundWork } from '../runtime/background-work.js';
import type { LinkDelays } from '../runtime/link-delays.js';
import type { RegionContext } from '../runtime/region-context.js';
import type { ProtocolVersions } from '../protocol/protocol-versions.js';

/*
 * Kafka can lose records or be unreachable, and a receiver cannot notice by itself that the last events are
 * missing. So regions send each other heartbeats with their cursors. A cursor says how far a region stores a
 * stream: the numbered events that one actor (a region's database) created in one shard.
 *
 *     heartbeat of eu: "ap up to 14" ─► here: up to 10 ─► `MissingRanges` notes 11 to 14
 *         ─► no progress for a while ─► `fetchLoop` fetches them from eu ─► `Receiver`
 *
 * Events carry a proof of their origin, so any region can pass them on, also while ap is down. The delay
 * gives Kafka time to deliver first. There is no delay if the local Kafka is down, or the shard is urgent: a
 * caller, such as a read, waits for its events. Long ranges take turns, so that events arrive soon after
 * those that they have seen (`fetch-order.ts`).
 *
 * Invariants:
 * - A range is in `fetching` exactly while its `isFetching` is set, so it has one fetch at a time.
 * - Only the owner of a shard fetches for it. Other processes relay to the owner what they learn.
 * - A response to a cursor request is handled like a heartbeat with `cursorResponseNumber`, but never counts
 *   for stability (the knowledge that all regions have applied an event).
 */

/** The part of `LostCommits` that compares the events of this region with what other regions store. */
export interface OwnStreamCheck {
  /** A region reports that it stores the events of this region up to `stored`. */
  reported(region: string, state: ShardState, stored: number): void;
}

export interface AntiEntropyParts {
  readonly ownedShards: OwnedShards;
  readonly peerRequests: Pick<PeerRequests, 'send'>;
  readonly processRequests: Pick<ProcessRequests, 'notify'>;
  readonly workQueue: WorkQueue;
  readonly receiver: Receiver;
  readonly protocolVersions: ProtocolVersions;
  readonly heartbeatSender: HeartbeatSender;
  readonly staleness: Staleness;
  readonly clockGuard: Pick<ClockGuard, 'recordHeartbeat'>;
  readonly missingRanges: MissingRanges;
  readonly peerTracker: PeerTracker;
  readonly lostCommits: OwnStreamCheck;
  readonly owners: ShardOwners;
  readonly fallbackWatch: Pick<FallbackWatch, 'heartbeatReceived'>;
  readonly linkDelays: Pick<LinkDelays, 'roundTripMillis'>;
}

/**
 * Number of a heartbeat that was made from a response to a cursor request, to relay it to the shard's owner.
 * Real heartbeats count from 1.
 */
const cursorResponseNumber = 0;

/** Stands for the process in such a heartbeat: the response does not say which one sent it. */
const unknownProcess = 'unknown';

/** Timeout of cursor requests on behalf of another process. */
const cursorRequestMillisMax = 2_000;

/**
 * Concurrent fetches. Each one holds a whole response in memory (INV-15). Fetches from silent regions count
 * separately, because they usually hang until their timeout. All regions that send heartbeats share one
 * limit. So if the fetches from one of them hang, fetches from the others wait too.
 */
const fetchesMax = 4;

/** If a region misses more heartbeats than this, events are fetched from other regions first. */
const missedHeartbeatsMax = 4;

/**
 * Compares what other regions store with what this region stores, and fetches missing events from any region
 * that has them (PROTOCOL §6).
 */
export class AntiEntropy {
  private readonly fetching = new Map<MissingRange, Promise<void>>();
  private readonly background = new BackgroundWork();
  /** The time when each owned shard was last marked as urgent, in monotonic milliseconds. */
  private readonly urgentAtMillis = new Map<number, number>();
  /**
   * The times at which callers began to wait, and last waited, for each shard of another process, in
   * monotonic milliseconds.
   */
  private readonly waitsInUnownedShards = new Map<
    number,
    { readonly beganMillis: number; readonly lastMillis: number }
  >();

  constructor(
    private readonly context: RegionContext,
    private readonly parts: AntiEntropyParts,
  ) {}

  start(): void {
    this.parts.heartbeatSender.start();
    this.background.add(this.fetchLoop(), this.parts.missingRanges.changed);
  }

  async stop(): Promise<void> {
    await Promise.all([this.background.stop(), this.parts.heartbeatSender.stop()]);
    await Promise.all(this.fetching.values());
  }

  /** Fetches an event that another region has created and that is needed here now. */
  fetchEvent(shard: number, { actor, seq }: Dot): void {
    this.noteStored(regionOf(actor), shard, actor, seq);
    this.parts.missingRanges.markUrgent(shard);
  }

  /** An event that `region` created depends on this event, so that region stores it (PROTOCOL §7). */
  reportDependency(shard: number, { actor, seq }: Dot, region: string): void {
    const { peers } = this.context;
    const { ownedShards } = this.parts;
    if (!ownedShards.stateOf(shard) || !peers.regions.includes(region)) return;
    this.noteStored(region, shard, actor, seq);
  }

  /** Records that an owned shard is urgent. For a shard of another process, informs the owner. */
  private noteUrgent(shard: number): void {
    if (this.parts.ownedShards.stateOf(shard))
      this.urgentAtMillis.set(shard, this.context.clock.monotonicMillis());
    else this.informOwner(shard);
  }

  /**
   * The owner of the shard does not know that a caller waits here. If the events do not arrive by themselves
   * in a short time, this process requests the cursors of the other regions and relays them to the owner.
   */
  private informOwner(shard: number): void {
    const { clock, peers, timing } = this.context;
    const now = clock.monotonicMillis();
    const wait = this.waitsInUnownedShards.get(shard);
    // A waiting caller marks the shard as urgent repeatedly. Calls in close succession count as one wait.
    const beganMillis = wait && now - wait.lastMillis < timing.gapFetchDelayMillis ? wait.beganMillis : now;
    const isOverdue = now - beganMillis >= timing.gapFetchDelayMillis;
    this.waitsInUnownedShards.set(shard, { beganMillis: isOverdue ? now : beganMillis, lastMillis: now });
    if (!isOverdue) return;
    for (const region of peers.regions) {
      this.parts.peerRequests.send(region, { kind: 'cursors', ofShard: shard }, cursorRequestMillisMax).then(
        (cursors) => this.receiveCursors(region, shard, cursors),
        () => undefined, // retried while the caller waits
      );
    }
  }

  /** Handles a heartbeat or cursors that another process of this region relayed. */
  receiveRelayed(heartbeat: Heartbeat): void {
    if (this.isFromEarlierDatabase(heartbeat)) return;
    if (heartbeat.number !== cursorResponseNumber) return this.accept(heartbeat);
    this.parts.peerTracker.noteActor(heartbeat);
    this.processHeartbeat(heartbeat);
    for (const { shard } of heartbeat.shards)
      if (this.parts.ownedShards.stateOf(shard)) this.parts.missingRanges.markUrgent(shard);
  }

  /**
   * A region has reported its cursors for a caller that waits. The owner of the shard fetches missing events
   * at once.
   */
  receiveCursors(region: string, shard: number, { actor, lastSeq, stored, applied }: ShardCursors): void {
    const report = { shard, lastSeq, stored, applied };
    if (!this.isPlausible([report])) return;
    const state = this.parts.ownedShards.stateOf(shard);
    const heartbeat = {
      region,
      actor,
      process: unknownProcess,
      number: cursorResponseNumber,
      echoes: [],
    };
    if (state) {
      this.processShardReport(state, heartbeat, report);
      return this.parts.missingRanges.markUrgent(shard);
    }
    const { processId } = this.context;
    const owner = this.parts.owners.ownerOf(shard);
    if (owner && owner.address !== '' && owner.owner !== processId)
      this.relay([owner.address], { ...heartbeat, shards: [report] });
  }

  /** Fetches everything of a shard that `region` stores and this region is missing. */
  fetchUpTo(region: string, shard: number, stored: VersionVector): void {
    for (const [actor, upTo] of stored) this.noteStored(region, shard, actor, upTo);
    this.parts.missingRanges.markUrgent(shard);
  }

  /**
   * How far this region and another region are behind each other in the shards of this process, in events.
   *
   * A number is `null` if a shard has no report of the region. `behindHere` is also `null` if a report is
   * old.
   */
  linkProgress(region: string): Pick<LinkStatus, 'lastHeartbeatMillisAgo' | 'behindHere' | 'behindThere'> {
    const { missingRanges, peerTracker, ownedShards } = this.parts;
    // Count from the committed cursors. The receiver is further, but its queued events are lost if the
    // process ends.
    const committed = (shard: number, actor: Actor): number =>
      ownedShards.stateOf(shard)?.cursors.get(actor)?.stored ?? 0;
    const stored = peerTracker.ownEventsStoredIn(region)?.stored;
    const created = peerTracker.createdBy(region);
    let behindThere = 0;
    let missingCreatedThere = 0;
    let oldestMillis = Infinity;
    for (const shard of ownedShards.numbers()) {
      const last = ownedShards.stateOf(shard)?.fence.lastSeq ?? 0;
      behindThere += Math.max(0, last - (stored?.get(shard) ?? 0));
      const report = created.get(shard);
      if (report) missingCreatedThere += Math.max(0, report.seq - committed(shard, report.actor));
      oldestMillis = Math.min(oldestMillis, report?.atMillis ?? -Infinity);
    }
    // `missingRanges` alone can be too low: a blocked stream is fetched less and less often, and is not in
    // `missingRanges` between the tries.
    const behindHere = Math.max(
      missingRanges.behind(region, (shard, actor) => committed(shard, actor) + 1),
      missingCreatedThere,
    );
    const isReportMissing = oldestMillis === -Infinity;
    return {
      lastHeartbeatMillisAgo: peerTracker.lastHeartbeatMillisAgo(region),
      behindHere: this.context.clock.monotonicMillis() - oldestMillis < silenceMillisMax ? behindHere : null,
      behindThere: isReportMissing ? null : behindThere,
    };
  }

  /** Handles a heartbeat that came directly from another region. */
  receiveHeartbeat(heartbeat: Heartbeat): void {
    if (!this.context.peers.regions.includes(heartbeat.region)) return;
    if (this.isFromEarlierDatabase(heartbeat)) return;
    if (!this.isPlausible(heartbeat.shards)) {
      this.context.telemetry.count('heartbeats_rejected_total', { from: heartbeat.region });
      return;
    }
    this.accept(heartbeat);
    // A load balancer delivers a heartbeat to one process only. Every process needs it: to compute staleness,
    // to echo it (confirm the receipt in its own heartbeats), and to know that the region is alive.
    this.relay(this.parts.owners.peerProcesses, heartbeat);
  }

  private relay(addresses: Iterable<string>, heartbeat: Heartbeat): void {
    const notification = { kind: 'heartbeat', heartbeat } as const;
    this.parts.processRequests.notify(addresses, {
      kind: 'notification',
      region: heartbeat.region,
      notification,
    });
  }

  /** Uses a heartbeat, unless its region runs an incompatible version. */
  private accept(heartbeat: Heartbeat): void {
    const { peerTracker, protocolVersions } = this.parts;
    protocolVersions.heartbeatReceived(heartbeat);
    if (protocolVersions.rejectionOf(heartbeat.region) !== undefined) return;
    peerTracker.received(heartbeat);
    this.parts.fallbackWatch.heartbeatReceived(heartbeat);
    this.processHeartbeat(heartbeat);
  }

  /**
   * Whether the sender's database has been replaced. Its cursors do not count any more then (PROTOCOL §9).
   */
  private isFromEarlierDatabase({ actor }: Heartbeat): boolean {
    const { ownedShards } = this.parts;
    return ownedShards.numbers().some((shard) => {
      const state = ownedShards.stateOf(shard);
      return state !== undefined && isReplaced(state.actors, actor);
    });
  }

  /**
   * Whether reports have only existing shards and a possible number of actors. They are kept in memory, so
   * their size needs a limit (INV-15).
   */
  private isPlausible(shards: readonly ShardHeartbeat[]): boolean {
    const { limits, log, origins } = this.context;
    const { owners, ownedShards } = this.parts;
    return shards.every(({ shard, stored, applied }) => {
      const endedCount = (ownedShards.stateOf(shard) ?? owners.ownerOf(shard))?.actors.lastSeqs.size ?? 0;
      const actorsMax = limits.actorsPerRegionMax * origins.length + endedCount;
      return shard < log.identity.shards && stored.size <= actorsMax && applied.size <= actorsMax;
    });
  }

  private processHeartbeat(heartbeat: Heartbeat): void {
    this.parts.heartbeatSender.heartbeatReceived(heartbeat);
    this.parts.clockGuard.recordHeartbeat(heartbeat, this.parts.staleness.heartbeatReceived(heartbeat));
    for (const report of heartbeat.shards) {
      const state = this.parts.ownedShards.stateOf(report.shard);
      if (state) this.processShardReport(state, heartbeat, report);
      else this.parts.peerTracker.noteAppliedInUnownedShard(heartbeat.region, report);
    }
  }

  private processShardReport(
    state: ShardState,
    heartbeat: Pick<Heartbeat, 'region' | 'actor' | 'number'>,
    report: ShardHeartbeat,
  ): void {
    // Responses to cursor requests and relayed heartbeats were not checked yet.
    if (isReplaced(state.actors, heartbeat.actor)) return;
    for (const [actor, upTo] of report.stored) this.noteStored(heartbeat.region, state.shard, actor, upTo);
    this.parts.peerTracker.noteCursors(heartbeat, report);
    if (heartbeat.number !== cursorResponseNumber)
      this.parts.peerTracker.noteForStability(state, heartbeat, report);
    const ownActor = this.context.identity.actor;
    // If the region stores more of our events than this database does, this database has lost commits.
    this.parts.lostCommits.reported(heartbeat.region, state, seqOf(report.stored, ownActor));
  }

  /** Records that a region stores the stream up to `upTo`. */
  private noteStored(region: string, shard: number, actor: Actor, upTo: number): void {
    const { clock, identity, origins } = this.context;
    const { missingRanges, receiver } = this.parts;
    // Only this region creates its events.
    if (actor === identity.actor || !origins.includes(regionOf(actor))) return;
    const nextSeq = receiver.nextSeq(shard, actor);
    missingRanges.note({ shard, actor }, { region, upTo, nextSeq, nowMillis: clock.monotonicMillis() });
  }

  private async fetchLoop(): Promise<void> {
    const { timing, clock, transport } = this.context;
    const { missingRanges } = this.parts;
    while (!this.background.isStopping) {
      await missingRanges.changed.wait(clock, timing.gapFetchDelayMillis / 2);
      if (this.background.isStopping) return;
      this.parts.peerTracker.checkContacts();
      const isKafkaDown = !transport.isConnected();
      const urgentShards = missingRanges.takeUrgentShards();
      for (const shard of urgentShards) this.noteUrgent(shard);
      const due = missingRanges.due({
        nowMillis: clock.monotonicMillis(),
        urgentShards,
        delayMillis: (range, nextSeq) => {
          // The receiver drops the events of a paused stream (too many unapplied events, or an incompatible
          // version). Fetch rarely but do not stop, because an alert counts the dropped responses.
          if (this.parts.receiver.isPaused(range.shard, range.actor)) return timing.gapFetchDelayMillisMax;
          if (isKafkaDown || urgentShards.has(range.shard)) return 0;
          return this.isArrivingThroughKafka(range, nextSeq)
            ? timing.gapFetchDelayMillisMax
            : this.inFlightMillis(range);
        },
        nextSeq: (shard, actor) => this.parts.receiver.nextSeq(shard, actor),
      });
      const firstInOrder = due
        .filter(({ shard }) => this.mayFetch(shard))
        .map((range) => this.rangeToFetchFirst(range));
      const ready = [...new Set(firstInOrder)].filter(({ isFetching }) => !isFetching);
      const running = Map.groupBy(this.fetching.keys(), (range) => this.hasLiveSource(range));
      for (const [isLive, ranges] of Map.groupBy(ready, (range) => this.hasLiveSource(range))) {
        const free = Math.max(0, fetchesMax - (running.get(isLive)?.length ?? 0));
        for (const range of ranges.slice(0, free)) this.startFetch(range);
      }
    }
  }

  /**
   * How long after a heartbeat its events can arrive through a healthy Kafka. Both cross the same link, but
   * an event first waits until the publisher sends its next group of events (`PublishPacer`), and then up to
   * a round trip for a free connection.
   */
  private inFlightMillis({ actor }: MissingRange): number {
    const { gapFetchDelayMillis, gapFetchDelayMillisMax } = this.context.timing;
    const millis = gapFetchDelayMillis / 2 + this.parts.linkDelays.roundTripMillis(regionOf(actor));
    return Math.max(gapFetchDelayMillis, Math.min(millis, gapFetchDelayMillisMax));
  }

  /**
   * Whether the shard is owned and ready to receive events. A new database must first learn where the streams
   * of removed regions end, because such a region may still offer events after that end.
   */
  private mayFetch(shard: number): boolean {
    const state = this.parts.ownedShards.stateOf(shard);
    return state !== undefined && mayReceive(state.joinState);
  }

  /** Whether a region that sends heartbeats reports the next event of the range. */
  private hasLiveSource({ sources, nextSeq }: MissingRange): boolean {
    return [...sources].some(([region, upTo]) => upTo >= nextSeq && !this.isSilent(region));
  }

  /**
   * Whether a region that was not tried reports the next event of the range, and is more likely to respond
   * than `source`.
   */
  private hasBetterSource(
    { sources, nextSeq }: MissingRange,
    source: string,
    tried: ReadonlySet<string>,
  ): boolean {
    return [...sources].some(
      ([region, upTo]) =>
        upTo >= nextSeq && !tried.has(region) && this.sourceRankOf(region) < this.sourceRankOf(source),
    );
  }

  /**
   * True if the missing events will probably arrive through Kafka: the local cluster has undelivered records
   * of the stream, or a backlog is being published. Fetching them as well transferred a third of a backlog
   * twice. Always false for a shard that was urgent recently.
   */
  private isArrivingThroughKafka(range: MissingRange, nextSeq: number): boolean {
    const { shard, actor } = range;
    const { clock, limits, timing, transport } = this.context;
    const { missingRanges, receiver } = this.parts;
    const region = regionOf(actor);
    const now = clock.monotonicMillis();
    const isUrgent = now - (this.urgentAtMillis.get(shard) ?? -Infinity) < timing.gapFetchDelayMillisMax;
    if (isUrgent || !transport.isConnected()) return false;
    if (transport.isBehind(region, shard)) return true;
    const isBacklog = missingRanges.upTo(range) - nextSeq >= limits.publishRequestEventsMax;
    return isBacklog && now - receiver.lastBacklogMillis(region) < this.inFlightMillis(range);
  }

  /**
   * The range whose events `range` depends on, if that can be fetched now; otherwise `range` itself
   * (`fetch-order.ts`).
   */
  private rangeToFetchFirst(range: MissingRange): MissingRange {
    const { clock, timing } = this.context;
    const { missingRanges, receiver } = this.parts;
    return firstToFetch(range, (shard, actor, seq) => {
      const other = missingRanges.rangeOf(shard, actor);
      const nextSeq = receiver.nextSeq(shard, actor);
      if (!other || nextSeq > Math.min(seq, missingRanges.upTo(other))) return undefined;
      // Skip a range whose last fetch failed, but only for a while: `fetchLoop` may not retry it before the
      // others are complete.
      const failedMillisAgo = clock.monotonicMillis() - (other.failedAtMillis ?? -Infinity);
      if (failedMillisAgo < timing.gapFetchDelayMillisMax) return undefined;
      const isFetchable =
        this.mayFetch(shard) && this.hasLiveSource(other) && !receiver.isPaused(shard, actor);
      return isFetchable && !this.isArrivingThroughKafka(other, nextSeq) ? other : undefined;
    });
  }

  private startFetch(range: MissingRange): void {
    assert(!range.isFetching, 'a missing range has one fetch at a time');
    range.isFetching = true;
    const done = this.fetchRange(range).finally(() => {
      range.isFetching = false;
      range.changedAtMillis = this.context.clock.monotonicMillis();
      this.fetching.delete(range);
    });
    this.fetching.set(range, done);
  }

  /**
   * Fetches the range until it is complete, no region has more of it, the rest is arriving through Kafka, or
   * it gives its turn to another range.
   */
  private async fetchRange(range: MissingRange): Promise<void> {
    this.context.telemetry.count('missing_ranges_fetched_total');
    while (!this.background.isStopping && this.parts.ownedShards.stateOf(range.shard)) {
      const from = this.parts.receiver.nextSeq(range.shard, range.actor);
      if (from > this.parts.missingRanges.upTo(range)) return;
      range.nextSeq = from;
      const count = await this.fetchFromAny(range, from);
      range.failedAtMillis = count === 0 ? this.context.clock.monotonicMillis() : undefined;
      if (count === 0) return;
      if (this.isArrivingThroughKafka(range, from + count)) return;
      const next = this.rangeToFetchFirst(range);
      if (next === range) continue;
      // This fetch ends, and passes its slot to `next`. `next` has a live source, so it can use only one of
      // the `fetchesMax` slots for live sources.
      if (!next.isFetching && this.hasLiveSource(range)) this.startFetch(next);
      return;
    }
  }

  /**
   * Drops a source for which a removed or replaced database may respond, and returns whether it did.
   *
   * The stream of such a database ends at the last event that the remaining regions store. Another region may
   * already have fixed that end from this region's cursors, so this region must not get more from the old
   * database (PROTOCOL §9). A database that joins is exempt: its list of removals may be outdated, and it has
   * to fetch from other new databases.
   */
  private dropSourceIfRemovedOrReplaced(range: MissingRange, source: string): boolean {
    const { shard, actor } = range;
    const actors = this.parts.ownedShards.stateOf(shard)?.actors;
    if (!actors?.isJoined) return false;
    const isEndUnknown = isReplaced(actors, actor) && !actors.lastSeqs.has(actor);
    const isRemovedOrReplaced = actors.removed.has(source) || (isEndUnknown && source === regionOf(actor));
    if (isRemovedOrReplaced) range.sources.delete(source);
    return isRemovedOrReplaced;
  }

  /**
   * The number of events to request in one fetch. A batch takes a fetched range whole, so a short range
   * delays local writes less. But a range must end with a proof, and only its origin can sign at any event.
   * So only fetches from the origin are shortened. The stream of a replaced database is fetched up to its
   * reported end, which has a proof.
   */
  private fetchLimit({ shard, actor }: MissingRange, source: string, reportedEvents: number): number {
    const { fetchEventsMax } = this.context.limits;
    const { ownedShards, workQueue } = this.parts;
    const state = ownedShards.stateOf(shard);
    if (state && isReplaced(state.actors, actor)) return Math.min(fetchEventsMax, reportedEvents);
    const isShort = workQueue.hasWriters && source === regionOf(actor);
    return isShort ? Math.min(fetchEventsMax, eventsBesideWritesMax) : fetchEventsMax;
  }

  /** Fetches events from the first region that has any. Returns their number. */
  private async fetchFromAny(range: MissingRange, from: number): Promise<number> {
    const { clock, peers, limits, telemetry } = this.context;
    const { missingRanges, receiver } = this.parts;
    const tried = new Set<string>();
    const sources = [...range.sources].sort(([a], [b]) => this.sourceRankOf(a) - this.sourceRankOf(b));
    for (const [region, upTo] of sources) {
      tried.add(region);
      if (upTo < from) continue;
      if (this.dropSourceIfRemovedOrReplaced(range, region)) continue;
      const limit = this.fetchLimit(range, region, upTo - from + 1);
      const request = { shard: range.shard, actor: range.actor, from, limit, bytesMax: limits.fetchBytesMax };
      try {
        const fetched = await this.unlessAbandoned(peers.fetch(region, request), () =>
          this.hasBetterSource(range, region, tried),
        );
        // Check again, because the source may have been removed during the fetch.
        if (!fetched || this.dropSourceIfRemovedOrReplaced(range, region)) continue;
        if (fetched.isUnproven) receiver.noteUnproven(region, range.shard, { actor: range.actor, seq: from });
        const { length } = fetched.events;
        if (length > 0) {
          telemetry.count('events_fetched_total', { from: region }, length);
          // `missingRanges.upTo` can be lower than this source's report: it forgets the report of an origin
          // that has just failed to deliver, as after a compaction.
          const lastReportedSeq = Math.max(upTo, missingRanges.upTo(range));
          const { shard, actor, isUrgent } = range;
          const events = await receiver.receiveFetched(shard, actor, fetched, lastReportedSeq, isUrgent);
          const isMoreThanPageLeft = lastReportedSeq - (from + length) >= length;
          range.lastPageDependencies = isMoreThanPageLeft ? dependenciesOf(events) : undefined;
        }
        if (receiver.nextSeq(range.shard, range.actor) > from) {
          missingRanges.delivered(range, region);
          return length;
        }
        // The source is not at fault. Ignoring its reports would hide that it can close a gap.
        if (receiver.isPaused(range.shard, range.actor)) return 0;
        missingRanges.notDelivered(range, region, clock.monotonicMillis());
      } catch (error) {
        if (!(error instanceof PeerUnavailable)) throw error;
      }
    }
    return 0;
  }

  /**
   * Waits for a fetch, or returns `undefined` once `isAbandoned` is true. A fetch that a network partition
   * has interrupted times out later than a caller that waits for its events.
   */
  private unlessAbandoned(
    fetch: Promise<ProvenEvents>,
    isAbandoned: () => boolean,
  ): Promise<ProvenEvents | undefined> {
    const { clock, timing } = this.context;
    return new Promise((resolve, reject) => {
      const check = (): void => {
        if (isAbandoned()) resolve(undefined);
        else cancel = clock.after(timing.heartbeatMillis, check);
      };
      let cancel = clock.after(timing.heartbeatMillis, check);
      fetch.finally(() => cancel()).then(resolve, reject);
    });
  }

  /**
   * A source with a lower rank is tried first:
   *
   * - 0: its heartbeats arrive, and confirm that it receives ours.
   * - 1: its heartbeats arrive, but do not confirm ours. The direction to it may be cut, and a fetch then
   *   times out. Or this process sends no heartbeats, and a fetch works.
   * - 2: its heartbeats do not arrive.
   */
  private sourceRankOf(region: string): number {
    if (this.isSilent(region)) return 2;
    return this.parts.peerTracker.withoutContactMillis(region) > silenceMillisMax ? 1 : 0;
  }

  private isSilent(region: string): boolean {
    return (
      this.parts.peerTracker.silentMillis(region) > missedHeartbeatsMax * this.context.timing.heartbeatMillis
    );
  }
}
