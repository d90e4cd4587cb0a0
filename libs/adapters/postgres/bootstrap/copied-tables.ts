import { createHash } from 'node:crypto';
import { promisify } from 'node:util';
import { gunzip, gzip } from 'node:zlib';
import type { ClientBase } from 'pg';
import { LogUnavailable } from '@atoll/engine/ports/event-log.js';
import { copiedPageBytesMax } from '@atoll/engine/ports/region-database.js';
import { migrations, recordedName } from '../migrations.js';
import { quoted } from '../sql-text.js';

/** Stands for the database schema of this release. */
export const schemaHash = createHash('sha256')
  .update(migrations.map(recordedName).join())
  .digest('hex')
  .slice(0, 16);

/**
 * Each region makes these for itself. Events have pages of their own. A table that is not named here is
 * copied.
 */
const notCopied: ReadonlySet<string> = new Set([
  'region_identity',
  'process',
  'process_secret',
  'published_offset',
  // Its records wait for the Kafka cluster of the source, which sends them itself.
  'outbox',
  'freshness',
  'entity_index',
  'index_entry',
  'index_total',
  'index_name',
  'retention_progress',
  'bootstrap_progress',
  'bootstrap_page',
  'bootstrap_snapshot',
  'database_size',
  'event',
]);

/**
 * The names of the tables to copy. They come from the migrations, which leaves out tables that others have
 * created in the database schema.
 */
const copiedNames = migrations
  .flatMap(({ sql }) => [...sql.matchAll(/create table atoll\.(\w+)/g)].map(([, name = '']) => name))
  .filter((name) => !notCopied.has(name));

/** The name of the pages that list compacted events. They come after all tables. */
export const compactedEvents = 'compacted events';

export interface CopiedTable {
  readonly name: string;
  /** The name of the table in SQL, with its database schema. It is also the name of its row type. */
  readonly sqlName: string;
  /** The columns of the primary key, quoted. */
  readonly keys: readonly string[];
  /** The columns that an insert fills, quoted: all except the generated ones. */
  readonly columns: readonly string[];
  /** SQL for the size of a row, which does not read a large `bytea`. */
  readonly size: string;
}

/** Describes the tables that a bootstrap copies, sorted by name. */
export async function copiedTables(client: ClientBase): Promise<readonly CopiedTable[]> {
  const { rows } = await client.query<{ name: string; keys: string[]; columns: string[]; sizes: string[] }>(
    `select relname::text as name,
       array(select format('%I', attname) from unnest(indkey) with ordinality as key (number, place)
             join pg_attribute on attrelid = indrelid and attnum = number order by place) as keys,
       array(select format('%I', attname) from pg_attribute
             where attrelid = indrelid and attnum > 0 and attgenerated = '' and not attisdropped) as columns,
       array(select format('coalesce(octet_length(%I%s), 0)::int8', attname,
                           case when atttypid <> 'bytea'::regtype then '::text' end)
             from pg_attribute where attrelid = indrelid and attnum > 0 and attlen < 0 and not attisdropped) as sizes
     from pg_class join pg_index on indrelid = pg_class.oid and indisprimary
     where relnamespace = 'atoll'::regnamespace and relname = any ($1::name[]) order by relname`,
    [copiedNames],
  );
  return rows.map(({ name, keys, columns, sizes }) => ({
    name,
    sqlName: `atoll.${quoted(name)}`,
    keys,
    columns,
    size: ['64', ...sizes].join(' + '),
  }));
}

/** @param rows the text of an array of rows, as Postgres writes it */
export async function packRows(table: string, rows: string): Promise<string> {
  return `${table}:${(await promisify(gzip)(rows, { level: 1 })).toString('base64')}`;
}

/** @throws LogUnavailable */
export async function unpackRows(page: string): Promise<{ readonly table: string; readonly rows: string }> {
  const at = page.indexOf(':');
  const packed = Buffer.from(page.slice(at + 1), 'base64');
  const rows = await promisify(gunzip)(packed, { maxOutputLength: copiedPageBytesMax }).catch(
    (cause: unknown) => {
      throw new LogUnavailable('the source sent a page that is damaged or too large', { cause });
    },
  );
  return { table: page.slice(0, at), rows: rows.toString() };
}
