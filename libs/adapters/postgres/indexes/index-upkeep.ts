/**
 * The life of an index, by its row in `entity_index`:
 *
 *     declare          last step            not declared for long             last entry deleted
 *     ───────► building ────────► ready ─────────────────────────► removed ──────────────────────► (no row)
 *             built_to set    built_to null   (also while building)  hash null
 *
 * The trigger of a type maintains the indexes that are building or ready.
 */

import type { ClientBase } from 'pg';
import { parseJson } from '@atoll/core/encoding/parse-json.js';
import { indexIdentity, type IndexDefinition } from '@atoll/core/entity/index-definition.js';
import type { IndexProgress } from '@atoll/engine/ports/entity-indexes.js';
import type { Connections } from '../connections.js';
import { lockNotAvailable, sqlStateOf } from '../failures.js';
import { lockDatabaseSchema } from '../migrate.js';
import type { Row, Statement } from '../protocol/binary-query.js';
import { buildStepSql, hashOf, triggerSql } from './index-sql.js';

/** Longest wait for the lock that changes a trigger. Commits queue behind it. */
const lockMillisMax = 100;

/**
 * A vacuum holds the table for minutes. Commits do not queue behind the wait for this weaker lock, and Postgres cancels an
 * autovacuum after a wait of `deadlock_timeout`, by default 1 s.
 */
const waitForVacuum = 'set local lock_timeout = 2000; lock table atoll.entity in share update exclusive mode';

/** Locks the rows in one order, so that two processes cannot deadlock. */
const renewDeclaredIndexes: Statement = {
  name: 'atoll_renew_indexes',
  text: `
    update atoll.entity_index set declared_at = clock_timestamp()
    where id = any (array(select id from atoll.entity_index where hash = any ($1::text[]) order by id for update))
    returning hash`,
};

/** See `EntityIndexes.declareIndexes`. */
export async function declareIndexes(
  connections: Connections,
  indexes: readonly IndexDefinition[],
): Promise<void> {
  const unknown = new Map(indexes.map((index) => [hashOf(index), index]));
  for (const [hash] of await connections.run(renewDeclaredIndexes, [[...unknown.keys()]]))
    unknown.delete(hash as string);
  if (unknown.size === 0) return;
  await changeIndexes(connections, async (client) => {
    const types: string[] = [];
    for (const [hash, index] of unknown) {
      const { rowCount } = await client.query(
        'insert into atoll.entity_index (type, hash, definition) values ($1, $2, $3) on conflict do nothing',
        [index.type, hash, indexIdentity(index)],
      );
      if (rowCount === 1) types.push(index.type);
    }
    return types;
  });
}

/**
 * Changes rows of `entity_index` and the triggers in one transaction. So each commit that does not maintain a new index has ended
 * before its build begins. Changes nothing if a lock is not free soon.
 *
 * @param change returns the types whose indexes it has changed
 */
async function changeIndexes(
  connections: Connections,
  change: (client: ClientBase) => Promise<readonly string[]>,
): Promise<void> {
  try {
    await connections.transaction(async (client) => {
      await client.query(`${waitForVacuum}; set local lock_timeout = ${lockMillisMax}`);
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
    if (sqlStateOf(error) !== lockNotAvailable) throw error;
  }
}

/** The columns of `entity_index` that `readProgress` reads. */
export const progressColumns = 'built_to is null, done, total';

/** @param row absent: the index is not stored */
export function readProgress([isReady, done, total]: Row = []): IndexProgress {
  return { isReady: isReady === true, done: Number(done ?? 0), total: Number(total ?? 0) };
}

const selectProgress: Statement = {
  name: 'atoll_index_progress',
  text: `select ${progressColumns} from atoll.entity_index where hash = $1`,
};

/** See `EntityIndexes.buildIndex`. */
export async function buildIndex(connections: Connections, index: IndexDefinition): Promise<IndexProgress> {
  await connections.run({ name: '', text: buildStepSql(index) });
  const [row] = await connections.run(selectProgress, [hashOf(index)]);
  return readProgress(row);
}

const isUnused = `hash is not null and declared_at <= clock_timestamp() - $1::float8 * interval '1 ms'`;

const selectUnused: Statement = {
  name: 'atoll_unused_indexes',
  text: `select from atoll.entity_index where ${isUnused} limit 1`,
};

/** Deleting them takes about as long as a step of a build. */
const deletedEntriesMax = 5_000;

/** Deletes some entries of a removed index, or its row if it has none. Returns a row if it has found such an index. */
const deleteEntries: Statement = {
  name: 'atoll_delete_index_entries',
  text: `
    with removed as materialized (
      select id from atoll.entity_index where hash is null limit 1 for update skip locked
    ), entries as (
      delete from atoll.index_entry where ctid = any (array(
        select ctid from atoll.index_entry
        where key >= (select int4send(id) from removed) and key < (select int4send(id + 1) from removed)
        order by key limit ${deletedEntriesMax}))
      returning 1
    ), emptied as (
      delete from atoll.entity_index where id = (select id from removed) and not exists (select from entries)
    )
    select from removed`,
};

/** See `EntityIndexes.removeUnusedIndexes`. */
export async function removeUnusedIndexes(connections: Connections, unusedMillis: number): Promise<boolean> {
  if ((await connections.run(selectUnused, [unusedMillis])).length > 0)
    await changeIndexes(connections, async (client) => {
      const { rows } = await client.query<{ type: string }>(
        `update atoll.entity_index set hash = null where ${isUnused} returning type`,
        [unusedMillis],
      );
      return rows.map(({ type }) => type);
    });
  return (await connections.run(deleteEntries)).length > 0;
}
