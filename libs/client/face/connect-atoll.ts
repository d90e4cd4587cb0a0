import { checkedOptions } from '../base/check-arguments.js';
import { systemClock, type Clock } from '../base/clock.js';
import { AtollError } from '../base/errors.js';
import { Failover } from '../failover/failover.js';
import { systemNetwork } from '../connection/timed-connection.js';
import { connectRegion, type RegionClient } from '../region/region-client.js';
import { RegionTypes } from '../failover/region-types.js';
import type { ClientContext, SessionOptions } from '../session/session-context.js';
import { createSession, type Session } from './session.js';
import { SharedFeeds } from '../feeds/shared-feeds.js';
import { traceCall } from '../base/tracing.js';

/** The options of `connectAtoll`. */
export interface AtollOptions {
  /**
   * Base URL of each region, for example `{ us: 'http://atoll.us:7410', eu: 'http://atoll.eu:7410' }`. The
   * names must be those of the regions.
   */
  readonly regions: Readonly<Record<string, string>>;
  /** The region that gets the requests. If it is down, the client tries the others in their order. */
  readonly nearest: string;
  /**
   * `ATOLL_DEPLOYMENT` of the regions. Another deployment rejects the requests. Default: the deployment that
   * responds first.
   */
  readonly deployment?: string | undefined;
  /**
   * Access token, if the regions require one. For a token that expires, give a function, such as
   * `() => readFile(path, 'utf8')`. The client caches its result. When a region rejects the token, the client
   * calls the function again, and retries the request once. After `permission_denied`, it calls the function
   * for later requests, at most every 5 seconds.
   */
  readonly token?: string | (() => string | Promise<string>) | undefined;
  /**
   * How soon the client fails over, in milliseconds; default 300. If a call has no response after this time,
   * the client sends a health check. If that also has no response within this time, or up to 2 s for a
   * distant region, the call goes to the next region. A call that no other region can take keeps waiting. The
   * time doubles whenever the call returns to a region that has recovered.
   */
  readonly connectMillis?: number;
  /**
   * How long a call is retried, in milliseconds. The default of 15,000 is longer than a leader election
   * takes.
   */
  readonly timeoutMillis?: number;
  /**
   * Whether calls go directly to the process that owns the entity, if the client can reach it. With `false`,
   * all calls go to the addresses in `regions`. Default `true`.
   */
  readonly direct?: boolean;
  /**
   * Calls wait in the client while a process is busy. New calls fail at once with `overloaded` while the wait
   * of the oldest, together with the wait that the process reports, exceeds this time in milliseconds. The
   * time in which your own process computes does not count. Default 500. If that process is the bottleneck,
   * calls fail only when the queue has 128 MB, or after 15 s in it. Raise it for a bulk job.
   */
  readonly queueMillis?: number;
  /**
   * Whether concurrent calls share HTTP requests, which costs less CPU time on both sides. Switch it off
   * behind a proxy that buffers responses, or that has rules for paths. Default `true`.
   */
  readonly shareRequests?: boolean;
}

/** One client for all regions. `S` is the type of the schema: `connectAtoll<typeof schema>(…)`. */
export interface AtollClient<S = unknown> {
  /** Starts a session. Use one for each request or user. */
  // As a method, it would let the compiler accept a client of @atoll/nestjs, which needs options.
  session: (options?: SessionOptions) => Session<S>;
  /**
   * Returns a token for everything that the nearest available region has stored. A session with this `token`
   * sees all of that, in every region. As `after` of `follow`, it means "from now".
   */
  barrier(): Promise<string>;
  /** Whether at least one region is ready for requests. */
  isReady(): Promise<boolean>;
  /**
   * Closes the connections, and ends the live lists. Calls and feeds that are running or start later fail
   * with `client_closed`. A write that may be stored fails with `unavailable`.
   */
  close(): void;
}

const optionNames = [
  'regions',
  'nearest',
  'deployment',
  'token',
  'connectMillis',
  'timeoutMillis',
  'direct',
  'queueMillis',
  'shareRequests',
] satisfies (keyof AtollOptions)[];
const connectMillisDefault = 300;
const timeoutMillisDefault = 15_000;
const refreshMillisDefault = 60_000;

/**
 * Creates the client of a process. It sends nothing yet.
 *
 * @throws AtollError `invalid_request` if an option is wrong
 *
 * @example
 * ```ts
 * import { connectAtoll } from '@atoll/client';
 * import type schema from './atoll.config.js';
 *
 * const atoll = connectAtoll<typeof schema>({
 *   regions: { us: 'http://atoll.us:7410', eu: 'http://atoll.eu:7410' },
 *   nearest: 'eu',
 * });
 * await atoll.session().cart.update('42', { coupon: 'SPRING' });
 * ```
 */
export function connectAtoll<S = unknown>(options: AtollOptions): AtollClient<S> {
  return combineRegions(createRegionClients(options), options);
}

/**
 * Checks the options of `connectAtoll`, and creates the client of each region.
 *
 * @throws AtollError `invalid_request`
 */
export function createRegionClients(options: AtollOptions, network = systemNetwork): readonly RegionClient[] {
  checkedOptions(options, optionNames);
  for (const name of ['connectMillis', 'timeoutMillis', 'queueMillis'] as const)
    if (!((options[name] ?? 0) >= 0)) throw invalid(`${name}: expected milliseconds, got ${options[name]}`);
  const { queueMillis, shareRequests = true } = options;
  if (typeof shareRequests !== 'boolean') throw invalid('shareRequests: expected true or false');
  const { regions: urls, nearest, token, direct = true, connectMillis = connectMillisDefault } = options;
  if (urls[nearest] === undefined) {
    const known = Object.keys(urls).join(', ');
    throw invalid(`nearest is "${nearest}", which is not one of the regions: ${known}`);
  }
  for (const [region, url] of Object.entries(urls)) {
    if (!/^https?:$/.test(protocolOf(url)))
      throw invalid(`the address of region ${region} is not a URL like http://atoll.${region}:7410: ${url}`);
  }
  const deployment = { name: options.deployment };
  return Object.entries(urls).map(([region, url]) =>
    connectRegion(network, {
      region,
      deployment,
      url,
      queueMillis,
      shareRequests,
      ...(token !== undefined && { token }),
      ...(direct && { direct: { connectMillis } }),
    }),
  );
}

/** Makes one client of the clients of single regions. Its `close` closes them. */
export function combineRegions<S>(
  regions: readonly RegionClient[],
  {
    nearest,
    connectMillis = connectMillisDefault,
    timeoutMillis = timeoutMillisDefault,
    refreshMillis = refreshMillisDefault,
    clock = systemClock,
  }: Omit<AtollOptions, 'regions' | 'deployment' | 'token' | 'direct' | 'queueMillis' | 'shareRequests'> &
    Partial<Pick<ClientContext, 'refreshMillis'>> & { readonly clock?: Clock },
): AtollClient<S> {
  const byDistance = regions.toSorted((a, b) => Number(b.region === nearest) - Number(a.region === nearest));
  const failover = new Failover(byDistance, { connectMillis, timeoutMillis }, clock);
  const feeds = new SharedFeeds(failover);
  const context: ClientContext = {
    failover,
    feeds,
    types: new RegionTypes(failover, refreshMillis),
    refreshMillis,
  };
  const client: AtollClient<S> = {
    session: (options) => createSession<S>(context, options),
    barrier: () =>
      traceCall({ operation: 'barrier' }, () =>
        failover.call((region, signal) => region.barrier({ signal })),
      ),
    isReady: () => failover.isAnyReady(),
    close() {
      feeds.close();
      failover.close();
    },
  };
  return Object.assign(client, { [contextKey]: context });
}

/** The same symbol in the ES module and in the CommonJS bundle: a service can load both. */
const contextKey = Symbol.for('atoll.client-context');

/**
 * Returns the internal state of a client.
 *
 * @throws TypeError if this package has not created the client
 */
export function contextOf(client: object): ClientContext {
  const { [contextKey]: context } = client as { readonly [contextKey]?: ClientContext };
  if (context === undefined) throw new TypeError('expected a client created by connectAtoll');
  return context;
}

function protocolOf(url: string): string {
  try {
    return new URL(url).protocol;
  } catch {
    return '';
  }
}

function invalid(message: string): AtollError {
  return new AtollError('invalid_request', message, { retryable: false });
}
