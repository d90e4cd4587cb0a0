import { afterAll, beforeAll, expect, it } from 'vitest';
import { addWinsSet, counter, defineAtoll, entity } from '@atoll/schema';
import { sendRequest } from '@atoll/test/api/http-client.js';
import { apiServerStartMillisMax, MemoryApiServers } from '@atoll/test/api/memory-api-servers.js';
import { buildCli } from '../cli.js';
import { encodeNotification } from '@atoll/engine/protocol/messages.js';
import { testHashing } from '@atoll/test/simulation/harness/memory-auth.js';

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

it('warns of a field that another release has written with another policy', async () => {
  const body = JSON.stringify({ operations: [{ field: 'tags', op: 'increment', by: 1 }] });
  await sendRequest((await servers.listen('eu')).base, { url: '/v1/entities/cart/1/changes', body });
  await expect.poll(status).toMatch(/cart\.tags is add-wins-set in this release, .* written it as counter/);
});

it('names the versions of two regions that do not work together', async () => {
  const afterHeartbeat = (): Promise<string> => {
    const heartbeat = {
      region: 'eu',
      actor: 'eu~1',
      process: 'eu-2',
      number: 1,
      echoes: [],
      shards: [],
      protocol: { version: 101, oldest: 100 },
    };
    servers
      .at('us')
      .process.handlers.notify('eu', encodeNotification({ kind: 'heartbeat', heartbeat }, testHashing));
    return status();
  };
  await expect.poll(afterHeartbeat).toMatch(/us has protocol version \d+ .* eu has protocol version 101/);
});

it('says above the regions that the data is in memory', async () => {
  expect(await status()).toMatch(
    /^The data is in memory, and is lost when `atoll dev` stops\..*\n\nregion /m,
  );
});
