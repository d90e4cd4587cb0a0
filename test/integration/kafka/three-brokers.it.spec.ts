import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { checkCluster } from '@atoll/adapters/kafka/checks/check-kafka.js';
import { startStack, type DevStack, type StackOptions } from '@atoll/devstack/stack.js';
import { freePort } from '../../api/free-port.js';
import { limits } from '@atoll/adapters/kafka/settings.js';
import { driverNames, HarnessBroker, pairIn, untilPublished } from '../kafka-harness.js';
import { until } from '../until.js';
import { connectAdmin } from './secured-broker.js';

const region = 'us';
const replication = {
  'default.replication.factor': '3',
  'offsets.topic.replication.factor': '3',
  'min.insync.replicas': '2',
};

async function startBroker(options: StackOptions): Promise<DevStack> {
  const external = { [region]: { postgresUrl: 'postgres://unused@127.0.0.1:1/unused' } };
  const stack = await startStack({ regions: [region], portBase: 0, latency: 'none', external, ...options });
  onTestFinished(() => stack.kill(region, 'kafka').finally(() => stack.stop()));
  return stack;
}

/** Returns the broker with the first address. The last one is also the controller. */
async function startCluster(): Promise<HarnessBroker> {
  const directory = mkdtempSync(join(tmpdir(), 'atoll-brokers-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const controller = await startBroker({ kafkaSettings: replication });
  const { kafkaBrokers, ports } = controller.region(region);
  const admin = await connectAdmin(kafkaBrokers[0]!);
  const { clusterId } = await admin.describeCluster().finally(() => admin.disconnect());
  const addBroker = async (id: string) => {
    const persist = join(directory, id);
    const log = join(persist, region, 'kafka', 'log');
    mkdirSync(log, { recursive: true });
    writeFileSync(join(log, 'meta.properties'), `version=1\nnode.id=${id}\ncluster.id=${clusterId}\n`);
    const address = `127.0.0.1:${await freePort()}`;
    const listeners = `LOCAL://${address}`;
    const kafkaSettings = {
      ...replication,
      'process.roles': 'broker',
      'node.id': id,
      'controller.quorum.voters': `1@127.0.0.1:${ports.kafkaController}`,
      listeners,
      'advertised.listeners': listeners,
    };
    return { address, stack: await startBroker({ persist, kafkaSettings }) };
  };
  const [first, second] = await Promise.all([addBroker('2'), addBroker('3')]);
  return new HarnessBroker(region, first.stack, [first.address, second.address, ...kafkaBrokers]);
}

it('both drivers publish, read and start while the first of three brokers hangs', async () => {
  const first = await startCluster();
  const running = await Promise.all(
    driverNames.map(async (driver) => {
      const harness = first.open(driver, 4, limits.publishMillisMax);
      onTestFinished(() => harness.close());
      const { receiver, writer } = await pairIn(harness);
      const replicate = async (): Promise<void> => {
        await untilPublished(writer, writer.createRecords(20));
        await until(() => receiver.hasAllOf(writer));
      };
      await replicate();
      return { harness, receiver, writer, replicate };
    }),
  );

  await first.whileSuspended(async () => {
    const checks = running.map(async ({ harness, receiver, writer, replicate }) => {
      await replicate();
      receiver.expectAllOf(writer);
      const restarted = harness.transport(writer.region);
      await expect.poll(() => restarted.lastOwnRecords(harness.reader)).toHaveLength(harness.shards);
      const report = () => checkCluster(harness.settings(writer.region), writer.region);
      await expect.poll(report).toHaveProperty('identity');
    });
    await Promise.all(checks);
  });
}, 240_000);
