import { CsvError, parse, type Options } from 'csv-parse';
import { parse as parseAll } from 'csv-parse/sync';
import { excerpt } from '@atoll/core/policies/unreachable-value.js';
import { usage } from '../../terminal/exit.js';
import { brokenRow, rejectUtf16, requireUtf8, type InputFormat, type RawLine } from './input-lines.js';
import { UnreadBytes } from './unread-bytes.js';

const separators = [',', ';', '\t'] as const;
export type Separator = (typeof separators)[number];

export interface Cell {
  readonly text: string;
  readonly isQuoted: boolean;
}

export interface Row extends RawLine {
  readonly lastNumber: number;
  readonly cells: readonly Cell[];
}

export interface CsvTable {
  readonly separator: Separator;
  /** The lines above the header. */
  readonly title: string;
  /** The header, and then the other rows. Empty lines are left out. */
  readonly rows: AsyncIterable<Row>;
}

const headerRowsMax = 10;
/** The header must begin within this many bytes. */
const headBytesMax = 1024 * 1024;
/** More than a spreadsheet or a table can have. A line of separators would otherwise fill the memory. */
const cellsMax = 20_000;

const everyFile: Options = {
  bom: true,
  record_delimiter: ['\r\n', '\n', '\r'],
  relax_column_count: true,
  skip_empty_lines: true,
};

/**
 * Finds the header: the first of ten rows in which a comma, semicolon or tab gives the column of the id.
 *
 * @returns `undefined` if the input is blank
 * @throws CommandFailed if there is no header. The rows throw if a quote is wrong, or a row is too long
 */
export async function openCsvTable(
  input: AsyncIterable<Buffer>,
  { names, spellings }: InputFormat,
): Promise<CsvTable | undefined> {
  const rest = input[Symbol.asyncIterator]();
  const head = await readHead(rest);
  rejectUtf16(head);
  const [header] = separators
    .flatMap((separator) => findHeader(head, separator, (name) => names.isId(name)) ?? [])
    .toSorted((a, b) => a.start - b.start || b.columns - a.columns);
  if (!header) {
    const [first = ''] = head
      .toString()
      .trim()
      .split(/[\r\n]/, 1);
    if (first === '' && head.length < headBytesMax) return undefined;
    throw usage(
      `the header has no column "id": none of the first ${headerRowsMax} rows has it between commas, semicolons or tabs. The first row is ${excerpt(first)}; rename its column of ids, or leave out --csv for JSON`,
    );
  }
  const { separator, start, padding } = header;
  async function* fromHeader(): AsyncGenerator<Buffer> {
    yield head.subarray(start);
    yield* { [Symbol.asyncIterator]: () => rest };
  }
  requireUtf8({ number: 1, bytes: head.subarray(0, start) });
  const title = head.toString('utf8', 0, start);
  // Most programs that write tabs do not quote. The text format of Postgres and MySQL never does.
  const quoting = { relax_quotes: separator === '\t', quote: spellings.backslash === 'escape' ? null : '"' };
  const options = { ...everyFile, ...quoting, delimiter: separator, ...padding };
  return { separator, title, rows: splitRows(fromHeader(), options, 1 + countLineBreaks(title)) };
}

async function readHead(input: AsyncIterator<Buffer>): Promise<Buffer> {
  const chunks: Buffer[] = [];
  for (let bytes = 0; bytes < headBytesMax;) {
    const next = await input.next();
    if (next.done) break;
    chunks.push(next.value);
    bytes += next.value.length;
  }
  return Buffer.concat(chunks);
}

interface Header {
  readonly separator: Separator;
  /** The position after the row before it. */
  readonly start: number;
  readonly columns: number;
  /** Whether a space follows or precedes each separator, as in `id, name`. */
  readonly padding: { readonly ltrim: boolean; readonly rtrim: boolean };
}

function findHeader(head: Buffer, separator: Separator, isId: (name: string) => boolean): Header | undefined {
  let start = 0;
  let found: Header | undefined;
  parseAll(head, {
    ...everyFile,
    delimiter: separator,
    to: headerRowsMax,
    // A title can have any quotes, and the head can end within a cell.
    relax_quotes: true,
    skip_records_with_error: true,
    on_record(names, { bytes }) {
      if (names.some(isId))
        found ??= { separator, start, columns: names.length, padding: paddingOf(names, separator) };
      start = bytes;
      return undefined;
    },
  });
  return found;
}

function paddingOf(cells: readonly string[], separator: Separator): Header['padding'] {
  const names = cells.filter((name) => name !== '');
  // The parser would trim tabs too.
  const mayBePadded = separator !== '\t' && names.length > 1;
  return {
    ltrim: mayBePadded && names.slice(1).every((name) => name.startsWith(' ')),
    rtrim: mayBePadded && names.slice(0, -1).every((name) => name.endsWith(' ')),
  };
}

/** Returns all rows before a wrong quote, because one of them may show the cause. */
async function* splitRows(
  input: AsyncIterable<Buffer>,
  options: Options,
  firstNumber: number,
): AsyncGenerator<Row> {
  const unread = new UnreadBytes();
  const rows: Row[] = [];
  let nextNumber = firstNumber;
  /** Removes the empty lines before a row. The parser's own count is wrong after a quoted CRLF. */
  function cut(bytes: Buffer): Omit<Row, 'cells'> {
    const text = bytes.toString('latin1');
    const start = text.search(/[^\r\n]|$/);
    const number = nextNumber + countLineBreaks(text.slice(0, start));
    nextNumber += countLineBreaks(text);
    return { number, lastNumber: nextNumber - Number(/[\r\n]$/.test(text)), bytes: bytes.subarray(start) };
  }
  const parser = parse({
    ...options,
    cast(text, { quoting, index }): Cell {
      if (index === cellsMax) throw brokenRow(nextNumber, `the row has more than ${cellsMax} cells`);
      return { text, isQuoted: quoting };
    },
    on_record(cells, { bytes }) {
      rows.push({ ...cut(unread.takeUpTo(bytes)), cells: cells as unknown as Cell[] });
      return undefined;
    },
  });
  // The callbacks of `write` and `end` get the same error.
  parser.on('error', () => undefined);
  async function* after(send: (done: (error?: Error | null) => void) => void): AsyncGenerator<Row> {
    const error = await new Promise<Error | null | undefined>(send);
    yield* rows.splice(0);
    if (error instanceof CsvError) throw brokenRow(cut(unread.takeUpTo()).number, describeCsvError(error));
    if (error) throw error;
  }
  for await (const chunk of input) {
    unread.add(chunk);
    yield* after((done) => parser.write(chunk, done));
    unread.checkLength(nextNumber);
  }
  yield* after((done) => parser.end(done));
}

export function countLineBreaks(text: string): number {
  return text.match(/\r\n?|\n/g)?.length ?? 0;
}

function describeCsvError({ code, column }: CsvError): string {
  const what = code === 'CSV_QUOTE_NOT_CLOSED' ? 'is not closed' : 'is misplaced';
  return `a quote in cell ${Number(column) + 1} ${what}; put the cell in quotes, and write each quote in it twice`;
}
