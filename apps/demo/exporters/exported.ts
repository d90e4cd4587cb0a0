/** A history in the format of another checker. */
export interface Exported {
  readonly text: string;
  /** Number of exported operations. */
  readonly operations: number;
  /** Number of operations that the format cannot express. */
  readonly discarded: number;
}
