import { CsvError, parse } from 'csv-parse/sync';
import { entityIdLengthMax } from '@atoll/core/events/event-codec.js';
import { isWellFormed } from '@atoll/core/encoding/text-limits.js';
import { InputError, readInputText } from './input-file.js';

/** One line of an invoice. */
export interface RetailLine {
  readonly invoice: string;
  readonly stockCode: string;
  /** Negative for returned goods. */
  readonly quantity: number;
  /** Id of the cart: the customer, or the invoice if there is none. */
  readonly cart: string;
}

const columnsNeeded = ['invoice', 'stock_code', 'quantity', 'customer'] as const;

/**
 * Reads a CSV file with the columns of the Online Retail data set; further columns are allowed, in any order.
 *
 * @throws InputError naming the line.
 */
export async function readRetailFile(path: string): Promise<readonly RetailLine[]> {
  return parseRetail(await readInputText(path), path);
}

export function parseRetail(text: string, name: string): readonly RetailLine[] {
  const [head, ...rows] = parseCsv(text, name);
  if (!head) throw new InputError(`${name}: the file is empty`);
  const places = columnsNeeded.map((column) => head.cells.indexOf(column));
  const missing = columnsNeeded.filter((_, index) => places[index] === -1);
  if (missing.length > 0) {
    throw new InputError(
      `${name}:1: no column ${missing.join(', ')}; expected a first line like ` +
        'invoice,stock_code,description,quantity,invoiced_at,unit_price,customer,country',
    );
  }
  const lines: RetailLine[] = [];
  for (const { cells, line } of rows) {
    if (cells.length !== head.cells.length) {
      throw new InputError(`${name}:${line}: ${cells.length} cells, but the header has ${head.cells.length}`);
    }
    const [invoice = '', stockCode = '', quantity = '', customer = ''] = places.map((place) => cells[place]);
    lines.push(readLine({ invoice, stockCode, quantity, customer }, `${name}:${line}`));
  }
  if (lines.length === 0) throw new InputError(`${name}: no data after the header line`);
  return lines;
}

function readLine(
  cells: { invoice: string; stockCode: string; quantity: string; customer: string },
  place: string,
): RetailLine {
  const { invoice, stockCode, customer } = cells;
  const quantity = Number(cells.quantity);
  if (!/^-?\d+$/.test(cells.quantity) || !Number.isSafeInteger(quantity)) {
    throw new InputError(`${place}: the quantity ${JSON.stringify(cells.quantity)} is not an integer`);
  }
  const cart = customer === '' ? invoice : customer;
  for (const [column, id] of [
    ['stock_code', stockCode],
    ['customer or invoice', cart],
  ] as const) {
    if (id === '' || id.length > entityIdLengthMax || !isWellFormed(id)) {
      throw new InputError(`${place}: ${column} ${JSON.stringify(id.slice(0, 80))} cannot be an id`);
    }
  }
  return { invoice, stockCode, quantity, cart };
}

interface CsvRow {
  readonly cells: readonly string[];
  /** Line number of the end of the row, from 1. */
  readonly line: number;
}

/** Blank lines are skipped. */
function parseCsv(text: string, name: string): readonly CsvRow[] {
  const rows: CsvRow[] = [];
  try {
    parse(text, {
      record_delimiter: ['\r\n', '\n', '\r'],
      relax_column_count: true,
      skip_empty_lines: true,
      on_record: (cells, { lines }) => void rows.push({ cells, line: lines }),
    });
  } catch (error) {
    throw error instanceof CsvError ? new InputError(`${name}: ${error.message}`) : error;
  }
  return rows;
}
