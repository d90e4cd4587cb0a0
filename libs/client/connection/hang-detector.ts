/**
 * A health request that has missed its limit stays open for this time. By then, silent calls have ended by
 * themselves.
 */
export const lateHealthMillisMax = 10_000;

/** A busy process can be this far behind its peer processes. */
const lagMillisMax = 1_000;

interface HealthRequest {
  readonly beganMillis: number;
}

/**
 * Distinguishes a busy process from one that hangs behind a load balancer. In both cases, a health request is
 * late and a later one succeeds. But a busy process also responds to the late request, and does so first.
 */
export class HangDetector {
  /** Grows when the address responds to a health request, and has not responded to a much earlier one. */
  hangs = 0;
  private late: readonly HealthRequest[] = [];

  noteLate(request: HealthRequest): void {
    this.late = [...this.lateWithin(lateHealthMillisMax, request), request];
  }

  noteResponse(request: HealthRequest): void {
    const recent = this.lateWithin(lagMillisMax, request);
    if (this.lateWithin(lateHealthMillisMax, request).length > recent.length) this.hangs += 1;
    this.late = recent.filter((other) => other !== request);
  }

  private lateWithin(millis: number, { beganMillis }: HealthRequest): readonly HealthRequest[] {
    return this.late.filter((earlier) => beganMillis - earlier.beganMillis < millis);
  }
}
