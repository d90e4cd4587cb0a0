import { Global, Module } from '@nestjs/common';
import { auditLog } from '@atoll/engine/runtime/audited.js';
import { createPrometheusTelemetry } from '@atoll/adapters/metrics/prometheus.js';
import { ProcessHost } from '../config/settings.module.js';
import { RegionTelemetry } from '../injection-tokens.js';
import { AuditLog } from './audit-log.js';
import { ErrorReporter } from './error-reporter.js';

/** The log, the metrics, and the audit of operators' actions. */
@Global()
@Module({
  providers: [
    {
      provide: RegionTelemetry,
      inject: [ProcessHost],
      useFactory: ({ log }: ProcessHost) => createPrometheusTelemetry(log),
    },
    {
      provide: AuditLog,
      inject: [RegionTelemetry],
      useFactory: (telemetry: RegionTelemetry) => new AuditLog(auditLog(telemetry)),
    },
    ErrorReporter,
  ],
  exports: [RegionTelemetry, AuditLog, ErrorReporter],
})
export class TelemetryModule {}
