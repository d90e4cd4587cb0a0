import dns, { type LookupAddress, type LookupOptions } from 'node:dns';
import { readFile } from 'node:fs/promises';
import { isIP, type LookupFunction } from 'node:net';

/**
 * A known address is used if the new answer takes longer. Without this wait, a changed address would be
 * missed once.
 */
const newAnswerMillisMax = 100;
/**
 * A lookup hangs if it takes longer. This is less than the time in which a region must have connected to a
 * server.
 */
export const lookupMillisMax = 1_500;
/**
 * How long the last address of a name stays in use while its lookups fail. It may belong to another server by
 * then.
 */
const oldAddressMillisMax = 3_600_000;
/** A name without an address counts as needed for this time. Each retry of a region comes sooner. */
const neededMillis = 30_000;
const namesMax = 1_000;
/** The pause between two queued lookups. A process that has no other work exits during it. */
const queuePauseMillis = 50;

/** The resolver of the operating system. */
export interface NameService {
  /** The number of lookups that Node runs at the same time. */
  readonly threads: number;
  /** Holds a thread until it ends, and cannot be cancelled. */
  lookUp(name: string, hints: number): Promise<readonly LookupAddress[]>;
  /** Predicts without a thread whether `lookUp` hangs. Never rejects. */
  wouldHang(name: string): Promise<boolean>;
}

export interface UnresolvedName {
  readonly name: string;
  readonly error: HostNameError;
  /** Whether connections use its last known address. */
  readonly hasOldAddress: boolean;
}

/** Has the `code` and the `syscall` of Node's own error, which libraries check. */
export class HostNameError extends Error {
  readonly syscall = 'getaddrinfo';

  constructor(
    readonly hostname: string,
    readonly code: string,
  ) {
    super(`the host name ${hostname} does not resolve: ${reasons[code] ?? 'its lookup failed'} (${code})`);
  }
}

const unknownName = 'ENOTFOUND';
const noAnswer = 'EAI_AGAIN';
const reasons: Readonly<Record<string, string>> = {
  [unknownName]: 'it is not known',
  [noAnswer]: 'its name server does not respond',
};

interface Host {
  readonly name: string;
  hints: number;
  neededMillis: number;
  addresses?: readonly LookupAddress[] | undefined;
  /** Set if the last lookup has failed. `sinceMillis` is the time of the first failure in a row. */
  failure?: { readonly code: string; readonly sinceMillis: number } | undefined;
  /** Whether the last lookup hung, whatever its result. */
  hasHung: boolean;
  /** The one lookup of this name that is queued or running. */
  pending?: { readonly sinceMillis: number; readonly waiters: Set<() => void> } | undefined;
}

/**
 * Looks up host names with the system's resolver, in a way that names without an answer do not delay other
 * names.
 *
 * Node runs only two lookups at a time by default, and cannot cancel one. A lookup without an answer holds
 * its thread for 10 s or more. Retries to a lost region would fill Node's queue, and no connection of the
 * process could open. So:
 *
 * - A name has one lookup at a time, and all its callers share it.
 * - Lookups queue here when they hold half of the threads. Only a name that is not expected to hang passes
 *   this queue.
 * - Each new connection starts a lookup, so a changed address is followed. If no answer comes, it uses the
 *   last address.
 */
export class HostNames {
  /** Least recently needed first. */
  private readonly hosts = new Map<string, Host>();
  private readonly queue = new Set<Host>();
  private running = 0;

  constructor(private readonly service: NameService) {}

  /** Returns a function for the option `lookup` of a socket, which waits for at most this time. */
  lookupWithin(millisMax: number): LookupFunction {
    return (name, options, callback) => {
      // Outside the promise, so that an exception of the callback is not a rejection.
      this.resolve(name, options, millisMax).then(
        (all) =>
          options.all === true
            ? process.nextTick(callback, null, all)
            : process.nextTick(callback, null, all[0]?.address, all[0]?.family),
        (error: unknown) => process.nextTick(callback, error),
      );
    };
  }

  /**
   * @returns at least one address
   * @throws HostNameError
   */
  async resolve(
    name: string,
    { family, hints = 0 }: LookupOptions,
    millisMax: number,
  ): Promise<LookupAddress[]> {
    if (isIP(name) !== 0) return [{ address: name, family: isIP(name) }];
    const host = this.need(name, hints);
    const { sinceMillis, waiters } = this.refresh(host);
    const isWaitShort = addressesOf(host) !== undefined || (host.hasHung && host.failure !== undefined);
    const waitMillis = isWaitShort ? sinceMillis + newAnswerMillisMax - performance.now() : millisMax;
    if (waitMillis > 0) await waitIn(waiters, waitMillis);
    const addresses = addressesOf(host);
    if (addresses === undefined) throw new HostNameError(name, host.failure?.code ?? noAnswer);
    const wanted = typeof family === 'string' ? Number(family.at(-1)) : (family ?? 0);
    const found = addresses.filter((address) => wanted === 0 || address.family === wanted);
    if (found.length === 0) throw new HostNameError(name, unknownName);
    return found.map((address) => ({ ...address }));
  }

  /**
   * Returns the names in use that do not resolve. It looks them up again, so that a later call shows their
   * recovery.
   */
  checkUnresolved(): readonly UnresolvedName[] {
    const now = performance.now();
    return [...this.hosts.values()].flatMap((host) => {
      const { name, failure, pending } = host;
      const hangs = pending !== undefined && now - pending.sinceMillis >= lookupMillisMax;
      const hasOldAddress = addressesOf(host) !== undefined;
      const isInUse = hasOldAddress || now - host.neededMillis < neededMillis;
      if (!isInUse || (failure === undefined && !hangs)) return [];
      this.refresh(host);
      return [{ name, error: new HostNameError(name, failure?.code ?? noAnswer), hasOldAddress }];
    });
  }

  private need(name: string, hints: number): Host {
    const host = this.hosts.get(name) ?? { name, hints, neededMillis: 0, hasHung: false };
    host.hints = hints;
    host.neededMillis = performance.now();
    this.hosts.delete(name);
    this.hosts.set(name, host);
    const [oldest] = this.hosts.values();
    if (oldest && this.hosts.size > namesMax) {
      this.hosts.delete(oldest.name);
      this.queue.delete(oldest);
    }
    return host;
  }

  private refresh(host: Host): NonNullable<Host['pending']> {
    if (host.pending) return host.pending;
    const pending = { sinceMillis: performance.now(), waiters: new Set<() => void>() };
    host.pending = pending;
    this.queue.add(host);
    this.runQueued();
    if (this.queue.has(host) && !host.hasHung) void this.passQueue(host);
    return pending;
  }

  private runQueued(): void {
    for (const host of this.queue) {
      if (this.running >= this.service.threads / 2) return;
      void this.run(host);
    }
  }

  private async passQueue(host: Host): Promise<void> {
    const wouldHang = await this.service.wouldHang(host.name);
    if (!wouldHang && this.queue.has(host)) await this.run(host);
  }

  private async run(host: Host): Promise<void> {
    this.queue.delete(host);
    this.running += 1;
    const beganMillis = performance.now();
    const result = await this.service
      .lookUp(host.name, host.hints)
      .catch((error: unknown) => (error as NodeJS.ErrnoException).code ?? noAnswer);
    this.running -= 1;
    host.hasHung = performance.now() - beganMillis >= lookupMillisMax;
    if (typeof result === 'string') noteFailure(host, result);
    else [host.addresses, host.failure] = [result, undefined];
    for (const wake of host.pending?.waiters ?? []) wake();
    host.pending = undefined;
    if (this.queue.size > 0) setTimeout(() => this.runQueued(), queuePauseMillis).unref();
  }
}

function noteFailure(host: Host, reported: string): void {
  // After a timeout, some resolvers report an unknown name: that of macOS, and others for a further search
  // domain.
  const code = host.hasHung ? noAnswer : reported;
  if (code === unknownName) host.addresses = undefined;
  host.failure = { code, sinceMillis: host.failure?.sinceMillis ?? performance.now() };
}

function addressesOf({ addresses, failure }: Host): readonly LookupAddress[] | undefined {
  return failure && performance.now() - failure.sinceMillis > oldAddressMillisMax ? undefined : addresses;
}

function waitIn(waiters: Set<() => void>, millisMax: number): Promise<void> {
  return new Promise((resolve) => {
    const wake = (): void => {
      clearTimeout(timer);
      waiters.delete(wake);
      resolve();
    };
    // A caller that has given up must not keep the process running. One that waits has a timeout of its own.
    const timer = setTimeout(wake, millisMax).unref();
    waiters.add(wake);
  });
}

/**
 * @param poolSize the threads of Node's pool. The default is that of Node: a service can have a larger
 *   `UV_THREADPOOL_SIZE` in its environment, but it has no effect if the service has set it itself, for
 *   example from a `.env` file.
 * @param lookup Node's function, or the one with which the application has replaced it
 */
export function systemNameService(poolSize = 4, lookup = (): typeof dns.lookup => dns.lookup): NameService {
  const sources: PredictionSources = {
    readFile: (path) => readFile(path, 'utf8'),
    query: (name) => new dns.promises.Resolver({ timeout: lookupMillisMax, tries: 1 }).resolve4(name),
  };
  return {
    // Node keeps the other half of the pool for files, compression and cryptography.
    threads: Math.ceil(poolSize / 2),
    lookUp: (name, hints) =>
      new Promise((resolve, reject) =>
        lookup()(name, { all: true, hints }, (error, all) => (error ? reject(error) : resolve(all))),
      ),
    wouldHang: (name) => predictHang(name, sources),
  };
}

interface PredictionSources {
  readFile(path: string): Promise<string>;
  /**
   * Asks the name server for exactly this name, which needs no thread. Rejects with the codes of
   * `dns.resolve4`.
   */
  query(name: string): Promise<unknown>;
}

/**
 * Sends the queries that the system's resolver would send, and is true if one gets no response. The system
 * can have further sources of names, so the addresses in the responses are not used.
 */
export async function predictHang(name: string, sources: PredictionSources): Promise<boolean> {
  const read = async (path: string, fallback: string): Promise<string> =>
    (await sources.readFile(path).catch(() => fallback)).replaceAll(/[#;].*/g, '');
  const hosts = await read('/etc/hosts', 'localhost');
  if (hosts.toLowerCase().split(/\s+/).includes(name.toLowerCase())) return false;
  for (const queried of searchOrder(name, await read('/etc/resolv.conf', ''))) {
    try {
      await sources.query(queried);
      return false;
    } catch (error) {
      const { code } = error as NodeJS.ErrnoException;
      if (code !== dns.NOTFOUND) return code === dns.TIMEOUT;
    }
  }
  return false;
}

/**
 * The order of resolv.conf(5). On Kubernetes, `atoll.us` is found as `atoll.us.svc.cluster.local`. A query
 * for `atoll.us` itself would leave the cluster, and may get no response.
 */
function searchOrder(name: string, resolvConf: string): readonly string[] {
  if (name.endsWith('.')) return [name];
  const domains = [...resolvConf.matchAll(/^(?:search|domain)\b(.*)/gm)].at(-1)?.[1]?.match(/\S+/g) ?? [];
  const searched = domains.filter((domain) => domain !== '.').map((domain) => `${name}.${domain}`);
  const dotsMin = Number(/\bndots:(\d+)/.exec(resolvConf)?.[1] ?? 1);
  return name.split('.').length > dotsMin ? [name, ...searched] : [...searched, name];
}
