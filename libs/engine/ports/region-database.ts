import type { Actor } from '@atoll/core/clocks/dot.js';

/** What the database of a region says about itself. */
export interface DatabaseState {
  /** The actor that the region uses now. */
  readonly actor: Actor;
  /** False until it is certain that the database replaces no earlier one of the region, or an operator has said so. */
  readonly isConfirmed: boolean;
  /** When the database server was started. Opaque. */
  readonly serverStart: string;
  /** False after a start of the server, until it is certain that no commits were lost. */
  readonly isServerChecked: boolean;
  /** See `EventLog.countRenewal`. */
  readonly renewals: number;
  /** Why the region cannot continue with this database. */
  readonly loss: string | undefined;
}

/** Decides which database a region uses. All methods throw `LogUnavailable`. */
export interface RegionDatabase {
  /** Reads the state over a new connection. */
  read(): Promise<DatabaseState>;
  /**
   * The database lacks no commits, and its server was started at `serverStart`.
   *
   * @param isConfirmed it also replaces no earlier database
   * @param skippedEpochs added to the counter of the promised epoch of each shard that has one, unless this start was confirmed before
   */
  confirm(serverStart: string, isConfirmed: boolean, skippedEpochs: number): Promise<void>;
  /** The region does not continue with this database. It keeps the first reason. */
  recordLoss(reason: string): Promise<void>;
  /**
   * Gives the database a new actor, which has to join in all shards. The processes that use it stop.
   *
   * @param replaces all earlier actors of the region
   * @returns `false` if the region uses another actor by now
   */
  replaceActor(replaces: readonly Actor[]): Promise<boolean>;
}
