import type { ClientBase } from 'pg';
import { parseJson } from '@atoll/core/encoding/parse-json.js';
import type { IndexDefinition } from '@atoll/core/entity/index-definition.js';
import { LogUnavailable } from '@atoll/engine/ports/event-log.js';
import { sqlStateOf, lockNotAvailable } from '../failures.js';
import { lockDatabaseSchema } from '../migrate.js';
import type { StorePool } from '../stores/store-pool.js';
import { triggerSql } from './index-sql.js';

/** Longest wait for the lock that changes a trigger. Commits queue behind it. */
const lockMillisMax = 100;

/**
 * A vacuum holds the table for minutes. Commits do not queue behind the wait for this weaker lock, and
 * Postgres cancels an autovacuum after a wait of `deadlock_timeout`, by default 1 s.
 */
const waitForVacuum = 'set local lock_timeout = 2000; lock table atoll.entity in share update exclusive mode';

/** See the trigger `doubt_totals`. */
const writesTotals = 'set local atoll.writes_totals = on';

/**
 * Changes rows of `entity_index` and the triggers in one transaction. So each commit that does not maintain a
 * new index has ended before its build begins. Changes nothing if a lock is not free soon.
 *
 * @param change returns the types whose indexes it has changed
 */
export async function changeIndexes(
  pool: StorePool,
  change: (client: ClientBase) => Promise<readonly string[]>,
): Promise<void> {
  try {
    await pool.transaction(async (client) => {
      await client.query(`${waitForVacuum}; set local lock_timeout = ${lockMillisMax}; ${writesTotals}`);
      await lockDatabaseSchema(client);
      const types = new Set(await change(client));
      const { rows } = await client.query<{ id: number; definition: string }>(
        'select id, definition from atoll.entity_index where hash is not null order by id',
      );
      const stored = rows.map(({ id, definition }) => ({
        id,
        definition: parseJson(definition) as IndexDefinition,
      }));
      const triggers = [...types].map((type) =>
        triggerSql(
          type,
          stored.filter(({ definition }) => definition.type === type),
        ),
      );
      // One message: a process that pauses before its commit would block the commits of all others.
      await client.query([...triggers, 'commit'].join(';'));
    });
  } catch (error) {
    if (!(error instanceof LogUnavailable) || sqlStateOf(error.cause) !== lockNotAvailable) throw error;
  }
}
