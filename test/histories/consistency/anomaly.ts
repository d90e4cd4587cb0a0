/** Guarantees that a history can violate. */
export type Rule =
  | 'read-your-writes'
  | 'monotonic-reads'
  | 'monotonic-writes'
  | 'writes-follow-reads'
  | 'causal'
  | 'atomic-changes'
  /** A read returned a value that was never written, or whose write failed. */
  | 'phantom'
  /** A value was older than the reported staleness. */
  | 'staleness'
  /** A value was older than the requested bound. */
  | 'bounded'
  | 'quorum'
  | 'bounds'
  | 'linearizable'
  /** Regions differ at the end, or are missing an acknowledged write. */
  | 'converged';

/** One violation, with a text that names the operations. */
export interface Anomaly {
  readonly rule: Rule;
  readonly what: string;
}
