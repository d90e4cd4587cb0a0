import { regionOf, type Actor } from '@atoll/core/clocks/dot.js';
import { OperatingError } from '@atoll/core/errors.js';
import { sleep } from '../ports/clock.js';
import type { RequestRouter } from '../protocol/request-router.js';
import { silenceMillisMax, type PeerTracker } from '../replication/peer-tracker.js';
import type { RegionContext } from '../runtime/region-context.js';
import { storedActorsOf } from '../shard/stored-actors.js';
import { removalSubject } from './waits.js';

/** The progress of the removal of another region, as this region sees it (PROTOCOL §9). */
export interface RemovalReport {
  /**
   * `running`: the region sends heartbeats, so it cannot be removed. `not_removed`: at least one shard has
   * not begun the removal. `removing`: all shards have begun it, and some still exchange the region's last
   * events with the other regions. `removed`: it is complete in all shards, so nothing waits for the region
   * any more.
   */
  readonly state: 'running' | 'not_removed' | 'removing' | 'removed';
  /** Whether the request was more than a dry run. */
  readonly isApplied: boolean;
}

export interface RemovalAdminParts {
  readonly peerTracker: Pick<PeerTracker, 'actorOf' | 'isAlive' | 'silentMillis'>;
  readonly router: Pick<RequestRouter, 'sendToOwner'>;
}

const pauseMillis = 500;

/**
 * Implements `atoll region remove`, with which an operator gives up a region that is lost for good. Until
 * then, work that needs all regions waits for it, such as compaction.
 *
 * This class checks that the region sends no heartbeats, and asks the owner of each shard to begin the
 * removal. `Removals` completes it in the background.
 */
export class RemovalAdmin {
  constructor(
    private readonly context: RegionContext,
    private readonly parts: RemovalAdminParts,
  ) {}

  /**
   * Begins the removal in every shard of this region, and reports its state. It does not wait for the
   * completion. The request can be retried. Without `apply` it only reports.
   *
   * @throws OperatingError invalid_request. Only with `apply`: precondition_failed if the region runs;
   *   unavailable if that is not known yet, or some shards have not begun the removal after `waitMillis`
   */
  async remove(
    region: string,
    { apply, waitMillis }: { apply: boolean; waitMillis: number },
  ): Promise<RemovalReport> {
    const { clock, log, origins } = this.context;
    const actors = await this.actorsOf(region);
    // A region that the settings do not name any more can still be removed, so that its escrow can be
    // revoked.
    if (region === log.identity.region || (!origins.includes(region) && actors.length === 0))
      throw new OperatingError('invalid_request', `'${region}' is not another region of this cluster`);
    const { peerTracker } = this.parts;
    if (peerTracker.isAlive(region)) {
      if (!apply) return { state: 'running', isApplied: false };
      throw new OperatingError(
        'precondition_failed',
        `region '${region}' is still running: it sends heartbeats. Stop all of its processes first`,
      );
    }
    // The region is neither alive nor silent for long enough. That happens only just after the start of this
    // process.
    if (apply && peerTracker.silentMillis(region) < silenceMillisMax)
      throw new OperatingError(
        'unavailable',
        `this process has just started, and does not know yet whether region '${region}' runs; try again`,
      );
    const deadlineMillis = clock.monotonicMillis() + waitMillis;
    const shardsLeft = new Set(apply ? Array.from({ length: log.identity.shards }, (_, shard) => shard) : []);
    while (shardsLeft.size > 0) {
      for (const shard of shardsLeft) {
        const response = await this.parts.router.sendToOwner({
          kind: 'remove',
          shard,
          region,
          actors,
        });
        // Joins and removals share one response, the report of a shard. Here `isAccepted` means that the
        // removal has begun. It is false while the shard still reads the region's last events from Kafka.
        if (response.kind === 'joined' && response.isAccepted) shardsLeft.delete(shard);
      }
      if (shardsLeft.size === 0) break;
      if (clock.monotonicMillis() > deadlineMillis) throw this.unfinished(region, shardsLeft.size);
      await sleep(clock, pauseMillis);
    }
    const removals = (await log.ownership.owners()).map(({ actors }) => actors.removed.get(region));
    if (removals.includes(undefined)) return { state: 'not_removed', isApplied: apply };
    const isComplete = removals.every((removal) => removal?.isComplete === true);
    return { state: isComplete ? 'removed' : 'removing', isApplied: apply };
  }

  private unfinished(region: string, shards: number): OperatingError {
    const wait = this.context.telemetry.problems().find(({ subject }) => subject === removalSubject(region));
    const advice = wait ? `${wait.problem}; ${wait.remedy}` : 'atoll status shows what they are waiting for';
    return new OperatingError(
      'unavailable',
      `${shards} shards have not removed the region yet: ${advice}. Try again`,
    );
  }

  /**
   * The names (actors) of all databases of a region that this region knows from storage or from heartbeats.
   */
  private async actorsOf(region: string): Promise<readonly Actor[]> {
    const stored = await storedActorsOf(this.context.log, region);
    // The actor is `unknown` without a heartbeat. The filter below drops that placeholder.
    const last = this.parts.peerTracker.actorOf(region) ?? 'unknown';
    return [...new Set([...stored, last])].filter((actor) => regionOf(actor) === region);
  }
}
