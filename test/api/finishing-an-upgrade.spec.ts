import { afterAll, beforeAll, expect, it, vi } from 'vitest';
import { useFastClock } from '../fast-clock.js';
import { apiServerStartMillisMax, MemoryApiServers } from './memory-api-servers.js';
import { runAtoll } from './run-atoll.js';

useFastClock();

const regions = ['us', 'eu'];
const urls: Record<string, string> = {};
let servers: MemoryApiServers;

const atoll = (...args: string[]) => runAtoll(urls, args);
const writingNewForms = () => regions.filter((region) => servers.at(region).process.protocol.mayWrite(2));

beforeAll(async () => {
  servers = await MemoryApiServers.started();
  for (const region of regions) {
    urls[region] = (await servers.listen(region)).base;
    // As the migration leaves a database of the previous release.
    servers.databases.get(region)!.protocol = { inUse: 1, isSwitched: false };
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
  expect([code, out]).toEqual([0, expect.stringContaining('not switched to protocol version 2: eu, us')]);
  expect(servers.databases.get('us')!.protocol.inUse).toBe(1);
});

it('refuses while a region is cut off', async () => {
  servers.cut();
  const { code, err } = await atoll('upgrade', 'finish', '--apply').finally(() => servers.heal());
  expect(code).not.toBe(0);
  expect(err).toContain("region 'eu' does not respond");
  expect(servers.databases.get('us')!.protocol.inUse).toBe(1);
});

it('switches all regions', { timeout: apiServerStartMillisMax }, async () => {
  await vi.waitFor(
    async () => expect((await atoll('upgrade', 'finish')).code).toBe(0),
    apiServerStartMillisMax,
  );
  const { code, out } = await atoll('upgrade', 'finish', '--apply');
  expect([code, out]).toEqual([0, 'the upgrade is finished: all regions use protocol version 2\n']);
  expect(writingNewForms()).toEqual(regions);
  expect((await atoll('status')).out).not.toContain('upgrade');
});
