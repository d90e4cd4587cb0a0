/** The values of `--sender`. `unshared` is the client library with `shareRequests: false`. */
export const senderKinds: readonly string[] = ['client', 'unshared', 'http', 'haproxy'];

export interface OverloadPlan {
  readonly seconds: number;
  readonly warmUpSeconds: number;
  readonly rounds: number;
  /** The loads, as multiples of the capacity. */
  readonly times: readonly number[];
  /** Some of `senderKinds`. */
  readonly senders: readonly string[];
  /** Numbers of clients. */
  readonly clients: readonly number[];
  /** The capacity is the rate with so many writes in flight. The other region need not keep up. */
  readonly inFlight: number;
  /** Whether the region's process is restarted before each load. */
  readonly isCold: boolean;
}
