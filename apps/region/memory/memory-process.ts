import { randomBytes } from 'node:crypto';
import type { MemoryClusters } from '@atoll/adapters/memory/memory-clusters.js';
import type { MemoryDatabase } from '@atoll/adapters/memory/memory-database.js';
import { MemoryEventLog } from '@atoll/adapters/memory/memory-event-log.js';
import { lateHandlers, type MemoryNetwork } from '@atoll/adapters/memory/memory-peers.js';
import { MemoryRegionDatabase } from '@atoll/adapters/memory/memory-region-database.js';
import { MemoryTransport } from '@atoll/adapters/memory/memory-transport.js';
import { createPrometheusTelemetry } from '@atoll/adapters/metrics/prometheus.js';
import { nodeHashing } from '@atoll/adapters/system/hashing.js';
import { newActor } from '@atoll/adapters/system/new-actor.js';
import { createRecordAuth, createTokenAuth } from '@atoll/adapters/system/record-auth.js';
import { systemClock } from '@atoll/adapters/system/system-clock.js';
import { systemRandom } from '@atoll/adapters/system/system-random.js';
import type { EntityTypes } from '@atoll/core/entity/entity-type.js';
import { sleep, type Clock } from '@atoll/engine/ports/clock.js';
import type { PeerHandlers } from '@atoll/engine/ports/peer-handlers.js';
import type { GuardedPorts } from '@atoll/engine/ports/region-ports.js';
import { buildRegion, type Region } from '@atoll/engine/region/build-region.js';
import type { Settings } from '../config/settings.js';
import type { ProcessHost } from '../config/settings.module.js';
import { createApplication } from '../create-application.js';
import { engineConfigOf } from '../engine/engine-config.js';
import { GrpcServer } from '../grpc/grpc-server.js';
import { ProcessHealth } from '../health/process-health.js';
import { listen } from '../listen.js';
import { ReplicatorStrategy } from '../replication/replicator.strategy.js';
import { MemoryModule } from './memory.module.js';
import type { WriteWatcher } from './write-watcher.js';

export interface MemoryProcessOptions {
  readonly settings: Settings;
  readonly types: EntityTypes;
  readonly host: ProcessHost;
  /** These three outlive the process, as Postgres, Kafka and the network do. */
  readonly database: MemoryDatabase;
  readonly clusters: MemoryClusters;
  readonly network: MemoryNetwork;
  readonly writes: WriteWatcher;
}

/** Stands for the process of one region: the engine and the API of production, on adapters in memory. */
export interface MemoryProcess {
  readonly expiry: Region['process']['expiry'];
  isReady(): Promise<boolean>;
  /** Like SIGKILL: connections break, no timer fires, and no message arrives any more. */
  kill(): Promise<void>;
}

/**
 * Resolves when the region listens. After an error nothing of it runs.
 *
 * @throws SettingsError
 */
export async function startMemoryProcess(options: MemoryProcessOptions): Promise<MemoryProcess> {
  const { settings, types, host, database, clusters, network, writes } = options;
  const { region, deployment, peerKeys, advertise } = settings;
  const config = engineConfigOf(settings, types, {
    processId: `${region}-${process.pid}-${randomBytes(4).toString('hex')}`,
    version: host.version,
  });
  const clock = new StoppableClock();
  const telemetry = createPrometheusTelemetry(host.log, { hasProcessMetrics: false });
  const transport = new MemoryTransport(clusters, region);
  database.declareTypes(types);
  const log = new MemoryEventLog(database, () => sleep(clock, 0));
  log.bootstrapSource.isAlive = () => !clock.isStopped;
  let handlers: PeerHandlers;
  const peers = network.join({
    region,
    address: advertise,
    handlers: lateHandlers(() => handlers),
  });
  const killEngine = (): void => {
    clock.stop();
    transport.crash();
    peers.crash();
    database.expireLeases();
  };
  try {
    const ports: GuardedPorts = {
      log,
      database: new MemoryRegionDatabase(database, () => newActor(region)),
      transport,
      peers,
      localProcesses: peers,
      auth: createRecordAuth(settings),
      tokenAuth: createTokenAuth({ deployment, region, keys: peerKeys }),
      hashing: nodeHashing,
      random: systemRandom,
      clock,
      telemetry,
      restart: host.restart,
    };
    const engine = buildRegion(ports, config);
    ({ handlers } = engine.process);
    const watched = watchWrites(engine, writes);
    const root = MemoryModule.forRoot({ settings, host, telemetry, config, engine: watched });
    const app = await createApplication(root, { region, usesTls: false, log: host.log });
    const replicator = { start: engine.start, stop: async () => undefined, isHealthy: () => true };
    await listen(app, settings, new ReplicatorStrategy(replicator));
    return {
      expiry: engine.process.expiry,
      isReady: () => app.get(ProcessHealth).isReady(),
      async kill() {
        killEngine();
        app.get(GrpcServer).abort();
        app.getHttpServer().close().closeAllConnections();
        await app.close();
      },
    };
  } catch (error) {
    killEngine();
    throw error;
  }
}

/** The engine for the API. The engine's own commands, such as transfers of units, do not pass the watcher. */
function watchWrites(engine: Region, writes: WriteWatcher): Region {
  const { commands } = engine.process;
  const handle: typeof commands.handle = (command, ...rest) =>
    writes.handle(command, () => commands.handle(command, ...rest));
  const replaced = Object.assign(Object.create(commands) as typeof commands, { handle });
  return { ...engine, process: { ...engine.process, commands: replaced } };
}

/** The clock of the machine, until `stop` cancels all its timers. */
class StoppableClock implements Clock {
  readonly wallMillis = systemClock.wallMillis;
  readonly monotonicMillis = systemClock.monotonicMillis;
  isStopped = false;
  private readonly timers = new Set<() => void>();

  after(millis: number, action: () => void): () => void {
    if (this.isStopped) return () => undefined;
    const cancelTimer = systemClock.after(millis, () => {
      this.timers.delete(cancelTimer);
      action();
    });
    this.timers.add(cancelTimer);
    return () => {
      this.timers.delete(cancelTimer);
      cancelTimer();
    };
  }

  stop(): void {
    this.isStopped = true;
    for (const cancelTimer of this.timers) cancelTimer();
    this.timers.clear();
  }
}
