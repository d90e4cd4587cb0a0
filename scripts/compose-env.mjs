/**
 * Writes .env for docker-compose.yml: random passwords, tokens and keys, readable by this user alone.
 * Never changes an existing file, because the databases were created with its passwords.
 */
import { generateKeyPairSync, randomBytes } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { root } from './node.mjs';

const regions = ['us', 'eu', 'ap'];
const secret = () => randomBytes(24).toString('base64url');

const roles = ['metrics', 'read', 'write', 'admin'];
const tokens = roles.map((role) => ({ token: secret(), role, name: role }));
const keys = regions.map((region) => `${region}=${randomBytes(32).toString('base64')}`);
const pairs = regions.map((region) => {
  const { privateKey, publicKey } = generateKeyPairSync('ed25519');
  const signing = privateKey.export({ format: 'der', type: 'pkcs8' }).toString('base64');
  return { region, signing, public: publicKey.export({ format: 'der', type: 'spki' }).toString('base64') };
});
const settings = {
  ATOLL_POSTGRES_PASSWORD: secret(),
  ATOLL_TOKENS: JSON.stringify(tokens),
  ATOLL_METRICS_TOKEN: tokens[0].token,
  // For `node --env-file=.env bin/atoll.js`.
  ATOLL_TOKEN: tokens.at(-1).token,
  ATOLL_ENDPOINTS: regions.map((region, index) => `${region}=http://127.0.0.1:${7410 + index}`).join(';'),
  ATOLL_PEER_KEYS: keys.join(';'),
  ATOLL_PUBLIC_KEYS: pairs.map((pair) => `${pair.region}=${pair.public}`).join(';'),
  ...Object.fromEntries(
    pairs.map(({ region, signing }) => [`ATOLL_SIGNING_KEY_${region.toUpperCase()}`, signing]),
  ),
};
const lines = Object.entries(settings).map(([name, value]) => `${name}='${value}'\n`);

try {
  writeFileSync(join(root, '.env'), lines.join(''), { flag: 'wx', mode: 0o600 });
  process.stdout.write('wrote .env\n');
} catch (error) {
  if (error.code !== 'EEXIST') throw error;
  process.stdout.write('.env exists; not changed\n');
}
