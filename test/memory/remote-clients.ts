import { Worker } from 'node:worker_threads';

export interface Requests {
  readonly protocol: 'http' | 'grpc';
  readonly port: number;
  readonly path: string;
  readonly headers: Readonly<Record<string, string>>;
  /** One for each request. Over gRPC, it begins with the prefix of the message. */
  readonly bodies: readonly (Uint8Array | undefined)[];
  /** False: the requests do not end. */
  readonly isComplete: boolean;
}

const program = `
const { protocol, port, path, headers, bodies, isComplete } = require('node:worker_threads').workerData;
const ignore = () => undefined;
const session = protocol === 'grpc' && require('node:http2').connect('http://127.0.0.1:' + port, { maxSessionMemory: 1000 });
for (const body of bodies) {
  const request = session
    ? session.request({ ':method': 'POST', ':path': path, 'content-type': 'application/grpc', te: 'trailers', ...headers })
    : require('node:http').request({ host: '127.0.0.1', port, path, method: body ? 'POST' : 'GET', headers, agent: false });
  request.on('error', ignore);
  if (body) request.write(body);
  if (isComplete) request.end();
}`;

/**
 * Sends requests from another thread, whose memory does not count for this thread.
 *
 * @returns a function that closes their connections
 */
export function sendFromThread(requests: Requests): () => Promise<unknown> {
  const worker = new Worker(program, { eval: true, workerData: requests });
  return () => worker.terminate();
}
