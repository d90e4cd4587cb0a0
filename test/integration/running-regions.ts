import { createRegionKeys, keyEnvironment, type RegionKeys } from '@atoll/devstack/regions/region-keys.js';
import { attachStack, type DevStack, type StackDescriptor } from '@atoll/devstack/stack.js';
import { GrpcPeers } from '@atoll/adapters/grpc/grpc-peers.js';
import { CallAuthenticator, type CallSecrets } from '@atoll/adapters/grpc/peer-authentication.js';
import { startPeerServer } from '@atoll/adapters/grpc/peer-service.js';
import { createJsonLog } from '@atoll/adapters/metrics/json-log.js';
import { sharedSecrets } from '@atoll/adapters/system/shared-secrets.js';
import type { PeerHandlers } from '@atoll/engine/ports/peer-handlers.js';
import { readSettings } from '@atoll/region/config/read-settings.js';
import { startRegion, type RunningRegion } from '@atoll/region/start-region.js';
import { freePort } from '../api/free-port.js';
import { execute, OwnDatabase } from './own-database.js';
import { until } from './until.js';

const declaration = new URL('../api/declaration.ts', import.meta.url).pathname;
const readyMillisMax = 60_000;

/**
 * Runs regions in this process, with real Postgres, Kafka and gRPC. They use new databases and keys, so that they reject the
 * records of other suites.
 */
export class RunningRegions {
  private readonly databases = new Map<string, OwnDatabase>();
  private readonly running = new Map<string, RunningRegion>();
  readonly logLines: string[] = [];

  private constructor(
    readonly stack: DevStack,
    private readonly options: Map<string, StartOptions>,
    private readonly environment: Readonly<Record<string, string>>,
  ) {}

  /**
   * @param environment further settings of all regions
   * @param later regions that the settings name, and that start only with `add`
   */
  static async start(
    descriptor: StackDescriptor,
    regions: readonly string[],
    environment: Readonly<Record<string, string>> = {},
    later: readonly string[] = [],
  ): Promise<RunningRegions> {
    const keys = createRegionKeys(descriptor.regions.map(({ region }) => region));
    const options = new Map<string, StartOptions>();
    for (const region of regions)
      options.set(region, { regions, keys, grpcPort: await freePort(), httpPort: await freePort() });
    const suite = new RunningRegions(attachStack(descriptor), options, environment);
    const first = regions.filter((region) => !later.includes(region));
    await Promise.all(first.map((region) => suite.start(region)));
    await Promise.all(first.map((region) => suite.ready(region)));
    return suite;
  }

  /**
   * Starts a further region. If the settings of the others do not name it yet, they are restarted, one after another.
   *
   * @param copyOf the region whose database it starts with
   */
  async add(region: string, copyOf?: string): Promise<void> {
    if (copyOf !== undefined) {
      const database = await OwnDatabase.create(this.stack.descriptor, region);
      this.databases.set(region, database);
      await database.copyFrom(this.databaseUrl(copyOf));
    }
    const others = [...this.running.keys()];
    const [, known] = [...this.options][0]!;
    if (!this.options.has(region)) {
      const regions = [...known.regions, region];
      this.options.set(region, { ...known, regions, grpcPort: await freePort(), httpPort: await freePort() });
      for (const other of others) {
        this.options.set(other, { ...this.options.get(other)!, regions });
        await this.restart(other);
        await this.ready(other);
      }
    }
    this.options.get(region)!.copyOf = copyOf;
    // A region refuses a copy whose leases have not expired.
    const leases = 'select from atoll.shard_owner where lease_until > clock_timestamp()';
    if (copyOf !== undefined)
      await until(async () => (await execute(this.databaseUrl(region), leases)).length === 0);
    await this.start(region);
  }

  at(region: string): RunningRegion {
    const found = this.running.get(region);
    if (found === undefined) throw new Error(`region ${region} is not running`);
    return found;
  }

  databaseUrl(region: string): string {
    const database = this.databases.get(region);
    if (database === undefined) throw new Error(`${region} has no database`);
    return database.url;
  }

  async ready(region: string): Promise<void> {
    await until(() => this.at(region).api.isReady(), { millisMax: readyMillisMax });
  }

  /** Restarts a region with an empty database. Resolves when it listens. */
  async replaceDatabase(region: string): Promise<void> {
    await this.at(region).stop();
    await this.databases.get(region)?.drop();
    this.databases.delete(region);
    await this.start(region);
  }

  /** Stops a region for good, and restarts the others with settings that do not name it any more. */
  async takeOut(region: string): Promise<void> {
    await this.at(region).stop();
    this.running.delete(region);
    for (const [other, options] of this.options)
      this.options.set(other, { ...options, regions: options.regions.filter((one) => one !== region) });
    for (const other of [...this.running.keys()]) {
      await this.at(other).stop();
      await this.start(other);
    }
    await Promise.all([...this.running.keys()].map((other) => this.ready(other)));
  }

  async restart(region: string): Promise<void> {
    await this.at(region).stop();
    await this.start(region);
  }

  /** Restarts a region with another declaration. Resolves when it is ready. */
  async deploy(region: string, config: string): Promise<void> {
    this.options.set(region, { ...(this.options.get(region) as StartOptions), config });
    await this.restart(region);
    await this.ready(region);
  }

  /**
   * Stops a region, and puts another server in its place, which has its key.
   *
   * @returns ends that server and starts the region again
   */
  async impersonate(region: string, handlers: PeerHandlers): Promise<() => Promise<void>> {
    await this.at(region).stop();
    const { grpcPort } = this.options.get(region) as StartOptions;
    const ignore = (): void => undefined;
    const server = await startPeerServer(`127.0.0.1:${grpcPort}`, {
      region,
      handlers,
      onHeartbeat: ignore,
      onAck: ignore,
      onNotification: ignore,
      calls: new CallAuthenticator(region, () => this.secretsOf(region)),
    });
    return async () => {
      server.close();
      await this.start(region);
    };
  }

  /** Sends messages to `to` with the key of `region`. */
  callerAs(region: string, to: string): GrpcPeers {
    const endpoints = new Map([[to, [this.at(to).grpc]]]);
    return new GrpcPeers({ region, endpoints, secrets: () => this.secretsOf(region) });
  }

  private secretsOf(region: string): CallSecrets {
    const { keys, regions } = this.options.get(region) as StartOptions;
    const bytesOf = (base64 = ''): Buffer => Buffer.from(base64, 'base64');
    const publicKeys = new Map(regions.map((other) => [other, [bytesOf(keys[other]?.public)]]));
    const signingKey = bytesOf(keys[region]?.signing);
    return { regions: sharedSecrets({ signingKey, publicKeys }), processes: [] };
  }

  async stop(): Promise<void> {
    await Promise.all([...this.running.values()].map((region) => region.stop()));
    await Promise.all([...this.databases.values()].map((database) => database.drop()));
  }

  private async start(region: string): Promise<void> {
    const { stack } = this;
    const { regions, keys, grpcPort, httpPort, config, copyOf } = this.options.get(region) as StartOptions;
    const database = this.databases.get(region) ?? (await OwnDatabase.create(stack.descriptor, region));
    this.databases.set(region, database);
    await stack.grpcTarget(region, grpcPort);
    const others = regions.filter((other) => other !== region);
    const settings = await readSettings({
      ATOLL_REGION: region,
      ATOLL_POSTGRES_URL: database.url,
      ATOLL_KAFKA: regions
        .map((other) => `${other}=${stack.region(other).kafkaBrokersFrom(region).join(',')}`)
        .join(';'),
      ATOLL_PEERS: others.map((other) => `${other}=${stack.region(other).grpcFrom(region)}`).join(';'),
      ATOLL_HTTP: `127.0.0.1:${httpPort}`,
      ATOLL_GRPC: `127.0.0.1:${grpcPort}`,
      ATOLL_CONFIG: declaration,
      ...keyEnvironment(region, keys),
      ATOLL_SHARDS: '16',
      ...this.environment,
      ...(config !== undefined && { ATOLL_CONFIG: config }),
      ...(copyOf !== undefined && { ATOLL_COPY_OF: copyOf }),
    });
    const log = createJsonLog({
      level: 'warn',
      common: { region },
      write: (line) => this.logLines.push(line),
      now: () => new Date(),
    });
    const running = await startRegion(settings, log, '0.0.0');
    this.running.set(region, running);
    void running.replaced.then(async () => {
      if (this.running.get(region) === running) await this.restart(region);
    });
  }
}

interface StartOptions {
  readonly regions: readonly string[];
  readonly keys: RegionKeys;
  readonly grpcPort: number;
  readonly httpPort: number;
  /** Module with the declaration, after `deploy`. */
  readonly config?: string;
  copyOf?: string | undefined;
}
