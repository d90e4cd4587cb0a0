/** The protocol version in which the processes of a region write (PROTOCOL §12). */
export interface StoredProtocol {
  /** A process of an earlier version does not start on this database, and gets no shard. */
  readonly inUse: number;
  /**
   * Whether an operator has switched the deployment to this version. It is false in a database that was
   * created with the version, and such a database must not switch the others.
   */
  readonly isSwitched: boolean;
}

/**
 * A new database has the newest version of the build that creates it. A migration raises the version only to
 * the oldest one that its build writes.
 */
export interface ProtocolStore {
  read(): Promise<StoredProtocol>;
  /** Whether a process below this protocol version has renewed its leases within `ageMillisMax`. */
  hasProcessBelow(version: number, ageMillisMax: number): Promise<boolean>;
  /**
   * Raises the version for good, and takes their shards from the processes of an earlier one. It does nothing
   * if the database has a later version, or has switched to this one.
   *
   * @returns whether the database has changed
   */
  switchTo(version: number): Promise<boolean>;
  /**
   * Lowers the version of a new database. It does nothing after a switch, if the database has created an
   * event, or if it stores events and all regions have confirmed it (`DatabaseState.isConfirmed`).
   */
  lowerTo(version: number): Promise<void>;
}
