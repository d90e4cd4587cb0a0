import type { Heartbeat } from '../ports/peers.js';
import { areCompatible, describeProtocol } from '../ports/own-protocol.js';
import type { RegionContext } from '../runtime/region-context.js';

/**
 * The processes of a region may run different builds. So a compatible heartbeat ends a rejection only if no
 * incompatible one has arrived for this time.
 */
const rejectionMillis = 3_000;

interface Rejection {
  readonly reason: string;
  readonly atMillis: number;
  /** The rejected region or this one, whichever has the lower version. */
  readonly olderRegion: string;
}

/**
 * Regions are upgraded one at a time, so they can run different builds of Atoll. Each heartbeat has the range
 * of protocol versions that its sender supports. This class remembers the regions whose range is
 * incompatible, and the process treats them as unreachable (PROTOCOL §12).
 */
export class ProtocolVersions {
  private readonly rejections = new Map<string, Rejection>();

  constructor(private readonly context: RegionContext) {}

  heartbeatReceived({ region, protocol }: Heartbeat): void {
    if (protocol === undefined) return;
    const { clock, identity, telemetry } = this.context;
    const own = this.context.protocol.range;
    const atMillis = clock.monotonicMillis();
    const before = this.rejections.get(region);
    if (areCompatible(own, protocol)) {
      if (before && atMillis - before.atMillis >= rejectionMillis) this.rejections.delete(region);
      return;
    }
    const reason = `${describeProtocol(identity.region, own)}, but ${describeProtocol(region, protocol)}`;
    if (!before) telemetry.log('error', 'a region runs an incompatible version of Atoll', { region, reason });
    const olderRegion = protocol.version < own.version ? region : identity.region;
    this.rejections.set(region, { reason, atMillis, olderRegion });
  }

  /** The reason why this process does not work with the region; `undefined` if it does. */
  rejectionOf(region: string): string | undefined {
    return this.rejections.get(region)?.reason;
  }

  /** Maps each rejected region to the one of the two regions that needs an upgrade. */
  olderRegions(): ReadonlyMap<string, string> {
    return new Map([...this.rejections].map(([region, { olderRegion }]) => [region, olderRegion]));
  }
}
