/**
 * The one-shot service `secrets` of docker-compose.yml. It runs as root on every `up`, before any container
 * that needs a secret.
 *
 * The first run saves all random values in one file, which never changes: the databases were created with its
 * passwords. Every run then writes the secrets of each container to the volume of that container. So the next
 * run completes an interrupted one.
 */
import { generateKeyPairSync, hash, randomBytes } from 'node:crypto';
import { chownSync, existsSync, readFileSync, renameSync, writeFileSync } from 'node:fs';

const regions = ['us', 'eu', 'ap'];

/** The users that the images run as. Prometheus runs as `nobody`. */
const userIds = { root: 0, atoll: 990, postgres: 999, nobody: 65534 };

/** @type {<T>(valueOf: (region: string) => T) => Record<string, T>} */
const byRegion = (valueOf) => Object.fromEntries(regions.map((region) => [region, valueOf(region)]));

function createSecrets() {
  const createPassword = () => randomBytes(24).toString('hex');
  return {
    tokens: { admin: createPassword(), metrics: createPassword() },
    passwords: byRegion(createPassword),
    peerKeys: byRegion(() => randomBytes(32).toString('base64')),
    keyPairs: byRegion(createKeyPair),
  };
}

function createKeyPair() {
  const { privateKey, publicKey } = generateKeyPairSync('ed25519');
  return {
    signingKey: privateKey.export({ format: 'der', type: 'pkcs8' }).toString('base64'),
    publicKey: publicKey.export({ format: 'der', type: 'spki' }).toString('base64'),
  };
}

/**
 * Writes the file atomically. Only its owner can read it.
 *
 * @param {string} path
 * @param {number} userId
 * @param {string} text
 */
function writeSecret(path, userId, text) {
  const temporary = `${path}.new`;
  writeFileSync(temporary, text, { mode: 0o400, flush: true });
  chownSync(temporary, userId, userId);
  renameSync(temporary, path);
}

const original = '/secrets/original/secrets.json';
if (!existsSync(original)) {
  // `docker volume prune` can remove that volume alone, because no running container uses it.
  if (regions.some((region) => existsSync(`/secrets/region-${region}/settings.yaml`))) {
    throw new Error(
      'The volume secrets-original is empty, but the regions have secrets. New ones would lock them out of their databases. ' +
        'To delete all data and start over, run `docker compose down --volumes`.',
    );
  }
  writeSecret(original, userIds.root, JSON.stringify(createSecrets()));
}
const { tokens, passwords, peerKeys, keyPairs } = JSON.parse(readFileSync(original, 'utf8'));

for (const region of regions) {
  const settings = {
    postgresUrl: `postgres://atoll:${passwords[region]}@postgres-${region}:5432/atoll`,
    // A token is valid in all regions, so a region gets only its hash.
    tokens: Object.entries(tokens).map(([role, token]) => ({
      name: role,
      role,
      token: `sha256:${hash('sha256', token)}`,
    })),
    peerKeys,
    signingKey: keyPairs[region].signingKey,
    publicKeys: byRegion((owner) => keyPairs[owner].publicKey),
  };
  writeSecret(`/secrets/region-${region}/settings.yaml`, userIds.atoll, JSON.stringify(settings));
  writeSecret(`/secrets/postgres-${region}/password`, userIds.postgres, passwords[region]);
}
writeSecret('/secrets/atoll/admin-token', userIds.atoll, tokens.admin);
writeSecret('/secrets/prometheus/metrics-token', userIds.nobody, tokens.metrics);
