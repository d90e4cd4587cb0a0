import { OperatingError } from '@atoll/core/errors.js';
import type { ClockGuard } from '../executor/clock-guard.js';
import type { CommitHealth } from '../executor/commit-health.js';
import type { ShardOwners } from '../executor/shard-owners.js';
import type { RegionLifecycle } from '../lifecycle/region-lifecycle.js';
import type { ShardOwner } from '../ports/stores/ownership-store.js';
import { isStorageError } from '../runtime/errors.js';
import type { RegionContext } from '../runtime/region-context.js';
import { SingleFlight } from '../runtime/single-flight.js';

export interface ReadinessParts {
  readonly lifecycle: Pick<RegionLifecycle, 'rejection'>;
  readonly commitHealth: Pick<CommitHealth, 'problem'>;
  readonly clockGuard: Pick<ClockGuard, 'reading'>;
  readonly owners: Pick<ShardOwners, 'isVacantSince' | 'isServerChecked'>;
}

/** A share that was left free for a process is taken by the others one lease after that process has died. */
const vacantLeasesMax = 2;

/**
 * Whether a load balancer should send requests to this process.
 *
 * A shard that changes its owner is no reason against that: its commands wait for the new owner, and a load balancer would take out all
 * processes at once. A process that is not ready needs an owner for each shard and a checked database, also after an outage of
 * Postgres. Clients that returned sooner would wait for both.
 */
export class Readiness {
  /** Health checks need no token, so any number of them may cause only one query at a time. */
  private readonly ownersQuery = new SingleFlight(() => this.context.log.ownership.owners());
  private readonly startedMillis: number;
  /** The result of the last health check. */
  private wasReady = false;

  constructor(
    private readonly context: RegionContext,
    private readonly parts: ReadinessParts,
  ) {
    this.startedMillis = context.clock.monotonicMillis();
  }

  /** Why the process cannot serve clients: the region is in another state than `serving`, the database stores nothing, the clock is wrong, or a shard has no owner. */
  async whyNotReady(): Promise<OperatingError | undefined> {
    const problem = await this.findProblem();
    this.wasReady = problem === undefined;
    return problem;
  }

  private async findProblem(): Promise<OperatingError | undefined> {
    const { clockGuard, commitHealth, lifecycle } = this.parts;
    const problem = lifecycle.rejection ?? commitHealth.problem;
    if (problem) return problem;
    if (!clockGuard.reading().isTrusted)
      return new OperatingError(
        'clock_out_of_bounds',
        'the wall clock of this process is wrong, so it accepts no writes',
      );
    try {
      const askedMillis = this.context.clock.monotonicMillis();
      const owners = await this.ownersQuery.run();
      const without = owners.filter((owner) => !this.isServed(owner, askedMillis)).length;
      if (without > 0)
        return new OperatingError(
          'unavailable',
          `${without} of ${owners.length} shards of this region have no owner`,
        );
      if (!this.wasReady && !this.parts.owners.isServerChecked)
        return new OperatingError('unavailable', 'this region checks its database after a start of Postgres');
      return undefined;
    } catch (error) {
      if (!isStorageError(error)) throw error;
      return new OperatingError(
        'unavailable',
        `the database of this region does not respond: ${error.message}`,
      );
    }
  }

  private isServed({ shard, leaseRemainingMillis }: ShardOwner, askedMillis: number): boolean {
    const { leaseMillis } = this.context.timing;
    if (leaseRemainingMillis <= 0)
      return (
        this.wasReady && !this.parts.owners.isVacantSince(shard, askedMillis - vacantLeasesMax * leaseMillis)
      );
    // A lease from before the start may be that of a killed process, such as the one that this process replaces.
    return this.wasReady || askedMillis - (leaseMillis - leaseRemainingMillis) >= this.startedMillis;
  }
}
