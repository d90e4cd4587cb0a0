import type { ConflictPlace, EntityRef } from '@atoll/api/types.js';
import type { Atoll, EntityOperation, EntityUpdate, EntityValue, IndexName } from '@atoll/schema';
import type { FieldList, QueryArguments, Select, Selected } from '../base/selection.js';
import type { Subscribable } from './observable.js';
import type { StoredRejection } from './entity/record.js';

/**
 * The state is the first of these that applies:
 * - `denied`: the user is not signed in, a rule rejects the read, or the browser's data belongs to another
 *   deployment.
 * - `offline`: the service is unreachable, or the tab is hidden.
 * - `loading`: no value has arrived yet.
 * - `syncing`: changes are pending, or the value may be old.
 * - `fresh`.
 */
export type LiveState = 'denied' | 'offline' | 'loading' | 'syncing' | 'fresh';

/** A change that was rejected and rolled back. It stays until it is dismissed, also after a reload. */
export interface ChangeRejection extends StoredRejection {
  readonly entity: EntityRef;
  /** Removes it in all tabs. */
  readonly dismiss: () => void;
}

/** The progress of saving the user's changes. */
export interface SaveStatus {
  readonly state: LiveState;
  /** The number of changes that are not saved yet. */
  readonly pending: number;
  readonly rejections: readonly ChangeRejection[];
}

/** The state of a live object at one moment. */
export interface ObjectSnapshot<Value> extends SaveStatus {
  /**
   * The value, including pending changes. `null` if the entity does not exist; `undefined` if that is not
   * known.
   */
  readonly value: Value | null | undefined;
  /** The fields and paths with an open conflict that a user must decide; at most 100. */
  readonly conflicts: readonly ConflictPlace[];
  /** Why the rule `read` rejects the entity. */
  readonly reason: string | undefined;
}

/** The result of `saved()` of a live object. */
export interface Saved {
  /**
   * Send it as `Atoll-Session`: the request then sees the changes. `undefined` if the entity was never read.
   */
  readonly session: string | undefined;
  /** The rejections of the entity that are not dismissed. */
  readonly rejections: readonly ChangeRejection[];
}

/** One entity. `E` is the schema of its type. */
export interface LiveObject<E> extends Subscribable<ObjectSnapshot<EntityValue<E>>> {
  /**
   * Shows the update at once, and saves all or nothing of it (`docs/guides/writing.md`). Creates the entity
   * if it does not exist. A browser can neither set a counter nor change a bounded counter. An update
   * recreates an erased entity, or a deleted `delete-wins` entity, only if the browser has received the
   * erasure or delete.
   *
   * The updates of an entity are saved in order, and a rejection does not cancel later ones. An update that
   * contains the id of an entity whose creation is pending waits for that creation. An update is based on the
   * value at the time of the call, so check that value before you save a draft. After a failover, the browser
   * sends the last 100 changes of an entity again.
   *
   * A late update never loses against a value that its user has seen. Adjusting the device's clock can make
   * it look older. An update of a strong type stays pending while there is no majority.
   *
   * @throws AtollError `overloaded` if 1,000 changes of the entity are pending; `invalid_request` if a value
   *   is not JSON
   */
  readonly update: (fields: EntityUpdate<E>) => void;
  /** Like `update`, but takes operations of the HTTP API, such as those of a rejection. */
  readonly change: (operations: EntityOperation<E> | readonly EntityOperation<E>[]) => void;
  /**
   * Load the entity first. A delete can be rejected if the browser has not seen the earlier changes.
   *
   * @throws AtollError `overloaded`, as `update` does
   */
  readonly delete: () => void;
  /**
   * Resolves when all changes that are pending now are saved or rejected. It waits while the browser is
   * offline.
   *
   * @throws AtollError `unavailable` if `clear` or `close` is called first
   */
  readonly saved: () => Promise<Saved>;
}

/** One entity in a live list. */
export interface Row<Value> extends Pick<ObjectSnapshot<Value>, 'pending' | 'conflicts'> {
  readonly id: string;
  /** The value, including pending changes. */
  readonly value: Value;
}

/** The state of a live list at one moment. */
export interface RowsSnapshot<Value> {
  /**
   * The rows in the order of the query. The user's own changes add, remove and move rows at once. While
   * `hasMore` is true, a row that sorts after the last one is omitted. Changing all rows of a long list one
   * by one takes quadratic time.
   */
  readonly rows: readonly Row<Value>[];
  readonly hasMore: boolean;
  /**
   * False until this browser has a result from the service, for example offline in a list that was never
   * opened. `rows` then has only entities that the user has changed.
   */
  readonly isLoaded: boolean;
  readonly state: LiveState;
  /** Why the service rejects the query. */
  readonly reason: string | undefined;
}

/**
 * The result of a query. The last one is stored, so it also works offline. With `select`, the live objects of
 * its rows must be loaded separately.
 */
export interface LiveRows<Value> extends Subscribable<RowsSnapshot<Value>> {
  /** Raises the limit by its initial value, to at most 1,000. */
  readonly loadMore: () => void;
}

/** The live objects and lists of one entity type, such as `live.cart`. */
export interface LiveType<E> {
  /** Returns the live object of an entity, always the same object for the same id. */
  (id: string): LiveObject<E>;
  /**
   * Returns the live result of a query, always the same object for the same query.
   *
   * @throws AtollError `invalid_request` if the query is not JSON
   */
  list<I extends IndexName<E>, const Names extends FieldList<E> = undefined>(
    index: I,
    ...query: QueryArguments<E, I, Select<Names>>
  ): LiveRows<EntityValue<Selected<E, Names>>>;
}

/** The save status of all entities together. */
export interface TabSnapshot extends SaveStatus {
  /**
   * False if pending changes are lost when the tab closes: the browser has no IndexedDB or Web Locks, or its
   * storage fails. Plain HTTP has no Web Locks. The browser then asks the user before the tab closes.
   */
  readonly isDurable: boolean;
}

type EntitiesOf<S> = S extends Atoll<infer E> ? E : Atoll['entities'];

/**
 * The content of the file that `atoll schema browser` writes. If the compiler reports a missing field or
 * index here, run that command again.
 */
export interface BrowserSchema<S = unknown> {
  readonly browserFormat: number;
  readonly types: {
    readonly [T in keyof EntitiesOf<S>]?: {
      readonly fields: Readonly<Record<keyof EntityValue<EntitiesOf<S>[T]>, unknown>>;
      readonly indexes: Readonly<Record<IndexName<EntitiesOf<S>[T]>, unknown>>;
    };
  };
}

/** The members of a browser client besides its entity types. */
export interface LiveApi<S> extends Subscribable<TabSnapshot> {
  /** Returns a type by its name, even if one of these methods has that name. */
  readonly entities: <T extends keyof EntitiesOf<S> & string>(type: T) => LiveType<EntitiesOf<S>[T]>;
  /** Waits like `saved` of a live object, for all entities. `current` has the rejections. */
  readonly saved: () => Promise<void>;
  /**
   * Deletes the user's data in all tabs. Call it when the user signs out, before the session ends. It first
   * waits up to 3 s for pending changes. The tabs are then `denied` and send nothing, until their next
   * `subscribe`, change or `saved`.
   *
   * @throws AtollError `unavailable` if changes are still pending. It keeps only these, unless `discard` is
   *   true
   */
  readonly clear: (options?: { readonly discard?: boolean }) => Promise<void>;
  /**
   * Ends all requests of this tab. Pending changes stay in the browser. Later calls throw `invalid_request`.
   */
  readonly close: () => void;
}

/** Has one function per entity type of the schema `S`. */
export type Live<S = unknown> = LiveApi<S> & {
  readonly [T in Exclude<keyof EntitiesOf<S>, keyof LiveApi<S>>]: LiveType<EntitiesOf<S>[T]>;
};
