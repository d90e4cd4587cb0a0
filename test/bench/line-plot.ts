import { escapeXml, renderSvg, textColour } from './plot.js';

/** Durations against load, in panels side by side. Both axes are logarithmic, and the same in all panels. */
export interface LinePlot {
  readonly panels: readonly {
    readonly title: string;
    readonly series: readonly { readonly label: string; readonly points: readonly Point[] }[];
  }[];
}

interface Point {
  readonly perSecond: number;
  /** In milliseconds. */
  readonly p50: number;
  readonly p99: number;
}

const [panelWidth, height] = [400, 400];
/** The area of the lines within a panel. */
const [left, right, top, bottom] = [76, 392, 40, 320];
const colours = ['#2f81f7', '#d9770b', '#1a9e77', '#c661ad'];
const dashes = { p50: 'none', p99: '6 4' };

export function renderLinePlot({ panels }: LinePlot): string {
  const allSeries = panels.flatMap(({ series }) => series);
  const labels = [...new Set(allSeries.map(({ label }) => label))];
  const colourOf = (label: string): string => colours[labels.indexOf(label)] ?? textColour;
  const allPoints = allSeries.flatMap(({ points }) => points);
  const rates = [...new Set(allPoints.map(({ perSecond }) => perSecond))];
  const ticks = ticksAround(allPoints.flatMap(({ p50, p99 }) => [p50, p99]));
  const x = logarithmicScale(rates, left + 16, right - 16);
  const y = logarithmicScale(ticks, bottom, top);

  const axes = [
    ...ticks.flatMap((millis) => [
      `<path d="M${left} ${y(millis)}H${right}" stroke="${textColour}" stroke-opacity="0.25"/>`,
      `<text x="${left - 6}" y="${y(millis) + 4}" text-anchor="end">${millis.toLocaleString('en')} ms</text>`,
    ]),
    ...rates.map(
      (rate) =>
        `<text x="${x(rate)}" y="${bottom + 18}" text-anchor="middle">${rate.toLocaleString('en')}</text>`,
    ),
    `<text x="${(left + right) / 2}" y="${bottom + 36}" text-anchor="middle">writes per second</text>`,
  ];
  const curve = (label: string, points: readonly Point[], of: keyof typeof dashes): readonly string[] => [
    line(
      points.map((point) => `${x(point.perSecond)},${y(point[of])}`).join(' '),
      colourOf(label),
      dashes[of],
    ),
    ...points.map(
      (point) => `<circle cx="${x(point.perSecond)}" cy="${y(point[of])}" r="3" fill="${colourOf(label)}"/>`,
    ),
  ];
  return renderSvg(panels.length * panelWidth, height, [
    ...panels.flatMap(({ title, series }, index) => [
      `<g transform="translate(${index * panelWidth})">`,
      `<text x="${left}" y="22" font-size="14" font-weight="bold">${escapeXml(title)}</text>`,
      ...axes,
      ...series.flatMap(({ label, points }) => [
        ...curve(label, points, 'p50'),
        ...curve(label, points, 'p99'),
      ]),
      '</g>',
    ]),
    ...legend([
      ...labels.map((label) => ({ label, colour: colourOf(label), dash: dashes.p50 })),
      ...Object.entries(dashes).map(([label, dash]) => ({ label, colour: textColour, dash })),
    ]),
  ]);
}

function legend(
  entries: readonly Readonly<Record<'label' | 'colour' | 'dash', string>>[],
): readonly string[] {
  const y = height - 16;
  let next = left;
  return entries.flatMap(({ label, colour, dash }) => {
    const x = next;
    next += 60 + 6 * label.length;
    return [
      line(`${x},${y} ${x + 26},${y}`, colour, dash),
      `<text x="${x + 32}" y="${y + 4}">${escapeXml(label)}</text>`,
    ];
  });
}

function line(points: string, colour: string, dash: string): string {
  return `<polyline points="${points}" fill="none" stroke="${colour}" stroke-width="2" stroke-dasharray="${dash}"/>`;
}

/** The part of the series 1, 2, 5, 10, 20 that encloses the values. */
function ticksAround(values: readonly number[]): readonly number[] {
  const ticks = [0.1, 1, 10, 100, 1_000, 10_000, 100_000].flatMap((power) => [power, 2 * power, 5 * power]);
  const [low, high] = [Math.min(...values), Math.max(...values)];
  return ticks.filter((_, at) => (ticks[at + 1] ?? Infinity) > low && (ticks[at - 1] ?? 0) < high);
}

/** Maps the lowest value to the position `from`, and the highest to `to`. */
function logarithmicScale(values: readonly number[], from: number, to: number): (value: number) => number {
  const [low, high] = [Math.min(...values), Math.max(...values)];
  return (value) =>
    Math.round(from + (to - from) * (low === high ? 0.5 : Math.log(value / low) / Math.log(high / low)));
}
