import { hash } from 'node:crypto';
import type { discoveryOperations } from '@atoll/api/operations/discovery.js';
import { assert } from '@atoll/core/encoding/assert.js';
import { describeType } from '@atoll/core/entity/describe-type.js';
import type { ProcessRoute } from '@atoll/engine/executor/shard-owners.js';
import { hasPermission } from '../../access/permissions.js';
import type { ApiContext } from '../api-context.js';
import type { Handlers } from '../call.js';
import { shownTypes } from './entities.js';

export function discoveryHandlers(context: ApiContext): Handlers<keyof typeof discoveryOperations> {
  const { service, types, region } = context;

  return {
    async GetCaller({ request: { caller } }) {
      assert(caller !== undefined, 'only authenticated requests get here');
      return { body: { name: caller.name, role: caller.role, region } };
    },

    async DescribeTypes({ request: { caller } }) {
      const readable = shownTypes(context).filter(({ name }) => hasPermission(caller, 'read', name));
      return { body: { region, types: readable.map(describeType) } };
    },

    /** What a client needs to call the owner of a shard (ADR 0001). */
    async GetRoutes() {
      const processes = service.owners.routes;
      const partitionKeys: Record<string, string> = {};
      for (const { name, partitionBy } of types.values())
        if (partitionBy) partitionKeys[name] = partitionBy.idBefore;
      const { shards } = service.identity;
      return { body: { region, version: versionOf(processes), shards, partitionKeys, processes } };
    },
  };
}

/** For the header `Atoll-Routes`; `undefined` if clients can call no process directly. */
export function routesVersion({ service }: ApiContext): string | undefined {
  const routes = service.owners.routes;
  return routes.length === 0 ? undefined : versionOf(routes);
}

/** Each response asks for the version. */
const versions = new WeakMap<readonly ProcessRoute[], string>();

/** The same in all processes that know the same routes. */
function versionOf(routes: readonly ProcessRoute[]): string {
  const known = versions.get(routes);
  if (known !== undefined) return known;
  const version = hash('sha256', JSON.stringify(routes), 'base64url').slice(0, 12);
  versions.set(routes, version);
  return version;
}
