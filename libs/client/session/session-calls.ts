import type { EntityRef } from '@atoll/api/types.js';
import type { AcksOptions } from '../connection/api-call.js';
import { AtollError, incompleteWrite, RequestRejected } from '../base/errors.js';
import type { Failover } from '../failover/failover.js';
import type { RegionClient } from '../region/region-client.js';
import type { RegionTypes } from '../failover/region-types.js';
import { cutOffLeaderOf } from '../base/outcome.js';
import { traceparentOfCall, traceRetry } from '../base/tracing.js';
import type { SessionSender } from '../request/session-sender.js';
import type { SessionTokens } from './session-tokens.js';
import { joinTokens, shortenTokens } from './token-join.js';
import { caughtUpSessionOf } from './removals.js';
import { WriteAttempts } from './write-attempts.js';

export interface SendOptions extends Pick<
  AcksOptions,
  'consistency' | 'maxWaitMillis' | 'failsFast' | 'acks'
> {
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
  /** Whether the write removes something. It is called only while a region is behind the session. */
  readonly removes?: () => Promise<boolean>;
}

/**
 * One attempt: one or more HTTP requests to the same region. The `session` of its result covers that of
 * `call`.
 */
export type Attempt<T> = (region: RegionClient, call: AcksOptions) => Promise<T>;

/**
 * Time for a region to receive what the session has seen while this client cannot reach another region. It
 * covers the first 3 s, until the region knows of the silence itself.
 */
const catchUpMillis = 500;

/** A region keeps its tokens below this length where it can. Services pass them on in headers. */
const shortTokenLength = 2_048;

/** Proxies reject a longer header of a request, and Node rejects twice as much in all headers. */
const sentTokenLengthMax = 8_000;

/** A region that has rejected the tokens of a call would reject their join too. */
const badTokenCodes: ReadonlySet<string> = new Set(['invalid_session', 'session_lost_writes']);

/** `Atoll-Session` of the response, and of calls to other services. */
interface SessionHeader {
  read(): string | undefined;
  add: SessionTokens['add'];
  /** The sessions whose tokens it contains. */
  sessions(): readonly SessionCalls[];
}

interface Parts {
  readonly failover: Failover;
  readonly types: RegionTypes;
  readonly tokens: SessionTokens;
  readonly sender: SessionSender;
  readonly traceparent: string | undefined;
}

/** Sends the requests of one session with its tokens, and adds the tokens of the responses. */
export class SessionCalls implements SessionHeader {
  /** A request with several deployments replaces it with one for all its sessions. */
  header: SessionHeader = this;
  /** True once the session has called a region or a service. */
  hasCalled = false;
  private readonly failover: Failover;
  private readonly types: RegionTypes;
  private readonly tokens: SessionTokens;
  private readonly sender: SessionSender;
  private readonly traceparent: string | undefined;
  private combining: Promise<unknown> | undefined;
  private shortening: Promise<void> | undefined;
  private runningCalls = 0;

  constructor({ failover, types, tokens, sender, traceparent }: Parts) {
    this.failover = failover;
    this.types = types;
    this.tokens = tokens;
    this.sender = sender;
    this.traceparent = traceparent;
  }

  read(): string | undefined {
    return this.tokens.all;
  }

  add(returned: string, sent: string | undefined): void {
    this.tokens.add(returned, sent);
  }

  sessions(): readonly SessionCalls[] {
    return [this];
  }

  /**
   * Runs a call that can add tokens. The last running call shortens a long header before it ends. So does a
   * call that fails, because `Promise.all` then does not wait for the others.
   *
   * @param call does not throw, but rejects
   */
  runCall<T>(call: () => Promise<T>): Promise<T> {
    this.runningCalls += 1;
    this.hasCalled = true;
    return call().then(
      (result) => {
        this.runningCalls -= 1;
        return this.runningCalls === 0 && this.hasLongHeader
          ? this.shortenHeader().then(() => result)
          : result;
      },
      async (error: unknown) => {
        this.runningCalls -= 1;
        const hasBadTokens = error instanceof AtollError && badTokenCodes.has(error.code);
        if (!hasBadTokens && this.hasLongHeader) await this.shortenHeader();
        throw error;
      },
    );
  }

  /**
   * The header for a response, or for a call to another service. While many calls run, it has a token of
   * each, so it is joined until it fits. If no region responds, it stays as it is.
   *
   * `token`, `headersFor` and `follow` do not call this, and neither does a response that a Nest handler
   * sends itself with `@Res()`. They take the tokens as they are, so the header or the URL can be too long
   * while many calls run. A join is a read, so a service whose access token has no type cannot join tokens.
   */
  async fitHeader(given: string, use: 'request' | 'response' = 'request'): Promise<string> {
    const lengthMax = use === 'request' ? sentTokenLengthMax : shortTokenLength;
    const { clock, timeoutMillis } = this.failover;
    const deadlineMillis = clock.monotonicMillis() + timeoutMillis;
    let header = given;
    while (header.length > lengthMax && clock.monotonicMillis() <= deadlineMillis) {
      await this.shortenHeader();
      const before = header;
      header = this.header.read() ?? header;
      if (header === before) break;
    }
    return header;
  }

  private shortenHeader(): Promise<unknown> {
    return Promise.all(this.header.sessions().map((session) => session.shorten()));
  }

  get hasLongHeader(): boolean {
    return (this.header.read()?.length ?? 0) > shortTokenLength;
  }

  // eslint-disable-next-line no-unused-private-class-members -- `shortenHeader` calls it on each session
  private shorten(): Promise<void> {
    this.shortening ??= shortenTokens(
      this.failover,
      this.types,
      this.tokens,
      () => this.hasLongHeader,
    ).finally(() => (this.shortening = undefined));
    return this.shortening;
  }

  /**
   * Sends a request with what the session has seen. If no region in reach has that, sends it without, unless
   * a level was requested. A removal continues only without the shards of other entities.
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
      failsFast = false,
      acks,
      onlyRegion,
      reservedIn,
      isIndependent = false,
      isRetriedByCaller = false,
      waitsForRoom,
      writtenTypes,
      removes,
    }: SendOptions,
    request: Attempt<T>,
  ): Promise<{ readonly result: T; readonly syncing: boolean }> {
    const mayBeBehind = consistency === undefined || consistency === 'eventual';
    // The other levels also cover what an earlier call has continued without. A leader needs no token for
    // that.
    const needsAll = !mayBeBehind && consistency !== 'strong';
    // So does a removal. The region was behind a moment ago, so the removal waits only briefly.
    const isLateRemoval = this.tokens.isIncomplete && removes !== undefined && (await removes());
    const isRead = writtenTypes === undefined;
    const attempt = (session: string | undefined): Promise<T> =>
      this.failover.call(
        (region, signal) => {
          const isBehind =
            session !== undefined &&
            (this.failover.isAnyOtherDown(region) || this.tokens.isIncomplete || isLateRemoval);
          const isShortWait = isBehind && maxWaitMillis === undefined;
          return request(region, {
            session,
            consistency,
            acks,
            traceparent: traceparentOfCall() ?? this.traceparent,
            user: this.sender.user,
            maxWaitMillis: isShortWait ? catchUpMillis : maxWaitMillis,
            failsFast: failsFast || isShortWait,
            signal,
          });
        },
        {
          onlyRegion,
          reservedIn,
          waitsForRoom,
          leadersOf: isRead ? leadersOfRead(type, consistency, session) : leadersOfWrite(writtenTypes),
          leaderWaitMillis: maxWaitMillis,
          isFinal: (error) =>
            isRetriedByCaller ||
            (isNotCaughtUp(error) &&
              ((session !== undefined && consistency !== 'strong') || isOutOfReach(error))),
        },
      );
    // During each wait, other calls add tokens or set them aside. So the last check has no wait after it.
    let sent: string | undefined;
    while (!isIndependent) {
      if (needsAll || (this.tokens.isIncomplete && removes && (await removes()))) this.tokens.takeBack();
      sent = this.tokens.current;
      if (!this.tokens.hasTooMany) break;
      await this.combineTokens(type);
    }
    // Another call can take the tokens back before the response arrives.
    let syncing = mayBeBehind && this.tokens.isIncomplete;
    let result: T;
    try {
      result = await attempt(sent);
    } catch (error) {
      this.forgetLostWrites(sent, error);
      const isBehind = isNotCaughtUp(error) || (isRead && cutOffLeaderOf(error) !== undefined);
      if (!isBehind || sent === undefined || consistency !== undefined) throw error;
      this.tokens.setAside(sent);
      const isRemoval = (await removes?.()) === true;
      const kept = isRemoval ? caughtUpSessionOf(error) : undefined;
      if (isRemoval && kept === undefined) throw error;
      traceRetry(error, (error as AtollError).region);
      [sent, syncing] = [kept, true];
      result = await attempt(kept);
    }
    this.tokens.received(sent, result.session);
    // A batch also succeeds if it may not write its type.
    if (!('outcomes' in result) && type !== '') this.types.readable = type;
    return { result, syncing };
  }

  /**
   * Sends a command. Each attempt must have the same mutation id.
   *
   * @param entities those that the command changes
   * @throws AtollError as `WriteAttempts.errorFor` returns it
   */
  write<T extends { readonly session: string }>(
    entities: readonly EntityRef[],
    options: SendOptions,
    request: Attempt<T>,
  ): Promise<T & { readonly syncing: boolean }> {
    const attempts = new WriteAttempts(this.sender.canBeRetried);
    let incomplete: { readonly sent: string | undefined; readonly token: string } | undefined;
    return this.runCall(async () => {
      try {
        const { result, syncing } = await this.sendWithTokens(
          entities[0]?.type ?? '',
          { ...options, writtenTypes: options.writtenTypes ?? (entities[0] ? [entities[0].type] : []) },
          (region, call) =>
            request(region, call).catch((error: unknown) => {
              attempts.failed(region.region, error);
              const token = incompleteWrite(error)?.session;
              if (token !== undefined) incomplete = { sent: call.session, token };
              throw error;
            }),
        );
        return Object.assign(result, { syncing });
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

/** No region in reach has the missing write, so a retry would only wait for the region that is lost. */
function isOutOfReach(error: AtollError): boolean {
  return error instanceof RequestRejected && 'unreachable' in error.problem;
}

export function isNotCaughtUp(error: unknown): boolean {
  return error instanceof AtollError && error.code === 'not_caught_up';
}
