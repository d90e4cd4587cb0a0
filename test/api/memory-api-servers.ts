import type { NestFastifyApplication } from '@nestjs/platform-fastify';
import type { EntityTypes } from '@atoll/core/entity/entity-type.js';
import type { Atoll } from '@atoll/schema';
import { limitsDefault, timingDefault, type Limits } from '@atoll/engine/ports/limits.js';
import { createRegionProcess, type RegionProcess } from '@atoll/engine/region/region-process.js';
import type { AccessToken } from '@atoll/region/config/settings.js';
import { AuthenticationFailures } from '@atoll/region/operations/authentication-failures.js';
import { BearerTokens } from '@atoll/region/operations/bearer-tokens.js';
import { CallAuthenticator, type CallSecrets } from '@atoll/adapters/grpc/peer-authentication.js';
import type { TlsCertificates } from '@atoll/adapters/grpc/tls-certificates.js';
import { createPrometheusTelemetry, type PrometheusTelemetry } from '@atoll/adapters/metrics/prometheus.js';
import { systemClock } from '@atoll/adapters/system/system-clock.js';
import { systemRandom } from '@atoll/adapters/system/system-random.js';
import { FixedLinks } from '@atoll/simulation/links.js';
import { testAuth, testHashing, testTokenAuth } from '@atoll/simulation/memory-auth.js';
import { MemoryClusters } from '@atoll/simulation/memory-clusters.js';
import { MemoryDatabase } from '@atoll/simulation/memory-database.js';
import { MemoryEventLog } from '@atoll/simulation/memory-event-log.js';
import { MemoryNetwork } from '@atoll/simulation/memory-peers.js';
import { MemoryTransport } from '@atoll/simulation/memory-transport.js';
import type { AuditLine } from '@atoll/engine/runtime/audited.js';
import { createRegionApi, type RegionApi } from '@atoll/region/operations/region-api.js';
import { closeApiServer, createApiServer } from '@atoll/region/create-api-server.js';
import { grpcServerOptions } from '@atoll/region/grpc/grpc-server.js';
import { freePort } from './free-port.js';
import { apiDeclaration } from './declaration.js';

const regions = ['us', 'eu'];
const shards = 4;

/** Secrets of calls between the gRPC servers of these regions. The regions themselves use the network in memory. */
export const memoryCallSecrets: CallSecrets = {
  regions: new Map(regions.map((region) => [region, [Buffer.from(`secret of region ${region}`)]])),
  processes: [Buffer.from('secret of the processes of a region')],
};

/** Starting takes a second, but much longer on a busy machine. */
export const apiServerStartMillisMax = 60_000;

export interface MemoryApiServer {
  readonly app: NestFastifyApplication;
  readonly api: RegionApi;
  readonly process: RegionProcess;
  readonly tokens: BearerTokens;
  readonly failures: AuthenticationFailures;
  readonly telemetry: PrometheusTelemetry;
  /** Unexpected errors, which clients see as `internal`. */
  readonly reported: unknown[];
  /** Lines of the audit. */
  readonly audited: AuditLine[];
}

/** Two regions with HTTP and gRPC servers on in-memory adapters and real time. Tests need no Postgres or Kafka. */
export class MemoryApiServers {
  readonly links = new FixedLinks(5);
  readonly clusters: MemoryClusters;
  private readonly network: MemoryNetwork;
  private readonly apiServers = new Map<string, MemoryApiServer>();
  /** Offset of the wall clocks of the processes to those of their databases. */
  wallAheadMillis = 0;

  private constructor(
    private readonly regions: readonly string[],
    private readonly limits: Partial<Limits>,
    private readonly certificates?: TlsCertificates,
  ) {
    this.clusters = new MemoryClusters({ regions, shards, clock: systemClock, links: this.links });
    this.network = new MemoryNetwork({ regions, clock: systemClock, links: this.links });
  }

  /**
   * @param declarations per region; `apiDeclaration` for the others. A name besides us and eu adds a region.
   * @param limits that differ from the defaults
   * @param certificates for TLS in all regions
   */
  static async started(
    tokens: readonly AccessToken[] = [],
    declarations: Readonly<Record<string, Atoll>> = {},
    limits: Partial<Limits> = {},
    certificates?: TlsCertificates,
  ): Promise<MemoryApiServers> {
    const all = [...new Set([...regions, ...Object.keys(declarations)])];
    const servers = new MemoryApiServers(all, limits, certificates);
    for (const region of all) await servers.join(region, tokens, declarations[region] ?? apiDeclaration);
    await Promise.all([...servers.apiServers.values()].map(({ process }) => process.start()));
    return servers;
  }

  at(region: string): MemoryApiServer {
    const apiServer = this.apiServers.get(region);
    if (apiServer === undefined) throw new Error(`there is no region ${region}`);
    return apiServer;
  }

  cut(): void {
    this.links.cut('us', 'eu');
    this.links.cut('eu', 'us');
  }

  /** Starts HTTP and gRPC on free ports. Returns the HTTP base URL and the gRPC address. */
  async listen(region: string): Promise<{ readonly base: string; readonly grpc: string }> {
    const { app, api, process, tokens, failures } = this.at(region);
    const grpc = `127.0.0.1:${await freePort()}`;
    app.connectMicroservice(
      grpcServerOptions({
        address: grpc,
        region,
        tokens,
        failures,
        admission: process.admission,
        isReady: () => api.isReady(),
        peers: {
          region,
          calls: new CallAuthenticator(region, () => memoryCallSecrets),
          certificates: this.certificates,
          handlers: process.handlers,
          onHeartbeat: () => undefined,
          onAck: () => undefined,
          onNotification: () => undefined,
        },
      }),
    );
    await app.startAllMicroservices();
    await app.listen(0, '127.0.0.1');
    return { base: await app.getUrl(), grpc };
  }

  heal(): void {
    this.links.heal('us', 'eu');
    this.links.heal('eu', 'us');
  }

  async stop(): Promise<void> {
    for (const { app, api, process } of this.apiServers.values()) {
      api.stopFeeds();
      await process.stop();
      await closeApiServer(app);
    }
  }

  private async join(
    region: string,
    tokens: readonly AccessToken[],
    { entityTypes: types }: Atoll,
  ): Promise<void> {
    const telemetry = createPrometheusTelemetry(() => undefined);
    const process = this.processOf(region, telemetry, types);
    const reported: unknown[] = [];
    const report = (error: unknown): void => void reported.push(error);
    const audited: AuditLine[] = [];
    const api = createRegionApi({
      service: process,
      types,
      region,
      members: this.regions,
      quantiles: (name) => telemetry.quantiles(name),
      recentLag: telemetry.recentLag,
      report,
      audit: (line) => audited.push(line),
    });
    const failures = new AuthenticationFailures(telemetry);
    const bearerTokens = new BearerTokens(tokens);
    const app = await createApiServer({
      api,
      failures,
      tokens: bearerTokens,
      admission: process.admission,
      telemetry,
      report,
      log: () => undefined,
      certificates: this.certificates,
      version: '0.0.0',
    });
    this.apiServers.set(region, {
      app,
      api,
      process,
      tokens: bearerTokens,
      failures,
      telemetry,
      reported,
      audited,
    });
  }

  private processOf(region: string, telemetry: PrometheusTelemetry, types: EntityTypes): RegionProcess {
    const database = new MemoryDatabase({
      region,
      actor: `${region}~1`,
      shards,
      nowMillis: () => Date.now(),
    });
    const address = `${region}:1`;
    const handlers = () => this.at(region).process.handlers;
    const peers = this.network.join({
      region,
      address,
      handlers: {
        fetch: (request) => handlers().fetch(request),
        cursors: (shard) => handlers().cursors(shard),
        grantEscrow: (request) => handlers().grantEscrow(request),
        forward: (payload) => handlers().forward(payload),
        request: (from, payload) => handlers().request(from, payload),
        relayHeartbeat: (heartbeat) => handlers().relayHeartbeat(heartbeat),
      },
    });
    return createRegionProcess(
      {
        log: new MemoryEventLog(database),
        transport: new MemoryTransport(this.clusters, region),
        peers,
        localProcesses: peers,
        auth: testAuth(region),
        tokenAuth: testTokenAuth(region),
        hashing: testHashing,
        random: systemRandom,
        clock: { ...systemClock, wallMillis: () => systemClock.wallMillis() + this.wallAheadMillis },
        telemetry,
      },
      {
        processId: `${region}-1`,
        address,
        types,
        members: this.regions,
        limits: { ...limitsDefault, ...this.limits },
        timing: timingDefault,
      },
    );
  }
}
