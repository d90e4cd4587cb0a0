import { formatList } from '@atoll/client/admin';
import { rpoMillisOf, type LossCause, type LostWrite } from '../data-loss.js';
import { count, duration, escape, note, section, table } from './html.js';
import type { Measured } from '../measure.js';
import { renderPlots } from './report-plots.js';
import {
  describeRpo,
  describeRto,
  labelOf,
  valueText,
  type Check,
  type DrillReport,
  type StepReport,
} from './report.js';

const style = `
  body { font: 15px/1.45 system-ui, sans-serif; margin: 0 auto; padding: 1rem; max-width: 52rem; color: #1b2733; background: #fff; }
  h1 { font-size: 1.5rem; line-height: 1.2; margin: .5rem 0 .8rem; } h2 { font-size: 1.1rem; margin: 1.5rem 0 .3rem; break-after: avoid; }
  p, ul { margin: .3rem 0; } p, li, dd, code { overflow-wrap: anywhere; } code { font-size: .85em; }
  .passed { color: #2e7d32; } .failed { color: #b3261e; } .note, dt { color: #55636f; } .note { font-size: .88rem; }
  dl { display: grid; grid-template-columns: auto 1fr; gap: .1rem 1rem; margin: 0; } dd { margin: 0; }
  table { border-collapse: collapse; width: 100%; font-size: .88rem; } td, th { padding: .25rem 0 .25rem .6rem; border-bottom: 1px solid #dde4ea; text-align: left; vertical-align: top; }
  td:first-child, th:first-child { padding-left: 0; } th { font-weight: 600; vertical-align: bottom; line-height: 1.25; }
  .numbers :is(td, th):not(:first-child) { text-align: right; } .numbers td:not(:first-child) { white-space: nowrap; }
  td .note, dd .note { margin: 0; } section, tr { break-inside: avoid; }
  .plot { display: grid; grid-template-columns: auto 1fr; gap: .25rem .6rem; align-items: center; font-size: .85rem; }
  svg { display: block; width: 100%; height: 2.4rem; border-bottom: 1px solid #55636f; }
  .good { fill: #66a86a; } .bad { fill: #c9453d; } .neutral { fill: #4f8fc4; } .unknown { fill: #e3e7ea; }
  line { stroke: #1b2733; stroke-dasharray: 3 3; vector-effect: non-scaling-stroke; }
  .marks { position: relative; height: 1.2rem; } .marks b { position: absolute; transform: translateX(-50%); }
  .axis { display: flex; justify-content: space-between; color: #55636f; }
  @media screen and (max-width: 30rem) { td, th { overflow-wrap: anywhere; padding-left: .3rem; } table { font-size: .8rem; } }
  @page { margin: 15mm; }
  @media print { html { font-size: 13px; } body { max-width: none; padding: 0 1px; font-size: 1rem; } * { print-color-adjust: exact; } }
`;

/**
 * The report as one HTML file without scripts and without other files. It begins with what an auditor asks
 * for.
 */
export function renderReport(report: DrillReport): string {
  const parts = [
    describeRun(report),
    describeSteps(report),
    describeResult(report),
    describeVerdict(report),
    describeLostWrites(report.end?.lostWrites ?? []),
    describeNextSteps(report),
    describeLoad(report),
    ...numbersByStep.map((numbers) => describeByStep(report, numbers)),
    describeWritesAtRisk(report),
    renderPlots(report),
    describeErrors(report),
    describeDifferences(report.end?.differences ?? []),
  ];
  return `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>${escape(report.name)}</title>
<style>${style}</style>
<h1>${escape(report.name)}</h1>
${parts.filter((part) => part !== '').join('\n')}
</html>
`;
}

const verdictOf = (passed: boolean): string =>
  `<strong class="${passed ? 'passed">passed' : 'failed">failed'}</strong>`;

function definitions(entries: Readonly<Record<string, string>>): string {
  const items = Object.entries(entries).map(([term, html]) => `<dt>${term}</dt><dd>${html}</dd>`);
  return `<dl>${items.join('')}</dl>`;
}

const list = (texts: Iterable<string>): string =>
  `<ul>${[...texts].map((text) => `<li>${escape(text)}</li>`).join('')}</ul>`;

function describeRun({ deployment, timeline, versions, startedAt, tookMillis }: DrillReport): string {
  return definitions({
    Deployment: escape(`${deployment}, in ${formatList(Object.keys(timeline))}`),
    Version: escape(`Atoll ${formatList(versions)}`),
    Time: `${startedAt.slice(0, 19).replace('T', ' ')} UTC, for ${duration(tookMillis)}`,
  });
}

const nameOf = ({ name }: StepReport, index: number): string => escape(`${index + 1}. ${name}`);

/** The JSON file has the whole text. In `us reports for DNS: …`, the problem follows the first colon. */
const withoutDetails = (problem: string): string =>
  problem.split(': ', / reports for /.test(problem) ? 2 : 1).join(': ');

function describeSteps({ steps }: DrillReport): string {
  const rows = steps.map((step, index) => [
    `${nameOf(step, index)}${note(`at ${duration(step.atMillis)}, took ${duration(step.tookMillis)}`)}`,
    step.commands.map((command) => `<code>${escape(command)}</code>`).join('<br>'),
    step.detected === null
      ? `none${step.mayGoUnnoticed ? ', which the plan allows' : ''}`
      : `after ${duration(step.detected.afterMillis)}${note(withoutDetails(step.detected.problem))}`,
  ]);
  return section('Faults and repairs', table('text', ['step', 'command', 'first new symptom'], rows));
}

function describeResult(report: DrillReport): string {
  return section(
    'RPO and RTO',
    definitions({
      RPO: `<strong>${describeRpo(report)}</strong>${note('The age of the oldest lost write when its region was lost.')}`,
      RTO: `<strong>${describeRto(report)}</strong>${note("The longest time that any region's clients waited for a successful response.")}`,
    }),
  );
}

function describeVerdict({ passed, failures, checks }: DrillReport): string {
  const rows = checks.map((check) => [
    escape(labelOf(check)),
    valueText(check.name, check.expectedAtMost),
    check.measured === null
      ? `not ${check.untested ? 'tested' : 'measured'}`
      : valueText(check.name, check.measured),
    verdictOf(check.passed),
  ]);
  return `<section><h2>Verdict: ${verdictOf(passed)}</h2>
${failures.length === 0 ? '' : list(failures)}
${rows.length === 0 ? note('The drill has no targets.') : table('numbers', ['target', 'at most', 'measured', 'result'], rows)}</section>`;
}

const reportBug = 'Report this as a bug in Atoll, with the JSON file beside this report.';

const explanations = {
  'no-acks':
    "had no acks. Only the region that acknowledged such a write has it at first, so the write can be lost with that region's database. " +
    "The option acks: '1', or a strong type, would have prevented that: the write then succeeds only if a second region has it.",
  'too-few-acks':
    "had acks or a strong type, but too few copies for this failure. With acks: 'all', a write survives while any database does.",
  'broken-promise': `should have survived this failure. ${reportBug}`,
} as const satisfies Readonly<Record<LossCause, string>>;

function describeLostWrites(lost: readonly LostWrite[]): string {
  if (lost.length === 0) return '';
  const labelsOf = ({ operation, acknowledgedBy, acks, isStrong }: LostWrite): readonly string[] =>
    [operation, acknowledgedBy, acks ?? (isStrong ? 'strong type' : 'none')].map(escape);
  const groups = Map.groupBy(lost, (one) => labelsOf(one).join('\n'));
  const rows = [...groups.values()].map((writes) => [
    ...labelsOf(writes[0]!),
    String(writes.length),
    valueText('rpoMillis', rpoMillisOf(writes)),
  ]);
  const causes = [...Map.groupBy(lost, ({ cause }) => cause)].map(
    ([cause, { length }]) => `<p>${escape(`${count(length, 'lost write')} ${explanations[cause]}`)}</p>`,
  );
  return section(
    'Lost writes',
    ...causes,
    table('numbers', ['operation', 'acknowledged by', 'acks', 'writes', 'oldest'], rows),
    note('The JSON file beside this report lists each lost write, with its entity and its mutation id.'),
  );
}

const repeat =
  'Compare the latency before the first step. If it is already high, the machine is too slow: run the drill again without other work. ' +
  'Otherwise compare the time with "How long it takes" in the runbook of the event.';

/** The advice for each number that is higher than expected. The lost writes have their own section. */
const advice = {
  rpoMillis: undefined,
  lostWrites: undefined,
  failedRequests: 'The messages of the failed requests are under "Errors", at the end of this report.',
  p99Millis: repeat,
  rtoMillis: repeat,
  convergedMillis: repeat,
  staleReads:
    'Only strong reads, and reads in the session of a write, always contain recent writes. Use one of them where your service cannot accept stale reads.',
  nonLinearizable:
    'Only the writes and the strong reads of strong types are linearizable. If the operation has no other requests, a guarantee is broken: send us the JSON file beside this report.',
  differences:
    'The regions can differ while other clients write. If none did, follow the runbook atoll-regions-differ.',
  forks: 'A database has reused event numbers. Follow the runbook atoll-fork.',
  conflicts: 'Concurrent writes changed the same field. Choose a policy that merges them, or a strong type.',
} as const satisfies Readonly<Record<Check['name'], string | undefined>>;

function describeNextSteps({ checks, end }: DrillReport): string {
  const exceeded = checks.filter(({ passed, measured }) => !passed && measured !== null);
  const items = new Set([
    ...(end === null ? ['The drill did not finish. Fix the problems listed above, and run it again.'] : []),
    ...(checks.some(({ untested }) => untested)
      ? [
          'A target was not tested. Change the load or the steps, or remove the target. The load must return what it writes and reads.',
        ]
      : []),
    ...exceeded.flatMap(({ name }) => advice[name] ?? []),
  ]);
  return items.size === 0 ? '' : section('What to do next', list(items));
}

function describeLoad({ total, operations, warmUp, end }: DrillReport): string {
  const rows = withTotal(operations, total).map(([name, measured]) => [
    escape(name),
    ...[measured.requests, measured.failedRequests, measured.acknowledgedWrites].map(String),
  ]);
  const ending =
    end === null
      ? ''
      : ` The regions had converged ${duration(end.convergedMillis)} after the last request, with ${count(end.conflicts, 'conflict')} between concurrent writes.`;
  const unverified =
    total.unverifiedResults === 0
      ? ''
      : `<p>The drill could not verify the writes of ${count(total.unverifiedResults, 'result')}. It verifies only the writes and reads that the load returns.</p>`;
  return section(
    'Load',
    table('numbers', ['operation', 'requests', 'failed', 'acknowledged writes'], rows),
    unverified,
    note(
      'The clients near each region had the addresses of all regions. ' +
        `The table leaves out ${count(warmUp.requests, 'request')} of the warm-up.${ending}`,
    ),
  );
}

function withTotal(operations: Readonly<Record<string, Measured>>, total: Measured): [string, Measured][] {
  const rows = Object.entries(operations);
  return rows.length === 1 ? rows : [...rows, ['all', total]];
}

interface NumbersByStep {
  readonly title: string;
  readonly explanation: string;
  readonly cellOf: (measured: Measured) => string;
}

const numbersByStep: readonly NumbersByStep[] = [
  {
    title: 'Latency',
    explanation:
      '99% of the successful requests took at most this long. A row covers the time until the next step.',
    cellOf: ({ requests, failedRequests, p99Millis }) =>
      requests === failedRequests ? '–' : duration(p99Millis),
  },
  {
    title: 'Longest pause',
    explanation:
      'In a pause, the clients near one region get no successful response, or a single request waits. It counts in the step in which it began. The longest one is the RTO.',
    cellOf: ({ longestPauseMillis }) => duration(longestPauseMillis),
  },
  {
    title: 'Failed requests',
    explanation: 'They count in the step in which they were sent.',
    cellOf: ({ failedRequests }) => String(failedRequests),
  },
  {
    title: 'Stale reads',
    explanation: 'A read is stale if it is missing a write that had been acknowledged before it was sent.',
    cellOf: ({ staleReads }) => String(staleReads),
  },
];

/** A row per step, and a column per operation. A table of zeros is left out. */
function describeByStep(
  { operations, beforeSteps, steps }: DrillReport,
  { title, explanation, cellOf }: NumbersByStep,
): string {
  const names = Object.keys(operations);
  const cells = [beforeSteps, ...steps].map((period) =>
    names.map((name) => (period.operations[name] ? cellOf(period.operations[name]) : '–')),
  );
  if (cells.flat().every((cell) => cell === '0' || cell === '–')) return '';
  const labels = ['before the first step', ...steps.map(nameOf)];
  const rows = labels.map((label, index) => [label, ...(cells[index] ?? [])]);
  return section(title, note(explanation), table('numbers', ['step', ...names], rows));
}

function describeWritesAtRisk({ steps }: DrillReport): string {
  const rows = steps.flatMap((step, index) =>
    [...Map.groupBy(step.writesAtRisk, ({ acknowledgedBy }) => acknowledgedBy)].map(
      ([region, { length }]) => [nameOf(step, index), escape(region), String(length)],
    ),
  );
  if (rows.length === 0) return '';
  return section(
    'Writes at risk',
    note(
      'At the end of the step, these acknowledged writes were more than a second old, and no other region had them. A write counts in its first step.',
    ),
    table('numbers', ['step', 'acknowledged by', 'writes'], rows),
  );
}

function describeErrors({ errors }: DrillReport): string {
  const rows = Object.entries(errors).map(([message, requests]) => [
    `<p>${escape(message)}</p>`,
    String(requests),
  ]);
  return rows.length === 0 ? '' : section('Errors', table('numbers', ['message', 'requests'], rows));
}

const differencesMax = 50;

function describeDifferences(names: readonly string[]): string {
  if (names.length === 0) return '';
  const rest = names.length - differencesMax;
  return section(
    'Differences between regions',
    list(names.slice(0, differencesMax)),
    rest > 0 ? note(`${rest} more are in the JSON file.`) : '',
  );
}
