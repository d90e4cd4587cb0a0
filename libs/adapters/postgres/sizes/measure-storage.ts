import type { ClientBase } from 'pg';
import type { Connections } from '../connections.js';

/** The size of a region's tables on disk, with their indexes and free space. */
export interface Storage {
  readonly bytes: number;
  /** The growth per day, or `null` until there is a measurement of at least an hour ago. */
  readonly bytesPerDay: number | null;
  /** Each table is divided by the sizes of its rows. Without the entries of declared indexes. */
  readonly bytesByType: ReadonlyMap<string, number>;
  /** True if only some pages were read. A type that is not listed may then have rows too. */
  readonly isSample: boolean;
}

/** Pages that are read of each table, whatever its size. */
const pagesMax = 256;

/**
 * Measures the tables. It also stores their size once an hour, and keeps it for two days.
 *
 * @throws the errors of `pg`
 */
export function measureStorage(connections: Connections): Promise<Storage> {
  return connections.transaction(async (client) => {
    const { rows: tables } = await client.query<Table>(readTables);
    const bytes = tables.reduce((sum, table) => sum + table.bytes, 0);
    const typed = tables.filter(({ typeColumn, pages }) => typeColumn !== null && pages > 0);
    const bytesByType = new Map<string, number>();
    for (const table of typed)
      for (const { type, share } of await sample(client, table))
        bytesByType.set(type, (bytesByType.get(type) ?? 0) + Math.round(share * table.bytes));
    const { rows } = await client.query<{ growth: number }>(storeAndCompare, [bytes]);
    const isSample = typed.some(({ pages }) => pages > pagesMax);
    return { bytes, bytesPerDay: rows[0]?.growth ?? null, bytesByType, isSample };
  });
}

interface Table {
  readonly name: string;
  readonly bytes: number;
  readonly pages: number;
  readonly typeColumn: string | null;
  /** SQL for the stored size of a row. It reads no large value. */
  readonly rowBytes: string;
}

const readTables = `
  select format('atoll.%I', relname) as name, pg_total_relation_size(oid)::float8 as bytes,
    (pg_relation_size(oid) / current_setting('block_size')::int)::float8 as pages,
    (select attname::text from pg_attribute
     where attrelid = pg_class.oid and attname = case relname when 'entity' then 'type' else 'entity_type' end) as "typeColumn",
    (select string_agg(format('coalesce(pg_column_size(%I), 0)::int8', attname), ' + ') from pg_attribute
     where attrelid = pg_class.oid and attnum > 0 and not attisdropped) as "rowBytes"
  from pg_class where relnamespace = 'atoll'::regnamespace and relkind = 'r' and has_table_privilege(oid, 'select')`;

/** Reads evenly spaced pages by their numbers. `tablesample` would pass over the number of every page. */
async function sample(client: ClientBase, { name, pages, typeColumn, rowBytes }: Table) {
  const { rows } = await client.query<{ type: string; share: number }>(
    `select type, (sum(bytes) / sum(sum(bytes)) over ())::float8 as share
     from (select at * $1::int8 / $2::int8 as page from generate_series(0, $2::int8 - 1) as at) as chosen
     cross join lateral (
       select ${typeColumn} as type, ${rowBytes} as bytes from ${name}
       where ctid >= format('(%s,0)', page)::tid and ctid < format('(%s,0)', page + 1)::tid offset 0
     ) as sampled group by type`,
    [pages, Math.min(pages, pagesMax)],
  );
  return rows;
}

/** Compares with the measurement that is nearest to a day ago. */
const storeAndCompare = `
  with stored as (
    insert into atoll.database_size (bytes) select $1::int8
    where not exists (select from atoll.database_size where measured_at > now() - interval '50 minutes')
    on conflict do nothing
  ), expired as (delete from atoll.database_size where measured_at < now() - interval '2 days')
  select round(($1::int8 - bytes) * 86400 / extract(epoch from now() - measured_at))::float8 as growth
  from atoll.database_size where measured_at <= now() - interval '1 hour'
  order by abs(extract(epoch from now() - measured_at) - 86400) limit 1`;
