import type { Json } from '@atoll/core/encoding/json.js';
import { excerpt } from '@atoll/core/policies/unreachable-value.js';
import { usage } from '../../terminal/exit.js';
import { cellReaderOf, type CellReader } from './csv-cells.js';
import { openCsvTable, type Cell, type Row, type Separator } from './csv-rows.js';
import {
  BadLine,
  brokenRow,
  readLine,
  requireUtf8,
  type InputFormat,
  type InputLine,
} from './input-lines.js';

interface Column {
  readonly index: number;
  /** `id`, or a field. */
  readonly target: string;
  readonly read: CellReader;
}

interface Header {
  readonly cells: readonly Cell[];
  readonly id: Column;
  readonly fields: readonly Column[];
  /** The indexes of the columns that have no name, and are not ignored. They must be empty. */
  readonly unnamed: readonly number[];
  /** Some programs quote every cell. `""` is then their only way to write no value. */
  readonly mayQuoteAll: boolean;
  /** False if a quote is an ordinary character. */
  readonly hasQuotes: boolean;
}

/** What reports add below the header or the rows, and a long number that Excel has rounded. */
const doubtfulId =
  /^(?:(?:Totals?|TOTALS?|Subtotal|Grand [Tt]otal|Sum):?|--+|\(\d+ rows?(?: affected)?\)|\d[.,]\d+E\+\d+)$/;

const isEmpty = (cell: Cell | undefined): boolean => cell?.text.trim() === '';

/**
 * Reads CSV with a header. Skips rows without values.
 *
 * @throws CommandFailed if the header does not fit the type, or a row is broken, too long or not UTF-8
 */
export async function* readCsvLines(
  input: AsyncIterable<Buffer>,
  format: InputFormat,
): AsyncGenerator<InputLine> {
  const table = await openCsvTable(input, format);
  if (!table) return;
  const { separator, title, rows } = table;
  if (format.spellings.backslash === 'escape' && separator !== '\t')
    throw usage(
      '--backslash escape is only for tab-separated cells; export the table as CSV without escapes',
    );
  if (title.trim() !== '') yield { number: 1, bytes: Buffer.from(title), kind: 'title', text: title };
  let header: Header | undefined;
  for await (const row of rows) {
    requireUtf8(row);
    if (row.cells.every(isEmpty)) continue;
    if (separator === '\t') checkQuotesBetweenTabs(row, format);
    if (header) yield readRow(row, header);
    else {
      header = readHeader(row.cells, separator, format);
      yield { number: row.number, bytes: row.bytes, kind: 'header' };
    }
  }
}

/** Only some programs quote between tabs. In the files of others, two stray quotes can enclose whole rows. */
function checkQuotesBetweenTabs({ number, bytes, cells }: Row, { spellings }: InputFormat): void {
  for (const [index, { text, isQuoted }] of cells.entries()) {
    if (!isQuoted) continue;
    const mayHaveRows = spellings.backslash === undefined && text.includes('\t') && /[\r\n]/.test(text);
    // The parser keeps the first quote of `"a" b`, but still joins doubled ones.
    const isAltered =
      text.startsWith('"') && !bytes.includes(text) && !bytes.includes(text.replaceAll('"', '""'));
    if (mayHaveRows || isAltered)
      throw brokenRow(
        number,
        `the quotes of cell ${index + 1} are ambiguous; add --backslash escape if they are part of the text${mayHaveRows ? ', or --backslash literal if they enclose it' : ''}`,
      );
  }
}

function readHeader(cells: readonly Cell[], separator: Separator, format: InputFormat): Header {
  const { type, names } = format;
  const positionOf = (index: number): string => `#${index + 1}`;
  for (const [index, { text }] of cells.entries())
    for (const name of [text, positionOf(index)]) names.note(name);
  names.requireAllSeen();
  const quotesStrings = cells.every(({ isQuoted }) => isQuoted);
  const columns = new Map<string, Column>();
  const unnamed: number[] = [];
  for (const [index, { text: name }] of cells.entries()) {
    const [target, other] = names.targetsOf(name);
    if (names.isIgnored(positionOf(index)) || (target !== 'id' && names.isIgnored(name))) continue;
    if (name.trim() === '') unnamed.push(index);
    else if (target === undefined || other !== undefined)
      throw usage(
        `${names.describeUnknown(name)}; rename the column, or name it in --ignore. The fields are ${Object.keys(type.fields).join(', ')}`,
      );
    else if (columns.has(target))
      throw usage(
        `the header has the column ${excerpt(target)} twice; remove one, or add --ignore '${positionOf(index)}'`,
      );
    else
      columns.set(target, {
        index,
        target,
        read: cellReaderOf(target, { separator, quotesStrings }, format),
      });
  }
  const id = columns.get('id');
  if (!id) throw usage(`the header has no column "id" to import: ${excerpt(cells.map(({ text }) => text))}`);
  const fields = [...columns.values()].filter((column) => column !== id);
  const mayQuoteAll = format.spellings.null === undefined && quotesStrings;
  return { cells, id, fields, unnamed, mayQuoteAll, hasQuotes: format.spellings.backslash !== 'escape' };
}

function readRow(row: Row, header: Header): InputLine {
  const { number, lastNumber, cells } = row;
  if (cells.length !== header.cells.length) {
    const extent = lastNumber > number ? `. The row extends to line ${lastNumber}` : '';
    const counts = `expected ${header.cells.length} cells, as in the header, got ${cells.length}`;
    throw brokenRow(number, counts + extent);
  }
  const filled = header.unnamed.find((index) => !isEmpty(cells[index]));
  if (filled !== undefined)
    throw usage(
      `column ${filled + 1} has no name, but line ${number} has the value ${excerpt(cells[filled]?.text ?? '')} in it; name the column, or add --ignore '#${filled + 1}'`,
    );
  const quotesAll = header.mayQuoteAll && cells.every(({ isQuoted }) => isQuoted);
  const valueOf = ({ index, read }: Column): Json =>
    quotesAll && cells[index]?.text === '' ? null : read(cells[index] as Cell);
  const readId = (): Json => {
    // Both come from files that were concatenated.
    if (cells[0]?.text.startsWith('\ufeff')) throw new BadLine('the row begins with a byte order mark');
    if (cells.every(({ text }, index) => text === header.cells[index]?.text))
      throw new BadLine('the row repeats the header');
    const id = valueOf(header.id);
    if (id === null) throw new BadLine(`there is no id in cell ${header.id.index + 1}`);
    if (header.hasQuotes && doubtfulId.test(id as string) && !cells[header.id.index]?.isQuoted)
      throw new BadLine(
        `the id ${excerpt(id)} looks like a part of a report, or a rounded number; correct the row, or put this id in quotes`,
      );
    return id;
  };
  return readLine(row, readId, () =>
    Object.fromEntries(header.fields.map((column) => [column.target, valueOf(column)])),
  );
}
