import { Inject } from '@nestjs/common';
import type { AtollClient, RetryableRequest, Session, SessionOptions } from '@atoll/client';

/** The client that `@InjectAtoll()` and `AtollDeployments` provide. `S` is the type of the schema. */
export interface InjectedClient<S = unknown> extends Omit<AtollClient<S>, 'session'> {
  /**
   * Starts a session without the token, key and user of the request that your service is handling. It needs a
   * `request` of its own, or `detached: true` if a retried request may repeat its writes.
   */
  session(
    options: SessionOptions & ({ readonly request: RetryableRequest } | { readonly detached: true }),
  ): Session<S>;
}

/** Without this check, a provider that starts its own session would write again for each retry. */
export function toInjectedClient(client: AtollClient): InjectedClient {
  return {
    ...client,
    session(options?: SessionOptions) {
      if (options?.detached !== true && !options?.request)
        throw new TypeError(
          "session() of an injected client does not have the request's key and user, so a retry would write twice; take the session as a parameter of the handler, vote(@AtollSession() session), and pass it to your providers. For a session that belongs to no request, write session({ detached: true }), or pass the option request",
        );
      return client.session(options);
    },
  };
}

/** The provider of the `InjectedClient`. */
export const ATOLL_CLIENT = Symbol('AtollClient');

/** The provider of the options of `AtollModule`. */
export const ATOLL_OPTIONS = Symbol('AtollOptions');

/**
 * Injects the client that `AtollModule` created. With several deployments, inject `AtollDeployments` instead.
 *
 * @example
 * ```ts
 * import { InjectAtoll, type InjectedClient } from '@atoll/nestjs';
 * import type schema from './atoll.config.js';
 *
 * export class StockReport {
 *   constructor(@InjectAtoll() private readonly atoll: InjectedClient<typeof schema>) {}
 *
 *   read(sku: string) {
 *     return this.atoll.session({ detached: true }).stock.read(sku);
 *   }
 * }
 * ```
 */
export const InjectAtoll = (): ParameterDecorator & PropertyDecorator => Inject(ATOLL_CLIENT);
