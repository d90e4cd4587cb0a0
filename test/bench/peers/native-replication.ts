import { randomBytes } from 'node:crypto';
import { superuserUrl } from '@atoll/devstack/servers/postgres.js';
import type { BenchmarkContext } from '../benchmark.js';
import { query } from '../servers.js';

/** Whether two databases can replicate to each other. Postgres 15 would send changes back to where they came from. */
export async function canReplicateBothWays(url: string): Promise<boolean> {
  const [row] = await query(url, 'show server_version_num');
  return Number(row?.server_version_num) >= 160_000;
}

/**
 * Starts Postgres' logical replication of a peer's tables, with `origin = none` as for two writable databases where Postgres
 * knows that option, and else with the defaults.
 */
export async function startNativeReplication(
  { onEnd }: BenchmarkContext,
  schema: string,
  urls: { readonly fromUrl: string; readonly toUrl: string },
): Promise<void> {
  // Only a superuser may create subscriptions and replication connections.
  const [fromUrl, toUrl] = [superuserUrl(urls.fromUrl), superuserUrl(urls.toUrl)];
  const name = `bench_${randomBytes(4).toString('hex')}`;
  await query(fromUrl, `create publication ${name} for table ${schema}.event, ${schema}.entity`);
  const origin = (await canReplicateBothWays(toUrl)) ? 'origin = none, ' : '';
  await query(
    toUrl,
    `create subscription ${name} connection '${fromUrl}' publication ${name} with (${origin}copy_data = false)`,
  );
  // A replication slot that stays would keep the write-ahead log forever.
  onEnd(() => query(toUrl, `drop subscription ${name}`));
}
