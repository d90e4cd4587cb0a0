import type { KafkaDriver } from './driver.js';
import type { KafkaSettings } from './settings.js';

/** Loads only the client library that the settings name: each has several hundred modules. */
export async function loadDriver(settings: KafkaSettings): Promise<KafkaDriver> {
  return settings.driver === 'kafkajs'
    ? (await import('./kafkajs/kafkajs-driver.js')).kafkajsDriver(settings)
    : (await import('./platformatic/platformatic-driver.js')).platformaticDriver(settings);
}
