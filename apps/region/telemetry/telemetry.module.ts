import { Global, Module } from '@nestjs/common';
import { InvariantViolation } from '@atoll/core/encoding/assert.js';
import { auditLog } from '@atoll/engine/runtime/audited.js';
import { createPrometheusTelemetry } from '@atoll/adapters/metrics/prometheus.js';
import type { ProcessHost } from '../config/settings.module.js';
import { AUDIT, HOST, REPORT_ERROR, TELEMETRY } from '../injection-tokens.js';
import type { ReportError } from '../operations/to-atoll-error.js';

/** The log, the metrics, and the audit of operators' actions. */
@Global()
@Module({
  providers: [
    {
      provide: TELEMETRY,
      inject: [HOST],
      useFactory: ({ log }: ProcessHost) => createPrometheusTelemetry(log),
    },
    { provide: AUDIT, inject: [TELEMETRY], useFactory: auditLog },
    { provide: REPORT_ERROR, inject: [HOST], useFactory: errorReporter },
  ],
  exports: [TELEMETRY, AUDIT, REPORT_ERROR],
})
export class TelemetryModule {}

/** Logs an unexpected error. A violated invariant also stops the process, after the response to the client. */
function errorReporter({ log }: ProcessHost): ReportError {
  return (error) => {
    log('error', 'unexpected error in a request', { error });
    if (!(error instanceof InvariantViolation)) return;
    setImmediate(() => {
      throw error;
    });
  };
}
