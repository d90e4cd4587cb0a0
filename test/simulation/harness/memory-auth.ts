import { hash } from 'node:crypto';
import type { Hashing, RecordAuth, TokenAuth } from '@atoll/engine/ports/record-auth.js';

const utf8 = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

/** Real digests, so that simulated events have the same bytes as real ones. */
export const testHashing: Hashing = {
  sha256Hex: (bytes) => hash('sha256', bytes, 'hex'),
  sha256OfText: (text) => hash('sha256', text, 'base64url'),
  utf8: (text) => Buffer.from(text, 'utf8'),
  fromUtf8(bytes) {
    try {
      return utf8.decode(bytes);
    } catch {
      return undefined;
    }
  },
  fromHex: (digits) => Buffer.from(digits, 'hex'),
  base64Url: (bytes) => Buffer.from(bytes).toString('base64url'),
  fromBase64Url(text) {
    const bytes = Buffer.from(text, 'base64url');
    return bytes.toString('base64url') === text ? bytes : undefined;
  },
};

/** Stands for signatures in tests: the key of each region is derived from its name. */
export function testAuth(region: string): RecordAuth {
  const signature = (region: string, bytes: Uint8Array): Buffer =>
    hash('sha512', Buffer.concat([Buffer.from(`key of ${region}`), bytes]), 'buffer');
  return {
    sign: (bytes) => signature(region, bytes),
    verify: (region, bytes, given) => signature(region, bytes).equals(given),
  };
}

/** Stands for the MACs of session tokens in tests. */
export function testTokenAuth(region: string): TokenAuth {
  const mac = (region: string, text: string): string =>
    hash('sha256', `key of ${region}${text}`, 'base64url');
  return {
    sign: (text) => mac(region, text),
    verify: (region, text, given) => mac(region, text) === given,
  };
}
