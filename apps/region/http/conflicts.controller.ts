import { Controller, Get, Inject } from '@nestjs/common';
import * as responses from '@atoll/api/responses.js';
import { conflictsQuery, type ConflictsQuery } from '@atoll/api/requests.js';
import type { RegionApi } from '../operations/region-api.js';
import { REGION_API } from '../injection-tokens.js';
import { Operation, Tag } from './openapi/operation.decorator.js';
import { ValidQuery } from './pipeline/inputs.js';

@Tag('conflicts')
@Controller('v1/conflicts')
export class ConflictsController {
  constructor(@Inject(REGION_API) private readonly api: RegionApi) {}

  @Get()
  @Operation({
    name: 'ListConflicts',
    summary: 'List the open or past conflicts of a type, a field, an entity, or all',
    role: 'read',
    response: responses.conflicts,
    acceptsQuery: true,
    errors: ['unknown_type', 'unknown_field', 'entity_damaged', 'entity_quarantined'],
  })
  list(@ValidQuery(conflictsQuery) page: ConflictsQuery) {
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
}
