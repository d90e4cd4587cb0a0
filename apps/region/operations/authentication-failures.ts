import type { Telemetry } from '@atoll/engine/ports/telemetry.js';

/** The interface that rejected a caller: label of the metric `authentication_failures_total`. */
export type AuthenticatedInterface = 'http' | 'grpc' | 'peer';

/** Pause between two log lines about one address. A client with an old token fails many times per second. */
const logIntervalMillis = 60_000;
/** Addresses in memory, and therefore log lines per interval. Rejections of further addresses are only counted. */
const addressesMax = 1_000;

/** Counts rejected and missing tokens of all interfaces, and logs them at most once a minute per address. */
export class AuthenticationFailures {
  /** When each address was last logged, oldest first. */
  private readonly loggedMillis = new Map<string, number>();

  constructor(
    private readonly telemetry: Pick<Telemetry, 'count' | 'log'>,
    private readonly now: () => number = () => performance.now(),
  ) {}

  /** @param address IP address of the caller, without its port */
  record(api: AuthenticatedInterface, address = 'unknown', reason = ''): void {
    this.telemetry.count('authentication_failures_total', { api });
    const nowMillis = this.now();
    for (const [logged, millis] of this.loggedMillis) {
      if (nowMillis - millis < logIntervalMillis) break;
      this.loggedMillis.delete(logged);
    }
    if (this.loggedMillis.has(address) || this.loggedMillis.size >= addressesMax) return;
    this.loggedMillis.set(address, nowMillis);
    this.telemetry.log('warn', 'rejected a caller without a valid token', { api, address, reason });
  }
}

/** The address in `getPeer()` of a gRPC call, which appends the port to IPv4 and IPv6 addresses alike. */
export function addressOfPeer(peer: string): string {
  return peer.replace(/:\d+$/, '');
}
