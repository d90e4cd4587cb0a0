import type { Atoll, EntitySchema, EntityValue, OperationOf } from '@atoll/schema';
import { batch, type BatchOptions, type BatchOutcome } from '../features/batch.js';
import { checkText } from '../base/check-arguments.js';
import {
  transact,
  type AnyChange,
  type EntityChange,
  type Note,
  type Purpose,
  type WaitOptions,
  type Written,
} from '../session/changes.js';
import { Entities, type EntityApi } from './entities.js';
import { invalidRequest } from '../base/errors.js';
import { retryWork } from './retry-work.js';
import {
  SessionContext,
  type CallHeaders,
  type ClientContext,
  type SessionOptions,
} from '../session/session-context.js';
import type { UnitSteps } from '../features/stock/attempt-work.js';
import { takeUnits, type Units } from '../features/stock/take-units.js';
import type { OpenTransaction } from '../features/transactions/open-transaction.js';
import { transactFunction } from '../features/transactions/transact-function.js';
import type {
  AsJson,
  TransactionEntities,
  TransactionOptions,
} from '../features/transactions/transaction-api.js';
import { UniqueValues, type UniqueApi, type UniqueOptions } from './unique-values.js';
import {
  withReservation,
  type ReservationOutcome,
  type ReservationSteps,
  type ReservedUnits,
} from '../features/stock/with-reservation.js';
import { traceCall, traceMethods } from '../base/tracing.js';

type EntitiesOf<S> = S extends Atoll<infer E> ? E : never;
type NamesOf<S> = keyof EntitiesOf<S> & string;
type StrongNamesOf<S> = {
  [T in NamesOf<S>]: EntitiesOf<S>[T] extends { readonly consistency: 'strong' } ? T : never;
}[NamesOf<S>];

type ChangeOf<S, Names> = unknown extends S
  ? AnyChange
  : { [T in NamesOf<S>]: T extends Names ? EntityChange<T, EntitiesOf<S>[T]> : never }[NamesOf<S>];

/** One change of `Session.batch`. `S` is the type of the schema. */
export type BatchChange<S> = ChangeOf<S, string> & Note & Purpose;
/** One change of `Session.transact`. */
export type TransactionChange<S> = ChangeOf<S, StrongNamesOf<S>>;

/** Without a schema, the region checks that a type is strong. */
type TransactionNamesOf<S> = string extends NamesOf<S> ? NamesOf<S> : StrongNamesOf<S>;

/** The members of `tx` besides its entity types. */
interface TransactionApi<S> {
  /**
   * A UUID for a new entity. Each run of the function gets the same ids, in the order of the calls.
   * Put the partition key before it: `acme:${tx.newId()}`.
   */
  newId(purpose?: string): string;
  /** The entities of a type by its name. `tx.entities('room')` is the same as `tx.room`. */
  entities<T extends TransactionNamesOf<S>>(type: T): TransactionEntities<EntitiesOf<S>[T]>;
}

/** `tx`, the argument of a transaction function. It has one property per strong type of the schema. */
export type Transaction<S> = TransactionApi<S> & {
  readonly [T in Exclude<TransactionNamesOf<S>, keyof TransactionApi<S>>]: TransactionEntities<
    EntitiesOf<S>[T]
  >;
};

type BoundedCountersOf<E> =
  E extends EntitySchema<infer F>
    ? {
        [K in keyof F & string]: [Extract<OperationOf<F[K]>, { readonly op: 'reserve' }>] extends [never]
          ? never
          : K;
      }[keyof F & string]
    : never;

type ReservedUnitsOf<S> = unknown extends S
  ? ReservedUnits
  : ReservedUnits &
      {
        [T in NamesOf<S>]: { readonly type: T; readonly field: BoundedCountersOf<EntitiesOf<S>[T]> };
      }[NamesOf<S>];

/**
 * The members of a session besides its entity types. If a type has one of these names, use `entities(type)`
 * for it.
 */
interface SessionApi<S> {
  /**
   * The session token. Return it with your response, and pass it to the session of the next request. Read it
   * after parallel calls have ended: while many run, it can be too long for a header.
   */
  readonly token: string | undefined;
  /**
   * A UUID for a new entity. Each attempt of a request with an idempotency key gets the same ids, in the
   * order of the calls. The sender of the request can compute them, so do not use them as secrets. Without a
   * key, they are random.
   *
   * @param purpose distinguishes calls that a retry can skip or make in another order, for example in a loop
   *   over a query
   */
  newId(purpose?: string): string;
  /**
   * The session token and an idempotency key, for one call to another service. Send the same headers with
   * each retry of that call: a second `headersFor` returns the next key. Each attempt of a request with a key
   * gets the same keys. `callHttp` and `callGrpc` do this for you. They also shorten the token, which can be
   * too long while many calls run.
   *
   * Pass the response's token to `addToken`, and throw `OutcomeUnknown` if the callee may have written. Atoll
   * does not pass the user on, and the callee must see the same one in each attempt.
   *
   * @param purpose names the call, for example `order 17`. Calls are counted per purpose, so concurrent calls
   *   need different purposes
   */
  headersFor(purpose: string): CallHeaders;
  /**
   * Takes in `Atoll-Session` of another service's response, also of an error. Later reads then contain the
   * writes of that service, which must use the same deployment. A missing token changes nothing.
   *
   * @param sent the headers of the call. The new token replaces theirs, so that the session's token stays
   *   short
   * @throws AtollError `unavailable` if the token is malformed
   */
  addToken(token: string | null | undefined, sent?: CallHeaders): void;
  /** The entities of a type by its name. `session.entities('cart')` is the same as `session.cart`. */
  entities<T extends NamesOf<S>>(type: T): EntityApi<EntitiesOf<S>[T], EntitiesOf<S>>;
  /**
   * Makes many changes with few requests. It is not atomic: each change is retried on its own, and takes
   * effect once. Changes of one entity keep their order, and need one request each. After a `retryable`
   * error, the changes that still wait for their request are not sent, and fail with `unavailable`.
   *
   * @returns one outcome per change, in the same order
   * @throws BatchFailed if a change has failed. With an idempotency key, the same batch after that error is
   *   its retry, and the changes that had succeeded count once
   * @throws AtollError `invalid_request` for an object without operators, before anything is sent
   */
  batch(
    changes: readonly BatchChange<S>[],
    options?: WaitOptions & { readonly settled?: false },
  ): Promise<readonly Extract<BatchOutcome, { readonly ok: true }>[]>;
  /** With `settled: true`, the errors of the changes are returned in their outcomes, and not thrown. */
  batch(changes: readonly BatchChange<S>[], options: BatchOptions): Promise<readonly BatchOutcome[]>;
  /**
   * Runs a function as a serializable transaction over up to 100 entities of strong types with one partition
   * key. If an entity that it has read through `tx` changes before the commit, the function runs again. So it
   * must have no other effects. Inside it, a write or a read of a strong type through the session fails.
   *
   * A retried request gets the result of the run that has written, whatever the function decides now. A run
   * that throws or writes nothing is checked too, but stores nothing, so its retry decides again.
   *
   * If many transactions change one entity, the caller nearest to the leader wins each conflict. Sending all
   * of them to a service in that region is fairer.
   *
   * @param partitionKey the part of the ids that `partitionBy` selects, for example `acme`
   * @param purpose identifies the transaction in its request. After a failure, the next call with this
   *   partition key and purpose is its retry, and can get its result
   * @returns the function's result as parsed JSON. It has at most 2,048 bytes
   * @throws AtollError `cross_partition`, `too_large`, `result_erased`, the errors of a single change, or
   *   `unavailable` if conflicts last for the client's `timeoutMillis`; also what `work` throws
   */
  transact<T>(
    partitionKey: string,
    purpose: string,
    work: (tx: Transaction<S>) => T | Promise<T>,
    options?: TransactionOptions,
  ): Promise<AsJson<T>>;
  /**
   * Changes up to 100 entities atomically, without reading them. They must have strong types, and share a
   * partition key. A retried request must list them in the same order.
   *
   * @returns one result per change, in the same order
   * @throws AtollError `cross_partition`, `duplicate_entity`, and the errors of a single change
   */
  transact(
    changes: readonly TransactionChange<S>[],
    options?: WaitOptions & Note & Purpose,
  ): Promise<readonly Written[]>;
  /** Returns methods that write a strong type, and keep the values of some fields unique. */
  unique<T extends StrongNamesOf<S>, Field extends keyof EntityValue<EntitiesOf<S>[T]> & string>(
    options: UniqueOptions<T, Field, StrongNamesOf<S>>,
  ): UniqueApi<EntitiesOf<S>[T], Field>;
  /**
   * Takes units of bounded counters, all or none, and does the work that needs them. A retried request takes
   * them only once, but runs `work` again, even if an earlier attempt has completed or is still running.
   *
   * The units are given back only if `work` throws an error for which `isRejection` returns `true`. That
   * error is thrown unchanged. A retry then fails without doing the work, so a new try needs a new
   * idempotency key. After any other error, the units stay taken, and a repeated call is the retry.
   *
   * @param purpose what the units are for, for example `order 17`: it distinguishes this call from others of
   *   the same request, and appears in the history
   * @throws OutcomeUnknown for an error of `work` that is neither a rejection nor a `retryable` AtollError
   * @throws AtollError `insufficient_escrow` if there are not enough; `mutation_reused` if the request took
   *   other units for the same purpose before; `earlier_attempt_failed` in the retry of a rejection, unless
   *   that was an AtollError, which keeps its code
   */
  take<T>(purpose: string, units: readonly Units[], steps: UnitSteps<T>): Promise<T>;
  /**
   * Reserves units of one bounded counter, does the work, and confirms the reservation. A declared rejection
   * cancels it. If it expires before it is confirmed, the work is compensated. Unlike with `take`, the units
   * return by themselves if this process dies. Only the region that reserved them can confirm.
   *
   * A retried request takes the units once. It calls `work` and `compensate` again, so both must be
   * idempotent. After an error of `work` that is no rejection, the reservation waits for that retry until it
   * expires. Without an idempotency key, it is confirmed instead.
   *
   * With an idempotency key, reserving waits until all regions have stored the reservation, so it fails while
   * a region is down. A key from `newMutationId` avoids that wait. After a restart, with millions of
   * entities, a reservation can expire minutes late.
   *
   * @param purpose names the call, as for `take`
   * @param units `ReservedUnits` of a bounded counter that the schema has
   * @throws AtollError as `take` does; a `retryable` one if the confirmation or `compensate` fails
   */
  withReservation<T>(
    purpose: string,
    units: ReservedUnitsOf<S>,
    steps: ReservationSteps<T>,
  ): Promise<ReservationOutcome<T>>;
  /**
   * Runs the work, and runs it again if it throws a `retryable` AtollError. Each run gets the same ids and
   * keys, so its writes take effect once. If the request has no idempotency key, the work runs only once.
   * Create any session with another key before `retry` or `take`: while the work runs, this session rejects
   * writes from code that has since created one.
   *
   * A single call needs no `retry`. With an idempotency key, the next identical write or batch after a
   * `retryable` error is its retry. Until then, a delete of that entity or another value for its field fails
   * with `unavailable`. After a success, an identical write is a new one, so do not repeat several writes in
   * a loop of your own.
   *
   * @param purpose names the call, as for `take`
   * @param options `attempts` is the maximum number of runs. Default 3
   * @returns the result of the first run that succeeds. If none does, the call throws the error of the last
   */
  retry<T>(purpose: string, work: () => Promise<T>, options?: { readonly attempts?: number }): Promise<T>;
}

/**
 * The calls of one user or process, in order: each read contains the writes and reads before it, in every
 * region. It has one property per entity type of the schema.
 *
 * @example
 * ```ts
 * const session = atoll.session();
 * await session.cart.update('42', { lines: { at: { tea: { increment: 1 } } } });
 *
 * // The token continues the session, also in another process or region.
 * const { value } = await atoll.session({ token: session.token }).cart.read('42');
 * ```
 */
export type Session<S> = SessionApi<S> & {
  readonly [T in Exclude<NamesOf<S>, keyof SessionApi<S>>]: EntityApi<EntitiesOf<S>[T], EntitiesOf<S>>;
};

/** The same symbol in the ES module and in the CommonJS bundle: a service can load both. */
const contextKey = Symbol.for('atoll.session-context');

/** Returns the internal state of a session. */
export function sessionContextOf(session: object): SessionContext {
  const { [contextKey]: context } = session as { readonly [contextKey]?: SessionContext };
  if (context === undefined) throw new TypeError('expected an Atoll session; await it if it is a promise');
  return context;
}

/** `listAll` and `queryAll` get the spans of their pages. Feeds have no end, and get no span. */
const entityCalls = [
  ...(['read', 'readMany', 'readAt', 'list', 'query', 'totals', 'history', 'conflicts'] as const),
  ...(['create', 'update', 'change', 'delete', 'restore', 'eraseAll'] as const),
];
const uniqueCalls = ['create', 'update', 'delete', 'find'] as const;

/**
 * One getter for all sessions. V8 keeps the getter of an object literal in the old generation, and with it
 * all that the getter can reach, which would be 5 KB for each session.
 */
const tokenProperty = {
  enumerable: true,
  configurable: true,
  get(this: object) {
    return sessionContextOf(this).tokens.all;
  },
};

export function createSession<S>(client: ClientContext, options: SessionOptions = {}): Session<S> {
  const context = new SessionContext(client, options);
  const { traceparent } = context;
  const traced = <T>(operation: string, call: () => Promise<T>) =>
    traceCall({ operation, traceparent }, call);
  const entitiesOf = (type: string) =>
    traceMethods(new Entities(context, type), entityCalls, type, traceparent);
  const api: Omit<SessionApi<Atoll>, 'token'> = {
    newId: (purpose = '') => context.steps.nextEntityId(checkedIdPurpose(purpose)),
    headersFor: (purpose) => context.headersFor(purpose),
    addToken: (token, sent) => context.calls.header.add(String(token ?? ''), sent?.['atoll-session']),
    entities: (type) => entitiesOf(type) as never,
    batch: (changes: readonly AnyChange[], waits?: BatchOptions) =>
      traced('batch', () => batch(context, changes, waits)) as never,
    transact: (...given: unknown[]) => traced('transact', () => transactInAnyForm(context, given)) as never,
    unique: (unique) =>
      traceMethods(new UniqueValues(context, unique), uniqueCalls, unique.type, traceparent) as never,
    take: (purpose, units, steps) => traced('take', () => takeUnits(context, purpose, units, steps)),
    withReservation: (purpose, units, steps) =>
      traced('withReservation', () => withReservation(context, purpose, units, steps)),
    retry: (purpose, work, limits) => retryWork(context, purpose, work, limits),
  };
  Object.defineProperty(api, 'token', tokenProperty);
  return withEntityTypes(Object.defineProperty(api, contextKey, { value: context })) as unknown as Session<S>;
}

async function transactInAnyForm(context: SessionContext, given: readonly unknown[]): Promise<unknown> {
  if (Array.isArray(given[0])) return transact(context, given[0], given[1] as WaitOptions | undefined);
  const [partitionKey, purpose, work, options] = given as [string, string, unknown, TransactionOptions?];
  if (typeof work !== 'function')
    throw invalidRequest(
      'transact: expected a partition key, a purpose and a function, or an array of changes',
    );
  const txOf = (open: OpenTransaction) =>
    withEntityTypes({
      newId: (name = '') => open.newId(checkedIdPurpose(name)),
      entities: (type: string) => open.entities(type),
    });
  return transactFunction(context, { partitionKey, purpose, work: (open) => work(txOf(open)), options });
}

/** Makes `api.cart` the same as `api.entities('cart')`, without a schema. */
function withEntityTypes<Api extends { entities(type: string): unknown }>(api: Api): Api {
  return new Proxy(api, {
    get: (target, name, receiver) => {
      if (typeof name !== 'string' || name in target) return Reflect.get(target, name, receiver) as unknown;
      // A promise would call `then` of a session that it resolves with.
      return name === 'then' ? undefined : api.entities(name);
    },
  });
}

/** An object, such as the entity of a loop, can differ in a retry, which would then get another id. */
function checkedIdPurpose(purpose: string): string {
  if (purpose !== '') checkText('purpose', purpose);
  return purpose;
}
