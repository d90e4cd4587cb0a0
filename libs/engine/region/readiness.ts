/**
 * Decides whether a load balancer should send requests to this process.
 *
 * Any process accepts requests for any shard, and forwards them to the process that holds the shard's lease
 * (its owner). So readiness depends on all shards of the region. But shards are briefly without an owner at
 * each deploy or crash. If that made a process unready, the load balancer would take out all processes at
 * once, although commands only have to wait for the new owner.
 *
 * So it is harder to become ready than to stay ready:
 *
 *                  each shard has a lease that was renewed since this process
 *                  started, and the database is checked for lost commits
 *     not ready ──────────────────────────────────────────────────────────────► ready
 *               ◄──────────────────────────────────────────────────────────────
 *                  a shard has had no owner for two lease periods
 *
 * The strict rule also applies after an outage of Postgres. Clients that returned sooner would only wait.
 *
 * Invariants:
 *
 * - `wasReady` is the result of the last completed health check, and selects the rule for the next one.
 * - In both states, the check fails if the region does not serve, the database fails, or the wall clock is
 *   wrong.
 */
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

/**
 * The number of lease periods for which a shard may have no owner. One is too few: the other processes can
 * leave shards free for a process that has died, and take them only one period later.
 */
const vacantLeasesMax = 2;

/** The readiness check of one process. */
export class Readiness {
  /**
   * Reads the owners of all shards. Anyone can send health checks without a token, so concurrent checks share
   * one query.
   */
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

  /**
   * Runs a health check. Returns the reason why the process cannot serve clients, or `undefined` if it is
   * ready.
   */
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
      const checkedAtMillis = this.context.clock.monotonicMillis();
      const owners = await this.ownersQuery.run();
      const unserved = owners.filter((owner) => !this.isServed(owner, checkedAtMillis)).length;
      if (unserved > 0)
        return new OperatingError(
          'unavailable',
          `${unserved} of ${owners.length} shards of this region have no owner`,
        );
      if (!this.wasReady && !this.parts.owners.isServerChecked)
        return new OperatingError(
          'unavailable',
          'this region is checking its database after Postgres started',
        );
      return undefined;
    } catch (error) {
      if (!isStorageError(error)) throw error;
      return new OperatingError(
        'unavailable',
        `the database of this region does not respond: ${error.message}`,
      );
    }
  }

  /** Whether a shard counts as having an owner at the time `checkedAtMillis`. */
  private isServed({ shard, leaseRemainingMillis }: ShardOwner, checkedAtMillis: number): boolean {
    const { leaseMillis } = this.context.timing;
    if (leaseRemainingMillis <= 0)
      return (
        this.wasReady &&
        !this.parts.owners.isVacantSince(shard, checkedAtMillis - vacantLeasesMax * leaseMillis)
      );
    const renewedMillis = checkedAtMillis - (leaseMillis - leaseRemainingMillis);
    // A lease from before the start may be that of a killed process, such as the one that this process
    // replaces.
    return this.wasReady || renewedMillis >= this.startedMillis;
  }
}
