import { spreadOf, type Spread } from './statistics.js';

/** One bar per contender, with a line from the lowest to the highest round. */
export interface BarPlot {
  readonly title: string;
  readonly unit: string;
  readonly bars: readonly {
    readonly label: string;
    readonly value: Pick<Spread, 'median' | 'low' | 'high'>;
  }[];
}

const [width, labelWidth, valueWidth, rowHeight, headHeight] = [760, 270, 130, 26, 44];

/** Readable on light and dark pages. */
export const textColour = '#777';

export function renderBarPlot({ title, unit, bars }: BarPlot): string {
  const room = width - labelWidth - valueWidth;
  const highest = Math.max(...bars.map(({ value }) => value.high), Number.MIN_VALUE);
  const x = (value: number): number => Math.round(labelWidth + (room * value) / highest);
  const height = headHeight + bars.length * rowHeight + 12;
  const rows = bars.map(({ label, value }, index) => {
    const top = headHeight + index * rowHeight;
    const middle = top + rowHeight / 2;
    return [
      `<text x="${labelWidth - 8}" y="${middle + 4}" text-anchor="end">${escapeXml(label)}</text>`,
      `<rect x="${labelWidth}" y="${top + 5}" width="${x(value.median) - labelWidth}" height="${rowHeight - 10}" fill="#3b82c4"/>`,
      `<path d="M${x(value.low)} ${middle}H${x(value.high)}" stroke="#e08a1e" stroke-width="2"/>`,
      `<text x="${x(Math.max(value.high, value.median)) + 6}" y="${middle + 4}">${Number(value.median.toPrecision(3))} ${escapeXml(unit)}</text>`,
    ].join('');
  });
  return renderSvg(width, height, [`<text x="8" y="20" font-size="14">${escapeXml(title)}</text>`, ...rows]);
}

export function renderSvg(svgWidth: number, height: number, elements: readonly string[]): string {
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${svgWidth} ${height}" width="${svgWidth}" height="${height}" font-family="sans-serif" font-size="12" fill="${textColour}">`,
    ...elements,
    '</svg>\n',
  ].join('\n');
}

export function escapeXml(text: string): string {
  return text.replaceAll('&', '&amp;').replaceAll('<', '&lt;').replaceAll('>', '&gt;');
}

export function barsOf(values: Readonly<Record<string, readonly number[]>>): BarPlot['bars'] {
  return Object.entries(values).map(([label, all]) => ({ label, value: spreadOf(all) }));
}
