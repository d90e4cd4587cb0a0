/**
 * The calls of one kind to one process. A lane does three things:
 *
 * - Backpressure. It has a window of calls in flight, and the others wait. As in TCP, a rejection by the
 *   region halves the window, and successes let it grow again.
 * - Load shedding. While the queue is too old or too large, new calls fail at once.
 * - Sharing. A lone call is sent at once. Calls that arrive behind two recent requests wait for a response to
 *   one of them, for a few milliseconds at most, and then share a request (Nagle's algorithm).
 *
 * ```
 *   add ──► queued ──► counted ──► slow ──┐     A slow request waits for something that the client could not
 *             │           │               │     foresee, such as a session. It leaves the window, so that it
 *             ▼           ▼               │     holds up no other call. The region limits such calls.
 *             └────────► ended ◄──────────┘
 * ```
 *
 * "Old", "slow" and "silent" are measured in `WaitTime`, which leaves out the caller's own stalls.
 *
 * Invariants:
 * - `countedCalls` is the number of calls without a response in `counted`.
 * - While a call is queued, `waitTime` runs, and each of its ticks pumps.
 */
import { sharedCallsMax } from '@atoll/api/limits.js';
import { linesMediaType, queuedHeader, type CallKind } from '@atoll/api/shared-calls.js';
import { renewed } from '@atoll/core/encoding/collections.js';
import { messageOf } from '@atoll/core/errors.js';
import type { Clock } from '../clock.js';
import { NoResponse, RequestRejected } from '../errors.js';
import { traceQueueWait } from '../tracing.js';
import { QueueGrowth } from './queue-growth.js';
import { buildSharedRequest, concernsEachCall, encodeSharedCall, type RegionCall } from './shared-request.js';
import type { HttpResponse, TimedConnection } from './timed-connection.js';
import { WaitTime } from './wait-time.js';

export interface QueueOptions {
  /** New calls fail while the oldest queued call has waited for longer. */
  readonly queueMillis: number;
  readonly shareRequests: boolean;
}

/** What the lanes of one connection have in common. */
export interface LaneContext {
  readonly connection: TimedConnection;
  readonly clock: Clock;
  readonly options: QueueOptions;
  /** Calls `noteResponse` of all lanes. */
  readonly onResponse: () => void;
}

/** `requestsMax` and `windowMax` limit what is counted. A request is slow after `slowMillis`. */
const limitsByLane = {
  local: { requestsMax: 64, windowMax: 512, slowMillis: 190 },
  waiting: { requestsMax: 256, windowMax: 1_024, slowMillis: Infinity },
};
const windowMin = 4;
/**
 * Where calls become slow, more will. Each one allows so many further requests, which lets local calls pass.
 */
const requestsPerSlowCall = 2;
/** Above this usual latency the process may be busy, and further requests would only slow it down. */
const idleMillisMax = 50;
/**
 * Calls in flight, including the slow ones. A region lets fewer wait, so only a process that hangs has more.
 */
const sentCallsMax = 4_096;
/** The memory of all calls of a lane, queued or in flight. */
const bytesMax = 128 * 1024 * 1024;
/** The memory of a call with its promises and timers, besides its body. */
const callBytes = 4 * 1024;
/**
 * A process that was silent for longer may be dead. Its calls are not shed, because another region can take
 * them.
 */
const silenceMillisMin = 1_000;

/** Further calls wait for each other if at least this number of recent requests have no response. */
const recentRequestsMin = 2;
/** A request is recent for this time, or for as long as the region reports that requests wait there. */
const recentMillisMin = 3;
const recentMillisMax = 200;
/** After a region or a proxy has failed to serve a shared request, each call gets its own for this time. */
const sharingPauseMillis = 10_000;

/** With 1, a lone call also uses the format of shared requests. Tests set that, to try it for every call. */
export const sharing = { callsMin: 2 };

interface Entry {
  readonly call: RegionCall;
  readonly queuedMillis: number;
  /** The `WaitTime` of the lane then. */
  readonly waitedMillis: number;
  readonly resolve: (response: HttpResponse) => void;
  readonly reject: (error: unknown) => void;
  /** Its part of a shared request. `undefined`: it needs a request of its own. */
  shared: string | undefined;
  request?: SentRequest | undefined;
  /** An earlier request has carried the call. */
  wasSent?: boolean;
  onAbort?: () => void;
  /** Cancels the timer that ends the call if it stays in the queue beyond its timeout. */
  cancelExpiry?: () => void;
  /** Call it when the call leaves the queue. */
  traceWait?: ((millis: number) => void) | undefined;
}

interface SentRequest {
  readonly sentMillis: number;
  /** The `WaitTime` of the lane then. */
  readonly waitedMillis: number;
  /** How often the window had been halved then. */
  readonly halvings: number;
  /** The calls without a response. */
  readonly entries: Set<Entry>;
  hasResponse: boolean;
  /** Ends a shared request. A request of one call has the signal of that call. */
  abort?: AbortController;
}

export class CallLane {
  private readonly limits: (typeof limitsByLane)['local'];
  /** The oldest first, as in `counted`. */
  private queued = new Set<Entry>();
  private counted = new Set<SentRequest>();
  private countedCalls = 0;
  private sentCalls = 0;
  private bytes = 0;
  private window: number;
  private halvings = 0;
  private readonly waitTime: WaitTime;
  private readonly growth = new QueueGrowth();
  /** The `WaitTime` at the last response of the process, or when the lane was last empty. */
  private respondedMillis = 0;
  /** The latency of a success. One fast response lowers it, and only many slow ones raise it. */
  private usualMillis = 0;
  private recentMillis = recentMillisMin;
  private sharesFromMillis: number;
  private isScheduled = false;
  private cancelPump: (() => void) | undefined;

  constructor(
    private readonly context: LaneContext,
    private readonly kind: CallKind,
    private readonly name: keyof typeof limitsByLane,
  ) {
    this.limits = limitsByLane[name];
    this.window = this.limits.windowMax;
    this.sharesFromMillis = context.options.shareRequests ? -Infinity : Infinity;
    this.waitTime = new WaitTime(context.clock, Math.max(1, context.options.queueMillis / 5), {
      waitsSince: (millis) => {
        const [oldest] = this.counted;
        return oldest ? oldest.sentMillis <= millis : this.sentCalls > 0;
      },
      reportedMillis: () => this.recentMillis,
      fallsBehind: () => this.growth.isGrowing,
      onTick: () => {
        this.pump();
        this.growth.onTick(this.queued.size > 0);
        return this.bytes > 0;
      },
    });
  }

  /** @throws RequestRejected `overloaded` if the queue is too old for a new call */
  checkAge(): void {
    this.growth.add(1);
    if (this.queued.size === 0) return;
    const [oldest] = this.queued;
    const { queueMillis } = this.context.options;
    if (oldest && this.waitTime.millis - oldest.waitedMillis > queueMillis && this.responds)
      throw this.overloaded(`they have waited more than ${queueMillis} ms`);
  }

  /** @throws RequestRejected `overloaded`; NoResponse */
  add(call: RegionCall): Promise<HttpResponse> {
    return new Promise((resolve, reject) => {
      const nowMillis = this.context.clock.monotonicMillis();
      // A call that is larger than the limit fits while it is the only one.
      if (this.bytes > 0 && this.bytes + bytesOf(call) > bytesMax)
        throw this.responds
          ? this.overloaded('they take too much memory')
          : this.noResponse('no response to many earlier calls', false);
      if (this.bytes === 0) this.noteResponse();
      this.bytes += bytesOf(call);
      this.waitTime.start();
      const entry: Entry = {
        call,
        queuedMillis: nowMillis,
        waitedMillis: this.waitTime.millis,
        resolve,
        reject,
        shared: undefined,
      };
      const isLone = this.queued.size === 0;
      if (sharing.callsMin === 1) this.encode(entry);
      if (isLone && this.hasRoom() && this.sharingDelayMillis(nowMillis) === 0) this.send([entry]);
      else this.enqueue(entry);
    });
  }

  noteResponse(): void {
    this.respondedMillis = this.waitTime.millis;
  }

  /** Fails the calls that are not sent. */
  clear(): void {
    for (const entry of this.queued)
      this.fail(entry, this.noResponse('the connection was closed', entry.wasSent));
    this.waitTime.stop();
  }

  private encode(entry: Entry): void {
    if (entry.queuedMillis >= this.sharesFromMillis) entry.shared = encodeSharedCall(entry.call, this.kind);
  }

  private enqueue(entry: Entry): void {
    const { call } = entry;
    this.encode(entry);
    entry.traceWait = traceQueueWait();
    // A local lane always advances, so `take` notices the timeout.
    if (this.name === 'waiting')
      entry.cancelExpiry = this.context.clock.after(call.timeoutMillis, () => this.expire(entry));
    this.queued = renewed(this.queued).add(entry);
    if (this.queued.size === 1 || this.queued.size === sharedCallsMax) this.schedule();
    this.watchSignal(entry);
  }

  private watchSignal(entry: Entry): void {
    const { call } = entry;
    entry.onAbort = () => {
      const { request } = entry;
      this.fail(
        entry,
        this.noResponse(messageOf(call.signal?.reason), request !== undefined || entry.wasSent),
      );
      if (request?.entries.size === 0) request.abort?.abort(call.signal?.reason);
    };
    if (call.signal?.aborted) entry.onAbort();
    else call.signal?.addEventListener('abort', entry.onAbort);
  }

  /** After this turn of the event loop, so that callers who have just had their response can join. */
  private schedule(): void {
    if (this.isScheduled || this.queued.size === 0) return;
    this.isScheduled = true;
    this.context.clock.afterTurn(() => {
      this.isScheduled = false;
      this.pump();
    });
  }

  /** Sends queued calls until they have to wait. */
  private pump(): void {
    this.cancelPump?.();
    while (this.queued.size > 0 && this.hasRoom()) {
      const nowMillis = this.context.clock.monotonicMillis();
      const [first] = this.queued;
      const canShare = first?.shared !== undefined && this.queued.size < sharedCallsMax;
      const waitMillis = canShare ? this.sharingDelayMillis(nowMillis) : 0;
      if (waitMillis > 0)
        return void (this.cancelPump = this.context.clock.after(waitMillis, () => this.pump()));
      const taken = this.take(nowMillis);
      if (taken.length > 0) this.send(taken);
    }
  }

  /** Also takes the requests out of the window that have become slow. */
  private hasRoom(): boolean {
    for (const request of this.counted) {
      if (this.waitTime.millis - request.waitedMillis < this.slowMillis) break;
      this.counted.delete(request);
      this.countedCalls -= request.entries.size;
    }
    const { counted, countedCalls, window, sentCalls, limits } = this;
    const slowCalls = this.usualMillis > idleMillisMax ? 0 : sentCalls - countedCalls;
    const requestsMax = limits.requestsMax + requestsPerSlowCall * slowCalls;
    return counted.size < requestsMax && countedCalls + 1 <= window && sentCalls < sentCallsMax;
  }

  /** A request to a busy or distant region must stay in the window. */
  private get slowMillis(): number {
    return this.limits.slowMillis + 4 * Math.max(this.recentMillis, this.usualMillis);
  }

  /** For how long a call would wait for others. 0: it would not. */
  private sharingDelayMillis(nowMillis: number): number {
    if (this.counted.size < recentRequestsMin || nowMillis < this.sharesFromMillis) return 0;
    const recent = [...this.counted].filter(
      ({ sentMillis, hasResponse }) => !hasResponse && nowMillis - sentMillis < this.recentMillis,
    );
    const deciding = recent.at(-recentRequestsMin);
    return deciding ? deciding.sentMillis + this.recentMillis - nowMillis : 0;
  }

  /** The first queued calls that can have one request. */
  private take(nowMillis: number): readonly Entry[] {
    const shares = nowMillis >= this.sharesFromMillis;
    const countMax = shares ? Math.min(sharedCallsMax, this.window - this.countedCalls) : 1;
    const taken: Entry[] = [];
    for (const entry of this.queued) {
      const { call, shared, queuedMillis } = entry;
      if (nowMillis - queuedMillis > call.timeoutMillis) {
        this.expire(entry);
        continue;
      }
      if (taken.length > 0 && shared === undefined) break;
      this.leaveQueue(entry);
      if (!shares) entry.shared = undefined;
      taken.push(entry);
      if (taken.length + 1 > countMax || shared === undefined) break;
    }
    return taken;
  }

  /** The wait for other regions says nothing about this one, so it must not seem to be down. */
  private expire(entry: Entry): void {
    const { timeoutMillis } = entry.call;
    const isAlive = this.name === 'waiting' || this.responds;
    this.fail(
      entry,
      isAlive && !entry.wasSent
        ? this.overloaded(`this one has waited for ${timeoutMillis} ms`)
        : this.noResponse(`no response within ${timeoutMillis} ms`, entry.wasSent),
    );
  }

  private leaveQueue(entry: Entry): boolean {
    if (!this.queued.delete(entry)) return false;
    entry.cancelExpiry?.();
    entry.traceWait?.(this.context.clock.monotonicMillis() - entry.queuedMillis);
    return true;
  }

  private send(entries: readonly Entry[]): void {
    const request: SentRequest = {
      sentMillis: this.context.clock.monotonicMillis(),
      waitedMillis: this.waitTime.millis,
      halvings: this.halvings,
      entries: new Set(entries),
      hasResponse: false,
    };
    for (const entry of entries) entry.request = request;
    this.counted = renewed(this.counted).add(request);
    this.countedCalls += entries.length;
    this.sentCalls += entries.length;
    this.growth.add(-entries.length);
    const [first] = entries as [Entry];
    if (first.shared !== undefined && entries.length >= sharing.callsMin) return this.share(request, entries);
    // The connection ends this call, and knows whether it was sent.
    if (first.onAbort) first.call.signal?.removeEventListener('abort', first.onAbort);
    this.context.connection.call(first.call).then(
      (response) => this.receive(first, response),
      (error: unknown) => this.fail(first, error),
    );
  }

  private share(request: SentRequest, entries: readonly Entry[]): void {
    const shared = buildSharedRequest(this.kind, entries, (index, response) => {
      const entry = entries[index];
      if (entry?.request === request) this.receive(entry, response);
    });
    request.abort = new AbortController();
    for (const entry of entries) if (!entry.onAbort) this.watchSignal(entry);
    this.context.connection.call({ ...shared, signal: request.abort.signal }).then(
      (response) => this.endShared(request, response),
      (error: unknown) => {
        // Each call gets an error of its own, because its retries add to it.
        for (const entry of request.entries)
          this.fail(
            entry,
            error instanceof NoResponse
              ? new (error.constructor as typeof NoResponse)(error.message, error.wasSent, {
                  cause: error.cause,
                })
              : error,
          );
      },
    );
  }

  /** Handles the calls that have no line when the response has ended. */
  private endShared({ entries }: SentRequest, response: HttpResponse): void {
    if (entries.size === 0) return;
    const isAboutCalls = concernsEachCall(response);
    if (!isAboutCalls || !('atoll-region' in response.headers))
      this.sharesFromMillis = this.context.clock.monotonicMillis() + sharingPauseMillis;
    if (isAboutCalls) for (const entry of entries) this.receive(entry, response);
    else if (response.headers['content-type']?.startsWith(linesMediaType))
      for (const entry of entries) this.fail(entry, this.noResponse('the response ended early', true));
    else {
      // The region or a proxy does not know the route, or rejects something in one of the calls.
      const again = [...entries];
      for (const entry of again) {
        this.leaveRequest(entry);
        entry.shared = entry.traceWait = undefined;
        entry.wasSent = true;
      }
      this.queued = new Set([...again, ...this.queued]);
      this.schedule();
    }
  }

  private receive(entry: Entry, response: HttpResponse): void {
    const { request } = entry;
    const nowMillis = this.context.clock.monotonicMillis();
    this.context.onResponse();
    // A call that waits for other regions can be rejected by an idle region.
    const isCongested = response.status === 429 && !response.text.includes('"limit":"waiting"');
    const queuedMillis = isCongested ? recentMillisMax : Number(response.headers[queuedHeader]) || 0;
    this.recentMillis = Math.min(recentMillisMax, Math.max(recentMillisMin, queuedMillis));
    if (request) request.hasResponse = true;
    if (request && response.status === 200) {
      const millis = Math.min(recentMillisMax, nowMillis - request.sentMillis);
      this.usualMillis = Math.min(millis, this.usualMillis + (millis - this.usualMillis) / 16);
    }
    if (!isCongested) this.window = Math.min(this.limits.windowMax, this.window + 1 / this.window);
    // The requests that were in flight at the last halving show the same congestion.
    else if (request?.halvings === this.halvings) {
      this.window = Math.max(windowMin, Math.min(this.window, this.countedCalls) / 2);
      this.halvings += 1;
    }
    if (this.end(entry)) entry.resolve(response);
  }

  private fail(entry: Entry, error: unknown): void {
    if (this.end(entry)) entry.reject(error);
  }

  /** @returns false if the call has ended before */
  private end(entry: Entry): boolean {
    if (!this.leaveQueue(entry) && !this.leaveRequest(entry)) return false;
    if (entry.onAbort) entry.call.signal?.removeEventListener('abort', entry.onAbort);
    this.bytes -= bytesOf(entry.call);
    if (this.queued.size === 0) this.cancelPump?.();
    this.schedule();
    return true;
  }

  private leaveRequest(entry: Entry): boolean {
    const { request } = entry;
    if (!request) return false;
    entry.request = undefined;
    request.entries.delete(entry);
    this.sentCalls -= 1;
    if (this.counted.has(request)) this.countedCalls -= 1;
    if (request.entries.size === 0) this.counted.delete(request);
    return true;
  }

  private get responds(): boolean {
    return this.waitTime.millis - this.respondedMillis < silenceMillisMin;
  }

  private noResponse(reason: string, wasSent = false): NoResponse {
    return new NoResponse(`${this.context.connection.name}: ${reason}`, wasSent);
  }

  private overloaded(reason: string): RequestRejected {
    const calls = this.name === 'waiting' ? `${this.kind}s that need other regions` : `${this.kind}s`;
    return new RequestRejected({
      status: 429,
      code: 'overloaded',
      title: 'The queue of the client is full',
      retryable: true,
      detail: `this client has too many ${calls}: ${reason}. This attempt was not sent; retry later`,
      requestId: '',
      region: '',
      errors: [],
      limit: 'queue',
    });
  }
}

/** A character of a string takes up to two bytes. */
function bytesOf({ json = '', headers }: RegionCall): number {
  return callBytes + 2 * (json.length + (headers?.['atoll-session']?.length ?? 0));
}
