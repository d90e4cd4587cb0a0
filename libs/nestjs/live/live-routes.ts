import type { IncomingHttpHeaders, OutgoingHttpHeaders, ServerResponse } from 'node:http';
import { HttpException, Inject, Injectable, Logger, type BeforeApplicationShutdown } from '@nestjs/common';
import { HttpAdapterHost } from '@nestjs/core';
import { systemClock } from '@atoll/client/internal';
import { AtollDeployments } from '../atoll-deployments.js';
import { ATOLL_OPTIONS } from '../inject-atoll.js';
import type { RequestOptions } from '../request-hooks.js';
import { currentScope } from '../request-scope.js';
import { formatSessionHeader } from '../session-header.js';
import { LiveError } from './live-error.js';
import type { Caller } from './live-rules.js';
import { LiveService } from './live-service.js';
import type { WatchStream } from './watch-stream.js';

/** The part of an Express or Fastify request that the routes use. */
export interface LiveRequest {
  readonly headers: IncomingHttpHeaders;
  readonly body?: unknown;
}

/** The response of Express is that of Node. Fastify wraps it. */
export interface LiveResponse {
  readonly raw?: ServerResponse;
  getHeaders(): OutgoingHttpHeaders;
  hijack?(): unknown;
}

/** The properties that a `LiveController` declares. */
interface Route {
  readonly rules: object;
  readonly deployment?: string | undefined;
}

const streamHeaders = {
  'content-type': 'text/event-stream',
  // Neither compression nor nginx may hold events back.
  'cache-control': 'no-store, no-transform',
  'x-accel-buffering': 'no',
};
/**
 * After the end of its stream, a reader that takes nothing for this time loses its connection. A slow one
 * gets its last event.
 */
const stalledMillisMax = 30_000;
/** When the application stops, readers have this time to take the end of their streams. */
const stopMillisMax = 1_000;

/**
 * Connects the `LiveService` of each deployment to HTTP. It writes the responses itself: interceptors of the
 * application must not change them, and `@Sse` can neither end a request with a status in every version of
 * Nest, nor drop a reader that has stalled.
 */
@Injectable()
export class LiveRoutes implements BeforeApplicationShutdown {
  private readonly logger = new Logger('Atoll');
  private readonly sending = new Map<ServerResponse, Promise<void>>();
  /** One per deployment, so deployments share no lists, caches or budgets. */
  private readonly services = new Map<string | undefined, LiveService>();
  private isStopping = false;
  private hasLoggedMisdirected = false;

  constructor(
    @Inject(AtollDeployments) private readonly deployments: AtollDeployments,
    @Inject(ATOLL_OPTIONS) private readonly options: RequestOptions,
    @Inject(HttpAdapterHost) private readonly host: HttpAdapterHost,
  ) {}

  async sync(route: Route, request: LiveRequest, response: LiveResponse): Promise<void> {
    try {
      const caller = this.callerOf(route.rules, request);
      const { deployment, service } = await this.serviceOf(route, request);
      const result = await outsideRequest(() => service.sync(caller, request.body));
      // The browser sends `session` to other routes as `Atoll-Session`.
      const body =
        'session' in result
          ? { ...result, session: formatSessionHeader([[deployment, result.session]]) }
          : result;
      this.host.httpAdapter.reply(response, body, 200);
    } catch (error) {
      this.replyWithError(response, error);
    }
  }

  async watch(route: Route, request: LiveRequest, response: LiveResponse): Promise<void> {
    try {
      const caller = this.callerOf(route.rules, request);
      const { service } = await this.serviceOf(route, request);
      const stream = await outsideRequest(() => service.watch(caller, request.body));
      const sent = outsideRequest(() => send(stream, response));
      this.sending.set(rawOf(response), sent);
      await sent.finally(() => this.sending.delete(rawOf(response)));
    } catch (error) {
      this.replyWithError(response, error);
    }
  }

  /** The server would wait for the streams. */
  async beforeApplicationShutdown(): Promise<void> {
    this.isStopping = true;
    for (const service of this.services.values()) service.close();
    const cancel = systemClock.after(stopMillisMax, () =>
      this.sending.forEach((_, response) => response.destroy()),
    );
    await Promise.allSettled(this.sending.values());
    cancel();
  }

  /**
   * Returns the service for the request's deployment. It is created on demand, because the tests of an
   * application without live objects may replace the client with any object.
   */
  private async serviceOf(route: Route, request: LiveRequest) {
    try {
      const deployment = route.deployment ?? (await this.options.deploymentOf?.(request, this.deployments));
      const service =
        this.services.get(deployment) ??
        new LiveService({
          atoll: this.deployments.client(deployment),
          deployment,
          report: (error) => this.report(error),
        });
      this.services.set(deployment, service);
      if (this.isStopping) service.close();
      return { deployment, service };
    } catch (cause) {
      const isExpected = cause instanceof HttpException;
      if (isExpected && cause.getStatus() === 401)
        throw new LiveError('unauthenticated', 'No user is signed in.');
      // The browser keeps its changes and retries. During a tenant's move, each retry would log the same
      // exception.
      throw new LiveError(
        'unavailable',
        'The data is not available now. Send the request again.',
        isExpected ? {} : { cause },
      );
    }
  }

  private callerOf(rules: object, request: LiveRequest): Caller {
    // A form of another site can send other types, with the cookies of the user.
    if (!/^application\/json\s*(;|$)/i.test(request.headers['content-type'] ?? ''))
      throw new LiveError('invalid_request', 'The body must have the type application/json.');
    const user: unknown = this.options.user(request);
    if ((typeof user !== 'string' && typeof user !== 'number') || user === '')
      throw new LiveError('unauthenticated', 'No user is signed in.');
    return { rules, user: String(user), request, traceparent: request.headers['traceparent']?.toString() };
  }

  private replyWithError(response: LiveResponse, error: unknown): void {
    if (!(error instanceof LiveError)) throw error;
    if (error.cause !== undefined) this.report(error);
    // The browser shows only the state `denied`. It keeps retrying, so the advice is logged once.
    if (error.code === 'misdirected' && !this.hasLoggedMisdirected) {
      this.hasLoggedMisdirected = true;
      this.logger.error(error.message);
    }
    const { status, code, message: detail } = error;
    const { httpAdapter } = this.host;
    httpAdapter.setHeader(response, 'Content-Type', 'application/problem+json');
    httpAdapter.reply(response, { status, code, detail, retryable: status >= 429 }, status);
  }

  private report(reported: unknown): void {
    const error = reported instanceof LiveError ? reported.cause : reported;
    this.logger.error(`a browser request failed: ${String(error)}`, (error as Error | undefined)?.stack);
  }
}

/** Browsers share lists and queues, which must not keep the request that has created them in memory. */
function outsideRequest<T>(work: () => T): T {
  return currentScope.run(undefined, work);
}

function rawOf(response: LiveResponse): ServerResponse {
  return response.raw ?? (response as ServerResponse);
}

/** Takes the next event when the connection has room for it. Resolves when the response has ended. */
async function send(stream: WatchStream, wrapper: LiveResponse): Promise<void> {
  const response = rawOf(wrapper);
  // The browser may have left while guards ran.
  if (response.destroyed) return stream.end();
  const closed = new Promise((resolve) => response.once('close', resolve));
  let resume = (): void => undefined;
  response.on('drain', () => resume());
  wrapper.hijack?.();
  response.writeHead(200, { ...wrapper.getHeaders(), ...streamHeaders });
  stream.onEnd(() => {
    response.setTimeout(stalledMillisMax, () => response.destroy());
    response.end();
  });
  void closed.then(() => {
    stream.end();
    resume();
  });
  for await (const event of stream)
    if (!response.writableEnded && !response.write(`data: ${JSON.stringify(event)}\n\n`))
      await new Promise<void>((resolve) => (resume = resolve));
  await closed;
}
