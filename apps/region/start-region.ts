import { setTimeout as pause } from 'node:timers/promises';
import type { Log } from '@atoll/adapters/metrics/json-log.js';
import { LogUnavailable } from '@atoll/engine/ports/event-log.js';
import { AppModule } from './app.module.js';
import { formatEndpoint } from './config/read-settings.js';
import type { Settings } from './config/settings.js';
import { createApplication } from './create-application.js';
import { ProcessHealth } from './health/process-health.js';
import { Engine } from './injection-tokens.js';
import { listen } from './listen.js';
import { ReplicatorStrategy } from './replication/replicator.strategy.js';
import { SecretRotation } from './secret-rotation.js';

/** Enough for a database that responds. */
const leaveMillisMax = 1_000;

export interface RunningRegion {
  /** Base URL. */
  readonly http: string;
  /** `host:port` */
  readonly grpc: string;
  readonly health: ProcessHealth;
  readonly secrets: SecretRotation;
  /** Resolves with the reason when the process has to be stopped, and started again. */
  readonly restartReason: Promise<string>;
  /** Finishes work in progress, releases the shards and closes all connections. */
  stop(): Promise<void>;
}

/**
 * Starts `AppModule`, which describes the steps.
 *
 * The process listens when the promise resolves. It may become ready later (`health.isReady`), because
 * another process can own the shards until its lease expires.
 *
 * @throws SettingsError, DatabaseRejected, PartitionMismatch, LogUnavailable
 */
export async function startRegion(
  settings: Settings,
  log: Log,
  version: string,
  attemptsLeft = 3,
): Promise<RunningRegion> {
  const restartReason = Promise.withResolvers<string>();
  const restart = (reason = 'the region uses another database'): void => restartReason.resolve(reason);
  const root = AppModule.forRoot(settings, { log, version, restart });
  const usesTls = settings.certificates !== undefined;
  const app = await createApplication(root, { region: settings.region, usesTls, log });
  try {
    await listen(app, settings, app.get(ReplicatorStrategy));
  } catch (error) {
    // The database has just responded. Processes that start together can be too busy to open a further
    // connection in time.
    if (!(error instanceof LogUnavailable) || attemptsLeft === 1) throw error;
    log('warn', 'the database is not responding yet', { error });
    return startRegion(settings, log, version, attemptsLeft - 1);
  }
  return {
    http: await app.getUrl(),
    grpc: formatEndpoint(settings.grpc),
    health: app.get(ProcessHealth),
    secrets: app.get(SecretRotation),
    restartReason: restartReason.promise,
    async stop() {
      // First, because other processes cannot forward commands to this process when its port is closed.
      await Promise.race([
        app.get(Engine).process.executor.leave(),
        pause(leaveMillisMax, undefined, { ref: false }),
      ]);
      await app.close();
    },
  };
}
