import { createParamDecorator, Inject, Injectable, type ExecutionContext } from '@nestjs/common';
import { isObservable } from 'rxjs';
import type { Session } from '@atoll/client';
import { checkedOptions } from '@atoll/client/internal';
import { AtollDeployments } from './atoll-deployments.js';
import { scopeOf } from './request-hooks.js';
import { currentScope, RequestScope, type DeploymentName } from './request-scope.js';

/** The options of `AtollSessions.run`. They give a job the user, token and key that a request would carry. */
export interface RunOptions {
  /** The id of the user or service for which the work runs. With `null`, a key must end with a random UUID. */
  readonly user: string | number | null;
  /** The session to continue, as in the header `Atoll-Session`. */
  readonly token?: string | undefined;
  /** The idempotency key, such as the id of a job. Runs with the same key, user and content take effect once. */
  readonly key?: string | undefined;
  /** JSON that distinguishes runs with the same key, such as the names of two consumers of one message. */
  readonly content?: unknown;
  /** The deployment whose session `resolve()` returns, if there are several. */
  readonly deployment?: string | undefined;
  /** The W3C trace context. */
  readonly traceparent?: string | undefined;
}

/**
 * Gives providers, guards and resolvers the session of the current request. `S` is the type of the schema.
 *
 * @example
 * ```ts
 * import { AtollSessions } from '@atoll/nestjs';
 * import { Inject } from '@nestjs/common';
 * import type schema from './atoll.config.js';
 *
 * export class CartsService {
 *   constructor(@Inject(AtollSessions) private readonly sessions: AtollSessions<typeof schema>) {}
 *
 *   setCoupon(id: string, coupon: string) {
 *     return this.sessions.current().cart.update(id, { coupon });
 *   }
 * }
 * ```
 */
@Injectable()
export class AtollSessions<S = unknown> {
  constructor(@Inject(AtollDeployments) private readonly deployments: AtollDeployments) {}

  /**
   * The session of the current request. Call it for each use, and do not store the result in a singleton.
   *
   * @param deployment required with several deployments
   * @throws Error outside a request
   */
  current<T = S>(deployment?: string): Session<T> {
    const scope = this.scope();
    if (deployment === undefined && this.deployments.names.length > 0)
      throw new Error(
        'there are several deployments; call current(name), or await resolve() to use deploymentOf',
      );
    return scope.session(deployment) as Session<T>;
  }

  /** The session of the current request, in the deployment that `deploymentOf` chooses. */
  async resolve(): Promise<Session<S>> {
    return (await this.scope().chosenSession()) as Session<S>;
  }

  /**
   * Runs a job, or the handler of a message, as a request of its own. It ends with the promise or observable of `work`. It shares
   * no token with a request that surrounds it.
   */
  async run<T>(options: RunOptions, work: () => T | Promise<T>): Promise<T> {
    const names = ['user', 'token', 'key', 'content', 'deployment', 'traceparent'] as const;
    const { user, content, deployment, ...headers } = checkedOptions(options, names);
    for (const [name, value] of Object.entries<unknown>(headers))
      if (value !== undefined && typeof value !== 'string')
        throw new TypeError(`the option ${name} of AtollSessions.run() must be a string or undefined`);
    let isRunning = true;
    const scope = new RequestScope(this.deployments, {
      ...headers,
      kind: 'run',
      response: currentScope.getStore()?.source.response,
      user: () => user,
      deployment: () => deployment,
      content: () => [content],
      responseState: () => (isRunning ? 'open' : 'sent'),
    });
    scope.captureContent();
    try {
      const result = await currentScope.run(scope, work);
      return isObservable(result) ? (scope.handle(() => result) as T) : result;
    } finally {
      isRunning = false;
    }
  }

  private scope(): RequestScope {
    const scope = currentScope.getStore();
    // A process can have several applications.
    return requireRunning(scope?.deployments === this.deployments ? scope : undefined);
  }
}

/**
 * The session of the request, which `AtollSessions` also returns. It continues the session whose token the request carries in
 * `Atoll-Session`. The response carries the new token. A request that the same user retries with the same `Idempotency-Key`, path
 * and body counts once. Over gRPC, both names are metadata.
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
  const current = currentScope.getStore();
  // An interceptor of the application may have called `run`.
  const scope = requireRunning(current?.source.kind === 'run' ? current : scopeOf(context));
  return deployment === undefined ? scope.chosenSession() : scope.session(deployment);
});

function requireRunning(scope: RequestScope | undefined): RequestScope {
  if (scope?.hasEnded === false) return scope;
  const reason = scope
    ? 'the request that started this code has ended'
    : 'AtollModule handles no HTTP request or gRPC call here';
  throw new Error(
    `there is no session, because ${reason}; in a job, a message handler or a socket, use AtollSessions.run({ token, key, user }, work)`,
  );
}
