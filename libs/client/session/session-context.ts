import { AsyncLocalStorage } from 'node:async_hooks';
import { randomUUID } from 'node:crypto';
import type { EntityRef } from '@atoll/api/types.js';
import { getOrPut } from '@atoll/core/encoding/collections.js';
import { AtollError, incompleteWrite, invalidRequest, RequestRejected } from '../errors.js';
import type { Failover } from '../failover.js';
import { SeenEntities } from '../feeds/seen-entities.js';
import { newMutationId } from '../mutation-id.js';
import type { AcksOptions } from '../api-call.js';
import type { RegionClient } from '../region-client.js';
import { RequestIds, type RetryableRequest } from '../request-ids.js';
import { classifyFailure } from '../retry.js';
import { cutOffLeaderOf } from '../routing/leader-detours.js';
import { checkedOptions } from './check-arguments.js';
import { describedTypes } from './described-types.js';
import { PositionWarnings } from './steps/position-warnings.js';
import { Scans } from './query/scans.js';
import { RequestSteps, type StepOwner } from './steps/request-steps.js';
import { SessionTokens } from './session-tokens.js';
import { joinTokens, noteReadableType, shortenTokens } from './token-join.js';
import type { SharedFeeds } from '../feeds/shared-feeds.js';
import { traceparentOfCall, traceRetry } from '../tracing.js';
import { findCallSite, warnOnceAt, warnOncePerCallSite } from '../warn-once.js';

/** The connections and state that all sessions of one client share. */
export interface ClientContext {
  readonly failover: Failover;
  readonly feeds: SharedFeeds;
  /**
   * A live list runs its query again after this time without a notification: a region can compute values
   * again without an event.
   */
  readonly refreshMillis: number;
}

/** The options of `atoll.session()`. */
export interface SessionOptions {
  /** `token` of a session that this session continues, for example from an HTTP header. */
  readonly token?: string | undefined;
  /**
   * The request that your service is handling. It makes a retry of that request take effect exactly once, in
   * any region and process. Without it, a retried request writes again.
   */
  readonly request?: RetryableRequest | undefined;
  /**
   * The W3C trace context of that request. Histories and published records show it. An active OpenTelemetry
   * span has priority.
   */
  readonly traceparent?: string | undefined;
  /**
   * The user for whom the session writes. Histories show it, so use an opaque id, and no name or e-mail
   * address.
   */
  readonly user?: string | number | undefined;
}

/** The options of a session, including those that only other packages of Atoll use. */
export interface InternalSessionOptions extends SessionOptions {
  /** Replaces `request` and `user` for `@atoll/nestjs`, whose guards read before the user is known. */
  readonly lateSender?: StepOwner & { readonly hasKey: boolean; readonly identify: () => Sender };
}

/** The user of a session, and the ids of its request if that has a key. */
export interface Sender {
  readonly user: string | undefined;
  readonly ids: RequestIds | undefined;
}

/** The HTTP headers or gRPC metadata of a call to another service. */
export type CallHeaders = { readonly 'idempotency-key': string; readonly 'atoll-session'?: string };

export interface SendOptions extends Pick<AcksOptions, 'consistency' | 'maxWaitMillis' | 'acks'> {
  /** The only region that can accept the request. */
  readonly onlyRegion?: string | undefined;
  /** The region of the reservation that the request confirms or cancels. */
  readonly reservedIn?: string | undefined;
  /**
   * The request does not wait for what the session has seen. Its result still becomes part of the session.
   */
  readonly isIndependent?: boolean;
  /** The caller retries a failed request itself. */
  readonly isRetriedByCaller?: boolean;
  /** The request undoes earlier work, so a full queue does not end it. */
  readonly waitsForRoom?: boolean;
  /**
   * The types of a write, which needs leaders if they are strong. A transaction names only its first type.
   */
  readonly writtenTypes?: readonly string[] | undefined;
}

/**
 * One attempt: one or more HTTP requests to the same region. The `session` of its result covers that of
 * `call`.
 */
type Attempt<T> = (region: RegionClient, call: AcksOptions) => Promise<T>;

/** Time for a region to receive what the session has seen while some region is out of reach. */
const catchUpMillis = 500;

/** A region keeps its tokens below this length where it can. Services pass them on in headers. */
const shortTokenLength = 2_048;

/** A region that has rejected the tokens of a call would reject their join too. */
const badTokenCodes: ReadonlySet<string> = new Set(['invalid_session', 'session_lost_writes']);

/** `Atoll-Session` of the response, and of calls to other services. */
interface SessionHeader {
  read(): string | undefined;
  add: SessionTokens['add'];
  /** The sessions whose tokens it contains. */
  sessions(): readonly SessionContext[];
}

/** A run of a transaction function, as the calls of its session see it. */
export interface RunningTransaction {
  readonly isRunning: boolean;
  newId(purpose: string): string;
  /** Fails the run, and throws the error. */
  fail(error: unknown): never;
}

/** The transaction functions around the calling code, each with the request of its session. */
const transactions = new AsyncLocalStorage<
  readonly { readonly request: object; readonly run: RunningTransaction }[]
>();

/** The state that the calls of one session share. */
export class SessionContext {
  readonly failover: Failover;
  readonly tokens: SessionTokens;
  /** A request with several deployments replaces it with one for all its sessions. */
  header: SessionHeader = {
    read: () => this.tokens.all,
    add: (returned, sent) => this.tokens.add(returned, sent),
    sessions: () => [this],
  };
  readonly steps: RequestSteps;
  readonly scans = new Scans();
  readonly canBeRetried: boolean;
  private readonly identify: (() => Sender) | undefined;
  private readonly seen = new Map<string, SeenEntities>();
  private readonly firstToken: string | undefined;
  private sender: Sender | undefined;
  readonly traceparent: string | undefined;
  /** Shared by the sessions of one request, which has one per deployment. */
  private readonly request: object;
  private combining: Promise<unknown> | undefined;
  private shortening: Promise<void> | undefined;
  private runningCalls = 0;

  constructor(
    readonly client: ClientContext,
    options: InternalSessionOptions,
  ) {
    const { token, request, traceparent, user, lateSender } = checkedOptions(options, [
      'token',
      'request',
      'traceparent',
      'user',
      'lateSender',
    ]);
    this.failover = client.failover;
    this.tokens = new SessionTokens(token, client.failover.clock);
    this.firstToken = this.tokens.all;
    this.traceparent = traceparent;
    this.identify = lateSender?.identify;
    const owner: StepOwner = lateSender ?? { request: {} };
    this.request = owner.request;
    if (!lateSender)
      this.sender = {
        user: userIdOf(user),
        ids: request && RequestIds.of(checkedOptions(request, ['key', 'user', 'content'])),
      };
    this.canBeRetried = lateSender?.hasKey ?? this.ids !== undefined;
    const warnings =
      lateSender || request ? new PositionWarnings(owner.request, owner.deployment) : undefined;
    this.steps = new RequestSteps(this.canBeRetried, owner, warnings);
  }

  seenOf(type: string): SeenEntities {
    return getOrPut(this.seen, type, () => new SeenEntities(this.firstToken));
  }

  /**
   * The source of the request's ids. With `lateSender`, the first use sets the user of the session. Later
   * uses throw if the user has changed.
   */
  private get ids(): RequestIds | undefined {
    if (this.identify) this.sender = this.identify();
    return this.sender?.ids;
  }

  /**
   * Runs a transaction function. Inside it, `newId` belongs to the transaction, and the session rejects
   * writes.
   */
  runInside<T>(run: RunningTransaction, work: () => T): T {
    const outer = transactions.getStore()?.filter((entry) => entry.run.isRunning) ?? [];
    return transactions.run([{ request: this.request, run }, ...outer], work);
  }

  private get transaction(): RunningTransaction | undefined {
    return transactions.getStore()?.find(({ request, run }) => request === this.request && run.isRunning)
      ?.run;
  }

  /**
   * A transaction function can run many times, and only its writes through `tx` take effect once. After the
   * run has ended, this only warns: an unrelated callback can have inherited the async context of the run.
   */
  rejectInsideTransaction(): void {
    this.transaction?.fail(
      invalidRequest(
        'a transaction function can run many times, so it cannot write, retry or call a service through the session; write through tx, or do this after the transaction',
      ),
    );
    if (transactions.getStore()?.some(({ request }) => request === this.request))
      warnOncePerCallSite(
        'ATOLL_LATE_WRITE',
        'Code that a transaction function has started writes or calls a service after the function has ended. This is outside the transaction, and each run of the function repeats it. Await all work inside the function, and write through tx or after the transaction.',
      );
  }

  /** Call it for each read, list and query of the application through the session. It never rejects. */
  async warnIfUnchecked(type: string, consistency: string | undefined): Promise<void> {
    if (!this.transaction) return;
    const site = findCallSite();
    if (consistency !== 'strong' && !(await this.isKnownAsStrong(type))) return;
    warnOnceAt(
      site,
      'ATOLL_UNCHECKED_READ',
      `A transaction function reads the strong type ${type} through the session. The commit does not check that read. Read by id through tx instead, or read before the transaction if the value may be stale.`,
    );
  }

  private async isKnownAsStrong(type: string): Promise<boolean> {
    const isType = ({ name }: { readonly name: string }): boolean => name === type;
    // The check for a warning must not fail the read.
    const types = await describedTypes(this.client, (known) => known.some(isType)).catch(() => []);
    return types.find(isType)?.consistency === 'strong';
  }

  newId(purpose: string): string {
    const { transaction } = this;
    if (transaction) return transaction.newId(purpose);
    this.steps.warnings?.checkNewId(purpose);
    return this.ids?.entityIdOf(this.steps.next('new id', purpose)) ?? randomUUID();
  }

  headersFor(purpose: string): CallHeaders {
    if (typeof purpose !== 'string' || purpose === '')
      throw invalidRequest('a call needs a purpose, for example "order 17"');
    this.rejectInsideTransaction();
    const key = this.ids?.keyOf(this.steps.next('call', purpose));
    const token = this.header.read();
    return {
      'idempotency-key': key ?? newMutationId(this.failover.current.region),
      ...(token && { 'atoll-session': token }),
    };
  }

  /** @param region named by the id of a request without a key. Default: the region that gets the next call */
  mutationId(step: string, region?: string): string {
    this.rejectInsideTransaction();
    return this.ids?.idOf(step) ?? newMutationId(region ?? this.failover.current.region);
  }

  /**
   * Runs a call that can add tokens. The last running call shortens a long header before it ends. So does a
   * call that fails, because `Promise.all` then does not wait for the others.
   */
  async runCall<T>(call: () => Promise<T>): Promise<T> {
    this.runningCalls += 1;
    let hasFailed = false;
    let hasBadTokens = false;
    try {
      return await call();
    } catch (error) {
      hasFailed = true;
      hasBadTokens = error instanceof AtollError && badTokenCodes.has(error.code);
      throw error;
    } finally {
      this.runningCalls -= 1;
      if ((this.runningCalls === 0 || hasFailed) && !hasBadTokens && this.hasLongHeader)
        await Promise.all(this.header.sessions().map((session) => session.shorten()));
    }
  }

  private get hasLongHeader(): boolean {
    return (this.header.read()?.length ?? 0) > shortTokenLength;
  }

  // eslint-disable-next-line no-unused-private-class-members -- `runCall` calls it on each session
  private shorten(): Promise<void> {
    this.shortening ??= shortenTokens(this.failover, this.tokens, () => this.hasLongHeader).finally(
      () => (this.shortening = undefined),
    );
    return this.shortening;
  }

  /**
   * Sends a request with what the session has seen. If no region in reach has that, sends it without, unless
   * a level was requested.
   */
  send<T extends { readonly session: string | null }>(
    type: string,
    options: SendOptions,
    request: Attempt<T>,
  ): Promise<{ readonly result: T; readonly syncing: boolean }> {
    return this.runCall(() => this.sendWithTokens(type, options, request));
  }

  private async sendWithTokens<T extends { readonly session: string | null }>(
    type: string,
    {
      consistency,
      maxWaitMillis,
      acks,
      onlyRegion,
      reservedIn,
      isIndependent = false,
      isRetriedByCaller = false,
      waitsForRoom,
      writtenTypes,
    }: SendOptions,
    request: Attempt<T>,
  ): Promise<{ readonly result: T; readonly syncing: boolean }> {
    const mayBeBehind = consistency === undefined || consistency === 'eventual';
    // The other levels also cover what an earlier call has continued without. A leader needs no token for
    // that.
    const needsAll = !mayBeBehind && consistency !== 'strong';
    if (needsAll) this.tokens.takeBack();
    if (this.tokens.hasTooMany && !isIndependent) await this.combineTokens(type);
    const isRead = writtenTypes === undefined;
    const attempt = async (session: string | undefined): Promise<T> => {
      const dependsOnSession = session !== undefined && consistency !== 'strong';
      const result = await this.failover.call(
        (region, signal) => {
          const isBehind =
            session !== undefined && (this.failover.isAnyOtherDown(region) || this.tokens.isIncomplete);
          const wait = maxWaitMillis ?? (isBehind ? catchUpMillis : undefined);
          return request(region, {
            session,
            consistency,
            acks,
            traceparent: traceparentOfCall() ?? this.traceparent,
            user: this.sender?.user,
            maxWaitMillis: wait,
            signal,
          });
        },
        {
          onlyRegion,
          reservedIn,
          waitsForRoom,
          leadersOf: isRead ? leadersOfRead(type, consistency, session) : leadersOfWrite(writtenTypes),
          leaderWaitMillis: maxWaitMillis,
          isFinal: (error) => isRetriedByCaller || (dependsOnSession && isNotCaughtUp(error)),
        },
      );
      this.tokens.received(session, result.session);
      // A batch also succeeds if it may not write its type.
      if (!('outcomes' in result)) noteReadableType(this.failover, type);
      return result;
    };
    // Another call may have set tokens aside while they were combined.
    if (needsAll) this.tokens.takeBack();
    const sent = isIndependent ? undefined : this.tokens.current;
    // Another call can take the tokens back before the response arrives.
    const syncing = mayBeBehind && this.tokens.isIncomplete;
    try {
      return { result: await attempt(sent), syncing };
    } catch (error) {
      this.forgetLostWrites(sent, error);
      const isBehind = isNotCaughtUp(error) || (isRead && cutOffLeaderOf(error) !== undefined);
      if (!isBehind || sent === undefined || consistency !== undefined) throw error;
      this.tokens.setAside(sent);
      traceRetry(error, (error as AtollError).region);
      return { result: await attempt(undefined), syncing: true };
    }
  }

  /**
   * Sends a command. Each attempt must have the same mutation id.
   *
   * @param entities those that the command changes
   * @throws AtollError as `WriteAttempts.errorFor` returns it
   */
  async write<T extends { readonly session: string }>(
    entities: readonly EntityRef[],
    options: SendOptions,
    request: Attempt<T>,
  ): Promise<T & { readonly syncing: boolean }> {
    this.rejectInsideTransaction();
    this.sender ??= this.identify?.();
    this.scans.noteWrites(entities);
    const attempts = new WriteAttempts(this.canBeRetried);
    let incomplete: { readonly sent: string | undefined; readonly token: string } | undefined;
    return this.runCall(async () => {
      try {
        const { result, syncing } = await this.sendWithTokens(
          entities[0]?.type ?? '',
          { writtenTypes: entities.slice(0, 1).map(({ type }) => type), ...options },
          (region, call) =>
            request(region, call).catch((error: unknown) => {
              attempts.failed(region.region, error);
              const token = incompleteWrite(error)?.session;
              if (token !== undefined) incomplete = { sent: call.session, token };
              throw error;
            }),
        );
        return { ...result, syncing };
      } catch (error) {
        // A write without its acks has taken effect, so later reads must show it.
        if (incomplete) this.tokens.received(incomplete.sent, incomplete.token);
        throw error instanceof AtollError ? attempts.errorFor(error) : error;
      }
    });
  }

  /** Lets the session continue without the lost writes, if the error is `session_lost_writes`. */
  private forgetLostWrites(sent: string | undefined, error: unknown): void {
    if (error instanceof RequestRejected && error.code === 'session_lost_writes')
      this.tokens.received(sent, error.problem.session);
  }

  /**
   * Concurrent requests leave the session with many tokens. This asks a region to join them, as many per
   * request as its headers can carry.
   */
  private combineTokens(type: string): Promise<unknown> {
    // One after the other: the tokens can come from a header, and the first invented one must end the calls.
    const combine = async (): Promise<void> => {
      let loss: AtollError | undefined;
      for (const sent of this.tokens.groups) {
        try {
          const session = await this.failover.call((region, signal) =>
            joinTokens(region, type, { session: sent, signal }),
          );
          this.tokens.received(sent, session);
        } catch (error) {
          if (!(error instanceof AtollError) || error.code !== 'session_lost_writes') throw error;
          this.forgetLostWrites(sent, error);
          loss = error;
        }
      }
      if (loss) throw loss;
    };
    this.combining ??= combine().finally(() => (this.combining = undefined));
    return this.combining;
  }
}

/** The failed attempts of one command. */
export class WriteAttempts {
  private readonly mayHaveStored = new Set<string>();
  /** The first error that is not retryable, or else the last error. */
  ownError: AtollError | undefined;
  /** The error of the last attempt that may have stored the command. */
  private uncertainError: AtollError | undefined;

  constructor(private readonly canBeRetried: boolean) {}

  failed(region: string, thrown: unknown): void {
    const { error, retryable, mayHaveExecuted } = classifyFailure(thrown);
    if (mayHaveExecuted && error.code !== 'no_majority') {
      this.mayHaveStored.add(region);
      this.uncertainError = error;
    } else if (!retryable) this.mayHaveStored.delete(region);
    if (this.ownError?.retryable !== false) this.ownError = error;
  }

  /**
   * The error for the caller: `unavailable` if a region rejected the command, but another region may have
   * stored it.
   */
  errorFor(error: AtollError): AtollError {
    // `overloaded` would say that nothing was stored.
    if (error.code === 'overloaded' && this.mayHaveStored.size > 0) return this.uncertainError ?? error;
    const isRejection =
      !error.retryable || error.code === 'no_majority' || cutOffLeaderOf(error) !== undefined;
    if (!isRejection || this.mayHaveStored.size === 0) return error;
    const { message, requestId, region } = error;
    const others = [...this.mayHaveStored].join(' or ');
    const advice = this.canBeRetried
      ? 'Retry it with the same idempotency key to find out.'
      : 'It had no idempotency key, so read the entity to find out.';
    const detail = `it is unknown whether ${others} executed the request. ${advice} The last error came from ${region}: ${message}`;
    return new AtollError('unavailable', detail, { retryable: true, requestId, region, cause: error });
  }
}

/**
 * Returns the id of a user as a string. It rejects a plain object, which would give all users the same id.
 */
export function userIdOf(user: string | number | null | undefined): string | undefined {
  const id = user?.toString();
  if (id === '[object Object]') throw invalidRequest('user: expected the id of the user, got an object');
  return id;
}

/**
 * A read at a weaker level needs a leader only if it must show a strong write that its region has not
 * applied. So these reads leave their region only after one of them has failed.
 */
function leadersOfRead(
  type: string,
  consistency: string | undefined,
  session: string | undefined,
): string | undefined {
  if (consistency === 'strong') return type;
  return session === undefined ? undefined : `${type} in a session`;
}

/**
 * A batch with several types takes no detour, because its eventual changes must stay in the nearest region.
 */
function leadersOfWrite(types: readonly string[]): string | undefined {
  return types.every((type) => type === types[0]) ? types[0] : undefined;
}

function isNotCaughtUp(error: unknown): boolean {
  return error instanceof AtollError && error.code === 'not_caught_up';
}
