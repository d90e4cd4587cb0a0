import { Controller, Get, Inject, Post } from '@nestjs/common';
import type { z } from 'zod';
import * as responses from '@atoll/api/admin-responses.js';
import type { RequestContext } from '../operations/request-context.js';
import {
  drainEscrowRequest,
  eraseRequest,
  erasuresQuery,
  handoverRequest,
  joinRegionRequest,
  removeRegionRequest,
  votersRequest,
  moveTypeRequest,
  quarantineQuery,
  repairRequest,
  revokeEscrowRequest,
  shardNumber,
  typeName,
  verifyRequest,
} from '@atoll/api/requests.js';
import type { RegionApi } from '../operations/region-api.js';
import { REGION_API } from '../injection-tokens.js';
import { Operation, Tag } from './openapi/operation.decorator.js';
import { ValidBody, ValidHeaders, ValidPath, ValidQuery } from './pipeline/inputs.js';

@Tag('admin')
@Controller('v1/admin')
export class AdminController {
  constructor(@Inject(REGION_API) private readonly api: RegionApi) {}

  @Get('topology')
  @Operation({
    name: 'GetTopology',
    summary: 'State of the region and of the process that responds',
    role: 'observe',
    response: responses.topology,
  })
  topology() {
    return this.api.topology();
  }

  @Get('links')
  @Operation({
    name: 'GetLinks',
    summary: 'Backlog and last heartbeat of every other region',
    role: 'observe',
    response: responses.links,
  })
  links() {
    return this.api.links();
  }

  @Get('shards')
  @Operation({
    name: 'GetShards',
    summary: 'Owner, leader and cursors of each shard',
    role: 'observe',
    response: responses.shards,
  })
  shards() {
    return this.api.shards();
  }

  @Get('quarantine')
  @Operation({
    name: 'GetQuarantine',
    summary: 'Events that are stored but cannot be applied until an operator acts',
    role: 'observe',
    response: responses.quarantine,
    acceptsQuery: true,
  })
  quarantine(@ValidQuery(quarantineQuery) { limit }: z.output<typeof quarantineQuery>) {
    return this.api.quarantine(limit);
  }

  @Get('discarded')
  @Operation({
    name: 'GetDiscarded',
    summary: 'Strong events that a new leader excluded',
    role: 'observe',
    response: responses.discarded,
    acceptsQuery: true,
  })
  discarded(@ValidQuery(quarantineQuery) { limit }: z.output<typeof quarantineQuery>) {
    return this.api.discarded(limit);
  }

  @Get('voters')
  @Operation({
    name: 'GetVoters',
    summary: 'Voters of strong shards, and the leader of each shard',
    role: 'observe',
    response: responses.voters,
  })
  voters() {
    return this.api.voters();
  }

  @Post('voters')
  @Operation({
    name: 'ChangeVoters',
    summary: 'Add or remove a voter of strong shards; a dry run unless `dryRun` is false',
    role: 'admin',
    response: responses.votersChange,
    headers: ['Atoll-Max-Wait'],
    errors: ['precondition_failed', 'not_leader', 'no_majority', 'owner_moved', 'clock_out_of_bounds'],
  })
  changeVoters(
    @ValidHeaders() request: RequestContext,
    @ValidBody(votersRequest) body: z.output<typeof votersRequest>,
  ) {
    return this.api.changeVoters(request, body);
  }

  @Post('shards/:shard/handover')
  @Operation({
    name: 'HandOver',
    summary: 'Make another region the leader of a shard; a dry run unless `dryRun` is false',
    role: 'admin',
    response: responses.handover,
    errors: ['not_leader', 'no_majority', 'owner_moved'],
  })
  handover(
    @ValidHeaders() request: RequestContext,
    @ValidPath('shard', shardNumber) shard: z.output<typeof shardNumber>,
    @ValidBody(handoverRequest) body: z.output<typeof handoverRequest>,
  ) {
    return this.api.handover(request, shard, body);
  }

  @Post('region/join')
  @Operation({
    name: 'JoinRegion',
    summary:
      'Let this region continue with a database that is missing commits, or is new; a dry run unless `dryRun` is false',
    role: 'admin',
    response: responses.regionJoin,
    headers: ['Atoll-Max-Wait'],
    errors: ['precondition_failed', 'database_replaced'],
  })
  joinRegion(
    @ValidHeaders() request: RequestContext,
    @ValidBody(joinRegionRequest) body: z.output<typeof joinRegionRequest>,
  ) {
    return this.api.joinRegion(request, body);
  }

  @Get('types')
  @Operation({
    name: 'GetTypes',
    summary: 'Replication mode of each type in each shard: eventual, strong, or moving',
    role: 'observe',
    response: responses.types,
  })
  types() {
    return this.api.types();
  }

  @Post('types/:type/move')
  @Operation({
    name: 'MoveType',
    summary: 'Move a type between strong and eventual, or cancel a move; a dry run unless `dryRun` is false',
    role: 'admin',
    response: responses.typeMove,
    headers: ['Atoll-Max-Wait'],
    errors: ['unknown_type', 'precondition_failed'],
  })
  moveType(
    @ValidHeaders() request: RequestContext,
    @ValidPath('type', typeName) type: z.output<typeof typeName>,
    @ValidBody(moveTypeRequest) body: z.output<typeof moveTypeRequest>,
  ) {
    return this.api.moveType(request, type, body);
  }

  @Post('region/remove')
  @Operation({
    name: 'RemoveRegion',
    summary:
      'Continue without another region, which will not return with the data that it had; a dry run unless `dryRun` is false',
    role: 'admin',
    response: responses.regionRemoval,
    headers: ['Atoll-Max-Wait'],
    errors: ['precondition_failed', 'owner_moved'],
  })
  removeRegion(
    @ValidHeaders() request: RequestContext,
    @ValidBody(removeRegionRequest) body: z.output<typeof removeRegionRequest>,
  ) {
    return this.api.removeRegion(request, body);
  }

  @Post('escrow/drain')
  @Operation({
    name: 'DrainEscrow',
    summary: 'Transfer the escrow of this region to another region; a dry run unless `dryRun` is false',
    role: 'admin',
    response: responses.escrowOperation,
  })
  drainEscrow(
    @ValidHeaders() request: RequestContext,
    @ValidBody(drainEscrowRequest) body: z.output<typeof drainEscrowRequest>,
  ) {
    return this.api.drainEscrow(request, body);
  }

  @Post('escrow/revoke')
  @Operation({
    name: 'RevokeEscrow',
    summary:
      'Take over the escrow of a region whose database is destroyed; a dry run unless `dryRun` is false',
    role: 'admin',
    response: responses.escrowOperation,
    errors: ['precondition_failed'],
  })
  revokeEscrow(
    @ValidHeaders() request: RequestContext,
    @ValidBody(revokeEscrowRequest) body: z.output<typeof revokeEscrowRequest>,
  ) {
    return this.api.revokeEscrow(request, body);
  }

  @Post('verify')
  @Operation({
    name: 'Verify',
    summary: 'One step of a comparison of all regions. Repeat it with `after` until `next` is null',
    role: 'observe',
    response: responses.verification,
    errors: ['unknown_type'],
  })
  verify(@ValidBody(verifyRequest) body: z.output<typeof verifyRequest>) {
    return this.api.verify(body);
  }

  @Get('verification')
  @Operation({
    name: 'GetVerification',
    summary: 'The last verification of all types that this region has made',
    role: 'observe',
    response: responses.lastVerification,
  })
  lastVerification() {
    return this.api.lastVerification();
  }

  @Post('repair')
  @Operation({
    name: 'Repair',
    summary: 'Repair in this region what a verification has found; a dry run unless `dryRun` is false',
    role: 'admin',
    response: responses.repair,
    errors: ['unknown_type', 'precondition_failed'],
  })
  repair(
    @ValidHeaders() request: RequestContext,
    @ValidBody(repairRequest) body: z.output<typeof repairRequest>,
  ) {
    return this.api.repair(request, body);
  }

  @Post('erase')
  @Operation({
    name: 'EraseEntity',
    summary: 'Delete an entity with its conflicts, and end its history; a dry run unless `dryRun` is false',
    role: 'admin',
    response: responses.erasure,
    headers: ['Atoll-Max-Wait'],
    errors: [
      'unknown_type',
      'not_caught_up',
      'entity_quarantined',
      'not_leader',
      'no_majority',
      'owner_moved',
      'clock_out_of_bounds',
    ],
  })
  erase(
    @ValidHeaders() request: RequestContext,
    @ValidBody(eraseRequest) body: z.output<typeof eraseRequest>,
  ) {
    return this.api.erase(request, body);
  }

  @Get('erasures')
  @Operation({
    name: 'GetErasures',
    summary: 'The erasures of an entity, and whether this region has completed them',
    role: 'observe',
    response: responses.erasures,
    acceptsQuery: true,
    errors: ['unknown_type'],
  })
  erasures(@ValidQuery(erasuresQuery) entity: z.output<typeof erasuresQuery>) {
    return this.api.erasures(entity);
  }

  @Get('slo')
  @Operation({
    name: 'GetSlo',
    summary: 'Quantiles of lag, staleness, commits and acknowledgements',
    role: 'observe',
    response: responses.slo,
  })
  slo() {
    return this.api.slo();
  }
}
