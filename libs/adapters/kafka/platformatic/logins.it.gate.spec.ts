import { randomBytes } from 'node:crypto';
import { afterAll, beforeAll, expect, it, onTestFinished, vi } from 'vitest';
import { kafkaPrefixOf } from '@atoll/core/lifecycle/deployment-name.js';
import { TransportUnavailable } from '@atoll/engine/ports/transport.js';
import { Receiver } from '@atoll/test/contracts/transport-harness.js';
import {
  certificate,
  login as limited,
  oauthLogin,
  startSecuredBroker,
  type SecuredBroker,
} from '@atoll/test/integration/kafka/secured-broker.js';
import { checkKafka } from '../checks/check-kafka.js';
import type { ClusterSasl } from '../cluster.js';
import { messageOf } from '../error-message.js';
import { KafkaTransport } from '../kafka-transport.js';
import { limits, type KafkaSettings } from '../settings.js';

const driver = 'platformatic';
const sasl = { mechanism: 'scram-sha-256', username: driver, password: 'pa55word' } as const;
const senders = Array.from({ length: 16 }, (_, sender) => sender);
let broker: SecuredBroker;

/** A transport of a new deployment, by default with TLS and SCRAM. */
function connect(roundTripMillis: number, more: Partial<KafkaSettings> = {}) {
  const { distant, addresses } = broker;
  distant.setRoundTrip(roundTripMillis);
  const settings: KafkaSettings = {
    driver,
    deployment: `s${randomBytes(4).toString('hex')}`,
    region: 'us',
    brokers: { us: [addresses.distant] },
    security: () => ({ tls: { ca: certificate.cert }, sasl }),
    shards: 2,
    clientId: 'spec',
    ...more,
  };
  const transport = new KafkaTransport(settings);
  const value = Buffer.from('a');
  const publish = (sender = 0) =>
    transport.publish('us', sender, [{ shard: sender % 2, key: 'a', value, proof: value }]);
  const before = distant.connections();
  return { settings, transport, publish, logins: () => distant.connections() - before };
}

const connectForTest: typeof connect = (...options) => {
  const connected = connect(...options);
  onTestFinished(() => connected.transport.close());
  return connected;
};

beforeAll(async () => {
  broker = await startSecuredBroker('127.0.0.1:2');
  await broker.setPassword(sasl.username, sasl.password);
  // The first requests to a new JVM can exceed their time limits.
  const { transport, publish } = connect(0);
  await vi.waitFor(() => publish(), { timeout: 100_000, interval: 250 });
  await vi.waitFor(() => transport.lastOwnRecords(), { timeout: 100_000, interval: 250 });
  await transport.close();
}, 300_000);
afterAll(() => broker.stop());

it('a first publish logs in once, also to create its topic, and further senders use that login', async () => {
  const { publish, logins } = connectForTest(0);
  await publish();
  expect(logins()).toBe(1);
  for (const sender of senders) await publish(sender);
  expect(logins()).toBe(1);
});

it('all senders publish at their first attempt over a round trip of 350 ms, and their records can be read', async () => {
  const { transport, publish, logins } = connectForTest(350);
  await Promise.all(senders.map(publish));
  expect(logins()).toBeLessThanOrEqual(senders.length);
  expect((await transport.lastOwnRecords()).map(({ offset }) => offset)).toEqual(['7', '7']);
  expect((await transport.lastOwnOffsets('us')).map(({ offset }) => offset)).toEqual(['7', '7']);
});

it('the check of a cluster passes with one login over a round trip of 350 ms', async () => {
  const { settings, logins } = connectForTest(350);
  expect(await checkKafka(settings)).toEqual([]);
  expect(logins()).toBe(1);
});

it('a fetch may take longer than the limit of a request while its bytes arrive', async () => {
  const { transport } = connectForTest(0);
  const bytesPerSecond = 100_000;
  const value = Buffer.alloc(bytesPerSecond * (limits.requestMillisMax / 1000 + 1));
  await transport.publish('us', 0, [{ shard: 0, key: 'a', value, proof: Buffer.of(1) }]);
  broker.distant.responses.setBandwidth(bytesPerSecond);
  onTestFinished(() => broker.distant.responses.setBandwidth(undefined));
  expect((await transport.lastOwnRecords()).map((record) => record.value.length)).toEqual([value.length]);
});

it('the check of a cluster asks for its mechanisms without a login', async () => {
  const { settings } = connectForTest(0, {
    brokers: { us: [broker.addresses.sasl] },
    security: () => ({ sasl }),
  });
  expect(await checkKafka(settings)).toMatchObject([{ problem: expect.stringContaining('only PLAIN') }]);
});

it('a request without a response delays no other sender', async () => {
  const { publish } = connectForTest(0, {
    brokers: { us: [broker.addresses.scram] },
    security: () => ({ sasl }),
  });
  await publish();
  broker.scramDoor.stallOpenConnections();
  const stalled = publish(0).catch((error: unknown) => error);
  expect(await Promise.race([stalled, publish(1)])).toBeUndefined();
  expect(await stalled).toBeInstanceOf(TransportUnavailable);
  await publish(0);
});

it.each([
  ['platformatic', 'no permission', []],
  ['platformatic', 'no permission to write', ['CREATE', 'READ']],
  ['kafkajs', 'no permission', []],
  ['kafkajs', 'no permission to write', ['CREATE', 'READ']],
] as const)(
  '%s keeps the login of an account with %s until the settings have another account',
  async (name, _missing, operations) => {
    let account: ClusterSasl = { ...sasl, username: limited.username };
    await broker.setPassword(limited.username, sasl.password);
    const { settings, transport, publish, logins } = connectForTest(0, {
      driver: name,
      security: () => ({ tls: { ca: certificate.cert }, sasl: account }),
    });
    if (operations.length > 0) await broker.allow('TOPIC', kafkaPrefixOf(settings.deployment), operations);
    const eventually = (check: () => Promise<unknown>) =>
      vi.waitFor(check, { timeout: 20_000, interval: 250 });
    const expectDenial = async () => expect(await publish().catch(messageOf)).toMatch(/authoriz/i);
    if (operations.length > 0) await eventually(() => transport.lastOwnOffsets('us'));
    await eventually(expectDenial);
    const before = logins();
    for (let count = 0; count < 10; count += 1) await expectDenial();
    expect(logins()).toBe(before);

    account = sasl;
    await eventually(() => publish());
    // Not earlier: a concurrent request makes the pool open a further connection.
    const receiver = new Receiver();
    transport.subscribe(receiver).add('us', 0, 1);
    await expect.poll(() => receiver.records).toHaveLength(1);
  },
);

it('a token of 90 days overflows no timer', async () => {
  const warn = vi.spyOn(process, 'emitWarning');
  onTestFinished(() => warn.mockRestore());
  const login = oauthLogin(driver, 90 * 24 * 3600);
  const { transport, publish } = connectForTest(0, {
    brokers: { us: [broker.addresses.oauth] },
    security: () => ({ sasl: login }),
  });
  await publish();
  expect(warn.mock.calls).toEqual([]);
  const receiver = new Receiver();
  transport.subscribe(receiver).add('us', 0, 1);
  await expect.poll(() => receiver.records).toHaveLength(1);
});
