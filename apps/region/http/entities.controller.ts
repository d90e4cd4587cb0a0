import { Controller, Inject } from '@nestjs/common';
import { REGION_API } from '../injection-tokens.js';
import type { Call } from '../operations/call.js';
import type { RegionApi } from '../operations/region-api.js';
import { Operation, Valid } from './operation.decorator.js';

/** The routes are in `libs/api/operations/entities.ts`. */
@Controller()
export class EntitiesController {
  constructor(@Inject(REGION_API) private readonly api: RegionApi) {}

  @Operation('ListEntities')
  listEntities(@Valid() call: Call<'ListEntities'>) {
    return this.api.handlers.ListEntities(call);
  }

  @Operation('GetEntities')
  getEntities(@Valid() call: Call<'GetEntities'>) {
    return this.api.handlers.GetEntities(call);
  }

  @Operation('ListChangedEntities')
  listChangedEntities(@Valid() call: Call<'ListChangedEntities'>) {
    return this.api.handlers.ListChangedEntities(call);
  }

  @Operation('QueryEntities')
  queryEntities(@Valid() call: Call<'QueryEntities'>) {
    return this.api.handlers.QueryEntities(call);
  }

  @Operation('GetEntity')
  getEntity(@Valid() call: Call<'GetEntity'>) {
    return this.api.handlers.GetEntity(call);
  }

  @Operation('GetEntityAt')
  getEntityAt(@Valid() call: Call<'GetEntityAt'>) {
    return this.api.handlers.GetEntityAt(call);
  }

  @Operation('GetHistory')
  getHistory(@Valid() call: Call<'GetHistory'>) {
    return this.api.handlers.GetHistory(call);
  }
}
