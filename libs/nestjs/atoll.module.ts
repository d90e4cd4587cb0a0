import {
  Inject,
  Module,
  type DynamicModule,
  type FactoryProvider,
  type ModuleMetadata,
  type OnApplicationShutdown,
} from '@nestjs/common';
import { APP_FILTER, APP_INTERCEPTOR, DiscoveryModule } from '@nestjs/core';
import { connectAtoll, type AtollClient, type AtollOptions } from '@atoll/client';
import { checkedOptions, invalidRequest } from '@atoll/client/internal';
import { AtollExceptionFilter } from './atoll-exception.filter.js';
import { AtollHealthIndicator } from './atoll.health.js';
import { ChangeHandlers } from './change-handlers.js';
import { ATOLL_CLIENT, ATOLL_OPTIONS } from './inject-atoll.js';
import { LiveRoutes } from './live/live-routes.js';
import { SessionInterceptor, type RequestOptions } from './request-session.js';

export interface AtollModuleOptions extends AtollOptions, RequestOptions {}

/** As for other dynamic modules: `useFactory` returns the options and gets what `inject` names. */
export interface AtollModuleAsyncOptions extends Pick<ModuleMetadata, 'imports'> {
  readonly inject?: FactoryProvider['inject'];
  // Nest passes what `inject` names, whose types it does not know either.
  // eslint-disable-next-line @typescript-eslint/no-explicit-any
  readonly useFactory: (...injected: any[]) => AtollModuleOptions | Promise<AtollModuleOptions>;
}

/**
 * Provides the client for all modules. It also gives each request its session, turns errors of Atoll into responses, and runs
 * the handlers of changes.
 */
@Module({})
export class AtollModule implements OnApplicationShutdown {
  constructor(@Inject(ATOLL_CLIENT) private readonly atoll: AtollClient) {}

  static forRoot(options: AtollModuleOptions): DynamicModule {
    return AtollModule.forRootAsync({ useFactory: () => options });
  }

  static forRootAsync({ imports = [], inject = [], useFactory }: AtollModuleAsyncOptions): DynamicModule {
    const client: FactoryProvider<AtollClient> = {
      provide: ATOLL_CLIENT,
      inject: [ATOLL_OPTIONS],
      useFactory: createClient,
    };
    return {
      module: AtollModule,
      global: true,
      imports: [DiscoveryModule, ...imports],
      providers: [
        { provide: ATOLL_OPTIONS, inject, useFactory },
        client,
        ChangeHandlers,
        AtollHealthIndicator,
        LiveRoutes,
        { provide: APP_INTERCEPTOR, useClass: SessionInterceptor },
        { provide: APP_FILTER, useClass: AtollExceptionFilter },
      ],
      exports: [ATOLL_CLIENT, AtollHealthIndicator, LiveRoutes],
    };
  }

  onApplicationShutdown(): void {
    this.atoll.close();
  }
}

function createClient(given: AtollModuleOptions): AtollClient {
  const { user: _user, ...options } = checkedOptions(given);
  if (typeof given.user !== 'function')
    throw invalidRequest('AtollModule needs the option user, such as (request) => request.user.id');
  return connectAtoll(options);
}
