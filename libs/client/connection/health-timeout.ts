/**
 * Maximum wait for a health request to a distant region. It allows a new TLS connection at a round trip of
 * 600 ms.
 */
export const distantHealthMillisMax = 2_000;

const marginFactor = 1.5;

/**
 * The time limit of the health requests to one address. Each opens a connection, so under a fixed limit a
 * distant region would always count as down. The fastest response on a new connection shows the time of the
 * handshakes. Slower ones show load, which must not delay a failover.
 */
export class HealthTimeout {
  private neededMillis = Infinity;

  private get isDistanceKnown(): boolean {
    return this.neededMillis !== Infinity;
  }

  /** @param millis from the start of a request that has opened its connection */
  noteResponse(millis: number): void {
    this.neededMillis = Math.min(this.neededMillis, Math.ceil(millis * marginFactor), distantHealthMillisMax);
  }

  atLeast(millis: number): number {
    return this.isDistanceKnown ? Math.max(millis, this.neededMillis) : millis;
  }
}
