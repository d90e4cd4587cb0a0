import type { ServerResponse } from 'node:http';
import {
  createParamDecorator,
  Inject,
  Injectable,
  type CallHandler,
  type ExecutionContext,
  type NestInterceptor,
} from '@nestjs/common';
import { HttpAdapterHost } from '@nestjs/core';
import { isObservable, tap, type Observable } from 'rxjs';
import { joinHeader } from '@atoll/api/header-values.js';
import type { Session } from '@atoll/client';
import { AtollDeployments } from './atoll-deployments.js';
import { ATOLL_OPTIONS } from './inject-atoll.js';
import { formatSessionHeader, parseSessionHeader, type SessionParts } from './session-header.js';
import { currentResponse } from './sse.js';

export interface RequestOptions {
  /**
   * Returns who sent a request: the id of the user or service that you have authenticated, for example
   * `(request) => request.user.id`, or `null` if no user is signed in.
   *
   * An idempotency key has no effect on requests of others. Guards run before this function. It
   * gets the HTTP request, or the metadata of the gRPC call. Histories show the result, so it must be an opaque id, and no secret.
   */
  // Only the application knows the type of its requests.
  // eslint-disable-next-line @typescript-eslint/no-explicit-any
  readonly user: (request: any) => string | number | null;
  /**
   * Returns the key in `deployments` that has the data of a request, for example `(request) => request.user.home`. Any other result
   * fails the request. It runs after the guards, at most once per request, and only for `@AtollSession()` or a `LiveController`
   * without a name.
   */
  readonly deploymentOf?: (
    // eslint-disable-next-line @typescript-eslint/no-explicit-any
    request: any,
    deployments: AtollDeployments,
  ) => DeploymentName | Promise<DeploymentName>;
}

type DeploymentName = string | undefined;

const sessionName = 'atoll-session';
const keyName = 'idempotency-key';

/** What this package needs of an HTTP request or of the metadata of a gRPC call. */
interface Names {
  read(name: string): string | undefined;
}

/** The metadata of a gRPC call: `Metadata` of @grpc/grpc-js. */
interface GrpcMetadata {
  get(name: string): readonly unknown[];
  getMap(): Readonly<Record<string, unknown>>;
  clone(): GrpcMetadata;
  remove(name: string): void;
  set(name: string, value: string): void;
}

/** A gRPC call of @grpc/grpc-js. */
interface GrpcCall {
  getPath?(): string;
  sendMetadata?(metadata: GrpcMetadata): void;
}

interface HttpRequest {
  readonly method: string;
  readonly url: string;
  /** `url` as the client sent it. A router of Express removes its own part. */
  readonly originalUrl?: string;
  readonly body?: unknown;
  readonly headers: Readonly<Record<string, string | readonly string[] | undefined>>;
}

const sessions = new WeakMap<object, (deployment: DeploymentName) => Promise<Session<unknown>>>();

/**
 * The session of the request. It continues the session whose token the request carries in `Atoll-Session`. The response carries
 * the new token. A request that the same user retries with the same `Idempotency-Key`, path and body counts once. Over gRPC, both
 * names are metadata.
 *
 * With several deployments, `@AtollSession('global')` names one. Without a name, `deploymentOf` chooses it.
 */
export const AtollSession = createParamDecorator((deployment: DeploymentName, context: ExecutionContext) => {
  const session = sessions.get(requestOf(context) ?? {});
  if (session === undefined)
    throw new Error(
      '@AtollSession() needs an HTTP request or a gRPC call, and AtollModule.forRoot() in the application',
    );
  return session(deployment);
});

/** Creates each session of a request when its handler first asks for it, and adds their tokens to the response. */
@Injectable()
export class SessionInterceptor implements NestInterceptor {
  constructor(
    @Inject(AtollDeployments) private readonly deployments: AtollDeployments,
    @Inject(ATOLL_OPTIONS) private readonly options: RequestOptions,
    @Inject(HttpAdapterHost) private readonly host: HttpAdapterHost,
  ) {}

  intercept(context: ExecutionContext, next: CallHandler): Observable<unknown> {
    const request = requestOf(context);
    if (request === undefined) return next.handle();
    const opened = new Map<DeploymentName, Session<unknown>>();
    let parts: SessionParts | undefined;
    let chosen: Promise<DeploymentName> | undefined;
    const choose = async () => this.options.deploymentOf?.(request, this.deployments);
    sessions.set(request, async (named) => {
      const deployment = named ?? (await (chosen ??= choose()));
      parts ??= this.partsOf(request);
      const session =
        opened.get(deployment) ?? this.open(deployment, parts.get(deployment), request, context);
      opened.set(deployment, session);
      return session;
    });
    const addToken = (): void => {
      if (parts === undefined) return;
      for (const [deployment, { token }] of opened) parts.set(deployment, token);
      const header = formatSessionHeader(parts);
      if (header !== '') this.addToken(context, header);
    };
    const handle = () => next.handle().pipe(tap({ next: addToken, error: addToken }));
    if (context.getType() !== 'http') return handle();
    const response = context.switchToHttp().getResponse<ServerResponse & { readonly raw?: ServerResponse }>();
    // Fastify wraps the response.
    return currentResponse.run(response.raw ?? response, handle);
  }

  private partsOf(request: HttpRequest | GrpcMetadata): SessionParts {
    const header = namesOf(request).read(sessionName);
    return this.deployments.names.length === 0 ? new Map([[undefined, header]]) : parseSessionHeader(header);
  }

  private open(
    deployment: DeploymentName,
    token: string | undefined,
    request: HttpRequest | GrpcMetadata,
    context: ExecutionContext,
  ): Session<unknown> {
    const names = namesOf(request);
    const key = names.read(keyName);
    // Without the name, `newId` would return the same ids in two sessions of one request.
    const scope = deployment === undefined ? [] : [deployment];
    return this.deployments.client(deployment).session({
      token,
      traceparent: names.read('traceparent'),
      user: this.userOf(request),
      ...(key !== undefined && {
        request: { key, user: this.options.user(request), content: [...contentOf(context), ...scope] },
      }),
    });
  }

  private userOf(request: object): string | number | undefined {
    try {
      return this.options.user(request) ?? undefined;
    } catch {
      // On a public route, `request.user.id` throws. Only an idempotency key needs a user.
      return undefined;
    }
  }

  private addToken(context: ExecutionContext, token: string): void {
    if (context.getType() === 'http') {
      const response = context.switchToHttp().getResponse<object>();
      const { httpAdapter } = this.host;
      if (!httpAdapter.isHeadersSent(response)) httpAdapter.setHeader(response, 'Atoll-Session', token);
      return;
    }
    const [, metadata, call] = context.getArgs<[unknown, GrpcMetadata, GrpcCall?]>();
    if (call?.sendMetadata === undefined) return;
    const answered = metadata.clone();
    for (const name of Object.keys(answered.getMap())) answered.remove(name);
    answered.set(sessionName, token);
    call.sendMetadata(answered);
  }
}

/** `undefined` for calls of other kinds, for example messages of a queue. They carry no session. */
function requestOf(context: ExecutionContext): HttpRequest | GrpcMetadata | undefined {
  if (context.getType() === 'http') return context.switchToHttp().getRequest<HttpRequest>();
  const [, metadata] = context.getArgs<[unknown, Partial<GrpcMetadata> | undefined]>();
  return typeof metadata?.getMap === 'function' ? (metadata as GrpcMetadata) : undefined;
}

/** What tells the request from others with the same key. */
function contentOf(context: ExecutionContext): readonly unknown[] {
  if (context.getType() === 'http') {
    const { method, url, originalUrl = url, body } = context.switchToHttp().getRequest<HttpRequest>();
    return [method, originalUrl, body];
  }
  const [message, , call] = context.getArgs<[unknown, GrpcMetadata, GrpcCall?]>();
  // The messages of a stream have not arrived yet.
  return [call?.getPath?.(), isObservable(message) ? null : message];
}

function namesOf(request: HttpRequest | GrpcMetadata): Names {
  if ('getMap' in request) return { read: (name) => joinHeader(request.get(name)) };
  return { read: (name) => joinHeader(request.headers[name]) };
}
