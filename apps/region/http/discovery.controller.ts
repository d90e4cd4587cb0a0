import { Controller, Inject } from '@nestjs/common';
import { REGION_API } from '../injection-tokens.js';
import type { Call } from '../operations/call.js';
import type { RegionApi } from '../operations/region-api.js';
import { Operation, Valid } from './operation.decorator.js';

/** The routes are in `libs/api/operations/discovery.ts`. */
@Controller()
export class DiscoveryController {
  constructor(@Inject(REGION_API) private readonly api: RegionApi) {}

  @Operation('GetCaller')
  getCaller(@Valid() call: Call<'GetCaller'>) {
    return this.api.handlers.GetCaller(call);
  }

  @Operation('DescribeTypes')
  describeTypes(@Valid() call: Call<'DescribeTypes'>) {
    return this.api.handlers.DescribeTypes(call);
  }

  @Operation('GetRoutes')
  getRoutes(@Valid() call: Call<'GetRoutes'>) {
    return this.api.handlers.GetRoutes(call);
  }
}
