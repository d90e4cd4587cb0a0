/**
 * The trigger subtracts the amounts of the row that it replaces. If that row was damaged, the total stays
 * wrong. So a repair and a deep verification count again: they build a copy of the index, which then replaces
 * it. Queries use the original meanwhile. The column `recount` of the original has the state:
 *
 *            request           copy stored              copy built
 *     null ───────────► due ───────────────► running ───────────────► (removed; the copy has its hash)
 *                        ▲                      │
 *                        └──────────────────────┘ another repair: the copy is removed
 *
 * After a repair, the original also has `has_doubtful_totals`, and its totals are not read.
 */

import type { ClientBase } from 'pg';
import type { IndexDefinition } from '@atoll/core/entity/index-definition.js';
import type { Statement } from '../protocol/binary-query.js';
import type { StorePool } from '../stores/store-pool.js';
import { changeIndexes } from './change-indexes.js';
import { hashOf } from './index-sql.js';

export function copyHashOf(index: IndexDefinition): string {
  return `${hashOf(index)} copy`;
}

/** Locks the rows in the order of all other statements. */
const indexesWithTotals = `
  select id from atoll.entity_index where type = $1::text and has_totals and hash is not null order by id for update`;

export const requestRecount: Statement = {
  name: 'atoll_request_recount',
  text: `
    update atoll.entity_index set recount = 'due'
    where id = any (array(${indexesWithTotals})) and recount is null and hash not like '% copy'`,
};

/** Call it before locking a shard, because a step of a build locks its index first. */
export async function lockTotals(client: ClientBase, type: string): Promise<void> {
  await client.query(indexesWithTotals, [type]);
}

/** Call `lockTotals` first. */
export async function doubtTotals(client: ClientBase, type: string): Promise<void> {
  await client.query(
    `update atoll.entity_index set has_doubtful_totals = true, recount = 'due' where id = any (array(${indexesWithTotals}))`,
    [type],
  );
}

/** Changes nothing if another process has come first, or a lock is not free soon. */
export function beginRecount(pool: StorePool, index: IndexDefinition): Promise<void> {
  const hashes = [hashOf(index), copyHashOf(index)];
  return changeIndexes(pool, async (client) => {
    const { rowCount } = await client.query(
      `update atoll.entity_index set recount = 'running' where hash = $1 and recount = 'due'`,
      [hashOf(index)],
    );
    if (rowCount === 0) return [];
    await client.query('update atoll.entity_index set hash = null where hash = $1', [copyHashOf(index)]);
    await client.query(
      `insert into atoll.entity_index (type, hash, definition, has_totals)
       select type, $2, definition, true from atoll.entity_index where hash = $1`,
      hashes,
    );
    return [index.type];
  });
}

/** Changes nothing unless the copy is built, and no repair has followed its start. */
export function finishRecount(pool: StorePool, index: IndexDefinition): Promise<void> {
  const hashes = [hashOf(index), copyHashOf(index)];
  return changeIndexes(pool, async (client) => {
    const { rowCount } = await client.query(
      `update atoll.entity_index set hash = null where hash = $1 and recount = 'running'
       and exists (select from atoll.entity_index where hash = $2 and built_to is null)`,
      hashes,
    );
    if (rowCount === 0) return [];
    await client.query('update atoll.entity_index set hash = $1 where hash = $2', hashes);
    return [index.type];
  });
}
