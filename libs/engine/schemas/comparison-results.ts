import { regionOf, type Actor } from '@atoll/core/clocks/dot.js';
import type { Event } from '@atoll/core/events/event.js';

/** Whose events may be applied, as far as `PolicyAgreement` has compared the types of the other regions (PROTOCOL §12). */
export class ComparisonResults {
  /** Per region, the types and fields that differ, as `cart` or `cart.note`. */
  private readonly rejected = new Map<string, ReadonlySet<string>>();
  private readonly missing: Set<string>;
  /** The regions of which an event was checked. */
  readonly checked = new Set<string>();

  /** @param regions all other regions */
  constructor(regions: readonly string[]) {
    this.missing = new Set(regions);
  }

  /** Regions whose types have not been compared since the start. */
  get uncompared(): ReadonlySet<string> {
    return this.missing;
  }

  /** The types and fields that differ; `undefined` until the region is compared. */
  of(region: string): ReadonlySet<string> | undefined {
    return this.rejected.get(region);
  }

  set(region: string, differing: ReadonlySet<string>): void {
    this.rejected.set(region, differing);
    this.missing.delete(region);
  }

  forget(region: string): void {
    this.rejected.delete(region);
    this.missing.add(region);
  }

  /** True if events of this actor may be applied. */
  isCompared(actor: Actor): boolean {
    return this.missing.size === 0 || !this.missing.has(regionOf(actor));
  }

  /** True if the region declares the type as a whole otherwise, so that none of its events are applied. */
  isRejected(region: string, type: string): boolean {
    return this.rejected.get(region)?.has(type) ?? false;
  }

  /** True if the region applies what the event changes differently from this region. */
  isEventRejected({ dot, entity: { type }, changes }: Pick<Event, 'dot' | 'entity' | 'changes'>): boolean {
    const region = regionOf(dot.actor);
    const rejected = this.rejected.get(region);
    if (rejected) this.checked.add(region);
    if (rejected === undefined || rejected.size === 0) return false;
    return rejected.has(type) || changes.some(({ field }) => rejected.has(`${type}.${field}`));
  }
}
