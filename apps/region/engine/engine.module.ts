import { Global, Inject, Module, type OnModuleInit } from '@nestjs/common';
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
import type { ProcessHost } from '../config/settings.module.js';
import {
  DECLARED_TYPES,
  ENGINE,
  ENGINE_CONFIG,
  ENGINE_PORTS,
  EVENT_LOG,
  HOST,
  KEY_FINGERPRINTS,
  PEER_SERVICE,
  PROCESS_ID,
  SETTINGS,
  STORAGE,
  TELEMETRY,
} from '../injection-tokens.js';
import { KafkaModule } from '../kafka/kafka.module.js';
import { PeerKeys } from '../peers/peer-keys.js';
import { PeersModule } from '../peers/peers.module.js';
import { PostgresModule } from '../postgres/postgres.module.js';
import { StorageMeter } from '../postgres/storage-meter.js';
import { TypeViewUpdates } from '../postgres/type-view-updates.js';
import { engineConfigOf } from './engine-config.js';
import { ReplicatorStrategy } from './replicator.strategy.js';

/**
 * Builds `libs/engine`, which knows nothing of Nest, on the adapters. `ReplicatorStrategy` starts and stops it.
 *
 * It is global, so the modules of the API import no adapter. The tests of the API run them with an engine in memory.
 */
@Global()
@Module({
  imports: [PostgresModule, KafkaModule, PeersModule],
  providers: [
    {
      provide: ENGINE_PORTS,
      inject: [EVENT_LOG, KafkaTransport, GrpcPeers, PeerKeys, TELEMETRY, HOST],
      useFactory: portsOf,
    },
    { provide: ENGINE_CONFIG, inject: [SETTINGS, DECLARED_TYPES, PROCESS_ID], useFactory: engineConfigOf },
    { provide: ENGINE, inject: [ENGINE_PORTS, ENGINE_CONFIG], useFactory: buildRegion },
    {
      provide: ReplicatorStrategy,
      inject: [ENGINE, KafkaTransport],
      useFactory: ({ start, stop }: Region, transport: KafkaTransport) =>
        new ReplicatorStrategy({ start, stop, isHealthy: () => transport.isConnected() }),
    },
    {
      provide: PEER_SERVICE,
      inject: [SETTINGS, ENGINE, GrpcPeers, CallAuthenticator, PeerKeys],
      useFactory: peerServiceOf,
    },
    { provide: KEY_FINGERPRINTS, inject: [PeerKeys], useFactory: (keys: PeerKeys) => keys.fingerprints },
    { provide: STORAGE, inject: [StorageMeter], useFactory: (meter: StorageMeter) => () => meter.read() },
  ],
  exports: [ENGINE, ENGINE_CONFIG, PEER_SERVICE, KEY_FINGERPRINTS, STORAGE],
})
export class EngineModule implements OnModuleInit {
  constructor(
    @Inject(ENGINE) private readonly engine: Region,
    private readonly views: TypeViewUpdates,
  ) {}

  onModuleInit(): void {
    this.views.follow(this.engine.process);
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
  peers: GrpcPeers,
  calls: CallAuthenticator,
  { fingerprints }: PeerKeys,
): PeerServiceOptions {
  return {
    region,
    calls,
    fingerprints,
    handlers: process.handlers,
    onHeartbeat: peers.receiveHeartbeat,
    onAck: peers.receiveAck,
    onNotification: peers.receiveNotification,
  };
}
