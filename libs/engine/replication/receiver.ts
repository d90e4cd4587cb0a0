import { regionOf, type Actor, type Dot } from '@atoll/core/clocks/dot.js';
import { getOrPut } from '@atoll/core/encoding/collections.js';
import { decodeStoredEvent, previousHashIn } from '@atoll/core/events/event-codec.js';
import { unpackEvents } from '@atoll/core/events/event-pack.js';
import type { Event, StoredEvent } from '@atoll/core/events/event.js';
import { isChain, type StoredCursor } from '@atoll/core/events/sequence.js';
import { isInItsShard } from '@atoll/core/consensus/records.js';
import { isLost, isReplaced, takesFromKafka, type ShardActors } from '@atoll/core/lifecycle/shard-actors.js';
import { receives, serves } from '@atoll/core/lifecycle/join-state.js';
import type { OwnedShards } from '../executor/owned-shards.js';
import type { WorkQueue } from '../executor/work-queue.js';
import type { ProtocolVersions } from '../schemas/protocol-versions.js';
import { isReplacing, type ShardState } from '../shard/shard-state.js';
import type { ProvenEvents } from '../ports/peers.js';
import type { IncomingRecord } from '../ports/transport.js';
import type { AcceptedActors } from './accepted-actors.js';
import type { FallbackWatch } from './fallback-watch.js';
import type { OriginProofs } from './origin-proofs.js';
import { ReorderBuffer } from './reorder-buffer.js';
import type { MissingRanges } from './missing-ranges.js';
import { IncompleteGroups } from './incomplete-groups.js';
import type { RegionContext } from '../runtime/region-context.js';

/*
 * Kafka can lose, repeat and reorder records, and a record can be forged. Batches need authentic events in order and
 * without gaps. The receiver lies between the two.
 *
 * An actor is the name under which one database of a region writes. Its events in one shard are a stream: they are
 * numbered from 1, and each contains the hash of the one before. Actor and number are the event's dot. So the number
 * says what to do with an event:
 *
 *     1 ... 7     8  9        10          11          12  13
 *     stored      queued      `groups`    missing     `reorderBuffer`
 *                    ▲ head               ▲ nextSeq
 *
 * Here 10 begins an atomic group, and waits for the rest of it. If 9 arrives again, it is dropped. If 11 arrives, the
 * stream continues up to 13. If it does not, `AntiEntropy` fetches it. Two different events with one dot are a fork, as
 * after a restore from a backup. The receiver passes them to the batch, which stops the stream.
 *
 * Invariants:
 * - `nextSeq` is the head, plus the events in `groups`, plus 1. The head never points inside a group.
 * - Only the event at `nextSeq` advances a stream. So dropping an event is safe: it stays missing, and is fetched.
 * - Nothing here is durable. A new owner of the shard starts with the stored cursors as its heads.
 */

export interface ReceiverParts {
  readonly proofs: Pick<OriginProofs, 'isProven' | 'isOfThisDeployment'>;
  readonly acceptedActors: Pick<AcceptedActors, 'admit' | 'isAccepted'>;
  readonly ownedShards: OwnedShards;
  readonly workQueue: WorkQueue;
  readonly missing: MissingRanges;
  readonly fallbackWatch: Pick<FallbackWatch, 'delivered' | 'fetched'>;
  readonly protocolVersions: Pick<ProtocolVersions, 'rejectionOf'>;
}

/** A stream with events that have arrived, and were buffered or dropped. */
export interface DeferredStream {
  readonly actor: Actor;
  /** The sequence number that the stream needs next. */
  readonly seq: number;
  /**
   * - `stopped`: an event cannot be stored.
   * - `paused`: it has too many unapplied events, or its region runs an incompatible version.
   * - `gap`: its next event has not arrived.
   * - `dropped`: its next event may have been dropped, and would be queued now.
   */
  readonly cause: 'stopped' | 'paused' | 'gap' | 'dropped';
}

/** The sequence numbers of a stream's events that were buffered or dropped. */
interface DeferredSeqs {
  readonly last: number;
  /** The lowest dropped number, or `Infinity` if none was dropped. */
  readonly firstDropped: number;
}

const askingPollMillis = 100;

/** A stream with fewer unapplied events never pauses. */
const pausedEventsMin = 100;

/** Receives the events of other regions, from Kafka or fetched from a region that stores them. */
export class Receiver {
  private readonly reorderBuffer: ReorderBuffer;
  private readonly groups: IncompleteGroups;
  /** The last queued event of each stream, by shard and actor. It is at or beyond the stored cursor. */
  private readonly heads = new Map<number, Map<Actor, StoredCursor>>();
  /** The sequence number of an event that has arrived and cannot be stored, by shard and actor. */
  private readonly blocked = new Map<number, Map<Actor, number>>();
  /** The sequence number of an event that a region stores without a proof, by shard, and then by that region and the actor. */
  private readonly unproven = new Map<number, Map<string, number>>();
  /** The events that have arrived and were not queued, by shard and actor. */
  private readonly deferred = new Map<number, Map<Actor, DeferredSeqs>>();
  /** The actors that the events of each region have referred to. */
  private readonly namedActors = new Map<string, Set<Actor>>();
  /** The actors of each region that have created events. */
  private readonly creators = new Map<string, Set<Actor>>();
  /** The databases that take part in each shard. Events of replaced ones are not taken from Kafka any more. */
  private readonly actors = new Map<number, ShardActors>();
  /** The time of Kafka's last delivery from a backlog of each region, in monotonic milliseconds. */
  private readonly backlogDeliveredAt = new Map<string, number>();

  constructor(
    private readonly context: RegionContext,
    private readonly parts: ReceiverParts,
  ) {
    this.reorderBuffer = new ReorderBuffer(context.limits.reorderBufferBytesMax);
    this.groups = new IncompleteGroups(context.limits.groupBytesMax);
  }

  /**
   * The life of a replicated event, from the Kafka record to the applied state.
   *
   * This function authenticates the record (INV-14), drops events that have arrived before, and queues the others in the
   * order of their stream. What is dropped by a full buffer is fetched later, never skipped (INV-3). Then
   * `Executor.runBatch` applies the queued events and commits them, and `ShardSubscribers.committed` sends the acks and
   * notifies those who wait.
   *
   * Resolves when there is room for more.
   */
  async receive(records: readonly IncomingRecord[]): Promise<void> {
    const { clock, identity, telemetry } = this.context;
    const { ownedShards, workQueue } = this.parts;
    for (const record of records) {
      const state = ownedShards.stateOf(record.shard);
      // The shard was released after the record was fetched.
      if (!state) continue;
      // A new database first asks the other regions which streams have ended. Until then, it could store lost events.
      while (!receives(state.joinState) && ownedShards.stateOf(record.shard) === state) {
        if (!workQueue.isReceiving) return;
        await this.context.progress.next(askingPollMillis);
      }
      // The topic of the own region matters only to a new database that still joins: it recovers the events of its
      // predecessor from there.
      if (record.origin === identity.region && serves(state.joinState)) continue;
      const events = this.authenticate(record, state);
      if (this.isPaused(record.shard, events[0]?.event.dot.actor)) {
        this.reject('too_many_unapplied');
        for (const { event } of events) this.noteDeferred(record.shard, event.dot, 'dropped');
        continue;
      }
      if (events[0] && this.isFromBacklog(events[0].event))
        this.backlogDeliveredAt.set(record.origin, clock.monotonicMillis());
      const actors = this.actors.get(record.shard);
      // Late records of a replaced database must not extend its stream beyond the end that the regions agree on.
      const taken = events.filter(
        ({ event }) => !actors || takesFromKafka(actors, identity.region, event.dot),
      );
      if (this.reportForkWithBuffer(taken)) continue;
      for (const event of taken) {
        if (this.isRedelivered(event)) telemetry.count('events_redelivered_total');
        else {
          this.parts.fallbackWatch.delivered(record.origin, record.shard);
          this.queueInOrder(event);
        }
      }
    }
    telemetry.gauge('reorder_buffer_bytes', this.reorderBuffer.bytes);
    await workQueue.untilRoom();
  }

  /**
   * Whether the shard is missing the last event of a record. A small record is not authenticated: the answer only says where reading begins.
   * A database that replaces an earlier one does not know yet whose events count, and reads whatever it does not store.
   */
  isMissing({ origin, shard, value, proof }: IncomingRecord): boolean {
    const { hashing, identity, limits } = this.context;
    const state = this.parts.ownedShards.stateOf(shard);
    if (!state) return false;
    const bytes = unpackEvents(value)?.at(-1) ?? value;
    const hash = hashing.sha256Hex(bytes);
    // Parsed JSON can need 30 times the memory of its text.
    const mayParse =
      bytes.length <= limits.recordBytesMax || (proof && this.parts.proofs.isProven(origin, hash, proof));
    const event = mayParse ? decodeStoredEvent(hashing.fromUtf8(bytes) ?? '') : undefined;
    if (event && this.isRedelivered({ event, bytes, hash })) return false;
    if (isReplacing(state, identity.region)) return true;
    return (
      event !== undefined &&
      takesFromKafka(state.actors, identity.region, event.dot) &&
      this.parts.acceptedActors.isAccepted(state, event.dot.actor)
    );
  }

  /**
   * Receives events that a region has sent on request. They may be those of a third region. Resolves when there is room for
   * more.
   *
   * @param upTo the last event that a region is known to store. A longer range of an earlier database is dropped whole, because
   *   its first part has no proof
   * @param isRequested a request waits for the events, so the fetch has not waited for Kafka
   * @returns the authentic events, or none if the range was dropped
   */
  async receiveFetched(
    shard: number,
    actor: Actor,
    { events, proof }: ProvenEvents,
    upTo = Infinity,
    isRequested = false,
  ): Promise<readonly StoredEvent[]> {
    const { telemetry } = this.context;
    const { workQueue } = this.parts;
    if (this.isPaused(shard, actor)) return this.reject('too_many_unapplied');
    /** Rejects an event. The region would send the same bytes again, so the stream is blocked if this is its next event. */
    const reject = (prev: string | undefined): void => {
      this.reject('malformed');
      if (prev === undefined || prev === this.headHash(shard, actor)) this.block(shard, actor);
    };
    const proven = this.decodeProven(events, proof, regionOf(actor), reject);
    if (this.isReplaced(shard, actor) && proven.some(({ event }) => event.dot.seq > upTo)) return [];
    if (this.reportForkWithBuffer(proven)) return [];
    for (const stored of proven) {
      if (this.isLost(shard, stored.event.dot)) break;
      if (stored.event.shard !== shard) this.reject('malformed');
      else if (!this.belongsHere(stored, shard)) reject(stored.event.prev);
      else if (this.isRedelivered(stored)) telemetry.count('events_redelivered_total');
      else {
        this.parts.fallbackWatch.fetched(stored.event, isRequested);
        this.queueInOrder(stored);
      }
    }
    await workQueue.untilRoom();
    return proven;
  }

  /**
   * Whether the events of a stream are dropped, because it has helped to fill the index of unapplied events (INV-15). They are
   * fetched when there is room. Other streams continue, so the earliest event that pending ones wait for can always arrive.
   * The streams of a region with an incompatible version pause too.
   */
  isPaused(shard: number, actor: Actor | undefined): boolean {
    const { protocolVersions, ownedShards } = this.parts;
    if (actor !== undefined && protocolVersions.rejectionOf(regionOf(actor)) !== undefined) return true;
    const seqs = actor === undefined ? undefined : ownedShards.stateOf(shard)?.unapplied.seqsOf(actor);
    // Strong events that wait for a majority do not count: later events of the stream may be needed to decide them.
    if (!seqs || seqs.decidedCount < pausedEventsMin) return false;
    const bytes = ownedShards
      .numbers()
      .reduce((sum, one) => sum + (ownedShards.stateOf(one)?.unapplied.bytes ?? 0), 0);
    return bytes >= this.context.limits.unappliedBytesMax;
  }

  /**
   * Whether the origin has reported many later events, so its publisher is catching up. A new event says nothing about the
   * missing ones before it: Kafka may have lost them, or the publisher has started after them.
   */
  private isFromBacklog({ shard, dot: { actor, seq } }: Event): boolean {
    return this.parts.missing.lastOf(shard, actor) - seq >= this.context.limits.publishRequestEventsMax;
  }

  /** The time when Kafka last delivered events from a backlog of a region, in monotonic milliseconds. */
  lastBacklogMillis(region: string): number {
    return this.backlogDeliveredAt.get(region) ?? -Infinity;
  }

  /** The next seq of a stream that has not arrived. */
  nextSeq(shard: number, actor: Actor): number {
    return (this.heads.get(shard)?.get(actor)?.stored ?? 0) + this.groups.count(shard, actor) + 1;
  }

  private headHash(shard: number, actor: Actor): string {
    return this.heads.get(shard)?.get(actor)?.hash ?? '';
  }

  /** Starts the streams of a shard that this process has taken over, at their stored cursors. */
  acquired(state: ShardState): void {
    this.heads.set(state.shard, new Map<Actor, StoredCursor>(state.cursors));
    this.actors.set(state.shard, state.actors);
    for (const actor of state.cursors.keys()) this.creatorsOf(actor).add(actor);
  }

  /** Continues the streams that have stopped at an event which a batch rejected. The events that were dropped since are fetched. */
  resumeRejected({ shard, cursors, stoppedStreams }: ShardState): void {
    for (const [actor, { reason }] of stoppedStreams) {
      if (reason !== 'rejected') continue;
      stoppedStreams.delete(actor);
      const lastArrived = this.nextSeq(shard, actor) - 1;
      this.heads.get(shard)?.set(actor, cursors.get(actor) ?? { stored: 0, hash: '' });
      this.groups.dropShard(shard);
      for (const seq of [this.nextSeq(shard, actor), lastArrived])
        this.noteDeferred(shard, { actor, seq }, 'dropped');
    }
  }

  /**
   * Drops the buffered events of databases that have just been replaced or ended. From now on, their events are only
   * fetched from regions that store them.
   */
  actorsChanged(shard: number, actors: ShardActors): void {
    const before = this.actors.get(shard);
    this.actors.set(shard, actors);
    const isNew = (actor: Actor): boolean =>
      (isReplaced(actors, actor) && !(before && isReplaced(before, actor))) ||
      actors.lastSeqs.get(actor) !== before?.lastSeqs.get(actor);
    for (const held of this.reorderBuffer.streamsHeld())
      if (held.shard === shard && isNew(held.actor)) this.reorderBuffer.dropStream(shard, held.actor);
  }

  private isReplaced(shard: number, actor: Actor): boolean {
    const actors = this.actors.get(shard);
    return actors !== undefined && isReplaced(actors, actor);
  }

  /** Whether the event lies beyond the agreed end of a replaced database's stream. The regions have continued without it. */
  private isLost(shard: number, dot: Dot): boolean {
    const actors = this.actors.get(shard);
    return actors !== undefined && isLost(actors.lastSeqs, dot);
  }

  /** The streams of the shard with events that have arrived, and are not queued. */
  deferredStreams({ shard, actors, stoppedStreams }: ShardState): readonly DeferredStream[] {
    return [...(this.deferred.get(shard) ?? [])].flatMap(
      ([actor, { last, firstDropped }]): DeferredStream | [] => {
        const seq = this.nextSeq(shard, actor);
        const isTaken = takesFromKafka(actors, this.context.identity.region, { actor, seq });
        if (seq > last || !isTaken) return [];
        if (stoppedStreams.has(actor)) return { actor, seq, cause: 'stopped' };
        if (this.isPaused(shard, actor)) return { actor, seq, cause: 'paused' };
        return { actor, seq, cause: seq < firstDropped ? 'gap' : 'dropped' };
      },
    );
  }

  /** Call this when the stream's partition is read again. Dropped events that Kafka has deleted since are then a gap. */
  expectDropped(shard: number, actor: Actor): void {
    const streams = this.deferred.get(shard);
    const known = streams?.get(actor);
    if (known) streams?.set(actor, { ...known, firstDropped: Infinity });
  }

  private noteDeferred(shard: number, { actor, seq }: Dot, how: 'buffered' | 'dropped'): void {
    const streams = getOrPut(this.deferred, shard, () => new Map<Actor, DeferredSeqs>());
    const known = streams.get(actor);
    // Start anew if the stream has passed all events that were deferred before.
    const { last = seq, firstDropped = Infinity } =
      known && known.last >= this.nextSeq(shard, actor) ? known : {};
    streams.set(actor, {
      last: Math.max(last, seq),
      firstDropped: how === 'dropped' ? Math.min(firstDropped, seq) : firstDropped,
    });
  }

  /** Whether events of the stream are queued that are not stored yet. */
  hasQueued({ shard, cursors, stoppedStreams }: ShardState, actor: Actor): boolean {
    if (stoppedStreams.has(actor)) return false;
    return (this.heads.get(shard)?.get(actor)?.stored ?? 0) > (cursors.get(actor)?.stored ?? 0);
  }

  /** Forgets a shard that this process no longer owns. */
  lost(shard: number): void {
    this.heads.delete(shard);
    this.actors.delete(shard);
    this.blocked.delete(shard);
    this.unproven.delete(shard);
    this.deferred.delete(shard);
    this.reorderBuffer.dropShard(shard);
    this.groups.dropShard(shard);
  }

  /** The events of a record that its origin has signed, with a database of this deployment. */
  private authenticate(record: IncomingRecord, state: ShardState): readonly StoredEvent[] {
    const { allRegions, identity, limits } = this.context;
    if (!allRegions.includes(record.origin)) return this.reject('unknown_region');
    if (record.value.length > limits.eventBytesMax) return this.reject('too_large');
    if (!record.proof || !this.parts.proofs.isOfThisDeployment(record.proof)) return this.reject('unproven');
    const packed = unpackEvents(record.value);
    if (!packed) return this.reject('malformed');
    const reject = (): unknown => this.reject('malformed');
    return this.decodeProven(packed, record.proof, record.origin, reject).filter((stored) => {
      if (stored.event.dot.actor === identity.actor) return false;
      if (!this.parts.acceptedActors.admit(state, stored.event.dot.actor)) return false;
      const belongsHere = this.belongsHere(stored, record.shard);
      if (!belongsHere) reject();
      return belongsHere;
    });
  }

  /**
   * Decodes consecutive events of one stream. `proof` shows that `region` created the last one, and the hash in each event
   * shows the same for the one before it. The stream stops at an event whose place cannot be read, not before it.
   *
   * @param reject called with the hash before such an event, if that can be read
   */
  private decodeProven(
    encoded: readonly Uint8Array[],
    proof: Uint8Array,
    region: string,
    reject: (prev: string | undefined) => void,
  ): readonly StoredEvent[] {
    const { hashing } = this.context;
    const { proofs } = this.parts;
    const events: StoredEvent[] = [];
    /** The hash that the next event must have, because the one after it names it. */
    let expected: string | undefined;
    for (const bytes of encoded.toReversed()) {
      const hash = hashing.sha256Hex(bytes);
      const isLast = expected === undefined;
      if (isLast ? !proofs.isProven(region, hash, proof) : expected !== hash) {
        this.reject('unproven');
        break;
      }
      const text = hashing.fromUtf8(bytes) ?? '';
      const event = decodeStoredEvent(text);
      expected = event?.prev ?? previousHashIn(text);
      if (!event) reject(expected);
      else if (regionOf(event.dot.actor) === region)
        events.push({ event, bytes, hash, ...(isLast && { proof }) });
      else {
        this.reject('foreign_actor');
        break;
      }
      if (expected === undefined) break;
    }
    return events.reverse();
  }

  /**
   * Whether a signed event may be stored in this shard. A signature shows who created an event, not that it is valid.
   */
  private belongsHere({ event }: StoredEvent, shard: number): boolean {
    const { identity, origins } = this.context;
    const region = regionOf(event.dot.actor);
    if (event.shard !== shard || event.dot.actor === identity.actor || !origins.includes(region))
      return false;
    return this.areActorsAccepted(event) && isInItsShard(event, identity.shards);
  }

  /**
   * Limits the number of actors that the events of one region name, because the database stores each of them for ever. A
   * region gets a new actor only with a new database. Those that were replaced or removed do not count.
   */
  private areActorsAccepted({ shard, dot, context, dependencies }: Event): boolean {
    const region = regionOf(dot.actor);
    if (!this.isCreatorAccepted(shard, dot.actor)) return false;
    let named = this.namedActors.get(region);
    if (!named) this.namedActors.set(region, (named = new Set()));
    if (!this.admitNamedActor(named, shard, dot.actor)) return false;
    for (const actor of context.keys()) if (!this.admitNamedActor(named, shard, actor)) return false;
    for (const vector of dependencies?.values() ?? [])
      for (const actor of vector.keys()) if (!this.admitNamedActor(named, shard, actor)) return false;
    return true;
  }

  /**
   * Limits the number of actors under which one region creates events. The heartbeats and events of this region name
   * the actors whose events it stores. Other regions reject them if these are too many, so each region has only its
   * share.
   */
  private isCreatorAccepted(shard: number, actor: Actor): boolean {
    const creators = this.creatorsOf(actor);
    if (creators.has(actor)) return true;
    const ended = this.actors.get(shard)?.lastSeqs;
    const open = [...creators].filter((one) => ended?.has(one) !== true);
    if (open.length >= this.context.limits.actorsPerRegionMax && ended?.has(actor) !== true) return false;
    creators.add(actor);
    return true;
  }

  private creatorsOf(actor: Actor): Set<Actor> {
    return getOrPut(this.creators, regionOf(actor), () => new Set<Actor>());
  }

  private admitNamedActor(named: Set<Actor>, shard: number, actor: Actor): boolean {
    const { limits, origins } = this.context;
    if (named.has(actor)) return true;
    const endedCount = this.actors.get(shard)?.lastSeqs.size ?? 0;
    if (named.size >= limits.actorsPerRegionMax * origins.length + endedCount) return false;
    named.add(actor);
    return true;
  }

  private reject(reason: string): readonly never[] {
    this.context.telemetry.count('records_rejected_total', { reason });
    return [];
  }

  /** Records and logs that the next event of a stream has arrived and cannot be stored. */
  private block(shard: number, actor: Actor): void {
    const seq = this.nextSeq(shard, actor);
    const streams = getOrPut(this.blocked, shard, () => new Map<Actor, number>());
    if (streams.get(actor) === seq) return;
    streams.set(actor, seq);
    const message = 'an event of another region cannot be stored here: its stream is blocked';
    this.context.telemetry.log('error', message, { shard, dot: { actor, seq } });
  }

  /** The first events that cannot be stored, of the streams that are blocked by them. */
  blockedAt(shard: number): readonly Dot[] {
    return Array.from(this.blocked.get(shard) ?? [], ([actor, seq]) => ({ actor, seq })).filter(
      ({ actor, seq }) => this.nextSeq(shard, actor) === seq,
    );
  }

  /** Records that a region stores an event, and has no proof with which to send it. */
  noteUnproven(region: string, shard: number, { actor, seq }: Dot): void {
    // A faulty region could invent any number of actors (INV-15).
    const { limits, origins } = this.context;
    const streams = getOrPut(this.unproven, shard, () => new Map<string, number>());
    if (streams.size > limits.actorsPerRegionMax * origins.length ** 2) streams.clear();
    streams.set(`${region} ${actor}`, seq);
  }

  /** Whether the stream cannot continue with this event, or with the rest of its group, because the region has no proof. */
  isUnprovenIn(region: string, shard: number, { actor, seq }: Dot): boolean {
    return (this.unproven.get(shard)?.get(`${region} ${actor}`) ?? 0) >= seq;
  }

  /** Whether the event has been queued before. Kafka delivers at least once, and a range may be fetched twice. */
  private isRedelivered({ event: { shard, dot }, hash }: StoredEvent): boolean {
    if (dot.seq >= this.nextSeq(shard, dot.actor)) return false;
    const head = this.heads.get(shard)?.get(dot.actor);
    // Another event under the same dot may be a fork. The batch decides (INV-8).
    return head?.stored !== dot.seq || head.hash === hash;
  }

  /**
   * Reports a fork if the reorder buffer has another event with the dot of one of these. The buffered event would split the record,
   * and the first part would be stored without a proof. The batch sees both events as a broken chain, and stops the stream (INV-8).
   *
   * @returns whether there is a fork. The caller then drops the record
   */
  private reportForkWithBuffer(events: readonly StoredEvent[]): boolean {
    for (const stored of events) {
      const buffered = this.reorderBuffer.conflictWith(stored);
      if (!buffered) continue;
      this.parts.workQueue.queueEvent(stored.event.shard, buffered, [stored]);
      return true;
    }
    return false;
  }

  /** Queues the event if it is the next one of its stream, with all that follows it. Buffers it otherwise. */
  private queueInOrder(stored: StoredEvent): void {
    const { shard, dot } = stored.event;
    if (!this.heads.has(shard)) return;
    const next = this.nextSeq(shard, dot.actor);
    // The callers have dropped repeated events, so this is a second event with the dot of the head: a possible fork.
    if (dot.seq < next) return this.parts.workQueue.queueEvent(shard, stored);
    if (dot.seq > next) {
      const isBuffered = this.reorderBuffer.hold(shard, stored);
      this.context.telemetry.count(isBuffered ? 'reorder_buffered_total' : 'reorder_dropped_total');
      this.noteDeferred(shard, dot, isBuffered ? 'buffered' : 'dropped');
      this.noteMissing(shard, dot.actor, dot.seq - 1);
      return;
    }
    if (!this.queue(shard, stored)) return;
    // Drop a buffered copy of the same event.
    this.reorderBuffer.take(shard, dot.actor, dot.seq);
    this.queueBuffered(shard, dot.actor);
  }

  /** Queues the buffered events that follow the head of their stream. */
  private queueBuffered(shard: number, actor: Actor): void {
    for (let seq = this.nextSeq(shard, actor); ; seq += 1) {
      const next = this.reorderBuffer.take(shard, actor, seq);
      if (next) {
        if (!this.queue(shard, next)) return;
        continue;
      }
      const missing = this.groups.missing(shard, actor);
      if (missing > 0) this.noteMissing(shard, actor, seq + missing - 1);
      return;
    }
  }

  /**
   * Queues an event, or a group when its last event is here.
   *
   * @returns `false` if the stream cannot continue with the event
   */
  private queue(shard: number, stored: StoredEvent): boolean {
    const group = this.groups.add(shard, stored);
    if (group.kind === 'open') return true;
    const [first = stored, ...rest] = group.events;
    const { actor, seq } = stored.event.dot;
    if (group.kind === 'malformed') {
      // After a fork, the stored branch can end within a group of the other branch. The batch reports the fork (INV-8).
      if (first.event.prev !== this.headHash(shard, actor) || !isChain(group.events))
        this.parts.workQueue.queueEvent(shard, first, rest);
      else {
        this.reject('malformed');
        this.block(shard, actor);
      }
      return false;
    }
    this.heads.get(shard)?.set(actor, { stored: seq, hash: stored.hash });
    this.parts.workQueue.queueEvent(shard, first, rest.length > 0 ? rest : undefined);
    return true;
  }

  /** Events up to `upTo` have not arrived. Their region stores them: `AntiEntropy` fetches them if they do not follow. */
  private noteMissing(shard: number, actor: Actor, upTo: number): void {
    const nextSeq = this.nextSeq(shard, actor);
    const nowMillis = this.context.clock.monotonicMillis();
    this.parts.missing.note({ shard, actor }, { region: regionOf(actor), upTo, nextSeq, nowMillis });
  }
}
