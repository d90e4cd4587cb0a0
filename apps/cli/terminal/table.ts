export interface Table {
  readonly columns: readonly string[];
  readonly rows: readonly (readonly string[])[];
}

/** Wider cells are truncated and end with `…`. */
const cellWidthMax = 72;

/** Formats a table in columns, two spaces apart, without trailing spaces. */
export function formatTable(table: Table, indent = ''): readonly string[] {
  const all = [table.columns, ...table.rows].map((row) => row.map(shorten));
  const widths = table.columns.map((_, column) => Math.max(...all.map((row) => widthOf(row[column] ?? ''))));
  return all.map((row) => {
    const cells = row.map((cell, column) => cell + ' '.repeat((widths[column] ?? 0) - widthOf(cell)));
    return (indent + cells.join('  ')).trimEnd();
  });
}

function shorten(cell: string): string {
  const line = cell.replaceAll('\n', ' ');
  const characters = [...line];
  return characters.length <= cellWidthMax ? line : `${characters.slice(0, cellWidthMax - 1).join('')}…`;
}

/** Counts code points, not UTF-16 units. Wide characters count as one. */
function widthOf(cell: string): number {
  return [...cell].length;
}
