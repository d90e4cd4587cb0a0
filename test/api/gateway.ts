import { once } from 'node:events';
import { createServer, request as httpRequest, type IncomingMessage, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { buffer } from 'node:stream/consumers';
import { pipeline } from 'node:stream/promises';
import { onTestFinished } from 'vitest';

export interface GatewayRequest {
  readonly path: string;
  /** The number of its calls. */
  readonly size: number;
  readonly response: ServerResponse;
  /** Sends the request to the region. */
  readonly forward: () => Promise<IncomingMessage>;
}

/** Passes the response of the region on as it arrives. */
export async function passOn({ forward, response }: GatewayRequest): Promise<void> {
  const received = await forward();
  await pipeline(received, response.writeHead(received.statusCode ?? 502, received.headers));
}

/** An HTTP proxy in front of a region, until the end of the test. It records the requests of the API. */
export async function startGateway(target: string, handle = passOn) {
  const requests: GatewayRequest[] = [];
  async function receive(incoming: IncomingMessage, response: ServerResponse): Promise<void> {
    const { url: path = '', method, headers } = incoming;
    const body = await buffer(incoming);
    const forward = () =>
      new Promise<IncomingMessage>((resolve, reject) => {
        httpRequest(target + path, { method, headers }, resolve)
          .on('error', reject)
          .end(body);
      });
    const isShared = path.startsWith('/v1/calls/');
    const size = isShared ? (JSON.parse(body.toString()) as { calls: unknown[] }).calls.length : 1;
    const request = { path, size, response, forward };
    if (!path.startsWith('/v1/')) return passOn(request);
    requests.push(request);
    return handle(request);
  }
  const server = createServer((incoming, response) => {
    receive(incoming, response).catch(() => response.destroy());
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => {
    server.close();
    server.closeAllConnections();
  });
  return { url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, requests };
}
