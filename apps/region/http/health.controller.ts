import { Controller, Header, Inject } from '@nestjs/common';
import type { PrometheusTelemetry } from '@atoll/adapters/metrics/prometheus.js';
import type { RegionApi } from '../operations/region-api.js';
import { REGION_API, TELEMETRY } from '../injection-tokens.js';
import { Operation } from './operation.decorator.js';

/** The routes are in `libs/api/operations/health.ts`. */
@Controller()
export class HealthController {
  constructor(
    @Inject(REGION_API) private readonly api: RegionApi,
    @Inject(TELEMETRY) private readonly telemetry: PrometheusTelemetry,
  ) {}

  @Operation('IsLive')
  async isLive() {
    return { body: { status: 'live' as const, region: this.api.region, process: this.api.processId() } };
  }

  @Operation('IsReady')
  async isReady() {
    const problem = await this.api.whyNotReady();
    if (problem) throw problem;
    return { body: { status: 'ready' as const, region: this.api.region } };
  }

  @Operation('GetMetrics')
  @Header('content-type', 'text/plain; version=0.0.4; charset=utf-8')
  async getMetrics() {
    await this.api.refreshGauges(this.telemetry);
    return { body: await this.telemetry.render() };
  }
}
