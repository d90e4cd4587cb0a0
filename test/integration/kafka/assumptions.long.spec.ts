import { execFile, spawn } from 'node:child_process';
import { randomBytes, X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { connect, getCACertificates, setDefaultCACertificates } from 'node:tls';
import { Admin as QuotaAdmin } from '@platformatic/kafka';
import type { Admin } from 'kafkajs';
import { afterAll, beforeAll, describe, expect, it, vi, type TestContext } from 'vitest';
import { checkKafka } from '@atoll/adapters/kafka/checks/check-kafka.js';
import type { ClusterSecurity } from '@atoll/adapters/kafka/cluster.js';
import { KafkaTransport } from '@atoll/adapters/kafka/kafka-transport.js';
import { ClusterClient } from '@atoll/adapters/kafka/client/cluster-client.js';
import { createTopics } from '@atoll/adapters/kafka/client/create-topics.js';
import type { KafkaSettings } from '@atoll/adapters/kafka/settings.js';
import { controlTopicOf } from '@atoll/adapters/kafka/topics.js';
import { kafkaPrefixOf } from '@atoll/core/lifecycle/deployment-name.js';
import { createRegionKeys, keyEnvironment } from '@atoll/devstack/regions/region-keys.js';
import { DeploymentProblems, type DeploymentProblem } from '@atoll/engine/ports/deployment-problems.js';
import { eventTopicOf, type OutgoingRecord } from '@atoll/engine/ports/transport.js';
import { CertificateAuthority } from '../../api/certificate-authority.js';
import { Door } from '../../api/door.js';
import { freePort } from '../../api/free-port.js';
import { sendRequest } from '../../api/http-client.js';
import { build } from '../../build.js';
import { nameOf, Receiver } from '../../contracts/transport-harness.js';
import { compiledModule, repositoryRoot } from '../../paths.js';
import { driverNames } from '../kafka-harness.js';
import { OwnDatabase } from '../own-database.js';
import { ScratchDatabase } from '../scratch-database.js';
import { sharedStack } from '../shared-stack.js';
import {
  certificate,
  connectAdmin,
  login,
  oauthLogin,
  startSecuredBroker,
  type SecuredBroker,
} from './secured-broker.js';

// Most tests only wait, for the next check or for a problem to last.
vi.setConfig({ maxConcurrency: 12 });

const shards = 2;
/** The cluster of us. That of eu is a broker of the shared stack. */
let broker: SecuredBroker;
let otherCluster: string;

beforeAll(async () => {
  otherCluster = sharedStack().regions[0]?.kafkaBrokers[0] ?? '';
  [broker] = await Promise.all([startSecuredBroker(otherCluster), build()]);
}, 300_000);
afterAll(() => broker.stop());

/** A broker learns of a new topic, setting or permission a moment after the request that made it. */
const eventually = <T>(check: () => T | Promise<T>): Promise<T> =>
  vi.waitFor(check, { timeout: 100_000, interval: 250 });

/** The settings of us in a new deployment, which has topics of its own. */
function newDeployment(more: Partial<KafkaSettings> = {}): KafkaSettings & { readonly deployment: string } {
  const deployment = `s${randomBytes(4).toString('hex')}`;
  const brokers = { us: [broker.addresses.plain] };
  return { driver: 'platformatic', region: 'us', brokers, shards, clientId: deployment, ...more, deployment };
}

const secured = (address: string, security: ClusterSecurity = {}): Partial<KafkaSettings> => ({
  brokers: { us: [address] },
  security: () => security,
});
const withLogin = (): Partial<KafkaSettings> => secured(broker.addresses.sasl, { sasl: login });
const textOf = ({ severity, problem, remedy }: DeploymentProblem): string =>
  `${severity}: ${problem}: ${remedy}`;
const matching = (patterns: readonly RegExp[]): readonly unknown[] =>
  patterns.map((pattern) => expect.stringMatching(pattern));

function expectProblems(settings: KafkaSettings, ...patterns: readonly RegExp[]): Promise<void> {
  return eventually(async () => expect((await checkKafka(settings)).map(textOf)).toEqual(matching(patterns)));
}

async function createTopic(
  topic: string,
  config: Record<string, string>,
  numPartitions = shards,
  admin: Admin = broker.admin,
): Promise<void> {
  const configEntries = Object.entries(config).map(([name, value]) => ({ name, value }));
  await admin.createTopics({ waitForLeaders: false, topics: [{ topic, numPartitions, configEntries }] });
  await eventually(async () => expect(await admin.listTopics()).toContain(topic));
}
const largeEnough = { 'max.message.bytes': '4194304' };

/** A transport that checks its clusters, and the warnings and errors that it logs. */
async function open({ onTestFinished }: TestContext, settings: KafkaSettings) {
  const logged: string[] = [];
  const log = (level: string, message: string): void =>
    void (/warn|error/.test(level) && logged.push(message));
  const telemetry = new DeploymentProblems(log);
  const transport = new KafkaTransport({
    ...settings,
    telemetry,
    log: ({ level, message }) => log(level, message),
  });
  onTestFinished(() => transport.close());
  await transport.open();
  const reports = (...patterns: readonly RegExp[]): Promise<void> =>
    eventually(() => expect(telemetry.current.map(textOf)).toEqual(matching(patterns)));
  const publish = (...records: readonly OutgoingRecord[]): Promise<void> =>
    transport.publish('us', 0, records);
  return { transport, logged, reports, publish };
}

function record(name: string, shard = 0, bytes = name.length): OutgoingRecord {
  const value = Buffer.alloc(bytes);
  value.write(name);
  return { shard, key: name, value, proof: Buffer.from(`proof of ${name}`) };
}

function readOwnTopic(transport: KafkaTransport): Receiver {
  const receiver = new Receiver();
  const subscription = transport.subscribe(receiver);
  for (const shard of [0, 1]) subscription.add('us', shard, 1);
  return receiver;
}

/** Processes of the real region service, in a new deployment. */
async function programs(
  { onTestFinished, onTestFailed }: TestContext,
  kafka: Readonly<Record<string, string>>,
) {
  const { deployment } = newDeployment();
  const regions = Object.keys(kafka);
  const keys = createRegionKeys(regions);
  const pairs = (entries: readonly (readonly [string, string])[]): string =>
    entries.map((entry) => entry.join('=')).join(';');
  const grpc = await Promise.all(
    regions.map(async (region) => [region, `127.0.0.1:${await freePort()}`] as const),
  );
  async function prepare(region: string, driver: string, scheme = 'http') {
    const database = await OwnDatabase.create(sharedStack(), 'us');
    onTestFinished(() => database.drop());
    const address = `127.0.0.1:${await freePort()}`;
    const http = `${scheme}://${address}`;
    const env = {
      PATH: process.env.PATH,
      NODE_COMPILE_CACHE: process.env.NODE_COMPILE_CACHE,
      ATOLL_DEPLOYMENT: deployment,
      ATOLL_REGION: region,
      ATOLL_SHARDS: String(shards),
      ATOLL_POSTGRES_URL: database.url,
      ATOLL_TRUST_STORAGE: 'true',
      ATOLL_KAFKA: pairs(Object.entries(kafka)),
      ATOLL_KAFKA_DRIVER: driver,
      ...(regions.length > 1 && { ATOLL_PEERS: pairs(grpc.filter(([name]) => name !== region)) }),
      ATOLL_HTTP: address,
      ATOLL_GRPC: new Map(grpc).get(region),
      ATOLL_CONFIG: compiledModule('api/schema.js'),
      ...keyEnvironment(region, keys),
    };
    const get = (url: string) => sendRequest(http, { method: 'GET', url });
    return {
      httpPort: Number(address.split(':')[1]),
      grpcPort: Number(env.ATOLL_GRPC?.split(':')[1]),
      get,
      write: (id: string, value: string) =>
        sendRequest(http, {
          method: 'PATCH',
          url: `/v1/entities/record/${id}`,
          body: JSON.stringify({ value }),
        }),
      metrics: async () => (await fetch(`${http}/metrics`)).text(),
      untilReady: () => eventually(async () => expect((await get('/readyz')).status).toBe(200)),
      status: () =>
        new Promise<{ failed: boolean; text: string }>((resolve) => {
          const args = [join(repositoryRoot, 'bin', 'atoll.js'), 'status', '--endpoint', `${region}=${http}`];
          execFile(process.execPath, args, (error, out, err) =>
            resolve({ failed: error !== null, text: out + err }),
          );
        }),
      start(more: Readonly<Record<string, string>> = {}) {
        const main = join(repositoryRoot, 'apps', 'region', 'dist', 'bundle', 'main.js');
        const child = spawn(process.execPath, [main], {
          env: { ...env, ...more },
          stdio: ['ignore', 'ignore', 'pipe'],
        });
        const exited = once(child, 'close');
        const stop = async (signal: NodeJS.Signals): Promise<void> => void (child.kill(signal), await exited);
        onTestFinished(() => stop('SIGKILL'));
        const lines: string[] = [];
        createInterface({ input: child.stderr }).on('line', (line) => lines.push(line));
        onTestFailed(() => console.error(lines.join('\n')));
        return { stop, complaints: () => lines.filter((line) => /"level":"(warn|error)"/.test(line)) };
      },
    };
  }
  return { deployment, prepare };
}

/** The files with the credentials of a region, and a database whose role only it uses. */
async function credentialFiles(
  { onTestFinished }: TestContext,
  region: string,
  account: string,
  authority: CertificateAuthority,
) {
  const folder = await mkdtemp(join(tmpdir(), 'atoll-credentials-'));
  onTestFinished(() => rm(folder, { recursive: true }));
  const database = await ScratchDatabase.create();
  onTestFinished(() => database.drop());
  const role = await database.createRole();
  await database.superuser.query(`grant create on database ${database.name} to ${role.name}`);
  const file = (name: string): string => join(folder, name);
  return {
    environment: {
      ATOLL_POSTGRES_URL: '',
      ATOLL_POSTGRES_URL_FILE: file('postgres'),
      ATOLL_KAFKA_SASL: JSON.stringify({
        us: { mechanism: 'scram-sha-256', username: account, passwordFile: file('kafka') },
      }),
      ATOLL_TLS: JSON.stringify({ cert: file('cert'), key: file('key'), ca: file('ca') }),
    },
    /**
     * Also changes the password in Postgres, and ends its connections.
     *
     * @returns the serial number of the new certificate
     */
    async renew(password: string): Promise<string> {
      const postgres = Object.assign(new URL(role.url), { password }).href;
      const texts = { ...(await authority.issue(region, 30)), postgres, kafka: password };
      for (const [name, text] of Object.entries(texts)) await writeFile(file(name), text);
      await database.superuser.query(`alter role ${role.name} password '${password}'`);
      await database.superuser.query(
        'select pg_terminate_backend(pid) from pg_stat_activity where usename = $1',
        [role.name],
      );
      return new X509Certificate(texts.cert).serialNumber;
    },
  };
}

describe('credentials that are renewed', () => {
  let authority: CertificateAuthority;
  beforeAll(async () => {
    authority = await CertificateAuthority.create();
    setDefaultCACertificates([...getCACertificates(), authority.cert]);
  });

  it.concurrent.for(driverNames)(
    'in their files let writes and replication with %s resume without a restart',
    { timeout: 300_000 },
    async (driver, context) => {
      const { prepare } = await programs(context, { us: broker.addresses.scram, eu: otherCluster });
      const prepareWithFiles = async (region: string) => {
        const program = await prepare(region, driver, 'https');
        const door = new Door(program.grpcPort);
        await door.open();
        context.onTestFinished(() => door.close());
        return { ...program, ...(await credentialFiles(context, region, driver, authority)), door };
      };
      const [us, eu] = [await prepareWithFiles('us'), await prepareWithFiles('eu')];
      const isIsolated = async () => (await us.get('/v1/admin/topology')).body.isolated;
      const published = async () =>
        Number(/^atoll_events_published_total\{.*to="us".*\} (\d+)$/m.exec(await eu.metrics())?.[1] ?? 0);
      const expectReplication = async (id: string): Promise<void> => {
        await eventually(async () => expect(await isIsolated()).toBe(false));
        // Events also arrive without Kafka, so this counts those that the broker has accepted.
        const before = await published();
        await eventually(async () => {
          expect((await eu.write(`${id}-eu`, 'A')).status).toBe(200);
          expect(await published()).toBeGreaterThan(before);
        });
        await eventually(async () => expect((await us.write(`${id}-us`, 'A')).status).toBe(200));
        await eventually(async () => expect((await us.get(`/v1/entities/record/${id}-eu`)).status).toBe(200));
        await eventually(async () => expect((await eu.get(`/v1/entities/record/${id}-us`)).status).toBe(200));
      };
      await Promise.all([broker.setPassword(driver, 'first'), us.renew('first'), eu.renew('first')]);
      const processes = [
        us.start({ ...us.environment, ATOLL_PEERS: `eu=${new URL(eu.door.url).host}` }),
        eu.start({ ...eu.environment, ATOLL_PEERS: `us=${new URL(us.door.url).host}` }),
      ];
      await expectReplication('before');

      await broker.setPassword(driver, 'second');
      await eventually(async () =>
        expect(JSON.stringify((await us.get('/v1/admin/topology')).body.problems)).toContain(
          'reject the password',
        ),
      );
      broker.scramDoor.breakConnections();
      await eventually(async () => expect(await isIsolated()).toBe(true));
      const [serialNumber] = await Promise.all([us.renew('second'), eu.renew('second')]);
      await eventually(async () => {
        const socket = connect({ host: '127.0.0.1', port: us.httpPort });
        await once(socket, 'secureConnect');
        const served = socket.getPeerX509Certificate()?.serialNumber;
        socket.destroy();
        expect(served).toBe(serialNumber);
      });
      for (const door of [broker.scramDoor, us.door, eu.door]) door.breakConnections();
      await expectReplication('after');
      expect(processes.flatMap((one) => one.complaints()).join()).not.toContain('the process is restarting');
    },
  );

  it.concurrent.for(driverNames)(
    'let %s publish and read while its token expires three times',
    async (driver, context) => {
      const seconds = 4;
      const security = () => ({ sasl: oauthLogin(driver, seconds) });
      const { transport, publish } = await open(
        context,
        newDeployment({ driver, brokers: { us: [broker.addresses.oauth] }, security }),
      );
      const receiver = readOwnTopic(transport);
      const expiredMillis = Date.now() + 3 * (seconds + 1) * 1000;
      for (let count = 0, isLast = false; !isLast; count += 1) {
        isLast = Date.now() > expiredMillis;
        await eventually(() => publish(record(`r${count}`)));
        await eventually(() => expect(receiver.distinctValues('us', 0)).toContain(`r${count}`));
      }
    },
  );
});

describe.concurrent('Kafka', () => {
  it('with its default size limit, compression and added partitions delays no write of the region service for ever', async (context) => {
    const { deployment, prepare } = await programs(context, { us: broker.addresses.plain, eu: otherCluster });
    const other = await connectAdmin(otherCluster);
    context.onTestFinished(() => other.disconnect());
    await createTopic(
      eventTopicOf('us', deployment),
      { 'compression.type': 'lz4', 'max.message.bytes': '1048588' },
      shards,
      other,
    );
    await createTopic(eventTopicOf('eu', deployment), { 'compression.type': 'lz4', ...largeEnough });
    const [us, eu] = [await prepare('us', 'platformatic'), await prepare('eu', 'kafkajs')];
    const first = us.start();
    eu.start();
    await Promise.all([us.untilReady(), eu.untilReady()]);

    const large = 'x'.repeat(1_048_500);
    for (const [id, value] of [
      ['large', large],
      ['a', 'A'],
      ['b', 'B'],
      ['c', 'C'],
    ] as const)
      await eventually(async () => expect((await us.write(id, value)).status).toBe(200));
    await eventually(async () => expect((await eu.write('d', 'D')).status).toBe(200));
    await eventually(async () =>
      expect((await eu.get('/v1/entities/record/large')).body.value.value === large).toBe(true),
    );
    await eventually(async () => expect((await us.get('/v1/entities/record/d')).status).toBe(200));
    await eventually(async () => {
      const metrics = await us.metrics();
      expect(
        Number(/^atoll_events_published_total\{.*to="eu".*\} (\d+)$/m.exec(metrics)?.[1]),
      ).toBeGreaterThanOrEqual(4);
      expect(metrics).toMatch(/^atoll_publish_backlog\{.*to="eu".*\} 0$/m);
    });

    await broker.admin.createPartitions({
      topicPartitions: [{ topic: eventTopicOf('us', deployment), count: 5 }],
    });
    const about = (pattern: RegExp): readonly string[] =>
      first.complaints().filter((line) => pattern.test(line));
    await eventually(() => expect(about(/5 partitions for 2 shards/)).toHaveLength(1));
    await eventually(() => expect(about(/max\.message\.bytes is 1048588/)).toHaveLength(1));
    for (const region of [us, eu])
      expect(await region.metrics()).not.toMatch(/^atoll_records_rejected_total\{.*unproven.*\} [1-9]/m);

    await first.stop('SIGINT');
    us.start();
    await us.untilReady();
    await eventually(async () =>
      expect((await us.status()).text).toMatch(
        /(?=.*5 partitions for 2 shards)(?=.*max\.message\.bytes is 1048588)/s,
      ),
    );
  });

  it('that requires credentials is named once in the log of the region service, and in its status', async (context) => {
    const us = await (await programs(context, { us: broker.addresses.plain })).prepare('us', 'platformatic');
    const first = us.start();
    await us.untilReady();
    await first.stop('SIGINT');
    const second = us.start({ ATOLL_KAFKA: `us=${broker.addresses.sasl}` });
    await us.untilReady();
    await eventually(async () =>
      expect(await us.status()).toEqual({
        failed: true,
        text: expect.stringMatching(/require credentials.*ATOLL_KAFKA_SASL/s),
      }),
    );
    expect(second.complaints().filter((line) => /kafka|cluster/i.test(line))).toEqual(
      matching([/require credentials.*ATOLL_KAFKA_SASL/]),
    );
  });

  for (const driver of driverNames) {
    it(`that rejects the timestamps of ${driver} is reported once`, async (context) => {
      const settings = newDeployment({ driver });
      await createTopic(eventTopicOf('us', settings.deployment), {
        ...largeEnough,
        'message.timestamp.before.max.ms': '0',
        'message.timestamp.after.max.ms': '0',
      });
      const { publish, reports, logged } = await open(context, settings);
      // A large record takes more than the allowed 0 ms.
      const publishing = setInterval(
        () => void publish(record('a', 0, 2_000_000)).catch(() => undefined),
        2_000,
      );
      await reports(/^error: .*timestamp.*message\.timestamp\.before\.max\.ms/).finally(() =>
        clearInterval(publishing),
      );
      expect(logged.filter((line) => /timestamp/.test(line))).toHaveLength(1);
    });

    it(`that does not let ${driver} read is reported once, and read as soon as it does`, async (context) => {
      const settings = newDeployment({ ...withLogin(), driver });
      const prefix = kafkaPrefixOf(settings.deployment);
      await broker.allow('GROUP', prefix, ['READ']);
      await broker.allow('TOPIC', prefix, ['CREATE', 'WRITE', 'DESCRIBE_CONFIGS']);
      await expectProblems(settings, /is missing permissions: Read on/);
      const { transport, publish, reports, logged } = await open(context, settings);
      await eventually(() => publish(record('a')));
      const receiver = readOwnTopic(transport);
      await reports(/^error: the account is missing permissions: Read on .*events\.us, .*control/);
      await eventually(() => expect(transport.isConnected()).toBe(false));
      await broker.allow('TOPIC', prefix, ['READ']);
      await eventually(() => expect(receiver.distinctValues('us', 0)).toEqual(['a']));
      await reports();
      expect(transport.isConnected()).toBe(true);
      expect(logged.filter((line) => /permission/.test(line))).toHaveLength(1);
    });

    it(`takes the other records of ${driver} if one is too large, also where its settings cannot be read`, async (context) => {
      const settings = newDeployment({ ...withLogin(), driver });
      await createTopic(eventTopicOf('us', settings.deployment), {});
      await broker.allow('GROUP', kafkaPrefixOf(settings.deployment), ['READ']);
      await broker.allow('TOPIC', kafkaPrefixOf(settings.deployment), ['CREATE', 'READ', 'WRITE']);
      await expectProblems(settings, /DescribeConfigs/);
      const { transport, publish, reports } = await open(context, settings);
      await eventually(() =>
        publish(record('a'), record('large', 1, 2_000_000), record('b'), record('c', 1)),
      );
      const receiver = readOwnTopic(transport);
      await eventually(() =>
        expect([0, 1].map((shard) => receiver.distinctValues('us', shard))).toEqual([['a', 'b'], ['c']]),
      );
      await reports(/DescribeConfigs/, /^warning: .*rejected a record of 2000000 bytes.*max\.message\.bytes/);
    });

    it(`with each compression.type is read by ${driver}`, async (context) => {
      for (const compression of ['gzip', 'snappy', 'lz4', 'zstd']) {
        const settings = newDeployment({ driver });
        await createTopic(eventTopicOf('us', settings.deployment), {
          ...largeEnough,
          'compression.type': compression,
          'message.timestamp.type': 'LogAppendTime',
        });
        const { transport, publish } = await open(context, settings);
        const records = [record('large', 0, 3 * 1024 * 1024), record('a'), record('b')];
        await eventually(() => publish(...records));
        const receiver = readOwnTopic(transport);
        await eventually(() => expect(receiver.distinctValues('us', 0)).toEqual(['large', 'a', 'b']));
        for (const { value, proof } of records)
          expect(
            receiver.records.some(
              (one) =>
                Buffer.compare(one.value, value) === 0 && Buffer.compare(one.proof ?? value, proof) === 0,
            ),
          ).toBe(true);
        expect(
          (await eventually(() => transport.lastOwnRecords())).map(({ value }) => nameOf(value)),
        ).toEqual(['b']);
        await transport.close();
      }
    });

    it(`gets no record of ${driver} in a wrong partition after a topic was created again with too few`, async (context) => {
      const settings = newDeployment({ driver });
      const topic = eventTopicOf('us', settings.deployment);
      const { publish, reports } = await open(context, settings);
      await eventually(() => publish(record('a', 1)));
      await broker.admin.deleteTopics({ topics: [topic] });
      await eventually(async () => expect(await broker.admin.listTopics()).not.toContain(topic));
      await createTopic(topic, largeEnough, 1);
      await expect(publish(record('b', 1))).rejects.toThrow();
      await reports(/^error: .*1 partitions, but there are 2 shards.*--partitions 2/);
      await broker.admin.createPartitions({ topicPartitions: [{ topic, count: 2 }] });
      await eventually(() => publish(record('b', 1)));
      await reports();
    });
  }

  it('gets its control topic again after it was deleted', async (context) => {
    const settings = newDeployment();
    const { transport } = await open(context, settings);
    const write = (): Promise<void> => transport.writeControlRecord('us', Uint8Array.of(1), Uint8Array.of(2));
    await eventually(write);
    await broker.admin.deleteTopics({ topics: [controlTopicOf(settings.deployment)] });
    await eventually(async () =>
      expect(await broker.admin.listTopics()).not.toContain(controlTopicOf(settings.deployment)),
    );
    await eventually(write);
  });

  it('gets a topic without the settings that it rejects, and with the others', async () => {
    const name = eventTopicOf('us', newDeployment().deployment);
    await ClusterClient.use('test', { brokers: [broker.addresses.plain] }, (admin) =>
      createTopics(admin, [
        { name, partitions: 1, replicationFactor: 1, config: { 'not.allowed': '1', 'retention.ms': '-1' } },
      ]),
    );
    await eventually(async () => {
      const configs = await ClusterClient.use('test', { brokers: [broker.addresses.plain] }, (admin) =>
        admin.configs([name]),
      );
      expect(configs.get(name)).toContainEqual(['retention.ms', '-1']);
    });
  });
});

describe.concurrent('the check of Kafka', () => {
  const { cert: ca } = certificate;

  it('finds nothing and creates nothing before the first start, and finds nothing after it', async (context) => {
    const settings = newDeployment({
      brokers: { us: [broker.addresses.mutual], eu: [otherCluster] },
      security: (region) => (region === 'us' ? { tls: { ca, ...certificate } } : undefined),
    });
    await expectProblems(settings, /is missing permissions: Describe and Read and Write on .*events\.us/);
    const allowed = { ...settings, brokers: { ...settings.brokers, us: [broker.addresses.tls] } };
    await expectProblems(allowed);
    expect((await broker.admin.listTopics()).filter((name) => name.includes(settings.deployment))).toEqual(
      [],
    );
    await open(context, allowed);
    await expectProblems(allowed);
  });

  it.each<[keyof SecuredBroker['addresses'], ClusterSecurity, RegExp]>([
    ['sasl', {}, /require credentials \(SASL with PLAIN\).*ATOLL_KAFKA_SASL with the mechanism plain/],
    ['sasl', { sasl: { ...login, password: 'wrong' } }, /reject the password of the account atoll/],
    [
      'sasl',
      { sasl: { ...login, mechanism: 'scram-sha-512' } },
      /not accept the SASL mechanism scram-sha-512, only PLAIN/,
    ],
    ['oauth', { sasl: oauthLogin('atoll', -60) }, /reject the token.*tokenFile/],
    ['plain', { sasl: login }, /has no SASL/],
    ['plain', { tls: { ca } }, /has no TLS/],
    ['tls', {}, /requires TLS: set ATOLL_KAFKA_TLS/],
    ['tls', { tls: {} }, /certificate of .* is not accepted: self.signed/],
    ['mutual', { tls: { ca } }, /requires a client certificate/],
    ['hidden', {}, /advertises the address 127.0.0.1:1, which cannot be reached.*advertised\.listeners/],
    ['misleading', {}, /which leads to another cluster/],
  ])('names why it cannot use the listener %s (%#)', async (listener, security, cause) => {
    await expectProblems(
      newDeployment(secured(broker.addresses[listener], security)),
      new RegExp(`^error: .*${cause.source}`),
    );
  });

  it('names an address without a broker', async () => {
    await expectProblems(newDeployment(secured('127.0.0.1:1')), /^error: no broker responds at 127.0.0.1:1/);
  });

  it('names each permission that is missing', async (context) => {
    const settings = newDeployment({ ...withLogin(), driver: 'kafkajs' });
    const prefix = kafkaPrefixOf(settings.deployment);
    await expectProblems(
      settings,
      /is missing permissions: Describe and Read and Write on/,
      /Read on the consumer groups/,
    );
    await broker.allow('GROUP', prefix, ['READ']);
    await broker.allow('TOPIC', prefix, ['READ']);
    await expectProblems(
      settings,
      /topics are missing, and the account is missing permissions: Create and Write on/,
    );
    await open(context, { ...settings, ...secured(broker.addresses.plain) });
    await expectProblems(
      settings,
      /: the account is missing permissions: Write on/,
      /^warning: .*DescribeConfigs/,
    );
    await broker.allow('TOPIC', prefix, ['WRITE', 'DESCRIBE_CONFIGS']);
    await expectProblems(settings);
  });

  it('names a public topic that the account may not write', async (context) => {
    const settings = newDeployment({ ...withLogin(), publishedTypes: ['order'] });
    const prefix = kafkaPrefixOf(settings.deployment);
    await open(context, { ...settings, ...secured(broker.addresses.plain) });
    for (const name of ['events', 'control']) await broker.allow('TOPIC', prefix + name, ['ALL']);
    await expectProblems(settings, /is missing permissions: Describe and Write on \S+public\.order/);
  });

  it('names the settings of topics', async () => {
    const settings = newDeployment();
    await createTopic(eventTopicOf('us', settings.deployment), {
      'cleanup.policy': 'compact',
      'min.insync.replicas': '2',
      'segment.bytes': '2000000',
    });
    await createTopic(controlTopicOf(settings.deployment), {}, 1);
    await expectProblems(
      settings,
      /max\.message\.bytes is 1048588/,
      /segment\.bytes is 2000000/,
      /cleanup\.policy/,
      /retention\.ms=-1/,
      /min\.insync\.replicas/,
    );
  });

  it('names a replication factor that the cluster cannot have', async () => {
    await expectProblems(
      newDeployment({ replicationFactor: 3 }),
      /^error: .*does not create.*replication factor of 3.*ATOLL_KAFKA_REPLICATION_FACTOR/,
    );
  });

  it('names a quota', async (context) => {
    const settings = newDeployment();
    const admin = new QuotaAdmin({ clientId: 'operator', bootstrapBrokers: [broker.addresses.plain] });
    context.onTestFinished(() => admin.close());
    const entities = [{ entityType: 'client-id', entityName: settings.clientId } as const];
    await admin.alterClientQuotas({
      entries: [{ entities, ops: [{ key: 'producer_byte_rate', value: 1024, remove: false }] }],
    });
    const { publish } = await open(context, settings);
    await eventually(async () => {
      await publish(record('a', 0, 100_000)).catch(() => undefined);
      expect((await checkKafka(settings)).map(textOf)).toEqual(
        matching([/^warning: a quota.*producer_byte_rate/]),
      );
    });
  });

  it('names two addresses of one cluster', async (context) => {
    const settings = newDeployment({
      brokers: { us: [broker.addresses.plain], eu: [broker.addresses.tls] },
      security: (region) => (region === 'eu' ? { tls: { ca } } : undefined),
    });
    await open(context, settings);
    await expectProblems(settings, /addresses of eu and us .* lead to the same cluster/);
  });

  it('names swapped addresses, and stops a region that has fewer shards than the others', async (context) => {
    const [own, other] = [[broker.addresses.plain], [otherCluster]];
    const us = newDeployment({ brokers: { us: own, eu: other } });
    const { transport } = await open(context, us);
    const heartbeat = Buffer.from(JSON.stringify({ region: 'us', shardCount: shards }));
    await eventually(() => transport.writeControlRecord('us', heartbeat, Uint8Array.of(0)));
    const eu = { ...us, region: 'eu' };
    await expectProblems(eu);
    await expectProblems(
      { ...eu, brokers: { us: other, eu: own } },
      /names for eu has recent heartbeats of us/,
    );
    await open(context, eu);
    await expect(open(context, { ...eu, shards: 1 })).rejects.toThrow(/us has 2 shards and eu has 1/);
  });
});
