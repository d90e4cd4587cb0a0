import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import {
  Inject,
  Module,
  Optional,
  type DynamicModule,
  type FactoryProvider,
  type ModuleMetadata,
  type NestModule,
  type OnApplicationShutdown,
} from '@nestjs/common';
import { APP_FILTER, DiscoveryModule, ModulesContainer } from '@nestjs/core';
import { connectAtoll, type AtollOptions } from '@atoll/client';
import { checkedOptions, invalidRequest } from '@atoll/client/internal';
import { AtollDeployments } from './atoll-deployments.js';
import { AtollExceptionFilter } from './atoll-exception.filter.js';
import { AtollSessions } from './atoll-sessions.js';
import { AtollHealthIndicator } from './atoll.health.js';
import { ChangeHandlers, noteStartPosition } from './change-handlers.js';
import { ATOLL_CLIENT, ATOLL_OPTIONS, toInjectedClient, type InjectedClient } from './inject-atoll.js';
import { LiveRoutes } from './live/live-routes.js';
import { RequestHooks, type RequestOptions } from './request-hooks.js';
import { countRunningHandlers } from './request-scope.js';
import { deploymentNamePattern } from './session-header.js';

/** At shutdown, the clients close after this time, even if a handler still runs. */
const handlersMillisMax = 10_000;
const pollMillis = 20;

/** The options of `AtollModule.forRoot` for one deployment: those of `connectAtoll`, and `user`. */
export interface AtollModuleOptions extends AtollOptions, Pick<RequestOptions, 'user'> {}

/** The options of a service with several deployments. */
export interface AtollDeploymentsOptions extends Required<RequestOptions> {
  /**
   * The options of each deployment's client. The key is `ATOLL_DEPLOYMENT` of its regions, unless the option
   * `deployment` gives that name. The regions of any other deployment reject the requests.
   */
  readonly deployments: Readonly<Record<string, AtollOptions>>;
}

type Options = AtollModuleOptions | AtollDeploymentsOptions;

/**
 * The options of `AtollModule.forRootAsync`. `useFactory` gets the providers in `inject`, and returns the
 * options of the module.
 */
export interface AtollModuleAsyncOptions extends Pick<ModuleMetadata, 'imports'> {
  readonly inject?: FactoryProvider['inject'];
  // Nest passes what `inject` names, whose types it does not know either.
  // eslint-disable-next-line @typescript-eslint/no-explicit-any
  readonly useFactory: (...injected: any[]) => Options | Promise<Options>;
}

/**
 * Provides the clients for all modules. It also gives each request its session, turns errors of Atoll into
 * responses, and runs the handlers of changes.
 *
 * @example
 * ```ts
 * import { AtollModule } from '@atoll/nestjs';
 *
 * // Add it to `imports` of your root module.
 * const atollModule = AtollModule.forRoot({
 *   regions: { us: 'http://atoll.us:7410', eu: 'http://atoll.eu:7410' },
 *   nearest: 'eu',
 *   user: (request) => (request.user ? request.user.id : null),
 * });
 * ```
 */
@Module({})
export class AtollModule implements NestModule, OnApplicationShutdown {
  constructor(
    @Inject(AtollDeployments) private readonly deployments: AtollDeployments,
    // An import without `forRoot` has no providers of its own.
    @Optional() @Inject(RequestHooks) private readonly hooks?: RequestHooks,
  ) {}

  static forRoot(options: Options): DynamicModule {
    return AtollModule.forRootAsync({ useFactory: () => options });
  }

  static forRootAsync({ imports = [], inject = [], useFactory }: AtollModuleAsyncOptions): DynamicModule {
    return {
      module: AtollModule,
      global: true,
      imports: [DiscoveryModule, ...imports],
      providers: [
        { provide: ATOLL_OPTIONS, inject, useFactory },
        { provide: ATOLL_CLIENT, inject: [ATOLL_OPTIONS, ModulesContainer], useFactory: createClient },
        { provide: AtollDeployments, inject: [ATOLL_OPTIONS, ATOLL_CLIENT], useFactory: createDeployments },
        // With `deep-hash`, Nest would take a second module for the first one, and ignore its options.
        { provide: 'atoll:module-id', useValue: randomUUID() },
        ChangeHandlers,
        AtollHealthIndicator,
        LiveRoutes,
        AtollSessions,
        RequestHooks,
        { provide: APP_FILTER, useClass: AtollExceptionFilter },
      ],
      exports: [ATOLL_CLIENT, AtollDeployments, AtollHealthIndicator, AtollSessions, LiveRoutes],
    };
  }

  /** Nest calls it after it has added the body parsers, and before it adds middleware and routes. */
  configure(): void {
    this.hooks?.hookHttp();
  }

  /**
   * The servers have stopped by now, but a handler outlives its connection: its caller has left, or Nest has
   * ended the calls of a gRPC server. It must not lose its client between two writes.
   */
  async onApplicationShutdown(): Promise<void> {
    for (let waitedMillis = 0; waitedMillis < handlersMillisMax; waitedMillis += pollMillis) {
      if (countRunningHandlers(this.deployments) === 0) break;
      await sleep(pollMillis);
    }
    this.deployments.close();
  }
}

async function createClient(given: Options, modules: ModulesContainer): Promise<InjectedClient> {
  // The providers are global. With two modules, all requests would get the clients of one of them.
  if (
    [...modules.values()].filter(
      (module) => module.metatype === AtollModule && module.hasProvider(ATOLL_OPTIONS),
    ).length > 1
  )
    throw invalidRequest(
      'AtollModule.forRoot or forRootAsync is imported twice; import it once, with the option deployments if you have several',
    );
  const { user, ...options } = checkedOptions(given);
  if (typeof user !== 'function')
    throw invalidRequest('AtollModule needs the option user, such as (request) => request.user.id');
  if (!('deployments' in options)) {
    const client = toInjectedClient(connectAtoll(options));
    await noteStartPosition(client);
    return client;
  }
  const reject = (): never => {
    throw new Error('@InjectAtoll() names no deployment; inject AtollDeployments, and call client(name)');
  };
  return { session: reject, barrier: reject, isReady: reject, close: reject };
}

async function createDeployments(given: Options, onlyClient: InjectedClient): Promise<AtollDeployments> {
  const options = checkedOptions(given);
  if (!('deployments' in options)) return new AtollDeployments(new Map([[undefined, onlyClient]]));
  const { deployments, deploymentOf } = checkedOptions(options, ['deployments', 'deploymentOf', 'user']);
  if (typeof deploymentOf !== 'function')
    throw invalidRequest('AtollModule needs the option deploymentOf, such as (request) => request.user.home');
  const clients = new Map<string, InjectedClient>();
  for (const [name, ofClient] of Object.entries(checkedOptions(deployments))) {
    if (!deploymentNamePattern.test(name))
      throw invalidRequest(
        `deployments: a name must have 1 to 32 characters from a-z, 0-9 and -, got "${name}"`,
      );
    const client = connectAtoll({ ...checkedOptions(ofClient), deployment: ofClient.deployment ?? name });
    clients.set(name, toInjectedClient(client));
  }
  if (clients.size === 0) throw invalidRequest('deployments: expected at least one deployment');
  await Promise.all([...clients].map(([name, client]) => noteStartPosition(client, name)));
  return new AtollDeployments(clients);
}
