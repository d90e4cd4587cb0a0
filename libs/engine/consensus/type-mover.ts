/**
 * An operator can change a type from eventual to strong while it is in use. All regions write an eventual
 * type, but a leader must know every earlier write before it decides a strong one. So the regions first stop
 * their eventual writes (they close the type), and the leader collects them. Only then does it open the type
 * for strong writes.
 */
import { regionOf } from '@atoll/core/clocks/dot.js';
import { covers, emptyVector, type VersionVector } from '@atoll/core/clocks/version-vector.js';
import { isMajority } from '@atoll/core/consensus/membership.js';
import { nameInKey } from '@atoll/core/crdt/field-key.js';
import { OperatingError } from '@atoll/core/errors.js';
import { findPromisedField, type EntityType } from '@atoll/core/entity/entity-type.js';
import {
  isClosedByAll,
  modeOf,
  strongBaseVector,
  type Consistency,
  type TypeMode,
} from '@atoll/core/consensus/type-moves.js';
import { mayServe } from '@atoll/core/lifecycle/join-state.js';
import type { OwnedShards } from '../executor/owned-shards.js';
import type { WorkQueue } from '../executor/work-queue.js';
import { typeNamed } from '../shard/committed-entities.js';
import { boundedFields } from '../shard/escrow-fields.js';
import { storedVector, type ShardState } from '../shard/shard-state.js';
import type { Elections } from './elections.js';
import type { KnownMemberships } from './known-memberships.js';
import type { LeaderTracker } from './leader-tracker.js';
import type { ModeResponse, ShardRequest } from '../protocol/messages.js';
import type { PeerRequests } from '../protocol/peer-requests.js';
import { BackgroundWork } from '../runtime/background-work.js';
import type { RegionContext } from '../runtime/region-context.js';

export interface TypeMoverParts {
  readonly ownedShards: OwnedShards;
  readonly workQueue: WorkQueue;
  readonly leaders: LeaderTracker;
  readonly memberships: Pick<KnownMemberships, 'votersIn'>;
  readonly elections: Pick<Elections, 'candidatesFor' | 'handOver'>;
  readonly peerRequests: PeerRequests;
}

export type MoveRequest = Extract<ShardRequest, { readonly kind: 'move' }>;

const pollMillis = 50;

const nothingToLoad = (): readonly never[] => [];

/**
 * Moves entity types between eventual and strong, in the shards that this process owns (ADR 0009). The steps
 * of a move to strong:
 *
 * 1. The leader writes a `closing` record.
 * 2. Each region stops creating eventual events of the type, and writes a `closed` record.
 * 3. When a majority stores all events up to these records, the leader writes `became-strong`. From then on
 *    changes are strong.
 *
 * The records are in the shard's log, so a move continues after a crash, and with another leader.
 *
 * A move to eventual is a single record of the leader, `became-eventual`. So is an abort, which keeps the
 * present consistency and lets writes continue. Each completed move or abort begins the next phase, a number
 * per type and shard. A request contains its phase, so a late retry has no effect.
 */
export class TypeMover {
  /** The shards for which `stepUntilDone` runs. */
  private readonly stepping = new Set<number>();
  private readonly background = new BackgroundWork();

  constructor(
    private readonly context: RegionContext,
    private readonly parts: TypeMoverParts,
  ) {}

  stop(): Promise<void> {
    return this.background.stop();
  }

  /**
   * Continues the moves of a shard. To be called when its records have changed, and when this process takes
   * it over.
   */
  resume(state: ShardState): void {
    if (state.strong.moves.size === 0) return;
    // An event can arrive before the record that begins its phase. It may be applicable now.
    for (const entity of state.unapplied.entitiesWaitingForMoves())
      this.parts.workQueue.replay(state.shard, entity);
    const { shard } = state;
    if (this.stepping.has(shard) || this.closingTypes(state).length === 0 || this.background.isStopping)
      return;
    this.stepping.add(shard);
    this.background.add(this.stepUntilDone(shard).finally(() => this.stepping.delete(shard)));
  }

  /**
   * Whether a type is strong or eventual in a shard, as far as this region knows.
   *
   * @throws OperatingError unknown_type
   */
  modeAt(state: ShardState, name: string): ModeResponse {
    const { kind, isClosing, phase, closed } = modeOf(
      state.strong.moves,
      typeNamed(name, this.context.userTypes),
    );
    const mode = isClosing ? 'closing' : kind;
    return { kind: 'mode', mode, phase, closed: [...closed.keys()].map(regionOf).sort() };
  }

  /**
   * Begins or aborts a move at the leader of the shard. A retried request changes nothing.
   *
   * @throws OperatingError not_leader, no_majority, unknown_type, level_not_available, PeerUnavailable
   */
  async begin(state: ShardState, request: MoveRequest): Promise<ModeResponse> {
    const { log, timing } = this.context;
    const { leaders, peerRequests, workQueue } = this.parts;
    const type = typeNamed(request.type, this.context.userTypes);
    assertMayMove(type, request.to);
    const { shard } = state;
    const leader = leaders.leaderOf(state);
    if (leader === undefined) return this.createLeaderThenRetry(state, type, request);
    if (leader !== log.identity.region) {
      // Forward only once. Each of two regions may believe that the other is the leader.
      if (!request.mayForward)
        throw new OperatingError('not_leader', `the leader of shard ${shard} is ${leader}`);
      const forwarded = { ...request, mayForward: false };
      return peerRequests.send(leader, forwarded, timing.consensusRequestMillisMax);
    }
    const result = await workQueue.task(
      shard,
      (batch) => batch.moves.beginOrAbort(type, request),
      nothingToLoad,
    );
    if (result.kind === 'rejected') throw result.error;
    return this.modeAt(state, type.name);
  }

  /**
   * Handles a request in a shard without a known leader, usually one that never had a strong type. If the
   * type already has the requested consistency, it returns the mode. A move or an abort needs a record, so it
   * elects a leader, and throws `not_leader` to make the caller retry.
   */
  private async createLeaderThenRetry(
    state: ShardState,
    type: EntityType,
    { to, isAbort }: MoveRequest,
  ): Promise<ModeResponse> {
    const { elections } = this.parts;
    const { kind } = modeOf(state.strong.moves, type);
    if (to === kind && !isAbort) return this.modeAt(state, type.name);
    const [first] = elections.candidatesFor(state.shard);
    if (first !== undefined) await elections.handOver(state, first, { force: false });
    throw new OperatingError('not_leader', `shard ${state.shard} had no leader yet; try again`);
  }

  private async stepUntilDone(shard: number): Promise<void> {
    const { clock, jobFailures } = this.context;
    const { ownedShards } = this.parts;
    for (;;) {
      const state = ownedShards.stateOf(shard);
      if (!state || this.background.isStopping) return;
      const closing = this.closingTypes(state);
      if (closing.length === 0) return;
      for (const type of closing)
        await jobFailures.attempt(
          'type move',
          () => this.step(state, type),
          `${type.name} in shard ${shard}`,
        );
      await this.background.sleep(clock, pollMillis);
    }
  }

  private closingTypes({ strong }: ShardState): readonly EntityType[] {
    return [...strong.moves.keys()].flatMap((name) => {
      const type = this.context.userTypes.get(name);
      return type && modeOf(strong.moves, type).isClosing ? [type] : [];
    });
  }

  /**
   * Writes this region's `closed` record (step 2 of the class comment), and in the leader also
   * `became-strong` (step 3). `stepUntilDone` retries after a transient error.
   */
  private async step(state: ShardState, type: EntityType): Promise<void> {
    const { log, allRegions } = this.context;
    const { workQueue } = this.parts;
    const { actor } = log.identity;
    // A new database may not create events before it has caught up, and `closed` is an event.
    if (!mayServe(state.joinState)) return;
    const mode = modeOf(state.strong.moves, type);
    if (!mode.closed.has(actor))
      await workQueue.task(state.shard, (batch) => batch.moves.stopEventualWrites(type), nothingToLoad);
    // `allRegions` has every configured region. So the move also waits for a removed one, until an operator
    // aborts it.
    if (!state.strong.isServing(actor) || !isClosedByAll(mode, allRegions, regionOf)) return;
    const history = await this.replicatedHistory(state, mode);
    if (history) await this.finishMoveToStrong(state, type, mode.phase, history);
  }

  private async finishMoveToStrong(
    state: ShardState,
    type: EntityType,
    phase: number,
    history: VersionVector,
  ): Promise<void> {
    const { telemetry } = this.context;
    const { workQueue } = this.parts;
    const { shard } = state;
    const result = await workQueue.task(
      shard,
      (batch) => batch.moves.finishMoveToStrong(type, phase, history),
      nothingToLoad,
    );
    if (result.kind === 'done') telemetry.log('info', 'type moved to strong', { type: type.name, shard });
  }

  /**
   * The events from before the move, up to each region's `closed` record; `undefined` until this region and a
   * majority of the voters store all of them. So the next leader will have them too.
   */
  private async replicatedHistory(
    state: ShardState,
    { closed }: TypeMode,
  ): Promise<VersionVector | undefined> {
    const { identity, timing } = this.context;
    const { peerRequests, memberships } = this.parts;
    const vectors = new Map<string, VersionVector>();
    const request = { kind: 'cursors', ofShard: state.shard } as const;
    await peerRequests.sendToAll(request, timing.consensusRequestMillisMax, (region, { stored }) => {
      vectors.set(region, stored);
      return false;
    });
    vectors.set(identity.region, storedVector(state));
    const history = strongBaseVector(closed, [...vectors.values()]);
    const hasHistory = (region: string): boolean => covers(vectors.get(region) ?? emptyVector, history);
    const voters = memberships.votersIn(state.strong.consensus.promised.membership);
    return hasHistory(identity.region) && isMajority(voters, hasHistory) ? history : undefined;
  }
}

/**
 * Rejects a move that would break a guarantee of a field. `type.consistency` is the consistency in the
 * schema, which no move changes. The fields were declared for it, so a move back to it is always allowed.
 *
 * @throws OperatingError level_not_available
 */
export function assertMayMove(type: EntityType, to: Consistency): void {
  if (to === type.consistency) return;
  if (type.deadlineField !== undefined)
    throw new OperatingError(
      'level_not_available',
      `${type.name} cannot be moved to ${to}, because it has a deadline`,
    );
  const requiredField = findPromisedField(type);
  if (requiredField !== undefined)
    throw new OperatingError(
      'level_not_available',
      `${type.name} cannot be moved to ${to}, because a concurrent delete could remove its required field '${requiredField}'; give that a default`,
    );
  const [field] = boundedFields(type);
  if (field === undefined) return;
  const reason = to === 'strong' ? 'with escrow in the regions' : 'whose bounds only a leader can check';
  throw new OperatingError(
    'level_not_available',
    `${type.name} cannot be moved to ${to}, because its field '${nameInKey(field)}' is a bounded counter ${reason}`,
  );
}
