import { execFileSync } from 'node:child_process';
import { X509Certificate } from 'node:crypto';
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { readSettings } from '@atoll/region/config/read-settings.js';
import { BearerTokens } from '@atoll/region/access/bearer-tokens.js';
import { CertificateAuthority } from '@atoll/test/api/certificate-authority.js';
import { readEndpoints } from '../commands/endpoints.js';
import { readOperatorSettings } from './operator-settings.js';
import { buildCli } from '../cli.js';
import { DeploymentFolder } from './deployment-folder.js';

let dir: string;
beforeEach(() => void (dir = mkdtempSync(join(tmpdir(), 'atoll-init-'))));
afterEach(() => {
  vi.restoreAllMocks();
  vi.unstubAllEnvs();
  rmSync(dir, { recursive: true });
});

async function init(line: string) {
  const result = { code: -1, out: '', err: '' };
  await buildCli({
    streams: { out: (text) => (result.out += text), err: (text) => (result.err += text) },
    signalExitCode: () => undefined,
    onExit: (code) => (result.code = code),
  }).parseAsync(['init', '--dir', dir, ...line.split(' ').filter(Boolean)], { from: 'user' });
  return result;
}

const two = '--regions us,eu --kafka us=k1:9092,k2:9092 eu=k3:9092 --admin-host us=us.test eu=10.0.0.1,::2';
const third = '--add ap --kafka ap=k4:9092 --admin-host ap=ap.test';

const textOf = (file: string): string => readFileSync(join(dir, file), 'utf8');
const edit = (file: string, from: string | RegExp, to: string): void =>
  writeFileSync(join(dir, file), textOf(file).replace(from, to));
const certificateOf = (region: string) => new X509Certificate(textOf(`${region}/secrets/cert.pem`));
const settingsOf = (region: string) =>
  readSettings(
    {
      ATOLL_POSTGRES_URL: 'postgres://db/atoll?sslmode=verify-full',
      ATOLL_KAFKA_TLS: '{ "*": {} }',
      ATOLL_ADVERTISE: 'me:7420',
    },
    join(dir, region, 'settings.yaml'),
  );

function files(): Readonly<Record<string, string>> {
  const entries = readdirSync(dir, { recursive: true, withFileTypes: true }).filter((one) => one.isFile());
  const paths = entries.map(({ parentPath, name }) => relative(dir, join(parentPath, name)));
  return Object.fromEntries(paths.map((path) => [path, textOf(path)]));
}

const keys = () =>
  Object.fromEntries(Object.entries(files()).filter(([path]) => /key\.pem$|token/.test(path)));

async function expectOneDeployment(regions: readonly string[]): Promise<void> {
  const all = await Promise.all(regions.map(settingsOf));
  const shared = all.map(({ deployment, kafka, peerKeys, publicKeys, tokens, shards, certificates }) => [
    { deployment, kafka, peerKeys, publicKeys, tokens, shards },
    certificates?.ca,
  ]);
  expect(shared).toEqual(regions.map(() => shared[0]));
  expect([...(all[0]?.kafka.keys() ?? [])]).toEqual(regions);
  expect(new Set(all.map(({ signingKey }) => signingKey.join())).size).toBe(regions.length);
}

describe('atoll init', () => {
  it('writes settings that the regions accept, with the same shared secrets', async () => {
    expect(await init(`${two} --client-host us=shop.test`)).toMatchObject({ code: 0, err: '' });
    await expectOneDeployment(['us', 'eu']);
    const { peers, tokens } = await settingsOf('us');
    expect(peers).toEqual(new Map([['eu', ['10.0.0.1:7420', '[::2]:7420']]]));
    const caller = new BearerTokens(tokens).identify(`Bearer ${textOf('secrets/service-token')}`);
    expect(caller).toMatchObject({ name: 'service', role: 'write' });
    expect(certificateOf('us').subjectAltName).toMatch(/DNS:us\.test, DNS:shop\.test$/);
    expect(certificateOf('eu').checkIP('::2')).toBeDefined();
  });

  it('gives a region nothing with which it could operate another region', async () => {
    await init(two);
    const withToken = Object.keys(files()).filter((path) =>
      textOf(path).includes(textOf('secrets/admin-token')),
    );
    expect(withToken).toEqual(['secrets/admin-token']);
    const { tokens } = await settingsOf('us');
    for (const { token } of tokens.filter((entry) => 'token' in entry))
      expect(() => new BearerTokens(tokens).identify(`Bearer ${token}`)).toThrow('does not know');
  });

  it('writes the ports of processes that share a machine', async () => {
    await init('--regions us,eu --kafka us=k:1 eu=k:2 --admin-host us=a eu=b:1:2,[::2]:3:4');
    expect((await settingsOf('us')).peers).toEqual(new Map([['eu', ['b:2', '[::2]:4']]]));
    expect(readOperatorSettings(join(dir, 'operator.yaml')).endpoints['eu']).toEqual([
      'https://b:1',
      'https://[::2]:3',
    ]);
  });

  it('keeps every secret from other users and from Git', async () => {
    writeFileSync(join(dir, '.gitignore'), 'mine');
    await init(two);
    const open = Object.keys(files()).filter((path) => (statSync(join(dir, path)).mode & 0o077) !== 0);
    const publicFiles = ['.gitignore', 'ca.pem', 'eu/settings.yaml', 'operator.yaml', 'us/settings.yaml'];
    expect(publicFiles).toEqual(expect.arrayContaining(open));
    const git = (...args: string[]) => execFileSync('git', args, { cwd: dir, encoding: 'utf8' });
    git('init', '--quiet');
    expect(git('ls-files', '--others', '--exclude-standard').trim().split('\n')).toEqual(publicFiles);
    expect(textOf('.gitignore')).toMatch(/^mine\n/);
  });

  it('names the addresses that are missing, and takes them later from options or from another file', async () => {
    const { out } = await init('--regions us,eu');
    expect(out).toContain(`${join(dir, 'us', 'settings.yaml')}: kafka.us, kafka.eu, peers.eu`);
    await expect(settingsOf('us')).rejects.toThrow(/^kafka .*: fill in the value of us, the value of eu/);
    edit('us/settings.yaml', /^ {2}eu:.*$/m, '  eu: k3:9092 # mine');
    edit('operator.yaml', /^ {2}us:.*$/m, '  us: https://by-hand.test');
    const later = await init('--kafka us=k1:9092 --admin-host us=us.test eu=eu.test');
    expect(later.out).not.toContain('Fill in');
    expect(later.err).toMatch(/operator\.yaml keeps its endpoints\.us/);
    await expectOneDeployment(['us', 'eu']);
    expect(textOf('us/settings.yaml')).toMatch(/# mine\n\n# The admin address/);
    expect(certificateOf('us').checkHost('by-hand.test')).toBeDefined();
  });

  it('changes nothing when it runs again', async () => {
    await init(two);
    const before = files();
    expect((await init(two)).out).toContain('Nothing was changed');
    expect(files()).toEqual(before);
  });

  it('gives each deployment another name, and takes names that YAML could read as numbers', async () => {
    await init('--regions 007,no --kafka 007=k:1 no=k:2 --admin-host 007=a no=b');
    await expectOneDeployment(['007', 'no']);
    const { deployment } = await settingsOf('no');
    rmSync(dir, { recursive: true });
    await init(two);
    expect((await settingsOf('us')).deployment).not.toBe(deployment);
  });

  it('adds a region with the tokens and shared settings of the others, which are deployed first', async () => {
    await init(two);
    for (const region of ['us', 'eu']) {
      edit(`${region}/settings.yaml`, /$/, 'shards: 64\nstandby: synchronous\n');
      edit(`${region}/secrets/tokens.yaml`, /$/, `- { name: mine, role: read, token: ${'a'.repeat(22)} }\n`);
    }
    const [before, { peerKeys }] = [keys(), await settingsOf('us')];
    const { out } = await init(third);
    await expectOneDeployment(['us', 'eu', 'ap']);
    expect(keys()).toMatchObject(before);
    const added = await settingsOf('ap');
    expect([...added.peerKeys].slice(0, 2)).toEqual([...peerKeys]);
    expect(added.standby).toBe('none');
    expect(out).toMatch(/Kafka cluster of ap[^]*processes of us[^]*processes of eu[^]*Start ap only now/);
  });

  it('gives an added region the keys of a closed one, whose events stay in the log', async () => {
    await init(two);
    edit('operator.yaml', /^ {2}eu:.*\n/m, '');
    edit('us/settings.yaml', /^ {2}eu: k3.*\n/m, '');
    edit('us/settings.yaml', /^peers:\n.*\n/m, '');
    rmSync(join(dir, 'eu'), { recursive: true });
    expect(await init(`${third} us=us.test`)).toMatchObject({ code: 0, err: '' });
    await expectOneDeployment(['us', 'ap']);
    const { publicKeys, peerKeys } = await settingsOf('ap');
    expect([publicKeys.has('eu'), peerKeys.has('eu')]).toEqual([true, true]);
  });

  it.each([
    ['--regions', two, undefined, ['us', 'eu']],
    ['--add', third, two, ['us', 'eu', 'ap']],
  ])('completes a run with %s that was interrupted at any file', async (_option, line, earlier, regions) => {
    const writing = DeploymentFolder.prototype as unknown as { write(...args: unknown[]): void };
    const { write } = writing;
    let interruptions = 0;
    for (let isInterrupted = true; isInterrupted; interruptions++) {
      rmSync(dir, { recursive: true, force: true });
      if (earlier !== undefined) await init(earlier);
      let writesLeft = interruptions;
      const failing = vi.spyOn(writing, 'write').mockImplementation(function (this: unknown, ...args) {
        if (writesLeft-- === 0) throw new Error('interrupted');
        write.apply(this, args);
      });
      isInterrupted = (await init(line)).code !== 0;
      failing.mockRestore();
      const before = interruptions === 0 ? {} : keys();
      expect(await init(line)).toMatchObject({ code: 0, err: '' });
      await expectOneDeployment(regions);
      expect(keys()).toMatchObject(before);
    }
    expect(interruptions).toBeGreaterThan(10);
  });

  it('renews certificates with their keys and hosts, but none of another CA', async () => {
    await init(`${two} --client-host us=shop.test`);
    const foreign = await (await CertificateAuthority.create()).issue('eu');
    writeFileSync(join(dir, 'eu/secrets/cert.pem'), foreign.cert);
    const [before, earlier] = [keys(), certificateOf('us')];
    expect((await init('--renew')).err).toMatch(/eu\/secrets\/cert\.pem was not changed, because another CA/);
    expect(certificateOf('us').serialNumber).not.toBe(earlier.serialNumber);
    expect(certificateOf('us').subjectAltName).toBe(earlier.subjectAltName);
    expect([keys(), textOf('eu/secrets/cert.pem')]).toEqual([before, foreign.cert]);
    await settingsOf('us');
  });

  it('signs with a new CA once its certificate is appended and its key is in place', async () => {
    await init(two);
    await init(`--regions us --dir ${join(dir, 'next')}`);
    for (const file of ['ca.pem', 'us/secrets/ca.pem', 'eu/secrets/ca.pem'])
      edit(file, /$/, textOf('next/ca.pem'));
    writeFileSync(join(dir, 'secrets/ca-key.pem'), textOf('next/secrets/ca-key.pem'));
    expect(await init('--renew')).toMatchObject({ code: 0, err: '' });
    writeFileSync(join(dir, 'us/secrets/ca.pem'), textOf('next/ca.pem'));
    await settingsOf('us');
  });

  it.each([
    ['--regions us,eu', 'us/secrets', /us\/secrets\/cert-key\.pem is missing/],
    ['--regions us,eu', 'us', /us\/secrets\/signing-key\.pem is missing/],
    ['--regions us,eu', 'operator.yaml', /operator\.yaml is missing, although there are settings for us, eu/],
    ['--add ap', 'eu', /eu\/settings\.yaml is missing/],
    ['--add ap', 'secrets', /ca-key\.pem is missing/],
    ['--add ap', 'operator.yaml', /there is no .*operator\.yaml: create a deployment/],
    ['--renew', 'ca.pem', /cannot read .*ca\.pem/],
    ['--regions us,ap', '', /has the regions us, eu: add a region with --add/],
    ['--deployment other', '', /whose name cannot change/],
    ['--add ../ap', '', /the name of a region must have 1 to 32/],
    ['--add ap,ap', '', /ap is named twice/],
    ['--add secrets', '', /cannot have the name of the folder/],
    ['--kafka ap=k:1', '', /there is no region ap/],
    ['--kafka us=k', '', /--kafka takes values such as us=kafka-1:9092/],
    ['--admin-host us=a:7410', '', /with the ports of HTTP and gRPC/],
    ['--admin-host us=https://a', '', /--admin-host takes values such as/],
  ])('rejects %s without the file "%s", and writes nothing', async (line, lost, message) => {
    await init(two);
    if (lost !== '') rmSync(join(dir, lost), { recursive: true });
    const before = files();
    const { code, err } = await init(line);
    expect(err).toMatch(message);
    expect(code).not.toBe(0);
    expect(files()).toEqual(before);
  });
});

describe('operator.yaml', () => {
  const read = async (flags: object) =>
    (await readEndpoints(flags)).map(({ token, ...region }) => ({
      ...region,
      token: typeof token === 'function' ? token() : token,
    }));
  let settings: string;
  beforeEach(async () => {
    await init(two.replace(',::2', ''));
    settings = join(dir, 'operator.yaml');
  });

  it('gives commands the regions and the token, also beside variables for another deployment', async () => {
    const token = textOf('secrets/admin-token');
    const deployment = { name: readOperatorSettings(settings).deployment };
    const regions = [
      { region: 'us', deployment, url: 'https://us.test:7410', token },
      { region: 'eu', url: 'https://10.0.0.1:7410', token },
    ];
    vi.stubEnv('ATOLL_OPERATOR_SETTINGS', settings);
    expect(await read({})).toMatchObject(regions);
    vi.stubEnv('ATOLL_ENDPOINTS', 'us=https://other.test');
    expect(await read({ settings })).toMatchObject(regions);
    expect(await read({})).toEqual([{ region: 'us', deployment: {}, url: 'https://other.test' }]);
    expect(await read({ settings, endpoint: ['eu=https://localhost:1'] })).toMatchObject([
      { region: 'eu', token },
    ]);
  });

  it('does not send an exported token to the regions of --settings, unless the file names no token', async () => {
    vi.stubEnv('ATOLL_TOKEN', 'of production');
    expect((await read({ settings }))[0]?.token).toBe(textOf('secrets/admin-token'));
    edit('operator.yaml', /^tokenFile:.*$/m, '');
    expect((await read({ settings }))[0]?.token).toBe('of production');
  });

  it('gives a running command the token that has replaced the one in its file', async () => {
    const [region] = await readEndpoints({ settings });
    writeFileSync(join(dir, 'secrets/admin-token'), 'renewed\n');
    expect((region!.token as () => string)()).toBe('renewed');
  });

  it('is not needed for a token of its own', async () => {
    rmSync(join(dir, 'secrets'), { recursive: true });
    await expect(read({ settings })).rejects.toThrow(/cannot read .*admin-token/);
    expect(await read({ settings, token: 'mine' })).toMatchObject([{ token: 'mine' }, { token: 'mine' }]);
    vi.stubEnv('ATOLL_TOKEN', 'mine');
    vi.stubEnv('ATOLL_OPERATOR_SETTINGS', settings);
    expect(await read({})).toMatchObject([{ token: 'mine' }, { token: 'mine' }]);
  });

  it.each([
    [/us: .*/, 'us:', /fill in endpoints\.us/],
    ['tokenFile', 'token', /unknown setting token/],
    ['deployment', 'region', /is the settings file of a region/],
    ['ca: ca.pem', 'ca: operator.yaml', /contains no certificate/],
    [/us: .*/, 'us: { a: b }', /must have a URL per region/],
  ])('is rejected with %s changed to %s', async (from, to, message) => {
    edit('operator.yaml', from, to);
    await expect(read({ settings })).rejects.toThrow(message);
  });
});
