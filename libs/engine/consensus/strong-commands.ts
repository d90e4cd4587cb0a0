/**
 * Linearizable writes and reads, for entities of strong types.
 *
 * One region leads each shard, as in Raft. An epoch is Raft's term, a promise is a vote, and an event is
 * decided when it is committed by a majority. Within each region, one process owns the shard and acts for
 * that region.
 *
 * - A write goes to the leader (`submit`). The leader stores its event, and waits until that is decided
 *   (`decide`). After a timeout the outcome is unknown, so a retry must have the same mutation id.
 * - A read goes to the leader too (`serveReads`). But a leader may have been deposed without knowing it. So
 *   it first asks a majority to confirm its epoch, and waits until decided events are applied. This is Raft's
 *   ReadIndex.
 *
 * A new leader does neither before its first entry, the term start, is decided (PROTOCOL §8).
 */
import type { Dot } from '@atoll/core/clocks/dot.js';
import { isErased } from '@atoll/core/entity/erasure.js';
import { OperatingError, type ErrorCode } from '@atoll/core/errors.js';
import { entityKey, type EntityRef } from '@atoll/core/events/event.js';
import { isConfirmedByMajority } from '@atoll/core/consensus/promises.js';
import { sameEpoch, type Epoch } from '@atoll/core/consensus/epoch.js';
import { typeMovesEntity } from '@atoll/core/consensus/records.js';
import { isReplaced } from '@atoll/core/lifecycle/shard-actors.js';
import { mayVote } from '@atoll/core/lifecycle/join-state.js';
import { combineSessions, emptySession } from '@atoll/core/sessions/session-token.js';
import { lastDot, type DecidedCommand } from '../protocol/command-codec.js';
import type { RegionCursors } from '../anti-entropy/region-cursors.js';
import type { CommandSubmitter } from '../escrow/command-submitter.js';
import type { OwnedShards } from '../executor/owned-shards.js';
import type { PreparedCommand } from '../shard/prepared-command.js';
import { type ShardState, checkStrongRead } from '../shard/shard-state.js';
import { mapStorageErrors } from '../runtime/errors.js';
import { retry } from '../runtime/retry.js';
import { withTimeout } from '../runtime/with-timeout.js';
import type { CommittedEntities, KeyedValue } from '../shard/committed-entities.js';
import { isCheck } from '../ports/commands.js';
import { PeerUnavailable } from '../ports/peers.js';
import { isWaitingFor } from '../ports/stores/pending-rows.js';
import { SingleFlight } from '../runtime/single-flight.js';
import { isLeaderCutOff, unreachableLeader, type LeaderContact } from './leader-contact.js';
import type { LeaderTracker } from './leader-tracker.js';
import type { KnownMemberships } from './known-memberships.js';
import type { FoundValues, ShardRead } from '../protocol/messages.js';
import type { PeerRequests } from '../protocol/peer-requests.js';
import type { ResponseRoom } from './response-room.js';
import { isConsistentSnapshot } from '../shard/partition-groups.js';
import type { RegionContext } from '../runtime/region-context.js';

export interface StrongCommandsParts {
  readonly ownedShards: OwnedShards;
  readonly leaders: LeaderTracker;
  readonly leaderContact: LeaderContact;
  readonly peerRequests: PeerRequests;
  readonly memberships: KnownMemberships;
  readonly commandSubmitter: CommandSubmitter;
  readonly cursors: Pick<RegionCursors, 'waitUntilCovered'>;
  readonly entities: Pick<CommittedEntities, 'readByKey' | 'stateOf'>;
  /**
   * Validates a command that another region has forwarded for a shard.
   *
   * @throws OperatingError
   */
  readonly checkCommand: (command: PreparedCommand, shard: number) => void;
}

/** Pause before the next attempt to reach a leader. */
const retryPauseMillis = 25;
/** The longest such pause, for a leader that has been silent for long. */
const retryPauseMillisMax = 500;
/** The time that this region reserves for its own response, after a request to another region. */
export const responseReserveMillis = 10;
/**
 * A read looks up at most this many entities at once. This limits the memory for values that do not fit into
 * the response.
 */
const lookupsMax = 32;

/**
 * Sends strong commands to the leader of their shard, and serves strong commands and reads where this region
 * is the leader. Each method makes one attempt; `waitForLeader` says which errors to retry.
 */
export class StrongCommands {
  private readonly leadershipChecks = new Map<number, SingleFlight<Epoch | undefined>>();

  constructor(
    private readonly context: RegionContext,
    private readonly parts: StrongCommandsParts,
  ) {}

  /** Whether this region leads a shard that this process owns. */
  isLeader(shard: number): boolean {
    const state = this.parts.ownedShards.stateOf(shard);
    return state !== undefined && this.parts.leaders.leaderOf(state) === this.ownRegion;
  }

  /**
   * Decides a command at the leader. Called by the owner of the shard in this region.
   *
   * @throws OperatingError not_leader, no_majority, deadline_exceeded (the command may still take effect), …
   */
  async submit(shard: number, command: PreparedCommand, deadlineMillis: number): Promise<DecidedCommand> {
    const { peerRequests, leaderContact } = this.parts;
    const leader = this.leaderOf(shard);
    if (leader === this.ownRegion) return this.decide(this.stateOf(shard), command, deadlineMillis);
    if (leaderContact.hasMissedHeartbeats(leader))
      await leaderContact.check(shard, leader, deadlineMillis - responseReserveMillis);
    const waitMillis = this.requestTimeoutMillis(deadlineMillis, leader);
    const request = { kind: 'command', shard, command, waitMillis } as const;
    try {
      return (await peerRequests.send(leader, request, waitMillis + responseReserveMillis)).outcome;
    } catch (error) {
      if (!isOutcomeUnknown(error)) throw error;
      // The leader may have stored the command. A dry run stores nothing, so its outcome is not in doubt.
      throw command.isDryRun ? unreachableLeader(leader, error) : unknownOutcome(error);
    }
  }

  /**
   * The region to read entities from. Called by the owner of the shard in this region.
   *
   * @throws OperatingError owner_moved, not_leader, level_not_available, type_moving
   */
  leaderToRead({ shard, entities }: ShardRead): string {
    this.checkTypesAreStrong(this.stateOf(shard), entities);
    return this.leaderOf(shard);
  }

  /**
   * Pauses before a retry. The pause ends early when one of the shards gets another leader. It grows with the
   * time since the leader's last heartbeat, because constant retries to a region that is down would delay the
   * election.
   *
   * @returns `undefined` if the error is not one that waiting for a leader can resolve
   */
  waitForLeader(
    error: OperatingError,
    shards: readonly number[],
    leftMillis: number,
  ): Promise<unknown> | undefined {
    if (!leaderErrors.has(error.code) || isLeaderCutOff(error)) return undefined;
    const { clock, progress } = this.context;
    const { leaders, ownedShards } = this.parts;
    const states = shards.flatMap((shard) => ownedShards.stateOf(shard) ?? []);
    const leadersBefore = states.map((state) => leaders.leaderOf(state));
    // If a peer process owns one of the shards, use the shortest pause: that process has waited for the
    // leader already.
    const ownsAllShards = states.length === shards.length;
    const silenceMillis = ownsAllShards
      ? Math.min(...states.map((state) => leaders.silenceMillis(state)))
      : 0;
    const pauseMillis = Math.min(
      Math.max(retryPauseMillis, Math.round(silenceMillis / 2)),
      retryPauseMillisMax,
    );
    const hasChanged = (): boolean =>
      states.some(
        (state, index) =>
          ownedShards.stateOf(state.shard) !== state || leaders.leaderOf(state) !== leadersBefore[index],
      );
    return progress.until(hasChanged, clock.monotonicMillis() + Math.min(leftMillis, pauseMillis));
  }

  /**
   * Serves a command that another region has forwarded to this region as the leader.
   *
   * @throws OperatingError
   */
  async serveCommand(shard: number, command: PreparedCommand, waitMillis: number): Promise<DecidedCommand> {
    const { clock, waitingCalls } = this.context;
    const { commandSubmitter } = this.parts;
    this.parts.checkCommand(command, shard);
    const deadlineMillis = clock.monotonicMillis() + waitMillis;
    return waitingCalls.forCommand(command, undefined, async (wait) => {
      wait.takeSlot();
      return retry(() => this.decide(this.stateOf(shard), command, deadlineMillis), {
        clock,
        // An attempt in the last milliseconds would only turn a specific error into "deadline exceeded".
        deadlineMillis: deadlineMillis - responseReserveMillis,
        waitAfter: (error, leftMillis) =>
          error instanceof OperatingError
            ? commandSubmitter.waitAfter(error, { shard, command, wait }, leftMillis)
            : undefined,
      });
    });
  }

  /**
   * Reads entities where this region is the leader, linearizable. One confirmation of its leadership serves
   * all of them: it begins after the request arrived, and each value includes everything that was decided by
   * then.
   *
   * @returns the values of the first entities, as many as fit into `room`
   * @throws OperatingError not_leader, no_majority, deadline_exceeded, not_caught_up, entity_quarantined,
   *   level_not_available, type_moving, owner_moved
   */
  async serveReads(
    { shard, entities }: ShardRead,
    deadlineMillis: number,
    room: ResponseRoom,
  ): Promise<FoundValues> {
    const state = this.stateOf(shard);
    const timeoutError = (): OperatingError => this.confirmationTimeoutError(state);
    await this.untilServing(state, deadlineMillis, timeoutError);
    const epoch = await this.checkLeadership(state, deadlineMillis, timeoutError);
    // An operator may have moved a type to eventual. Such moves are events of an internal entity, so wait for
    // that too.
    await this.untilApplied(state, [typeMovesEntity(shard), ...entities], deadlineMillis);
    this.checkTypesAreStrong(state, entities);
    const values: KeyedValue[] = [];
    let dependencies = emptySession;
    for (let from = 0; from < entities.length && !room.isFull; from += lookupsMax) {
      const chunk = entities.slice(from, from + lookupsMax);
      const found = await Promise.all(chunk.map((entity) => this.parts.entities.readByKey(entity)));
      for (const { dependencies: ofEntity, ...value } of found) {
        if (!room.take(value.value)) break;
        values.push(value);
        if (ofEntity) dependencies = combineSessions(dependencies, ofEntity);
      }
    }
    const versions = values.map(({ seen }, at) => {
      const entity = entities[at] as EntityRef;
      return { entity, seen, type: this.context.types.get(entity.type) };
    });
    // A transaction can commit between two lookups. The caller must know whether it may have read half of
    // one.
    const isSnapshot = await isConsistentSnapshot(
      versions,
      async (entity) => (await this.parts.entities.stateOf(entity)).seen,
    );
    return {
      kind: 'found',
      shard,
      epoch,
      values,
      isSnapshot,
      ...(dependencies.size > 0 && { dependencies }),
    };
  }

  /**
   * Waits until everything that was decided before the call is applied. An entity that was up to date once is
   * not checked again, because entities that change all the time may never be up to date together.
   */
  private async untilApplied(
    state: ShardState,
    entities: readonly EntityRef[],
    deadlineMillis: number,
  ): Promise<void> {
    let behind = entities;
    const isApplied = (): boolean => {
      this.checkOwned(state);
      behind = behind.filter((entity) => this.isUnapplied(state, entity));
      return behind.length === 0;
    };
    if (await this.context.progress.until(isApplied, deadlineMillis)) return;
    throw new OperatingError('not_caught_up', 'a decided change of the entity is not applied yet');
  }

  /**
   * A voter's part of the leadership check: returns the highest epoch that this region has promised.
   *
   * It throws if the epoch in memory may be outdated. That is so if another process owns the shard by now,
   * which the database shows. It is also so while a new database may have forgotten promises of the earlier
   * one (`mayVote`).
   */
  async confirm(state: ShardState): Promise<Epoch> {
    if (!mayVote(state.joinState))
      throw new OperatingError(
        'unavailable',
        'this region has a new database, and may have lost a promise for a later epoch',
      );
    for (;;) {
      const { ownerEpoch } = state.fence;
      const owned = await this.context.log.ownership.stillOwned([{ shard: state.shard, ownerEpoch }]);
      if (owned.includes(state.shard)) return state.strong.consensus.promised;
      // If this process has raised the owner epoch (its fencing token) during the query, ask again with the
      // new one.
      if (state.fence.ownerEpoch === ownerEpoch)
        throw new OperatingError('owner_moved', 'another process owns the shard now');
    }
  }

  /** Decides a command in this region as the leader, and waits until a majority stores it. */
  private async decide(
    state: ShardState,
    command: PreparedCommand,
    deadlineMillis: number,
  ): Promise<DecidedCommand> {
    const { progress } = this.context;
    const { cursors, commandSubmitter } = this.parts;
    // The region that sent the command has its dependencies; the leader may not have them yet.
    if (command.dependencies)
      await cursors.waitUntilCovered(command.dependencies, 'causal', { deadlineMillis });
    await this.untilServing(state, deadlineMillis);
    const epoch = state.strong.consensus.promised;
    const outcome = await commandSubmitter.submit(
      state.shard,
      { ...command, isStrong: true },
      deadlineMillis,
    );
    if (command.isDryRun) return { ...outcome, epoch };
    // A check is the command of a transaction function that has only read. `replayed`: an earlier attempt was
    // stored.
    if (isCheck(command) && !outcome.replayed) {
      await this.confirmEpoch(state, epoch, deadlineMillis);
      return { ...outcome, epoch };
    }
    const isAnswered = (): boolean => {
      this.checkOwned(state);
      const status = state.strong.statusOf(lastDot(outcome));
      // Discarded for good: the next leader executes the command again.
      if (status === 'discarded')
        throw new OperatingError('not_leader', 'a new leader has discarded the command');
      // A type and its client can both opt for a response before a majority stores the event.
      return status === 'decided' || (status === 'undecided' && command.isAnsweredEarly === true);
    };
    if (!(await progress.until(isAnswered, deadlineMillis))) throw unknownOutcome();
    if (!command.run || !outcome.replayed) return { ...outcome, epoch };
    // This is a retry of a transaction function (`run`), which gets the stored result. Confirm the epoch
    // first, because a later leader may have erased that result.
    await this.confirmEpoch(state, epoch, deadlineMillis);
    return { ...outcome, epoch, ...(await this.readResult(state, outcome.dot, deadlineMillis)) };
  }

  /**
   * Asks a majority whether this region still leads the shard in the epoch. A command that stores no new
   * event needs this, because no acks show that its leader was not deposed.
   *
   * @throws OperatingError not_leader, no_majority, deadline_exceeded, owner_moved
   */
  private async confirmEpoch(state: ShardState, epoch: Epoch, deadlineMillis: number): Promise<void> {
    const confirmed = await this.checkLeadership(state, deadlineMillis, () =>
      this.confirmationTimeoutError(state),
    );
    this.checkOwned(state);
    if (!sameEpoch(confirmed, epoch)) throw notLeader();
  }

  /**
   * The result of a transaction function whose events are decided, and the dependencies of their entities.
   * The result is encrypted, and each event has one share of its key. `resultShares` is absent unless all
   * shares are left, for example after an erasure of one entity.
   *
   * @param dot the id of the first event
   */
  private async readResult(
    state: ShardState,
    dot: Dot,
    deadlineMillis: number,
  ): Promise<Pick<DecidedCommand, 'resultShares' | 'dependencies'>> {
    const { commandSubmitter, entities } = this.parts;
    const group = await commandSubmitter.readEvents(state.shard, dot);
    const events = group.filter((event) => event !== undefined);
    const written = events.map(({ entity }) => entity);
    await this.untilApplied(state, written, deadlineMillis);
    const resultShares: string[] = [];
    let dependencies = emptySession;
    for (const event of events) {
      const present = await mapStorageErrors(() => entities.stateOf(event.entity));
      if (present.dependencies) dependencies = combineSessions(dependencies, present.dependencies);
      if (event.resultShare && !isErased(event, present.erased?.by)) resultShares.push(event.resultShare);
    }
    return {
      ...(resultShares.length === group.length && { resultShares }),
      ...(dependencies.size > 0 && { dependencies }),
    };
  }

  /**
   * Checks that the types allow strong reads now. An operator can move a type between strong and eventual.
   *
   * @throws OperatingError level_not_available, type_moving
   */
  private checkTypesAreStrong(state: ShardState, entities: readonly EntityRef[]): void {
    const isLeader = state.strong.isServing(this.ownActor);
    for (const name of new Set(entities.map(({ type }) => type))) {
      const type = this.context.types.get(name);
      const error = type && checkStrongRead(state, type, { isLeader });
      if (error) throw error;
    }
  }

  /** The error for the case that no majority has confirmed this leader before the deadline. */
  private confirmationTimeoutError(state: ShardState): OperatingError {
    return this.parts.leaders.isInContact(state)
      ? new OperatingError('deadline_exceeded', 'a majority did not confirm the leader of the shard in time')
      : noMajority();
  }

  /**
   * Returns the epoch in which this region leads, once a majority has confirmed that it has promised no later
   * epoch. Only confirmations that were requested after this call count.
   *
   * @throws OperatingError not_leader, or the result of `timeoutError`
   */
  private async checkLeadership(
    state: ShardState,
    deadlineMillis: number,
    timeoutError: () => OperatingError,
  ): Promise<Epoch> {
    const { clock, progress } = this.context;
    const { strong } = state;
    for (;;) {
      const epoch = await withTimeout(clock, this.leadershipCheck(state).run(), {
        deadlineMillis,
        timeoutError,
      });
      // Another region may lead by now, with commands that this region is missing.
      if (!strong.isServing(this.ownActor)) throw notLeader();
      if (epoch !== undefined && sameEpoch(epoch, strong.consensus.promised)) return epoch;
      const leftMillis = deadlineMillis - clock.monotonicMillis();
      if (leftMillis <= 0) throw timeoutError();
      // Regions that are down fail at once: without a pause, this would be a busy loop.
      if (epoch === undefined) await progress.next(Math.min(leftMillis, retryPauseMillis));
    }
  }

  /**
   * Whether the entity has an event that is not applied yet, although it is decided or may be decided.
   *
   * @throws OperatingError entity_quarantined
   */
  private isUnapplied({ unapplied, strong }: ShardState, entity: EntityRef): boolean {
    for (const row of unapplied.ofEntity(entityKey(entity))) {
      if (row.state === 'quarantined')
        throw new OperatingError(
          'entity_quarantined',
          'an event of this entity is quarantined until an operator acts',
        );
      // A read can ignore an undecided write, unless a former owner of the shard may have seen its majority
      // and responded.
      if (!isWaitingFor(row, 'undecided') || strong.mayBeAcknowledged(row.dot)) return true;
    }
    return false;
  }

  /**
   * Returns the leadership check of a shard. One runs at a time, and is shared by all reads that arrived
   * before it began.
   */
  private leadershipCheck(state: ShardState): SingleFlight<Epoch | undefined> {
    let check = this.leadershipChecks.get(state.shard);
    if (!check) {
      check = new SingleFlight(() => this.askMajority(state.shard));
      this.leadershipChecks.set(state.shard, check);
    }
    return check;
  }

  /** The epoch that a majority promised during the check; `undefined` if there was none. */
  private async askMajority(shard: number): Promise<Epoch | undefined> {
    const { timing, log, telemetry } = this.context;
    const { peerRequests, memberships } = this.parts;
    const state = this.stateOf(shard);
    const epoch = state.strong.consensus.promised;
    const voters = memberships.votersIn(epoch.membership);
    const promises = new Map<string, Epoch>();
    telemetry.count('leadership_checks_total');
    const { region: here } = log.identity;
    const ownConfirmation = this.confirm(state).then((promised) => promises.set(here, promised));
    // Count this region in advance. Its own confirmation is always awaited below.
    const isEnough = (): boolean => isConfirmedByMajority(epoch, new Map(promises).set(here, epoch), voters);
    const askOthers = (): Promise<void> =>
      peerRequests.sendToAll(
        { kind: 'confirm', shard, actor: this.ownActor },
        timing.consensusRequestMillisMax,
        (region, { promised, actor }) => {
          // A replaced database does not know what its successor has promised.
          if (isReplaced(state.actors, actor)) return false;
          memberships.observe(state, promised);
          promises.set(region, promised);
          return isEnough();
        },
      );
    await Promise.all([ownConfirmation, isEnough() ? undefined : askOthers()]);
    return isConfirmedByMajority(epoch, promises, voters) ? epoch : undefined;
  }

  /**
   * Waits while this region is the leader and its term start is not decided yet.
   *
   * @throws OperatingError not_leader, or the result of `timeoutError`. A lost shard is `not_leader`, too:
   *   other regions would take `owner_moved` for an unknown outcome, although nothing was decided yet.
   */
  private async untilServing(
    state: ShardState,
    deadlineMillis: number,
    timeoutError = noMajority,
  ): Promise<void> {
    const { progress } = this.context;
    const { ownedShards } = this.parts;
    const isServing = (): boolean => {
      if (state.strong.isServing(this.ownActor)) return true;
      if (!state.strong.isLeader(this.ownActor) || ownedShards.stateOf(state.shard) !== state)
        throw notLeader();
      return false;
    };
    if (!(await progress.until(isServing, deadlineMillis))) throw timeoutError();
  }

  /** @throws OperatingError owner_moved */
  private checkOwned(state: ShardState): void {
    if (this.parts.ownedShards.stateOf(state.shard) !== state)
      throw new OperatingError('owner_moved', 'another process owns the shard now');
  }

  /**
   * The region that leads a shard, as its owner here knows.
   *
   * @throws OperatingError owner_moved, not_leader
   */
  private leaderOf(shard: number): string {
    const leader = this.parts.leaders.leaderOf(this.stateOf(shard));
    if (leader === undefined) throw notLeader();
    return leader;
  }

  /**
   * How long another region may take to answer.
   *
   * @throws OperatingError not_leader when no time is left
   */
  private requestTimeoutMillis(deadlineMillis: number, leader: string): number {
    const { clock, timing } = this.context;
    const left = deadlineMillis - clock.monotonicMillis() - responseReserveMillis;
    if (left <= 0) throw unreachableLeader(leader);
    return Math.min(left, timing.consensusRequestMillisMax);
  }

  private stateOf(shard: number): ShardState {
    const state = this.parts.ownedShards.stateOf(shard);
    if (!state) throw notOwner();
    return state;
  }

  private get ownActor(): string {
    return this.context.log.identity.actor;
  }

  private get ownRegion(): string {
    return this.context.log.identity.region;
  }
}

/** Errors after which a retry can succeed, perhaps with another leader. */
const leaderErrors: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  'not_leader',
  'no_majority',
  'deadline_exceeded',
  'type_moving',
]);

/** Whether the error leaves it unknown if the leader has stored the command. */
function isOutcomeUnknown(error: unknown): boolean {
  if (error instanceof PeerUnavailable) return true;
  return (
    error instanceof OperatingError && (error.code === 'deadline_exceeded' || error.code === 'owner_moved')
  );
}

function notOwner(): OperatingError {
  return new OperatingError('owner_moved', 'this process does not own the shard');
}

function notLeader(): OperatingError {
  return new OperatingError('not_leader', 'no region is known to lead the shard');
}

function noMajority(): OperatingError {
  return new OperatingError(
    'no_majority',
    'the leader of the shard could not reach a majority of the regions',
  );
}

function unknownOutcome(cause?: unknown): OperatingError {
  const detail = 'not decided in time; the command may still take effect: retry it with the same mutation id';
  return new OperatingError('deadline_exceeded', detail, { cause });
}
