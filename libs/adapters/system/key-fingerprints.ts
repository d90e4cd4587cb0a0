import { createHash } from 'node:crypto';
import { isKeyPair, type RecordAuthConfig } from './record-auth.js';

/** The keys of one region in one setting. A fingerprint identifies a key, and reveals nothing of it. */
export interface KeyFingerprints {
  readonly setting: 'ATOLL_PUBLIC_KEYS' | 'ATOLL_PEER_KEYS';
  readonly region: string;
  readonly accepted: readonly string[];
  /** The key with which this process signs; `null` for the keys of another region. */
  readonly used: string | null;
}

interface Keys extends RecordAuthConfig {
  readonly region: string;
  readonly peerKeys: ReadonlyMap<string, readonly Uint8Array[]>;
}

/** Lets `atoll status` compare the keys of the regions during a rotation. */
export function keyFingerprints({
  region: own,
  signingKey,
  publicKeys,
  peerKeys,
}: Keys): readonly KeyFingerprints[] {
  const describe = (
    setting: KeyFingerprints['setting'],
    byRegion: Keys['peerKeys'],
    used: Uint8Array | undefined,
  ): readonly KeyFingerprints[] =>
    [...byRegion].map(([region, keys]) => ({
      setting,
      region,
      accepted: keys.map(fingerprintOf),
      used: region === own && used ? fingerprintOf(used) : null,
    }));
  const publicKey = publicKeys.get(own)?.find((key) => isKeyPair(signingKey, key));
  return [
    ...describe('ATOLL_PUBLIC_KEYS', publicKeys, publicKey),
    ...describe('ATOLL_PEER_KEYS', peerKeys, peerKeys.get(own)?.[0]),
  ];
}

function fingerprintOf(key: Uint8Array): string {
  return createHash('sha256').update('atoll key fingerprint 1\n').update(key).digest('hex').slice(0, 12);
}
