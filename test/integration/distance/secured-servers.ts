import { randomBytes } from 'node:crypto';
import { chownSync, statSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { setDefaultCACertificates } from 'node:tls';
import type { CertificateFiles } from '@atoll/adapters/grpc/tls-certificates.js';
import type { KafkaDriverName } from '@atoll/adapters/kafka/settings.js';
import { settleAll } from '@atoll/devstack/system/settle-all.js';
import { superuserUrl } from '@atoll/devstack/servers/postgres.js';
import { startStack, type OwnedDevStack } from '@atoll/devstack/stack.js';
import { CertificateAuthority } from '../../api/certificate-authority.js';
import { freePort } from '../../api/free-port.js';
import { compiledModule } from '../../paths.js';
import { openFaultHarness, type FaultHarness } from '../faults/fault-harness.js';
import { setScramPassword } from '../kafka/secured-broker.js';
import { startBrokers, type Broker } from '../kafka/start-brokers.js';
import { execute } from '../own-database.js';

export const regions = ['us', 'eu'] as const;
export type Region = (typeof regions)[number];
export const otherOf = (region: Region): Region => (region === 'us' ? 'eu' : 'us');

const brokerCounts = { us: 1, eu: 3 };
const login = { mechanism: 'scram-sha-256', username: 'atoll', password: randomBytes(12).toString('hex') };
/** The doctor warns of a certificate that expires soon. */
const certificateDays = 90;
const host = '127.0.0.1';

const brokerSettings = {
  'sasl.enabled.mechanisms': 'SCRAM-SHA-256',
  'listener.name.near.scram-sha-256.sasl.jaas.config':
    'org.apache.kafka.common.security.scram.ScramLoginModule required;',
  'listener.name.far.scram-sha-256.sasl.jaas.config':
    'org.apache.kafka.common.security.scram.ScramLoginModule required;',
  // The defaults of Kafka, which the development stack shortens.
  'group.initial.rebalance.delay.ms': '3000',
  'broker.session.timeout.ms': '9000',
  'broker.heartbeat.interval.ms': '2000',
  // By default, a restarted broker leads no partition for up to 5 minutes, and so no client would use it.
  'leader.imbalance.check.interval.seconds': '5',
};

type Defer = (cleanup: () => Promise<void> | void) => void;

export interface SecuredServers {
  brokersOf(region: Region): readonly Broker[];
  /** Starts the regions of a new deployment, which has no topics yet, and waits until they are ready. */
  deploy(driver: KafkaDriverName, roundTripMillis: number): Promise<FaultHarness>;
}

/**
 * Starts the servers of two regions as production needs them: Kafka, Postgres and peers use TLS and logins.
 *
 * @param defer registers a cleanup. They must run in reverse order
 */
export async function startSecuredServers(defer: Defer): Promise<SecuredServers> {
  // The brokers start later, because they advertise ports of the links.
  const external = { us: { kafkaBrokers: [] }, eu: { kafkaBrokers: [] } };
  const stack = await startStack({ regions, portBase: 0, latency: 'none', external });
  defer(() => stack.stop());
  const save = (name: string, pem: string): string => {
    const file = join(dirname(stack.descriptor.logDirectory), name);
    writeFileSync(file, pem, { mode: 0o600 });
    return file;
  };
  const authority = await CertificateAuthority.create();
  setDefaultCACertificates([authority.cert]);
  const ca = save('ca.pem', authority.cert);

  const sites = await settleAll(
    stack.descriptor.regions.map(async (planned) => {
      const region = planned.region as Region;
      const pems = await authority.issue(region, certificateDays);
      await enableTls(planned.postgresUrl, pems);
      const postgresUrl = `${planned.postgresUrl}?sslmode=verify-full&sslrootcert=${encodeURIComponent(ca)}`;
      const keystore = save(`${region}-keystore.pem`, `${pems.key}\n${pems.cert}`);
      const { brokers, ...kafka } = await startCluster(stack, region, keystore, defer);
      const tls = { ca, cert: save(`${region}.pem`, pems.cert), key: save(`${region}-key.pem`, pems.key) };
      return { region, brokers, tls, addresses: { ...planned, postgresUrl, ...kafka } };
    }),
  );
  const descriptor = { ...stack.descriptor, regions: sites.map(({ addresses }) => addresses) };

  return {
    brokersOf: (region) => sites.find((site) => site.region === region)!.brokers,
    deploy: (driver, roundTripMillis) =>
      openFaultHarness(descriptor, {
        regions,
        schema: compiledModule('histories/schema.js'),
        latency: { default: { oneWayMillis: roundTripMillis / 2, jitterMillis: 0 }, links: {} },
        tls: Object.fromEntries(sites.map(({ region, tls }) => [region, tls])),
        environment: {
          ATOLL_DEPLOYMENT: `distance-${randomBytes(4).toString('hex')}`,
          ATOLL_KAFKA_DRIVER: driver,
          ATOLL_KAFKA_TLS: JSON.stringify({ '*': { ca } }),
          ATOLL_KAFKA_SASL: JSON.stringify({ '*': login }),
        },
      }),
  };
}

async function enableTls(postgresUrl: string, { cert, key }: CertificateFiles): Promise<void> {
  const url = superuserUrl(postgresUrl);
  const [{ data_directory: directory }] = (await execute(url, 'show data_directory')) as [
    { data_directory: string },
  ];
  const { uid, gid } = statSync(directory);
  for (const [name, pem] of Object.entries({ 'server.crt': cert, 'server.key': key })) {
    writeFileSync(join(directory, name), pem, { mode: 0o600 });
    chownSync(join(directory, name), uid, gid);
  }
  await execute(url, 'alter system set ssl = on');
  await execute(url, 'select pg_reload_conf()');
}

/** Each broker has a listener for its own region, and one behind the link from the other region. */
async function startCluster(stack: OwnedDevStack, region: Region, keystore: string, defer: Defer) {
  const link = stack.link(otherOf(region), region);
  const listeners = await Promise.all(
    Array.from({ length: brokerCounts[region] }, async () => {
      const [near, port] = [`${host}:${await freePort()}`, await freePort()];
      return [
        { name: 'NEAR', address: near, advertised: near },
        {
          name: 'FAR',
          address: `${host}:${port}`,
          advertised: `${host}:${await link.addPort({ host, port })}`,
        },
      ] as const;
    }),
  );
  const settings = { ...brokerSettings, 'ssl.keystore.type': 'PEM', 'ssl.keystore.location': keystore };
  const brokers = await startBrokers({ region, listeners, settings, defer });
  await setScramPassword(brokers[0]!.address, login.username, login.password);
  // The test restarts the last broker. Clients must also cope if that is their first address.
  const ordered = listeners.toReversed();
  return {
    brokers,
    kafkaBrokers: ordered.map(([near]) => near.advertised),
    kafkaBrokersFrom: { [link.from]: ordered.map(([, far]) => far.advertised) },
  };
}
