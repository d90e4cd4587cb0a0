import type { EntityType, EntityTypes } from '@atoll/core/entity/entity-type.js';
import type { Telemetry } from '@atoll/engine/ports/telemetry.js';
import { isStorageError } from '@atoll/engine/runtime/errors.js';
import { Interval } from '@atoll/engine/runtime/interval.js';
import type { PostgresEventLog } from '@atoll/adapters/postgres/postgres-event-log.js';
import { viewedType, type ViewedType } from '@atoll/adapters/postgres/views/type-views.js';
import { systemClock } from '@atoll/adapters/system/system-clock.js';
import type { RegionProcess } from '@atoll/engine/region/region-process.js';

const roundMillis = 1_000;
const retryMillis = 10_000;
/** So long after it took its first shard, a process has heard which fields the other regions declare. */
const settleMillis = 5_000;

/** What the views show of the engine. */
type ViewedRegion = Pick<RegionProcess, 'status' | 'types'>;

/**
 * Brings the SQL views in line with the types that the region knows, and stores how stale their data is. A view that an open
 * transaction has read is changed later, because waiting for it would delay the start and all other readers.
 */
export class TypeViewUpdates {
  private rounds: Interval | undefined;
  /** Views that were logged as not updated. */
  private readonly logged = new Set<string>();
  /** What the views were last made from. The engine replaces a type when it changes. */
  private viewed: readonly EntityType[] = [];
  /** The same for the rest. Shards move when another process has stopped, which may have made the views of its release. */
  private situation = '';
  private settledAtMillis: number | undefined;
  private retryAtMillis = Infinity;

  constructor(
    private readonly log: Pick<PostgresEventLog, 'createTypeViews' | 'saveStaleness'>,
    private readonly telemetry: Telemetry,
  ) {}

  /** Makes the views before the engine runs. @throws LogUnavailable */
  start(types: EntityTypes): Promise<void> {
    return this.change([...types.values()].map(viewedType), false);
  }

  follow(region: ViewedRegion): void {
    this.rounds = new Interval(systemClock, roundMillis, () => this.round(region));
    this.rounds.start();
  }

  async stop(): Promise<void> {
    await this.rounds?.stop();
  }

  private async round(region: ViewedRegion): Promise<void> {
    const staleness = region.status.stalenessOfShards();
    // The engine has read the stored types before it takes a shard over.
    if (staleness.size === 0) return;
    const types = [...region.types.values()];
    this.settledAtMillis ??= performance.now() + settleMillis;
    const isSettled = performance.now() >= this.settledAtMillis;
    const situation = `${isSettled} ${[...staleness.keys()].join()}`;
    const isViewed =
      situation === this.situation && types.every((type, index) => type === this.viewed[index]);
    try {
      await this.log.saveStaleness(staleness);
      if (isViewed && performance.now() < this.retryAtMillis) return;
      await this.change(types.map(viewedType), isSettled);
      this.viewed = types;
      this.situation = situation;
    } catch (error) {
      if (!isStorageError(error)) throw error;
    }
  }

  private async change(types: readonly ViewedType[], isSettled: boolean): Promise<void> {
    const { kept } = await this.log.createTypeViews(types, isSettled);
    this.retryAtMillis = kept.some(({ isInUse }) => isInUse) ? performance.now() + retryMillis : Infinity;
    for (const { view, reason, isInUse } of kept) {
      if (this.logged.has(view)) continue;
      this.logged.add(view);
      const message = isInUse
        ? 'a SQL view is not updated yet: an open transaction reads it'
        : 'a SQL view was not updated';
      this.telemetry.log('warn', message, { view, reason });
    }
  }
}
