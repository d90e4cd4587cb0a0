import { regionOf, type Dot } from '@atoll/core/clocks/dot.js';
import { includes } from '@atoll/core/clocks/version-vector.js';
import { majorityOf } from '@atoll/core/sessions/acks.js';
import { OperatingError } from '@atoll/core/errors.js';
import type { AckTracker } from '../replication/acks.js';
import type { CommittedEntities } from '../shard/committed-entities.js';
import {
  boundedPolicyOf,
  escrowFields,
  escrowRevoked,
  isAmong,
  isDiscarded,
  revocationVoters,
} from '../shard/escrow-fields.js';
import type { EscrowKnowledge } from '../anti-entropy/escrow-knowledge.js';
import type { Command } from '../ports/commands.js';
import type { RegionContext } from '../runtime/region-context.js';

export interface LeasedWritesParts {
  readonly ackTracker: AckTracker;
  readonly escrowKnowledge: EscrowKnowledge;
  readonly entities: Pick<CommittedEntities, 'stateOf'>;
}

const pollMillis = 50;

/**
 * Acknowledges a change that uses leased escrow only when no revocation can discard it any more: a majority of the
 * regions stores it, and the lease of this region is still valid after that. A successor first waits until the lease is
 * over, and then applies what a majority stores (ADR 0012).
 */
export class LeasedWrites {
  constructor(
    private readonly context: RegionContext,
    private readonly parts: LeasedWritesParts,
  ) {}

  /** Whether the command uses leased escrow. */
  usesLease(command: Command): boolean {
    return this.leaseMillisOf(command) !== undefined;
  }

  /** A counter that the release does not declare can have another lease than the declared ones. */
  private leaseMillisOf({ entity, operations }: Command): number | undefined {
    const type = this.context.userTypes.get(entity.type);
    for (const fieldKey of escrowFields(type)) {
      const { leaseMillis } = boundedPolicyOf(fieldKey);
      if (leaseMillis === undefined) continue;
      if (operations.some(({ field, op }) => isAmong([fieldKey], type, field) && !withoutEscrow.has(op)))
        return leaseMillis;
    }
    return undefined;
  }

  /**
   * Whether the command changes other fields too. That is not allowed, because a revocation discards the whole event.
   */
  mixesFields(command: Command): boolean {
    const type = this.context.userTypes.get(command.entity.type);
    return (
      this.usesLease(command) &&
      command.operations.some(({ field }) => !isAmong(escrowFields(type), type, field))
    );
  }

  /**
   * Waits until the change cannot be discarded any more.
   *
   * @throws OperatingError escrow_revoked if it was discarded, escrow_lapsed if that is not known at the deadline
   */
  async confirm(
    shard: number,
    command: Command,
    { dot, replayed }: { readonly dot: Dot; readonly replayed: boolean },
    deadlineMillis: number,
  ): Promise<void> {
    const { clock, progress, userTypes: types, allRegions, identity } = this.context;
    const { ackTracker, escrowKnowledge, entities } = this.parts;
    const { entity } = command;
    const type = types.get(entity.type);
    const leaseMillis = this.leaseMillisOf(command);
    if (type === undefined || leaseMillis === undefined) return;
    const needed = majorityOf(allRegions.length) - 1;
    const event = { shard, dot, replayed };
    const { confirmed } = await ackTracker.wait(event, { needed, deadlineMillis });
    if (confirmed.length < needed) throw mayBeDiscarded('no majority of the regions has acknowledged it');
    for (;;) {
      // In this order, so that the contacts are not newer than the state that they are compared with.
      const freshSince = escrowKnowledge.freshSince(shard);
      const state = await entities.stateOf(entity);
      if (isDiscarded(type, state, dot)) throw escrowRevoked();
      // A region that has voted for a revocation does not renew the lease. A retry can find the event of another region:
      // then the votes against that region count, also the vote of this region.
      const voters = revocationVoters(type, state, dot.actor);
      const mayRenew = includes(state.seen, dot) && !voters.includes(identity.region);
      const now = clock.monotonicMillis();
      if (mayRenew && now < escrowKnowledge.leaseUntil(freshSince, leaseMillis, voters)) return;
      if (now >= deadlineMillis) throw mayBeDiscarded(`the escrow lease of ${regionOf(dot.actor)} is over`);
      await progress.next(Math.min(deadlineMillis - now, pollMillis));
    }
  }
}

/** Operations that use no escrow. */
const withoutEscrow: ReadonlySet<string> = new Set(['propose', 'vote', 'withdraw']);

function mayBeDiscarded(reason: string): OperatingError {
  return new OperatingError(
    'escrow_lapsed',
    `the change is stored, but may still be discarded, because ${reason}; retry with the same mutation id`,
  );
}
