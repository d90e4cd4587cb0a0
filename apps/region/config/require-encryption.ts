import { hostOf } from '@atoll/adapters/kafka/cluster.js';
import { isLoopback } from '@atoll/adapters/system/is-loopback.js';
import { SettingsError, type Settings } from './settings.js';

/**
 * Rejects settings with which data or tokens would leave this machine without TLS. The brokers that a Kafka
 * cluster advertises are checked when it names them.
 *
 * @throws SettingsError
 */
export async function requireEncryption(settings: Settings): Promise<void> {
  const { trustNetwork, certificates, http, grpc, advertise, peers, kafka, kafkaSecurity } = settings;
  if (trustNetwork) return;
  const hosts = [http.host, grpc.host, ...[advertise, ...[...peers.values()].flat()].map(hostOf)];
  const plainClusters = [...kafka]
    .filter(([region, brokers]) => !kafkaSecurity.get(region)?.tls && !brokers.map(hostOf).every(isLoopback))
    .map(([region]) => region);
  const { staysLocalOrEncrypted } = await import('@atoll/adapters/postgres/connections.js');
  const remedies = [
    !certificates && !hosts.every(isLoopback) && 'for clients and other regions, set ATOLL_TLS',
    plainClusters.length > 0 && `for the Kafka of ${plainClusters.join(', ')}, set ATOLL_KAFKA_TLS`,
    !staysLocalOrEncrypted(settings.postgresUrl) && 'for Postgres, add sslmode=verify-full to its URL',
  ].filter((remedy) => remedy !== false);
  if (remedies.length > 0)
    throw new SettingsError(
      `data and tokens would cross the network without TLS: ${remedies.join('; ')}. If the network is encrypted or private, set ATOLL_TRUST_NETWORK=true instead`,
    );
}
