import { hash } from 'node:crypto';
import type { ProcessRoute } from '@atoll/engine/executor/shard-owners.js';

/** Each response asks for the version. */
const versions = new WeakMap<readonly ProcessRoute[], string>();

/** The value of the header `Atoll-Routes`. It is the same in all processes that know the same routes. */
export function routesVersion(routes: readonly ProcessRoute[]): string {
  const known = versions.get(routes);
  if (known !== undefined) return known;
  const version = hash('sha256', JSON.stringify(routes), 'base64url').slice(0, 12);
  versions.set(routes, version);
  return version;
}
