import { once } from 'node:events';
import { createServer, type AddressInfo } from 'node:net';
import { afterEach, beforeEach, expect, it, onTestFinished, vi } from 'vitest';
import { createRegionClient, handOverAll } from '@atoll/client/admin';
import { counter, defineAtoll, entity, lastWriterWins } from '@atoll/schema';
import { sendRequest } from '@atoll/test/api/http-client.js';
import { apiServerStartMillisMax, MemoryApiServers } from '@atoll/test/api/memory-api-servers.js';
import { buildCli } from '../cli.js';

const schema = defineAtoll({
  entities: {
    likes: entity({ fields: { count: counter() } }),
    payment: entity({ fields: { state: lastWriterWins() }, consistency: 'strong' }),
  },
});
const names = ['us', 'eu', 'ap'];
const patience = { timeout: apiServerStartMillisMax, interval: 200 };

let servers: MemoryApiServers;
let urls: Map<string, string>;

beforeEach(async () => {
  servers = await MemoryApiServers.ofDeployment('production', schema, names);
  urls = new Map();
  for (const region of names) urls.set(region, (await servers.listen(region)).base);
  await beginsWith('All regions are healthy.');
}, 2 * apiServerStartMillisMax);
afterEach(() => servers.stop(), apiServerStartMillisMax);

async function status(asked = urls, ...options: string[]): Promise<string> {
  let output = '';
  const write = (text: string): void => void (output += text);
  const streams = { out: write, err: write };
  const cli = buildCli({ streams, signalExitCode: () => undefined, onExit: () => undefined });
  const endpoints = [...asked].map(([region, url]) => `${region}=${url}`);
  await cli.parseAsync([...options, 'status', '--endpoint', ...endpoints], { from: 'user' });
  return output;
}

/** Waits for a status with this first line, and returns it. */
function beginsWith(line: string, asked = urls): Promise<string> {
  return vi.waitFor(async () => {
    const output = await status(asked);
    expect(output.split('\n')[0]).toBe(line);
    return output;
  }, patience);
}

const messagesOf = (output: string): readonly string[] => output.match(/^(Cause|Also|warning): .*/gm) ?? [];

async function letUsLead(): Promise<void> {
  const clients = [...urls].map(([region, url]) => createRegionClient({ region, url }));
  await vi.waitFor(() => handOverAll(clients[0]!, clients), patience);
  for (const client of clients) client.close();
}

it('begins with the strong requests that a lost majority stops, and shows no former leader', async () => {
  await letUsLead();
  await servers.stopRegion('eu');
  await servers.stopRegion('ap');
  const output = await beginsWith(
    'Strong writes and reads fail in us, which has no majority. All requests to eu and ap fail.',
  );
  expect(messagesOf(output)).toEqual(['Cause: eu and ap do not respond:']);
  expect(output).toMatch(/^us +ready, no majority /m);
  expect(output).toMatch(/^us +1: ap, eu, us +0 of 4 +4 /m);
  expect(JSON.parse(await status(urls, '--output', 'json'))).toMatchObject([
    { effects: ['no-majority', 'quorum-requests-fail', 'bounded-reads-fail'] },
    { effects: ['requests-fail'] },
    { effects: ['requests-fail'] },
  ]);
});

it('shows a lost majority also if only the surviving region is asked', async () => {
  await servers.stopRegion('eu');
  await servers.stopRegion('ap');
  const output = await beginsWith(
    'Strong writes and reads fail in us, which has no majority. Reads can be stale in us.',
    new Map([...urls].slice(0, 1)),
  );
  expect(messagesOf(output)).toEqual([
    expect.stringMatching(/^Cause: us receives no heartbeats from eu and ap/),
  ]);
});

it('says that only the lost region fails while the others are a majority', async () => {
  await servers.stopRegion('eu');
  const output = await beginsWith('All requests to eu fail.');
  expect(output).toContain('Bounded reads, and writes with acks of all regions, fail in us and ap.');
  expect(output).not.toContain('network partition');
});

it('says that nothing expires while a region is away, if a type has expires', async () => {
  const visit = entity({ fields: { count: counter() }, historyDays: 7, expires: true });
  await servers.restart('us', defineAtoll({ entities: { ...schema.entities, visit } }));
  urls.set('us', (await servers.listen('us')).base);
  await servers.stopRegion('eu');
  expect(await beginsWith('All requests to eu fail.')).toContain(
    'No entity expires or is purged in us until',
  );
});

it('gives one cause for a region that is cut off', async () => {
  servers.links.isolate('eu', ['us', 'ap']);
  const output = await beginsWith(
    'Strong writes and reads fail in eu, which has no majority. Reads can be stale in us, eu and ap.',
  );
  expect(messagesOf(output)).toEqual([expect.stringMatching(/^Cause: eu has no contact with us and ap/)]);
});

it.each([
  ['us', 'eu', 'eu receives no heartbeats from us'],
  ['eu', 'us', 'us receives no heartbeats from eu'],
])(
  'names the region that cannot use its leader if only the link from %s to %s is cut',
  async (from, to, cause) => {
    await letUsLead();
    servers.links.cut(from, to);
    await vi.waitFor(async () => {
      const output = await beginsWith('Strong writes and reads fail in eu.');
      expect(messagesOf(output)).toEqual([expect.stringContaining(`Cause: ${cause}`)]);
    }, patience);
  },
);

it('gives one cause for a dead Kafka, although each region reports a symptom', async () => {
  servers.clusters.cluster('eu').crash();
  const symptom = { severity: 'warning', problem: 'no broker responds', remedy: 'start them' } as const;
  // The adapter in memory has no checks of its own.
  for (const region of names)
    servers.at(region).telemetry.report('kafka', [{ subject: 'Kafka of eu', ...symptom }]);
  const output = await beginsWith(
    'No request is known to fail. In eu, changes arrive late, and public topics get no events.',
  );
  expect(messagesOf(output)).toEqual(['Cause: eu cannot reach its Kafka: no broker responds: start them']);
});

it('says that a slow leader slows the strong writes of the other regions', async () => {
  await letUsLead();
  const slow = { subject: 'slow commits', severity: 'error', problem: 'slow', remedy: 'hand over' } as const;
  servers.at('us').telemetry.report('test', [slow]);
  await beginsWith(
    'Writes are slow in us, and can time out. Strong writes are slow in eu and ap, and can time out.',
  );
});

it('calls only the regions healthy that it has asked', async () => {
  await beginsWith('us is healthy. eu and ap were not asked.', new Map([...urls].slice(0, 1)));
});

it('does not call the regions healthy while one has a warning', async () => {
  const warning = { subject: 'escrow', severity: 'warning', problem: 'low', remedy: 'add' } as const;
  servers.at('us').telemetry.report('test', [warning]);
  await beginsWith('No request is known to fail.');
});

it('gives an expired certificate as the only cause of the partition that follows', async () => {
  const error = { severity: 'error', remedy: 'renew it' } as const;
  servers.at('eu').telemetry.report('test', [{ ...error, subject: 'certificates', problem: 'expired' }]);
  servers.at('us').telemetry.report('test', [{ ...error, subject: 'region eu', problem: 'no handshake' }]);
  servers.links.isolate('eu', ['us', 'ap']);
  const output = await beginsWith(
    'Strong writes and reads fail in eu, which has no majority. Reads can be stale in us, eu and ap.',
  );
  expect(messagesOf(output)).toEqual(['Cause: eu reports for certificates: expired: renew it']);
});

it('says that a region whose address does not refuse connections may only be cut off', async () => {
  const silent = createServer((socket) => socket.destroy()).listen(0, '127.0.0.1');
  onTestFinished(() => void silent.close());
  await once(silent, 'listening');
  servers.links.isolate('eu', ['us', 'ap']);
  const asked = new Map(urls).set('eu', `http://127.0.0.1:${(silent.address() as AddressInfo).port}`);
  expect(await beginsWith('All requests to eu fail.', asked)).toContain(
    'If the cause is a network partition, services in eu can still write there.',
  );
});

it('does not call a region dead whose heartbeats the others receive', async () => {
  const wrongAddress = new Map(urls).set('eu', 'http://127.0.0.1:1');
  await beginsWith('It is unknown whether requests to eu succeed.', wrongAddress);
});

it('names the deployment, and the version of each process during an upgrade', async () => {
  expect(await status()).toMatch(/^Deployment: production$[^]*^us +ready .* 0\.0\.0$/m);
  expect(await status()).not.toContain('us-1');
  servers.versions.set('us#2', '0.2.0');
  await servers.addProcess('us#2', [], schema);
  await expect.poll(() => status(), patience).toMatch(/^us +ready .* 0\.0\.0 × 1, 0\.2\.0 × 1$/m);
  expect(await status()).toMatch(/^us +us-2 +us:2 +0\.2\.0$/m);
  const metrics = await fetch(`${urls.get('eu')}/metrics`).then((response) => response.text());
  expect(metrics).toContain('atoll_info{deployment="production",version="0.0.0"} 1');
  const caller = await sendRequest(urls.get('eu')!, { method: 'GET', url: '/v1/caller' });
  expect(caller.body).toMatchObject({ deployment: 'production' });
});
