import { readDocumentFile, type DocumentTrace } from '../workload/document-file.js';
import { InputError } from '../workload/input-file.js';
import { readRetailFile, type RetailLine } from '../workload/retail-file.js';

export interface TourInput {
  readonly lines: readonly RetailLine[];
  readonly trace: DocumentTrace;
  /** Number of transactions to replay. */
  readonly transactions: number;
}

/**
 * Reads both files.
 *
 * @throws InputError naming the file and the place
 */
export async function readTourInput(flags: {
  readonly retail: string;
  readonly retailLines: number;
  readonly document: string;
  readonly documentTransactions: number;
}): Promise<TourInput> {
  if (flags.retailLines < 1) throw new InputError('--retail-lines must be at least 1');
  const [lines, trace] = await Promise.all([readRetailFile(flags.retail), readDocumentFile(flags.document)]);
  if (flags.documentTransactions < 1) throw new InputError('--document-transactions must be at least 1');
  return {
    lines: lines.slice(0, flags.retailLines),
    trace,
    transactions: Math.min(flags.documentTransactions, trace.transactions.length),
  };
}
