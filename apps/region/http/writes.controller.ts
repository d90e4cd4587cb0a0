import { Controller, Get, Inject, Post } from '@nestjs/common';
import type { z } from 'zod';
import { batchRequest, transactionRequest, writeId } from '@atoll/api/requests.js';
import * as responses from '@atoll/api/responses.js';
import type { RegionApi } from '../operations/region-api.js';
import type { RequestContext } from '../operations/request-context.js';
import { REGION_API } from '../injection-tokens.js';
import { Operation, writeErrors, Tag } from './openapi/operation.decorator.js';
import { ValidBody, ValidHeaders, ValidPath } from './pipeline/inputs.js';

@Tag('entities')
@Controller('v1/batch')
export class BatchController {
  constructor(@Inject(REGION_API) private readonly api: RegionApi) {}

  @Post()
  @Operation({
    name: 'Batch',
    summary: 'Change many entities in one request; not atomic, one outcome per change',
    role: 'write',
    response: responses.batch,
    headers: ['Atoll-Session', 'Atoll-Consistency', 'Atoll-Acks', 'Atoll-Max-Wait'],
  })
  batch(
    @ValidHeaders() request: RequestContext,
    @ValidBody(batchRequest) body: z.output<typeof batchRequest>,
  ) {
    return this.api.batch(request, body.changes);
  }
}

@Tag('entities')
@Controller('v1/transactions')
export class TransactionsController {
  constructor(@Inject(REGION_API) private readonly api: RegionApi) {}

  @Post()
  @Operation({
    name: 'Transact',
    summary: 'Change several strong entities that share a partition key atomically',
    role: 'write',
    response: responses.transaction,
    headers: ['Idempotency-Key', 'Atoll-Session', 'Atoll-Consistency', 'Atoll-Acks', 'Atoll-Max-Wait'],
    errors: [...writeErrors, 'cross_partition', 'duplicate_entity'],
  })
  transact(
    @ValidHeaders() request: RequestContext,
    @ValidBody(transactionRequest) body: z.output<typeof transactionRequest>,
  ) {
    return this.api.transact(request, body);
  }
}

@Tag('writes')
@Controller('v1/writes')
export class WritesController {
  constructor(@Inject(REGION_API) private readonly api: RegionApi) {}

  @Get(':mutationId')
  @Operation({
    name: 'GetWrite',
    summary:
      'State of a write in this region, by its mutation id; the roles observe and admin see the writes of all tokens',
    role: 'read',
    response: responses.writeStatus,
    errors: ['write_not_found', 'entity_quarantined', 'entity_damaged'],
  })
  get(@ValidHeaders() request: RequestContext, @ValidPath('mutationId', writeId) id: string) {
    return this.api.writeStatus(request, id);
  }
}
