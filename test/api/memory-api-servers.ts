import { Global, Module, type DynamicModule } from '@nestjs/common';
import type { NestFastifyApplication } from '@nestjs/platform-fastify';
import type { Atoll } from '@atoll/schema';
import { limitsDefault, timingDefault, type Limits, type Timing } from '@atoll/engine/ports/limits.js';
import { sleep } from '@atoll/engine/ports/clock.js';
import { silenceMillisMax } from '@atoll/engine/replication/peer-tracker.js';
import type { GuardedPorts, RegionProcessConfig } from '@atoll/engine/ports/region-ports.js';
import { buildRegion, type Region } from '@atoll/engine/region/build-region.js';
import type { RegionProcess } from '@atoll/engine/region/region-process.js';
import type { AccessToken } from '@atoll/region/config/access-settings.js';
import type { Settings } from '@atoll/region/config/settings.js';
import { BearerTokens } from '@atoll/region/access/bearer-tokens.js';
import { CallAuthenticator, type CallSecrets } from '@atoll/adapters/grpc/peer-authentication.js';
import { TlsCertificates } from '@atoll/adapters/grpc/tls-certificates.js';
import type { PeerServiceOptions } from '@atoll/adapters/grpc/peer-service.js';
import type { PrometheusTelemetry } from '@atoll/adapters/metrics/prometheus.js';
import type {
  PostgresEventLog,
  PostgresEventLogOptions,
} from '@atoll/adapters/postgres/postgres-event-log.js';
import { systemClock } from '@atoll/adapters/system/system-clock.js';
import { MemoryClusters } from '@atoll/adapters/memory/memory-clusters.js';
import { MemoryDatabase } from '@atoll/adapters/memory/memory-database.js';
import { MemoryEventLog } from '@atoll/adapters/memory/memory-event-log.js';
import { lateHandlers, MemoryNetwork } from '@atoll/adapters/memory/memory-peers.js';
import { MemoryRegionDatabase } from '@atoll/adapters/memory/memory-region-database.js';
import { MemoryTransport } from '@atoll/adapters/memory/memory-transport.js';
import type { AuditLine } from '@atoll/engine/runtime/audited.js';
import { ProcessHost, SettingsModule } from '@atoll/region/config/settings.module.js';
import { createApplication } from '@atoll/region/create-application.js';
import { GrpcServer } from '@atoll/region/grpc/grpc-server.js';
import { TelemetryModule } from '@atoll/region/telemetry/telemetry.module.js';
import { rulesOf } from '@atoll/region/http/pipeline/route-rules.js';
import type { OperationName } from '@atoll/api/operations.js';
import { OpenFeeds } from '@atoll/region/feed/open-feeds.js';
import { ProcessHealth } from '@atoll/region/health/process-health.js';
import { ApiModule } from '@atoll/region/api.module.js';
import {
  DeclaredTypes,
  Engine,
  EngineConfig,
  EnginePorts,
  PeerService,
  RegionTelemetry,
  StartSettings,
} from '@atoll/region/injection-tokens.js';
import { ErrorReporter } from '@atoll/region/telemetry/error-reporter.js';
import { AuditLog } from '@atoll/region/telemetry/audit-log.js';
import { FixedLinks } from '../simulation/harness/fixed-links.js';
import { testAuth, testHashing, testTokenAuth } from '../simulation/harness/memory-auth.js';
import { seededRandom } from '../test-seed.js';
import { freePort } from './free-port.js';
import { apiSchema } from './schema.js';

const regions = ['us', 'eu'];
const shards = 4;

/**
 * Secrets of calls between the gRPC servers of these regions. The regions themselves use the network in
 * memory.
 */
export const memoryCallSecrets: CallSecrets = {
  regions: new Map(regions.map((region) => [region, [Buffer.from(`secret of region ${region}`)]])),
  processes: [Buffer.from('secret of the processes of a region')],
};

/** Starting takes a second, but much longer on a busy machine. */
export const apiServerStartMillisMax = 60_000;

type OpenLog = (options: Omit<PostgresEventLogOptions, 'url'>) => Promise<PostgresEventLog>;

interface Overrides {
  readonly deployment?: string;
  readonly timing?: Partial<Timing>;
  /** Starts us and eu without a link between them, until `heal`. */
  readonly isCut?: boolean;
  readonly authOf?: (region: string) => Pick<GuardedPorts, 'auth' | 'tokenAuth'>;
}

export interface MemoryApiServer {
  readonly app: NestFastifyApplication;
  readonly health: ProcessHealth;
  readonly feeds: OpenFeeds;
  /**
   * Runs before each operation over HTTP. A test can spy on it, and throw the error that the client should
   * get.
   */
  readonly beforeOperation: (name: OperationName | undefined) => void;
  readonly process: RegionProcess;
  readonly tokens: BearerTokens;
  readonly telemetry: PrometheusTelemetry;
  /** Unexpected errors, which clients see as `internal`. */
  readonly reported: unknown[];
  /** Lines of the audit. */
  readonly audited: AuditLine[];
}

/** The API of `AppModule`, without its adapters. */
@Module({ imports: [ApiModule] })
class MemoryAppModule {}

/** Takes the place of `EngineModule`. `MemoryApiServers` adds the ports and the configuration. */
@Global()
@Module({
  providers: [{ provide: Engine, inject: [EnginePorts, EngineConfig], useFactory: buildRegion }],
  exports: [Engine, EngineConfig, PeerService],
})
class MemoryEngineModule {}

const host: ProcessHost = {
  log: () => undefined,
  version: '0.0.0',
  restart: () => {
    throw new Error('a region in memory cannot start again');
  },
};

/**
 * Two regions with HTTP and gRPC servers on in-memory adapters and the clock of the process. Tests need no
 * Postgres or Kafka.
 */
export class MemoryApiServers {
  readonly links = new FixedLinks(5);
  readonly clusters: MemoryClusters;
  readonly databases = new Map<string, MemoryDatabase>();
  /** The version that a process reports, if it starts later. */
  readonly versions = new Map<string, string>();
  private readonly network: MemoryNetwork;
  private readonly apiServers = new Map<string, MemoryApiServer>();
  /** Each start of a process gets other random numbers, because mutation ids must not repeat. */
  private starts = 0;
  /** Offset of the wall clocks of the processes to those of their databases. */
  wallAheadMillis = 0;

  private constructor(
    private readonly regions: readonly string[],
    private readonly limits: Partial<Limits>,
    private readonly certificates?: TlsCertificates,
    private readonly openLog?: OpenLog,
    private readonly overrides: Overrides = {},
  ) {
    this.clusters = new MemoryClusters({ regions, shards, clock: systemClock, links: this.links });
    this.network = new MemoryNetwork({ regions, clock: systemClock, links: this.links });
    if (overrides.isCut) this.cut();
  }

  /**
   * @param schemas per region; `apiSchema` for the others. A name besides us and eu adds a region.
   * @param limits that differ from the defaults
   * @param certificates for TLS in all regions
   */
  static async started(
    tokens: readonly AccessToken[] = [],
    schemas: Readonly<Record<string, Atoll>> = {},
    limits: Partial<Limits> = {},
    certificates?: TlsCertificates,
  ): Promise<MemoryApiServers> {
    const all = [...new Set([...regions, ...Object.keys(schemas)])];
    return new MemoryApiServers(all, limits, certificates).start(tokens, schemas);
  }

  /** Regions with one schema, of a deployment that has a name. */
  static ofDeployment(deployment: string, schema: Atoll, names = regions): Promise<MemoryApiServers> {
    const schemas = Object.fromEntries(names.map((region) => [region, schema]));
    return new MemoryApiServers(names, {}, undefined, undefined, { deployment }).start([], schemas);
  }

  /** Two regions with one schema, and other intervals than the defaults. */
  static withTiming(schema: Atoll, timing: Partial<Timing>): Promise<MemoryApiServers> {
    return new MemoryApiServers(regions, {}, undefined, undefined, { timing }).start([], {
      us: schema,
      eu: schema,
    });
  }

  /** Regions whose databases are in Postgres. The caller closes the logs. */
  static onPostgres(
    schemas: Readonly<Record<string, Atoll>>,
    openLog: OpenLog,
    { limits = {}, ...overrides }: Overrides & { readonly limits?: Partial<Limits> } = {},
  ): Promise<MemoryApiServers> {
    return new MemoryApiServers(Object.keys(schemas), limits, undefined, openLog, overrides).start(
      [],
      schemas,
    );
  }

  private async start(
    tokens: readonly AccessToken[],
    schemas: Readonly<Record<string, Atoll>>,
  ): Promise<this> {
    for (const region of this.regions) await this.join(region, tokens, schemas[region] ?? apiSchema);
    await Promise.all([...this.apiServers.values()].map(({ app }) => app.get(Engine).start()));
    return this;
  }

  /** Starts a region without tokens again, with its database and another schema. Call `listen` again. */
  async restart(region: string, schema: Atoll): Promise<void> {
    await this.stopRegion(region);
    await this.join(region, [], schema);
    await this.at(region).app.get(Engine).start();
  }

  /** Starts a further process of a region. @param name such as `us#2`, also for `at` and `listen` */
  async addProcess(name: string, tokens: readonly AccessToken[], schema: Atoll): Promise<void> {
    await this.join(name, tokens, schema);
    await this.at(name).app.get(Engine).start();
  }

  async stopRegion(region: string): Promise<void> {
    await stopServer(this.at(region));
    for (const peers of this.network.of(region)) peers.crash();
    this.apiServers.delete(region);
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
    const { app } = this.at(region);
    const grpc = `127.0.0.1:${await freePort()}`;
    app.connectMicroservice(app.get(GrpcServer).options(grpc));
    await app.startAllMicroservices();
    await app.listen(0, '127.0.0.1');
    return { base: await app.getUrl(), grpc };
  }

  heal(): void {
    this.links.heal('us', 'eu');
    this.links.heal('eu', 'us');
  }

  /** Like `heal` of the test kit. Until the first heartbeat, no call waits for a region that was silent. */
  async healAndAwaitHeartbeats(): Promise<void> {
    this.heal();
    const isSilent = ({ process }: MemoryApiServer): boolean =>
      process.status
        .report()
        .links.some(({ lastHeartbeatMillisAgo }) => (lastHeartbeatMillisAgo ?? Infinity) >= silenceMillisMax);
    while ([...this.apiServers.values()].some(isSilent)) await sleep(systemClock, 50);
  }

  async stop(): Promise<void> {
    for (const server of this.apiServers.values()) await stopServer(server);
  }

  private async join(
    name: string,
    tokens: readonly AccessToken[],
    { entityTypes: types }: Atoll,
  ): Promise<void> {
    const [region = name] = name.split('#');
    const reported: unknown[] = [];
    const audited: AuditLine[] = [];
    // The providers of a dynamic module replace those of its class.
    const settings: DynamicModule = {
      module: SettingsModule,
      providers: [
        {
          provide: StartSettings,
          useValue: {
            deployment: this.overrides.deployment ?? 'default',
            region,
            tokens: [...tokens],
          } satisfies Partial<Settings>,
        },
        { provide: ProcessHost, useValue: host },
        { provide: DeclaredTypes, useValue: types },
        { provide: TlsCertificates, useFactory: () => this.certificates },
      ],
    };
    const telemetry: DynamicModule = {
      module: TelemetryModule,
      providers: [
        { provide: ErrorReporter, useValue: { report: (error: unknown) => void reported.push(error) } },
        { provide: AuditLog, useValue: new AuditLog((line) => void audited.push(line)) },
      ],
    };
    const app = await createApplication(
      { module: MemoryAppModule, imports: [settings, telemetry, this.engineModuleOf(name, types)] },
      { region, usesTls: this.certificates !== undefined, log: host.log },
    );
    const server: MemoryApiServer = {
      app,
      health: app.get(ProcessHealth),
      feeds: app.get(OpenFeeds),
      beforeOperation: () => undefined,
      process: app.get(Engine).process,
      tokens: app.get(BearerTokens),
      telemetry: app.get(RegionTelemetry),
      reported,
      audited,
    };
    const fastify = app.getHttpAdapter().getInstance();
    fastify.addHook('preHandler', (request, _reply, done) => {
      server.beforeOperation(rulesOf(request).operation);
      done();
    });
    this.apiServers.set(name, server);
  }

  private engineModuleOf(name: string, types: Atoll['entityTypes']): DynamicModule {
    const [region = name, place = '1'] = name.split('#');
    const config: RegionProcessConfig = {
      processId: `${region}-${place}`,
      version: this.versions.get(name) ?? host.version,
      address: `${region}:${place}`,
      types,
      allRegions: this.regions,
      limits: { ...limitsDefault, ...this.limits },
      timing: { ...timingDefault, ...this.overrides.timing },
    };
    const peerServiceOf = ({ process }: Region): PeerServiceOptions => ({
      region,
      calls: new CallAuthenticator(region, () => memoryCallSecrets),
      handlers: process.handlers,
    });
    return {
      module: MemoryEngineModule,
      providers: [
        {
          provide: EnginePorts,
          inject: [RegionTelemetry],
          useFactory: async (telemetry: PrometheusTelemetry): Promise<GuardedPorts> => {
            const log = await this.openLog?.({ region, shards, types });
            return {
              ...this.portsOf(name, region, config.address, telemetry),
              ...(log && { log, database: log.database }),
            };
          },
        },
        { provide: EngineConfig, useValue: config },
        { provide: PeerService, inject: [Engine], useFactory: peerServiceOf },
      ],
    };
  }

  private portsOf(
    name: string,
    region: string,
    address: string,
    telemetry: PrometheusTelemetry,
  ): GuardedPorts {
    const database =
      this.databases.get(region) ??
      new MemoryDatabase({
        deployment: this.overrides.deployment ?? 'default',
        region,
        actor: `${region}~1`,
        shards,
        nowMillis: () => Date.now(),
      });
    this.databases.set(region, database);
    const handlers = lateHandlers(() => this.at(name).process.handlers);
    const peers = this.network.join({ region, address, handlers });
    return {
      log: new MemoryEventLog(database),
      database: new MemoryRegionDatabase(database, () => `${region}~2`),
      transport: new MemoryTransport(this.clusters, region),
      peers,
      localProcesses: peers,
      auth: testAuth(region),
      tokenAuth: testTokenAuth(region),
      ...this.overrides.authOf?.(region),
      hashing: testHashing,
      random: seededRandom(`${name}, start ${(this.starts += 1)}`),
      clock: { ...systemClock, wallMillis: () => systemClock.wallMillis() + this.wallAheadMillis },
      telemetry,
      restart: host.restart,
    };
  }
}

async function stopServer({ app, feeds }: MemoryApiServer): Promise<void> {
  feeds.stopAll();
  await app.get(Engine).stop();
  await app.close();
}
