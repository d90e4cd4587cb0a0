/** Checks the disk and the clock of the database server. */
export interface HealthStore {
  /**
   * Stores a large row and removes it again: the disk may be full although reads and leases work.
   *
   * @throws LogUnavailable
   */
  checkWritable(): Promise<void>;
  /** Wall clock of the database, read after the call started. Milliseconds since 1970. */
  nowMillis(): Promise<number>;
}
