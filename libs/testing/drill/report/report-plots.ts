import { count, duration, escape, note, section } from './html.js';
import type { RegionTimeline } from '../measure.js';
import type { DrillReport } from './report.js';

/** One value per second; `null` if it is unknown. */
type Series = readonly (number | null)[];

interface Plot {
  readonly title: string;
  readonly explanation: string;
  readonly seriesOf: (region: RegionTimeline) => Series;
  readonly format: (value: number) => string;
  /** The class of the bars. */
  readonly kind: 'good' | 'bad' | 'neutral';
}

const plots: readonly Plot[] = [
  {
    title: 'Successful responses per second',
    explanation: 'Each row shows the clients near one region, even when another region responded.',
    seriesOf: ({ responses }) => responses,
    format: (value) => count(value, 'response'),
    kind: 'good',
  },
  {
    title: 'Failed requests per second',
    explanation: 'A request fails after all its attempts, and counts in the second of its last attempt.',
    seriesOf: ({ errors }) => errors,
    format: (value) => count(value, 'request'),
    kind: 'bad',
  },
  {
    title: 'Slowest request of each second',
    explanation: 'A request counts in the second in which it was sent. No fault exists before step 1.',
    seriesOf: ({ slowestMillis }) => slowestMillis,
    format: duration,
    kind: 'neutral',
  },
  {
    title: 'Events that each region is missing',
    explanation:
      'Each running region counts which of its events the others are missing. ' +
      'Grey means that no count was available.',
    seriesOf: ({ behind }) => behind,
    format: (value) => count(value, 'event'),
    kind: 'neutral',
  },
];

/** The timeline. Each plot has a row per region, because lines with equal values would hide each other. */
export function renderPlots({ timeline, steps }: DrillReport): string {
  const stepSeconds = steps.map(({ atMillis }) => atMillis / 1000);
  return plots.map((plot) => renderPlot(plot, timeline, stepSeconds)).join('\n');
}

/** A plot without a value above 0 is left out. */
function renderPlot(
  { title, explanation, seriesOf, format, kind }: Plot,
  timeline: DrillReport['timeline'],
  stepSeconds: readonly number[],
): string {
  const rows = Object.entries(timeline).map(([region, one]) => ({ region, series: seriesOf(one) }));
  const highest = Math.max(0, ...rows.flatMap(({ series }) => series.map((value) => value ?? 0)));
  if (highest === 0) return '';
  const seconds = Math.max(...rows.map(({ series }) => series.length));
  const marks = stepSeconds.map((x) => Math.min(x, seconds));
  const rules = marks.map((x) => `<line x1="${x}" x2="${x}" y1="0" y2="100"/>`).join('');
  const numbers = marks.map((x, index) => `<b style="left:${round((100 * x) / seconds)}%">${index + 1}</b>`);
  const drawn = rows.map(
    ({ region, series }) =>
      `<span>${escape(region)}</span><svg class="${kind}" viewBox="0 0 ${seconds} 100" preserveAspectRatio="none" role="img" aria-label="${escape(`${title}, ${region}`)}">${barsOf(series, highest)}${rules}</svg>`,
  );
  return section(
    title,
    note(`${explanation} A full bar is ${format(highest)}.`),
    `<div class="plot"><span>step</span><div class="marks">${numbers.join('')}</div>${drawn.join('')}
<span></span><div class="axis"><span>0 s</span><span>${seconds / 2} s</span><span>${seconds} s</span></div></div>`,
  );
}

function barsOf(series: Series, highest: number): string {
  const bar = (second: number, height: number): string => `M${second} 100v-${round(height)}h1V100z`;
  // A value above 0 stays visible beside a much higher one.
  const known = series.map((value, second) =>
    value ? bar(second, Math.max(2, (100 * value) / highest)) : '',
  );
  const unknown = series.map((value, second) => (value === null ? bar(second, 100) : ''));
  return `<path d="${known.join('')}"/><path class="unknown" d="${unknown.join('')}"/>`;
}

const round = (value: number): number => Math.round(value * 100) / 100;
