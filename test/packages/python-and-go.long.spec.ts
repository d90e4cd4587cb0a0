import { mkdir, mkdtemp, rm, symlink } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { createRegionClient } from '@atoll/client/admin';
import { OperatingError } from '@atoll/core/errors.js';
import { startLinkProxy } from '@atoll/devstack/faults/link-proxy.js';
import { OneWayPath } from '@atoll/devstack/faults/one-way-path.js';
import { PermissionChecks } from '@atoll/region/access/permission-checks.js';
import { freePort } from '../api/free-port.js';
import { MemoryApiServers } from '../api/memory-api-servers.js';
import { apiSchema } from '../api/schema.js';
import { readText, repositoryRoot } from '../conventions/repository.js';
import { codeBlocksOf } from '../docs/code-blocks.js';
import { requiredProgram } from '../required-program.js';
import { terminalEnvironment } from './only-node.js';
import { TutorialReader } from './tutorial-reader.js';

const [introduction = '', ...sections] = readText('docs/guides/python-and-go.md').split(/^## /m);
/** Compiling gRPC takes most of the time. It needs no inlining and no debug symbols here. */
const fasterGo = `GOGC=400 GOFLAGS='-gcflags=google.golang.org/...=-l -ldflags=-w'`;
/** The programs notice a silent connection after 15 s. This limit only ends a program that hangs. */
const hangMillisMax = 45_000;

interface ReceivedWrite {
  readonly region: string;
  readonly key: string;
  readonly session: string | undefined;
}

/** Starts us and eu, and records the writes that they receive. */
async function startRegions() {
  const servers = await MemoryApiServers.started();
  onTestFinished(() => servers.stop());
  const writes: ReceivedWrite[] = [];
  for (const region of ['us', 'eu']) {
    const permissions = servers.at(region).app.get(PermissionChecks);
    const check = permissions.check.bind(permissions);
    vi.spyOn(permissions, 'check').mockImplementation((call) => {
      const { mutationId: key, session } = call.request;
      if (key !== undefined) writes.push({ region, key, session });
      return check(call);
    });
  }
  return { servers, writes, us: (await servers.listen('us')).grpc, eu: (await servers.listen('eu')).grpc };
}

/**
 * The programs write carts, but a reader copies their keys for stock too. This function adds stock with the
 * key and in the region of a recorded write, and sells it while a third region is unreachable.
 */
async function sellDuringPartition({ region, key }: ReceivedWrite): Promise<void> {
  const servers = await MemoryApiServers.started([], { ap: apiSchema });
  onTestFinished(() => servers.stop());
  const client = createRegionClient({ region, url: (await servers.listen(region)).base });
  onTestFinished(() => client.close());
  await expect.poll(() => client.isReady()).toBe(true);
  servers.links.isolate('ap', ['us', 'eu']);
  const change = (op: 'increment' | 'spend', mutationId: string) =>
    client.change(
      { type: 'stock', id: 'tea' },
      { operations: [{ field: 'units', op, by: 5 }] },
      { mutationId },
    );
  await change('increment', key);
  await change('spend', 'sale');
}

describe.for(['python', 'go'] as const)('the program in %s', (language) => {
  const guide = introduction + sections.find((text) => text.toLowerCase().startsWith(language));
  let root: string;
  let program: string;
  let isGenerated = false;

  beforeAll(async () => {
    expect(guide).toContain('followed 2');
    root = await mkdtemp(join(tmpdir(), 'atoll-languages-'));
    await mkdir(join(root, 'shop'));
    await symlink(repositoryRoot, join(root, 'atoll'));
  });
  beforeEach(async (context) => {
    program = await requiredProgram(context, language);
  });
  afterAll(() => rm(root, { recursive: true }));

  /** Follows the guide with these gRPC addresses, and checks the output. Generates the client only once. */
  async function follow({ us, eu }: { us: string; eu: string }): Promise<void> {
    const tutorial = (isGenerated ? guide.replaceAll(/```sh\n(python3|go mod)[^`]*```/g, '') : guide)
      .replaceAll('127.0.0.1:7420', us)
      .replaceAll('127.0.0.1:7421', eu)
      .replaceAll('```sh\n', `$&export PATH="${dirname(program)}:$PATH" ${fasterGo}\n`);
    const folder = join(root, 'shop');
    const reader = new TutorialReader({ tutorial, folder, environment: terminalEnvironment() });
    onTestFinished(() => reader.interrupt());
    await reader.followToEnd();
    isGenerated = true;
  }

  it('prints what its guide shows, and sends its session token with each later write', async () => {
    const regions = await startRegions();
    await follow(regions);
    expect(regions.writes.map(({ session }) => session !== undefined)).toEqual([false, true, true]);
  });

  it('reads older data if its region is missing a write of the session', async () => {
    const regions = await startRegions();
    const { reader } = regions.servers.at('eu').process;
    const read = reader.read.bind(reader);
    const reads = vi.spyOn(reader, 'read').mockImplementationOnce(async (...call) => {
      // The later read then finds the cart.
      await read(...call);
      throw new OperatingError('not_caught_up', 'planted', { properties: { unreachable: ['us'] } });
    });
    await follow(regions);
    expect(reads.mock.calls.map(([, { level }]) => level?.kind)).toEqual(['session', 'eventual']);
  });

  if (language === 'python')
    it('resumes its feed after more deploys than it has attempts', async () => {
      const regions = await startRegions();
      let deploys = 0;
      for (const region of ['us', 'eu']) {
        const { feeds } = regions.servers.at(region);
        const openFeed = feeds.follow.bind(feeds);
        vi.spyOn(feeds, 'follow').mockImplementation((call, deliver) => {
          if (deploys === 7) return openFeed(call, deliver);
          deploys += 1;
          const feed = openFeed(call, async () => undefined);
          void feed.started.then(() => setImmediate(() => feed.stop()));
          return feed;
        });
      }
      await follow(regions);
      expect(deploys).toBe(7);
    });

  it('has keys with which new stock can be sold while a third region is unreachable', async () => {
    const regions = await startRegions();
    await follow(regions);
    await sellDuringPartition(regions.writes[0]!);
  });

  it('fails over while a region is down, and then has such keys for the other region', async () => {
    const { eu, writes } = await startRegions();
    await follow({ us: `127.0.0.1:${await freePort()}`, eu });
    await sellDuringPartition(writes.at(-1)!);
  });

  it('resumes an idle feed in another region when its connection goes silent', async () => {
    const { servers, us, eu } = await startRegions();
    const paths = { forward: new OneWayPath(), back: new OneWayPath() };
    const target = { host: '127.0.0.1', port: Number(eu.split(':')[1]) };
    const proxy = await startLinkProxy({ port: 0, target, paths });
    onTestFinished(() => proxy.close());
    const { feeds } = servers.at('eu');
    const openFeed = feeds.follow.bind(feeds);
    // The feed in eu delivers nothing, so it stays idle.
    const opened = vi
      .spyOn(feeds, 'follow')
      .mockImplementation((call) => openFeed(call, async () => undefined));
    const resumed = vi.spyOn(servers.at('us').feeds, 'follow');

    const silence = async (): Promise<void> => {
      await expect.poll(() => opened).toHaveBeenCalled();
      // At first, gRPC pings to measure the bandwidth, which would reveal the silence without keepalive.
      // Later, the client only acknowledges the pings of the region.
      for (let round = 0; round < 3; round += 1) {
        const { forward } = proxy.bytes();
        await expect.poll(() => proxy.bytes().forward, { interval: 1_000 }).toBeGreaterThan(forward);
      }
      for (const path of Object.values(paths)) path.setCut('blackhole');
      proxy.applyCut();
      await expect.poll(() => resumed, { timeout: hangMillisMax }).toHaveBeenCalled();
    };
    await Promise.all([follow({ us, eu: `127.0.0.1:${proxy.port}` }), silence()]);
  });
});

it('the EventSource program in the guide to the change feed prints a change', async () => {
  const servers = await MemoryApiServers.started();
  onTestFinished(() => servers.stop());
  const { base } = await servers.listen('us');
  const client = createRegionClient({ region: 'us', url: base });
  onTestFinished(() => client.close());
  const folder = await mkdtemp(join(tmpdir(), 'atoll-event-source-'));
  onTestFinished(() => rm(folder, { recursive: true }));
  const section = readText('docs/guides/changes.md').split('## Without the client')[1]!;
  const tutorial = section.replace('http://127.0.0.1:7410', base);
  const command = codeBlocksOf(tutorial).find(({ language }) => language === 'sh')!.code;
  const reader = new TutorialReader({ tutorial, folder, environment: terminalEnvironment() });
  onTestFinished(() => reader.interrupt());
  await reader.followUpTo(command);

  // A feed without `after` starts now, so the write waits for it.
  const opened = vi.spyOn(servers.at('us').feeds, 'follow');
  const write = async (): Promise<void> => {
    await expect.poll(() => opened).toHaveReturned();
    await opened.mock.results[0]!.value.started;
    const operations = [{ field: 'coupon', op: 'set', value: 'SPRING' }];
    await client.change({ type: 'cart', id: '42' }, { operations }, { mutationId: 'coupon' });
  };
  await Promise.all([reader.start(command, "coupon: 'SPRING'"), write()]);
});
