import type { RunningStack } from '@atoll/devstack/dev-stack.js';
import { rankedPairs } from '@atoll/devstack/links.js';
import { longestChain, replayBare, runsOf } from '../workload/document-plan.js';
import { replayDocument } from '../workload/document-replay.js';
import type { Workload } from '../workload/workload.js';
import type { EntityRef } from '@atoll/api/types.js';
import type { Output } from '@atoll/cli/terminal/output.js';
import { formatCount } from './format-count.js';
import type { TourInput } from './tour-input.js';

export interface DocumentStep {
  readonly workload: Workload;
  readonly stack: RunningStack;
  readonly input: TourInput;
  readonly output: Output;
  readonly run: string;
}

export interface ReplayedDocument {
  readonly entity: EntityRef;
  readonly writers: readonly [string, string];
  readonly transactions: number;
  readonly runs: number;
  readonly longestChain: number;
  /** The text after a replay in one process. */
  readonly text: string;
}

/** Changes per request: the limit of the API. */
const runLengthMax = 500;

/** Replays the changes of two authors to one document, in the two regions with the shortest round trip. */
export async function replayText({
  workload,
  stack,
  input,
  output,
  run,
}: DocumentStep): Promise<ReplayedDocument> {
  const { shortest } = await rankedPairs(stack);
  const entity: EntityRef = { type: 'note', id: `document.${run}` };
  const bare = replayBare(input.trace, input.transactions);
  const runs = runsOf(input.trace, input.transactions, runLengthMax);
  const chain = longestChain(runs);
  output.say(
    `   Two authors, in ${shortest.join(' and ')}, type ${formatCount(input.transactions)} recorded edits into one text.`,
  );
  output.say(
    `   An edit waits for the edits that its author had seen: ${chain} trips over the link, one after another.`,
  );
  await replayDocument({ workload, entity, regions: shortest, runs, bare });
  return {
    entity,
    writers: shortest,
    transactions: input.transactions,
    runs: runs.length,
    longestChain: chain,
    text: bare.text,
  };
}
