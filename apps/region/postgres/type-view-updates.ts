import { Injectable } from '@nestjs/common';
import type { EntityType, EntityTypes } from '@atoll/core/entity/entity-type.js';
import { BackgroundWork } from '@atoll/engine/runtime/background-work.js';
import { systemClock } from '@atoll/adapters/system/system-clock.js';
import type { RegionProcess } from '@atoll/engine/region/region-process.js';
import { RegionEventLog, RegionTelemetry } from '../injection-tokens.js';

const roundMillis = 1_000;
const retryMillis = 10_000;

/**
 * Brings the SQL views in line with the types that this process declares, and stores how stale their data is.
 * A view that an open transaction has read is changed later, because waiting for it would delay the start and
 * all other readers.
 */
@Injectable()
export class TypeViewUpdates {
  private readonly background = new BackgroundWork();
  /** Views that were logged as not updated. */
  private readonly logged = new Set<string>();
  private types: readonly EntityType[] = [];
  private retryAtMillis = Infinity;

  constructor(
    private readonly log: RegionEventLog,
    private readonly telemetry: RegionTelemetry,
  ) {}

  /**
   * Makes the views before the engine runs.
   *
   * @throws LogUnavailable
   */
  start(types: EntityTypes): Promise<void> {
    this.types = [...types.values()];
    return this.change();
  }

  follow(region: Pick<RegionProcess, 'status' | 'jobFailures'>): void {
    this.background.repeat(systemClock, roundMillis, () =>
      region.jobFailures.attempt('SQL views', () => this.round(region)),
    );
  }

  async stop(): Promise<void> {
    await this.background.stop();
  }

  private async round(region: Pick<RegionProcess, 'status'>): Promise<void> {
    const staleness = region.status.stalenessOfShards();
    if (staleness.size === 0) return;
    await this.log.saveStaleness(staleness);
    if (performance.now() >= this.retryAtMillis) await this.change();
  }

  private async change(): Promise<void> {
    const { kept } = await this.log.createTypeViews(this.types);
    this.retryAtMillis = kept.some(({ isInUse }) => isInUse) ? performance.now() + retryMillis : Infinity;
    for (const { view, reason, isInUse } of kept) {
      if (this.logged.has(view)) continue;
      this.logged.add(view);
      const message = isInUse
        ? 'a SQL view is not updated yet: an open transaction is reading it'
        : 'a SQL view was not updated';
      this.telemetry.log('warn', message, { view, reason });
    }
  }
}
