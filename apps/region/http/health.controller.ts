import { Controller, Get, Header, Inject } from '@nestjs/common';
import { z } from 'zod';
import type { PrometheusTelemetry } from '@atoll/adapters/metrics/prometheus.js';
import type { Result } from '../operations/result.js';
import type { RegionApi } from '../operations/region-api.js';
import { REGION_API, TELEMETRY } from '../injection-tokens.js';
import { Operation, Tag } from './openapi/operation.decorator.js';

const live = z
  .strictObject({ status: z.literal('live'), region: z.string(), process: z.string() })
  .meta({ id: 'Live' });
const ready = z.strictObject({ status: z.literal('ready'), region: z.string() }).meta({ id: 'Ready' });

@Tag('health')
@Controller()
export class HealthController {
  constructor(
    @Inject(REGION_API) private readonly api: RegionApi,
    @Inject(TELEMETRY) private readonly telemetry: PrometheusTelemetry,
  ) {}

  @Get('livez')
  @Operation({ name: 'IsLive', summary: 'The process responds', role: 'none', response: live })
  live(): Result<z.output<typeof live>> {
    return { body: { status: 'live', region: this.api.region, process: this.api.processId() } };
  }

  @Get('readyz')
  @Operation({
    name: 'IsReady',
    summary: 'The process serves clients, and is not about to stop',
    role: 'none',
    response: ready,
  })
  async ready(): Promise<Result<z.output<typeof ready>>> {
    const problem = await this.api.whyNotReady();
    if (problem) throw problem;
    return { body: { status: 'ready', region: this.api.region } };
  }

  @Get('metrics')
  @Header('content-type', 'text/plain; version=0.0.4; charset=utf-8')
  @Operation({
    name: 'GetMetrics',
    summary: "Metrics in Prometheus' text format",
    role: 'metrics',
    response: z.string(),
    mediaType: 'text/plain',
    acceptsQuery: true,
  })
  async metrics(): Promise<Result<string>> {
    await this.api.refreshGauges(this.telemetry);
    return { body: await this.telemetry.render() };
  }
}
