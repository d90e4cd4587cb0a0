import type { WriteAtRisk } from './lost-writes.js';
import type { Measured, RegionTimeline } from './measure.js';
import { labelOf, valueText, type Check, type DrillReport, type StepReport } from './report.js';

const colors = ['#0a6ebd', '#c2570c', '#2e7d32', '#7b3fa0', '#b3261e', '#5b6b7a'];

/** The report as one HTML file without scripts and without other files. */
export function renderReport(report: DrillReport): string {
  const { name, passed, failures, checks, total, steps, errors, end, timeline, startedAt } = report;
  const regions = Object.keys(timeline);
  const charts = [
    ['Successful responses per second', ({ responses }: RegionTimeline) => responses],
    ['Failed requests per second', (region: RegionTimeline) => region.errors],
    ['Events that a region has not received', ({ behind }: RegionTimeline) => behind],
  ] as const;
  return `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>${escape(name)}</title>
<style>
  body { font: 16px/1.5 system-ui, sans-serif; margin: 0 auto; padding: 1rem; max-width: 52rem; color: #1b2733; background: #fff; }
  h1 { font-size: 1.5rem; line-height: 1.2; } h2 { font-size: 1.15rem; margin: 2.2rem 0 .4rem; } h3 { font-size: 1rem; margin: 1.4rem 0 .2rem; }
  p { margin: .3rem 0; } .passed { color: #2e7d32; } .failed { color: #b3261e; } .note { color: #5b6b7a; font-size: .9rem; }
  table { border-collapse: collapse; width: 100%; font-size: .9rem; } td, th { text-align: right; padding: .25rem 0 .25rem .6rem; border-bottom: 1px solid #dde4ea; }
  td:first-child, th:first-child { text-align: left; padding-left: 0; } .long td:first-child { overflow-wrap: anywhere; } td:not(:first-child) { white-space: nowrap; }
  th { font-weight: 600; vertical-align: bottom; line-height: 1.25; } section, figure, tr { break-inside: avoid; } h2 { break-after: avoid; }
  figure { margin: 1rem 0; } figcaption { display: flex; justify-content: space-between; gap: 1rem; font-size: .9rem; } figcaption span + span { white-space: nowrap; }
  svg { display: block; width: 100%; height: 7rem; background: #f4f7f9; } polyline { fill: none; stroke-width: 2; stroke-linecap: round; }
  .step { stroke: #5b6b7a; stroke-dasharray: 3 3; } polyline, .step { vector-effect: non-scaling-stroke; }
  .marks { position: relative; height: 1.4rem; font-size: .85rem; } .marks span { position: absolute; transform: translateX(-50%); }
  .axis { display: flex; justify-content: space-between; font-size: .8rem; color: #5b6b7a; } .legend span { display: inline-block; margin-right: 1rem; }
  @media print { body { max-width: none; padding: 0; font-size: 11pt; } * { print-color-adjust: exact; } }
</style>
<h1>${escape(name)}</h1>
<p><strong class="${passed ? 'passed">Passed' : 'failed">Failed'}</strong> <span class="note">${startedAt.slice(0, 16).replace('T', ' ')} UTC</span></p>
${failures.length === 0 ? '' : `<ul class="failed">${failures.map((one) => `<li>${escape(one)}</li>`).join('')}</ul>`}
${nextSteps(report)}
<h2>Expected and measured</h2>
${table(
  ['', 'expected at most', 'measured', ''],
  checks.map((check) => [
    ...[labelOf(check), valueText(check.name, check.expectedAtMost)],
    check.measured === null ? 'not measured' : valueText(check.name, check.measured),
    check.passed ? 'passed' : 'failed',
  ]),
)}
<p class="note">${total.requests} requests, ${total.acknowledgedWrites} acknowledged writes, half of the responses within ${total.p50Millis} ms.${
    end === null
      ? ''
      : ` ${seconds(end.convergedMillis)} after the last request, every region had everything. ${count(end.conflicts, 'conflict')} between concurrent writes.`
  }</p>
${numbers(total, report.operations)}
<h2>Timeline</h2>
<p class="legend">${regions.map((region, index) => `<span style="color:${colorOf(index)}">━ ${escape(region)}</span>`).join('')}</p>
<p class="legend">${steps.map(({ name: step }, index) => `<span><b>${index + 1}</b> ${escape(step)}</span>`).join('')}</p>
${charts.map(([title, valuesOf]) => chart(title, Object.values(timeline).map(valuesOf), steps)).join('')}
<p class="note">Requests count for the region nearest to the client, also when another region responded.</p>
<h2>Steps</h2>
${steps.map(describeStep).join('')}
<p class="note">The numbers of a step cover the time until the next one. The time to recover is the longest time in which requests were due and none succeeded, of all clients of one region, or in which a single one waited. It counts in the step in which it began. A read is stale if it is missing a write that had been acknowledged before it was sent.</p>
${
  Object.keys(errors).length === 0
    ? ''
    : `<h2>Errors</h2>${table(
        ['message', 'requests'],
        Object.entries(errors).map(([message, requests]) => [message, String(requests)]),
        'long',
      )}`
}
${
  end === null || end.lostWrites.length === 0
    ? ''
    : `<h2>Lost writes</h2>${table(
        ['write', 'acknowledged by', 'missing in'],
        end.lostWrites.map((one) => [nameOf(one), one.acknowledgedBy, `${one.missingIn} (${one.state})`]),
        'long',
      )}`
}
${differences(end?.differences ?? [])}
${writesAtRisk(steps)}
</html>
`;
}

function describeStep(step: StepReport, index: number): string {
  const { name, atMillis, tookMillis, detected, operations, writesAtRisk: atRisk } = step;
  const problem =
    detected === null
      ? ''
      : `<p>Detected after ${seconds(detected.afterMillis)}: ${escape(detected.problem)}.</p>`;
  const risk =
    atRisk.length === 0
      ? ''
      : `<p>${count(atRisk.length, 'acknowledged write')} at risk: only one region had ${atRisk.length === 1 ? 'it' : 'them'}.</p>`;
  return `<section><h3>${index + 1}. ${escape(name)}</h3>
<p class="note">at ${seconds(atMillis)}, took ${seconds(tookMillis)}</p>${problem}${risk}
${numbers(step, operations)}</section>
`;
}

/** Renders the table of measurements, for each operation and for all requests together. */
function numbers(all: Measured, operations: Readonly<Record<string, Measured>>): string {
  const rows = Object.entries(operations);
  return table(
    ['', 'time to recover', '99% within', 'failed', 'stale reads'],
    [...rows, ...(rows.length === 1 ? [] : [['all requests', all] as const])].map(([operation, measured]) => [
      operation,
      ...cellsOf(measured),
    ]),
  );
}

function cellsOf({ longestPauseMillis, p99Millis, failedRequests, staleReads }: Measured): readonly string[] {
  return [seconds(longestPauseMillis), seconds(p99Millis), String(failedRequests), String(staleReads)];
}

const rowsMax = 200;

function writesAtRisk(steps: readonly StepReport[]): string {
  const rows = steps.flatMap((step) =>
    step.writesAtRisk.map((one) => [`${nameOf(one)}: ${step.name}`, one.acknowledgedBy]),
  );
  if (rows.length === 0) return '';
  return `<h2>Writes at risk</h2>
<p class="note">They would have been lost if the database of the region that acknowledged them had been lost during the step.</p>
${firstRows(['write and step', 'only in'], rows)}`;
}

function differences(names: readonly string[]): string {
  if (names.length === 0) return '';
  const rows = names.map((name) => [name]);
  return `<h2>Differences between regions</h2>${firstRows(['entity or conflict'], rows)}`;
}

function firstRows(head: readonly string[], rows: readonly (readonly string[])[]): string {
  const rest =
    rows.length > rowsMax ? `<p class="note">${rows.length - rowsMax} more are in the JSON file.</p>` : '';
  return table(head, rows.slice(0, rowsMax), 'long') + rest;
}

const nameOf = ({ type, id, mutationId }: WriteAtRisk): string => `${type} ${id}, ${mutationId}`;

const repeat =
  'Times are longer while the machine is busy. Run the drill again without other work. If a time is still too long, compare it with "How long it takes" in the runbook of the event.';

const reportBug = 'Report this as a bug of Atoll, with the JSON file beside this report.';

/** The advice for each number that is higher than expected. */
const advice = {
  failedRequests: 'The messages of the failed requests are under "Errors", at the end of this report.',
  p99Millis: repeat,
  longestPauseMillis: repeat,
  convergedMillis: repeat,
  staleReads:
    'Only strong reads, and reads in the session of a write, always contain recent writes. Use one of them where your service cannot accept stale reads.',
  nonLinearizable: `Writes and strong reads of strong types must be linearizable; other requests need not be. ${reportBug}`,
  lostWrites: `No acknowledged write may be lost. ${reportBug}`,
  differences: `Regions must be equal at the end, unless other clients write. ${reportBug}`,
  forks: 'A database has used the numbers of its events twice. Follow the runbook atoll-fork.',
  conflicts: 'Concurrent writes changed the same field. Choose a policy that merges them, or a strong type.',
} as const satisfies Readonly<Record<Check['name'], string>>;

function nextSteps({ checks, end }: DrillReport): string {
  const failed = checks.filter(({ passed, measured }) => !passed && measured !== null);
  const items = new Set([
    ...(end === null
      ? ['The drill did not reach its end. Correct what is named above, and run it again.']
      : []),
    ...failed.map(({ name }) => advice[name]),
  ]);
  if (items.size === 0) return '';
  return `<h2>What to do next</h2><ul>${[...items].map((one) => `<li>${escape(one)}</li>`).join('')}</ul>`;
}

/** One line per region, and a mark per step. */
function chart(
  title: string,
  lines: readonly (readonly (number | null)[])[],
  steps: DrillReport['steps'],
): string {
  const width = Math.max(1, ...lines.map((values) => values.length));
  const highest = Math.max(0, ...lines.flat().map((value) => value ?? 0));
  const marks = steps.map(({ atMillis }) => atMillis / 1000);
  const drawn = lines.flatMap((values, index) =>
    unbroken(values).map((points) => {
      // A line to itself shows a single point as a dot.
      const path = [...points, ...points.slice(-1)].map(
        ([second, value]) => `${second + 0.5},${round(98 - (96 * value) / Math.max(1, highest))}`,
      );
      return `<polyline stroke="${colorOf(index)}" points="${path.join(' ')}"/>`;
    }),
  );
  const rules = marks.map((x) => `<line class="step" x1="${x}" x2="${x}" y1="0" y2="100"/>`);
  const numbers = marks.map(
    (x, index) => `<span style="left:${round((100 * x) / width)}%">${index + 1}</span>`,
  );
  return `<figure><figcaption><span>${title}</span><span>highest: ${highest}</span></figcaption>
<div class="marks">${numbers.join('')}</div>
<svg viewBox="0 0 ${width} 100" preserveAspectRatio="none" role="img" aria-label="${title}">${rules.join('')}${drawn.join('')}</svg>
<div class="axis"><span>0 s</span><span>${width} s</span></div>
</figure>
`;
}

/** The parts of a line between seconds without a value. */
function unbroken(values: readonly (number | null)[]): readonly (readonly [number, number])[][] {
  const parts: [number, number][][] = [[]];
  for (const [second, value] of values.entries()) {
    if (value === null) parts.push([]);
    else parts.at(-1)?.push([second, value]);
  }
  return parts.filter((part) => part.length > 0);
}

/** @param kind `long` if the first column has words that are wider than a phone */
function table(heads: readonly string[], rows: readonly (readonly string[])[], kind?: 'long'): string {
  const row = (cells: readonly string[], tag: string): string =>
    `<tr>${cells.map((cell) => `<${tag}${cell === 'failed' && tag === 'td' ? ' class="failed"' : ''}>${escape(cell)}</${tag}>`).join('')}</tr>`;
  return `<table${kind === undefined ? '' : ` class="${kind}"`}>${row(heads, 'th')}${rows.map((cells) => row(cells, 'td')).join('')}</table>`;
}

const colorOf = (index: number): string => colors[index % colors.length] ?? '';
const round = (value: number): number => Math.round(value * 100) / 100;
const seconds = (millis: number): string =>
  millis < 1000 ? `${millis} ms` : `${(millis / 1000).toFixed(1)} s`;
const count = (number: number, noun: string): string => `${number} ${noun}${number === 1 ? '' : 's'}`;

function escape(text: string): string {
  return text.replaceAll(/[&<>"]/g, (character) => `&#${character.charCodeAt(0)};`);
}
