import type { BenchmarkResult, EventCosts, Slice, TableRow } from './benchmark.js';
import { medianOf, ratioText, spreadOf, type Spread } from './statistics.js';

export type NamedResult = BenchmarkResult & { readonly name: string };

/** Rates of the rounds, with their cost per event. */
export function rateRow(
  contender: string,
  slices: readonly (Pick<Slice, 'perSecond'> & Partial<Slice>)[],
  ratio?: Spread,
): TableRow {
  const { median, low, high } = spreadOf(slices.map(({ perSecond }) => perSecond));
  return {
    contender,
    cells: {
      'per s': median.toFixed(0),
      'low-high': `${low.toFixed(0)}-${high.toFixed(0)}`,
      ratio: ratio === undefined ? '' : ratioText(ratio),
      ...costCells(slices),
    },
  };
}

/** CPU time of the service per request. */
export function costRow(contender: string, slices: readonly Slice[], ratio?: Spread): TableRow {
  const micros = slices.map(({ costs }) => costs.processMicros ?? NaN);
  const { low, high } = spreadOf(micros);
  const { 'process us': service = '', 'Postgres us': postgres = '' } = costCells(slices);
  return {
    contender,
    cells: {
      'service us': service,
      'low-high': `${low.toFixed(0)}-${high.toFixed(0)}`,
      ratio: ratio === undefined ? '' : ratioText(ratio),
      'Postgres us': postgres,
    },
  };
}

const costTitles: Readonly<Record<keyof EventCosts, string>> = {
  processMicros: 'process us',
  postgresMicros: 'Postgres us',
  kafkaMicros: 'Kafka us',
  walBytes: 'WAL B',
};

export function costCells(slices: readonly { readonly costs?: EventCosts }[]): TableRow['cells'] {
  const cells = Object.entries(costTitles).map(([cost, title]) => {
    const known = slices
      .map(({ costs }) => costs?.[cost as keyof EventCosts] ?? null)
      .filter((value) => value !== null);
    return [title, known.length === 0 ? '' : medianOf(known).toFixed(1)];
  });
  return Object.fromEntries(cells) as TableRow['cells'];
}

/** One line, for a result that is printed before its table is complete. */
export function renderRow({ contender, cells }: TableRow): string {
  const figures = Object.entries(cells).map(([name, value]) => `${name} ${value}`);
  return `${contender}: ${figures.join(', ')}`;
}

/** Columns in the order of their first use, without empty ones. */
function renderTable(rows: readonly TableRow[]): string {
  const names = new Set(rows.flatMap(({ cells }) => Object.keys(cells)));
  const columns = [...names].filter((name) => rows.some(({ cells }) => (cells[name] ?? '') !== ''));
  const lines = [
    ['', ...columns],
    ...rows.map(({ contender, cells }) => [contender, ...columns.map((name) => cells[name] ?? '')]),
  ];
  const widths = ['', ...columns].map((_, at) => Math.max(...lines.map((line) => line[at]?.length ?? 0)));
  const align = (cell: string, at: number): string =>
    at === 0 ? cell.padEnd(widths[at] ?? 0) : cell.padStart(widths[at] ?? 0);
  return lines.map((line) => `  ${line.map(align).join('  ')}`.trimEnd()).join('\n');
}

export function renderResult({
  name,
  title,
  rows,
  targets,
  invalidBecause = [],
  notes = [],
}: NamedResult): string {
  return [
    `${name}: ${title}`,
    '',
    renderTable(rows),
    '',
    ...targets.map(
      ({ what, target, measured, reached }) =>
        `  ${reached ? 'reached' : 'MISSED '}  ${what}: ${measured} (target ${target})`,
    ),
    ...invalidBecause.map((reason) => `  INVALID  ${reason}`),
    ...notes.map((note) => `  ${note}`),
    '',
  ].join('\n');
}

/** The number of reached targets, and a table of the missed ones. */
export function renderSummary(results: readonly NamedResult[]): string {
  const targets = results.flatMap(({ name, targets: those }) => those.map((target) => ({ name, ...target })));
  const missed = targets.filter(({ reached }) => !reached);
  const invalid = results
    .filter(({ invalidBecause = [] }) => invalidBecause.length > 0)
    .map(({ name }) => name);
  const counts = `${targets.length} targets: ${targets.length - missed.length} reached, ${missed.length} missed`;
  const rows = missed.map(({ name, what, target, measured }) => ({
    contender: name,
    cells: { missed: what, measured, target },
  }));
  return [
    invalid.length === 0 ? counts : `${counts}; invalid: ${invalid.join(', ')}`,
    ...(rows.length === 0 ? [] : ['', renderTable(rows)]),
  ].join('\n');
}
