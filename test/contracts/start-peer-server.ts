import { Server } from '@grpc/grpc-js';
import { createCallGuard } from '@atoll/adapters/grpc/call-guard.js';
import {
  peerServerOptions,
  peerServiceDefinition,
  peerServiceName,
} from '@atoll/adapters/grpc/peer-definition.js';
import { peerRules } from '@atoll/adapters/grpc/peer-rules.js';
import { peerService, type PeerServiceOptions } from '@atoll/adapters/grpc/peer-service.js';
import { serverCredentialsOf } from '@atoll/adapters/grpc/tls-certificates.js';

export interface PeerServer {
  /** `host:port`, with the port that was bound. */
  readonly address: string;
  /** Cancels all calls. */
  close(): void;
}

/** Starts a server with only the peer service. @throws Error when the address cannot be bound */
export async function startPeerServer(address: string, options: PeerServiceOptions): Promise<PeerServer> {
  const interceptors = [createCallGuard(new Map([[peerServiceName, peerRules(options)]]))];
  const server = new Server({ ...peerServerOptions, interceptors });
  server.addService(peerServiceDefinition(), peerService(options));
  const port = await new Promise<number>((resolve, reject) => {
    server.bindAsync(address, serverCredentialsOf(options.certificates), (error, bound) => {
      if (error) reject(error);
      else resolve(bound);
    });
  });
  return { address: address.replace(/:\d+$/, `:${port}`), close: () => server.forceShutdown() };
}
