import { dotKey, type Dot } from '@atoll/core/clocks/dot.js';
import { majorityOf } from '@atoll/core/sessions/acks.js';
import type { Staleness } from './staleness.js';
import type { RegionContext } from '../runtime/region-context.js';

export interface EscrowKnowledgeParts {
  readonly staleness: Staleness;
}

/** Limit on remembered final transfers. Older ones become stable soon anyway. */
const firmMax = 10_000;

/** What a process knows, besides the log, for decisions about escrow (ADR 0012). */
export class EscrowKnowledge {
  private readonly firm = new Set<string>();

  constructor(
    private readonly context: RegionContext,
    private readonly parts: EscrowKnowledgeParts,
  ) {}

  /**
   * Per other region, the time up to which this region has applied all of its events in the shard, in
   * monotonic milliseconds. Measured by echoed heartbeats.
   */
  freshSince(shard: number): ReadonlyMap<string, number> {
    const { allRegions, identity } = this.context;
    const { staleness } = this.parts;
    const result = new Map<string, number>();
    for (const other of allRegions) {
      const since = other === identity.region ? undefined : staleness.sinceOf(shard, other, 'applied');
      if (since !== undefined) result.set(other, since);
    }
    return result;
  }

  /**
   * End of a lease that contact with these regions renews; -Infinity without a majority.
   *
   * @param without regions that do not count
   */
  leaseUntil(
    freshSince: ReadonlyMap<string, number>,
    leaseMillis: number,
    without: readonly string[] = [],
  ): number {
    const since = [...freshSince].filter(([region]) => !without.includes(region)).map(([, at]) => at);
    const needed = majorityOf(this.context.allRegions.length) - 1;
    const last = needed === 0 ? Infinity : since.sort((a, b) => b - a)[needed - 1];
    return (last ?? -Infinity) + leaseMillis;
  }

  /** True if the lease has been renewed by a majority. */
  hasMajority(shard: number, leaseMillis: number, without: readonly string[]): boolean {
    return (
      this.context.clock.monotonicMillis() < this.leaseUntil(this.freshSince(shard), leaseMillis, without)
    );
  }

  /**
   * The giver has confirmed a transfer within its lease, after a majority had stored it. No revocation can
   * discard it.
   */
  noteFirm(shard: number, dot: Dot): void {
    this.firm.add(firmKey(shard, dot));
    const [oldest] = this.firm;
    if (this.firm.size > firmMax && oldest !== undefined) this.firm.delete(oldest);
  }

  isFirm(shard: number, dot: Dot): boolean {
    return this.firm.size > 0 && this.firm.has(firmKey(shard, dot));
  }
}

function firmKey(shard: number, dot: Dot): string {
  return `${shard} ${dotKey(dot)}`;
}
