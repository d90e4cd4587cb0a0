import { Controller, Inject } from '@nestjs/common';
import { REGION_API } from '../injection-tokens.js';
import type { Call } from '../operations/call.js';
import type { RegionApi } from '../operations/region-api.js';
import { Operation, Valid } from './operation.decorator.js';

/** The routes are in `libs/api/operations/writes.ts`. */
@Controller()
export class WritesController {
  constructor(@Inject(REGION_API) private readonly api: RegionApi) {}

  @Operation('ChangeEntity')
  changeEntity(@Valid() call: Call<'ChangeEntity'>) {
    return this.api.handlers.ChangeEntity(call);
  }

  @Operation('PatchEntity')
  patchEntity(@Valid() call: Call<'PatchEntity'>) {
    return this.api.handlers.PatchEntity(call);
  }

  @Operation('DeleteEntity')
  deleteEntity(@Valid() call: Call<'DeleteEntity'>) {
    return this.api.handlers.DeleteEntity(call);
  }

  @Operation('Batch')
  batch(@Valid() call: Call<'Batch'>) {
    return this.api.handlers.Batch(call);
  }

  @Operation('DryRun')
  dryRun(@Valid() call: Call<'DryRun'>) {
    return this.api.handlers.DryRun(call);
  }

  @Operation('Transact')
  transact(@Valid() call: Call<'Transact'>) {
    return this.api.handlers.Transact(call);
  }

  @Operation('GetWrite')
  getWrite(@Valid() call: Call<'GetWrite'>) {
    return this.api.handlers.GetWrite(call);
  }
}
