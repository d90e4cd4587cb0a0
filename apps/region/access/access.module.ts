import { Module, type OnApplicationShutdown } from '@nestjs/common';
import type { PrometheusTelemetry } from '@atoll/adapters/metrics/prometheus.js';
import type { Settings } from '../config/settings.js';
import { RegionTelemetry, StartSettings } from '../injection-tokens.js';
import { AuthenticationFailures } from './authentication-failures.js';
import { BearerTokens } from './bearer-tokens.js';
import { PermissionChecks } from './permission-checks.js';

/** Identifies callers, and checks what they may do. HTTP and gRPC share it. */
@Module({
  providers: [
    PermissionChecks,
    {
      provide: BearerTokens,
      inject: [StartSettings, RegionTelemetry],
      useFactory: ({ tokens, issuers }: Settings, telemetry: PrometheusTelemetry) =>
        new BearerTokens(tokens, issuers, telemetry),
    },
    {
      provide: AuthenticationFailures,
      inject: [RegionTelemetry],
      useFactory: (telemetry: PrometheusTelemetry) => new AuthenticationFailures(telemetry),
    },
  ],
  exports: [PermissionChecks, BearerTokens, AuthenticationFailures],
})
export class AccessModule implements OnApplicationShutdown {
  constructor(private readonly tokens: BearerTokens) {}

  onApplicationShutdown(): void {
    this.tokens.close();
  }
}
