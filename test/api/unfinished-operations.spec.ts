import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest';
import { keyFingerprints } from '@atoll/adapters/system/key-fingerprints.js';
import { buildCli } from '@atoll/cli/cli.js';
import { followCatchUp } from '@atoll/cli/terminal/catch-up-progress.js';
import {
  createRegionClient,
  explainsSilence,
  findProblems,
  unfinishedOperations,
  type Topology,
} from '@atoll/client/admin';
import { createRegionKeys } from '@atoll/devstack/regions/region-keys.js';
import { useFastClock } from '../fast-clock.js';
import { apiSchema } from './schema.js';
import { apiServerStartMillisMax, MemoryApiServers } from './memory-api-servers.js';

useFastClock();

const regions = ['us', 'eu', 'ap'];

describe('a removal that has reached only one region', () => {
  let servers: MemoryApiServers;
  const urls = new Map<string, string>();

  async function atoll(
    ...args: string[]
  ): Promise<{ readonly code: number | undefined; readonly out: string }> {
    let code: number | undefined;
    let out = '';
    const write = (text: string): void => void (out += text);
    const context = {
      streams: { out: write, err: write },
      signalExitCode: () => undefined,
      onExit: (exitCode: number) => (code = exitCode),
    };
    const endpoints = [...urls].map(([region, url]) => `${region}=${url}`);
    await buildCli(context).parseAsync([...args, '--endpoint', ...endpoints], { from: 'user' });
    return { code, out };
  }

  beforeAll(async () => {
    servers = await MemoryApiServers.started([], { ap: apiSchema });
    for (const region of regions) urls.set(region, (await servers.listen(region)).base);
    await vi.waitFor(async () => expect((await atoll('status')).code).toBe(0), apiServerStartMillisMax);
    servers.cut();
    await vi.waitFor(
      () => servers.at('us').process.removalAdmin.remove('eu', { apply: true, waitMillis: 10_000 }),
      apiServerStartMillisMax,
    );
    servers.heal();
    await vi.waitFor(
      () => expect(servers.at('eu').process.lifecycle.isStopped).toBe(true),
      apiServerStartMillisMax,
    );
  }, 4 * apiServerStartMillisMax);
  afterAll(() => servers?.stop(), apiServerStartMillisMax);

  it('shows in the progress of atoll wait', async () => {
    const describeProgress = followCatchUp(
      [...urls].map(([region, url]) => createRegionClient({ region, url })),
    );
    await expect.poll(() => JSON.stringify(describeProgress())).toContain("eu: Region 'eu' has stopped");
  });

  it('shows once in atoll status, which ends with 3 for the stopped region and does not blame the network', async () => {
    const { out } = await vi.waitFor(async () => {
      const status = await atoll('status');
      expect(status.code).toBe(3);
      expect(status.out).not.toContain('does not respond');
      return status;
    }, apiServerStartMillisMax);
    expect(out).not.toContain('partitioned');
    expect(out.match(/The removal of eu has not finished/g)).toHaveLength(1);
    expect(out).toContain(`
  to finish it:
    1. stop all processes of eu
    2. remove eu in all other regions: atoll region remove eu --apply
  to undo it:
    1. let eu join with a new identity: atoll region join eu --apply
`);
  }, 90_000);

  it('is in the JSON of every region, and is the problem that the console and the drills show', async () => {
    const clients = [...urls].map(([region, url]) => createRegionClient({ region, url }));
    await vi.waitFor(async () => {
      const removal = { operation: 'remove-region', subject: 'eu', doneIn: ['us'], pendingIn: ['ap'] };
      expect(JSON.parse((await atoll('--output', 'json', 'status')).out)).toMatchObject(
        regions.map((region) => ({ region, partitionedFrom: [], topology: { operations: [removal] } })),
      );
      const advice = expect.stringMatching(/^The removal of eu .* atoll region join eu --apply/) as unknown;
      const stopped = expect.stringMatching(/^eu is not ready: .* it was removed/) as unknown;
      expect(await findProblems(clients)).toEqual({ contact: [], state: [advice, advice, stopped, advice] });
    }, apiServerStartMillisMax);
    for (const client of clients) client.close();
  }, 90_000);
});

describe('the settings of the regions', () => {
  const keys = createRegionKeys([...regions, 'new']);
  const bytesOf = (name: string, kind: 'peer' | 'signing' | 'public'): Uint8Array =>
    Buffer.from(keys[name]![kind], 'base64');

  /** @param ofEu the names of the keys of eu in each setting, and of the key that signs */
  function topologyOf(
    region: string,
    { configured = regions, public: signed = ['eu'], peer = ['eu'], signing = region } = {},
  ) {
    const listOf = (kind: 'peer' | 'public', ofEu: readonly string[]) =>
      new Map(regions.map((one) => [one, (one === 'eu' ? ofEu : [one]).map((name) => bytesOf(name, kind))]));
    const fingerprints = keyFingerprints({
      region,
      signingKey: bytesOf(signing, 'signing'),
      publicKeys: listOf('public', signed),
      peerKeys: listOf('peer', peer),
    });
    return { region, regions: configured, operations: [], keys: fingerprints } as unknown as Topology;
  }

  const both = ['eu', 'new'];

  it('show nothing while they are the same', () => {
    expect(unfinishedOperations(regions.map((region) => topologyOf(region, { public: both })))).toEqual([]);
  });

  it('show incompatible versions as the region with the highest version reports them', () => {
    const deploy = (pendingIn: readonly string[], back: readonly object[]) => [
      { operation: 'deploy', summary: 'The releases differ', harmful: true, pendingIn, forward: [], back },
    ];
    const found = unfinishedOperations([
      // A region of version 0.2 names all regions, and states no version.
      { ...topologyOf('ap'), operations: deploy(['ap', 'eu', 'us'], [{ action: 'deploy' }]) },
      { ...topologyOf('us'), protocolVersion: 3, operations: deploy(['ap'], []) },
    ] as unknown as Topology[]);
    expect(found).toMatchObject([{ pendingIn: ['ap'], back: [] }]);
  });

  it('show a region that only some have added', () => {
    const found = unfinishedOperations([
      topologyOf('us'),
      topologyOf('eu'),
      topologyOf('ap', { configured: ['ap', 'us'] }),
    ]);
    expect(found).toMatchObject([
      { operation: 'add-region', subject: 'eu', doneIn: ['us'], pendingIn: ['ap'] },
    ]);
    expect(explainsSilence(found[0]!, { from: 'ap', to: 'eu' })).toBe(true);
    expect(explainsSilence(found[0]!, { from: 'us', to: 'eu' })).toBe(false);
  });

  it('show a new key that only some have, as harmless while it does not sign', () => {
    const found = unfinishedOperations([
      topologyOf('us', { peer: both }),
      topologyOf('eu'),
      topologyOf('ap'),
    ]);
    expect(found).toMatchObject([{ operation: 'rotate-peer-key', harmful: false, pendingIn: ['ap', 'eu'] }]);
  });

  it('show a key that signs before all have it, as the reason for the silence', () => {
    const found = unfinishedOperations([
      topologyOf('us', { public: both }),
      topologyOf('eu', { public: both, signing: 'new' }),
      topologyOf('ap'),
    ]);
    expect(found).toMatchObject([
      { operation: 'rotate-signing-key', harmful: true, pendingIn: ['ap'], back: [] },
    ]);
    expect(explainsSilence(found[0]!, { from: 'eu', to: 'ap' })).toBe(true);
  });
});
