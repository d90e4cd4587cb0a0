import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { request as httpRequest } from 'node:http';
import { Agent, get } from 'node:https';
import { connect } from 'node:net';
import { getCACertificates, setDefaultCACertificates, type TLSSocket } from 'node:tls';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { credentials, makeClientConstructor, type ServiceError } from '@grpc/grpc-js';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { TlsCertificates } from '@atoll/adapters/grpc/tls-certificates.js';
import { createRegionClient } from '@atoll/client/admin';
import { connectTimed } from '@atoll/client/internal';
import { CertificateAuthority } from './certificate-authority.js';
import { apiServerStartMillisMax, MemoryApiServers } from './memory-api-servers.js';

let authority: CertificateAuthority;
let certificates: TlsCertificates;
let apiServers: MemoryApiServers;
let base: string;
let grpc: string;
beforeAll(async () => {
  authority = await CertificateAuthority.create();
  certificates = new TlsCertificates(await authority.issue('us'));
  apiServers = await MemoryApiServers.started([], {}, {}, certificates);
  ({ base, grpc } = await apiServers.listen('us'));
}, apiServerStartMillisMax);
afterAll(() => apiServers?.stop());

/** Serial number of the server's certificate, from a successful request on a connection of the agent. */
function serialOf(agent: Agent | false): Promise<string> {
  return new Promise((resolve, reject) => {
    get(`${base}/livez`, { ca: authority.cert, agent }, (response) => {
      const { serialNumber } = (response.socket as TLSSocket).getPeerCertificate();
      response.resume().once('end', () => (response.statusCode === 200 ? resolve(serialNumber) : reject()));
    }).once('error', reject);
  });
}

/** A call of a client without a certificate. */
function checkHealth(): Promise<unknown> {
  const Health = makeClientConstructor({}, 'Health');
  const client = new Health(grpc, credentials.createSsl(Buffer.from(authority.cert)), {
    'grpc.ssl_target_name_override': 'localhost',
  });
  const same = (bytes: Buffer): Buffer => bytes;
  return new Promise((resolve, reject) => {
    const onResponse = (error: ServiceError | null, response?: Buffer): void =>
      error ? reject(error) : resolve(response);
    client.makeUnaryRequest('/grpc.health.v1.Health/Check', same, same, Buffer.alloc(0), onResponse);
  }).finally(() => client.close());
}

it('a client names the cause if it does not trust the certificate', async () => {
  const client = createRegionClient({ region: 'us', url: base });
  await expect(client.types()).rejects.toThrow(/certificate is not trusted; .* NODE_EXTRA_CA_CERTS/);
  client.close();
});

it('a client that calls a process expects the certificate of the configured address', async (context) => {
  const trusted = getCACertificates();
  setDefaultCACertificates([authority.cert]);
  context.onTestFinished(() => setDefaultCACertificates(trusted));
  const callBehind = (url: string) => {
    const target = { address: new URL(base).host, connectMillis: 60_000 };
    const connection = connectTimed({ url, name: url, target });
    return connection
      .call({ method: 'GET', path: '/livez', timeoutMillis: 60_000 })
      .finally(() => connection.close());
  };
  expect(await callBehind('https://us.atoll.internal/gateway')).toMatchObject({ status: 200 });
  for (const other of ['https://eu.atoll.internal', 'https://10.0.0.1'])
    await expect(callBehind(other)).rejects.toThrow('its certificate is for another host name');
});

describe('HTTP and gRPC over TLS', () => {
  it('serve clients without a certificate', async () => {
    expect(base).toMatch(/^https:/);
    await serialOf(false);
    expect(await checkHealth()).toEqual(Buffer.from([8, 1])); // SERVING
  });

  it('receive nothing from a client that does not trust the CA', async () => {
    const client = createRegionClient({ region: 'us', url: base });
    const change = { operations: [{ field: 'coupon', op: 'set', value: 'A' }] } as const;
    const result = client.change({ type: 'cart', id: '1' }, change, { mutationId: 'm1' });
    await expect(result).rejects.toMatchObject({ name: 'AtollError', wasSent: false });
    client.close();
  });

  it('tell the health check of the container that the process lives', async () => {
    const program = fileURLToPath(new URL('../../apps/region/health-check.ts', import.meta.url));
    const check = (address: string): Promise<unknown> =>
      promisify(execFile)(process.execPath, [program], { env: { ATOLL_HTTP: address } });
    await check(new URL(base).host);
    await expect(check('0.0.0.0:1')).rejects.toMatchObject({ code: 1 });
  });

  it('close connections without TLS, and continue to serve others', async () => {
    const plain = httpRequest(base.replace('https:', 'http:'));
    plain.end();
    await expect(once(plain, 'response')).rejects.toThrow(/hang up|ECONNRESET/);
    await serialOf(false);
  });

  it('use replaced certificates for new connections, and lose no request', async () => {
    const lasting = new Agent({ keepAlive: true, maxSockets: 1 });
    const first = await serialOf(lasting);
    const traffic = Array.from({ length: 20 }, () => [serialOf(lasting), serialOf(false), checkHealth()]);
    certificates.replace(await authority.issue('us'));
    await Promise.all(traffic.flat());
    await checkHealth();
    expect(await serialOf(lasting)).toBe(first);
    expect(await serialOf(false)).not.toBe(first);
    lasting.destroy();
  });

  it('stop while a client has connected without starting TLS', async () => {
    const idle = connect(Number(new URL(base).port), '127.0.0.1').on('error', () => undefined);
    await once(idle, 'connect');
    // A later connection that is served shows that the server has accepted the first one.
    await serialOf(false);
    const closed = once(idle, 'close');
    await apiServers.stop();
    await closed;
  });
});
