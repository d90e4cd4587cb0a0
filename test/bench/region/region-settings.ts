import { createHash } from 'node:crypto';
import { fileURLToPath } from 'node:url';
import type { KafkaDriverName } from '@atoll/adapters/kafka/settings.js';
import { createRegionKeys, keyEnvironment } from '@atoll/devstack/regions/region-keys.js';

/** Plain data, so that it can be sent to the process of the region. */
export interface RegionSettings {
  readonly region: string;
  readonly postgresUrl: string;
  /** Brokers of each region, as reachable from this one. */
  readonly kafka: Readonly<Record<string, readonly string[]>>;
  /** gRPC address of each other region, as reachable from this one. */
  readonly peers: Readonly<Record<string, string>>;
  readonly http: string;
  readonly grpc: string;
  readonly driver: KafkaDriverName;
  /** The Postgres servers of tests run without `fsync`. */
  readonly hasFsync: boolean;
}

/** The settings as environment variables of a region process. */
export function environmentOf(settings: RegionSettings): Readonly<Record<string, string>> {
  const { region, postgresUrl, kafka, peers, http, grpc, driver, hasFsync } = settings;
  const perRegion = (values: Readonly<Record<string, string | readonly string[]>>): string =>
    Object.entries(values)
      .map(([name, value]) => `${name}=${String(value)}`)
      .join(';');
  // Each region runs in its own process, so all of them derive the same keys.
  const keys = createRegionKeys(Object.keys(kafka), (name) =>
    createHash('sha256').update(`keys of ${name}`).digest(),
  );
  return {
    ATOLL_REGION: region,
    ATOLL_POSTGRES_URL: postgresUrl,
    ...(!hasFsync && { ATOLL_TRUST_STORAGE: 'true' }),
    ATOLL_KAFKA: perRegion(kafka),
    ATOLL_KAFKA_DRIVER: driver,
    ATOLL_PEERS: perRegion(peers),
    ...keyEnvironment(region, keys),
    ATOLL_HTTP: http,
    ATOLL_GRPC: grpc,
    ATOLL_STOP_DELAY_SECONDS: '0',
    ATOLL_CONFIG: fileURLToPath(new URL('./entity-types.js', import.meta.url)),
  };
}
