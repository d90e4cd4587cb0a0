/** Calls leave a queue in bursts, so it counts as growing for this many ticks after each new peak. */
const ticksPerPeak = 3;

/**
 * Tells overload from a fan-out. Under overload, more calls keep arriving than leave. The queue of a fan-out
 * is long too, but only at first does it grow. Rejected calls count as arrivals.
 */
export class QueueGrowth {
  /** Arrivals minus departures, since a tick first found a queue. */
  private excess = 0;
  private peak = Infinity;
  private ticksLeft = 0;

  get isGrowing(): boolean {
    return this.excess > this.peak || this.ticksLeft > 0;
  }

  /** @param count negative for calls that leave */
  add(count: number): void {
    this.excess += count;
  }

  onTick(hasQueue: boolean): void {
    if (hasQueue && this.peak < Infinity) {
      this.ticksLeft = this.excess > this.peak ? ticksPerPeak - 1 : this.ticksLeft - 1;
      this.peak = Math.max(this.peak, this.excess);
    } else {
      this.excess = this.ticksLeft = 0;
      this.peak = hasQueue ? 0 : Infinity;
    }
  }
}
