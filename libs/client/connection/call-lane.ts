/**
 * The calls of one kind to one process. A lane has a few places. A request holds one until the region has
 * taken it, which the headers of its response show. So a call that then waits for another region holds none.
 *
 * ```
 *   add ──► queued ──► sent, holds a place ──► taken ──► ended
 * ```
 *
 * - Sharing. Calls that begin together share a frame. Behind 1, 2, 3, 4 … held places, a frame that is not
 *   full waits 0, 2, 6, 14 … ms for further calls, or as long as the last request has waited in the region.
 *   So frames grow by themselves while the region is busy or distant.
 * - Backpressure. Without a free place, calls stay queued. A request that was rejected as `overloaded` keeps
 *   its place. No request keeps it beyond `placeMillisMax`, because its socket may hang.
 * - Load shedding. The queue ages only at a response, by the wait that the region reports, or by the time in
 *   which this process was idle. So no stall of the caller counts, and a silent process causes a failover.
 *
 * A region of version 0.2 sends no headers before its first result. So a frame whose calls all wait for
 * another region holds one of the eight places for a second.
 */
import { sharedCallsMax } from '@atoll/api/limits.js';
import { linesMediaType, queuedHeader, type CallKind } from '@atoll/api/shared-calls.js';
import type { Problem } from '@atoll/api/types.js';
import { parseJson } from '@atoll/core/encoding/parse-json.js';
import { messageOf } from '@atoll/core/errors.js';
import { bodyOf, requestOf, type RouteCall } from './api-call.js';
import type { Clock } from '../base/clock.js';
import { NoResponse, RequestRejected } from '../base/errors.js';
import { traceQueueWait } from '../base/tracing.js';
import { concernsEachCall, frameOf } from './frame.js';
import type { HttpCall, HttpResponse, TimedConnection } from './timed-connection.js';

export interface QueueOptions {
  /** New calls fail while the region has held up the oldest queued call for longer. */
  readonly queueMillis: number;
  readonly shareRequests: boolean;
  /** The time limits of a request whose longest call waits this long in the region. */
  readonly limitsFor: (maxWaitMillis: number) => Pick<HttpCall, 'timeoutMillis' | 'silenceMillis'>;
  readonly onResponse: (headers: HttpResponse['headers']) => void;
  readonly onProgress: () => void;
  readonly onError: (error: unknown) => void;
}

/** What the lanes of one connection have in common. */
export interface LaneContext {
  readonly connection: TimedConnection;
  readonly clock: Clock;
  readonly options: QueueOptions;
  /** Until then, each call gets a request of its own. */
  sharesFromMillis: number;
}

/** `single` calls need a request of their own. Its headers come only with its result. */
const limitsByForm = {
  frames: { callsMax: sharedCallsMax, placesMax: 8, placeMillisMax: 1_000 },
  single: { callsMax: 1, placesMax: 64, placeMillisMax: 200 },
  waiting: { callsMax: 1, placesMax: 256, placeMillisMax: 1_000 },
};
export type LaneForm = keyof typeof limitsByForm;

/** A reported wait counts up to this time, and for this long. Afterwards, the process may hang. */
const reportMillisMax = 1_000;
/** The memory of all calls of a lane, queued or in flight. */
const bytesMax = 128 * 1024 * 1024;
/** The memory of a call with its promises, besides its text. */
const callBytes = 4 * 1024;
/** After a region or a proxy has failed to serve a frame, each call gets its own request for this time. */
const sharingPauseMillis = 10_000;

/** With 1, a lone call also travels in a frame. Tests set that, to try it for every call. */
export const sharing = { callsMin: 2 };

interface Entry {
  readonly call: RouteCall;
  readonly json: string | undefined;
  /** 0 once the call has ended. */
  bytes: number;
  readonly queuedMillis: number;
  /** The lane's `heldMillis` when the call was queued. */
  readonly heldMillis: number;
  readonly resolve: (body: unknown) => void;
  readonly reject: (error: unknown) => void;
  /** An earlier request has carried the call. */
  wasSent: boolean;
  readonly traceWait: ((millis: number) => void) | undefined;
}

interface SentRequest {
  readonly sentMillis: number;
  readonly entries: readonly Entry[];
}

export class CallLane {
  private queued: Entry[] = [];
  /** The requests that hold a place. */
  private places: SentRequest[] = [];
  private frames = new Map<SentRequest, AbortController>();
  private readonly signals = new WeakSet<AbortSignal>();
  private bytes = 0;
  /** The time for which this lane has waited for its region. */
  private heldMillis = 0;
  private counted = { untilMillis: -Infinity, idleMillis: 0 };
  /** How long the last request has waited in the region. */
  private reportedMillis = 0;
  private isScheduled = false;
  private cancelPump: (() => void) | undefined;

  constructor(
    private readonly context: LaneContext,
    private readonly kind: CallKind,
    private readonly form: LaneForm,
  ) {}

  /**
   * @param length the characters of the call
   * @returns the body of its response
   * @throws RequestRejected, NoResponse
   */
  add(call: RouteCall, json: string | undefined, length: number): Promise<unknown> {
    return new Promise((resolve, reject) => {
      const { queued, heldMillis, context } = this;
      const queuedMillis = context.clock.monotonicMillis();
      const { queueMillis } = context.options;
      const bytes = callBytes + 2 * length;
      if (this.bytes === 0 || queuedMillis - this.counted.untilMillis > reportMillisMax)
        this.reportedMillis = 0;
      const oldest = this.places.length > 0 ? queued[0] : undefined;
      if (oldest && this.ageOf(oldest, queuedMillis) + this.reportedMillis > queueMillis)
        return reject(this.overloaded(`they have waited more than ${queueMillis} ms`));
      // A call that is larger than the limit fits while it is the only one.
      if (this.bytes > 0 && this.bytes + bytes > bytesMax)
        return reject(this.overloaded('they take too much memory'));
      this.bytes += bytes;
      const traceWait = traceQueueWait();
      queued.push({
        call,
        json,
        bytes,
        queuedMillis,
        heldMillis,
        resolve,
        reject,
        wasSent: false,
        traceWait,
      });
      if (call.signal) this.watchSignal(call.signal);
      if (this.queued.length === limitsByForm[this.form].callsMax) this.pump();
      // The other calls of a `Promise.all` come first. A test with fake timers would hold a timer for ever.
      else if (this.queued.length === 1) void Promise.resolve().then(() => this.pump());
    });
  }

  /** Fails the calls that are not sent. */
  clear(): void {
    this.cancelPump?.();
    for (const entry of this.queued.splice(0))
      this.fail(entry, this.noResponse('the connection was closed', entry.wasSent));
  }

  private ageOf(entry: Entry, nowMillis: number): number {
    return Math.min(this.heldMillis - entry.heldMillis, nowMillis - entry.queuedMillis);
  }

  /** Many calls share a signal, so it gets one listener. A request of one call ends by itself. */
  private watchSignal(signal: AbortSignal): void {
    if (signal.aborted) return this.abort(signal);
    if (this.signals.has(signal)) return;
    this.signals.add(signal);
    signal.addEventListener('abort', () => this.abort(signal));
  }

  private abort(signal: AbortSignal): void {
    const failOrKeep = (entry: Entry, wasSent: boolean): boolean => {
      if (entry.call.signal === signal) this.fail(entry, this.noResponse(messageOf(signal.reason), wasSent));
      return entry.bytes > 0;
    };
    this.queued = this.queued.filter((entry) => failOrKeep(entry, entry.wasSent));
    if (this.queued.length === 0) this.cancelPump?.();
    for (const [{ entries }, abort] of this.frames)
      if (entries.some(isOpen) && entries.filter((entry) => failOrKeep(entry, true)).length === 0)
        abort.abort(signal.reason);
  }

  /** After this turn of the event loop, so that callers who have just had their response can join. */
  private schedule(): void {
    if (this.isScheduled || this.queued.length === 0) return;
    this.isScheduled = true;
    this.context.clock.afterTurn(() => {
      this.isScheduled = false;
      this.pump();
    });
  }

  /** Sends queued calls until they have to wait. */
  private pump(): void {
    const { clock, sharesFromMillis } = this.context;
    this.cancelPump?.();
    while (this.queued.length > 0) {
      const nowMillis = clock.monotonicMillis();
      const form = this.form === 'frames' && nowMillis < sharesFromMillis ? 'single' : this.form;
      const { callsMax, placesMax, placeMillisMax } = limitsByForm[form];
      this.places = this.places.filter(({ sentMillis }) => nowMillis - sentMillis < placeMillisMax);
      const { length } = this.places;
      let nextMillis = nowMillis;
      if (length >= placesMax) nextMillis = this.places[0]!.sentMillis + placeMillisMax;
      else if (length > 0 && this.queued.length < callsMax)
        nextMillis = this.places.at(-1)!.sentMillis + Math.max(2 ** length - 2, this.reportedMillis);
      if (nextMillis > nowMillis)
        return void (this.cancelPump = clock.after(nextMillis - nowMillis, () => this.pump()));
      const entries = this.queued.splice(0, callsMax).filter((entry) => this.isInTime(entry, nowMillis));
      // A lone call keeps its own URL, for the logs of proxies.
      const isFrame = form === 'frames' && entries.length + length >= sharing.callsMin;
      if (entries.length > 0) this.send({ sentMillis: nowMillis, entries }, isFrame);
    }
  }

  private isInTime(entry: Entry, nowMillis: number): boolean {
    const waitedMillis = nowMillis - entry.queuedMillis;
    if (waitedMillis < 1) return true;
    entry.traceWait?.(waitedMillis);
    const { timeoutMillis } = this.context.options.limitsFor(entry.call.maxWaitMillis);
    if (waitedMillis <= timeoutMillis) return true;
    // The wait says nothing about the process, because the caller may have stalled.
    const reason = `this one has waited for ${timeoutMillis} ms`;
    this.fail(entry, entry.wasSent ? this.noResponse(reason, true) : this.overloaded(reason));
    return false;
  }

  private send(request: SentRequest, isFrame: boolean): void {
    const { connection, options } = this.context;
    const { entries } = request;
    const [first] = entries as [Entry];
    const abort = isFrame ? new AbortController() : undefined;
    // The region ends each call at its own deadline. The limits only notice a process that hangs.
    const limits = options.limitsFor(Math.max(...entries.map(({ call }) => call.maxWaitMillis)));
    this.places.push(request);
    if (abort) this.frames = (this.frames.size > 0 ? this.frames : new Map()).set(request, abort);
    void connection
      .call({
        ...(abort ? frameOf(this.kind, entries) : requestOf(first.call)),
        ...(abort ? { signal: abort.signal } : { body: undefined, json: first.json }),
        ...limits,
        onProgress: options.onProgress,
        onHeaders: (headers) => {
          options.onResponse(headers);
          if (headers['content-type']?.startsWith(linesMediaType)) options.onProgress();
          this.release(request);
          const reportedMillis = Number(headers[queuedHeader]) || 0;
          this.reportedMillis = Math.min(reportedMillis, reportMillisMax);
          this.noteHeld(reportedMillis);
        },
        onLine: (line) => this.receiveLine(request, line),
      })
      .then(
        (response) => (isFrame ? this.endFrame(request, response) : this.receive(request, first, response)),
        (error: unknown) => {
          this.release(request);
          // Each call gets an error of its own, because its retries add to it.
          for (const entry of entries.filter(isOpen)) this.fail(entry, copyOf(error));
        },
      )
      .finally(() => this.frames.delete(request));
  }

  private release(request: SentRequest): void {
    this.places = this.places.filter((other) => other !== request);
    this.schedule();
  }

  /** Adds the wait for a response to `heldMillis`. Overlapping waits count once. */
  private noteHeld(reportedMillis: number): void {
    const { clock, options } = this.context;
    const last = this.counted;
    const { untilMillis, idleMillis } = (this.counted = {
      untilMillis: clock.monotonicMillis(),
      idleMillis: clock.idleMillis(),
    });
    // A process that is frozen seems to be idle.
    const waitedMillis = Math.min(idleMillis - last.idleMillis, options.queueMillis / 2);
    this.heldMillis += Math.min(Math.max(reportedMillis, waitedMillis), untilMillis - last.untilMillis);
  }

  private receiveLine(request: SentRequest, line: string): void {
    const [index, status, body] = parseJson(line) as [number, number, unknown];
    const entry = request.entries[index];
    if (entry === undefined) return;
    const { ifNotFound } = entry.call;
    const isMissing = ifNotFound !== undefined && (body as Problem).code === 'not_found';
    if (status !== 200 && !isMissing) this.receive(request, entry, { status, text: JSON.stringify(body) });
    else if (this.end(entry)) entry.resolve(status === 200 ? body : ifNotFound?.(body as Problem));
  }

  private receive(request: SentRequest, entry: Entry, response: Pick<HttpResponse, 'status' | 'text'>): void {
    // A call that waits for other regions can be rejected by an idle region.
    const isCongested = response.status === 429 && !response.text.includes('"limit":"waiting"');
    if (isCongested && !this.places.includes(request)) {
      this.places = [...this.places, request].sort((a, b) => a.sentMillis - b.sentMillis);
      this.noteHeld(limitsByForm[this.form].placeMillisMax);
    }
    try {
      const body = bodyOf(response, this.context.connection.name, entry.call.ifNotFound);
      if (this.end(entry)) entry.resolve(body);
    } catch (error) {
      this.fail(entry, error);
    }
  }

  /** Handles the calls that have no line when the response has ended. */
  private endFrame(request: SentRequest, response: HttpResponse): void {
    const { context } = this;
    const entries = request.entries.filter(isOpen);
    if (entries.length === 0) return;
    const isAboutCalls = concernsEachCall(response);
    if (!isAboutCalls || !('atoll-region' in response.headers))
      context.sharesFromMillis = context.clock.monotonicMillis() + sharingPauseMillis;
    if (isAboutCalls) for (const entry of entries) this.receive(request, entry, response);
    else if (response.headers['content-type']?.startsWith(linesMediaType))
      for (const entry of entries) this.fail(entry, this.noResponse('the response ended early', true));
    else {
      // The region or a proxy does not know the route, or rejects something in one of the calls.
      for (const entry of entries) entry.wasSent = true;
      this.queued = [...entries, ...this.queued];
      this.schedule();
    }
  }

  private fail(entry: Entry, error: unknown): void {
    if (!this.end(entry)) return;
    this.context.options.onError(error);
    entry.reject(error);
  }

  /** @returns false if the call has ended before */
  private end(entry: Entry): boolean {
    if (!isOpen(entry)) return false;
    this.bytes -= entry.bytes;
    entry.bytes = 0;
    return true;
  }

  private noResponse(reason: string, wasSent: boolean): NoResponse {
    return new NoResponse(`${this.context.connection.name}: ${reason}`, wasSent);
  }

  private overloaded(reason: string): RequestRejected {
    const calls = this.form === 'waiting' ? `${this.kind}s that need other regions` : `${this.kind}s`;
    // Under overload, most calls end here. A stack trace would take CPU time from those that are sent.
    const { stackTraceLimit } = Error;
    Reflect.set(Error, 'stackTraceLimit', 0);
    const error = new RequestRejected({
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
    Reflect.set(Error, 'stackTraceLimit', stackTraceLimit);
    return error;
  }
}

function isOpen({ bytes }: Entry): boolean {
  return bytes > 0;
}

function copyOf(error: unknown): unknown {
  if (!(error instanceof NoResponse)) return error;
  return new (error.constructor as typeof NoResponse)(error.message, error.wasSent, { cause: error.cause });
}
