import { once } from 'node:events';
import { readFile } from 'node:fs/promises';
import { connect, createServer, type Socket } from 'node:net';
import { join } from 'node:path';
import { beforeAll, describe, expect, it, type TestContext } from 'vitest';
import { createRegionKeys, keyEnvironment } from '@atoll/devstack/regions/region-keys.js';
import type { DeploymentProblem } from '@atoll/engine/ports/deployment-problems.js';
import { threadPoolSizeMin } from '@atoll/region/config/thread-pool.js';
import { freePort } from '../../api/free-port.js';
import { build } from '../../build.js';
import { compiledModule, repositoryRoot } from '../../paths.js';
import { driverNames } from '../kafka-harness.js';
import { execute, OwnDatabase } from '../own-database.js';
import { sharedStack } from '../shared-stack.js';
import { until } from '../until.js';
import type { ServiceReport } from './lost-dns-service.js';
import { nameInHostsFile, searchDomain, startNameServer, type NodeProcess } from './name-server.js';

const bundle = join(repositoryRoot, 'apps', 'region', 'dist', 'bundle');
const serviceProgram = compiledModule('integration/faults/lost-dns-service.js');
/** Far less than a lookup without a response takes. */
const millisMax = 45_000;
const lostBrokers = ['kafka-1.lost.test', 'kafka-2.lost.test', 'kafka-3.lost.test'];
const lostNames = [...lostBrokers, 'eu.lost.test'];

beforeAll(build, 300_000);

/** The region us, all of whose addresses are host names. Nothing listens at the addresses of eu. */
async function deploy(context: TestContext, driver = 'platformatic') {
  const names = await startNameServer(context);
  const stack = sharedStack();
  const database = await OwnDatabase.create(stack, 'us');
  context.onTestFinished(() => database.drop());
  for (const name of ['postgres.us.test', 'kafka.us.test', 'atoll.us.test', 'own.us.test', ...lostNames])
    names.records.set(name, '127.0.0.1');
  const postgresUrl = Object.assign(new URL(database.url), { hostname: 'postgres.us.test' });
  const ownBroker = stack.regions[0]!.kafkaBrokers[0]!.replace(/.*:/, 'kafka.us.test:');
  const settings = {
    ATOLL_REGION: 'us',
    ATOLL_POSTGRES_URL: postgresUrl.href,
    ATOLL_TRUST_STORAGE: 'true',
    ATOLL_TRUST_NETWORK: 'true',
    ATOLL_KAFKA: `us=${ownBroker};eu=${lostBrokers.map((name) => `${name}:1`).join()}`,
    ATOLL_KAFKA_DRIVER: driver,
    ATOLL_PEERS: 'eu=eu.lost.test:1',
    ATOLL_HTTP: '127.0.0.1:0',
    ATOLL_STOP_DELAY_SECONDS: '0',
    ATOLL_CONFIG: compiledModule('api/schema.js'),
    ...keyEnvironment('us', createRegionKeys(['us', 'eu'])),
  };
  const start = async (program: string, more?: NodeJS.ProcessEnv): Promise<NodeProcess> => {
    const port = await freePort();
    const own = { ATOLL_GRPC: `127.0.0.1:${port}`, ATOLL_ADVERTISE: `atoll.us.test:${port}` };
    return names.startNode([join(bundle, program)], { ...settings, ...own, ...more });
  };
  return {
    names,
    start,
    postgresPort: Number(postgresUrl.port),
    async startProcess(more?: NodeJS.ProcessEnv) {
      const started = await start('main.js', more);
      await waitFor(started, () => started.output.out.includes('\n'));
      return { started, url: (JSON.parse(started.output.out) as { http: string }).http };
    },
    closeConnections: () =>
      execute(
        database.url,
        `select pg_terminate_backend(pid, 10000) from pg_stat_activity
         where datname = current_database() and application_name like 'atoll %'`,
      ),
  };
}

function waitFor({ output }: NodeProcess, condition: () => boolean | Promise<boolean>): Promise<void> {
  return until(condition, { millisMax, pollMillis: 100, diagnosis: async () => output.err.slice(-2_000) });
}

/** The statuses of writes to 16 entities. */
async function write(url: string): Promise<readonly number[]> {
  const request = {
    method: 'PATCH',
    headers: { 'content-type': 'application/json' },
    body: '{"coupon":"A"}',
  };
  const statuses = Array.from({ length: 16 }, async (_, id) => {
    const response = await fetch(`${url}/v1/entities/cart/${id}`, request);
    await response.arrayBuffer();
    return response.status;
  });
  return Promise.all(statuses);
}

const takesWrites = async (url: string) => (await write(url)).every((status) => status === 200);

/** The severity of each name that the status lists. */
async function unresolvedIn(url: string): Promise<Record<string, string>> {
  const response = await fetch(`${url}/v1/admin/topology`);
  const { problems } = (await response.json()) as { problems: DeploymentProblem[] };
  const entries = problems
    .filter(({ subject }) => subject === 'DNS')
    .map(({ problem, severity }) => [/host name (\S+) does not resolve/.exec(problem)?.[1], severity]);
  return Object.fromEntries(entries) as Record<string, string>;
}

describe('while the names of a lost region get no answer', () => {
  it.for(driverNames)(
    'a region with %s reconnects to its Postgres, starts a process, lists the names and stops',
    async (driver, context) => {
      const us = await deploy(context, driver);
      const first = await us.startProcess();
      const environment = await readFile(`/proc/${first.started.child.pid}/environ`, 'utf8');
      us.names.silent.add('.lost.test');
      await waitFor(first.started, () => us.names.ignored.size >= 2);

      expect(await us.closeConnections()).not.toEqual([]);
      await waitFor(first.started, () => takesWrites(first.url));
      expect(environment.split('\0')).toContain(`UV_THREADPOOL_SIZE=${threadPoolSizeMin}`);
      await expect
        .poll(() => unresolvedIn(first.url), { timeout: millisMax, interval: 500 })
        .toEqual(Object.fromEntries(lostNames.map((name) => [name, 'warning'])));

      const second = await us.startProcess();
      await waitFor(second.started, () => takesWrites(second.url));
      for (const { started } of [first, second]) {
        started.child.kill('SIGTERM');
        await waitFor(started, () => started.exitCode !== undefined);
        expect(started.exitCode, started.output.err).toBe(0);
      }
    },
  );

  it('the doctor blames these names only, and exits', async (context) => {
    const us = await deploy(context);
    us.names.silent.add('.lost.test');
    const doctor = await us.start('doctor.js', {
      ATOLL_ISSUERS: '{ company: { issuer: a, audience: b, keys: https://issuer.lost.test/keys } }',
    });
    await waitFor(doctor, () => doctor.exitCode !== undefined);
    expect(doctor.output.out).toMatch(/^ok +Postgres +version/m);
    expect(doctor.output.out).toMatch(/issuer company .*the host name issuer\.lost\.test does not resolve/);
    expect(doctor.output.out).toMatch(/Kafka of eu .*the host name does not resolve/);
    expect(doctor.output.out).toMatch(/region eu .*the host name eu\.lost\.test does not resolve/);
  });

  it('the client leaves its service a thread for lookups, and reaches the other names', async (context) => {
    const us = await deploy(context);
    const { port } = new URL((await us.startProcess()).url);
    us.names.records.set(`short.${searchDomain}`, '127.0.0.1');
    const service = us.names.startNode([serviceProgram]);
    const writeThrough = async (hosts: readonly string[]): Promise<ServiceReport> => {
      service.output.out = '';
      service.child.stdin.write(`${JSON.stringify(hosts.map((host) => `http://${host}:${port}`))}\n`);
      await waitFor(service, () => service.output.out.includes('\n'));
      return JSON.parse(service.output.out) as ServiceReport;
    };
    const known = ['a', 'b', 'c', 'd', 'e'].map((label) => `${label}.known.lost.test`);
    const never = ['a', 'b', 'c', 'd', 'e'].map((label) => `${label}.never.lost.test`);
    const others = ['atoll.us.test', 'short', nameInHostsFile];
    for (const name of known) us.names.records.set(name, '127.0.0.1');
    expect((await writeThrough(known)).writes).toEqual(known.map(() => 'written'));

    us.names.silent.add('.lost.test');
    expect(await writeThrough([...never, ...known, ...others, 'unknown.us.test'])).toEqual({
      writes: [
        ...never.map((name) => expect.stringContaining(`the host name ${name}`)),
        ...[...known, ...others].map(() => 'written'),
        expect.stringContaining('unknown.us.test does not resolve: it is not known'),
      ],
      ownLookup: '127.0.0.1',
      isLookupReplaced: false,
    });
  });

  it('a service exits without the lookups that its closed clients have queued', async (context) => {
    const names = await startNameServer(context);
    // The first lookup ends after the service has closed its clients.
    const service = names.startNode([serviceProgram], { RES_OPTIONS: 'timeout:7 attempts:1' });
    const urls = ['a', 'b', 'c', 'd', 'e'].map((label) => `http://${label}.lost.test`);
    names.silent.add('.lost.test');
    names.records.set('own.us.test', '127.0.0.1');
    service.child.stdin.end(`${JSON.stringify(urls)}\n`);
    await waitFor(service, () => service.exitCode !== undefined);
    expect(service.output.out.trim().split('\n').at(-1)).toBe('0');
  });
});

/** Another address of the same Postgres. */
async function forwardFrom(context: TestContext, host: string, port: number) {
  const sockets: Socket[] = [];
  const server = createServer((socket) => {
    const postgres = connect(port, '127.0.0.1');
    sockets.push(socket, postgres);
    for (const end of [socket, postgres]) end.on('error', () => undefined);
    socket.pipe(postgres).pipe(socket);
  });
  await once(server.listen(port, host), 'listening');
  const close = (): void => {
    server.close();
    for (const socket of sockets) socket.destroy();
  };
  context.onTestFinished(close);
  return { close };
}

describe('the name of Postgres', () => {
  it('is followed to a new address, which stays in use when the name server is silent', async (context) => {
    const us = await deploy(context);
    const primary = await forwardFrom(context, '127.54.0.1', us.postgresPort);
    await forwardFrom(context, '127.54.0.2', us.postgresPort);
    us.names.records.set('postgres.us.test', '127.54.0.1');
    us.names.silent.add('.lost.test');
    const { started, url } = await us.startProcess();

    us.names.records.set('postgres.us.test', '127.54.0.2');
    primary.close();
    await waitFor(started, () => takesWrites(url));

    us.names.silent.add('.us.test');
    await us.closeConnections();
    await waitFor(started, () => takesWrites(url));
    await expect
      .poll(() => unresolvedIn(url), { timeout: millisMax, interval: 500 })
      .toMatchObject({ 'postgres.us.test': 'warning', 'eu.lost.test': 'error' });
  });

  it('is in the log of a process that cannot start without it', async (context) => {
    const us = await deploy(context);
    us.names.silent.add('.us.test');
    const started = await us.start('main.js');
    await waitFor(started, () => started.output.err.includes('the database is not responding yet'));
    expect(started.output.err).toMatch(/host name postgres\.us\.test does not resolve.*check the DNS record/);
  });
});
