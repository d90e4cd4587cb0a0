import type { EntityTypeDescription } from '@atoll/api/types.js';
import type { Failover } from './failover.js';
import type { RegionClient } from '../region/region-client.js';

type Types = readonly EntityTypeDescription[];

/**
 * The schema as the regions describe it, for all sessions of a client. A deploy changes it, one region after
 * the other. A region lists only the types that the access token may read.
 */
export class RegionTypes {
  /** The last description of any region, of any age. */
  last: Types = [];
  /** A type that the access token may read. The permission to write a type includes that. */
  readable: string | undefined;
  private lastMillis = -Infinity;
  private readonly byRegion = new Map<RegionClient, { readonly types: Types; readonly millis: number }>();
  private request: Promise<Types> | undefined;

  constructor(
    private readonly failover: Failover,
    private readonly refreshMillis: number,
  ) {}

  /** The last description, unless it is older than `refreshMillis` or not enough. Callers share a request. */
  async known(isEnough: (types: Types) => boolean): Promise<Types> {
    const cached = this.ageOf(this.lastMillis) < this.refreshMillis ? this.last : [];
    if (isEnough(cached)) return cached;
    return (this.request ??= this.fresh().finally(() => (this.request = undefined)));
  }

  /** Asks the region that gets the next call, or `onlyRegion`. */
  fresh(onlyRegion?: string): Promise<Types> {
    return this.failover.call((region, signal) => this.ask(region, signal), { onlyRegion });
  }

  /** Asks this region once. */
  async ask(region: RegionClient, signal?: AbortSignal): Promise<Types> {
    const types = await region.types({ signal });
    this.last = types;
    this.lastMillis = this.failover.clock.monotonicMillis();
    this.byRegion.set(region, { types, millis: this.lastMillis });
    return types;
  }

  /** The last description of this region, if it is new enough. */
  recentOf(region: RegionClient, ageMillisMax: number): Types | undefined {
    const known = this.byRegion.get(region);
    return known && this.ageOf(known.millis) < ageMillisMax ? known.types : undefined;
  }

  private ageOf(millis: number): number {
    return this.failover.clock.monotonicMillis() - millis;
  }
}
