import { entityKey, type EntityRef } from '@atoll/core/events/event.js';
import { fieldsLeftToUsers } from '@atoll/core/conflicts/left-to-users.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import type { EventLog } from '../ports/event-log.js';
import { SingleFlight } from '../runtime/single-flight.js';

const openConflictsMax = 100;

interface PendingQuery {
  readonly run: SingleFlight<readonly string[]>;
  callers: number;
}

/**
 * Unresolved conflicts of an entity that need a decision by a user. Writes that replace siblings read them
 * first, so concurrent callers for one entity share a query that starts after their call.
 */
export class OpenConflicts {
  private readonly queries = new Map<string, PendingQuery>();

  constructor(private readonly log: Pick<EventLog, 'openConflicts'>) {}

  /** Ids of the newest conflicts, sorted. @throws LogUnavailable */
  async of(entity: EntityRef, type: EntityType): Promise<readonly string[]> {
    const key = entityKey(entity);
    const query = this.queries.get(key) ?? {
      run: new SingleFlight(() => this.query(entity, type)),
      callers: 0,
    };
    this.queries.set(key, query);
    query.callers += 1;
    try {
      return await query.run.run();
    } finally {
      query.callers -= 1;
      if (query.callers === 0) this.queries.delete(key);
    }
  }

  private async query(entity: EntityRef, type: EntityType): Promise<readonly string[]> {
    // Sorted, because regions detect conflicts in different orders (INV-4).
    return (await this.log.openConflicts(entity, fieldsLeftToUsers(type), openConflictsMax)).toSorted();
  }
}
