import { generateKeyPairSync } from 'node:crypto';
import { expect, it } from 'vitest';
import { sharedSecrets } from './shared-secrets.js';

const newKeys = () =>
  generateKeyPairSync('ed25519', {
    publicKeyEncoding: { format: 'der', type: 'spki' },
    privateKeyEncoding: { format: 'der', type: 'pkcs8' },
  });

const keys = { us: newKeys(), eu: newKeys(), ap: newKeys() };
const publicKeys = new Map(Object.entries(keys).map(([region, { publicKey }]) => [region, [publicKey]]));
const secretsOf = (region: keyof typeof keys) =>
  sharedSecrets({ signingKey: keys[region].privateKey, publicKeys });

it('two regions compute the same secret, which a third one does not know', () => {
  for (const [a, b, third] of [
    ['us', 'eu', 'ap'],
    ['eu', 'ap', 'us'],
    ['ap', 'us', 'eu'],
  ] as const) {
    const [secret] = secretsOf(a).get(b)!;
    expect(secret).toHaveLength(32);
    expect(secretsOf(b).get(a)).toEqual([secret]);
    expect([...secretsOf(third).values()].flat()).not.toContainEqual(secret);
  }
});

it('another deployment with the same keys has other secrets', () => {
  const staging = sharedSecrets({ signingKey: keys.us.privateKey, publicKeys }, 'staging');
  expect(staging.get('eu')).not.toEqual(secretsOf('eu').get('us'));
});

it('there is a secret for each public key of a region that replaces its key', () => {
  const next = newKeys();
  const both = new Map([...publicKeys, ['eu', [keys.eu.publicKey, next.publicKey]]]);
  const secrets = sharedSecrets({ signingKey: keys.us.privateKey, publicKeys: both }).get('eu');
  const ofEu = [keys.eu, next].map(({ privateKey: signingKey }) =>
    sharedSecrets({ signingKey, publicKeys }).get('us'),
  );
  expect(secrets).toEqual(ofEu.flat());
});
