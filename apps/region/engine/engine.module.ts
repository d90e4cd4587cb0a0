import { Global, Module, type OnModuleInit } from '@nestjs/common';
import type { GuardedPorts } from '@atoll/engine/ports/region-ports.js';
import type { Telemetry } from '@atoll/engine/ports/telemetry.js';
import { buildRegion, type Region } from '@atoll/engine/region/build-region.js';
import { GrpcPeers } from '@atoll/adapters/grpc/grpc-peers.js';
import { CallAuthenticator } from '@atoll/adapters/grpc/peer-authentication.js';
import type { PeerServiceOptions } from '@atoll/adapters/grpc/peer-service.js';
import { KafkaTransport } from '@atoll/adapters/kafka/kafka-transport.js';
import type { PostgresEventLog } from '@atoll/adapters/postgres/postgres-event-log.js';
import { nodeHashing } from '@atoll/adapters/system/hashing.js';
import { systemClock } from '@atoll/adapters/system/system-clock.js';
import { systemRandom } from '@atoll/adapters/system/system-random.js';
import type { Settings } from '../config/settings.js';
import { ProcessHost } from '../config/settings.module.js';
import {
  DeclaredTypes,
  Engine,
  EngineConfig,
  EnginePorts,
  PeerService,
  PROCESS_ID,
  RegionEventLog,
  RegionTelemetry,
  StartSettings,
} from '../injection-tokens.js';
import { PostgresModule } from '../postgres/postgres.module.js';
import { StorageMeter } from '../postgres/storage-meter.js';
import { TypeViewUpdates } from '../postgres/type-view-updates.js';
import { KafkaModule } from '../replication/kafka.module.js';
import { PeerKeys } from '../replication/peer-keys.js';
import { PeersModule } from '../replication/peers.module.js';
import { engineConfigOf } from './engine-config.js';

/**
 * Builds `libs/engine`, which knows nothing of Nest, on the adapters. `ReplicationModule` starts and stops
 * it.
 *
 * It is global, so the modules of the API import no adapter. The tests of the API run them with an engine in
 * memory.
 */
@Global()
@Module({
  imports: [PostgresModule, KafkaModule, PeersModule],
  providers: [
    {
      provide: EnginePorts,
      inject: [RegionEventLog, KafkaTransport, GrpcPeers, PeerKeys, RegionTelemetry, ProcessHost],
      useFactory: portsOf,
    },
    {
      provide: EngineConfig,
      inject: [StartSettings, DeclaredTypes, PROCESS_ID, ProcessHost],
      useFactory: (
        settings: StartSettings,
        types: DeclaredTypes,
        processId: string,
        { version }: ProcessHost,
      ) => engineConfigOf(settings, types, { processId, version }),
    },
    { provide: Engine, inject: [EnginePorts, EngineConfig], useFactory: buildRegion },
    {
      provide: PeerService,
      inject: [StartSettings, Engine, CallAuthenticator, PeerKeys],
      useFactory: peerServiceOf,
    },
  ],
  exports: [Engine, EngineConfig, PeerService, PostgresModule, PeersModule],
})
export class EngineModule implements OnModuleInit {
  constructor(
    private readonly engine: Engine,
    private readonly views: TypeViewUpdates,
    private readonly storage: StorageMeter,
  ) {}

  onModuleInit(): void {
    this.views.follow(this.engine.process);
    this.storage.start(this.engine.process.jobFailures);
  }
}

function portsOf(
  log: PostgresEventLog,
  transport: KafkaTransport,
  peers: GrpcPeers,
  keys: PeerKeys,
  telemetry: Telemetry,
  { restart }: ProcessHost,
): GuardedPorts {
  return {
    log,
    database: log.database,
    transport,
    peers,
    localProcesses: peers,
    auth: keys.recordAuth,
    tokenAuth: keys.tokenAuth,
    hashing: nodeHashing,
    random: systemRandom,
    clock: systemClock,
    telemetry,
    restart,
  };
}

function peerServiceOf(
  { region }: Settings,
  { process }: Region,
  calls: CallAuthenticator,
  { fingerprints }: PeerKeys,
): PeerServiceOptions {
  return {
    region,
    calls,
    fingerprints,
    handlers: process.handlers,
    protocol: () => process.protocol.range,
  };
}
