import type { Clock } from '../base/clock.js';
import { AtollError } from '../base/errors.js';
import type { RegionClient } from '../region/region-client.js';

/** The longest wait of one request. A region has caught up if a round ends within this time. */
const waitMillis = 1_000;
/** On a slow link, no round is that fast. This many rounds leave only the usual replication lag. */
const roundsMax = 3;
/** A proxy can reject all barriers. After this many rejections, the client stops comparing the regions. */
const rejectionsMax = 30;

/**
 * Finds out when a region that was down has caught up with the region in use. A region serves as soon as it
 * runs, but the writes that the client has made elsewhere can take much longer to arrive.
 *
 * It works in rounds, like a Raft leader that adds a server. Each round takes a barrier in the region in use,
 * and lasts until the recovered region has reached it. The next round covers what was written meanwhile.
 * Every access token that may read or write may also use barriers.
 */
export class CatchUp {
  private round: { readonly barrier: string; readonly startMillis: number } | undefined;
  private rounds = 0;
  private rejections = 0;
  private isAsking = false;

  constructor(
    private readonly region: RegionClient,
    private readonly clock: Clock,
  ) {}

  /** Continues the rounds. Call it again later if the result is false. */
  async isComplete(inUse: RegionClient): Promise<boolean> {
    if (this.isAsking) return false;
    this.isAsking = true;
    try {
      return await this.runRounds(inUse);
    } catch (error) {
      if (!(error instanceof AtollError)) throw error;
      if (error.retryable) return false;
      this.round = undefined;
      this.rejections += 1;
      return this.rejections >= rejectionsMax;
    } finally {
      this.isAsking = false;
    }
  }

  private async runRounds(inUse: RegionClient): Promise<boolean> {
    while (this.rounds < roundsMax) {
      this.round ??= { barrier: await inUse.barrier(), startMillis: this.clock.monotonicMillis() };
      const { barrier, startMillis } = this.round;
      if (!(await this.region.awaitBarrier(barrier, waitMillis)).reached) return false;
      if (this.clock.monotonicMillis() - startMillis <= waitMillis) return true;
      this.round = undefined;
      this.rounds += 1;
    }
    return true;
  }
}
