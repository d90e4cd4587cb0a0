import type { EntityTypeDescription } from '@atoll/api/types.js';
import type { Failover } from '../failover.js';

type Types = readonly EntityTypeDescription[];

interface Client {
  readonly failover: Failover;
  readonly refreshMillis: number;
}

const described = new WeakMap<Client, { readonly types: Types; readonly untilMillis: number }>();
/** Parallel calls share one request. */
const requests = new WeakMap<Client, Promise<Types>>();

/**
 * The schema as a region has described it last. A deploy can change it, so it is read again after
 * `refreshMillis`, or if it does not have what the caller needs.
 */
export async function describedTypes(client: Client, isEnough: (types: Types) => boolean): Promise<Types> {
  const known = described.get(client);
  const cached = known && client.failover.clock.monotonicMillis() < known.untilMillis ? known.types : [];
  if (isEnough(cached)) return cached;
  const request = requests.get(client) ?? requestTypes(client).finally(() => requests.delete(client));
  requests.set(client, request);
  return request;
}

async function requestTypes(client: Client): Promise<Types> {
  const { failover, refreshMillis } = client;
  const types = await failover.call((region, signal) => region.types({ signal }));
  described.set(client, { types, untilMillis: failover.clock.monotonicMillis() + refreshMillis });
  return types;
}
