import { constants } from 'node:http2';
import {
  Server,
  ServerCredentials,
  status,
  type ServerDuplexStream,
  type ServiceDefinition,
} from '@grpc/grpc-js';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it, vi } from 'vitest';
import { grpcStatusNumbers } from '@atoll/api/error-catalogue.js';
import { requestReceiveMillisMax } from '@atoll/api/limits.js';
import { messageStart, RawGrpcClient } from '@atoll/test/api/raw-grpc-client.js';
import { createCallGuard, plainStatus, type ServiceRules } from './call-guard.js';

const bytesToBytes = (bytes: Buffer): Buffer => bytes;
function methodOf(path: string): ServiceDefinition {
  const [requestSerialize, requestDeserialize] = [bytesToBytes, bytesToBytes];
  const [responseSerialize, responseDeserialize] = [bytesToBytes, bytesToBytes];
  const streams = { requestStream: true, responseStream: true };
  const codecs = { requestSerialize, requestDeserialize, responseSerialize, responseDeserialize };
  return { converse: { path, ...streams, ...codecs } };
}

const responseBytes = 100_000;
let handled = 0;
let receivedBytes = 0;
const implementation = {
  converse: (call: ServerDuplexStream<Buffer, Buffer>) => {
    call.on('data', () => {
      handled += 1;
      call.write(Buffer.alloc(responseBytes));
    });
    call.on('end', () => call.end());
  },
};
const openRules: ServiceRules = {
  accept: () => ({
    ticket: {
      addBytes: (bytes) => void (receivedBytes += bytes),
      bodyReceived: () => undefined,
      end: () => undefined,
    },
    messageBytesMax: 1_000_000,
  }),
  statusOf: plainStatus,
};

const server = new Server({ interceptors: [createCallGuard(new Map([['test.Open', openRules]]))] });
let port: number;
let raw: RawGrpcClient;
beforeAll(async () => {
  server.addService(methodOf('/test.Open/Converse'), implementation);
  server.addService(methodOf('/test.Forgotten/Converse'), implementation);
  port = await new Promise<number>((resolve, reject) =>
    server.bindAsync('127.0.0.1:0', ServerCredentials.createInsecure(), (error, bound) =>
      error ? reject(error) : resolve(bound),
    ),
  );
});
afterAll(() => server.forceShutdown());
beforeEach(() => void (raw = new RawGrpcClient(`127.0.0.1:${port}`)));
afterEach(() => raw.close());

describe('the call guard', () => {
  it('rejects calls to a service that has no rules', async () => {
    const { status } = raw.open('/test.Forgotten/Converse');
    expect(await status).toBe(grpcStatusNumbers.PERMISSION_DENIED);
  });

  it('leaves requests unread while the client does not read the responses', async () => {
    const requests = 1_000;
    const { stream, status: ended } = raw.open('/test.Open/Converse');
    stream.pause();
    for (let sent = 0; sent < requests; sent += 1) stream.write(messageStart(1, 1));
    stream.end();
    // A later call on the same connection is answered after the server has received all requests.
    expect(await raw.open('/test.Forgotten/Converse').status).toBe(grpcStatusNumbers.PERMISSION_DENIED);
    expect(handled).toBeLessThan(10);

    let received = 0;
    stream.on('data', (chunk: Buffer) => (received += chunk.length)).resume();
    expect(await ended).toBe(status.OK);
    expect(handled).toBe(requests);
    expect(received).toBe(requests * (responseBytes + 5));
  });

  it('receives a large message for as long as a slow link needs', async () => {
    const { stream, status: ended } = raw.open('/test.Open/Converse');
    const partBytes = 100_000;
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
    try {
      receivedBytes = 0;
      stream.resume().write(messageStart(3 * partBytes, 0));
      for (let parts = 1; parts <= 2; parts += 1) {
        stream.write(Buffer.alloc(partBytes));
        await vi.waitUntil(() => receivedBytes > parts * partBytes || stream.closed, { timeout: 20_000 });
        vi.advanceTimersByTime(requestReceiveMillisMax);
      }
    } finally {
      vi.useRealTimers();
    }
    stream.end(Buffer.alloc(partBytes));
    expect(await ended).toBe(status.OK);
  });

  it('closes a stalled call, although its status waits behind responses that the client does not read', async () => {
    const { stream, status: ended } = raw.open('/test.Open/Converse');
    stream.pause();
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
    try {
      handled = 0;
      stream.write(messageStart(1, 1));
      await vi.waitUntil(() => handled === 1, { timeout: 20_000 });
      vi.advanceTimersByTime(requestReceiveMillisMax);
      vi.advanceTimersByTime(1_000);
      await vi.waitUntil(() => stream.rstCode === constants.NGHTTP2_CANCEL, { timeout: 20_000 });
    } finally {
      vi.useRealTimers();
    }
    stream.resume();
    expect(await ended).toBeUndefined();
  });
});
