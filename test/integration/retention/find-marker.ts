import { execute } from '../own-database.js';

/** The words that begin with the marker, also within hexadecimal digits and base64. */
export function markersIn(marker: string, text: string): readonly string[] {
  const decoded = (pattern: RegExp, encoding: BufferEncoding, from: string): string =>
    [...from.matchAll(pattern)].map(([digits]) => Buffer.from(digits, encoding).toString('latin1')).join(' ');
  const plain = `${text} ${decoded(/(?<=\\x)[\da-f]+/g, 'hex', text)}`;
  const all = `${plain} ${decoded(/[\w+/-]{12,}/g, 'base64', plain)}`;
  return [...new Set(all.match(new RegExp(`${marker}\\w+`, 'g')))].sort();
}

/** Reads every column of every table and view. @returns the markers by relation, for those that have any */
export async function markersInDatabase(
  marker: string,
  url: string,
): Promise<Record<string, readonly string[]>> {
  const relations = (await execute(
    url,
    `select format('%I.%I', table_schema, table_name) as name from information_schema.tables
     where table_schema not in ('pg_catalog', 'information_schema')`,
  )) as readonly { readonly name: string }[];
  const anyStaleness = new URL(url);
  anyStaleness.searchParams.set('options', '-c atoll.max_staleness=any');
  const rows = (await execute(
    anyStaleness.href,
    relations
      .map(
        ({ name }) => `select '${name}' as name, string_agg(one::text, ' ') as content from ${name} as one`,
      )
      .join(' union all '),
  )) as readonly { readonly name: string; readonly content: string | null }[];
  const found = rows.map(({ name, content }) => [name, markersIn(marker, content ?? '')] as const);
  return Object.fromEntries(found.filter(([, markers]) => markers.length > 0));
}
