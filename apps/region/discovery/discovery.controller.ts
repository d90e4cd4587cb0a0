import { Controller } from '@nestjs/common';
import { assert } from '@atoll/core/encoding/assert.js';
import { describeType } from '@atoll/core/entity/describe-type.js';
import { ShardOwners } from '@atoll/engine/executor/shard-owners.js';
import { hasPermission } from '../access/permissions.js';
import { KnownTypes } from '../engine/known-types.js';
import { ProcessIdentity } from '../engine/process-identity.js';
import { Operation, Valid } from '../http/operation.decorator.js';
import type { Call, ResultOf } from '../operations/call.js';
import { routesVersion } from './routes-version.js';

/** The routes are in `libs/api/operations/discovery.ts`. */
@Controller()
export class DiscoveryController {
  constructor(
    private readonly owners: ShardOwners,
    private readonly types: KnownTypes,
    private readonly identity: ProcessIdentity,
  ) {}

  @Operation('GetCaller')
  async getCaller(@Valid() { request: { caller } }: Call<'GetCaller'>): Promise<ResultOf<'GetCaller'>> {
    const { deployment, region } = this.identity;
    assert(caller !== undefined, 'only authenticated requests get here');
    return { body: { name: caller.name, role: caller.role, region, deployment } };
  }

  @Operation('DescribeTypes')
  async describeTypes(
    @Valid() { request: { caller } }: Call<'DescribeTypes'>,
  ): Promise<ResultOf<'DescribeTypes'>> {
    const { region } = this.identity;
    const readable = this.types.declared().filter(({ name }) => hasPermission(caller, 'read', name));
    return { body: { region, types: readable.map(describeType) } };
  }

  /** The routes let a client call the owner of a shard (ADR 0001). */
  @Operation('GetRoutes')
  async getRoutes(): Promise<ResultOf<'GetRoutes'>> {
    const { region } = this.identity;
    const processes = this.owners.routes;
    const partitionKeys: Record<string, string> = {};
    for (const { name, partitionBy } of this.types.all.values())
      if (partitionBy) partitionKeys[name] = partitionBy.idBefore;
    return {
      body: {
        region,
        version: routesVersion(processes),
        shards: this.identity.shards,
        partitionKeys,
        processes,
      },
    };
  }
}
