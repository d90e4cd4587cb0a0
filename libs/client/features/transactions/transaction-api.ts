import type { EntityUpdate, EventInput, NewEntity } from '@atoll/schema';
import type { Annotated, Basis, Conditions, Note, Operations, WaitOptions } from '../../session/changes.js';
import type { Read } from '../../session/reads.js';

type CollectedOptions<E> = Conditions & Annotated<EventInput<E>>;

/**
 * The entities of one strong type inside a transaction function. A read can be stale, but the function then
 * runs again, and its caller sees nothing of the stale run. Writes work as those of a session, but they are
 * only collected, and are sent together when the function has returned.
 */
export interface TransactionEntities<E> {
  /**
   * Reads the entity. Its `value` is `null` if it does not exist.
   *
   * @throws AtollError `invalid_request` if the function has already written the entity
   */
  read(id: string): Promise<Read<E>>;
  /** Like `read` for each id, with few requests. */
  readMany(ids: readonly string[]): Promise<readonly Read<E>[]>;
  /** Creates the entity. If it exists, the transaction fails with `precondition_failed`. */
  create(id: string, fields: NewEntity<E>, options?: Annotated<EventInput<E>>): void;
  /** Changes these fields. If the function has read the entity, that read is the default of `basedOn`. */
  update(id: string, fields: EntityUpdate<E, Basis>, options?: CollectedOptions<E>): void;
  /** Like `update`, but takes a list of operations of the HTTP API. */
  change(id: string, operations: Operations<E>, options?: CollectedOptions<E>): void;
  /** Deletes the entity. It must be the only write of this entity in the function. */
  delete(id: string, options?: Omit<CollectedOptions<E>, 'basedOn'>): void;
}

/** The options of a transaction function. It always waits for a majority of the regions. */
export interface TransactionOptions extends Omit<WaitOptions, 'acks'>, Note {
  /** `all`: every region must store the changes before the call returns. Default: `majority`. */
  readonly acks?: 'majority' | 'all';
}

/** A value after `JSON.stringify` and `JSON.parse`: a `Date` becomes a string. */
export type AsJson<T> = T extends { toJSON(): infer Json }
  ? Json
  : T extends object
    ? { [Key in keyof T]: AsJson<T[Key]> }
    : T;
