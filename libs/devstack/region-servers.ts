import { existsSync } from 'node:fs';
import { rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { databaseFaults, type DatabaseFaults, type StackPart } from './dev-stack.js';
import { makeOpenDirectory } from './system/directories.js';
import { DevStackError } from './errors.js';
import {
  backUpPostgres,
  copyPostgresData,
  preparePostgresData,
  startPostgres,
  type PostgresServerOptions,
} from './servers/postgres.js';
import { prepareKafkaData, startKafka, type KafkaBrokerOptions } from './servers/kafka-broker.js';
import type { StackResources } from './processes/stack-resources.js';
import { descendants, isAlive, isSuspended, signal, type ProcessIdentity } from './processes/processes.js';
import { restartable } from './processes/restartable.js';
import { copyTree } from './servers/copy-tree.js';

interface FaultsOfServer extends Readonly<Record<keyof DatabaseFaults, () => Promise<void>>> {
  cloneDatabase(sourcePort: number): Promise<void>;
}

/**
 * A backup contains the leases of its source, and a region rejects a clone until they expire: `leaseMillis`
 * of the engine.
 */
const leaseMillis = 3_000;

/** A Postgres or Kafka server that can be killed and started again. */
export interface Server {
  pid(): number | undefined;
  start(): Promise<void>;
  kill(): Promise<void>;
  /** Kills the server and its standby. */
  killAll(): Promise<void>;
  readonly faults: FaultsOfServer;
}

/** Faults that a server does not have. */
function rejected(message: string): FaultsOfServer {
  const reject = async (): Promise<void> => {
    throw new DevStackError('bad_option', message);
  };
  return Object.fromEntries(
    [...databaseFaults, 'cloneDatabase'].map((name) => [name, reject]),
  ) as unknown as FaultsOfServer;
}

/** A server outside the stack. It can be neither started nor killed. */
export function externalServer(region: string, part: StackPart): Server {
  const reject = async (): Promise<void> => {
    throw new DevStackError(
      'bad_option',
      `the ${part} server of ${region} is not part of the stack: it cannot be started or killed`,
    );
  };
  const faults = rejected(
    `the ${part} server of ${region} is not part of the stack: faults cannot be injected into it`,
  );
  return { pid: () => undefined, start: reject, kill: reject, killAll: reject, faults };
}

interface ServerContext {
  readonly region: string;
  /** The region's directory. Each server has a directory in it. */
  readonly directory: string;
  readonly logDirectory: string;
  readonly resources: StackResources;
}

interface Standby {
  readonly kind: 'synchronous' | 'asynchronous';
  readonly port: number;
}

export async function postgresServer(
  context: ServerContext &
    Pick<PostgresServerOptions, 'port' | 'template' | 'password' | 'databases' | 'settings'> & {
      readonly standby: Standby | undefined;
    },
): Promise<Server> {
  const { region, directory, logDirectory, resources, port, template, password, databases, settings } =
    context;
  const options = {
    region,
    port,
    template,
    resources,
    password,
    databases,
    settings,
    dataDirectory: join(directory, 'postgres'),
    logFile: join(logDirectory, `${region}-postgres.log`),
  };
  makeOpenDirectory(directory);
  await preparePostgresData(options);
  if (context.standby === undefined) return singlePostgres(options);
  const standby = {
    ...options,
    dataDirectory: join(directory, 'postgres-standby'),
    logFile: join(logDirectory, `${region}-postgres-standby.log`),
  };
  await copyPostgresData(standby, options.dataDirectory);
  return postgresPair(options, standby, context.standby);
}

/** A Postgres whose data can be replaced. */
function singlePostgres(options: PostgresServerOptions): Server {
  const { region, dataDirectory, resources } = options;
  const { running, start, kill } = restartable(() => startPostgres(options));
  const snapshot = `${dataDirectory}-snapshot`;
  const replaceData = async (copy: () => Promise<void>): Promise<void> => {
    await kill();
    // It can take seconds, and the links and load balancers of all regions run in this process.
    await rm(dataDirectory, { recursive: true, force: true });
    await copy();
    await start();
  };
  return {
    pid: () => running()?.identity.pid,
    start,
    kill,
    killAll: kill,
    faults: {
      ...rejected(`Postgres of ${region} has no standby`),
      async takeSnapshot() {
        await rm(snapshot, { recursive: true, force: true });
        const copy = (): Promise<void> => copyTree({ from: dataDirectory, to: snapshot, resources });
        const server = running();
        await (server === undefined ? copy() : whileSuspended(server.identity, copy));
        // A server that starts with the copy would take the original for itself.
        await rm(join(snapshot, 'postmaster.pid'), { force: true });
      },
      async restoreSnapshot() {
        if (!existsSync(snapshot))
          throw new DevStackError('not_found', `Postgres of ${region} has no snapshot`);
        await replaceData(() => copyPostgresData(options, snapshot));
      },
      eraseDatabase: () => replaceData(() => preparePostgresData(options)),
      async cloneDatabase(sourcePort) {
        const backup = `${dataDirectory}-clone`;
        await rm(backup, { recursive: true, force: true });
        await backUpPostgres(options, { sourcePort, to: backup });
        await Promise.all([replaceData(() => rename(backup, dataDirectory)), sleep(leaseMillis)]);
      },
    },
  };
}

/** Suspends a server and its children, so that a copy of its files is of one moment. */
async function whileSuspended(server: ProcessIdentity, work: () => Promise<void>): Promise<void> {
  signal(server, 'SIGSTOP');
  const suspended = [server, ...descendants([server])];
  try {
    for (const one of suspended) signal(one, 'SIGSTOP');
    while (suspended.some((one) => isAlive(one) && !isSuspended(one.pid))) await sleep(5);
    await work();
  } finally {
    for (const one of suspended.reverse()) signal(one, 'SIGCONT');
  }
}

/**
 * A Postgres with a standby. The standby begins as a copy of the stopped primary, so it needs no base backup:
 * it streams everything since then.
 */
function postgresPair(
  options: PostgresServerOptions,
  standby: PostgresServerOptions,
  { kind, port }: Standby,
): Server {
  const { region } = options;
  const settings = {
    ...options.settings,
    ...(kind === 'synchronous' && { synchronous_standby_names: '*' }),
  };
  const primary = restartable(() => startPostgres({ ...options, settings }));
  const follower = restartable(() => startPostgres({ ...standby, port, standbyOf: options.port }));
  const promoted = restartable(() => startPostgres({ ...standby, isPromoted: true }));
  let serving = primary;
  let isStandbyLost = false;
  return {
    pid: () => serving.running()?.identity.pid,
    async start() {
      await serving.start();
      if (serving === primary && !isStandbyLost) await follower.start();
    },
    kill: () => serving.kill(),
    killAll: async () => void (await Promise.all([primary, follower, promoted].map((one) => one.kill()))),
    faults: {
      ...rejected(`Postgres of ${region} has a standby, so its data cannot be replaced`),
      async failOver() {
        if (serving === promoted)
          throw new DevStackError('bad_option', `Postgres of ${region} has no standby any more`);
        await Promise.all([primary.kill(), follower.kill()]);
        serving = promoted;
        await promoted.start();
      },
      async loseStandby() {
        if (kind === 'synchronous')
          throw new DevStackError(
            'bad_option',
            `the standby of ${region} is synchronous: without it, Postgres confirms no commit`,
          );
        isStandbyLost = true;
        await follower.kill();
      },
      async returnToOldServer() {
        if (serving === primary)
          throw new DevStackError('bad_option', `the standby of ${region} was not promoted`);
        await promoted.kill();
        // Its standby has another history now.
        isStandbyLost = true;
        serving = primary;
        await primary.start();
      },
    },
  };
}

export async function kafkaServer(
  context: ServerContext & Pick<KafkaBrokerOptions, 'addresses' | 'template' | 'settings'>,
): Promise<Server> {
  const { region, directory, logDirectory, resources, addresses, template, settings } = context;
  const options = {
    region,
    addresses,
    template,
    settings,
    resources,
    dataDirectory: join(directory, 'kafka'),
    logFile: join(logDirectory, `${region}-kafka.log`),
  };
  await prepareKafkaData(options);
  const { running, start, kill } = restartable(() => startKafka(options));
  const faults = rejected(`Kafka of ${region} is not a database`);
  return { pid: () => running()?.identity.pid, start, kill, killAll: kill, faults };
}
