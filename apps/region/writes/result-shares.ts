/**
 * The result of a transaction function can contain data of each entity that the function has written. So the
 * erasure of any of them must destroy it, although the events of the others stay. The result is encrypted,
 * and each event gets a random share of the key (crypto-shredding). The first event also has the ciphertext.
 */
import { createCipheriv, createHash, randomBytes } from 'node:crypto';

const keyShareBytes = 16;

/** Returns `count` shares, as base64url. All of them are needed to read the result. */
export function splitResult(result: string, count: number): readonly string[] {
  const keyShares = Array.from({ length: count }, () => randomBytes(keyShareBytes));
  const ciphertext = applyKeyStream(keyShares, Buffer.from(result));
  return keyShares.map((share, index) =>
    (index === 0 ? Buffer.concat([share, ciphertext]) : share).toString('base64url'),
  );
}

/** @param shares all that `splitResult` has returned, in their order */
export function joinResult(shares: readonly string[]): string {
  const decoded = shares.map((share) => Buffer.from(share, 'base64url'));
  const keyShares = decoded.map((share) => share.subarray(0, keyShareBytes));
  const ciphertext = Buffer.concat(decoded.map((share) => share.subarray(keyShareBytes)));
  return applyKeyStream(keyShares, ciphertext).toString();
}

/** In counter mode, this both encrypts and decrypts. Each key is used once, so the counter begins at 0. */
function applyKeyStream(keyShares: readonly Buffer[], bytes: Buffer): Buffer {
  const key = createHash('sha256').update(Buffer.concat(keyShares)).digest();
  const cipher = createCipheriv('aes-256-ctr', key, Buffer.alloc(16));
  return Buffer.concat([cipher.update(bytes), cipher.final()]);
}
