import { createHmac, generateKeyPairSync } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import { createRecordAuth, createTokenAuth, isKeyPair } from './record-auth.js';

const bytes = Buffer.from([0, 255, 1, 254]);

function keyPair(): { readonly signingKey: Uint8Array; readonly publicKey: Uint8Array } {
  const { privateKey, publicKey } = generateKeyPairSync('ed25519');
  return {
    signingKey: privateKey.export({ format: 'der', type: 'pkcs8' }),
    publicKey: publicKey.export({ format: 'der', type: 'spki' }),
  };
}

describe('the signature of a region', () => {
  const [euKeys, euNextKeys, usKeys] = [keyPair(), keyPair(), keyPair()];
  const publicKeys = new Map([
    ['eu', [euKeys.publicKey, euNextKeys.publicKey]],
    ['us', [usKeys.publicKey]],
  ]);
  const eu = createRecordAuth({ signingKey: euKeys.signingKey, publicKeys });
  const us = createRecordAuth({ signingKey: usKeys.signingKey, publicKeys });

  it('is accepted for that region only', () => {
    expect(us.verify('eu', bytes, eu.sign(bytes))).toBe(true);
    expect(us.verify('us', bytes, eu.sign(bytes))).toBe(false);
    expect(us.verify('ap', bytes, eu.sign(bytes))).toBe(false);
  });

  it('is accepted with each of its public keys', () => {
    const euNext = createRecordAuth({ signingKey: euNextKeys.signingKey, publicKeys });
    expect(us.verify('eu', bytes, euNext.sign(bytes))).toBe(true);
  });

  it('is rejected for other bytes, and when it is truncated', () => {
    const signature = eu.sign(bytes);
    expect(us.verify('eu', Buffer.from([0, 255, 1, 253]), signature)).toBe(false);
    expect(us.verify('eu', bytes, signature.subarray(0, 63))).toBe(false);
    expect(us.verify('eu', bytes, new Uint8Array())).toBe(false);
  });

  it('needs an Ed25519 key', () => {
    const rsa = generateKeyPairSync('rsa', { modulusLength: 2048 }).privateKey;
    const signingKey = rsa.export({ format: 'der', type: 'pkcs8' });
    expect(() => createRecordAuth({ signingKey, publicKeys })).toThrow('not an Ed25519 key');
    expect(isKeyPair(euKeys.signingKey, euKeys.publicKey)).toBe(true);
    expect(isKeyPair(euKeys.signingKey, usKeys.publicKey)).toBe(false);
  });
});

const keys = new Map([
  ['eu', [Buffer.alloc(32, 1)]],
  ['us', [Buffer.alloc(32, 2)]],
]);

describe('the MAC of a session token', () => {
  const text = '{"cursors":{"0":[3]}}';
  const eu = createTokenAuth({ region: 'eu', keys });
  const us = createTokenAuth({ region: 'us', keys });

  it('is accepted with the key of the given region', () => {
    expect(us.verify('eu', text, eu.sign(text))).toBe(true);
    const key = createHmac('sha256', Buffer.alloc(32, 1)).update('atoll system 1\ndefault').digest();
    const expected = createHmac('sha256', key).update(text).digest('base64url');
    expect([eu.sign(text), eu.sign(text)]).toEqual([expected, expected]);
  });

  it('is rejected in another deployment with the same keys', () => {
    const staging = createTokenAuth({ deployment: 'staging', region: 'eu', keys });
    expect(us.verify('eu', text, staging.sign(text))).toBe(false);
  });

  it('is rejected for another text, another region, an unknown region, and when it is truncated', () => {
    const mac = eu.sign(text);
    expect(us.verify('eu', text.replace('3', '4'), mac)).toBe(false);
    expect(us.verify('us', text, mac)).toBe(false);
    expect(us.verify('eu', text, mac.slice(0, -1))).toBe(false);
    expect(us.verify('eu', text, '')).toBe(false);
    expect(us.verify('ap', text, mac)).toBe(false);
  });

  it('is rejected with any changed character', () => {
    const mac = eu.sign(text);
    for (let at = 0; at < mac.length; at += 1) {
      const changed = mac.slice(0, at) + (mac[at] === 'A' ? 'B' : 'A') + mac.slice(at + 1);
      expect(us.verify('eu', text, changed)).toBe(false);
    }
  });

  it('is correct for each of more texts than are kept', () => {
    const texts = Array.from({ length: 2_500 }, (_, index) => `text ${index}`);
    const macs = texts.map((one) => eu.sign(one));
    expect(new Set(macs).size).toBe(texts.length);
    expect(texts.every((one, index) => us.verify('eu', one, macs[index]!))).toBe(true);
  });

  it('is made with the first key, and accepted with both while the key is replaced', () => {
    const [oldKey, newKey] = [Buffer.alloc(32, 1), Buffer.alloc(32, 3)];
    const withKeys = (...list: Buffer[]) => createTokenAuth({ region: 'eu', keys: new Map([['eu', list]]) });
    const macs = [withKeys(oldKey).sign(text), withKeys(newKey).sign(text)];
    expect(withKeys(newKey, oldKey).sign(text)).toEqual(macs[1]);
    expect(macs.map((mac) => withKeys(newKey, oldKey).verify('eu', text, mac))).toEqual([true, true]);
    expect(macs.map((mac) => withKeys(newKey).verify('eu', text, mac))).toEqual([false, true]);
  });

  it('needs a key of sufficient length', () => {
    expect(() => createTokenAuth({ region: 'ap', keys })).toThrow('no peer key for ap');
    expect(() => createTokenAuth({ region: 'eu', keys: new Map([['eu', [Buffer.alloc(15)]]]) })).toThrow(
      'the peer key of eu is shorter than 16 bytes',
    );
  });
});
