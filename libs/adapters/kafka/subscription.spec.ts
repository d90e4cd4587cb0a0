import { once } from 'node:events';
import { createServer, type AddressInfo, type Socket } from 'node:net';
import { setImmediate } from 'node:timers/promises';
import { expect, it } from 'vitest';
import { platformaticDriver } from './platformatic/platformatic-driver.js';
import type { KafkaSettings } from './settings.js';
import { KafkaSubscription } from './subscription.js';

it('a subscription stops without waiting for a reader that is being opened', async () => {
  const silent = createServer().listen(0, '127.0.0.1');
  await once(silent, 'listening');
  const cluster = { brokers: [`127.0.0.1:${(silent.address() as AddressInfo).port}`] };
  const subscription = new KafkaSubscription({
    driver: Promise.resolve(platformaticDriver({ clientId: 'test' } as KafkaSettings, cluster)),
    region: 'us',
    topicOf: () => ({ name: 'events', partitions: 1, replicationFactor: 1, config: {} }),
    subscriber: { deliver: () => Promise.resolve(), isMissing: () => true },
    log: () => undefined,
    watch: undefined,
  });
  subscription.add('eu', 0, 1);
  const [socket] = (await once(silent, 'connection')) as [Socket];
  const result = await Promise.race([subscription.stop(), setImmediate('still waiting')]);
  socket.destroy();
  silent.close();
  expect(result).toBeUndefined();
});
