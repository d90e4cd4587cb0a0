import { Module } from '@nestjs/common';
import { HealthController } from './health.controller.js';
import { ProcessHealth } from './process-health.js';

/** Probes and metrics. */
@Module({
  controllers: [HealthController],
  providers: [ProcessHealth],
  exports: [ProcessHealth],
})
export class HealthModule {}
