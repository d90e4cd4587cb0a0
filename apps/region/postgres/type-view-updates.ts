import type { EntityTypes } from '@atoll/core/entity/entity-type.js';
import type { Telemetry } from '@atoll/engine/ports/telemetry.js';
import { isStorageError } from '@atoll/engine/runtime/errors.js';
import { Interval } from '@atoll/engine/runtime/interval.js';
import type { PostgresEventLog } from '@atoll/adapters/postgres/postgres-event-log.js';
import { viewedType } from '@atoll/adapters/postgres/type-views.js';
import { systemClock } from '@atoll/adapters/system/system-clock.js';

const retryMillis = 10_000;

/**
 * Brings the SQL views in line with the types that the region knows. A view that an open transaction has read is changed later, because waiting for it
 * would delay the start and all other readers.
 */
export class TypeViewUpdates {
  private readonly retries = new Interval(systemClock, retryMillis, () => this.retry());
  /** Views that were logged as not updated. */
  private readonly logged = new Set<string>();
  private isComplete = true;
  private types: EntityTypes = new Map();

  constructor(
    private readonly log: Pick<PostgresEventLog, 'createTypeViews'>,
    private readonly telemetry: Telemetry,
  ) {}

  /** @throws LogUnavailable */
  async start(types: EntityTypes): Promise<void> {
    this.types = types;
    await this.change();
    this.retries.start();
  }

  /** To be called when the region knows more. */
  typesLearned(types: EntityTypes): Promise<void> {
    this.types = types;
    this.isComplete = false;
    return this.retry();
  }

  stop(): Promise<void> {
    return this.retries.stop();
  }

  private async retry(): Promise<void> {
    if (this.isComplete) return;
    try {
      await this.change();
    } catch (error) {
      if (!isStorageError(error)) throw error;
    }
  }

  private async change(): Promise<void> {
    const { kept } = await this.log.createTypeViews([...this.types.values()].map(viewedType));
    this.isComplete = !kept.some(({ isInUse }) => isInUse);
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
