/**
 * Searches for forks (split brain): contradicting histories, which arise when a restored database is used
 * unnoticed.
 *
 * The receiver detects a fork when an arriving event does not continue the stored ones. That misses forks in
 * which no such event arrives, so this file looks for three signs:
 *
 * - `other-event`: two regions store different events under one id (a dot: the database and a sequence
 *   number).
 * - `two-leaders`: a voter has forgotten its vote, and one epoch (Raft's term) has two leaders.
 * - `applied-discarded`: this region has applied a strong event that is not in the decided (committed) log.
 *
 * The last two use term starts. A term start is the first entry of a leader, and says where the previous
 * epoch ends. If epoch 5 continues epoch 4 after event 17, then event 18 of epoch 4 is excluded, and no
 * region should have applied it (PROTOCOL §9).
 *
 * The runbook atoll-fork keeps one branch, but writes that had seen the other branch remain
 * (`forks.gate.spec.ts`). Such a write can replace another without a conflict, or be visible before its
 * cause.
 *
 * The search does not find regions that disagree about a change of the voters. The status reports them only
 * if a join waits for that reason. Their elections can fail until one side is rebuilt.
 */
import { formatDot, type Dot } from '@atoll/core/clocks/dot.js';
import { compareEpochs, formatEpoch, isAbove, sameEpoch } from '@atoll/core/consensus/epoch.js';
import { readTermStart, shardEntity } from '@atoll/core/consensus/records.js';
import { decidedTermStarts, type TermStart } from '@atoll/core/consensus/strong-log.js';
import { OperatingError } from '@atoll/core/errors.js';
import type { Event } from '@atoll/core/events/event.js';
import { isReplaced } from '@atoll/core/lifecycle/shard-actors.js';
import type { EntityLog } from '../entity-log/entity-log.js';
import { firstIntactEvents } from '../entity-log/stored-rows.js';
import type { OwnedShards } from '../executor/owned-shards.js';
import type { DatabaseResponse } from '../protocol/messages.js';
import type { PeerRequests } from '../protocol/peer-requests.js';
import type { Fork } from '../protocol/process-report.js';
import type { PeerTracker } from '../replication/peer-tracker.js';
import { isTransient } from '../runtime/errors.js';
import type { RegionContext } from '../runtime/region-context.js';
import { streamKey } from '../runtime/stream-key.js';
import { withTimeout } from '../runtime/with-timeout.js';
import { storedVector, type ShardState } from '../shard/shard-state.js';
import { askAboutDatabases, type DatabaseResponses } from './ask-about-databases.js';
import type { LostCommits } from './lost-commits.js';

export interface ForksParts {
  readonly entityLog: Pick<EntityLog, 'internalRecords' | 'has'>;
  readonly ownedShards: OwnedShards;
  readonly peerRequests: Pick<PeerRequests, 'send'>;
  readonly peerTracker: Pick<PeerTracker, 'isAlive'>;
  readonly lostCommits: Pick<LostCommits, 'localHash' | 'isSameEvent'>;
}

/** A term start, with the time of its event. */
type TimedTermStart = TermStart & { readonly wallMillis: number };

const requestMillisMax = 1_000;
/**
 * How long a caller waits for a search. A region that is slow, or has just been partitioned, must not make
 * this region look silent.
 */
const waitMillisMax = 500;
/**
 * How many of the latest epochs of a shard are checked. Each costs a query after each takeover.
 *
 * A discarded strong write can stay applied in all regions. The status reports it until its shard has had
 * this many more leaders.
 */
const epochsMax = 32;
/** Events of a former leader that are read at once. */
const pageEvents = 64;
/**
 * How many pages are read beyond the time of the next epoch, for an epoch that the decided log does not have
 * at all.
 */
const laterPagesMax = 64;

/**
 * Finds forks, and stores nothing. So a fork is reported again after a restart, and no longer after its
 * repair.
 */
export class Forks {
  /**
   * Caches the results of `findAppliedButExcluded`: the applied event that the decided log excludes, or
   * `null` for none. The key has a term start and the epoch after it in that log, because the other branch of
   * a fork can replace the log.
   */
  private readonly appliedButExcluded = new WeakMap<ShardState, Map<string, Dot | null>>();
  /** The forks that the last completed search has found, by dot. */
  private found: ReadonlyMap<string, Fork> = new Map();
  private searching: Promise<void> | undefined;

  constructor(
    private readonly context: RegionContext,
    private readonly parts: ForksParts,
  ) {}

  /**
   * Asks the regions that send heartbeats, and then searches as `check` does. Skips data that cannot be read
   * now.
   */
  find(): Promise<readonly Fork[]> {
    return this.searchWithTimeout(async () => this.search(await this.askOthers()));
  }

  /**
   * Compares this database with the responses of other regions, and the strong logs of this process with what
   * it has applied.
   */
  check(responses: DatabaseResponses): Promise<readonly Fork[]> {
    return this.searchWithTimeout(() => this.search(responses));
  }

  /** Runs one search at a time. A slow one continues, and the caller gets the result of the one before. */
  private async searchWithTimeout(search: () => Promise<void>): Promise<readonly Fork[]> {
    const { clock } = this.context;
    this.searching ??= search().finally(() => (this.searching = undefined));
    const deadlineMillis = clock.monotonicMillis() + waitMillisMax;
    const timeoutError = (): OperatingError =>
      new OperatingError('deadline_exceeded', 'the search continues');
    try {
      await withTimeout(clock, this.searching, { deadlineMillis, timeoutError });
    } catch (error) {
      if (!isTransient(error)) throw error;
    }
    return this.lastFound;
  }

  get lastFound(): readonly Fork[] {
    return [...this.found.values()];
  }

  private askOthers(): Promise<DatabaseResponses> {
    const { peerTracker, peerRequests } = this.parts;
    const regions = this.context.peers.regions.filter((region) => peerTracker.isAlive(region));
    return askAboutDatabases(peerRequests, regions, requestMillisMax);
  }

  private async search(responses: DatabaseResponses): Promise<void> {
    const { ownedShards } = this.parts;
    const forks: Fork[] = [];
    const searchIn = async (part: string, find: () => Promise<readonly Fork[]>): Promise<void> => {
      forks.push(...((await this.context.jobFailures.attempt('fork check', find, part)) ?? []));
    };
    for (const [region, response] of responses)
      await searchIn(region, () => this.compareStreams(region, response));
    for (const shard of ownedShards.numbers()) {
      const state = ownedShards.stateOf(shard);
      if (state) await searchIn(`shard ${shard}`, () => this.checkStrongLog(state));
    }
    this.report(forks);
  }

  private report(forks: readonly Fork[]): void {
    const { telemetry } = this.context;
    const byDot = new Map(forks.map((fork) => [formatDot(fork.dot, fork.shard), fork]));
    for (const [dot, { kind, dot: event }] of byDot) {
      if (this.found.has(dot)) continue;
      telemetry.count('forks_total', { actor: event.actor });
      telemetry.log('error', 'the regions have forked: see atoll status', { kind, dot });
    }
    this.found = byDot;
  }

  /**
   * Compares the hashes of another region's last events with the same events here. A response lists the
   * streams that have ended, and those of this region. Of two regions, the one with the longer stream finds
   * the difference. `LostCommits` compares the stream that this database writes.
   */
  private async compareStreams(region: string, { streams }: DatabaseResponse): Promise<readonly Fork[]> {
    const { identity, log } = this.context;
    const { lostCommits } = this.parts;
    const cursors = await log.shards.cursors();
    const distinct = new Map(streams.map((stream) => [streamKey(stream.shard, stream.actor), stream]));
    for (const { shard, actor, seq, hash } of distinct.values()) {
      const own = cursors.get(shard)?.find((row) => row.actor === actor);
      if (actor === identity.actor || !own || seq === 0 || seq > own.stored) continue;
      const dot = { actor, seq };
      const ownHash = seq === own.stored ? own.hash : await lostCommits.localHash(shard, dot);
      if (hash === ownHash) continue;
      // Only an event with the signature of its region counts, so no region can make up a fork of another
      // region.
      if ((await lostCommits.isSameEvent(region, shard, dot)) === false)
        return [{ kind: 'other-event', shard, dot, region }];
    }
    return [];
  }

  /**
   * Checks the term starts of a shard. A database that has forgotten votes or acks lets a majority decide a
   * second log.
   */
  private async checkStrongLog(state: ShardState): Promise<readonly Fork[]> {
    const { shard, strong } = state;
    const decidedStarts = decidedTermStarts(strong.consensus.termStarts, strong.decided);
    if (decidedStarts.length === 0) return [];
    const storedStarts = await this.readTermStarts(state);
    const cache = this.appliedButExcluded.get(state) ?? new Map<string, Dot | null>();
    this.appliedButExcluded.set(state, cache);
    for (const start of storedStarts.slice(-epochsMax)) {
      const rival = storedStarts.find(
        (one) => sameEpoch(one.epoch, start.epoch) && one.leader !== start.leader,
      );
      if (rival) {
        if ([start, rival].some(({ leader }) => isReplaced(state.actors, leader))) continue;
        return [{ kind: 'two-leaders', shard, dot: { actor: start.leader, seq: start.seq } }];
      }
      const next = decidedStarts.find(({ epoch }) => isAbove(epoch, start.epoch));
      // The log may still reach this epoch through a term start that is not stored yet.
      if (!next || isAbove(next.previousEpoch, start.epoch)) continue;
      const timedNext = storedStarts.find(({ epoch }) => sameEpoch(epoch, next.epoch));
      if (!timedNext) continue;
      const key = `${start.leader}:${start.seq} ${formatEpoch(next.epoch)}`;
      if (!cache.has(key)) cache.set(key, await this.findAppliedButExcluded(shard, start, timedNext));
      const dot = cache.get(key);
      if (dot) return [{ kind: 'applied-discarded', shard, dot }];
    }
    return [];
  }

  /**
   * All term starts of a shard in the order of their epochs, including rivals within one epoch. The result is
   * empty if one is damaged.
   */
  private async readTermStarts(state: ShardState): Promise<readonly TimedTermStart[]> {
    const { shard } = state;
    const read = await this.parts.entityLog.internalRecords(
      { entity: shardEntity(shard), shard },
      storedVector(state),
    );
    if (read.kind !== 'events') return [];
    return read.events
      .flatMap((event) => {
        const start = readTermStart(event);
        return start ? [{ ...start, wallMillis: event.time.wallMillis }] : [];
      })
      .sort((a, b) => compareEpochs(a.epoch, b.epoch));
  }

  /**
   * The first entry of an epoch that the decided log excludes, if this region has applied it. Entries are
   * applied in order, so the first one is enough.
   *
   * The opposite case is not searched. A region that has discarded a strong write never applies it, even if
   * the branch with that write wins later. The status reports this only if the region has also applied a
   * write of the losing branch. A verification finds the entity, and a rebuild repairs the region.
   *
   * @param next the epoch after it in the decided log
   */
  private async findAppliedButExcluded(
    shard: number,
    start: TermStart,
    next: TimedTermStart,
  ): Promise<Dot | null> {
    const event = await this.firstExcluded(shard, start, next);
    if (event?.epoch !== formatEpoch(start.epoch)) return null;
    return (await this.parts.entityLog.has(event, event.dot)) ? event.dot : null;
  }

  /**
   * Finds the first strong event of a former leader that follows its part of the decided log. The stream of a
   * leader also has its eventual events, and may have no further strong one. So the search reads only a
   * limited number of pages beyond the time at which the next epoch began.
   */
  private async firstExcluded(
    shard: number,
    start: TermStart,
    next: TimedTermStart,
  ): Promise<Event | undefined> {
    const { limits, log } = this.context;
    // If the log continues this epoch, it excludes the events after `previousSeq`. Otherwise it skips the
    // epoch, and excludes all of its writes.
    const isInLog = sameEpoch(next.previousEpoch, start.epoch);
    let from = (isInLog ? next.previousSeq : start.seq) + 1;
    for (let laterPages = isInLog ? 1 : laterPagesMax; laterPages > 0;) {
      const range = { shard, actor: start.leader, from, limit: pageEvents, bytesMax: limits.fetchBytesMax };
      const events = firstIntactEvents(this.context, await log.events.eventRows(range), shard);
      const strong = events.find(({ epoch }) => epoch !== undefined);
      const last = events.at(-1);
      if (strong || !last) return strong;
      if (last.time.wallMillis > next.wallMillis) laterPages -= 1;
      from = last.dot.seq + 1;
    }
    return undefined;
  }
}
