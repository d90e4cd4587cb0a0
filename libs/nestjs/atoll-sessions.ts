import { createParamDecorator, Inject, Injectable, type ExecutionContext } from '@nestjs/common';
import { isObservable } from 'rxjs';
import type { Session } from '@atoll/client';
import { checkedOptions, receivedWith } from '@atoll/client/internal';
import { AtollDeployments } from './atoll-deployments.js';
import { captureDigest } from './request-content.js';
import { scopeOf, scopeOfRequest } from './request-hooks.js';
import { currentScope, RequestScope, type DeploymentName } from './request-scope.js';

/** The options of `AtollSessions.run`. They give a job the user, token and key that a request would carry. */
export interface RunOptions {
  /**
   * The id of the user or service for which the work runs. With `null`, a key must end with a random UUID.
   */
  readonly user: string | number | null;
  /** The session to continue, as in the header `Atoll-Session`. */
  readonly token?: string | undefined;
  /**
   * The idempotency key, such as the id of a job. Runs with the same key, user and content take effect once.
   */
  readonly key?: string | undefined;
  /**
   * JSON or bytes that distinguish runs with the same key, such as the names of two consumers of one message.
   */
  readonly content?: unknown;
  /** The W3C trace context. */
  readonly traceparent?: string | undefined;
}

/**
 * What `run` passes to its job: the session, or with several deployments a function that returns the session
 * of each.
 */
type JobSessions<S, Deployment> = unknown extends Deployment
  ? Session<S>
  : <T = S>(deployment: Deployment) => Session<T>;

/**
 * Gives guards, interceptors and jobs their session. A handler gets its session from `@AtollSession()`, and
 * passes it to its providers.
 *
 * `S` is the type of the schema. With several deployments, add their names, as in
 * `AtollSessions<Shop, 'europe' | 'america'>`.
 *
 * @example
 * ```ts
 * import { AtollSessions } from '@atoll/nestjs';
 * import { Inject, type CanActivate, type ExecutionContext } from '@nestjs/common';
 * import type schema from './atoll.config.js';
 *
 * export class CartExists implements CanActivate {
 *   constructor(@Inject(AtollSessions) private readonly sessions: AtollSessions<typeof schema>) {}
 *
 *   async canActivate(context: ExecutionContext) {
 *     const request = context.switchToHttp().getRequest();
 *     const session = await this.sessions.resolve(request);
 *     return (await session.cart.read(request.params.id)).value !== null;
 *   }
 * }
 * ```
 */
@Injectable()
export class AtollSessions<S = unknown, Deployment = unknown> {
  constructor(@Inject(AtollDeployments) private readonly deployments: AtollDeployments) {}

  /**
   * Returns the session of a request. Its handler gets the same session from `@AtollSession()`.
   *
   * @param request the HTTP request, or the metadata of the gRPC call
   * @param deployment one of several deployments. Without it, `deploymentOf` chooses
   */
  async resolve<T = S>(request: object, deployment?: string): Promise<Session<T>> {
    return (await sessionOf(this.requireScopeOf(request, 'resolve'), deployment)) as Session<T>;
  }

  /**
   * Identifies a body that Atoll cannot see, such as a stream that the handler still reads. Without it, such
   * a request cannot write if it has an idempotency key. Call it before the first write.
   *
   * @param request the HTTP request, or the metadata of the gRPC call
   * @param digest replaces the whole body. It must be equal in a retry, and differ for another body
   */
  setBodyDigest(request: object, digest: string): void {
    if (typeof digest !== 'string' || digest === '')
      throw new TypeError("setBodyDigest() needs a string that is not empty, such as hash.digest('hex')");
    this.requireScopeOf(request, 'setBodyDigest').setBodyDigest(digest);
  }

  /**
   * Runs a job, or the handler of a message, as a request of its own. It shares no token with a request that
   * surrounds it.
   *
   * @param work gets the session. With several deployments, it gets a function that returns the session of
   * each: `(sessionIn) => sessionIn('europe').cart.read(id)`
   */
  async run<T>(
    options: RunOptions,
    work: (session: JobSessions<S, Deployment>) => T | Promise<T>,
  ): Promise<T> {
    const names = ['user', 'token', 'key', 'content', 'traceparent'] as const;
    const { user, content, ...headers } = checkedOptions(options, names);
    for (const [name, value] of Object.entries<unknown>(headers))
      if (value !== undefined && typeof value !== 'string')
        throw new TypeError(`the option ${name} of AtollSessions.run() must be a string or undefined`);
    let isRunning = true;
    const around = currentScope.getStore();
    const scope = new RequestScope(this.deployments, {
      ...headers,
      kind: 'run',
      response: around?.source.response,
      outer: around?.source.kind === 'run' ? around.source.outer : around,
      user: () => user,
      deployment: () => undefined,
      route: [],
      bodyDigest: headers.key === undefined ? undefined : captureDigest(content),
      isReceived: receivedWith(content),
      responseState: () => (isRunning ? 'open' : 'sent'),
    });
    try {
      const result = await currentScope.run(scope, work, jobSessionsOf(scope) as JobSessions<S, Deployment>);
      return isObservable(result) ? (scope.handle(() => result) as T) : result;
    } finally {
      isRunning = false;
    }
  }

  private requireScopeOf(request: object, method: string): RequestScope {
    const scope = scopeOfRequest(request);
    if (scope?.deployments !== this.deployments)
      throw new TypeError(
        `${method}() needs the HTTP request, or the metadata of the gRPC call, that this application handles; a job has none, and gets its session from run(options, (session) => …)`,
      );
    return requireRunning(scope);
  }
}

function jobSessionsOf(scope: RequestScope): unknown {
  const [example] = scope.deployments.names;
  if (example === undefined) return scope.session(undefined);
  // The compiler cannot know how many deployments the module has, so a job may use the function as a session.
  return new Proxy((deployment: string) => scope.session(deployment), {
    get(sessionIn, property) {
      if (typeof property === 'symbol' || property === 'then' || property in sessionIn)
        return Reflect.get(sessionIn, property) as unknown;
      throw new TypeError(
        `there are several deployments, so run() passes a function instead of a session; inject AtollSessions<Schema, '${example}' | …>, and write run(options, (sessionIn) => sessionIn('${example}').${property}…)`,
      );
    },
  });
}

/**
 * The session of the request. Pass it to your providers, as you would pass a transaction.
 *
 * It continues the session whose token the request carries in `Atoll-Session`. The response carries the new
 * token. A request that the same user retries with the same `Idempotency-Key`, path and body counts once.
 * Over gRPC, both names are metadata.
 *
 * With several deployments, `@AtollSession('global')` names one. Without a name, `deploymentOf` chooses it.
 *
 * @example
 * ```ts
 * import type { Session } from '@atoll/client';
 * import { AtollSession } from '@atoll/nestjs';
 * import { Controller, Param, Post } from '@nestjs/common';
 * import type schema from './atoll.config.js';
 *
 * @Controller('carts')
 * export class CartsController {
 *   @Post(':id/tea')
 *   addTea(@Param('id') id: string, @AtollSession() session: Session<typeof schema>) {
 *     return session.cart.update(id, { lines: { at: { tea: { increment: 1 } } } });
 *   }
 * }
 * ```
 */
export const AtollSession = createParamDecorator((deployment: DeploymentName, context: ExecutionContext) => {
  const scope = scopeOf(context);
  if (scope === undefined)
    throw new Error(
      context.getType<string>() === 'graphql'
        ? `@AtollSession() needs the HTTP request as req in the context of GraphQL; over a WebSocket, ${runInHandler}`
        : `@AtollSession() has no session, because AtollModule handles no HTTP request or gRPC call here; for a message or a socket, ${runInHandler}`,
    );
  // The handler would ignore the user and the key of that run. A shared lock can also resume a request in the
  // run of another request, which is harmless.
  if (currentScope.getStore()?.source.outer === scope)
    throw new Error(
      `@AtollSession() cannot return the session of the run that an interceptor has started; ${runInHandler}`,
    );
  return sessionOf(requireRunning(scope), deployment);
});

const runInHandler = 'call run in the handler: AtollSessions.run({ token, key, user }, (session) => …)';

function sessionOf(scope: RequestScope, deployment: DeploymentName) {
  return deployment === undefined ? scope.chosenSession() : scope.session(deployment);
}

function requireRunning(scope: RequestScope): RequestScope {
  if (!scope.hasEnded) return scope;
  throw new Error(
    'there is no session, because the request has ended; for later work, use AtollSessions.run({ token, key, user }, (session) => …)',
  );
}
