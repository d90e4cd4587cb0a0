import { readFileSync } from 'node:fs';
import { afterAll, beforeAll, expect, it, type TestContext } from 'vitest';
import { regionProgram } from '@atoll/cli/dev/programs.js';
import { connectAtoll } from '@atoll/client';
import { startLoadBalancer } from '@atoll/devstack/regions/load-balancer.js';
import { startRegionProcess } from '@atoll/devstack/regions/region-process.js';
import { freePort } from '../api/free-port.js';
import { sendRequest } from '../api/http-client.js';
import { startNginx } from '../api/nginx.js';
import { requiredProgram } from '../required-program.js';
import { openFaultHarness, type FaultHarness } from './faults/fault-harness.js';
import type faultSchema from './faults/schema.js';
import { startPgBouncer } from './pg-bouncer.js';
import { sharedStack } from './shared-stack.js';
import { until } from './until.js';

const places = [0, 1, 2];
const writesMin = 2_000;
const writersCount = 8;
/** Longer than the delay and the stop of a process. */
const graceMillis = 30_000;

let harness: FaultHarness;
beforeAll(async () => {
  harness = await openFaultHarness(sharedStack(), {
    regions: ['us', 'eu'],
    processes: { eu: places.length },
    environment: { ATOLL_STOP_DELAY_SECONDS: '2' },
  });
});
afterAll(() => harness?.close());

it('quorum reads succeed while nginx balances the calls to the other region', async (context) => {
  const { stack } = harness;
  const addresses = places.map((place) => harness.service('eu', place).grpcAddress);
  const nginx = await startNginx(await requiredProgram(context, 'nginx'), addresses);
  const leadTo = async (port: number): Promise<void> => {
    await stack.grpcTarget('eu', port);
    await stack.link('us', 'eu').reset();
  };
  context.onTestFinished(() => leadTo(stack.region('eu').ports.grpc).finally(nginx.stop));
  await leadTo(Number(nginx.address.split(':')[1]));
  const results: unknown[] = [];
  while (results.length < 20) {
    const reading = harness
      .client('us')
      .read({ type: 'cart', id: `${results.length}` }, { consistency: 'quorum' });
    results.push(await reading.then(() => 'ok', String));
  }
  expect(results).toEqual(Array(20).fill('ok'));
});

/** Its first request goes to the first of the processes. */
async function balanceClients(context: TestContext, among: readonly number[]) {
  const { readyHttp, readyGrpc } = harness.stack.region('eu').ports;
  const portOf = (address: string): number => Number(address.split(':').at(-1));
  const processes = among
    .map((place) => harness.service('eu', place))
    .map(({ httpUrl, grpcAddress }) => ({ http: portOf(httpUrl), grpc: portOf(grpcAddress) }));
  const loadBalancer = await startLoadBalancer({ processes, client: { http: readyHttp, grpc: readyGrpc } });
  context.onTestFinished(() => loadBalancer.close());
  await loadBalancer.probe();
  return { loadBalancer, url: `http://127.0.0.1:${readyHttp}` };
}

it('a follower continues at the other of two processes when its process hangs', async (context) => {
  // The feed goes to the first process. The next health requests miss it, and then the load balancer has
  // taken it out.
  const { url } = await balanceClients(context, [0, ...Array<number>(5).fill(1)]);
  const connect = (eu: string) => {
    const atoll = connectAtoll<typeof faultSchema>({
      regions: { eu },
      nearest: 'eu',
      direct: false,
      timeoutMillis: 60_000,
    });
    context.onTestFinished(() => atoll.close());
    return atoll.session().cart;
  };
  const writer = connect(harness.service('eu', 1).httpUrl);
  const hanging = harness.service('eu', 0);
  context.onTestFinished(() => hanging.signal('SIGCONT'));
  await writer.change('followed', { field: 'coupon', op: 'set', value: 'before' });
  const coupons: unknown[] = [];
  for await (const { value } of connect(url).follow('followed', { after: 'beginning' })) {
    if (coupons.push(value?.coupon) === 2) break;
    hanging.signal('SIGSTOP');
    await writer.change('followed', { field: 'coupon', op: 'set', value: 'after' });
  }
  expect(coupons).toEqual(['before', 'after']);
});

it('no plain write fails while three processes are replaced one after another, and two are then removed', async (context) => {
  const { loadBalancer, url } = await balanceClients(context, places);
  const failures: string[] = [];
  let sent = 0;
  let isWriting = true;
  const write = async (): Promise<void> => {
    while (isWriting || sent < writesMin) {
      const request = {
        method: 'PATCH' as const,
        url: `/v1/entities/cart/${sent++ % 200}`,
        body: `{"coupon":"${sent}"}`,
      };
      const response = await sendRequest(url, request).catch(String);
      if (typeof response === 'string') failures.push(response);
      else if (response.status !== 200) failures.push(`${response.status} ${JSON.stringify(response.body)}`);
    }
  };
  const writers = Array.from({ length: writersCount }, write);
  const stop = async (place: number): Promise<void> => {
    const process = harness.service('eu', place);
    await process.stop(graceMillis);
    expect(process.failure()).toBeUndefined();
  };
  try {
    for (const place of places) {
      await stop(place);
      await harness.start('eu');
      await loadBalancer.probe();
      console.log(`replaced process ${place + 1} after ${sent} writes`);
    }
    await Promise.all([stop(1), stop(2)]);
    const sentBefore = sent;
    await until(() => sent > sentBefore + 200);
  } finally {
    isWriting = false;
    await Promise.all(writers);
  }
  console.log(`${failures.length} of ${sent} writes have failed`);
  expect(failures.slice(0, 10)).toEqual([]);
}, 300_000);

it('a process that alone has lost its database closes its ports', async (context) => {
  const pooler = await startPgBouncer(context, harness.databaseUrl('us'));
  context.onTestFinished(() => pooler.stop());
  const { ATOLL_CONFIG: schema = '' } = harness.environmentOf('us');
  const pooled = await startRegionProcess({
    stack: harness.stack,
    region: 'us',
    configured: harness.regions,
    keys: harness.keys,
    schema,
    environment: { ATOLL_POSTGRES_URL: pooler.url },
    ports: { http: await freePort(), grpc: await freePort() },
    name: 'us-2',
    program: regionProgram,
    logFile: `${harness.service('us').logFile}.pooled`,
    readyMillisMax: undefined,
  });
  context.onTestFinished(() => pooled.kill());
  const write = { method: 'PATCH' as const, url: '/v1/entities/cart/pooled', body: '{"coupon":"A"}' };
  await expect.poll(async () => (await sendRequest(pooled.httpUrl, write)).status).toBe(200);

  await pooler.stop();
  await expect
    .poll(() => readFileSync(pooled.logFile, 'utf8'))
    .toMatch(/only other processes of the region reach[^]*is not responding yet/);
  await expect(sendRequest(pooled.httpUrl, { method: 'GET', url: '/livez' })).rejects.toThrow();
});
