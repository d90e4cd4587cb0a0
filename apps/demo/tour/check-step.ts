import type { EntityRef } from '@atoll/api/types.js';
import type { Output } from '@atoll/cli/terminal/output.js';
import type { RegionClient } from '@atoll/client/admin';
import type { HistoryRecorder } from '../consistency-checker/history-recorder.js';
import { totalsOf, totalsText } from '../workload/retail-plan.js';
import type { ReplayedDocument } from './document-step.js';
import type { ExampleResult } from '../examples/run-examples.js';
import type { ReplayedLines } from './replay-step.js';
import type { TourReport, TourRun } from './report.js';
import type { TourInput } from './tour-input.js';
import {
  countDuplicates,
  readEvidence,
  isConverged,
  sha256Hex,
  soldSince,
  measureConcurrency,
  compareConflicts,
  checkWrites,
  type RegionEvidence,
} from './region-evidence.js';

export interface CheckStep {
  readonly clients: readonly RegionClient[];
  readonly recorder: HistoryRecorder;
  readonly input: TourInput;
  readonly before: ReadonlyMap<string, number>;
  readonly retail: ReplayedLines;
  readonly document: ReplayedDocument;
  readonly examples: readonly ExampleResult[];
  readonly output: Output;
  readonly converge: () => Promise<void>;
}

export type TourFindings = Omit<TourReport, 'lag' | keyof TourRun>;

/** Checks the run: compares the recorded history of the clients with the final state of every region. */
export async function checkTour(step: CheckStep): Promise<TourFindings> {
  const { clients, recorder, before, examples, retail } = step;
  step.output.say(
    '   The values, events and conflicts of every region are compared with what the clients sent.',
  );
  const evidence = await readEvidence(clients, recorder, step.converge);
  const historyCheck = checkWrites(evidence, recorder, before);
  const { commands, concurrent } = measureConcurrency(evidence, ({ mutationId }) =>
    retail.mutationIds.has(mutationId),
  );
  const { again, elsewhere, raced } = retail.counts.retried;
  const found: Omit<TourFindings, 'passed' | 'failures'> = {
    converged: isConverged(evidence) && historyCheck.differences === 0,
    lostWrites: historyCheck.lostWrites,
    doubleApplied: historyCheck.doubleApplied,
    conflicts: compareConflicts(evidence, recorder.run),
    retail: compareRetail(step, evidence),
    document: compareDocument(step.document, evidence),
    concurrency: {
      commands,
      concurrent,
      share: Math.round((concurrent / Math.max(1, commands)) * 10_000) / 10_000,
    },
    retries: {
      ...retail.counts.retried,
      total: again + elsewhere + raced,
      answeredAsBefore: retail.counts.answeredAsBefore,
      duplicates: countDuplicates(evidence, retail.mutationIds),
    },
    moves: retail.counts.moves,
    partition: retail.partition,
    examples: examples.map(({ name, passed, expectations, table }) => ({
      name,
      passed,
      expectations,
      table,
    })),
    historyCheck,
  };
  const failures = failuresOf(found, step.input);
  return { passed: failures.length === 0, failures, ...found };
}

function compareRetail(
  { input, before, retail }: CheckStep,
  evidence: readonly RegionEvidence[],
): TourReport['retail'] {
  const totals = totalsOf(input.lines);
  const digestOfSequentialPass = sha256Hex(totalsText(totals));
  const digest = Object.fromEntries(
    evidence.map((one) => [one.region, sha256Hex(totalsText(soldSince(one, totals.keys(), before)))]),
  );
  return {
    linesReplayed: retail.counts.commands / 2,
    commands: retail.counts.commands,
    totalsEqualSequentialPass: Object.values(digest).every((found) => found === digestOfSequentialPass),
    digest,
    digestOfSequentialPass,
  };
}

function compareDocument(
  document: ReplayedDocument,
  evidence: readonly RegionEvidence[],
): TourReport['document'] {
  const isDocument = ({ type, id }: EntityRef): boolean =>
    type === document.entity.type && id === document.entity.id;
  const texts = evidence.map(({ entities }) => entities.find(isDocument)?.value?.['body']);
  const { writers, transactions, runs, longestChain } = document;
  return {
    transactions,
    concurrent: measureConcurrency(evidence, isDocument).concurrent,
    writers,
    runs,
    longestChain,
    equalsBareReplay: texts.every((text) => text === document.text),
    sameInAllRegions: texts.every((text) => text === texts[0]),
  };
}

/** The minimums below apply only to inputs with at least this many lines. */
const linesForThresholds = 1_000;
const retriesMin = 200;
const concurrentShareMin = 0.05;

/** Every failed requirement as a sentence. */
function failuresOf(
  found: Omit<TourFindings, 'passed' | 'failures'>,
  { lines }: TourInput,
): readonly string[] {
  const { conflicts, retail, document, concurrency, retries, moves, partition, historyCheck } = found;
  const isLarge = lines.length >= linesForThresholds;
  const requirements: readonly (readonly [boolean, string])[] = [
    [found.converged, 'the regions have different values'],
    [found.lostWrites === 0, `${found.lostWrites} acknowledged writes are lost`],
    [found.doubleApplied === 0, `${found.doubleApplied} writes were applied twice`],
    [historyCheck.phantoms === 0, `${historyCheck.phantoms} effects have no acknowledged write`],
    [historyCheck.checked.unknown === 0, `${historyCheck.checked.unknown} writes have an unknown outcome`],
    [historyCheck.checked.failed === 0, `${historyCheck.checked.failed} writes were rejected`],
    [conflicts.sameInAllRegions, 'the regions list different conflicts'],
    [
      conflicts.problems.length === 0,
      `the conflicts do not match the events, first in ${conflicts.problems[0]}`,
    ],
    [
      conflicts.coupons === partition.coupons,
      `${partition.coupons} carts got two coupons, but ${conflicts.coupons} have a conflict`,
    ],
    [
      retries.duplicates >= retries.raced,
      `${retries.raced} writes went to both sides of the partition, but only ${retries.duplicates} are duplicates`,
    ],
    [
      retries.answeredAsBefore >= retries.again + retries.elsewhere,
      'a retry did not return the first result',
    ],
    [retail.linesReplayed === lines.length, `only ${retail.linesReplayed} purchases were replayed`],
    [retail.totalsEqualSequentialPass, 'the units sold differ from the sums of the purchases'],
    [document.sameInAllRegions, 'the document differs between the regions'],
    [document.equalsBareReplay, 'the document differs from a replay without Atoll'],
    [!isLarge || retries.total >= retriesMin, `only ${retries.total} writes were sent twice`],
    [
      !isLarge || concurrency.share >= concurrentShareMin,
      `only ${(concurrency.share * 100).toFixed(1)}% of the writes were concurrent with another region`,
    ],
    [
      moves.readTheirWrites === moves.customers,
      'a customer who moved to another region did not read their own writes',
    ],
    ...found.examples.map(({ name, passed }) => [passed, `the example "${name}" failed`] as const),
  ];
  return requirements.filter(([holds]) => !holds).map(([, failure]) => failure);
}
