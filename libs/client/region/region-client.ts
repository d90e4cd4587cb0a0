import { maxWaitMillisDefault } from '@atoll/api/limits.js';
import { queuedHeader } from '@atoll/api/shared-calls.js';
import type { BatchResult, DryRunResult, FeedQuery } from '@atoll/api/types.js';
import {
  errorOf,
  noteOfInterruption,
  requestOf,
  type CallOptions,
  type RouteCall,
} from '../connection/api-call.js';
import { AtollError, clientClosed, isBadGateway, NoResponse, RequestRejected } from '../base/errors.js';
import { errorOfStream, openFeed, type Feed } from './open-feed.js';
import type { QueueOptions } from '../connection/call-lane.js';
import { withCallQueue } from '../connection/call-queue.js';
import {
  misdirectedStatus,
  type ExpectedDeployment,
  type ProcessTarget,
} from '../connection/http-connection.js';
import { connectAny, connectTimed, systemNetwork, type Network } from '../connection/timed-connection.js';
import { callsOver, type RegionCalls } from './region-calls.js';
import { ConnectionFailed } from '../connection/process-failed.js';
import { readByOwner } from './read-by-owner.js';
import { ShardRouter } from './shard-router.js';
import { renewToken, type TokenSource } from '../connection/token-source.js';

/**
 * One address of one region, over HTTP: a process, or a load balancer before several. Every method throws
 * RequestRejected or NoResponse.
 */
export interface RegionClient extends RegionCalls {
  readonly url: string;
  /**
   * Groups items so that a call for one group goes to the owner of all its entities. It exists only with the
   * option `direct`.
   */
  readonly groupByOwner?: ShardRouter['groupByOwner'];
  /** Resolves when the feed has started. */
  changes(query?: FeedQuery, options?: Pick<CallOptions, 'signal'>): Promise<Feed>;
  text(path: string): Promise<string>;
  /**
   * Whether the region serves requests; `undefined` if no process responds in time. Uses a connection of its
   * own, for which a distant region gets more time.
   *
   * @throws RequestRejected `wrong_region`
   */
  isReady(withinMillis?: number): Promise<boolean | undefined>;
  /** A count that grows while a large response arrives. */
  readonly progress?: () => number;
  /**
   * A count that grows when health requests show that one process behind the address hangs, while another
   * responds.
   */
  readonly hangs?: () => number;
  /** Requests and feeds in progress end. Later ones fail with `client_closed`. */
  close(): void;
}

/** The options of `createRegionClient`. */
export interface RegionClientOptions {
  /** Any other region rejects the requests. */
  readonly region: string;
  /** Give the clients of all regions the same object. Absent: the deployment that responds first. */
  readonly deployment?: ExpectedDeployment;
  /** The base URL of the region, for example `http://127.0.0.1:7410`. */
  readonly url: string;
  /** Further addresses of the region. After a call without a response, the next one gets the calls. */
  readonly otherUrls?: readonly string[];
  /** Bearer token, if the region requires one. */
  readonly token?: TokenSource | undefined;
  /**
   * Time until a response begins or continues, in addition to the maximum wait in the region. Default 10 s.
   */
  readonly timeoutMillis?: number;
  /**
   * Calls for an entity go to the process that owns it, where that can be reached. The caller must retry
   * those that fail with `unavailable`. Absent: all calls go to `url`.
   */
  readonly direct?: { readonly connectMillis: number };
  /**
   * Retries reads, and writes with a mutation id, while they reach no process. Set it if the caller has no
   * retries of its own.
   */
  readonly retriesAtOnce?: boolean;
  /** As in the options of `connectAtoll`. */
  readonly queueMillis?: number | undefined;
  /** As in the options of `connectAtoll`. */
  readonly shareRequests?: boolean | undefined;
}

const timeoutMillisDefault = 10_000;
const queueMillisDefault = 500;
const reportedMillisMax = 1_000;
/**
 * A process that runs responds at most 2 s after the maximum wait. A call that ends after this silence has
 * time for a retry.
 */
const silenceMillisMin = 5_000;

/**
 * Creates a client for the HTTP API of one region. Unlike `connectAtoll`, it never fails over to another
 * region.
 */
export function createRegionClient(options: RegionClientOptions): RegionClient {
  return connectRegion(systemNetwork, options);
}

export function connectRegion(
  { clock, connect }: Network,
  {
    region,
    deployment = {},
    url,
    otherUrls,
    token,
    timeoutMillis = timeoutMillisDefault,
    direct,
    retriesAtOnce = false,
    queueMillis = queueMillisDefault,
    shareRequests = true,
  }: RegionClientOptions,
): RegionClient {
  const closing = new AbortController();
  const network = { clock, connect, closed: closing.signal };
  const name = `${region} at ${url}`;
  const expected = { region, deployment };
  const onError = (error: unknown): void => {
    if (error instanceof RequestRejected && error.code === 'permission_denied') renewToken(network, token);
  };
  const fail = (error: unknown): never => {
    onError(error);
    throw error;
  };
  let progress = 0;
  let reportedMillis = 0;
  const queueOptions: QueueOptions = {
    queueMillis,
    shareRequests,
    limitsFor: (maxWaitMillis) => ({
      timeoutMillis: timeoutMillis + maxWaitMillis,
      silenceMillis: maxWaitMillis + Math.max(timeoutMillis / 2, silenceMillisMin),
    }),
    onResponse(headers) {
      reportedMillis = Math.min(Number(headers[queuedHeader]) || 0, reportedMillisMax);
      router?.noteResponse(headers);
    },
    onProgress: () => void (progress += 1),
    onError,
  };
  const connection = connectAny({ url, otherUrls, token }, expected, network);
  const queue = withCallQueue(connection, queueOptions, clock);
  const connectTo = (target: ProcessTarget, secret?: TokenSource) =>
    connectTimed({ url, name: `${region} at ${target.address}`, expected, target }, secret, network);
  const router: ShardRouter | undefined =
    direct &&
    new ShardRouter({
      url,
      connectMillis: direct.connectMillis,
      clock,
      fetchRoutes: () => calls.request('GET /v1/routes', {}),
      connectProbes: (target) => connectTo(target),
      connectCalls: (target, process) => {
        const onResponse: QueueOptions['onResponse'] = (headers) => {
          queueOptions.onResponse(headers);
          process.onResponse(headers);
        };
        const onProgress = (): void => {
          queueOptions.onProgress();
          process.onProgress();
        };
        return withCallQueue(connectTo(target, token), { ...queueOptions, onResponse, onProgress }, clock);
      },
    });

  const send = (call: RouteCall): Promise<unknown> => {
    try {
      if (closing.signal.aborted) throw clientClosed();
      return ((call.entity && router?.ownerOf(call.entity)) ?? queue).call(call);
    } catch (error) {
      return Promise.reject(error as Error);
    }
  };
  const isRetried = (call: RouteCall): boolean =>
    isIdempotentAdminCall(call) ||
    (retriesAtOnce && (call.route.startsWith('GET ') || 'idempotency-key' in call.headers));
  const calls = callsOver(region, (call) => {
    const attemptsMax = isRetried(call) ? processAttemptsMax : 1;
    const body =
      attemptsMax > 1 || isAdminRoute(call) ? untilProcessResponds(call, send, attemptsMax) : send(call);
    if (call.route !== 'POST /v1/batch' && call.route !== 'POST /v1/dry-run') return body;
    return body.then((result) => {
      if (hasDeniedChange(result as BatchResult | DryRunResult)) renewToken(network, token);
      return result;
    });
  });

  return {
    ...calls,
    url,
    progress: () => progress,
    hangs: () => connection.hangs(),
    ...(router && {
      readMany: readByOwner(router, calls.readMany),
      groupByOwner: (items, entityOf) => router.groupByOwner(items, entityOf),
    }),
    changes: (query = {}, { signal } = {}) => openFeed(clock, connection, query, { signal }).catch(fail),
    async text(path) {
      const { limitsFor, onProgress } = queueOptions;
      const response = await connection.call({
        method: 'GET',
        path,
        onProgress,
        ...limitsFor(maxWaitMillisDefault),
      });
      return response.status >= 400 ? fail(errorOf(response, connection.name)) : response.text;
    },
    async isReady(withinMillis = timeoutMillis) {
      const health = {
        method: 'GET',
        path: '/readyz',
        // A region that lets frames wait is silent for this long, although it works.
        timeoutMillis: withinMillis + reportedMillis,
        isHealthRequest: true,
      } as const;
      try {
        const response = await connection.open(health);
        if (response.statusCode === misdirectedStatus) throw await errorOfStream(clock, response, name);
        response.destroy();
        if (response.statusCode === 200) return true;
        // Without this header, a load balancer has responded.
        return response.headers['atoll-region'] === undefined ? undefined : false;
      } catch (error) {
        if (error instanceof NoResponse || closing.signal.aborted) return undefined;
        throw error;
      }
    },
    close() {
      closing.abort();
      router?.close();
      queue.close();
    },
  };
}

/** A batch and a dry run have the status 200, also if their changes are denied. */
function hasDeniedChange({ outcomes }: BatchResult | DryRunResult): boolean {
  return outcomes.some((outcome) => !outcome.ok && outcome.error.code === 'permission_denied');
}

/**
 * True for an admin call that is safe to retry. An erasure needs a mutation id, or its retry would also erase
 * the writes since the first attempt.
 */
function isIdempotentAdminCall(call: RouteCall): boolean {
  return call.route === 'POST /v1/admin/erase' ? 'idempotency-key' in call.headers : isAdminRoute(call);
}

function isAdminRoute({ route }: RouteCall): boolean {
  return route.includes(' /v1/admin/');
}

/**
 * This many attempts are enough to reach a process that runs, if a load balancer chooses at random and half
 * of the processes are down.
 */
const processAttemptsMax = 8;

/**
 * Retries a call at once while it reaches no process. The admin address of a region also leads to processes
 * that start or stop.
 *
 * @throws the error of the last attempt. It says so if any attempt may have changed something, and gives the
 *   advice to use the admin address if a load balancer has responded
 */
async function untilProcessResponds(
  call: RouteCall,
  send: (call: RouteCall) => Promise<unknown>,
  attemptsMax: number,
): Promise<unknown> {
  let wasSent = false;
  for (let attempt = 1; ; attempt += 1) {
    try {
      return await send(call);
    } catch (error) {
      if (error instanceof NoResponse) {
        wasSent ||= error.wasSent;
        if (isInterrupted(error) && attempt < attemptsMax) continue;
        if (isBadGateway(error))
          error.message +=
            '. If the region is running, use its admin address, ' +
            'which also reaches processes that are not ready';
        Object.assign(error, { wasSent });
      }
      // A refused connection or a rejection of the retry says nothing about an earlier attempt.
      if (wasSent && error instanceof AtollError) error.message += noteOfInterruption(requestOf(call));
      throw error;
    }
  }
}

function isInterrupted(error: NoResponse): boolean {
  const { code } = (error.cause ?? {}) as NodeJS.ErrnoException;
  return (
    error instanceof ConnectionFailed ||
    code === 'ECONNREFUSED' ||
    code === 'ECONNRESET' ||
    isBadGateway(error)
  );
}
