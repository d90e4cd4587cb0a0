import type { Clock } from '../clock.js';

/** The clock looks at its lane this often. */
const tickMillis = 10;
/** Timers are not exact. A tick that takes longer shows that the caller has computed, or was frozen. */
const tickMillisMax = 2 * tickMillis;

/** What `WaitTime` needs to know about its lane. */
interface WaitingLane {
  /** Whether a request from that time or earlier still has no response. */
  waitsSince(millis: number): boolean;
  /** How long requests wait in the region, as it has reported last. */
  reportedMillis(): number;
  /** Whether more calls keep arriving than the lane can send. */
  fallsBehind(): boolean;
  /** Returns false to stop the clock. */
  onTick(): boolean;
}

/**
 * The time for which a lane has waited for its region. A caller that computes does not read its responses,
 * so its queue would grow old although the region is idle. This clock leaves out such stalls. But a caller
 * that is always busy must still notice overload. So a stall counts if the region was slow during it:
 *
 * ```
 *   tick ──── stall ────► tick ── the sockets are read ──► tick: a request from before the stall has no
 *                                                                response, so the stall counts now
 * ```
 *
 * It also counts as far as the region reports a queue of its own, and while a queue keeps growing: only
 * shedding can end that.
 */
export class WaitTime {
  millis = 0;
  /** The time of the last tick, on the clock of the process. */
  private tickedMillis = 0;
  private cancel: (() => void) | undefined;

  /**
   * @param stallMillisMax the most that one stall adds. A new socket needs several turns to send its request
   */
  constructor(
    private readonly clock: Clock,
    private readonly stallMillisMax: number,
    private readonly lane: WaitingLane,
  ) {}

  start(): void {
    if (this.cancel) return;
    this.tickedMillis = this.clock.monotonicMillis();
    this.cancel = this.clock.after(tickMillis, () => this.tick(0, 0), true);
  }

  stop(): void {
    this.cancel?.();
    this.cancel = undefined;
  }

  /** @param stallMillis the part of the previous tick that has not counted yet */
  private tick(stallBeganMillis: number, stallMillis: number): void {
    const { clock, lane, tickedMillis: beganMillis } = this;
    this.tickedMillis = clock.monotonicMillis();
    const elapsedMillis = this.tickedMillis - beganMillis;
    const isStall = elapsedMillis > tickMillisMax;
    const mostMillis = isStall ? Math.min(elapsedMillis, this.stallMillisMax) : elapsedMillis;
    const sureMillis =
      isStall && !lane.fallsBehind() ? Math.min(mostMillis, lane.reportedMillis()) : mostMillis;
    this.millis += sureMillis + (lane.waitsSince(stallBeganMillis) ? stallMillis : 0);
    this.cancel = clock.after(tickMillis, () => this.tick(beganMillis, mostMillis - sureMillis), true);
    if (!lane.onTick()) this.stop();
  }
}
