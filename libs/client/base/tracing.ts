/**
 * OpenTelemetry spans, by the conventions for database clients. A span has only names and error codes: error
 * messages and URLs contain ids and values. Code that runs in browsers must not import this file.
 *
 * Change feeds have no span.
 */
import {
  context,
  createContextKey,
  ProxyTracer,
  ROOT_CONTEXT,
  SpanKind,
  SpanStatusCode,
  trace,
  type Context,
  type Span,
} from '@opentelemetry/api';
import { parseTraceparent } from '@atoll/api/header-values.js';
import { AtollError, RequestRejected } from './errors.js';

interface TracedCall {
  readonly operation: string;
  readonly type?: string | undefined;
  /** The parent, unless a span is active. */
  readonly traceparent?: string | undefined;
}

/** The active span can belong to the application, so the span of a call has its own key. */
const callKey = createContextKey('atoll.call');
/** The key of `suppressTracing`, which only the SDK exports. */
const suppressed = ROOT_CONTEXT.setValue(
  createContextKey('OpenTelemetry SDK Context Key SUPPRESS_TRACING'),
  true,
);

/**
 * Runs a call in a new span. The call starts synchronously, because a session numbers its writes in the order
 * of the calls. Without an SDK, the API returns a `ProxyTracer`, and there is nothing to do.
 */
export function traceCall<T>(
  { operation, type, traceparent }: TracedCall,
  call: () => Promise<T>,
): Promise<T> {
  // Not cached: the application can register its SDK later, through another copy of the API.
  const tracer = trace.getTracer('@atoll/client');
  if (tracer instanceof ProxyTracer && context.active() === ROOT_CONTEXT) return call();
  const parent = parentContext(traceparent);
  const attributes = {
    'db.system.name': 'atoll',
    'db.operation.name': operation,
    'db.collection.name': type,
  };
  const name = type ? `${operation} ${type}` : operation;
  const span = tracer.startSpan(name, { kind: SpanKind.CLIENT, attributes }, parent);
  const inSpan = trace.setSpan(parent, span).setValue(callKey, span);
  if (!span.isRecording()) return context.with(inSpan, call);
  return context.with(inSpan, async () => {
    try {
      return await call();
    } catch (error) {
      traceFailure(error, span);
      throw error;
    } finally {
      span.end();
    }
  });
}

/** Gives each call of these methods a span. Their calls of each other get none. */
export function traceMethods<T extends object>(
  target: T,
  names: readonly (keyof T)[],
  type: string,
  traceparent: string | undefined,
): T {
  return new Proxy(target, {
    get(_target, name) {
      const member = Reflect.get(target, name) as (...args: unknown[]) => Promise<unknown>;
      if (!names.includes(name as keyof T)) return member;
      return (...args: unknown[]) =>
        traceCall({ operation: String(name), type, traceparent }, () => member.apply(target, args));
    },
  });
}

/**
 * Adds the region of each attempt to the span of the call, and an event for each attempt after a failed one.
 */
export function traceAttempts<Region extends { readonly region: string; readonly url: string }, T>(
  send: (region: Region, signal: AbortSignal) => Promise<T>,
): typeof send {
  let failed: { readonly target: Region; readonly error: unknown } | undefined;
  if (!recordingSpan()) return send;
  return async (target, signal) => {
    const { hostname, port, protocol } = new URL(target.url);
    recordingSpan()?.setAttributes({
      'atoll.region': target.region,
      'server.address': hostname,
      'server.port': Number(port || (protocol === 'https:' ? 443 : 80)),
    });
    if (failed) traceRetry(failed.error, failed.target.region, target.region);
    try {
      return await send(target, signal);
    } catch (error) {
      failed = { target, error };
      throw error;
    }
  };
}

export function traceRetry(error: unknown, region: string | undefined, nextRegion = region): void {
  const attributes = { 'error.type': errorTypeOf(error), 'atoll.region': region };
  if (nextRegion === region) recordingSpan()?.addEvent('atoll.retry', attributes);
  else recordingSpan()?.addEvent('atoll.failover', { ...attributes, 'atoll.next_region': nextRegion });
}

/**
 * Returns a function that adds a wait in the queue of the client to the span of the current call, if it has
 * one.
 */
export function traceQueueWait(): ((millis: number) => void) | undefined {
  const span = recordingSpan();
  return span && ((millis) => span.addEvent('atoll.queued', { 'atoll.queued_ms': Math.round(millis) }));
}

export function traceFailure(error: unknown, span = recordingSpan()): void {
  span?.setStatus({ code: SpanStatusCode.ERROR }).setAttribute('error.type', errorTypeOf(error));
  if (error instanceof RequestRejected) span?.setAttribute('db.response.status_code', error.code);
}

/** The W3C trace context of the current call; `undefined` without an SDK. */
export function traceparentOfCall(): string | undefined {
  const ids = spanOfCall()?.spanContext();
  if (!ids || !trace.isSpanContextValid(ids)) return undefined;
  return `00-${ids.traceId}-${ids.spanId}-${ids.traceFlags.toString(16).padStart(2, '0')}`;
}

/** Starts work that outlives the current request, or that other requests share. */
export function outsideTrace<T>(start: () => T): T {
  return context.with(ROOT_CONTEXT, start);
}

/** Hides a request from the instrumentation of `node:http`, which would record the ids in its URL. */
export function withoutHttpSpan<T>(send: () => T): T {
  return context.with(suppressed, send);
}

function parentContext(traceparent: string | undefined): Context {
  const active = context.active();
  if (trace.getSpan(active)) return active;
  const [, traceId, spanId, flags] = parseTraceparent(traceparent)?.split('-') ?? [];
  if (!traceId || !spanId) return active;
  return trace.setSpanContext(active, { traceId, spanId, traceFlags: Number(`0x${flags}`), isRemote: true });
}

function spanOfCall(): Span | undefined {
  return context.active().getValue(callKey) as Span | undefined;
}

function recordingSpan(): Span | undefined {
  const span = spanOfCall();
  return span?.isRecording() ? span : undefined;
}

function errorTypeOf(error: unknown): string {
  return error instanceof AtollError ? error.code : '_OTHER';
}
