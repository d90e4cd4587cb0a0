import type { EventEmitter } from 'node:events';
import { METHODS, type IncomingMessage, type ServerResponse } from 'node:http';
import {
  Inject,
  Injectable,
  type ArgumentsHost,
  type CallHandler,
  type ExecutionContext,
} from '@nestjs/common';
import { ApplicationConfig, HttpAdapterHost, ModulesContainer } from '@nestjs/core';
import { tap, type Observable } from 'rxjs';
import { joinHeader } from '@atoll/api/header-values.js';
import { AtollDeployments } from './atoll-deployments.js';
import { noteTransport } from './atoll-exception.filter.js';
import { emptyMetadata, grpcCallOf, type GrpcCall, type GrpcMetadata } from './grpc-server-call.js';
import { ATOLL_OPTIONS } from './inject-atoll.js';
import { currentScope, RequestScope, type DeploymentName } from './request-scope.js';

export interface RequestOptions {
  /**
   * Returns who sent a request: the id of the user or service that you have authenticated, for example
   * `(request) => request.user.id`, or `null` if no user is signed in. An idempotency key has no effect on requests of others.
   *
   * It gets the HTTP request, or the metadata of the gRPC call. It runs for each write, and must not return another user later.
   * Histories show the result, so it must be an opaque id, and no secret.
   */
  // Only the application knows the type of its requests.
  // eslint-disable-next-line @typescript-eslint/no-explicit-any
  readonly user: (request: any) => string | number | null;
  /**
   * Returns the key in `deployments` that has the data of a request, for example `(request) => request.user.home`. Any other result
   * fails the request. It runs when the request first needs a session without a name. It runs again only if it has failed, or if
   * a guard has since authenticated a user.
   */
  readonly deploymentOf?: (
    // eslint-disable-next-line @typescript-eslint/no-explicit-any
    request: any,
    deployments: AtollDeployments,
  ) => DeploymentName | Promise<DeploymentName>;
}

/** Fastify wraps the request and the response of Node, except in middleware. */
type Wrapped<T> = T & { readonly raw?: T };
/** A router of Express removes its own part from `url`, but not from `originalUrl`. */
type HttpRequest = IncomingMessage & { readonly originalUrl?: string; readonly body?: unknown };
type Method = (...args: unknown[]) => unknown;

/** `ServerGrpc` of @nestjs/microservices. The servers of other transports do not have the method. */
interface RpcServer {
  createServiceMethod?: (...args: unknown[]) => (call: GrpcCall, respond?: Method) => unknown;
}

/** The scope of each HTTP response and gRPC call, in the last application that it has entered. */
const scopes = new WeakMap<object, RequestScope>();
/** The request of each response. With Fastify, it is first Node's request, and then the wrapper that has `body` and `user`. */
const requests = new WeakMap<ServerResponse, HttpRequest>();

/** A message has no scope, even if its consumer or socket was opened during a request. */
export function scopeOf(context: ArgumentsHost): RequestScope | undefined {
  if (context.getType<string>() === 'graphql') return currentScope.getStore();
  const response = context.getArgByIndex<Wrapped<object> | undefined>(1);
  return scopes.get(grpcCallOf(context) ?? response?.raw ?? response ?? {});
}

/** Runs each HTTP request and gRPC call in its scope. An interceptor is not enough, because guards run before it. */
@Injectable()
export class RequestHooks {
  /** A request can pass through several applications on one Express server. */
  private readonly ownScopes = new WeakMap<ServerResponse, RequestScope>();

  constructor(
    @Inject(AtollDeployments) private readonly deployments: AtollDeployments,
    @Inject(ATOLL_OPTIONS) private readonly options: RequestOptions,
    @Inject(HttpAdapterHost) private readonly host: HttpAdapterHost,
    @Inject(ApplicationConfig) config: ApplicationConfig,
    @Inject(ModulesContainer) modules: ModulesContainer,
  ) {
    // Unlike `APP_INTERCEPTOR` and `APP_PIPE`, these run before those of the application.
    config.addGlobalInterceptor({ intercept });
    config.addGlobalPipe({ transform: captureUpload });
    modules.getRpcTargetRegistry<RpcServer>().subscribe((server) => this.hookGrpc(server));
  }

  /**
   * A middleware can call `next` from the callback of a shared connection, which has the scope of another request or none. So a
   * request enters its scope again after middleware.
   */
  hookHttp(): void {
    const { httpAdapter } = this.host;
    const server = httpAdapter.getInstance<Record<string, Method | undefined>>();
    const enter = (request: HttpRequest, response: Wrapped<ServerResponse>, next: () => void): void => {
      currentScope.run(this.httpScope(request, response.raw ?? response), next);
    };
    if (httpAdapter.getType() === 'fastify') {
      server['use']?.(enter);
      server['addHook']?.('preHandler', enter);
      return;
    }
    // Express has no hook between middleware and routes.
    for (const name of ['use', 'all', ...METHODS.map((method) => method.toLowerCase())]) {
      const add = server[name]?.bind(server);
      if (add)
        server[name] = (...args) => {
          const first = args.findIndex((arg) => typeof arg === 'function');
          return add(...(first < 0 ? args : args.toSpliced(first, 0, enter)));
        };
    }
  }

  private httpScope(request: HttpRequest, response: ServerResponse): RequestScope {
    requests.set(response, request);
    const scope = this.ownScopes.get(response) ?? this.openHttp(request, response);
    scopes.set(response, scope);
    const { 'content-length': length = '0', 'transfer-encoding': encoding } = request.headers;
    // HTTP/2 can send a body without either header.
    const mayHaveBody =
      length !== '0' ||
      encoding !== undefined ||
      (request.httpVersionMajor > 1 && 'content-type' in request.headers);
    if (request.body !== undefined || !mayHaveBody) scope.captureContent();
    return scope;
  }

  private openHttp(first: Wrapped<HttpRequest>, response: ServerResponse): RequestScope {
    const { method, url, originalUrl = url, headers } = first;
    const request = () => requests.get(response) ?? first;
    let isClosed = response.destroyed;
    response.once('close', () => (isClosed = true));
    const scope = new RequestScope(this.deployments, {
      ...this.sourceOf(request, (name) => joinHeader(headers[name])),
      kind: 'http',
      response,
      content: () => [method, originalUrl, request().body],
      responseState: () => responseStateOf(response.writableEnded, isClosed),
    });
    this.ownScopes.set(response, scope);
    emitIn(scope, first.raw ?? first);
    // Every way to respond calls `writeHead`.
    response.writeHead = withBeforeHook(response.writeHead.bind(response), () => {
      const { header } = scope;
      if (header !== '') response.setHeader('Atoll-Session', header);
    });
    return scope;
  }

  private hookGrpc(server: RpcServer): void {
    const create = server.createServiceMethod?.bind(server);
    if (create === undefined) return;
    server.createServiceMethod = (...args) => {
      const method = create(...args);
      return (call, respond) =>
        this.runGrpc(call, (end) => method(call, respond && withBeforeHook(respond, end)));
    };
  }

  /** @param method must call `end` before it sends a response that is not a stream */
  private runGrpc(call: GrpcCall, method: (end: () => void) => unknown): unknown {
    let isSent = false;
    let hasSentMetadata = false;
    const scope = new RequestScope(this.deployments, {
      ...this.sourceOf(
        () => call.metadata,
        (name) => joinHeader(call.metadata.get(name)),
      ),
      kind: 'grpc',
      // A stream of requests has no `request`: its messages have not arrived yet.
      content: () => [call.getPath(), call.request],
      responseState: () => responseStateOf(isSent, call.cancelled),
    });
    scopes.set(call, scope);
    emitIn(scope, call);
    scope.captureContent();
    const send = call.sendMetadata.bind(call);
    const sendMetadata = (own?: GrpcMetadata): void => {
      if (hasSentMetadata) return;
      hasSentMetadata = true;
      const { header } = scope;
      // The handler may share its own metadata between calls.
      const metadata = own?.clone() ?? emptyMetadata(call);
      if (header !== '') metadata.set('atoll-session', header);
      if (header !== '' || own) send(metadata);
    };
    const end = (): void => {
      isSent = true;
      sendMetadata();
    };
    call.sendMetadata = sendMetadata;
    call.write &&= withBeforeHook(call.write.bind(call), sendMetadata);
    call.end &&= withBeforeHook(call.end.bind(call), end);
    return currentScope.run(scope, method, end);
  }

  private sourceOf(request: () => object, header: (name: string) => string | undefined) {
    return {
      token: header('atoll-session'),
      key: header('idempotency-key'),
      traceparent: header('traceparent'),
      user: () => this.options.user(request()),
      deployment: () => this.options.deploymentOf?.(request(), this.deployments),
    };
  }
}

function intercept(context: ExecutionContext, next: CallHandler): Observable<unknown> {
  const scope = scopeOf(context);
  const handle = () => next.handle().pipe(tap({ error: (error) => noteTransport(error, context) }));
  const isResolver = context.getType<string>() === 'graphql';
  if (scope === undefined || (isResolver && scope.hasEnded)) return currentScope.run(undefined, handle);
  if (!isResolver) scope.hasReachedHandler = true;
  return scope.handle(handle);
}

/** An interceptor parses a multipart body, so the first pipe is the earliest place that has its fields. */
function captureUpload(value: unknown): unknown {
  currentScope.getStore()?.captureContent();
  return value;
}

/** The events of a streamed request come from its connection, which has no scope. */
function emitIn(scope: RequestScope, request: EventEmitter): void {
  const emit = request.emit.bind(request);
  request.emit = (...args) => currentScope.run(scope, () => emit(...args));
}

function responseStateOf(isSent: boolean, isClosed: boolean) {
  if (isSent) return 'sent';
  return isClosed ? 'closed' : 'open';
}

function withBeforeHook<F extends (...args: never[]) => unknown>(method: F, before: () => void): F {
  return ((...args) => {
    before();
    return method(...args);
  }) as F;
}
