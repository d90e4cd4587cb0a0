import { Controller, Inject } from '@nestjs/common';
import { REGION_API } from '../injection-tokens.js';
import type { Call } from '../operations/call.js';
import type { RegionApi } from '../operations/region-api.js';
import { Operation, Valid } from './operation.decorator.js';

/** The routes are in `libs/api/operations/status.ts`. */
@Controller()
export class StatusController {
  constructor(@Inject(REGION_API) private readonly api: RegionApi) {}

  @Operation('GetTopology')
  getTopology(@Valid() call: Call<'GetTopology'>) {
    return this.api.handlers.GetTopology(call);
  }

  @Operation('GetLinks')
  getLinks(@Valid() call: Call<'GetLinks'>) {
    return this.api.handlers.GetLinks(call);
  }

  @Operation('GetShards')
  getShards(@Valid() call: Call<'GetShards'>) {
    return this.api.handlers.GetShards(call);
  }

  @Operation('GetQuarantine')
  getQuarantine(@Valid() call: Call<'GetQuarantine'>) {
    return this.api.handlers.GetQuarantine(call);
  }

  @Operation('GetDiscarded')
  getDiscarded(@Valid() call: Call<'GetDiscarded'>) {
    return this.api.handlers.GetDiscarded(call);
  }

  @Operation('Verify')
  verify(@Valid() call: Call<'Verify'>) {
    return this.api.handlers.Verify(call);
  }

  @Operation('GetVerification')
  getVerification(@Valid() call: Call<'GetVerification'>) {
    return this.api.handlers.GetVerification(call);
  }

  @Operation('GetErasures')
  getErasures(@Valid() call: Call<'GetErasures'>) {
    return this.api.handlers.GetErasures(call);
  }

  @Operation('GetSlo')
  getSlo(@Valid() call: Call<'GetSlo'>) {
    return this.api.handlers.GetSlo(call);
  }
}
