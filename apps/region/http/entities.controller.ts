import { Controller, Delete, Get, Inject, Patch, Post } from '@nestjs/common';
import type { z } from 'zod';
import * as responses from '@atoll/api/responses.js';
import type { RequestContext } from '../operations/request-context.js';
import {
  changedRequest,
  changeRequest,
  entityId,
  getManyRequest,
  historyQuery,
  listQuery,
  pointInTimeQuery,
  patchRequest,
  queryRequest,
  typeName,
} from '@atoll/api/requests.js';
import type { RegionApi } from '../operations/region-api.js';
import { REGION_API } from '../injection-tokens.js';
import { readHeaders, writeHeaders } from './openapi/request-headers.js';
import { Operation, readErrors, writeErrors, Tag } from './openapi/operation.decorator.js';
import { ValidBody, ValidHeaders, ValidPath, ValidQuery } from './pipeline/inputs.js';

const PathType = (): ParameterDecorator => ValidPath('type', typeName);
const PathId = (): ParameterDecorator => ValidPath('id', entityId);

@Tag('entities')
@Controller('v1/types')
export class TypesController {
  constructor(@Inject(REGION_API) private readonly api: RegionApi) {}

  @Get()
  @Operation({
    name: 'DescribeTypes',
    summary: 'The declared entity types, with the merge policy and the value schema of each field',
    role: 'read',
    response: responses.entityTypes,
  })
  describe() {
    return this.api.describeTypes();
  }
}

@Tag('access')
@Controller('v1/caller')
export class CallerController {
  constructor(@Inject(REGION_API) private readonly api: RegionApi) {}

  @Get()
  @Operation({
    name: 'GetCaller',
    summary: 'The name and the role of the access token of this request',
    role: 'read',
    response: responses.caller,
  })
  get(@ValidHeaders() request: RequestContext) {
    return this.api.caller(request);
  }
}

@Tag('entities')
@Controller('v1/routes')
export class RoutesController {
  constructor(@Inject(REGION_API) private readonly api: RegionApi) {}

  @Get()
  @Operation({
    name: 'GetRoutes',
    summary: 'The address and the shards of each process, for clients that call the owner of an entity',
    role: 'read',
    response: responses.routes,
  })
  get() {
    return this.api.routes();
  }
}

@Tag('entities')
@Controller('v1/entities/:type')
export class EntitiesController {
  constructor(@Inject(REGION_API) private readonly api: RegionApi) {}

  @Get()
  @Operation({
    name: 'ListEntities',
    summary: 'List the entities of a type in id order, from local data',
    role: 'read',
    response: responses.entities,
    headers: ['Atoll-Session', 'Atoll-Max-Wait'],
    acceptsQuery: true,
    errors: ['unknown_type', 'not_caught_up'],
  })
  list(
    @ValidHeaders() request: RequestContext,
    @PathType() type: string,
    @ValidQuery(listQuery) page: z.output<typeof listQuery>,
  ) {
    return this.api.list(request, type, page);
  }

  @Post('get')
  @Operation({
    name: 'GetEntities',
    summary: 'Read several entities of a type',
    role: 'read',
    response: responses.entities,
    headers: readHeaders,
    errors: readErrors,
  })
  getMany(
    @ValidHeaders() request: RequestContext,
    @PathType() type: string,
    @ValidBody(getManyRequest) body: z.output<typeof getManyRequest>,
  ) {
    return this.api.getMany(request, type, body);
  }

  @Post('changed')
  @Operation({
    name: 'ListChangedEntities',
    summary:
      'List the entities of a type that were changed or deleted in a period, with their earlier values',
    role: 'read',
    response: responses.changedEntities,
    headers: readHeaders,
    errors: readErrors,
  })
  listChanged(
    @ValidHeaders() request: RequestContext,
    @PathType() type: string,
    @ValidBody(changedRequest) query: z.output<typeof changedRequest>,
  ) {
    return this.api.listChanged(request, type, query);
  }

  @Post('query')
  @Operation({
    name: 'QueryEntities',
    summary: 'Find entities of a type by one of its indexes, from local data',
    role: 'read',
    response: responses.queryPage,
    headers: readHeaders,
    errors: [
      'unknown_type',
      'unknown_index',
      'invalid_value',
      'index_not_ready',
      'not_caught_up',
      'entity_quarantined',
      'too_stale',
      'read_redirected',
      'no_quorum',
    ],
  })
  query(
    @ValidHeaders() request: RequestContext,
    @PathType() type: string,
    @ValidBody(queryRequest) body: z.output<typeof queryRequest>,
  ) {
    return this.api.query(request, type, body);
  }

  @Get(':id')
  @Operation({
    name: 'GetEntity',
    summary: 'Read an entity; fails with `not_found` if it was never written or is deleted',
    role: 'read',
    response: responses.entity,
    headers: ['If-None-Match', ...readHeaders],
    errors: ['not_found', ...readErrors],
  })
  get(@ValidHeaders() request: RequestContext, @PathType() type: string, @PathId() id: string) {
    return this.api.get(request, { type, id });
  }

  @Post(':id/changes')
  @Operation({
    name: 'ChangeEntity',
    summary: 'Change an entity atomically',
    role: 'write',
    response: responses.write,
    headers: writeHeaders,
    errors: writeErrors,
  })
  change(
    @ValidHeaders() request: RequestContext,
    @PathType() type: string,
    @PathId() id: string,
    @ValidBody(changeRequest) body: z.output<typeof changeRequest>,
  ) {
    return this.api.change(request, { type, id }, body);
  }

  @Patch(':id')
  @Operation({
    name: 'PatchEntity',
    summary: 'Set register fields; other fields stay unchanged',
    role: 'write',
    response: responses.write,
    headers: writeHeaders,
    errors: writeErrors,
  })
  patch(
    @ValidHeaders() request: RequestContext,
    @PathType() type: string,
    @PathId() id: string,
    @ValidBody(patchRequest) body: z.output<typeof patchRequest>,
  ) {
    return this.api.patch(request, { type, id }, body);
  }

  @Delete(':id')
  @Operation({
    name: 'DeleteEntity',
    summary: 'Delete an entity, by the delete rule of its type',
    role: 'write',
    response: responses.write,
    headers: writeHeaders,
    errors: writeErrors,
  })
  remove(@ValidHeaders() request: RequestContext, @PathType() type: string, @PathId() id: string) {
    return this.api.remove(request, { type, id });
  }

  @Get(':id/point-in-time')
  @Operation({
    name: 'GetEntityAt',
    summary:
      'Read an entity as it was at a time, or before an event; fails with `not_found` if it did not exist then',
    role: 'read',
    response: responses.entity,
    headers: readHeaders,
    acceptsQuery: true,
    errors: [
      'not_found',
      'event_not_found',
      'history_compacted',
      'entity_damaged',
      'too_large',
      ...readErrors,
    ],
  })
  getAt(
    @ValidHeaders() request: RequestContext,
    @PathType() type: string,
    @PathId() id: string,
    @ValidQuery(pointInTimeQuery) query: z.output<typeof pointInTimeQuery>,
  ) {
    return this.api.getAt(request, { type, id }, query);
  }

  @Get(':id/history')
  @Operation({
    name: 'GetHistory',
    summary: 'Events of an entity, newest first, with their state in this region',
    role: 'read',
    response: responses.history,
    acceptsQuery: true,
    errors: ['unknown_type', 'page_of_other_region', 'entity_quarantined', 'entity_damaged'],
  })
  history(
    @ValidHeaders() request: RequestContext,
    @PathType() type: string,
    @PathId() id: string,
    @ValidQuery(historyQuery) page: z.output<typeof historyQuery>,
  ) {
    return this.api.history(request, { type, id }, page);
  }
}
