import { execute } from '../own-database.js';
import { untilNone } from './pass-days.js';

interface TableSize {
  readonly name: string;
  readonly rows: number;
  /** With its indexes. */
  readonly bytes: number;
}

/** A vacuum keeps the deleted rows that the snapshot of a running transaction can still see. */
async function untilEarlierSnapshotsEnd(url: string): Promise<void> {
  const [now] = (await execute(url, 'select pg_current_xact_id()::xid as id')) as readonly { id: string }[];
  await untilNone(
    [url],
    `select from pg_stat_activity where datname = current_database() and age(backend_xmin) > age('${now!.id}'::xid)`,
  );
}

/** Measures all tables of a region after a vacuum, which Postgres runs far more often than once a day. */
export async function measureTables(url: string): Promise<readonly TableSize[]> {
  const tables = (await execute(
    url,
    "select oid::regclass::text as name from pg_class where relnamespace = 'atoll'::regnamespace and relkind = 'r'",
  )) as readonly Pick<TableSize, 'name'>[];
  await untilEarlierSnapshotsEnd(url);
  await execute(url, `vacuum ${tables.map(({ name }) => name).join()}`);
  const queries = tables.map(
    ({ name }) =>
      `select '${name}' as name, count(*)::int as rows, pg_total_relation_size('${name}')::float8 as bytes from ${name}`,
  );
  return (await execute(url, queries.join(' union all '))) as readonly TableSize[];
}

/** A table of one row can get a second one, and one page more is more than 10% of a small table. */
const least = { rows: 1, bytes: 8 * 8_192 };

/** The tables that are more than 10% larger on a day of the second half than on any day of the first one. */
export function grownTables(
  days: readonly (readonly TableSize[])[],
  units: readonly ('rows' | 'bytes')[],
): readonly string[] {
  const halves = [days.slice(0, days.length / 2), days.slice(days.length / 2)].map((half) => half.flat());
  return (days[0] ?? []).flatMap(({ name }) =>
    units.flatMap((unit) => {
      const [first = 0, second = 0] = halves.map((half) =>
        Math.max(...half.filter((table) => table.name === name).map((table) => table[unit])),
      );
      return second - first > Math.max(first / 10, least[unit])
        ? `${name}: ${first} to ${second} ${unit}`
        : [];
    }),
  );
}
