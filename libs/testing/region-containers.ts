import { randomBytes } from 'node:crypto';
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { createServer, type AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import type * as Docker from 'testcontainers';
import type { GenericContainer, StartedTestContainer } from 'testcontainers';
import { messageOf } from '@atoll/core/errors.js';
import { databaseFaultsBy } from '@atoll/devstack/dev-stack.js';
import { progressTo } from '@atoll/devstack/progress.js';
import { settleAll } from '@atoll/devstack/system/settle-all.js';
import { needsJoin } from '@atoll/devstack/regions/needs-join.js';
import { createRegionKeys, keyEnvironment, type RegionKeys } from '@atoll/devstack/regions/region-keys.js';
import { atollCli } from './programs.js';
import { readPublicTopic } from './read-public-topic.js';
import { RecentLines, StartFailed, type Regions, type Server, type StartedRegions } from './regions.js';

/** The images of a region's containers. */
interface Images {
  readonly region: string;
  readonly postgres: string;
  readonly kafka: string;
}

export interface ContainerSettings {
  readonly images: Images;
  /** Absolute path of the schema. Absent: the CLI looks for it. */
  readonly config: string | undefined;
  readonly regions: readonly string[];
  /** The value of `ATOLL_TOKENS`. */
  readonly tokens: string;
  /** Called with the progress of the start, and with each line that a region logs. */
  readonly onProgress: (line: string) => void;
}

const startMillisMax = 120_000;
const pollMillis = 100;
const httpPort = 7410;
const postgresPort = 5432;
const consumerPort = 9095;
const configPath = '/etc/atoll/atoll.config.js';

/**
 * Starts regions in containers. Each region has a network of its own, and every two regions share one.
 *
 * @throws StartFailed
 */
export async function startRegionContainers(settings: ContainerSettings): Promise<StartedRegions> {
  const { regions } = settings;
  const log = new RecentLines();
  const onProgress = (line: string): void => {
    log.add(line);
    settings.onProgress(line);
  };
  const containers = new Containers(await loadDocker());
  const orFail = <T>(work: Promise<T>): Promise<T> =>
    work.catch(async (error: unknown) => {
      await containers.remove();
      throw new StartFailed(`${messageOf(error)}\n${String(log)}`, { cause: error });
    });
  const schema = await orFail(buildSchema(settings.config));
  const places = await orFail(planPlaces(regions, containers));
  const start = async (): Promise<Regions> => {
    const links = await RegionLinks.create(containers, regions);
    const shared = { ...settings, onProgress, schema, containers, links, keys: createRegionKeys(regions) };
    const started = await progressTo((line) => settings.onProgress(line)).step(
      'pull and start the containers',
      () => settleAll(places.map((place) => startRegion(place, shared))),
    );
    return controlsOf(started, links, containers);
  };
  let controls = await orFail(start());
  const byRegion = <T>(read: (place: Place) => T): Readonly<Record<string, T>> =>
    Object.fromEntries(places.map((place) => [place.region, read(place)]));
  const urls = byRegion(urlOf);
  const brokers = byRegion((place) => [brokerOf(place)]);
  return {
    urls,
    adminUrls: urls,
    clientUrls: urls,
    brokers,
    postgresUrls: byRegion(({ host, ports, password }) =>
      postgresUrlAt(`${host}:${ports.postgres}`, password),
    ),
    async reset() {
      await containers.remove();
      controls = await orFail(start());
    },
    readTopic: (region, type) => readPublicTopic(brokers[region] ?? [], type),
    controls: {
      ...controls,
      // A reset replaces the containers and networks that these use.
      cut: (region, from) => controls.cut(region, from),
      heal: (region) => controls.heal(region),
      kill: (region, server) => controls.kill(region, server),
      pause: (region) => controls.pause(region),
      start: (region, server) => controls.start(region, server),
    },
  };
}

/**
 * How a test reaches a region. It is chosen before the start, because Docker would choose other ports for
 * each new container.
 */
interface Place {
  readonly region: string;
  readonly host: string;
  readonly ports: Readonly<Record<'http' | Server, number>>;
  /** The password of Postgres. */
  readonly password: string;
}

async function planPlaces(regions: readonly string[], { docker }: Containers): Promise<readonly Place[]> {
  const { host } = (await docker.getContainerRuntimeClient()).info.containerRuntime;
  return Promise.all(
    regions.map(async (region) => {
      const [http, postgres, kafka] = await Promise.all([freePort(), freePort(), freePort()]);
      return {
        region,
        host,
        ports: { http, postgres, kafka },
        password: randomBytes(18).toString('base64url'),
      };
    }),
  );
}

const urlOf = ({ host, ports }: Place): string => `http://${host}:${ports.http}`;
const brokerOf = ({ host, ports }: Place): string => `${host}:${ports.kafka}`;
const postgresUrlAt = (address: string, password: string): string =>
  `postgres://atoll:${password}@${address}/atoll`;

/** The text of one module, with everything that the schema imports. */
async function buildSchema(config: string | undefined): Promise<string> {
  const directory = await mkdtemp(join(tmpdir(), 'atoll-testing-'));
  try {
    const built = join(directory, 'atoll.config.js');
    const { file, args, env } = atollCli([
      'build',
      ...(config === undefined ? [] : [config]),
      '--no-check',
      '--out',
      built,
    ]);
    await promisify(execFile)(file, args, { env });
    return await readFile(built, 'utf8');
  } finally {
    await rm(directory, { recursive: true });
  }
}

async function loadDocker(): Promise<typeof Docker> {
  try {
    return await import('testcontainers');
  } catch (cause) {
    throw new StartFailed('containers need the package testcontainers: npm install -D testcontainers', {
      cause,
    });
  }
}

/**
 * Everything that was created in Docker. What a killed process leaves behind is removed by Testcontainers.
 */
class Containers {
  private readonly started: StartedTestContainer[] = [];
  private readonly networks: { remove(): Promise<unknown> }[] = [];

  constructor(readonly docker: typeof Docker) {}

  async start(container: GenericContainer): Promise<StartedTestContainer> {
    const started = await container.withStartupTimeout(startMillisMax).start();
    this.started.push(started);
    return started;
  }

  /** A network without access to others. So the published ports of a container never move to it. */
  async createLink(name: string) {
    const { getContainerRuntimeClient, getReaper, LABEL_TESTCONTAINERS_SESSION_ID } = this.docker;
    const client = await getContainerRuntimeClient();
    const { sessionId } = await getReaper(client);
    const network = await client.container.dockerode.createNetwork({
      Name: `atoll-${name}-${randomBytes(4).toString('hex')}`,
      Internal: true,
      Labels: { [LABEL_TESTCONTAINERS_SESSION_ID]: sessionId },
    });
    this.networks.push(network);
    return network;
  }

  async createNetwork() {
    const network = await new this.docker.Network().start();
    this.networks.push({ remove: () => network.stop() });
    return network;
  }

  async remove(): Promise<void> {
    await Promise.all(this.started.splice(0).map((container) => container.stop()));
    await Promise.all(this.networks.splice(0).map((network) => network.remove()));
  }
}

type Link = Awaited<ReturnType<Containers['createLink']>>;

/** Two regions, and the network over which they reach each other. */
interface Pair {
  readonly regions: readonly [string, string];
  readonly link: Link;
}

/** The networks between regions. */
class RegionLinks {
  /** The containers of each region that other regions connect to, with their names. */
  private readonly byRegion = new Map<string, readonly (readonly [string, StartedTestContainer])[]>();
  private readonly cutPairs = new Set<Pair>();

  private constructor(private readonly pairs: readonly Pair[]) {}

  static async create(containers: Containers, regions: readonly string[]): Promise<RegionLinks> {
    const pairs = regions.flatMap((one, index) =>
      regions.slice(index + 1).map(async (other) => ({
        regions: [one, other] as const,
        link: await containers.createLink(`${one}-${other}`),
      })),
    );
    return new RegionLinks(await Promise.all(pairs));
  }

  /** Makes a container reachable for the other regions, under this name. */
  async join(region: string, name: string, container: StartedTestContainer): Promise<void> {
    this.byRegion.set(region, [...(this.byRegion.get(region) ?? []), [name, container]]);
    for (const { link } of this.of(region)) await connect(link, name, container);
  }

  async cut(region: string, from?: string): Promise<void> {
    for (const pair of this.of(region, from)) {
      if (this.cutPairs.has(pair)) continue;
      this.cutPairs.add(pair);
      for (const [, container] of this.byRegion.get(pair.regions[0]) ?? [])
        await pair.link.disconnect({ Container: container.getId(), Force: true });
    }
  }

  async heal(region?: string): Promise<void> {
    for (const pair of this.of(region)) {
      if (!this.cutPairs.delete(pair)) continue;
      for (const entry of this.byRegion.get(pair.regions[0]) ?? []) await connect(pair.link, ...entry);
    }
  }

  private of(region?: string, other?: string): readonly Pair[] {
    const has = (pair: Pair, name?: string): boolean => name === undefined || pair.regions.includes(name);
    return this.pairs.filter((pair) => has(pair, region) && has(pair, other));
  }
}

async function connect(link: Link, name: string, container: StartedTestContainer): Promise<void> {
  await link.connect({ Container: container.getId(), EndpointConfig: { Aliases: [name] } });
}

interface Shared extends ContainerSettings {
  /** The text of the built schema. */
  readonly schema: string;
  readonly containers: Containers;
  readonly links: RegionLinks;
  readonly keys: RegionKeys;
}

interface StartedRegion {
  readonly region: string;
  readonly url: string;
  readonly service: StartedTestContainer;
  readonly servers: Readonly<Record<Server, StartedTestContainer>>;
}

/** The image runs it on the first start. The role of a region is no superuser, as in production. */
const createRolePath = '/docker-entrypoint-initdb.d/create-role.sql';
const createRole = `
\\getenv password POSTGRES_PASSWORD
create role atoll login password :'password';
create database atoll owner atoll;
alter role postgres password null;
`;

/**
 * The line that a server logs at the end of its first start. Running a command in each container every 100 ms
 * would slow the start down. Postgres also starts once to create its databases, but listens on no address
 * then.
 */
const startedLines: Readonly<Record<Server, string>> = {
  postgres: 'listening on IPv4 address',
  kafka: 'Kafka Server started',
};

/** Succeeds in the container of a server when that is ready again. */
const readyCommands: Readonly<Record<Server, string>> = {
  postgres: 'pg_isready -q -h 127.0.0.1 -U postgres',
  kafka: "bash -c 'exec 3<>/dev/tcp/127.0.0.1/9092'",
};

async function startRegion(place: Place, shared: Shared): Promise<StartedRegion> {
  const { region, ports, password } = place;
  const { containers, links, images, onProgress } = shared;
  const { GenericContainer, Wait } = containers.docker;
  const network = await containers.createNetwork();
  const start = (image: string, name: string, adapt: (container: GenericContainer) => GenericContainer) =>
    containers.start(adapt(new GenericContainer(image).withNetwork(network).withNetworkAliases(name)));

  const [postgres, kafka] = await Promise.all([
    start(images.postgres, 'postgres', (postgres) =>
      postgres
        .withEnvironment({ POSTGRES_PASSWORD: password })
        .withCopyContentToContainer([{ content: createRole, target: createRolePath, mode: 0o444 }])
        .withExposedPorts({ container: postgresPort, host: ports.postgres })
        .withWaitStrategy(Wait.forLogMessage(startedLines.postgres)),
    ),
    start(images.kafka, 'kafka.local', (kafka) =>
      kafka
        .withEnvironment(kafkaEnvironment(region, brokerOf(place)))
        .withExposedPorts({ container: consumerPort, host: ports.kafka })
        .withWaitStrategy(Wait.forLogMessage(startedLines.kafka)),
    ),
  ]);
  await links.join(region, `kafka-${region}`, kafka);

  const service = await start(images.region, 'region.local', (container) =>
    container
      .withCopyContentToContainer([{ content: shared.schema, target: configPath, mode: 0o444 }])
      .withEnvironment(regionEnvironment(region, { ...shared, password }))
      .withExposedPorts({ container: httpPort, host: ports.http })
      .withLogConsumer((log) =>
        createInterface({ input: log }).on('line', (line) => onProgress(`${region}: ${line}`)),
      )
      // Not ready yet: without the links, it would first wait for the other regions in vain.
      .withWaitStrategy(Wait.forHttp('/livez', httpPort).forStatusCode(200)),
  );
  await links.join(region, `region-${region}`, service);
  const url = urlOf(place);
  await untilReady(() => respondsOk(`${url}/readyz`));
  return { region, service, servers: { postgres, kafka }, url };
}

/** Returns the environment variables for the image apache/kafka. */
function kafkaEnvironment(region: string, broker: string): Readonly<Record<string, string>> {
  return {
    KAFKA_NODE_ID: '1',
    KAFKA_PROCESS_ROLES: 'broker,controller',
    KAFKA_CONTROLLER_QUORUM_VOTERS: '1@127.0.0.1:9093',
    KAFKA_LISTENERS: `LOCAL://0.0.0.0:9092,PEERS://0.0.0.0:9094,HOST://0.0.0.0:${consumerPort},CONTROLLER://127.0.0.1:9093`,
    KAFKA_ADVERTISED_LISTENERS: `LOCAL://kafka.local:9092,PEERS://kafka-${region}:9094,HOST://${broker}`,
    KAFKA_LISTENER_SECURITY_PROTOCOL_MAP:
      'LOCAL:PLAINTEXT,PEERS:PLAINTEXT,HOST:PLAINTEXT,CONTROLLER:PLAINTEXT',
    KAFKA_INTER_BROKER_LISTENER_NAME: 'LOCAL',
    KAFKA_CONTROLLER_LISTENER_NAMES: 'CONTROLLER',
    KAFKA_MESSAGE_MAX_BYTES: '4194304',
    KAFKA_REPLICA_FETCH_MAX_BYTES: '4194304',
    KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: '1',
    KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR: '1',
    KAFKA_TRANSACTION_STATE_LOG_MIN_ISR: '1',
    KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS: '0',
    KAFKA_HEAP_OPTS: '-Xms64m -Xmx256m',
  };
}

function regionEnvironment(
  region: string,
  { regions, keys, tokens, password }: Shared & { readonly password: string },
): Readonly<Record<string, string>> {
  const others = regions.filter((other) => other !== region);
  const kafka = [`${region}=kafka.local:9092`, ...others.map((other) => `${other}=kafka-${other}:9094`)];
  return {
    ATOLL_REGION: region,
    ATOLL_CONFIG: configPath,
    ATOLL_POSTGRES_URL: postgresUrlAt(`postgres:${postgresPort}`, password),
    ATOLL_KAFKA: kafka.join(';'),
    ATOLL_TRUST_NETWORK: 'true',
    ATOLL_PEERS: others.map((other) => `${other}=region-${other}:7420`).join(';'),
    ATOLL_ADVERTISE: 'region.local:7420',
    ATOLL_TOKENS: tokens,
    ...keyEnvironment(region, keys),
  };
}

async function freePort(): Promise<number> {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  server.close();
  await once(server, 'close');
  return port;
}

async function controlsOf(
  started: readonly StartedRegion[],
  links: RegionLinks,
  containers: Containers,
): Promise<Regions> {
  const { container } = await containers.docker.getContainerRuntimeClient();
  const find = (name: string, server?: Server) => {
    const found = started.find(({ region }) => region === name);
    if (found === undefined) throw new Error(`there is no region ${name}`);
    const target = server === undefined ? found.service : found.servers[server];
    return { url: found.url, target, control: container.getById(target.getId()) };
  };
  const reject = async (): Promise<void> => {
    throw new Error('regions in containers do not support this fault: start them without `image`');
  };
  return {
    cut: (region, from) => links.cut(region, from),
    heal: (region) => links.heal(region),
    cutClients: reject,
    slow: reject,
    cloneDatabase: reject,
    ...databaseFaultsBy(reject),
    async kill(region, server) {
      await find(region, server).control.kill();
    },
    async pause(region) {
      await find(region).control.pause();
    },
    async start(region, server) {
      const { control, target, url } = find(region, server);
      const { State } = await control.inspect();
      if (State.Paused) await control.unpause();
      else if (!State.Running) await control.start();
      await untilReady(
        server === undefined
          ? async () => (await respondsOk(`${url}/readyz`)) || needsJoin(url)
          : async () => (await target.exec(['sh', '-c', readyCommands[server]])).exitCode === 0,
      );
    },
    stop: () => containers.remove(),
  };
}

async function untilReady(isReady: () => Promise<boolean>): Promise<void> {
  const deadline = performance.now() + startMillisMax;
  while (!(await isReady())) {
    if (performance.now() > deadline) throw new Error(`not ready after ${startMillisMax} ms`);
    await sleep(pollMillis);
  }
}

async function respondsOk(url: string): Promise<boolean> {
  const response = await fetch(url).catch(() => undefined);
  return response?.ok === true;
}
