import { createRecordAuth, createTokenAuth } from '@atoll/adapters/system/record-auth.js';
import { createRegionKeys } from '@atoll/devstack/regions/region-keys.js';

export const regions = ['us', 'eu', 'ap'];

const keys = createRegionKeys(regions, (region) => Buffer.alloc(32, region));
const keyOf = (region: string, kind: 'peer' | 'signing' | 'public') =>
  Buffer.from(keys[region]![kind], 'base64');

/** The keys with which the fixtures are signed. They follow from the names of the regions. */
export function keysOf(region: string) {
  return {
    region,
    signingKey: keyOf(region, 'signing'),
    publicKeys: new Map(regions.map((one) => [one, [keyOf(one, 'public')]])),
    peerKeys: new Map(regions.map((one) => [one, [keyOf(one, 'peer')]])),
  };
}

export function authOf(region: string) {
  const own = keysOf(region);
  return { auth: createRecordAuth(own), tokenAuth: createTokenAuth({ region, keys: own.peerKeys }) };
}
