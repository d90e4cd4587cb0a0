import { Module, type OnApplicationShutdown, type OnModuleInit } from '@nestjs/common';
import type { EntityTypes } from '@atoll/core/entity/entity-type.js';
import type { Telemetry } from '@atoll/engine/ports/telemetry.js';
import { KafkaTransport } from '@atoll/adapters/kafka/kafka-transport.js';
import type { Settings } from '../config/settings.js';
import { LatestSettings } from '../config/settings.module.js';
import { DeclaredTypes, PROCESS_ID, RegionTelemetry, StartSettings } from '../injection-tokens.js';
import { kafkaSettingsOf } from './kafka-settings.js';

/** The Kafka clusters of all regions. The transport loads only the driver that the settings name. */
@Module({
  providers: [
    {
      provide: KafkaTransport,
      inject: [StartSettings, LatestSettings, PROCESS_ID, RegionTelemetry, DeclaredTypes],
      useFactory: createTransport,
    },
  ],
  exports: [KafkaTransport],
})
export class KafkaModule implements OnModuleInit, OnApplicationShutdown {
  constructor(private readonly transport: KafkaTransport) {}

  /** @throws PartitionMismatch */
  onModuleInit(): Promise<void> {
    return this.transport.open();
  }

  onApplicationShutdown(): Promise<void> {
    return this.transport.close();
  }
}

function createTransport(
  settings: Settings,
  latest: LatestSettings,
  processId: string,
  telemetry: Telemetry,
  types: EntityTypes,
): KafkaTransport {
  return new KafkaTransport({
    ...kafkaSettingsOf(settings, processId, types),
    // A cluster that is taken out of the settings gets events until the restart, so it keeps its TLS.
    security: (cluster) => ({
      ...settings.kafkaSecurity.get(cluster),
      ...latest.value.kafkaSecurity.get(cluster),
    }),
    telemetry,
    log: ({ level, message, ...details }) => telemetry.log(level, message, details),
  });
}
