import type { EntityRef, Seen } from '@atoll/api/types.js';
import type { Creation } from './entity/change.js';
import type { Journal } from './entity/journal.js';
import type { EntityRecord, Known, TextSync } from './entity/record.js';
import type { Environment } from './environment.js';
import type { AppSchema } from './app-schema.js';
import type { StreamProblem } from './stream/stream-state.js';
import type { Stream } from './stream/stream.js';
import type { FieldDescriptions, DataOwner } from './wire.js';

/** The context that the entities and lists of one tab share. `LiveTab` implements it. */
export interface Tab {
  readonly environment: Environment;
  owner(): DataOwner;
  readonly stream: Stream;
  readonly schema: AppSchema;
  readonly journal: Journal;
  /** The problem of the whole tab, if any. All entities and lists show it as their state. */
  readonly problem: StreamProblem | undefined;
  /** True until the tab has read its stores. */
  readonly isStarting: boolean;
  /** Rises with each `clear` or `close`. Work that began in an earlier generation must have no effect. */
  readonly generation: number;
  /** The functions that merge texts. Absent until the tab has a live text. */
  readonly textSync: TextSync | undefined;
  /**
   * The description of the type, and the row of the entity in a live list, as far as the tab has them.
   *
   * @param names the fields that the row needs. Default: all
   */
  lookUp(entity: EntityRef, names?: readonly string[]): Known;
  /** False if a value with this description may have another schema than the application. */
  mayShow(type: string, fields: FieldDescriptions | undefined): boolean;
  /** The pending creations of all entities. */
  creations(): readonly Creation[];
  /** Asks only the memory of the tab. */
  mayHaveEnded(creation: Creation): boolean;
  /** Asks the store, and returns the `changeId` of each creation that has ended. */
  readEnded(creations: readonly Creation[]): Promise<readonly string[]>;
  /** Called when a record shows a new denial or erasure. */
  onRevoked(record: EntityRecord): void;
  /** Called when a list learns of an erasure. */
  onErased(entity: EntityRef, erased: Seen): void;
  /** Reads the entity again, if the browser has a record or a row of it. */
  refreshStored(entity: EntityRef): void;
  /** Called after each transaction, with its result. */
  onStored(key: string, record: EntityRecord | undefined): void;
  onStoreFailed(error: unknown): void;
  /** Calls the listeners whose snapshots differ, and starts the requests that are due. */
  update(): void;
}
