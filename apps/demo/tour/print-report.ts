import type { Output } from '@atoll/cli/terminal/output.js';
import { describeCpuUse } from './cpu-use.js';
import { formatCount } from './format-count.js';
import type { TourReport } from './report.js';

const saturatedPercent = 85;

/** Prints the report as text. */
export function printReport(report: TourReport, output: Output): void {
  output.say('\n== result');
  printChecks(report, output);
  output.say();
  printLag(report, output);
  output.say();
  for (const { what } of report.historyCheck.findings) output.say(`   ${what}`);
  for (const failure of report.failures) output.say(`   FAILED: ${failure}`);
  output.say(
    report.passed
      ? `   The tour passed in ${Math.round(report.seconds.tour)} s: all regions are equal, and no write was lost.`
      : '   The tour FAILED.',
  );
}

function printChecks(report: TourReport, output: Output): void {
  const { conflicts, retail, document, concurrency, retries, moves, examples, historyCheck } = report;
  const yesIf = (holds: boolean): string => (holds ? 'yes' : 'NO');
  const outOf = (part: number, whole: number): string => `${formatCount(part)} of ${formatCount(whole)}`;
  const rows = [
    ['all regions have the same values', yesIf(report.converged)],
    ['acknowledged writes lost', outOf(report.lostWrites, historyCheck.checked.acknowledged)],
    ['writes applied twice', formatCount(report.doubleApplied)],
    ['conflicts, open and resolved', formatCount(conflicts.listed)],
    ['  equal in all regions', yesIf(conflicts.sameInAllRegions)],
    ['  account for every write that lost a merge', yesIf(conflicts.problems.length === 0)],
    ['writes of the purchases', formatCount(retail.commands)],
    ['  accepted while all links were cut', formatCount(report.partition.commands)],
    ['  concurrent with a write of another region', formatCount(concurrency.concurrent)],
    ['  sent twice on purpose', formatCount(retries.total)],
    ['  accepted by two regions, and counted once', formatCount(retries.duplicates)],
    ['  units sold equal the sums of the purchases', yesIf(retail.totalsEqualSequentialPass)],
    ['customers who read their writes in a new region', outOf(moves.readTheirWrites, moves.customers)],
    ['edits of the document', formatCount(document.transactions)],
    ['  concurrent with an edit of the other author', formatCount(document.concurrent)],
    ['  same text as a replay without Atoll', yesIf(document.equalsBareReplay && document.sameInAllRegions)],
    ['examples passed', outOf(examples.filter(({ passed }) => passed).length, examples.length)],
  ];
  output.table({ columns: ['check', 'result'], rows }, '   ');
}

function printLag({ lag, inMemory }: TourReport, output: Output): void {
  const formatMillis = (millis: number): string => `${formatCount(millis)} ms`;
  output.say('   The lag is the time from sending a write until a client sees it in another region.');
  output.say('   It includes the delay of the link, which simulates the distance between the regions.');
  output.table(
    {
      columns: ['link', 'link delay', 'median lag', 'highest lag', 'writes measured'],
      rows: lag.links.map(({ from, to, delayMillis, medianMillis, slowestMillis, writes }) => [
        `${from} -> ${to}`,
        ...[delayMillis, medianMillis, slowestMillis].map(formatMillis),
        formatCount(writes),
      ]),
    },
    '     ',
  );
  const cpu = lag.cpu === null ? '' : `; ${describeCpuUse(lag.cpu)}`;
  output.say(`   The load was limited to ${lag.writesPerSecond} writes per second in total${cpu}.`);
  if (lag.cpu !== null && lag.cpu.busyPercent * lag.cpu.cores >= saturatedPercent * lag.cpu.usableCores)
    output.say('   On such a busy machine, the lag includes the time that the regions wait for a core.');
  if (inMemory) output.say('   These regions are in memory. Postgres and Kafka would add to the lag.');
  output.say('   The tour does not measure throughput: see docs/benchmarks/README.md.');
}
