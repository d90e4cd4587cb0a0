import { expect, it, vi } from 'vitest';
import { createRegionKeys, keyEnvironment } from '@atoll/devstack/regions/region-keys.js';
import { LogUnavailable } from '@atoll/engine/ports/event-log.js';
import { MemoryTelemetry } from '@atoll/test/simulation/harness/memory-telemetry.js';
import { BearerTokens } from './access/bearer-tokens.js';
import { readSettings } from './config/read-settings.js';
import { LatestSettings } from './config/settings.module.js';
import { PeerKeys } from './replication/peer-keys.js';
import { SecretRotation } from './secret-rotation.js';

const token = 'the-token-of-the-shop-service';
const entry = `- token: ${token}\n  name: shop\n  role: write\n`;
const environment = {
  ATOLL_REGION: 'us',
  ATOLL_POSTGRES_URL: 'postgres://atoll:old@db/atoll',
  ATOLL_KAFKA: 'us=kafka:9092',
  ATOLL_TRUST_NETWORK: 'true',
  ATOLL_HTTP: '127.0.0.1:7410',
  ATOLL_GRPC: '127.0.0.1:7420',
  ATOLL_CONFIG: 'atoll.config.js',
  ATOLL_TOKENS: `${entry}  types: { cart: read }`,
  ...keyEnvironment('us', createRegionKeys(['us'])),
};

async function started() {
  const settings = await readSettings(environment);
  const [latest, telemetry, tokens] = [
    new LatestSettings(settings),
    new MemoryTelemetry(),
    new BearerTokens(settings.tokens),
  ];
  const keys = new PeerKeys(settings, {
    processSecrets: () => Promise.reject(new LogUnavailable('wrong password')),
  });
  const rotation = new SecretRotation(latest, undefined, telemetry, keys, tokens);
  const reload = (changes = {}, isRequested = false) =>
    rotation.reload(() => readSettings({ ...environment, ...changes }), isRequested);
  return { latest, telemetry, tokens, rotation, reload };
}

it('takes a new password while the database rejects the old one', async () => {
  const { latest, reload } = await started();
  await reload({ ATOLL_POSTGRES_URL: 'postgres://atoll:new@db/atoll' }, true);
  expect(latest.value.postgresUrl).toContain(':new@');
});

it('logs nothing while the settings stay the same', async () => {
  const { telemetry, reload } = await started();
  await reload();
  expect([...telemetry.messages]).toEqual([]);
});

it.each([
  [{ ATOLL_POSTGRES_URL: 'postgres://atoll:new@other/atoll' }, 'a different host or database'],
  [{ ATOLL_POSTGRES_URL: 'postgres://atoll:new@db/other' }, 'a different host or database'],
  [{ ATOLL_POSTGRES_URL: 'postgres://atoll:new@db/atoll?host=other' }, 'a different host or database'],
  [
    {
      ATOLL_KAFKA: 'us=other:9092',
      ATOLL_KAFKA_SASL: 'us: { mechanism: scram-sha-512, username: atoll, password: new }',
    },
    'for other brokers',
  ],
  [{ ATOLL_TOKENS: '[]' }, 'no tokens any more'],
  [{ ATOLL_TOKENS: '[{' }, 'not valid YAML'],
])('changes nothing for %j, and shows that in the status until it is corrected', async (changes, reason) => {
  const { latest, telemetry, reload } = await started();
  const before = latest.value;
  await reload(changes);
  expect(latest.value).toBe(before);
  expect(telemetry.problems()).toMatchObject([{ problem: expect.stringContaining(reason) }]);
  await reload();
  expect(telemetry.problems()).toEqual([]);
});

it('does not use a file that is half written', async () => {
  const { tokens, rotation } = await started();
  const half = await readSettings({ ...environment, ATOLL_TOKENS: entry });
  await rotation.reload(vi.fn(() => readSettings(environment)).mockResolvedValueOnce(half), false);
  expect(tokens.identify(`Bearer ${token}`)).toMatchObject({ types: new Map([['cart', 'read']]) });
});
