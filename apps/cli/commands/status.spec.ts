import { afterAll, beforeAll, expect, it } from 'vitest';
import { addWinsSet, counter, defineAtoll, entity } from '@atoll/schema';
import { apiServerStartMillisMax, MemoryApiServers } from '@atoll/test/api/memory-api-servers.js';
import { buildCli } from '../cli.js';

let servers: MemoryApiServers;
let endpoint: string;

beforeAll(async () => {
  servers = await MemoryApiServers.started([], {
    us: defineAtoll({ entities: { cart: entity({ fields: { tags: addWinsSet() } }) } }),
    eu: defineAtoll({ entities: { cart: entity({ fields: { tags: counter() } }) } }),
  });
  endpoint = `us=${(await servers.listen('us')).base}`;
}, apiServerStartMillisMax);
afterAll(() => servers?.stop(), apiServerStartMillisMax);

async function status(): Promise<string> {
  let output = '';
  const write = (text: string): void => void (output += text);
  const context = {
    streams: { out: write, err: write },
    signalExitCode: () => undefined,
    onExit: () => undefined,
  };
  await buildCli(context).parseAsync(['status', '--endpoint', endpoint], { from: 'user' });
  return output;
}

it('names a field that two regions declare differently', async () => {
  await expect.poll(status).toContain('us and eu declare cart.tags differently');
});

it('names the versions of two regions that do not work together', async () => {
  const afterHeartbeat = (): Promise<string> => {
    servers.at('us').process.handlers.relayHeartbeat({
      region: 'eu',
      actor: 'eu~1',
      process: 'eu-2',
      number: 1,
      echoes: [],
      shards: [],
      typeHashes: new Map(),
      protocol: { version: 101, oldest: 100 },
    });
    return status();
  };
  await expect.poll(afterHeartbeat).toMatch(/us has protocol version \d+ .* eu has protocol version 101/);
});

it('says first that the data is in memory', async () => {
  expect(await status()).toMatch(/^The data is in memory, and is lost when `atoll dev` stops\./);
});
