import { randomBytes } from 'node:crypto';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { buildCli } from '@atoll/cli/cli.js';
import { createRegionKeys, keyEnvironment } from '@atoll/devstack/regions/region-keys.js';
import type { CheckResult } from '@atoll/region/checks/check-deployment.js';
import { readSettings } from '@atoll/region/config/read-settings.js';
import { startRegion, type RunningRegion } from '@atoll/region/start-region.js';
import { CertificateAuthority } from '../api/certificate-authority.js';
import { freePort } from '../api/free-port.js';
import { build } from '../build.js';
import { compiledModule, repositoryRoot } from '../paths.js';
import { execute, OwnDatabase } from './own-database.js';
import { sharedStack } from './shared-stack.js';

const buildMillisMax = 300_000;
const regions = ['us', 'eu'] as const;
type Name = (typeof regions)[number];

let folder: string;
const databases = new Map<Name, OwnDatabase>();
const files = new Map<Name, Readonly<Record<string, unknown>>>();
const running: RunningRegion[] = [];

/** The certificate of us expires in three days. */
beforeAll(async () => {
  await build();
  folder = await mkdtemp(join(tmpdir(), 'atoll-doctor-'));
  const stack = sharedStack();
  const [authority, keys] = [await CertificateAuthority.create(), createRegionKeys(regions)];
  const grpc = { us: `127.0.0.1:${await freePort()}`, eu: `127.0.0.1:${await freePort()}` };
  const brokersOf = (region: Name) => stack.regions.find((one) => one.region === region)?.kafkaBrokers;
  const deployment = `doctor-${randomBytes(4).toString('hex')}`;
  for (const region of regions) {
    const database = await OwnDatabase.create(stack, region);
    databases.set(region, database);
    const pems = await authority.issue(region, region === 'us' ? 3 : 90);
    for (const [name, text] of Object.entries(pems))
      await writeFile(join(folder, `${region}-${name}.pem`), text);
    const variables = keyEnvironment(region, keys);
    files.set(region, {
      deployment,
      region,
      shards: 2,
      postgresUrl: database.url,
      trustStorage: true,
      kafka: { us: brokersOf('us'), eu: brokersOf('eu') },
      peers: region === 'us' ? { eu: grpc.eu } : { us: grpc.us },
      http: '127.0.0.1:0',
      grpc: grpc[region],
      tls: { cert: `${region}-cert.pem`, key: `${region}-key.pem`, ca: `${region}-ca.pem` },
      config: compiledModule('api/schema.js'),
      peerKeys: variables.ATOLL_PEER_KEYS,
      signingKey: variables.ATOLL_SIGNING_KEY,
      publicKeys: variables.ATOLL_PUBLIC_KEYS,
    });
  }
}, buildMillisMax);

afterAll(async () => {
  await Promise.all(running.map((region) => region.stop()));
  for (const database of databases.values()) await database.drop();
  await rm(folder, { recursive: true });
});

async function fileOf(region: Name, changes = {}): Promise<string> {
  const file = join(folder, `${randomBytes(4).toString('hex')}.yaml`);
  await writeFile(file, JSON.stringify({ ...files.get(region), ...changes }));
  return file;
}

async function doctor(
  file: string,
  form = 'json',
): Promise<{ readonly code: number; readonly printed: string }> {
  let [code, printed] = [-1, ''];
  const print = (text: string): void => void (printed += text);
  await buildCli({
    streams: { out: print, err: print },
    signalExitCode: () => undefined,
    onExit: (exitCode) => (code = exitCode),
  }).parseAsync(['--output', form, 'doctor', '--settings', file], { from: 'user' });
  return { code, printed };
}

const checksOf = ({ printed }: { readonly printed: string }): readonly CheckResult[] =>
  JSON.parse(printed).checks;

it('passes a deployment before its first start, and creates nothing', async () => {
  const report = await doctor(await fileOf('eu'));
  expect(
    checksOf(report).map(({ name, result }) => `${name}: ${result}`),
    report.printed,
  ).toEqual([
    'settings: ok',
    'entity types: ok',
    'certificates: ok',
    'Postgres: ok',
    'Kafka of us: ok',
    'Kafka of eu: ok',
    'region us: warning',
    'clock: ok',
  ]);
  expect(report.code).toBe(0);
  expect(await execute(databases.get('eu')!.url, `select from pg_namespace where nspname ~ 'atoll'`)).toEqual(
    [],
  );
});

it('passes a region before its first start while the name of its peer is unknown', async () => {
  const report = await doctor(await fileOf('eu', { peers: { us: 'atoll-admin.us.invalid:7420' } }));
  expect(checksOf(report)).toContainEqual(expect.objectContaining({ name: 'region us', result: 'warning' }));
  expect(report.code, report.printed).toBe(0);
});

it('fails for a history that a process rejects at its start', async () => {
  const config = join(folder, 'short-history.mjs');
  const schema = pathToFileURL(join(repositoryRoot, 'libs/schema/dist/index.js'));
  await writeFile(
    config,
    `import { counter, defineAtoll, entity } from '${schema.href}';
     export default defineAtoll({ entities: { cart: entity({ fields: { views: counter() }, historyDays: 7 }) } });`,
  );
  const { code, printed } = await doctor(await fileOf('eu', { config, mutationRetentionHours: 200 }), 'text');
  expect(printed).toMatch(/^failed +settings +historyDays of cart is 7/m);
  expect(code).toBe(1);
});

it('names all faults at once with their remedies, and shows no password', async () => {
  const closed = `127.0.0.1:${await freePort()}`;
  const postgresUrl = databases.get('us')!.url.replace('@', 'wrong@');
  const kafka = { ...(files.get('us')?.kafka as object), eu: closed };
  const { code, printed } = await doctor(
    await fileOf('us', { postgresUrl, kafka, config: 'none.js' }),
    'text',
  );
  expect(printed).toMatch(/^failed +entity types +.*cannot load/m);
  expect(printed).toMatch(/^failed +Postgres +.*authentication failed.*\n +to fix it: correct the role/m);
  expect(printed).toMatch(/^failed +Kafka of eu .*\n +to fix it: /m);
  expect(printed).not.toContain(new URL(postgresUrl).password);
  expect(code).toBe(1);
});

it('reports the same problems as a region that runs', async () => {
  const logged: string[] = [];
  const peerKeys = keyEnvironment('us', createRegionKeys(regions)).ATOLL_PEER_KEYS;
  const [us, eu] = [await fileOf('us', { peerKeys }), await fileOf('eu')];
  for (const file of [eu, us]) {
    const log = (_level: string, message: string): void => void (file === us && logged.push(message));
    running.push(await startRegion(await readSettings({}, file), log, '0.0.0'));
  }
  await execute(databases.get('us')!.url, 'alter table atoll.checkpoint set unlogged');
  const report = await doctor(us);
  const problems = checksOf(report).filter(
    ({ name, result }) => result !== 'ok' && !name.startsWith('Kafka'),
  );
  expect(problems).toMatchObject([
    { name: 'certificates', result: 'warning', found: expect.stringContaining('of this region expires') },
    { name: 'Postgres', result: 'failed', remedy: expect.stringContaining('atoll.checkpoint set logged') },
    { name: 'region eu', result: 'failed', remedy: expect.stringContaining('`peerKeys`') },
  ]);
  expect(checksOf(report).at(-1)).toMatchObject({ name: 'clock', found: 'agrees with eu, Postgres' });
  expect(report.code).toBe(1);
  await expect.poll(() => logged).toEqual(expect.arrayContaining(problems.map(({ found }) => found)));
});

it('fails for a listener without TLS beyond loopback, and names the setting that accepts it', async () => {
  const tokens = [{ token: 'a-token-of-enough-characters', role: 'read', name: 'a' }];
  const report = await doctor(await fileOf('eu', { tls: undefined, http: '0.0.0.0:0', tokens }));
  expect(report.code).toBe(1);
  expect(checksOf(report)).toMatchObject([
    {
      result: 'failed',
      found: expect.stringMatching(/without TLS.*set `tls`.*set `trustNetwork: true`/),
    },
  ]);
});
