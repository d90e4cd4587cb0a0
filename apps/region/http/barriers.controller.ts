import { Controller, Get, Inject, Post } from '@nestjs/common';
import { barrierToken } from '@atoll/api/requests.js';
import * as responses from '@atoll/api/responses.js';
import type { RegionApi } from '../operations/region-api.js';
import type { RequestContext } from '../operations/request-context.js';
import { REGION_API } from '../injection-tokens.js';
import { Operation, Tag } from './openapi/operation.decorator.js';
import { ValidHeaders, ValidPath } from './pipeline/inputs.js';

@Tag('barriers')
@Controller('v1/barriers')
export class BarriersController {
  constructor(@Inject(REGION_API) private readonly api: RegionApi) {}

  @Post()
  @Operation({
    name: 'CreateBarrier',
    summary: 'Create a token that covers everything stored in this region',
    role: 'read',
    response: responses.barrier,
  })
  create() {
    return this.api.createBarrier();
  }

  @Get(':token')
  @Operation({
    name: 'AwaitBarrier',
    summary:
      'Wait until this region has applied everything that a barrier covers, at most for Atoll-Max-Wait',
    role: 'read',
    response: responses.barrierState,
    headers: ['Atoll-Max-Wait'],
    errors: ['barrier_not_found'],
  })
  wait(@ValidHeaders() request: RequestContext, @ValidPath('token', barrierToken) token: string) {
    return this.api.awaitBarrier(request, token);
  }
}
