import {
  formatDot,
  parseDot,
  regionOf,
  sameDot,
  sameRegion,
  type Actor,
  type Dot,
} from '@atoll/core/clocks/dot.js';
import { includes, union, type VersionVector } from '@atoll/core/clocks/version-vector.js';
import type { Escrow } from '@atoll/core/crdt/escrow/escrow.js';
import { majorityOf } from '@atoll/core/sessions/acks.js';
import { OperatingError } from '@atoll/core/errors.js';
import { entityKey, type EntityRef, type FieldKey } from '@atoll/core/events/event.js';
import { isAgreed } from '@atoll/core/crdt/escrow/counter-decide.js';
import type { PendingRevocation } from '@atoll/core/crdt/escrow/revocation.js';
import type { EntityState } from '@atoll/core/entity/entity-state.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import type { CommittedEntities } from '../shard/committed-entities.js';
import type { WorkQueue } from '../executor/work-queue.js';
import { isTransient } from '../runtime/errors.js';
import type { Response, Request } from '../protocol/messages.js';
import type { PeerRequests } from '../protocol/peer-requests.js';
import {
  boundedPolicyOf,
  escrowFields,
  escrowLeaseMillis,
  pendingRevocations,
} from '../shard/escrow-fields.js';
import { storedVector } from '../shard/shard-state.js';
import type { OwnCommands } from '../runtime/own-commands.js';
import type { AntiEntropy } from '../anti-entropy/anti-entropy.js';
import type { WriteOutcome } from '../ports/commands.js';
import type { PeerTracker } from '../replication/peer-tracker.js';
import type { RegionContext } from '../runtime/region-context.js';
import type { BookkeepingTask, CounterEntity } from './bookkeeping.js';

export interface EscrowRevocationParts {
  readonly requests: PeerRequests;
  readonly workQueue: WorkQueue;
  readonly peerTracker: Pick<PeerTracker, 'silentMillis'>;
  readonly entities: Pick<CommittedEntities, 'stateOf'>;
  readonly antiEntropy: Pick<AntiEntropy, 'fetchEvent'>;
  readonly ownCommands: Pick<OwnCommands, 'submit'>;
}

/** The escrow of one region, in all counters of one entity. */
export interface RevocationTarget {
  readonly entity: EntityRef;
  readonly shard: number;
  /** A database of the region that loses its escrow. */
  readonly holder: Actor;
  /** True if an operator has removed the holder's region. False if the holder's lease has lapsed. */
  readonly isHolderLost: boolean;
}

/** Waiting two leases by the own clock covers a holder whose clock runs slower. */
const leasesWaited = 2;
const pollMillis = 50;
const ownCommandMillisMax = 2_000;
const requestMillisMax = 2_500;
/** Time for the other regions to vote, and for their events to arrive. */
const arrivalMillisMax = 3_000;

/** The revocation cannot be completed now. */
class RevocationFailed extends Error {
  override readonly name = 'RevocationFailed';
}

/**
 * Moves the escrow of a silent or lost region to this region, the successor (PROTOCOL §8, ADR 0012). The rules are in
 * `libs/core/crdt/escrow/revocation.ts`; this class runs their steps in the process that owns the shard, and answers
 * the other regions.
 */
export class EscrowRevocation {
  /** Withdraws the proposals that a crash or a failed withdrawal has left. They would block sales, or other revocations. */
  readonly withdrawals: BookkeepingTask = {
    concurrency: 32,
    dueInMillis: (counters) => (this.ownProposals(counters).length > 0 ? 0 : undefined),
    attempt: async (counters) => {
      for (const { holder, proposal } of this.ownProposals(counters))
        if (!this.running.has(revocationKey(counters.entity, holder)))
          await this.withdraw(counters, proposal);
    },
  };
  private readonly running = new Map<string, Promise<boolean>>();
  private stopping = false;

  constructor(
    private readonly context: RegionContext,
    private readonly parts: EscrowRevocationParts,
  ) {}

  async stop(): Promise<void> {
    this.stopping = true;
    this.context.progress.notify();
    await Promise.all(this.running.values());
  }

  /** Whether a region has been silent for so long that its escrow for counters of the type may be revoked. */
  hasLapsed(type: string, region: string): boolean {
    const leaseMillis = escrowLeaseMillis(this.context.userTypes.get(type));
    return (
      leaseMillis !== undefined && this.parts.peerTracker.silentMillis(region) >= leasesWaited * leaseMillis
    );
  }

  /** Revokes the escrow, or waits for the revocation that is running. @returns whether it was revoked */
  revoke(target: RevocationTarget): Promise<boolean> {
    const region = regionOf(target.holder);
    const key = revocationKey(target.entity, target.holder);
    const known = this.running.get(key);
    if (known || this.stopping) return known ?? Promise.resolve(false);
    const accepted = this.parts.workQueue.stateOf(target.shard)?.actors.replacementRecords.get(region);
    const run = this.run({ ...target, holder: accepted?.actor ?? target.holder }).finally(() => {
      this.running.delete(key);
      this.context.progress.notify();
    });
    this.running.set(key, run);
    return run;
  }

  private async run(target: RevocationTarget): Promise<boolean> {
    const { userTypes: types, telemetry } = this.context;
    const type = types.get(target.entity.type);
    if (!type) return false;
    const { holder, isHolderLost } = target;
    const details = { entity: entityKey(target.entity), holder, isHolderLost };
    let proposal: Dot | undefined;
    try {
      proposal = await this.propose(type, target);
      await this.collectVotes(type, target, proposal);
      if (!isHolderLost) {
        await this.waitForLeaseEnd(type, holder);
        await this.applyStoredEvents(target);
      }
      await this.submit(target.entity, { op: 'revoke', proposal: formatDot(proposal, target.shard) });
      telemetry.count('escrow_revocations_total', { from: regionOf(holder) });
      telemetry.log('warn', 'escrow revoked', details);
      return true;
    } catch (error) {
      if (!isExpected(error)) throw error;
      telemetry.log('info', 'escrow not revoked', { ...details, reason: error.message });
      if (proposal) await this.withdraw(target, proposal);
      return false;
    }
  }

  /** Continues a proposal that a former owner of the shard began, or creates one. */
  private async propose(type: EntityType, { entity, holder, isHolderLost }: RevocationTarget): Promise<Dot> {
    const { actor } = this.context.identity;
    const known = pendingRevocations(type, await this.stateOf(entity)).find(
      (one) =>
        one.holder === holder && sameRegion(one.proposal.actor, actor) && one.isHolderLost === isHolderLost,
    );
    if (known) return known.proposal;
    const { dot } = await this.submit(entity, { op: 'propose', holder, isHolderLost });
    return dot;
  }

  /** Asks the other regions to vote, and waits until enough votes are applied here. @throws RevocationFailed */
  private async collectVotes(type: EntityType, target: RevocationTarget, proposal: Dot): Promise<void> {
    const { allRegions, identity } = this.context;
    const { requests, antiEntropy } = this.parts;
    const { entity, shard, holder, isHolderLost } = target;
    const details = { shard, ...entity, holder, isHolderLost, proposal: formatDot(proposal, shard) };
    const request = { kind: 'vote', ...details } as const;
    const others = allRegions.filter((region) => region !== identity.region && region !== regionOf(holder));
    const sent = others.map((region) =>
      this.ignoreFailure(async () => {
        const vote = await requests.one(region, request, { kind: 'event', millisMax: requestMillisMax });
        antiEntropy.fetchEvent(shard, { actor: vote.actor, seq: vote.seq });
      }),
    );
    let revocation: PendingRevocation | undefined;
    const refresh = async (): Promise<void> => {
      const pending = pendingRevocations(type, await this.stateOf(entity));
      revocation = pending.find((one) => sameDot(one.proposal, proposal));
    };
    await refresh();
    const isDone = (): boolean =>
      revocation !== undefined && isAgreed(revocation, allRegions, escrowLeaseMillis(type));
    await this.waitUntil(isDone, { millisMax: arrivalMillisMax, refresh });
    await Promise.all(sent);
  }

  /** After the votes no region renews the holder's lease. @throws RevocationFailed if the holder is back */
  private async waitForLeaseEnd(type: EntityType, holder: Actor): Promise<void> {
    const { clock } = this.context;
    const endMillis = clock.monotonicMillis() + leasesWaited * (escrowLeaseMillis(type) ?? Infinity);
    await this.waitUntil(() => clock.monotonicMillis() >= endMillis, {
      mayContinue: () => this.hasLapsed(type.name, regionOf(holder)),
    });
  }

  /**
   * Applies all events of the holder's region that may have been acknowledged, also those of its earlier databases.
   *
   * @throws RevocationFailed
   */
  private async applyStoredEvents({ shard, holder }: RevocationTarget): Promise<void> {
    const { workQueue, antiEntropy } = this.parts;
    const stored = await this.storedByMajority(shard, regionOf(holder));
    const heads = [...stored].filter(([actor]) => sameRegion(actor, holder));
    for (const [actor, seq] of heads) antiEntropy.fetchEvent(shard, { actor, seq });
    const isApplied = (): boolean =>
      heads.every(([actor, seq]) => (workQueue.stateOf(shard)?.cursors.get(actor)?.applied ?? 0) >= seq);
    await this.waitUntil(isApplied, { millisMax: arrivalMillisMax });
  }

  /** The events that any region of a majority stores. @throws RevocationFailed if too few respond */
  private async storedByMajority(shard: number, without: string): Promise<VersionVector> {
    const { peers, allRegions } = this.context;
    const responses: VersionVector[] = [];
    const others = peers.regions.filter((region) => region !== without);
    await Promise.all(
      others.map((region) =>
        this.ignoreFailure(async () => {
          responses.push((await peers.cursors(region, shard, requestMillisMax)).stored);
        }),
      ),
    );
    const needed = majorityOf(allRegions.length) - 1;
    if (responses.length < needed)
      throw new RevocationFailed(`${responses.length} other regions responded, ${needed} are needed`);
    const state = this.parts.workQueue.stateOf(shard);
    if (state === undefined) throw new RevocationFailed('another process owns the shard now');
    return responses.reduce(union, storedVector(state));
  }

  /** Votes for the proposal of another region. @throws OperatingError if this region does not agree */
  async handleVote(request: Extract<Request, { readonly kind: 'vote' }>): Promise<Response> {
    const { type, id, shard, holder, isHolderLost } = request;
    const entity = { type, id };
    const proposal = parseDot(request.proposal)?.dot;
    if (proposal === undefined)
      throw new OperatingError('invalid_request', 'a vote needs the dot of a proposal');
    if (!isHolderLost && !this.hasLapsed(type, regionOf(holder)))
      throw new OperatingError('precondition_failed', `this region is in contact with ${regionOf(holder)}`);
    this.parts.antiEntropy.fetchEvent(shard, proposal);
    await this.yieldTo(regionOf(proposal.actor), entity, shard);
    let hasArrived = false;
    const refresh = async (): Promise<void> =>
      void (hasArrived = includes((await this.stateOf(entity)).seen, proposal));
    await refresh();
    await this.ignoreFailure(() =>
      this.waitUntil(() => hasArrived, { millisMax: ownCommandMillisMax, refresh }),
    );
    if (!hasArrived) throw new OperatingError('not_yet_stable', 'the proposal has not arrived here');
    const { dot } = await this.submit(entity, { op: 'vote', proposal: request.proposal });
    return { kind: 'event', actor: dot.actor, seq: dot.seq };
  }

  /**
   * Of two successors the one with the lower region name continues, because otherwise neither would find a majority.
   */
  private async yieldTo(region: string, entity: EntityRef, shard: number): Promise<void> {
    const { userTypes: types, identity, allRegions } = this.context;
    const type = types.get(entity.type);
    if (!type || identity.region < region) return;
    for (const one of pendingRevocations(type, await this.stateOf(entity))) {
      if (
        !sameRegion(one.proposal.actor, identity.actor) ||
        isAgreed(one, allRegions, escrowLeaseMillis(type))
      )
        continue;
      await this.submit(entity, { op: 'withdraw', proposal: formatDot(one.proposal, shard) });
    }
  }

  /** Withdraws a proposal of this region, because its holder is back. @throws OperatingError */
  async handleWithdraw(request: Extract<Request, { readonly kind: 'withdraw' }>): Promise<Response> {
    const { type, id, proposal } = request;
    const { dot } = await this.submit({ type, id }, { op: 'withdraw', proposal });
    return { kind: 'event', actor: dot.actor, seq: dot.seq };
  }

  /** As the holder: asks the successors to withdraw their proposals. */
  async objectToRevocations(shard: number, entity: EntityRef): Promise<void> {
    const { userTypes: types, identity } = this.context;
    const { requests, antiEntropy } = this.parts;
    const type = types.get(entity.type);
    if (!type) return;
    for (const { holder, proposal, isHolderLost } of pendingRevocations(type, await this.stateOf(entity))) {
      // A region that has another database now is back.
      if (!sameRegion(holder, identity.actor) || (isHolderLost && holder === identity.actor)) continue;
      const request = { kind: 'withdraw', shard, ...entity, proposal: formatDot(proposal, shard) } as const;
      const expected = { kind: 'event', millisMax: requestMillisMax } as const;
      await this.ignoreFailure(async () => {
        const { actor, seq } = await requests.one(regionOf(proposal.actor), request, expected);
        antiEntropy.fetchEvent(shard, { actor, seq });
      });
    }
  }

  private ownProposals({ type, state }: CounterEntity): readonly PendingRevocation[] {
    const { actor } = this.context.identity;
    return pendingRevocations(type, state).filter(({ proposal }) => sameRegion(proposal.actor, actor));
  }

  private withdraw(
    { entity, shard }: Pick<RevocationTarget, 'entity' | 'shard'>,
    proposal: Dot,
  ): Promise<void> {
    return this.ignoreFailure(() =>
      this.submit(entity, { op: 'withdraw', proposal: formatDot(proposal, shard) }),
    );
  }

  /** @throws RevocationFailed at the time limit, or if `mayContinue` is false */
  private async waitUntil(
    isDone: () => boolean,
    {
      millisMax = Infinity,
      mayContinue = () => true,
      refresh = () => Promise.resolve(),
    }: {
      readonly millisMax?: number;
      readonly mayContinue?: () => boolean;
      readonly refresh?: () => Promise<void>;
    },
  ): Promise<void> {
    const { clock, progress } = this.context;
    const deadlineMillis = clock.monotonicMillis() + millisMax;
    while (!isDone()) {
      if (this.stopping || clock.monotonicMillis() >= deadlineMillis)
        throw new RevocationFailed('the other regions took too long');
      if (!mayContinue()) throw new RevocationFailed('the holder is back');
      await progress.next(pollMillis);
      await refresh();
    }
  }

  /**
   * Writes one event with a step of a revocation, on each of its counters. Releases can know different counters, so only the proposal
   * chooses them: all after a removal, and otherwise those with the lease that has lapsed.
   *
   * @throws OperatingError
   */
  private async submit(
    entity: EntityRef,
    operation: { readonly op: string; readonly [argument: string]: string | boolean },
  ): Promise<WriteOutcome> {
    const type = this.context.userTypes.get(entity.type);
    const proposed = await this.proposedFields(entity, operation.proposal);
    const proposable = escrowFields(type).filter(
      (key) =>
        operation.isHolderLost !== false || boundedPolicyOf(key).leaseMillis === escrowLeaseMillis(type),
    );
    const operations = (proposed.length > 0 ? proposed : proposable).map((field) => ({
      ...operation,
      field,
    }));
    return this.parts.ownCommands.submit({ entity, kind: 'update', operations }, ownCommandMillisMax);
  }

  /** The counters on which a proposal is pending. */
  private async proposedFields(entity: EntityRef, proposal: unknown): Promise<readonly FieldKey[]> {
    const dot = typeof proposal === 'string' ? parseDot(proposal)?.dot : undefined;
    if (!dot) return [];
    const { fields } = await this.stateOf(entity);
    return escrowFields(this.context.userTypes.get(entity.type)).filter((key) =>
      (fields.get(key) as Escrow | undefined)?.revocations.pending.some((one) => sameDot(one.proposal, dot)),
    );
  }

  private async ignoreFailure(work: () => Promise<unknown>): Promise<void> {
    try {
      await work();
    } catch (error) {
      if (!isExpected(error)) throw error;
    }
  }

  private stateOf(entity: EntityRef): Promise<EntityState> {
    return this.parts.entities.stateOf(entity);
  }
}

function revocationKey(entity: EntityRef, holder: Actor): string {
  return `${entityKey(entity)} ${regionOf(holder)}`;
}

function isExpected(error: unknown): error is Error {
  return error instanceof RevocationFailed || isTransient(error);
}
