import { once } from 'node:events';
import { createServer, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { eraseEntity } from '../admin/operations.js';
import type { AtollError } from '../base/errors.js';
import { createRegionClient, type RegionClient } from './region-client.js';
import { wasSentInVain } from '../failover/retry-decision.js';

type Respond = (response: ServerResponse) => void;

/** What the load balancer does with the next requests. The last one repeats. */
let script: Respond[] = [];
const loadBalancer = createServer((_request, response) =>
  (script.length > 1 ? script.shift() : script[0])?.(response),
);
let client: RegionClient;
beforeAll(async () => {
  await once(loadBalancer.listen(0, '127.0.0.1'), 'listening');
  client = createRegionClient({
    region: 'eu',
    url: `http://127.0.0.1:${(loadBalancer.address() as AddressInfo).port}`,
  });
});
afterAll(() => {
  client.close();
  loadBalancer.close();
});

function status(code: number, body = '<html>Error</html>'): Respond {
  return (response) => response.writeHead(code).end(body);
}

function failureOfRead(respond: Respond): Promise<AtollError> {
  script = [respond];
  return client.read({ type: 'cart', id: '1' }).then(
    () => expect.unreachable(),
    (error: AtollError) => error,
  );
}

describe('a client behind a load balancer', () => {
  const erasure = { type: 'cart', id: '1', reason: 'ticket 17', dryRun: false };

  it('retries the request of an operator until it reaches a process', async () => {
    script = [status(502), (response) => response.destroy(), status(503), status(200, '{"applied":true}')];
    expect(await client.request('POST /v1/admin/region/remove', { body: { region: 'us' } })).toEqual({
      applied: true,
    });
  });

  it('retries reads and writes with a mutation id for a caller that does not', async () => {
    const cli = createRegionClient({ region: 'eu', url: client.url, retriesAtOnce: true });
    onTestFinished(() => cli.close());
    const cart = { type: 'cart', id: '1' };
    const responds = (call: () => Promise<unknown>): Promise<boolean> => {
      script = [status(502), status(200, '{}')];
      return call().then(
        () => true,
        () => false,
      );
    };
    expect(await responds(() => cli.read(cart))).toBe(true);
    expect(await responds(() => cli.change(cart, { operations: [] }, { mutationId: 'once' }))).toBe(true);
    expect(await responds(() => cli.batch([{ ...cart, operations: [], mutationId: 'm' }]))).toBe(false);
    expect(await responds(() => client.read(cart))).toBe(false);
  });

  it('reports a retried write as sent, if only an earlier attempt has reached a process', async () => {
    const stopping = createServer((request) => {
      stopping.close();
      request.socket.destroy();
    });
    await once(stopping.listen(0, '127.0.0.1'), 'listening');
    const url = `http://127.0.0.1:${(stopping.address() as AddressInfo).port}`;
    const cli = createRegionClient({ region: 'eu', url, retriesAtOnce: true });
    onTestFinished(() => cli.close());
    const write = cli.change({ type: 'cart', id: '1' }, { operations: [] }, { mutationId: 'once' });
    await expect(write).rejects.toMatchObject({ wasSent: true, cause: { code: 'ECONNREFUSED' } });
  });

  it.for([
    { retry: 'reaches no process', second: status(503), code: 'unavailable' },
    {
      retry: 'is rejected',
      second: status(409, '{"code":"precondition_failed","retryable":false}'),
      code: 'precondition_failed',
    },
  ])(
    'says that an interrupted command may have been executed, if its retry $retry',
    async ({ second, code }) => {
      const failureOf = (dryRun: boolean): Promise<unknown> => {
        script = [(response) => response.destroy(), second];
        return client
          .request('POST /v1/admin/upgrade/finish', { body: { dryRun } })
          .catch((error: unknown) => error);
      };
      const mayBeExecuted = expect.stringContaining('may have been executed');
      expect(await failureOf(false)).toMatchObject({ code, message: mayBeExecuted });
      expect(await failureOf(true)).not.toMatchObject({ message: mayBeExecuted });
    },
  );

  it('retries an erasure with the same mutation id', async () => {
    const keys: unknown[] = [];
    script = [status(502), status(200, '{}')].map((respond) => (response) => {
      keys.push(response.req.headers['idempotency-key']);
      respond(response);
    });
    await eraseEntity(client, erasure);
    expect(keys).toEqual([expect.stringMatching(/^eu\./), keys[0]]);
  });

  it('does not retry an erasure without a mutation id', async () => {
    script = [status(502), status(200, '{}')];
    await expect(client.request('POST /v1/admin/erase', { body: erasure })).rejects.toThrow('status 502');
  });

  it('names the admin address if no process is reached', async () => {
    script = [status(503)];
    await expect(client.request('GET /v1/admin/topology', {})).rejects.toThrow(
      /status 503.*use its admin address/,
    );
  });

  it('does not take the response of the load balancer for that of a process that runs', async () => {
    script = [status(503), (response) => response.writeHead(503, { 'atoll-region': 'eu' }).end()];
    expect([await client.isReady(), await client.isReady()]).toEqual([undefined, false]);
  });

  it('may retry a call after an error of the load balancer that has a code', async () => {
    const error = await failureOfRead(status(503, '{"code":"NoHealthyUpstream"}'));
    expect(error).toMatchObject({ code: 'unavailable', retryable: true });
  });

  it('does not retry a call that is too large for the load balancer', async () => {
    expect(await failureOfRead(status(413))).toMatchObject({ code: 'too_large', retryable: false });
  });

  it('counts only a timeout of the load balancer as load on the region', async () => {
    const errors = [
      await failureOfRead(status(502)),
      await failureOfRead(status(503)),
      await failureOfRead(status(504)),
    ];
    expect(errors.map(wasSentInVain)).toEqual([false, false, true]);
  });
});

describe('the calls of a client', () => {
  it('report a quarantined event and an erasure of an entity that has no value', async () => {
    script = [status(404, '{"code":"not_found","retryable":false,"quarantined":true,"erasureVersion":"v"}')];
    expect(await client.read({ type: 'cart', id: '1' })).toMatchObject({
      value: null,
      quarantined: true,
      erasureVersion: 'v',
    });
  });

  it('do not retry a write that may have been executed', async () => {
    script = [(response) => response.destroy(), status(200, '{}')];
    const deleting = client.request('DELETE /v1/entities/:type/:id', { path: { type: 'cart', id: '1' } });
    await expect(deleting).rejects.toMatchObject({ code: 'unavailable' });
  });
});

it('uses the next URL of a region after one that hangs', async () => {
  script = [(response) => void (response.req.url === '/next/metrics' && response.end('served'))];
  const both = createRegionClient({ region: 'eu', url: client.url, otherUrls: [`${client.url}/next`] });
  expect(await both.isReady(20)).toBeUndefined();
  expect(await both.text('/metrics').finally(() => both.close())).toBe('served');
});
