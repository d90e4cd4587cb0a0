import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { afterAll, beforeAll, expect, it, vi } from 'vitest';
import { useFastClock } from '../fast-clock.js';
import { apiServerStartMillisMax, MemoryApiServers } from './memory-api-servers.js';
import { runAtoll } from './run-atoll.js';
import { apiSchema } from './schema.js';

useFastClock();

const regions = ['us', 'eu'];
const urls: Record<string, string> = {};
let servers: MemoryApiServers;

const atoll = (...args: string[]) => runAtoll(urls, args);
const writingNewForms = () => regions.filter((region) => servers.at(region).process.protocol.mayWrite(3));

beforeAll(async () => {
  servers = await MemoryApiServers.started();
  for (const region of regions) {
    urls[region] = (await servers.listen(region)).base;
    // As the migration leaves a database of the previous release.
    servers.databases.get(region)!.protocol = { inUse: 2, isSwitched: false };
  }
  await vi.waitFor(() => expect(writingNewForms()).toEqual([]), apiServerStartMillisMax);
}, 2 * apiServerStartMillisMax);
afterAll(() => servers?.stop(), apiServerStartMillisMax);

it('names the command in the status', async () => {
  await vi.waitFor(
    async () => expect((await atoll('status')).out).toContain('atoll upgrade finish --apply'),
    apiServerStartMillisMax,
  );
});

it('only checks without --apply', async () => {
  const { code, out } = await atoll('upgrade', 'finish');
  expect([code, out]).toEqual([0, expect.stringContaining('not switched to protocol version 3: eu, us')]);
  expect(servers.databases.get('us')!.protocol.inUse).toBe(2);
});

it('refuses while a region is cut off', async () => {
  servers.cut();
  const { code, err } = await atoll('upgrade', 'finish', '--apply').finally(() => servers.heal());
  expect(code).not.toBe(0);
  expect(err).toContain("region 'eu' does not respond");
  expect(servers.databases.get('us')!.protocol.inUse).toBe(2);
});

it('says that the command may have been executed if the region stops after it has received it', async () => {
  const stopping = createServer((request) => {
    stopping.close();
    request.socket.destroy();
  });
  await once(stopping.listen(0, '127.0.0.1'), 'listening');
  const us = `http://127.0.0.1:${(stopping.address() as AddressInfo).port}`;
  const { code, err } = await runAtoll({ us }, ['upgrade', 'finish', '--apply']);
  expect([code, err]).toEqual([3, expect.stringContaining('may have been executed')]);
});

it('shows the version of each region if one is cut off just after the switch', async () => {
  servers.cut();
  const upgrade = async () => /The upgrade.*\n((?: .*\n)*)/.exec((await atoll('status')).out)?.[1];
  await expect.poll(upgrade).toMatch(/not done in: eu, us\n.*reach each other.*to undo it/s);
  await servers.at('us').process.log.protocol.switchTo(3);
  await expect.poll(writingNewForms).toEqual(['us']);
  await expect.poll(upgrade).toBe(`  done in: us
  not done in: eu
  to finish it:
    1. let all regions reach each other
    2. switch all regions to the new protocol version: atoll upgrade finish --apply
  it cannot be undone
`);
  servers.databases.get('us')!.protocol = { inUse: 2, isSwitched: false };
  await expect.poll(writingNewForms).toEqual([]);
  servers.heal();
});

it('switches all regions', { timeout: apiServerStartMillisMax }, async () => {
  await vi.waitFor(
    async () => expect((await atoll('upgrade', 'finish')).code).toBe(0),
    apiServerStartMillisMax,
  );
  const { code, out } = await atoll('upgrade', 'finish', '--apply');
  expect([code, out]).toEqual([0, 'the upgrade is finished: all regions use protocol version 3\n']);
  expect(writingNewForms()).toEqual(regions);
  expect((await atoll('status')).out).not.toContain('upgrade');
});

// A process of the earlier version responds that its own upgrade is finished.
it.for([
  ['0.0.1', 0, ''],
  ['0.1.0', 4, expect.stringContaining('not finished: us runs 0.0.0; eu runs 0.1.0')],
] as const)(
  'does not call the upgrade finished beside another minor version: %s',
  { timeout: apiServerStartMillisMax },
  async ([version, code, err]) => {
    servers.versions.set('eu', version);
    await servers.restart('eu', apiSchema);
    urls['eu'] = (await servers.listen('eu')).base;
    await expect.poll(async () => (await atoll('status')).code).toBe(0);
    expect(await atoll('upgrade', 'finish', '--apply')).toMatchObject({ code, err });
  },
);
