import type { Output } from '@atoll/cli/terminal/output.js';
import type { TourReport } from './report.js';

/** Prints the report as text. */
export function printReport(report: TourReport, output: Output): void {
  const { conflicts, retail, document, concurrency, retries, moves, partitionSeconds, historyCheck } = report;
  const choose = (holds: boolean, yes: string, no: string): string => (holds ? yes : no);
  output.say('\n== result');
  output.table(
    {
      columns: ['check', 'result'],
      rows: [
        ['all regions have the same values', choose(report.converged, 'yes', 'NO')],
        ['acknowledged writes lost', `${report.lostWrites} of ${historyCheck.checked.acknowledged}`],
        ['commands applied twice', String(report.doubleApplied)],
        ['conflicts, open and past', String(conflicts.listed)],
        ['  equal in all regions', choose(conflicts.sameInAllRegions, 'yes', 'NO')],
        ['  account for every write that lost a merge', choose(conflicts.problems.length === 0, 'yes', 'NO')],
        ['lines replayed', `${retail.linesReplayed}, ${retail.commandsPerSecond} commands a second`],
        ['  totals equal to a sequential pass', choose(retail.totalsEqualSequentialPass, 'yes', 'NO')],
        [
          '  concurrent with another region',
          `${concurrency.concurrent} commands, ${percent(concurrency.share)}`,
        ],
        [
          '  sent twice on purpose',
          `${retries.total}; ${retries.duplicates} were stored twice and counted once`,
        ],
        [
          '  customers who moved to another region',
          `${moves.customers}, ${moves.readTheirWrites} read their own writes`,
        ],
        ['  all links cut', `for ${partitionSeconds} s`],
        [
          'document',
          `${document.transactions} transactions, ${document.longestChain} hops between the writers`,
        ],
        [
          '  equal to a replay in one process',
          choose(document.equalsBareReplay && document.sameInAllRegions, 'yes', 'NO'),
        ],
        [
          'examples passed',
          `${report.examples.filter(({ passed }) => passed).length} of ${report.examples.length}`,
        ],
      ],
    },
    '   ',
  );
  output.say('\n   time from a write to its reader in another region, in milliseconds');
  output.table(
    {
      columns: ['link', 'p50', 'p99', 'samples'],
      rows: Object.entries(report.lagMillis).map(([link, { p50, p99, samples }]) => [
        ...[link, String(p50), String(p99), String(samples)],
      ]),
    },
    '   ',
  );
  output.say();
  for (const { what } of historyCheck.findings) output.say(`   ${what}`);
  for (const failure of report.failures) output.say(`   FAILED: ${failure}`);
  const steps = Object.entries(report.seconds).map(([step, seconds]) => `${step} ${seconds}`);
  output.say(`   seconds: ${steps.join(', ')}`);
  output.say(
    report.passed
      ? '   The tour passed: all regions are equal, and no write was lost.'
      : '   The tour FAILED.',
  );
}

function percent(share: number): string {
  return `${(share * 100).toFixed(1)} %`;
}
