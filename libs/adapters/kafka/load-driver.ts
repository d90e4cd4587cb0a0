import type { KafkaDriver } from './driver.js';
import { clusterOf, type KafkaSettings } from './settings.js';

/** Loads only the client library that the settings name: each has several hundred modules. */
export async function loadDriver(settings: KafkaSettings, region: string): Promise<KafkaDriver> {
  return settings.driver === 'kafkajs'
    ? (await import('./kafkajs/kafkajs-driver.js')).kafkajsDriver(settings, clusterOf(settings, region))
    : (await import('./platformatic/platformatic-driver.js')).platformaticDriver(
        settings,
        clusterOf(settings, region),
      );
}
