import { expect, it, onTestFinished } from 'vitest';
import { GrpcPeers } from './grpc-peers.js';
import { CallAuthenticator } from './peer-authentication.js';
import { startPeerServer } from '@atoll/test/contracts/start-peer-server.js';

const kibibyte = 1024;
const secret = [Buffer.alloc(32, 1)];
const secrets = {
  regions: new Map([
    ['us', secret],
    ['eu', secret],
  ]),
  processes: [Buffer.from('of the processes')],
};
const unexpected = () => Promise.reject(new Error('unexpected call'));

it('fetches smaller pages over a link that is too slow for large ones', async () => {
  const server = await startPeerServer('127.0.0.1:0', {
    region: 'us',
    calls: new CallAuthenticator('us', () => secrets),
    handlers: {
      fetch: ({ bytesMax }) =>
        bytesMax > 512 * kibibyte
          ? new Promise(() => undefined)
          : Promise.resolve({ events: [Uint8Array.of(1)], proof: Uint8Array.of(2) }),
      forward: unexpected,
      request: unexpected,
      notify: () => undefined,
    },
  });
  const endpoints = new Map([['us', [server.address]]]);
  const eu = new GrpcPeers({ region: 'eu', secrets: () => secrets, endpoints, fetchMillisMax: 300 });
  onTestFinished(() => {
    eu.close();
    server.close();
  });
  const range = { shard: 0, actor: 'us~1', from: 1, limit: 1, bytesMax: 2048 * kibibyte };
  await expect.poll(async () => (await eu.fetch('us', range)).events, { timeout: 10_000 }).toHaveLength(1);
}, 30_000);
