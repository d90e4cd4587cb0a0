import { readFileSync } from 'node:fs';
import { generateKeyPairSync } from 'node:crypto';
import { copyFile, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { devNull, tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import type { CertificateFiles } from '@atoll/adapters/grpc/tls-certificates.js';
import { counter, defineAtoll, entity } from '@atoll/schema';
import { CertificateAuthority } from '@atoll/test/api/certificate-authority.js';
import { engineConfigOf } from '../engine/engine-config.js';
import { kafkaSettingsOf } from '../replication/kafka-settings.js';
import { readSettings } from './read-settings.js';

const key = Buffer.alloc(32, 7).toString('base64');
const [us, eu] = [generateKeyPairSync('ed25519'), generateKeyPairSync('ed25519')];
const signingKey = us.privateKey.export({ format: 'der', type: 'pkcs8' }).toString('base64');
const [publicUs, publicEu] = [us, eu].map(({ publicKey }) =>
  publicKey.export({ format: 'der', type: 'spki' }).toString('base64'),
);
const token = 'a-token-of-enough-characters';
const certificates = fileURLToPath(new URL('../../../test/api/certificates', import.meta.url));
const certificate = join(certificates, 'localhost.pem');
const certificateKey = join(certificates, 'localhost-key.pem');
const valid = {
  ATOLL_REGION: 'us',
  ATOLL_POSTGRES_URL: 'postgres://atoll:pa55word@127.0.0.1:7440/atoll',
  ATOLL_KAFKA: 'us=127.0.0.1:7450;eu=127.0.0.1:7501,127.0.0.1:7502',
  ATOLL_PEERS: 'eu=127.0.0.1:7511',
  ATOLL_HTTP: '127.0.0.1:7410',
  ATOLL_GRPC: '127.0.0.1:7420',
  ATOLL_CONFIG: '/etc/atoll.config.js',
  ATOLL_PEER_KEYS: `us=${key};eu=${key}`,
  ATOLL_SIGNING_KEY: signingKey,
  ATOLL_PUBLIC_KEYS: `us=${publicUs};eu=${publicEu}`,
};
const trusted = { ATOLL_TRUST_NETWORK: 'true' };

let folder: string;
beforeEach(async () => {
  folder = await mkdtemp(join(tmpdir(), 'settings with a space-'));
});
afterEach(() => rm(folder, { recursive: true }));

async function fileWith(text: string): Promise<string> {
  const file = join(folder, 'file.yaml');
  await writeFile(file, text);
  return file;
}

describe('the settings of a region process', () => {
  it('come from the environment, with defaults', async () => {
    const settings = await readSettings(valid);
    expect(settings).toMatchObject({
      region: 'us',
      http: { host: '127.0.0.1', port: 7410 },
      advertise: '127.0.0.1:7420',
      shards: 16,
      trustNetwork: false,
      trustStorage: false,
      tokens: [],
      kafkaDriver: 'platformatic',
      publishIntervalMillis: 20,
      mutationRetentionHours: 24,
    });
    expect(settings.kafka.get('eu')).toEqual(['127.0.0.1:7501', '127.0.0.1:7502']);
    expect(settings.peers).toEqual(new Map([['eu', ['127.0.0.1:7511']]]));
    expect(settings.peerKeys).toEqual(
      new Map([
        ['us', [Buffer.alloc(32, 7)]],
        ['eu', [Buffer.alloc(32, 7)]],
      ]),
    );
  });

  it('accept what a managed Postgres needs', async () => {
    const query = new URLSearchParams({ sslmode: 'verify-ca', sslrootcert: await fileWith('a CA') });
    const postgresUrl = `postgres://10.0.0.3/atoll?${query.toString()}`;
    const settings = await readSettings({
      ...valid,
      ATOLL_POSTGRES_URL: postgresUrl,
      ATOLL_TRUST_STORAGE: 'true',
    });
    expect(settings).toMatchObject({ postgresUrl, trustStorage: true });
  });

  it('come from YAML, and the environment overrides it', async () => {
    const file = await fileWith(`
region: us
postgresUrl: postgres://127.0.0.1:7440/atoll
kafka: { us: [127.0.0.1:7450], eu: 127.0.0.1:7501 }
peers: { eu: 127.0.0.1:7511 }
http: 127.0.0.1:7410
grpc: 127.0.0.1:7420
shards: 8
config: /etc/atoll.config.js
peerKeys: { us: ${key}, eu: ${key} }
signingKey: ${signingKey}
publicKeys: { us: [${publicEu}, ${publicUs}], eu: ${publicEu} }
tokens: [{ token: ${token}, role: admin, name: ops }]
`);
    const settings = await readSettings({ ATOLL_SETTINGS: file, ATOLL_SHARDS: '32' });
    expect(settings.shards).toBe(32);
    expect(settings.kafka.get('us')).toEqual(['127.0.0.1:7450']);
    expect(settings.tokens).toEqual([{ token, role: 'admin', name: 'ops' }]);
  });

  it('include tokens from a separate file', async () => {
    const file = await fileWith(`- { token: ${token}, role: read, name: shop }`);
    const settings = await readSettings({ ...valid, ATOLL_TOKENS_FILE: file });
    expect(settings.tokens).toEqual([{ token, role: 'read', name: 'shop' }]);
  });

  describe('in a settings file', () => {
    const lines = {
      region: 'us',
      postgresUrlFile: 'postgres-url',
      kafka: '{ us: [a:1, b:1], 007: c:1 }',
      peers: '{ 007: d:1 }',
      http: '127.0.0.1:7410',
      grpc: '127.0.0.1:7420',
      config: 'atoll.config.js',
      peerKeysFile: 'peer-keys.yaml',
      signingKeyFile: 'signing-key.pem',
      publicKeys: `{ us: ${publicUs}, 007: ${publicEu} }`,
      trustNetwork: 'true',
    };
    beforeEach(async () => {
      await writeFile(join(folder, 'postgres-url'), 'postgres://db/atoll?sslrootcert=ca.pem\n');
      await writeFile(join(folder, 'peer-keys.yaml'), `us: ${key}\n007: ${key}\n`);
      await writeFile(
        join(folder, 'signing-key.pem'),
        us.privateKey.export({ format: 'pem', type: 'pkcs8' }),
      );
      await copyFile(certificate, join(folder, 'ca.pem'));
    });
    async function read(changes: Record<string, string | undefined>, environment = {}) {
      const entries = Object.entries({ ...lines, ...changes }).filter(([, value]) => value !== undefined);
      return readSettings(environment, await fileWith(entries.map((entry) => entry.join(': ')).join('\n')));
    }

    it('name secrets and other files from the folder of that file', async () => {
      await writeFile(join(folder, 'password'), '1e3');
      const settings = await read({
        kafkaTls: '{ us: { ca: ca.pem } }',
        kafkaSasl: '{ us: { mechanism: plain, username: 007, passwordFile: password } }',
      });
      expect(settings.config).toBe(join(folder, 'atoll.config.js'));
      expect(new URL(settings.postgresUrl).searchParams.get('sslrootcert')).toBe(join(folder, 'ca.pem'));
      expect(settings.signingKey).toEqual(Buffer.from(signingKey, 'base64'));
      expect([...settings.peerKeys.keys()]).toEqual(['us', '007']);
      expect(settings.kafkaSecurity.get('us')?.sasl).toMatchObject({ username: '007', password: '1e3' });
    });

    it('give way to the environment, whose notation is the same and whose paths stay', async () => {
      const environment = {
        ATOLL_PEERS: '{ 007: [e:1, f:1] }',
        ATOLL_CONFIG: 'other.js',
        ATOLL_POSTGRES_URL: 'postgres://other/atoll',
      };
      expect(await read({ postgresUrlFile: 'nowhere' }, environment)).toMatchObject({
        peers: new Map([['007', ['e:1', 'f:1']]]),
        config: 'other.js',
        postgresUrl: 'postgres://other/atoll',
      });
    });

    it.each([
      [{ grpc: undefined }, /^`grpc` is missing; for example `grpc: 127.0.0.1:7420`$/],
      [{ peers: '{ ap: d:1 }' }, /^`peers` names \[ap\], but `kafka` names \[007\]/],
      [
        { kafka: '\n  us:\n  007: c:1' },
        /^kafka \(in .*\): fill in the value of us; for example `kafka: \{ us/,
      ],
      [{ grpc: '0.0.0.0:7420' }, /^ATOLL_ADVERTISE is missing: `grpc` listens/],
      [{ postgresUrl: 'postgres://db/atoll' }, /postgresUrl is set too; remove one/],
      [{ tokensFile: devNull }, /^tokensFile \(in .*\): \S+null? is empty; for example/],
      [{ tokensFile: '[a]' }, /must be the path of a file/],
      [{ regionFile: 'a' }, /^regionFile .*unknown setting/],
      [{ constructor: 'a' }, /^constructor .*unknown setting/],
      [{ endpoints: '{}' }, /is the settings file of an operator/],
      [{ http: 'hush: hush' }, /file\.yaml: is not valid YAML or JSON in line 5$/],
    ] as [Record<string, string | undefined>, RegExp][])(
      'are rejected in its notation: %j',
      async (changes, message) => {
        await expect(read(changes)).rejects.toThrow(message);
      },
    );
  });

  it('read TLS files and passwords per Kafka cluster, with * for the others', async () => {
    const secret = await fileWith('pa55word\n');
    const settings = await readSettings({
      ...valid,
      ATOLL_KAFKA_TLS: `{ eu: { ca: ${certificate}, cert: ${certificate}, key: ${certificateKey} }, "*": {} }`,
      ATOLL_KAFKA_SASL: `{ eu: { mechanism: plain, username: atoll, passwordFile: ${secret} } }`,
      ATOLL_KAFKA_REPLICATION_FACTOR: '3',
    });
    const pem = expect.stringContaining('-----BEGIN');
    expect(settings.kafkaSecurity).toEqual(
      new Map([
        ['us', { tls: {} }],
        [
          'eu',
          {
            tls: { ca: pem, cert: pem, key: pem },
            sasl: { mechanism: 'plain', username: 'atoll', password: 'pa55word' },
          },
        ],
      ]),
    );
    expect(settings.kafkaReplicationFactor).toBe(3);
    expect((await readSettings(valid)).kafkaSecurity.size).toBe(0);
  });

  it('read the certificate of the region, and fail for one that other processes would reject', async () => {
    const [authority, other] = await Promise.all([
      CertificateAuthority.create(),
      CertificateAuthority.create(),
    ]);
    const read = async (files: CertificateFiles) => {
      const paths: Record<string, string> = {};
      for (const [name, text] of Object.entries(files)) {
        paths[name] = join(folder, `${name}.pem`);
        await writeFile(paths[name], text);
      }
      return (await readSettings({ ...valid, ATOLL_TLS: JSON.stringify(paths) })).certificates;
    };
    const files = await authority.issue('us');
    expect(await read(files)).toEqual(files);
    expect((await readSettings(valid)).certificates).toBeUndefined();
    const both = { ...files, ca: `${other.cert}\n${authority.cert}` };
    expect(await read(both)).toEqual(both);
    const fixture = (name: string): string =>
      readFileSync(new URL(`../../../test/api/certificates/${name}`, import.meta.url), 'utf8');
    for (const [wrong, reason] of [
      [await authority.issue('eu'), /cert\.pem needs the DNS name us\.atoll\.internal in subjectAltName/],
      [await authority.issue('us', -1), /cert\.pem expired on/],
      [
        { ...files, cert: fixture('server-only.pem'), key: fixture('localhost-key.pem') },
        /needs both serverAuth and clientAuth/,
      ],
      [{ ...files, ca: other.cert }, /cert\.pem is not signed by a CA in .*ca\.pem/],
      [{ ...files, key: (await authority.issue('us')).key }, /key\.pem is not the key of .*cert\.pem/],
      [{ ...files, cert: files.key }, /cert\.pem contains no valid certificate/],
      [{ ...files, ca: 'nothing' }, /ca\.pem contains no valid certificate/],
    ] as const)
      await expect(read(wrong)).rejects.toThrow(reason);
  });

  it('reject a CA file without a certificate', async () => {
    const ca = await fileWith('no certificate');
    const result = readSettings({ ...valid, ATOLL_KAFKA_TLS: `{ us: { ca: ${ca} } }` });
    await expect(result).rejects.toThrow(/ATOLL_KAFKA_TLS: .* no valid PEM/);
  });

  it.each([
    ['ATOLL_REGION', 'US!', /ATOLL_REGION: .*not "US!"; for example ATOLL_REGION=us/],
    ['ATOLL_REGION', '', /ATOLL_REGION is missing; for example ATOLL_REGION=us/],
    ['ATOLL_HTTP', '7410', /ATOLL_HTTP: must be host:port.*for example ATOLL_HTTP=127\.0\.0\.1:7410/],
    ['ATOLL_GRPC', '127.0.0.1:99999', /ATOLL_GRPC: must be host:port/],
    ['ATOLL_KAFKA', 'us', /ATOLL_KAFKA: must be a list of region=value/],
    ['ATOLL_KAFKA', 'us=nowhere', /ATOLL_KAFKA: us\.0 must be host:port/],
    ['ATOLL_KAFKA', 'us=a:1;us=b:1', /ATOLL_KAFKA: us is named twice/],
    ['ATOLL_KAFKA', 'eu=127.0.0.1:1', /ATOLL_KAFKA has no brokers for this region, 'us'/],
    ['ATOLL_PEERS', 'ap=127.0.0.1:7511', /ATOLL_PEERS names \[ap\], but ATOLL_KAFKA names \[eu\]/],
    ['ATOLL_PEER_KEYS', `us=${key}`, /ATOLL_PEER_KEYS has no key for eu/],
    ['ATOLL_PEER_KEYS', 'us=short;eu=short', /ATOLL_PEER_KEYS: us\.0 must be base64 of at least 16 bytes/],
    ['ATOLL_PUBLIC_KEYS', `us=${publicUs}`, /ATOLL_PUBLIC_KEYS has no key for eu/],
    ['ATOLL_PUBLIC_KEYS', `us=${key};eu=${publicEu}`, /ATOLL_PUBLIC_KEYS: us\.0 must be an Ed25519 key/],
    [
      'ATOLL_PUBLIC_KEYS',
      `us=${publicEu};eu=${publicUs}`,
      /ATOLL_SIGNING_KEY does not belong to a key of us/,
    ],
    ['ATOLL_SHARDS', '0', /ATOLL_SHARDS: must be a whole number from 1 to 1024, not "0"/],
    ['ATOLL_SHARDS', 'many', /ATOLL_SHARDS: must be a whole number/],
    ['ATOLL_PUBLISH_INTERVAL_MILLIS', '101', /ATOLL_PUBLISH_INTERVAL_MILLIS: .* from 1 to 100/],
    ['ATOLL_MUTATION_RETENTION_HOURS', '1', /ATOLL_MUTATION_RETENTION_HOURS: .* from 24 to/],
    ['ATOLL_KAFKA_DRIVER', 'librdkafka', /ATOLL_KAFKA_DRIVER: /],
    ['ATOLL_VOTERS', 'us=boss', /ATOLL_VOTERS: us /],
    ['ATOLL_VOTERS', 'us=replica;mars=replica', /ATOLL_VOTERS names mars, which/],
    ['ATOLL_VOTERS', 'us=witness', /ATOLL_VOTERS has no region that can lead a shard/],
    ['ATOLL_PREFERRED_LEADER', 'mars', /ATOLL_PREFERRED_LEADER names mars, which/],
    [
      'ATOLL_TOKENS',
      '[{ token: short, role: read, name: a }]',
      /ATOLL_TOKENS: 0\.token must have at least 22/,
    ],
    ['ATOLL_TOKENS', `[{ token: ${token}, role: read, name: "\\ud800" }]`, /0.name must be letters, digits/],
    ['ATOLL_TOKENS', `[{ token: ${token}, role: peer, name: a }]`, /ATOLL_TOKENS: 0\.role /],
    ['ATOLL_PEER_KEYS', `us=${key},${key},${key};eu=${key}`, /ATOLL_PEER_KEYS: us must be one key, or two/],
    ['ATOLL_POSTGRES_URL', 'postgres://db/atoll?sslmode=require', /takes sslmode=verify-full/],
    ['ATOLL_POSTGRES_URL', 'postgres://db/atoll?sslmode=verify-full&sslmode=no-verify', /takes sslmode=/],
    ['ATOLL_POSTGRES_URL', 'postgres://db/atoll?sslmode=verify-ca', /verify-ca with sslrootcert=FILE/],
    ['ATOLL_TRUST_STORAGE', 'perhaps', /ATOLL_TRUST_STORAGE: .*true/],
    [
      'ATOLL_POSTGRES_URL',
      'postgres://db/atoll?sslrootcert=/nowhere/ca',
      /sslrootcert: cannot read \/nowhere/,
    ],
    ['ATOLL_KAFKA_REPLICATION_FACTOR', '0', /ATOLL_KAFKA_REPLICATION_FACTOR: .* from 1 to 15/],
    ['ATOLL_TLS', '{ cert: /a, key: /b }', /ATOLL_TLS: ca .*for example ATOLL_TLS=/],
    ['ATOLL_TLS', '{ cert: /a, key: /b, ca: /c }', /ATOLL_TLS: cannot read \/a/],
    ['ATOLL_KAFKA_TLS', '{', /ATOLL_KAFKA_TLS: is not valid YAML or JSON/],
    ['ATOLL_KAFKA_TLS', '{ us: { cert: /a } }', /ATOLL_KAFKA_TLS: us needs cert and key together/],
    ['ATOLL_KAFKA_TLS', '{ us: { insecure: true } }', /ATOLL_KAFKA_TLS: .*insecure/],
    ['ATOLL_KAFKA_TLS', '{ mars: {} }', /ATOLL_KAFKA_TLS names mars, which ATOLL_KAFKA does not/],
    ['ATOLL_KAFKA_TLS', '{ us: { ca: /nowhere/ca } }', /ATOLL_KAFKA_TLS: cannot read \/nowhere\/ca/],
    ['ATOLL_KAFKA_SASL', '{ us: { mechanism: magic, username: a, password: b } }', /ATOLL_KAFKA_SASL: us/],
    ['ATOLL_KAFKA_SASL', '{ us: { mechanism: plain, username: a } }', /us needs password or passwordFile/],
    [
      'ATOLL_KAFKA_SASL',
      '{ "*": { mechanism: plain, username: a, password: b } }',
      /plain sends the password to us, eu unencrypted: set ATOLL_KAFKA_TLS too/,
    ],
    ['ATOLL_TOKENS', `[{ token: ${token}, role: admin, name: a, types: {} }]`, /admin, which takes no types/],
    [
      'ATOLL_TOKENS',
      `[{ token: ${token}, role: read, name: a, types: { b: erase } }]`,
      /needs the role write/,
    ],
    ['ATOLL_TOKENS', `[{ token: ${token}, role: read, name: a, types: }]`, /0\.types /],
    ['ATOLL_TOKENS', `[{ token: ${token}, role: read, name: a, claims: { sub: b } }]`, /either a token, or/],
    ['ATOLL_TOKENS', '[{ issuer: b, claims: {}, role: read, name: a }]', /at least one entry in claims/],
    [
      'ATOLL_TOKENS',
      '[{ issuer: b, claims: { sub: c }, role: read, name: a }]',
      /not a name in ATOLL_ISSUERS/,
    ],
    ['ATOLL_TOKENS', '[{ issuer: b, claims: { $.a.b: c }, role: read, name: a }]', /path with dots/],
    ['ATOLL_TOKENS', '[{ issuer: b, claims: { "a[0]": c }, role: read, name: a }]', /path with dots/],
    ['ATOLL_TOKENS', '[{ issuer: b, claims: { a: c }, user: /a/b, role: read, name: a }]', /path with dots/],
    ['ATOLL_TOKENS', '[{ issuer: b, claims: { a: { b: c } }, role: read, name: a }]', /path with dots/],
    ['ATOLL_TOKENS', '[{ issuer: b, claims: { scope: " " }, role: read, name: a }]', /must not be blank/],
    ['ATOLL_ISSUERS', '{ a: { issuer: b, keys: /keys } }', /a\.audience /],
    ['ATOLL_ISSUERS', '{ a: { issuer: b, audience: c, keys: http://example.org } }', /or an https URL/],
    ['ATOLL_ISSUERS', `{ a: { issuer: b, audience: c, keys: ${devNull} } }`, /not a JSON Web Key Set/],
    ['ATOLL_KAFKA_SASL', '{ us: { mechanism: oauthbearer, tokenFile: /a } }', /the token to us unencrypted/],
    ['ATOLL_TOKENS', '[{', /ATOLL_TOKENS: is not valid YAML or JSON/],
    ['ATOLL_TOKENS_FILE', '/nowhere/tokens', /ATOLL_TOKENS_FILE: cannot read \/nowhere\/tokens/],
    ['ATOLL_SETTINGS', '/nowhere/settings', /the settings file: cannot read/],
  ])('name the invalid setting: %s=%s', async (name, value, message) => {
    await expect(readSettings({ ...valid, [name]: value })).rejects.toThrow(message);
  });

  it.each([
    ['{ iss: d }', 'its claim iss differs from that of its issuer'],
    ['{ scope: write read, sub: ada }', "'first' before it matches all of its tokens"],
  ])('reject an entry with the claims %s, which never matches', async (claims, reason) => {
    const result = readSettings({
      ...valid,
      ATOLL_ISSUERS: '{ a: { issuer: b, audience: c, keys: https://example.org } }',
      ATOLL_TOKENS: `[{ issuer: a, claims: { scope: read }, role: read, name: first }, { issuer: a, claims: ${claims}, role: write, name: second }]`,
    });
    await expect(result).rejects.toThrow(`'second' never matches, because ${reason}`);
  });

  it('name all invalid settings at once', async () => {
    const result = readSettings({ ...valid, ATOLL_SHARDS: 'x', ATOLL_HTTP: 'y' });
    await expect(result).rejects.toThrow(/ATOLL_HTTP: [^]*\nATOLL_SHARDS: /);
  });

  it('reject an unknown setting in the file', async () => {
    const file = await fileWith('regoin: us');
    await expect(readSettings({ ...valid, ATOLL_SETTINGS: file })).rejects.toThrow(
      /regoin .*unknown setting/,
    );
  });

  it('require ATOLL_ADVERTISE if gRPC listens on all addresses', async () => {
    await expect(readSettings({ ...valid, ATOLL_GRPC: '0.0.0.0:7420' })).rejects.toThrow(
      /ATOLL_ADVERTISE is missing/,
    );
  });

  it.each([
    [{ ATOLL_HTTP: '0.0.0.0:80' }, '10.1.2.3:80'],
    [{ ATOLL_HTTP: '[::]:7410', ATOLL_ADVERTISE: '[fd00::7]:7420' }, '[fd00::7]:7410'],
    [{ ATOLL_HTTP: '10.9.9.9:7410' }, '10.9.9.9:7410'],
    [{ ATOLL_HTTP: '0.0.0.0:0' }, undefined],
    [{ ATOLL_ADVERTISE_HTTP: 'host-7:31000' }, 'host-7:31000'],
    [{ ATOLL_ADVERTISE_HTTP: 'none' }, undefined],
  ])('name the address of the process for clients: %j', async (given, expected) => {
    const tokens = `[{ token: ${token}, role: read, name: a }]`;
    const environment = {
      ...valid,
      ...trusted,
      ATOLL_TOKENS: tokens,
      ATOLL_ADVERTISE: '10.1.2.3:7420',
      ...given,
    };
    expect((await readSettings(environment)).advertiseHttp).toBe(expected);
  });

  it('never show a secret in an error', async () => {
    const result = readSettings({
      ...valid,
      ATOLL_POSTGRES_URL: 'mysql://atoll:pa55word@db',
      ATOLL_TOKENS: '[{ token: hush-hush, role: read, name: a }]',
      ATOLL_KAFKA_SASL: '{ us: { mechanism: magic, username: a, password: hush-hush } }',
    }).catch((error: unknown) => String(error));
    expect(await result).not.toMatch(/pa55word|hush-hush/);
  });

  it.each([
    ['ATOLL_PEER_KEYS', 'aHVzaC1odXNoLWh1c2gtaHVzaA=='],
    ['ATOLL_PEER_KEYS', `us=${key};hush-hush=a;hush-hush=b`],
    ['ATOLL_TOKENS', '[{ hush-hush: token, role: read, name: a }]'],
    ['ATOLL_TOKENS', '{ hush-hush }'],
    ['ATOLL_KAFKA_SASL', '{ hush-hush: { mechanism: plain } }'],
    ['ATOLL_KAFKA_SASL', '{ us: { mechanism: plain, username: a, hush-hush: b } }'],
  ])('never show a secret in the wrong place: %s=%s', async (name, value) => {
    const error: unknown = await readSettings({ ...valid, [name]: value }).catch((thrown: unknown) => thrown);
    expect(String(error)).toContain(name);
    expect(String(error)).not.toMatch(/hush-hush|aHVzaC1/);
  });

  it.each(['0.0.0.0:7410', '10.1.2.3:7410', '[::]:7410', 'atoll.example.org:7410'])(
    'reject %s without tokens',
    async (address) => {
      await expect(readSettings({ ...valid, ATOLL_HTTP: address })).rejects.toThrow(/no access tokens/);
      const grpc = { ATOLL_GRPC: address, ATOLL_ADVERTISE: '10.1.2.3:7420' };
      await expect(readSettings({ ...valid, ...grpc })).rejects.toThrow(/no access tokens/);
      const tokens = `[{ token: ${token}, role: read, name: a }]`;
      await expect(
        readSettings({ ...valid, ...trusted, ATOLL_HTTP: address, ATOLL_TOKENS: tokens }),
      ).resolves.toBeDefined();
    },
  );

  const atHost = (rest: string) => ({ ATOLL_POSTGRES_URL: `postgres://atoll:pa55word@${rest}` });

  it.each([
    [{ ATOLL_HTTP: '0.0.0.0:7410' }, 'set ATOLL_TLS'],
    [{ ATOLL_GRPC: '10.1.2.3:7420' }, 'set ATOLL_TLS'],
    [{ ATOLL_PEERS: 'eu=127.0.0.1:1,eu.example.org:7420' }, 'set ATOLL_TLS'],
    [{ ATOLL_KAFKA: 'us=kafka:1;eu=[fd00::7]:1', ATOLL_KAFKA_TLS: '{ us: {} }' }, 'the Kafka of eu, set'],
    [atHost('db/atoll'), 'for Postgres'],
    [atHost('db/atoll?sslmode=disable'), 'for Postgres'],
    [atHost('db/atoll?sslmode=verify-full&sslmode=disable'), 'for Postgres'],
    [atHost('localhost/atoll?host=db'), 'for Postgres'],
  ])('reject %j without TLS, unless the network is trusted', async (given, remedy) => {
    const environment = { ...valid, ATOLL_TOKENS: `[{ token: ${token}, role: read, name: a }]`, ...given };
    await expect(readSettings(environment)).rejects.toThrow(remedy);
    await expect(readSettings({ ...environment, ...trusted })).resolves.toBeDefined();
  });

  it.each([
    atHost('db/atoll?sslmode=verify-full'),
    atHost('[::1]/atoll'),
    atHost('localhost/atoll?host=/run/postgresql'),
    { ATOLL_KAFKA: 'us=kafka:1;eu=[::1]:1', ATOLL_KAFKA_TLS: '{ us: {} }' },
  ])('accept %j on any network', async (given) => {
    await expect(readSettings({ ...valid, ...given })).resolves.toBeDefined();
  });

  it.each(['channel_binding=require', 'gssencmode=require', 'requiressl=1'])(
    'reject %s, which pg ignores',
    async (demand) => {
      const reading = readSettings({ ...valid, ...trusted, ...atHost(`db/atoll?${demand}`) });
      await expect(reading).rejects.toThrow(`cannot enforce ${demand}`);
    },
  );

  it.each(['127.0.0.1:0', 'localhost:7410', '[::1]:7410'])('allow %s without tokens', async (address) => {
    await expect(readSettings({ ...valid, ATOLL_HTTP: address })).resolves.toBeDefined();
  });
});

it('rejects a history that is not longer than the retention of mutation ids', async () => {
  const note = entity({ fields: { count: counter() }, historyDays: 7 });
  const { entityTypes } = defineAtoll({ entities: { note } });
  const configWith = async (hours: number) =>
    engineConfigOf(
      await readSettings({ ...valid, ATOLL_MUTATION_RETENTION_HOURS: `${hours}` }),
      entityTypes,
      { processId: 'us-1', version: '0.0.0' },
    );
  await configWith(7 * 24 - 1);
  await expect(configWith(7 * 24)).rejects.toThrow(/historyDays of note is 7, and must be longer/);
});

it('the settings of Kafka have the published types, so that the doctor checks their topics too', async () => {
  const fields = { units: counter() };
  const { entityTypes } = defineAtoll({
    entities: { cart: entity({ fields }), order: entity({ fields, publish: { fields: ['units'] } }) },
  });
  const kafka = kafkaSettingsOf(await readSettings(valid), 'atoll-doctor', entityTypes);
  expect(kafka.publishedTypes).toEqual(['order']);
});
