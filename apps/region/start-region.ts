import type { NestFastifyApplication } from '@nestjs/platform-fastify';
import { InvariantViolation } from '@atoll/core/encoding/assert.js';
import { firstMembership, type Memberships } from '@atoll/core/consensus/membership.js';
import { limitsDefault, timingDefault, type Limits } from '@atoll/engine/ports/limits.js';
import { auditLog } from '@atoll/engine/runtime/audited.js';
import { buildRegion, type Region } from '@atoll/engine/region/build-region.js';
import { addressOfPeer, AuthenticationFailures } from './operations/authentication-failures.js';
import type { PeerServiceOptions } from '@atoll/adapters/grpc/peer-service.js';
import { BearerTokens } from './operations/bearer-tokens.js';
import type { Log } from '@atoll/adapters/metrics/json-log.js';
import { createPrometheusTelemetry, type PrometheusTelemetry } from '@atoll/adapters/metrics/prometheus.js';
import { createRegionApi, type RegionApi } from './operations/region-api.js';
import { loadDeclaration } from './config/load-declaration.js';
import { formatEndpoint } from './config/read-settings.js';
import { SettingsError, type Settings } from './config/settings.js';
import { closeApiServer, createApiServer } from './create-api-server.js';
import { grpcServerOptions } from './grpc/grpc-server.js';
import { ReplicatorStrategy } from './replicator.strategy.js';
import { openAdapters, type Adapters } from './open-adapters.js';

export interface RunningRegion {
  /** Base URL. */
  readonly http: string;
  /** `host:port` */
  readonly grpc: string;
  readonly api: RegionApi;
  /**
   * Uses the tokens and keys of these settings from now on. All other settings need a restart.
   *
   * @throws LogUnavailable; SettingsError if the tokens were removed, for example by a file that is only half written
   */
  replaceSecrets(settings: Settings): Promise<void>;
  /** Resolves when the region uses another database. It has to be stopped, and started again. */
  readonly replaced: Promise<void>;
  /** Finishes work in progress, releases the shards and closes all connections. */
  stop(): Promise<void>;
}

const hourMillis = 3_600_000;

/**
 * Starts a region process: first the adapters, then the engine, then the HTTP and gRPC servers.
 *
 * The process listens when the promise resolves. It may become ready later (`api.isReady`), because another process can own the
 * shards until its lease expires.
 *
 * @throws SettingsError, DatabaseRefused, PartitionMismatch, and errors of listening
 */
export async function startRegion(settings: Settings, log: Log, version: string): Promise<RunningRegion> {
  const { entityTypes: types } = await loadDeclaration(settings.config);
  const telemetry = createPrometheusTelemetry(log);
  const replacement = Promise.withResolvers<void>();
  const adapters = await openAdapters(settings, { types, telemetry, replaced: replacement.resolve });
  try {
    const members = [settings.region, ...settings.peers.keys()];
    const ports = { ...adapters.ports, database: adapters.log.database, restart: replacement.resolve };
    const engine = buildRegion(ports, {
      processId: adapters.processId,
      address: settings.advertise,
      types,
      members,
      closedRegions: [...settings.publicKeys.keys()].filter((region) => !members.includes(region)),
      strongMembers: strongMembersOf(settings, members),
      preferredLeader: settings.preferredLeader,
      limits: limitsOf(settings),
      timing: { ...timingDefault, mutationRetentionMillis: settings.mutationRetentionHours * hourMillis },
    });
    const { process, notServing, join } = engine;
    process.onTypesLearned(() => void adapters.views.typesLearned(process.types));
    const report = errorReporter(log);
    const quantiles = telemetry.quantiles.bind(telemetry);
    const api = createRegionApi({
      service: process,
      notServing,
      join,
      types: process.types,
      region: settings.region,
      members,
      quantiles,
      recentLag: telemetry.recentLag,
      report,
      audit: auditLog(telemetry),
    });
    const failures = new AuthenticationFailures(telemetry);
    const tokens = new BearerTokens(settings.tokens);
    const app = await createApiServer({
      api,
      tokens,
      failures,
      admission: process.admission,
      telemetry,
      report,
      log,
      certificates: adapters.certificates,
      version,
    });
    const services = { settings, adapters, engine, api, tokens, failures, telemetry, log };
    connectMicroservices(app, services);
    return await listen(app, { settings, adapters, api, tokens, replaced: replacement.promise });
  } catch (error) {
    await adapters.close();
    throw error;
  }
}

function limitsOf({ kafkaRecords, requestsMax, requestMebibytesMax, commandQueueMax }: Settings): Limits {
  const requestBytesMax = requestMebibytesMax * 1024 * 1024;
  const limits: Limits = {
    ...limitsDefault,
    requestsMax,
    requestBytesMax,
    commandQueueMax,
  };
  return kafkaRecords === 'events' ? { ...limits, recordEventsMax: 1 } : limits;
}

/** The first members of strong shards. All regions need the same setting. */
function strongMembersOf({ strongMembers }: Settings, members: readonly string[]): Memberships {
  if (!strongMembers) return firstMembership(members);
  const regions = [...strongMembers.keys()];
  return firstMembership(
    regions,
    regions.filter((region) => strongMembers.get(region) === 'witness'),
  );
}

/** Logs an unexpected error. A violated invariant also stops the process, after the response to the client. */
function errorReporter(log: Log): (error: unknown) => void {
  return (error) => {
    log('error', 'unexpected error in a request', { error });
    if (!(error instanceof InvariantViolation)) return;
    setImmediate(() => {
      throw error;
    });
  };
}

interface MicroserviceOptions {
  readonly settings: Settings;
  readonly adapters: Adapters;
  readonly engine: Region;
  readonly api: RegionApi;
  readonly failures: AuthenticationFailures;
  readonly telemetry: PrometheusTelemetry;
  readonly tokens: BearerTokens;
  readonly log: PrometheusTelemetry['log'];
}

/** Adds the gRPC server, which clients, other regions and other processes share, and the replicator. */
function connectMicroservices(
  app: NestFastifyApplication,
  { settings, adapters, engine, api, tokens, failures, telemetry, log }: MicroserviceOptions,
): void {
  const { region } = settings;
  const { process } = engine;
  const peers: PeerServiceOptions = {
    region,
    calls: adapters.calls,
    certificates: adapters.certificates,
    handlers: process.handlers,
    onHeartbeat: adapters.peers.receiveHeartbeat,
    onAck: adapters.peers.receiveAck,
    onNotification: adapters.peers.receiveNotification,
    onUnauthenticated: (peer) =>
      failures.record('peer', addressOfPeer(peer), 'the caller did not prove to be a member region'),
    onRejected: (reason) => log('warn', 'rejected a call from a peer', { reason }),
    onFailed: (call, error) => {
      telemetry.count('unexpected_errors_total', { during: 'message' });
      log('error', 'an unexpected error: a call of another process ends', { call, error });
    },
  };
  app.connectMicroservice(
    grpcServerOptions({
      region,
      address: formatEndpoint(settings.grpc),
      tokens,
      failures,
      admission: process.admission,
      isReady: () => api.isReady(),
      peers,
    }),
  );
  const replicator = {
    start: engine.start,
    stop: engine.stop,
    isHealthy: () => adapters.ports.transport.isConnected(),
  };
  app.connectMicroservice({ strategy: new ReplicatorStrategy(replicator) });
}

interface ListenOptions {
  readonly tokens: BearerTokens;
  readonly settings: Settings;
  readonly adapters: Adapters;
  readonly api: RegionApi;
  readonly replaced: Promise<void>;
}

async function listen(
  app: NestFastifyApplication,
  { settings, adapters, api, tokens, replaced }: ListenOptions,
): Promise<RunningRegion> {
  const stop = async (): Promise<void> => {
    api.stopFeeds();
    await closeApiServer(app);
    await adapters.close();
  };
  const replaceSecrets = async (next: Settings): Promise<void> => {
    if (next.tokens.length === 0 && settings.tokens.length > 0)
      throw new SettingsError(
        'there are no tokens any more, so every request would have the role admin; if you want that, restart the process',
      );
    await adapters.replaceKeys(next);
    tokens.replace(next.tokens);
  };
  try {
    await app.startAllMicroservices();
    await app.listen(settings.http.port, settings.http.host);
    const [http, grpc] = [await app.getUrl(), formatEndpoint(settings.grpc)];
    return { http, grpc, api, replaceSecrets, replaced, stop };
  } catch (error) {
    await app.close();
    throw error;
  }
}
