import { createHash } from 'node:crypto';
import type { KafkaDriverName } from '@atoll/adapters/kafka/settings.js';
import { createJsonLog } from '@atoll/adapters/metrics/json-log.js';
import { createPrometheusTelemetry } from '@atoll/adapters/metrics/prometheus.js';
import { createRegionKeys, keyEnvironment } from '@atoll/devstack/regions/region-keys.js';
import { limitsDefault, timingDefault } from '@atoll/engine/ports/limits.js';
import type { RegionPorts } from '@atoll/engine/ports/region-ports.js';
import { createRegionProcess, type RegionProcess } from '@atoll/engine/region/region-process.js';
import { readSettings } from '@atoll/region/config/read-settings.js';
import { closeApiServer, createApiServer } from '@atoll/region/create-api-server.js';
import { grpcServerOptions } from '@atoll/region/grpc/grpc-server.js';
import type { PeerServiceOptions } from '@atoll/adapters/grpc/peer-service.js';
import { openAdapters } from '@atoll/region/open-adapters.js';
import { AuthenticationFailures } from '@atoll/region/operations/authentication-failures.js';
import { BearerTokens } from '@atoll/region/operations/bearer-tokens.js';
import { createRegionApi } from '@atoll/region/operations/region-api.js';
import { benchTypes as types } from './entity-types.js';

/** Plain data, so that it can be sent to the process of the region. */
export interface RegionSettings {
  readonly region: string;
  readonly postgresUrl: string;
  /** Brokers of each region, as reachable from this one. */
  readonly kafka: Readonly<Record<string, readonly string[]>>;
  /** gRPC address of each other region, as reachable from this one. */
  readonly peers: Readonly<Record<string, string>>;
  readonly http: string;
  readonly grpc: string;
  readonly driver: KafkaDriverName;
}

export interface OpenRegion {
  readonly process: RegionProcess;
  close(): Promise<void>;
}

/**
 * Starts a region process like `apps/region` does, with the default limits, and gives access to the engine
 * behind the API.
 *
 * @param instrument changes the ports before the engine uses them
 */
export async function openRegion(
  { region, postgresUrl, kafka, peers, http, grpc, driver }: RegionSettings,
  instrument: (ports: RegionPorts) => RegionPorts,
): Promise<OpenRegion> {
  const members = Object.keys(kafka);
  const perRegion = (values: Readonly<Record<string, string | readonly string[]>>): string =>
    Object.entries(values)
      .map(([name, value]) => `${name}=${String(value)}`)
      .join(';');
  // Each region runs in its own process, so all of them derive the same keys.
  const keys = createRegionKeys(members, (name) => createHash('sha256').update(`keys of ${name}`).digest());
  const settings = await readSettings({
    ATOLL_REGION: region,
    ATOLL_POSTGRES_URL: postgresUrl,
    ATOLL_KAFKA: perRegion(kafka),
    ATOLL_KAFKA_DRIVER: driver,
    ATOLL_PEERS: perRegion(peers),
    ...keyEnvironment(region, keys),
    ATOLL_HTTP: http,
    ATOLL_GRPC: grpc,
    ATOLL_CONFIG: 'entity-types.js', // not loaded: the types are imported here
  });
  const log = createJsonLog({
    level: 'warn',
    common: { region },
    write: (line) => void process.stderr.write(line),
    now: () => new Date(),
  });
  const telemetry = createPrometheusTelemetry(log);
  const adapters = await openAdapters(settings, { types, telemetry, replaced: () => undefined });
  const engine = createRegionProcess(instrument(adapters.ports), {
    processId: adapters.processId,
    address: grpc,
    types,
    members,
    limits: limitsDefault,
    timing: timingDefault,
  });
  const { admission } = engine;
  const report = (error: unknown): void => log('error', 'unexpected error in a request', { error });
  const api = createRegionApi({
    service: engine,
    types,
    region,
    members,
    report,
    quantiles: telemetry.quantiles.bind(telemetry),
    recentLag: telemetry.recentLag,
    audit: () => undefined,
  });
  const tokens = new BearerTokens([]);
  const failures = new AuthenticationFailures(telemetry);
  const app = await createApiServer({
    api,
    tokens,
    failures,
    admission,
    telemetry,
    report,
    log,
    version: '0.0.0',
  });
  const peerOptions: PeerServiceOptions = {
    region,
    calls: adapters.calls,
    handlers: engine.handlers,
    onHeartbeat: adapters.peers.receiveHeartbeat,
    onAck: adapters.peers.receiveAck,
    onNotification: adapters.peers.receiveNotification,
  };
  app.connectMicroservice(
    grpcServerOptions({
      region,
      address: grpc,
      tokens,
      failures,
      admission,
      isReady: () => api.isReady(),
      peers: peerOptions,
    }),
  );
  await app.startAllMicroservices();
  await engine.start();
  await app.listen(settings.http.port, settings.http.host);
  return {
    process: engine,
    async close() {
      api.stopFeeds();
      await closeApiServer(app);
      await engine.stop();
      await adapters.close();
    },
  };
}
