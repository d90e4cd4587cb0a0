import { formatDot, regionOf, type Actor } from '@atoll/core/clocks/dot.js';
import { covers, emptyVector, join, seqOf, type VersionVector } from '@atoll/core/clocks/version-vector.js';
import { laterEpoch, noEpoch, isAbove } from '@atoll/core/consensus/epoch.js';
import { OperatingError } from '@atoll/core/errors.js';
import type { AntiEntropy } from '../anti-entropy/anti-entropy.js';
import type { RemovedActors, Successions } from './successions.js';
import type { ShardOwners } from '../executor/shard-owners.js';
import type { WorkQueue } from '../executor/work-queue.js';
import { sleep } from '../ports/clock.js';
import { isLost, type Succession } from '../ports/event-log.js';
import type { JoinResponse } from '../protocol/messages.js';
import type { PeerRequests } from '../protocol/peer-requests.js';
import type { PeerTracker } from '../replication/peer-tracker.js';
import { isTransient } from '../runtime/errors.js';
import type { RegionContext } from '../runtime/region-context.js';
import { settledVector, storedVector, type ShardState } from '../shard/shard-state.js';
import type { KnownMemberships } from '../consensus/known-memberships.js';
import type { LeaderTracker } from '../consensus/leader-tracker.js';

export interface JoiningParts {
  readonly workQueue: WorkQueue;
  readonly owners: ShardOwners;
  readonly antiEntropy: Pick<AntiEntropy, 'fetchUpTo'>;
  readonly successions: Successions;
  readonly requests: PeerRequests;
  readonly memberships: KnownMemberships;
  readonly leaders: Pick<LeaderTracker, 'ackOf' | 'learnDecided'>;
  readonly peerTracker: Pick<PeerTracker, 'lastHeartbeatMillisAgo'>;
}

type Responses = ReadonlyMap<string, JoinResponse>;

/** Pause between two attempts. */
const pauseMillis = 250;
const requestMillisMax = 3_000;
/** How long a region without a known database delays the first start of another one. */
const silenceMillisMax = 10_000;
/** After this time the other regions are asked again, because one of them may have lost what it had reported. */
const roundMillisMax = 5_000;
/** How old the data of a region may be when it begins to serve. */
const ageMillisMax = 1_000;

const noSubjects = (): readonly never[] => [];

/** How far a shard is from joining. */
interface Progress {
  /** What the other regions stored when they last responded. */
  required: VersionVector;
  /** Regions that have not accepted it. */
  waitsFor: readonly string[];
  /** Another region has a new database since the last round, and may have forgotten its response. */
  isOutdated: boolean;
  /** Where the earlier databases of this region end. Empty until this one has all of their events. */
  lastSeqs: readonly (readonly [Actor, number])[];
}

/**
 * Lets a new database take part (PROTOCOL §9). It may be empty, or older than what its region had stored before.
 *
 *     all other regions accept it in place of earlier ones
 *        │  it stores what they had stored, and promises no epoch below theirs
 *     it votes in strong shards, and reports where the earlier databases end
 *        │  they have stored the report; it has applied what they had stored, and is at most a second behind
 *     it serves clients and creates events
 *
 * Each shard joins for itself, in the process that owns it. The region serves when all of them have joined.
 */
export class Joining {
  private readonly joining = new Map<ShardState, Progress>();
  private readonly running = new Set<Promise<void>>();
  private readonly startedMillis: number;
  private isStopping = false;
  private hasJoined = false;
  private joinedHandler: () => void = () => undefined;

  constructor(
    private readonly context: RegionContext,
    private readonly parts: JoiningParts,
  ) {
    this.startedMillis = context.clock.monotonicMillis();
    parts.successions.onAsked((state) => {
      const progress = this.joining.get(state);
      if (progress) progress.isOutdated = true;
    });
  }

  /** Calls the handler whenever a shard has joined. */
  onJoined(handler: () => void): void {
    this.joinedHandler = handler;
  }

  /** This process has taken a shard over. */
  acquired(state: ShardState): void {
    if (state.actors.isJoined) return;
    const waitsFor = this.context.peers.regions;
    const progress = { required: emptyVector, waitsFor, isOutdated: false, lastSeqs: [] };
    this.joining.set(state, progress);
    const run = this.joinShard(state, progress).finally(() => {
      this.joining.delete(state);
      this.running.delete(run);
    });
    this.running.add(run);
  }

  async stop(): Promise<void> {
    this.isStopping = true;
    this.context.progress.notify();
    await Promise.all(this.running);
  }

  /** Why the region does not serve yet; `undefined` once all of its shards have joined. */
  get refusal(): OperatingError | undefined {
    if (this.hasJoined) return undefined;
    const { owners } = this.parts;
    this.hasJoined = this.joining.size === 0 && owners.areAllJoined;
    return this.hasJoined ? undefined : new OperatingError('unavailable', this.describe());
  }

  private describe(): string {
    const [lost] = [...this.joining.keys()].flatMap(storedLostEvents);
    if (lost !== undefined)
      return `This region cannot join: its database has ${lost}, which no other region had when they continued without it. Start the region with an empty database. Keep this one: its view atoll.event_view has the event.`;
    const waitsFor = new Set([...this.joining.values()].flatMap((progress) => progress.waitsFor));
    const others =
      waitsFor.size > 0 ? ` It waits until it is accepted by: ${[...waitsFor].sort().join()}.` : '';
    const { missing } = this;
    const lacks = missing > 0 ? `: it lacks ${missing} events` : '';
    return `This region joins the others with a new database${lacks}.${others}`;
  }

  /** Number of events that the other regions have and this process lacks, in its own shards. */
  get missing(): number {
    let missing = 0;
    for (const [state, { required }] of this.joining) {
      const settled = settledVector(state);
      for (const [actor, seq] of required) missing += Math.max(0, seq - seqOf(settled, actor));
    }
    return missing;
  }

  private isCurrent(state: ShardState): boolean {
    return !this.isStopping && this.parts.workQueue.stateOf(state.shard) === state;
  }

  private async joinShard(state: ShardState, progress: Progress): Promise<void> {
    const { clock } = this.context;
    while (this.isCurrent(state)) {
      try {
        if (await this.attempt(state, progress)) return;
      } catch (error) {
        if (!isTransient(error)) throw error;
      }
      if (this.isCurrent(state)) await sleep(clock, pauseMillis);
    }
  }

  /** @returns whether the shard has joined */
  private async attempt(state: ShardState, progress: Progress): Promise<boolean> {
    const { clock, progress: changed, telemetry } = this.context;
    const { antiEntropy, owners, successions } = this.parts;
    progress.isOutdated = false;
    const succession = successions.ownSuccession(state);
    // Read before the requests: the membership of a promised epoch is decided, so the responses include its record.
    const { membership } = state.strong.consensus.promised;
    const responses = await this.askAll(state, succession, progress);
    if (!responses || !successions.hasReadKafkaFor(state, succession)) return false;
    const respondedMillis = clock.monotonicMillis();
    for (const [region, { stored }] of responses) antiEntropy.fetchUpTo(region, state.shard, stored);
    const until = (isMet: () => boolean): Promise<boolean> =>
      changed.until(() => !this.isCurrent(state) || isMet(), respondedMillis + roundMillisMax);
    const mayContinue = (): boolean => this.isCurrent(state) && !progress.isOutdated;
    if (!(await until(() => covers(storedVector(state), progress.required))) || !mayContinue()) return false;
    // The stored events may belong to further earlier databases, or be lost for the others.
    const isComplete = successions.ownSuccession(state).signature === succession.signature;
    if (!isComplete || storedLostEvents(state).length > 0) return false;
    if (!(await successions.endEarlierStreams(state, succession, removedByAll(responses)))) return false;
    progress.lastSeqs = [...state.actors.lastSeqs].filter(([actor]) => succession.replaces.includes(actor));
    if (!(await this.permitVotes(state, responses)) || !isStoredByAll(progress.lastSeqs, responses))
      return false;
    if (await this.applyNextMembership(state, membership)) return false;
    if (!(await until(() => covers(settledVector(state), progress.required))) || !mayContinue()) return false;
    if (clock.monotonicMillis() - respondedMillis > ageMillisMax) return false;
    await successions.joined(state);
    telemetry.log('info', 'a shard has joined with a new database', { shard: state.shard });
    this.context.progress.notify();
    this.joinedHandler();
    owners.refresh();
    return true;
  }

  /** Asks all other regions to accept this database. @returns `undefined` until they have */
  private async askAll(
    state: ShardState,
    succession: Succession,
    progress: Progress,
  ): Promise<Responses | undefined> {
    const { peerTracker, requests, successions } = this.parts;
    const request = { kind: 'join', shard: state.shard, succession, lastSeqs: progress.lastSeqs } as const;
    const expected = { kind: 'joined', millisMax: requestMillisMax } as const;
    const responses = new Map<string, JoinResponse>();
    await requests.all(request, expected, (from, response) => {
      if (regionOf(response.actor) === from) responses.set(from, response);
      return false;
    });
    await successions.learn(state, [...responses.values()], removedByAll(responses));
    // An earlier database of a region may still run.
    for (const [from, { actor }] of responses)
      if (state.actors.successions.get(from)?.replaces.includes(actor) === true) responses.delete(from);
    // Also before they accept it, for the number of missing events.
    progress.required = [...responses.values()].reduce<VersionVector>(
      (required, { stored }) => join(required, stored),
      emptyVector,
    );
    const removed = removedByAll(responses);
    const isNeeded = (other: string): boolean =>
      succession.replaces.length > 0 ||
      !this.isSilent() ||
      peerTracker.lastHeartbeatMillisAgo(other) !== null ||
      isKnown(other, state, responses);
    const needed = this.context.peers.regions.filter((other) => !removed.has(other) && isNeeded(other));
    if (needed.every((other) => responses.has(other) || successions.isRemoving(state, other))) {
      state.mayReceive = true;
      this.context.progress.notify();
    }
    progress.waitsFor = needed.filter((other) => responses.get(other)?.isAccepted !== true);
    return progress.waitsFor.length === 0 ? responses : undefined;
  }

  /**
   * Usually a leader reports what is decided. If all regions that may lead have new databases, there is none, and they cannot
   * campaign before they know the membership of the epoch that they have promised.
   *
   * @param decided number of a membership that was decided before the other regions responded
   * @returns whether a record was found
   */
  private async applyNextMembership(state: ShardState, decided: number): Promise<boolean> {
    const { leaders, memberships } = this.parts;
    if (state.shard !== memberships.systemShard || decided <= memberships.latest.number) return false;
    // The region stores what all others stored, so its log has every event that was decided then.
    const record = await memberships.nextRecord(state, leaders.ackOf(state).position);
    // Afterwards, because a record may have been applied meanwhile.
    await memberships.refresh();
    if (!record || decided <= memberships.latest.number) return false;
    leaders.learnDecided(state, record);
    return true;
  }

  /** Regions that have not responded by now may never have been started. */
  private isSilent(): boolean {
    return this.context.clock.monotonicMillis() - this.startedMillis >= silenceMillisMax;
  }

  /**
   * Lets the region vote. Its database may have forgotten votes, so it first promises the highest epoch that any other region has
   * promised: every candidate promises its own epoch before it asks for votes (PROTOCOL §8).
   */
  private async permitVotes(state: ShardState, responses: Responses): Promise<boolean> {
    if (state.mayVote) return true;
    const { memberships, workQueue } = this.parts;
    const promised = [...responses.values()].reduce(
      (latest, one) => laterEpoch(latest, one.promised),
      noEpoch,
    );
    if (isAbove(promised, state.strong.consensus.promised)) {
      if (!(await memberships.observeWhenStored(state, promised))) return false;
      await workQueue.task(state.shard, (batch) => batch.strong.promise(promised), noSubjects);
    }
    state.mayVote = true;
    return true;
  }
}

/** The regions that an operator has removed, according to all others. */
function removedByAll(responses: Responses): RemovedActors {
  const all = [...responses.values()].map(({ removed }) => new Map(removed));
  const regions = [...(all[0]?.keys() ?? [])].filter((region) => all.every((one) => one.has(region)));
  return new Map(regions.map((region) => [region, all.flatMap((one) => one.get(region) ?? [])]));
}

function isStoredByAll(lastSeqs: Progress['lastSeqs'], responses: Responses): boolean {
  return [...responses.values()].every((response) => {
    const stored = new Map(response.lastSeqs);
    return lastSeqs.every(([actor, last]) => stored.get(actor) === last);
  });
}

/** The last events of the streams of which this database has more than the other regions take. */
function storedLostEvents({ shard, cursors, actors }: ShardState): readonly string[] {
  const heads = [...cursors].map(([actor, { stored }]) => ({ actor, seq: stored }));
  return heads.filter((dot) => isLost(actors.lastSeqs, dot)).map((dot) => formatDot(dot, shard));
}

/** Whether any region has events of it. */
function isKnown(region: string, state: ShardState, responses: Responses): boolean {
  const vectors = [storedVector(state), ...[...responses.values()].map(({ stored }) => stored)];
  return vectors.some((vector) => [...vector.keys()].some((actor) => regionOf(actor) === region));
}
