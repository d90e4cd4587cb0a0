import { Controller, Get, Inject, Post } from '@nestjs/common';
import type { z } from 'zod';
import * as responses from '@atoll/api/responses.js';
import type { RequestContext } from '../operations/request-context.js';
import { conflictId, conflictsQuery, resolveRequest } from '@atoll/api/requests.js';
import type { RegionApi } from '../operations/region-api.js';
import { REGION_API } from '../injection-tokens.js';
import { writeHeaders } from './openapi/request-headers.js';
import { Operation, writeErrors, Tag } from './openapi/operation.decorator.js';
import { ValidBody, ValidHeaders, ValidPath, ValidQuery } from './pipeline/inputs.js';

@Tag('conflicts')
@Controller('v1/conflicts')
export class ConflictsController {
  constructor(@Inject(REGION_API) private readonly api: RegionApi) {}

  @Get()
  @Operation({
    name: 'ListConflicts',
    summary: 'List conflicts of a type, a field, an entity, or all; newest first',
    role: 'read',
    response: responses.conflicts,
    acceptsQuery: true,
    errors: ['unknown_type', 'unknown_field', 'page_of_other_region'],
  })
  list(@ValidQuery(conflictsQuery) page: z.output<typeof conflictsQuery>) {
    return this.api.conflicts(page);
  }

  @Get('summary')
  @Operation({
    name: 'SummarizeConflicts',
    summary: 'Count the open conflicts of each field, and say who decides them',
    role: 'read',
    response: responses.conflictSummary,
  })
  summarize() {
    return this.api.conflictSummary();
  }

  @Get(':conflictId')
  @Operation({
    name: 'GetConflict',
    summary: 'Read a conflict with both changes',
    role: 'read',
    response: responses.conflict,
    errors: ['conflict_not_found'],
  })
  get(@ValidPath('conflictId', conflictId) id: string) {
    return this.api.conflict(id);
  }

  @Post(':conflictId/resolve')
  @Operation({
    name: 'ResolveConflict',
    summary: 'Resolve a conflict by a change; it is then resolved in all regions',
    role: 'write',
    response: responses.write,
    headers: writeHeaders,
    errors: ['conflict_not_found', ...writeErrors],
  })
  resolve(
    @ValidHeaders() request: RequestContext,
    @ValidPath('conflictId', conflictId) id: string,
    @ValidBody(resolveRequest) body: z.output<typeof resolveRequest>,
  ) {
    return this.api.resolve(request, id, body);
  }
}
