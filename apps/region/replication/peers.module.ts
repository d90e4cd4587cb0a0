import { Module, type OnApplicationShutdown } from '@nestjs/common';
import { GrpcPeers } from '@atoll/adapters/grpc/grpc-peers.js';
import { CallAuthenticator } from '@atoll/adapters/grpc/peer-authentication.js';
import { TlsCertificates } from '@atoll/adapters/grpc/tls-certificates.js';
import type { Settings } from '../config/settings.js';
import { StartSettings } from '../injection-tokens.js';
import { PostgresModule } from '../postgres/postgres.module.js';
import { PeerKeys } from './peer-keys.js';

/** Calls to other regions and to other processes of this region, and the keys of calls in both directions. */
@Module({
  imports: [PostgresModule],
  providers: [
    PeerKeys,
    {
      provide: GrpcPeers,
      inject: [StartSettings, PeerKeys, TlsCertificates],
      useFactory: ({ region, peers }: Settings, keys: PeerKeys, certificates?: TlsCertificates) =>
        new GrpcPeers({ region, secrets: keys.callSecrets, certificates, endpoints: peers }),
    },
    {
      provide: CallAuthenticator,
      inject: [StartSettings, PeerKeys],
      useFactory: ({ region }: Settings, keys: PeerKeys) => new CallAuthenticator(region, keys.callSecrets),
    },
  ],
  exports: [PeerKeys, GrpcPeers, CallAuthenticator],
})
export class PeersModule implements OnApplicationShutdown {
  constructor(private readonly peers: GrpcPeers) {}

  onApplicationShutdown(): void {
    this.peers.close();
  }
}
