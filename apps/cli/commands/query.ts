import type { Command } from 'commander';
import { countedEntitiesMax } from '@atoll/api/limits.js';
import type { EntityQuery, EntityTypeDescription, Json, QueryPage } from '@atoll/api/types.js';
import { exitCodes, usage } from '../terminal/exit.js';
import type { Output } from '../terminal/output.js';
import { formatId } from '../terminal/printable.js';
import { quoteArgument } from '../terminal/spelling.js';
import { addEndpointOptions, connectRegion, type EndpointFlags } from './endpoints.js';
import { describeType, maxWaitOption, sessionOption } from './entities.js';
import { readCount, type Invocation } from './invocation.js';
import { readValue } from './operations.js';

const sides = ['gt', 'gte', 'lt', 'lte'] as const;

interface QueryFlags extends EndpointFlags, Partial<Record<(typeof sides)[number], string>> {
  readonly where?: readonly string[];
  readonly in?: readonly string[];
  readonly select?: readonly string[];
  readonly desc?: boolean;
  readonly limit: number;
  readonly after?: string;
  readonly count?: boolean;
  readonly totals?: boolean;
  readonly session?: string;
  readonly consistency?: string;
  readonly maxWait?: number;
}

export function addQueryCommand(cli: Command, invocation: Invocation): void {
  const command = cli
    .command('query')
    .description('a page of the entities that an index finds')
    .argument('<type>')
    .argument('<index>');
  addEndpointOptions(command)
    .option(
      '--where <field=value...>',
      'a value, or null, for each field of the index; for a set, one element',
    )
    .option('--in <field=value...>', 'instead of --where for one field: match any of up to 100 values')
    .option('--select <field...>', 'show only these fields')
    .option('--gt <value>', 'the field that orders the index is greater than this')
    .option('--gte <value>', 'that field is at least this')
    .option('--lt <value>', 'that field is less than this')
    .option('--lte <value>', 'that field is at most this')
    .option('--desc', 'in descending order')
    .option('--limit <count>', 'maximum number of entities, up to 1000', readCount, 20)
    .option('--after <place>', 'the next page: the position that the last page printed, in any region')
    .option('--count', `also count the entities of all pages, up to ${countedEntitiesMax}`)
    .option('--totals', 'instead of entities: the count and the sums that the index keeps')
    .option(...sessionOption)
    .option('--consistency <level>', 'eventual, session, causal, bounded;max=<n>ms, or quorum')
    .option(...maxWaitOption)
    .action((type: string, index: string, flags: QueryFlags) =>
      invocation.run(async (output) => {
        const region = await connectRegion(flags);
        const query = await readQuery(index, flags, await describeType(region, type));
        const { session, consistency, maxWait: maxWaitMillis } = flags;
        const page = await region.query(type, query, { session, consistency, maxWaitMillis });
        output.answer(page, () => (page.totals ? showTotals(page.totals, output) : showPage(page, output)));
        return exitCodes.ok;
      }),
    );
}

/** The region checks the query. Its errors name the types, indexes and fields. */
async function readQuery(
  index: string,
  flags: QueryFlags,
  type: EntityTypeDescription | undefined,
): Promise<EntityQuery> {
  const valueOf = (field: string, text: string) => readValue(text, { field }, async () => type);
  const readPair = async (option: string, pair: string): Promise<readonly [string, Json]> => {
    const [, field, text] = /^([^=]+)=(.*)$/s.exec(pair) ?? [];
    if (field === undefined || text === undefined)
      throw usage(`expected ${option} field=value, not ${JSON.stringify(pair)}`);
    // Also a field that does not accept null can be without a value.
    return [field, text === 'null' ? null : await valueOf(field, text)];
  };
  const where = new Map<string, Json>();
  for (const pair of flags.where ?? []) {
    const [field, value] = await readPair('--where', pair);
    if (where.has(field)) throw usage(`--where names ${field} twice; use --in for several values`);
    where.set(field, value);
  }
  const lists = new Map<string, readonly Json[]>();
  for (const pair of flags.in ?? []) {
    const [field, value] = await readPair('--in', pair);
    lists.set(field, [...(lists.get(field) ?? []), value]);
  }
  const orderBy = type?.indexes[index]?.orderBy ?? '';
  const range: Record<string, Json> = {};
  for (const side of sides) if (flags[side] !== undefined) range[side] = await valueOf(orderBy, flags[side]);
  const { desc, limit, after, count, totals, select } = flags;
  return {
    index,
    where: Object.fromEntries(where),
    in: flags.in && Object.fromEntries(lists),
    select,
    range,
    order: desc ? 'desc' : 'asc',
    limit: totals ? 0 : limit,
    after,
    count,
    totals,
  };
}

function showTotals(totals: NonNullable<QueryPage['totals']>, output: Output): void {
  const [{ value: firstValue, sums: firstSums = {} } = {}] = totals;
  const hasValues = firstValue !== undefined;
  output.table({
    columns: [
      ...(hasValues ? ['value'] : []),
      'count',
      ...Object.keys(firstSums).map((field) => `sum of ${field}`),
    ],
    rows: totals.map(({ value, count, sums }) =>
      [...(hasValues ? [value] : []), count, ...Object.values(sums)].map((cell) => JSON.stringify(cell)),
    ),
  });
}

function showPage({ entities, next, count, counts = [], region }: QueryPage, output: Output): void {
  const fields = Object.keys(entities[0]?.value ?? {});
  const rows = entities.map(({ id, value }) => [
    formatId(id),
    ...fields.map((field) => JSON.stringify(value?.[field])),
  ]);
  if (rows.length > 0) output.table({ columns: ['id', ...fields], rows });
  else output.say(`${region}: no entities`);
  for (const one of counts)
    output.say(`${JSON.stringify(one.value)}: ${one.isCapped ? 'at least ' : ''}${one.count}`);
  if (count !== undefined)
    output.say(`${count >= countedEntitiesMax ? 'at least ' : ''}${count} in all pages`);
  if (next !== null) output.say(`next page: --after ${quoteArgument(next)}`);
}
