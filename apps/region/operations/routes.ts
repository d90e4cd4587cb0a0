import { hash } from 'node:crypto';
import type { RoutesResponse } from '@atoll/api/responses.js';
import type { ProcessRoute } from '@atoll/engine/ports/service.js';
import type { ApiContext } from './api-context.js';
import type { Result } from './result.js';

/** What a client needs to call the owner of a shard (ADR 0042). */
export function routeOperations({ service, types, region }: ApiContext) {
  let last: { readonly routes: readonly ProcessRoute[]; readonly version: string } | undefined;

  /** The same in all processes that know the same routes. Each response asks for it. */
  function versionOf(routes: readonly ProcessRoute[]): string {
    if (last?.routes !== routes)
      last = { routes, version: hash('sha256', JSON.stringify(routes), 'base64url').slice(0, 12) };
    return last.version;
  }

  return {
    /** For the header `Atoll-Routes`; `undefined` if clients can call no process directly. */
    routesVersion(): string | undefined {
      const routes = service.routes();
      return routes.length === 0 ? undefined : versionOf(routes);
    },

    routes(): Result<RoutesResponse> {
      const processes = service.routes();
      const partitionKeys: Record<string, string> = {};
      for (const { name, partitionBy } of types.values())
        if (partitionBy) partitionKeys[name] = partitionBy.idBefore;
      const { shards } = service.identity;
      return { body: { region, version: versionOf(processes), shards, partitionKeys, processes } };
    },
  };
}
