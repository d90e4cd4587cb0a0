import { Controller, Inject } from '@nestjs/common';
import { REGION_API } from '../injection-tokens.js';
import type { Call } from '../operations/call.js';
import type { RegionApi } from '../operations/region-api.js';
import { Operation, Valid } from './operation.decorator.js';

/** The routes are in `libs/api/operations/conflicts.ts`. */
@Controller()
export class ConflictsController {
  constructor(@Inject(REGION_API) private readonly api: RegionApi) {}

  @Operation('ListConflicts')
  listConflicts(@Valid() call: Call<'ListConflicts'>) {
    return this.api.handlers.ListConflicts(call);
  }

  @Operation('SummarizeConflicts')
  summarizeConflicts(@Valid() call: Call<'SummarizeConflicts'>) {
    return this.api.handlers.SummarizeConflicts(call);
  }
}
