/**
 * Moves the units of bounded counters to the region that needs them.
 *
 * A stock of 90 must not fall below 0, although three regions sell without coordination. So each region holds
 * a part of the units, its escrow, and spends only that. If eu holds 30 and a command needs 40, eu asks us.
 * The region us writes an event that grants units, and the command is decided again when eu can use them.
 *
 * A request has two amounts. `need` is what waiting commands are missing. `want` can be higher, to reach the
 * fair share: the total divided by the number of regions. A region that runs low requests its share ahead of
 * time, with a `need` of 0.
 *
 * A counter has two sides with separate escrow: `spend` for the distance to its minimum, and `increment` for
 * that to its maximum. Some units are usable only when their event is stable, which means that all regions
 * have applied it.
 *
 * The batch enforces the bounds, so this file affects only whether commands succeed (ADR 0012). Invariants:
 *
 * - `shortages` has at most one entry per side of a counter, and at most `escrowShortagesMax` entries.
 * - A shortage runs at most one `round`, which asks each region at most once. `stop` waits for all running
 *   rounds.
 * - A shortage is not evicted while it has `needs` or a `round`.
 * - While a request is in `unanswered`, its region gets that same request again, and no new one.
 */
import { regionOf, type Actor, type Dot } from '@atoll/core/clocks/dot.js';
import { includes, type VersionVector } from '@atoll/core/clocks/version-vector.js';
import { assert } from '@atoll/core/encoding/assert.js';
import { declaredName } from '@atoll/core/entity/declared-fields.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import { isReplaced } from '@atoll/core/lifecycle/shard-actors.js';
import { OperatingError } from '@atoll/core/errors.js';
import { entityKey, type EntityRef, type FieldKey } from '@atoll/core/events/event.js';
import type { BoundedCounterPolicy } from '@atoll/core/crdt/escrow/bounded-counter.js';
import type { EntityState } from '@atoll/core/entity/entity-state.js';
import type { EscrowSide } from '@atoll/core/crdt/escrow/counter-change.js';
import {
  type Escrow,
  balanceOf,
  balancesByRegion,
  totalOf,
  usableBalanceOf,
  type UsableBalanceQuery,
} from '@atoll/core/crdt/escrow/escrow.js';
import type { PeerRequests } from '../protocol/peer-requests.js';
import type { RequestOf, TransferResult } from '../protocol/messages.js';
import type { CommittedEntities } from '../shard/committed-entities.js';
import type { EntityCache } from '../shard/entity-cache.js';
import type { OwnedShards } from '../executor/owned-shards.js';
import { storedVector } from '../shard/shard-state.js';
import { PeerUnavailable } from '../ports/peers.js';
import { boundedFields, boundedPolicyOf, isAmong, escrowFields } from '../shard/escrow-fields.js';
import { BackgroundWork } from '../runtime/background-work.js';
import { isTransient } from '../runtime/errors.js';
import type { OwnCommands } from '../runtime/own-commands.js';
import type { AntiEntropy } from '../anti-entropy/anti-entropy.js';
import type { Command, FieldOperation } from '../ports/commands.js';
import { silenceMillisMax, type PeerTracker } from '../replication/peer-tracker.js';
import type { RegionContext } from '../runtime/region-context.js';
import { SingleFlight } from '../runtime/single-flight.js';
import type { EscrowTask, CounterEntity } from './escrow-scheduler.js';

export interface EscrowTransfersParts {
  readonly peerRequests: Pick<PeerRequests, 'send'>;
  readonly cache: EntityCache;
  readonly ownedShards: OwnedShards;
  readonly entities: Pick<CommittedEntities, 'stateOf'>;
  readonly stableVector: (shard: number) => VersionVector;
  readonly antiEntropy: Pick<AntiEntropy, 'fetchEvent'>;
  readonly peerTracker: Pick<PeerTracker, 'silentMillis' | 'withoutContactMillis'>;
  readonly ownCommands: Pick<OwnCommands, 'submit'>;
}

/** One counter of which this region needs more escrow. */
interface Shortage {
  readonly wanted: WantedEscrow;
  /** The amounts that waiting commands need. */
  readonly needs: Set<{ readonly amount: number }>;
  /** Requests to the other regions that are running. */
  round: Promise<void> | undefined;
  /**
   * The request to each region that has had no response. It is sent again with the same mutation id, so that
   * it transfers nothing twice.
   */
  readonly unanswered: Map<string, RequestOf<'escrow'>>;
  /** The result of the last request to each region, for the error message. */
  readonly results: Map<string, string>;
  nextPrefetchMillis: number;
}

const sides = ['spend', 'increment'] as const;
const noResponse = 'no response';
const pollMillis = 50;
/** How long a command waits for escrow before it is decided again. */
const decideAgainMillis = 250;
/**
 * Pause before the next decision if this region has enough escrow already, so that the command is not decided
 * in a busy loop.
 */
const busyLoopPauseMillis = 10;
/**
 * Pause after a round, before this region requests a share of the same counter ahead of time (a prefetch).
 */
const prefetchPauseMillis = 1_000;
/** Time for a granted transfer to arrive. After that the next region gets the request. */
const arrivalMillisMax = 1_500;
const ownCommandMillisMax = 2_000;
/** Time to grant a request. After that the requesting region asks the next one. */
const grantMillisMax = 1_000;
/**
 * A transfer takes one commit and one round trip. The limit is short, so that a lost link does not delay the
 * request to another region.
 */
const requestMillisMax = 1_500;
/**
 * Time for another region to spend the units that its commands have requested, before this region requests a
 * share of them.
 */
const grantedPauseMillis = 2_000;
/** A region prefetches escrow when it has less than 1/4 of its fair share, or none. */
const prefetchDivisor = 4;
/** The maximum size of `sharePauses` (INV-15). */
const sharePausesMax = 10_000;

/**
 * Requests escrow of bounded counters from other regions, the one with the highest balance first, and those
 * without contact last. One round of requests serves all waiting commands of a counter. When a region runs
 * low, it requests more before a command has to wait.
 */
export class EscrowTransfers {
  private readonly shortages = new Map<string, Shortage>();
  /**
   * The time until which this region requests no share, for each entity whose units it has given away. The
   * oldest entry comes first.
   */
  private readonly sharePauses = new Map<string, number>();
  /**
   * Reads whether an operator has drained this region, which then requests no shares. Any process of the
   * region can change that flag, so each round of requests reads it from the database.
   */
  private readonly isDrained = new SingleFlight(() => this.context.log.ownership.isDrained());
  private readonly background = new BackgroundWork();

  constructor(
    private readonly context: RegionContext,
    private readonly parts: EscrowTransfersParts,
  ) {}

  stop(): Promise<void> {
    return this.background.stop();
  }

  /** Whether the entity has a bounded counter with escrow. */
  hasEscrow({ entity }: Command): boolean {
    return this.fieldsOf(entity).length > 0;
  }

  /** The escrow that a rejected command still needs; `undefined` if a transfer cannot help. */
  missingEscrow(
    shard: number,
    { entity, operations }: Command,
    error: OperatingError,
  ): WantedEscrow | undefined {
    // The path of the error, such as `/operations/2/by`, identifies the operation that had too few units.
    const [, index] = /^\/operations\/(\d+)\//.exec(error.fields[0]?.path ?? '') ?? [];
    const operation = operations[Number(index)];
    if (operation === undefined) return undefined;
    const side = sideOf(operation);
    const type = this.context.userTypes.get(entity.type);
    const fieldKey = this.fieldsOf(entity).find((key) => isAmong([key], type, operation.field));
    return fieldKey && side && { entity, shard, fieldKey, side };
  }

  /**
   * Waits until this region has the escrow that the operations need, or until it is time to decide the
   * command again.
   *
   * @returns `isExhausted`: the regions that respond do not have enough together. `results`: the responses of
   *   the other regions, for the error message.
   * @throws OperatingError overloaded
   */
  async acquire(
    wanted: WantedEscrow,
    operations: readonly FieldOperation[],
    deadlineMillis: number,
  ): Promise<{ readonly isExhausted: boolean; readonly results: string }> {
    const { clock, progress } = this.context;
    const need = { amount: neededBy(operations, wanted, this.context.userTypes.get(wanted.entity.type)) };
    const shortage = this.shortageOf(wanted);
    if (shortage === undefined)
      throw new OperatingError(
        'overloaded',
        `more than ${this.context.limits.escrowShortagesMax} bounded counters are waiting for escrow`,
      );
    shortage.needs.add(need);
    try {
      const decideAgainAt = Math.min(deadlineMillis, clock.monotonicMillis() + decideAgainMillis);
      for (let hasRequested = false; ;) {
        const supply = await this.supplyOf(wanted);
        const leftMillis = deadlineMillis - clock.monotonicMillis();
        if (supply.usable >= need.amount) {
          if (!hasRequested) await progress.next(Math.min(busyLoopPauseMillis, leftMillis));
          return { isExhausted: false, results: '' };
        }
        // The initial units of a counter are in no balance until a region claims them, which the round does.
        if (!supply.isUnclaimed && this.reachableUnits(supply, shortage) < need.amount)
          return { isExhausted: true, results: describeResults(shortage, supply) };
        const mustDecideAgain =
          leftMillis <= 0 || (shortage.round === undefined && clock.monotonicMillis() >= decideAgainAt);
        if (mustDecideAgain || this.background.isStopping)
          return { isExhausted: false, results: describeResults(shortage, supply) };
        if (!hasRequested) this.startRound(shortage);
        hasRequested = true;
        await progress.next(Math.min(leftMillis, pollMillis));
      }
    } finally {
      shortage.needs.delete(need);
      this.removeIfIdle(shortage);
    }
  }

  /** The units of this region plus those of all regions that it can reach. */
  private reachableUnits({ own, others }: EscrowSupply, { results }: Shortage): number {
    const silent = this.silentRegions();
    // `isInContact` is also false if only this region's own heartbeats have stopped. So a region that still
    // sends heartbeats counts as reachable until a request to it gets no response.
    const isUnreachable = (region: string): boolean =>
      silent.includes(region) || (!this.isInContact(region) && results.get(region) === noResponse);
    return others.reduce((sum, { region, balance }) => sum + (isUnreachable(region) ? 0 : balance), own);
  }

  /** Whether heartbeats pass in both directions. Otherwise a request probably waits for its timeout. */
  private isInContact(region: string): boolean {
    return this.parts.peerTracker.withoutContactMillis(region) <= silenceMillisMax;
  }

  /** The regions without recent heartbeats. They may have units of which this region does not know. */
  silentRegions(): readonly string[] {
    const { allRegions, identity } = this.context;
    return allRegions.filter(
      (region) =>
        region !== identity.region && this.parts.peerTracker.silentMillis(region) > silenceMillisMax,
    );
  }

  /** Requests more escrow if a command has left this region with little. Call it after the commit. */
  prefetch(shard: number, { entity, operations }: Command): void {
    const state = this.parts.cache.get(entityKey(entity))?.state;
    const type = this.context.userTypes.get(entity.type);
    for (const fieldKey of escrowFields(type)) {
      const spending = operations.filter(
        (one) => isAmong([fieldKey], type, one.field) && sideOf(one) === 'spend',
      );
      const wanted: WantedEscrow = { entity, shard, fieldKey, side: 'spend' };
      if (spending.length === 0 || !state || !this.isLow(this.supplyIn(state, wanted))) continue;
      // A `transfer` places units in another region on purpose, unlike a `grant`, which answers a request.
      // Leave them there for a while.
      if (spending.some(({ op }) => op === 'transfer'))
        this.pauseShareRequests(entity, this.context.timing.escrowPlacedMillis);
      else void this.requestShare(wanted);
    }
  }

  /**
   * Pauses the requests for a share if a command gives units away, because they would take those units back.
   * Call it before the command is decided.
   */
  pauseShares({ entity, operations }: Command): void {
    if (this.fieldsOf(entity).length === 0) return;
    if (operations.some(({ op, need }) => op === 'transfer' || (op === 'grant' && need !== 0)))
      this.pauseShareRequests(entity, grantedPauseMillis);
  }

  private pauseShareRequests(entity: EntityRef, millis: number): void {
    const key = entityKey(entity);
    this.sharePauses.delete(key);
    this.sharePauses.set(key, this.context.clock.monotonicMillis() + millis);
    const [oldest] = this.sharePauses.keys();
    if (this.sharePauses.size > sharePausesMax && oldest !== undefined) this.sharePauses.delete(oldest);
  }

  /**
   * Requests a share of each counter of which this region has too few units, so that it can sell during a
   * network partition.
   */
  get shareRequestTask(): EscrowTask {
    const { clock, limits } = this.context;
    return {
      concurrency: limits.escrowSharesMax,
      dueInMillis: (counters) => {
        if (this.missingShares(counters).length === 0) return undefined;
        const pauseEndMillis = this.sharePauses.get(entityKey(counters.entity)) ?? -Infinity;
        return Math.max(0, pauseEndMillis - clock.monotonicMillis());
      },
      attempt: async (counters) => {
        for (const wanted of this.missingShares(counters)) await this.requestShare(wanted);
      },
    };
  }

  /**
   * The counters that are low here. Fields that this release does not declare need no share, because no
   * client can spend from them.
   *
   * Regions share only the units in advance (the side `spend`), and not the room below the `max` of a
   * counter.
   */
  private missingShares({ entity, shard, type, state }: CounterEntity): readonly WantedEscrow[] {
    if (!state.exists) return [];
    return escrowFields(type)
      .filter((fieldKey) => declaredName(type, fieldKey) !== undefined)
      .map((fieldKey): WantedEscrow => ({ entity, shard, fieldKey, side: 'spend' }))
      .filter((wanted) => this.isLow(this.supplyIn(state, wanted)));
  }

  private isLow(supply: EscrowSupply): boolean {
    const fairShare = this.fairShare(supply);
    const isBelow = supply.own < Math.max(1, Math.floor(fairShare / prefetchDivisor));
    return fairShare > 0 && isBelow && supply.others.some(({ balance }) => balance > fairShare);
  }

  private async requestShare(wanted: WantedEscrow): Promise<void> {
    const shortage = this.shortageOf(wanted);
    if (!shortage || shortage.nextPrefetchMillis > this.context.clock.monotonicMillis()) return;
    this.startRound(shortage);
    await shortage.round;
  }

  private fieldsOf({ type }: EntityRef): readonly FieldKey[] {
    return escrowFields(this.context.userTypes.get(type));
  }

  private fairShare({ total }: EscrowSupply): number {
    return Math.floor(total / this.context.allRegions.length);
  }

  /**
   * Rejects a grant of escrow that commands of this region wait for. If commands wait in both regions, the
   * region whose name sorts first gets the escrow, so that it is not transferred back and forth. A database
   * that was removed or replaced gets none: no other region would store its sales.
   *
   * @throws OperatingError insufficient_escrow
   */
  checkGrant(shard: number, { entity, operations }: Command): void {
    if (this.fieldsOf(entity).length === 0) return;
    for (const { field, op, to, of, need } of operations) {
      if (op !== 'grant') continue;
      const actors = this.parts.ownedShards.stateOf(shard)?.actors;
      if (actors && isReplaced(actors, String(to)))
        throw new OperatingError('insufficient_escrow', 'the requesting database was removed or replaced');
      if (need !== 0 && regionOf(String(to)) < this.context.identity.region) continue;
      const side = of === 'increment' ? 'increment' : 'spend';
      const shortage = this.shortages.get(wantedKey({ entity, shard, fieldKey: field as FieldKey, side }));
      if (shortage !== undefined && shortage.needs.size > 0)
        throw new OperatingError('insufficient_escrow', 'commands of this region need the escrow themselves');
    }
  }

  /**
   * Transfers escrow to a region that requests it. The mutation id of the request names the transfer: the
   * same request again moves nothing twice.
   *
   * @throws OperatingError if the outcome is unknown; a rejection is in the response
   */
  async grant({
    entity,
    fieldKey,
    side,
    to,
    need,
    want,
    mutationId,
  }: RequestOf<'escrow'>): Promise<TransferResult> {
    const command: Command = {
      entity,
      kind: 'update',
      mutationId,
      operations: [{ field: fieldKey, op: 'grant', to, of: side, need, want }],
    };
    try {
      const { dot } = await this.parts.ownCommands.submit(command, grantMillisMax);
      return { kind: 'granted', dot };
    } catch (error) {
      const isFinal = error instanceof OperatingError && !error.retryable;
      if (!isFinal) throw error;
      return { kind: 'rejected', reason: error.code };
    }
  }

  /**
   * Transfers all usable escrow of an entity to another region. Only the owner of the shard knows which
   * transfers are stable.
   *
   * @returns false if none is usable
   * @throws OperatingError
   */
  async drain(shard: number, entity: EntityRef, to: string): Promise<boolean> {
    const { identity, userTypes } = this.context;
    const state = await this.parts.entities.stateOf(entity);
    const isStable = (dot: Dot): boolean => includes(this.parts.stableVector(shard), dot);
    const operations: FieldOperation[] = [];
    for (const field of boundedFields(userTypes.get(entity.type))) {
      const policy = boundedPolicyOf(field);
      const escrow = (state.fields.get(field) ?? policy.initial()) as Escrow;
      for (const side of sides) {
        const by = usableBalanceOf(escrow, policy.initialEscrow, { region: identity.region, side, isStable });
        // Without a maximum, increments need no escrow.
        const isUnlimited = side === 'increment' && policy.bounds.max === undefined;
        if (by > 0 && !isUnlimited) operations.push({ field, op: 'transfer', to, by, of: side });
      }
    }
    if (operations.length === 0) return false;
    await this.parts.ownCommands.submit({ entity, kind: 'update', operations }, ownCommandMillisMax);
    // End the pause that this transfer has started. The `isDrained` flag stops the requests instead, until
    // the operator resumes them.
    this.sharePauses.delete(entityKey(entity));
    return true;
  }

  /**
   * Moves the escrow that a removed region has in an entity to this region, with one event. The batch checks
   * that this region may revoke it.
   *
   * @returns false if the region has none
   * @throws OperatingError
   */
  async revoke(entity: EntityRef, holder: Actor): Promise<boolean> {
    const from = regionOf(holder);
    const { fields } = await this.parts.entities.stateOf(entity);
    const isHeld = (field: FieldKey): boolean => {
      const policy = boundedPolicyOf(field);
      const escrow = (fields.get(field) ?? policy.initial()) as Escrow;
      return sides.some((side) => balanceOf(escrow, policy.initialEscrow, from, side) > 0);
    };
    const operations = this.fieldsOf(entity)
      .filter(isHeld)
      .map((field) => ({ field, op: 'revoke', holder }));
    if (operations.length === 0) return false;
    await this.parts.ownCommands.submit({ entity, kind: 'update', operations }, ownCommandMillisMax);
    this.context.telemetry.count('escrow_revocations_total', { from });
    return true;
  }

  /**
   * Finds or creates the entry of a counter. Returns `undefined` if `shortages` is full, and no entry can be
   * evicted.
   */
  private shortageOf(wanted: WantedEscrow): Shortage | undefined {
    const key = wantedKey(wanted);
    const known = this.shortages.get(key);
    if (known) return known;
    if (this.shortages.size >= this.context.limits.escrowShortagesMax && !this.evictOldest())
      return undefined;
    const shortage: Shortage = {
      wanted,
      needs: new Set(),
      round: undefined,
      unanswered: new Map(),
      results: new Map(),
      nextPrefetchMillis: -Infinity,
    };
    this.shortages.set(key, shortage);
    return shortage;
  }

  /**
   * Evicts the oldest entry that is kept only for its `unanswered` requests. They are sent again only when
   * the counter is short again, which may never happen. At worst, the eviction makes another region transfer
   * escrow twice.
   */
  private evictOldest(): boolean {
    for (const [key, { needs, round }] of this.shortages)
      if (needs.size === 0 && round === undefined) return this.shortages.delete(key);
    return false;
  }

  private removeIfIdle(shortage: Shortage): void {
    const isIdle =
      shortage.needs.size === 0 && shortage.round === undefined && shortage.unanswered.size === 0;
    // This also forgets `nextPrefetchMillis`. So if a request for a share is rejected, the next spend repeats
    // it without the pause of `prefetchPauseMillis`.
    if (isIdle) this.shortages.delete(wantedKey(shortage.wanted));
  }

  private async supplyOf(wanted: WantedEscrow): Promise<EscrowSupply> {
    return this.supplyIn(await this.parts.entities.stateOf(wanted.entity), wanted);
  }

  private supplyIn(state: EntityState, { shard, fieldKey, side }: WantedEscrow): EscrowSupply {
    const policy = boundedPolicyOf(fieldKey);
    const escrow = (state.fields.get(fieldKey) ?? policy.initial()) as Escrow;
    const { region } = this.context.identity;
    const stable = this.parts.stableVector(shard);
    const isStable = (dot: Dot): boolean => includes(stable, dot);
    const supply = supplyFor(policy, escrow, { side, region, isStable });
    const isClosed = ({ region }: HeldEscrow): boolean => !this.context.peers.regions.includes(region);
    return {
      ...supply,
      others: supply.others.filter((held) => !isClosed(held)),
      closed: supply.others.filter(isClosed),
    };
  }

  private startRound(shortage: Shortage): void {
    if (shortage.round !== undefined || this.background.isStopping) return;
    const round = this.requestFromAll(shortage)
      .catch((error: unknown) => {
        if (!isTransient(error)) throw error;
      })
      .finally(() => {
        assert(shortage.round === round, 'a shortage runs one round of requests at a time');
        shortage.round = undefined;
        shortage.nextPrefetchMillis = this.context.clock.monotonicMillis() + prefetchPauseMillis;
        this.removeIfIdle(shortage);
        this.context.progress.notify();
      });
    shortage.round = round;
    this.background.add(round);
  }

  /**
   * Asks one region after another, until this region has enough for all waiting commands. A round that began
   * without commands asks for the fair share.
   */
  private async requestFromAll(shortage: Shortage): Promise<void> {
    const { wanted } = shortage;
    const requested = new Set<string>();
    const isDrained = await this.isDrained.run();
    const isForShare = shortage.needs.size === 0;
    for (;;) {
      const supply = await this.supplyOf(wanted);
      if (this.background.isStopping) return;
      const totalNeed = [...shortage.needs].reduce((sum, { amount }) => sum + amount, 0);
      if (supply.isUnclaimed && totalNeed > 0) return this.claimInitialEscrow(wanted);
      const need = Math.max(0, totalNeed - supply.usable);
      const missingShare = isDrained ? 0 : this.fairShare(supply) - supply.own;
      const notAsked = supply.others.filter(({ region }) => !requested.has(region));
      const next = notAsked.find(({ region }) => this.isInContact(region)) ?? notAsked[0];
      const wantsShare = isForShare && missingShare > 0;
      if (next === undefined || (need === 0 && !wantsShare)) return;
      requested.add(next.region);
      const want =
        need > 0 ? Math.max(need, missingShare) : Math.min(missingShare, this.surplusOf(next, supply));
      if (want > 0) await this.requestFrom(shortage, next.region, { need, want });
    }
  }

  /**
   * The units that another region can spare. Shares come only from what a region has beyond its own share.
   * Otherwise two regions could request the same units in turns.
   */
  private surplusOf({ region, balance, usable }: HeldEscrow, supply: EscrowSupply): number {
    if (!this.isInContact(region)) return 0;
    return Math.min(Math.floor(usable / 2), balance - this.fairShare(supply));
  }

  private async requestFrom(
    shortage: Shortage,
    region: string,
    amounts: { readonly need: number; readonly want: number },
  ): Promise<void> {
    const { identity, random, clock, telemetry } = this.context;
    const { entity, fieldKey, side, shard } = shortage.wanted;
    const request: RequestOf<'escrow'> = shortage.unanswered.get(region) ?? {
      kind: 'escrow',
      entity,
      fieldKey,
      side,
      to: identity.actor,
      ...amounts,
      mutationId: random.mutationId(region, clock.wallMillis()),
    };
    shortage.unanswered.set(region, request);
    try {
      const { result: response } = await this.parts.peerRequests.send(region, request, requestMillisMax);
      shortage.unanswered.delete(region);
      shortage.results.set(region, response.kind);
      telemetry.count('escrow_requests_total', { from: region, result: response.kind });
      if (response.kind === 'rejected') return;
      this.parts.antiEntropy.fetchEvent(shard, response.dot);
      await this.waitUntilStored(shard, response.dot);
    } catch (error) {
      if (!(error instanceof PeerUnavailable)) throw error;
      shortage.results.set(region, noResponse);
      telemetry.count('escrow_requests_total', { from: region, result: 'none' });
    }
  }

  private async waitUntilStored(shard: number, dot: Dot): Promise<void> {
    const { clock, progress } = this.context;
    const { ownedShards } = this.parts;
    const deadlineMillis = clock.monotonicMillis() + arrivalMillisMax;
    for (;;) {
      const state = ownedShards.stateOf(shard);
      const leftMillis = deadlineMillis - clock.monotonicMillis();
      if (
        state === undefined ||
        includes(storedVector(state), dot) ||
        leftMillis <= 0 ||
        this.background.isStopping
      )
        return;
      await progress.next(Math.min(leftMillis, pollMillis));
    }
  }

  /**
   * Claims the units with which a counter starts, and which no region holds yet. They are usable once every
   * region has received the claim.
   */
  private async claimInitialEscrow({ entity, fieldKey }: WantedEscrow): Promise<void> {
    const command: Command = { entity, kind: 'update', operations: [{ field: fieldKey, op: 'claim' }] };
    await this.parts.ownCommands.submit(command, ownCommandMillisMax);
  }
}

function describeResults({ results }: Shortage, { closed }: EscrowSupply): string {
  const responses = [...results].map(([region, result]) => `${region} ${result}`).join(', ');
  const advice = closed.map(
    ({ region, balance }) =>
      ` ${region} still holds ${balance}, but is not in the settings. If it was closed for good, run atoll region remove ${region}, and then atoll escrow revoke --from ${region}.`,
  );
  return (responses === '' ? '' : ` Responses to requests for escrow: ${responses}.`) + advice.join('');
}

/** One side of one bounded counter. */
export interface WantedEscrow {
  readonly entity: EntityRef;
  readonly shard: number;
  readonly fieldKey: FieldKey;
  readonly side: EscrowSide;
}

function wantedKey({ entity, fieldKey, side }: WantedEscrow): string {
  return `${entity.type}/${entity.id} ${fieldKey} ${side}`;
}

interface HeldEscrow {
  readonly region: string;
  readonly balance: number;
  /** The part of the balance that this region knows to be stable. */
  readonly usable: number;
}

/** The escrow of one side of a counter, as the state of this region shows it. */
interface EscrowSupply {
  /** The amount that this region can use now. */
  readonly usable: number;
  /** The balance of this region, including units that it cannot use before their transfer is stable. */
  readonly own: number;
  /** Whether no region has claimed the initial escrow yet. */
  readonly isUnclaimed: boolean;
  /** The sum over all regions. */
  readonly total: number;
  /** Other regions that can give some of their balance, the highest first. */
  readonly others: readonly HeldEscrow[];
  /** Regions with a balance that are not configured any more. Only an operator can move it. */
  readonly closed: readonly HeldEscrow[];
}

function supplyFor(
  policy: BoundedCounterPolicy,
  escrow: Escrow,
  { side, region, isStable }: UsableBalanceQuery,
): Omit<EscrowSupply, 'closed'> {
  const { initialEscrow: start } = policy;
  const usable = usableBalanceOf(escrow, start, { region, side, isStable });
  const balances = balancesByRegion(escrow, start, side);
  const own = Number(balances.get(region) ?? 0);
  return {
    usable,
    own,
    isUnclaimed: escrow.claims.length === 0 && start[side] > 0,
    total: Number(totalOf(escrow, start, side)),
    others: [...balances]
      .filter(([other, balance]) => other !== region && balance > 0)
      .map(([other, balance]) => ({
        region: other,
        balance: Number(balance),
        usable: usableBalanceOf(escrow, start, { region: other, side, isStable }),
      }))
      .sort((a, b) => b.balance - a.balance || (a.region < b.region ? -1 : 1)),
  };
}

/** The amount that the operations of a command take from one side of a field. */
function neededBy(
  operations: readonly FieldOperation[],
  { fieldKey, side }: WantedEscrow,
  type: EntityType | undefined,
): number {
  let need = 0;
  for (const operation of operations) {
    if (isAmong([fieldKey], type, operation.field) && sideOf(operation) === side)
      need += Number(operation.by);
  }
  return need;
}

/** The side that an operation takes escrow from, if any. */
function sideOf({ op, of }: FieldOperation): EscrowSide | undefined {
  if (op === 'spend' || op === 'reserve') return 'spend';
  if (op === 'increment' || op === 'refund') return 'increment';
  if (op === 'transfer') return of === 'increment' ? 'increment' : 'spend';
  return undefined;
}
