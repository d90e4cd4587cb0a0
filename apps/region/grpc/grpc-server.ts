import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import type { ChannelOptions, Server, ServerOptions, ServiceDefinition } from '@grpc/grpc-js';
import { loadSync, type Options, type PackageDefinition } from '@grpc/proto-loader';
import { ReflectionService } from '@grpc/reflection';
import { Inject, Injectable, type OnModuleDestroy } from '@nestjs/common';
import { Transport, type GrpcOptions } from '@nestjs/microservices';
import { drainMillisMax, headerBytesMax, jsonValuesMax } from '@atoll/api/limits.js';
import { createCallGuard, type CallTicket, type ServiceRules } from '@atoll/adapters/grpc/call-guard.js';
import { limitRequestFields } from '@atoll/adapters/grpc/field-limit.js';
import {
  peerServerOptions,
  peerServiceDefinition,
  peerServiceName,
} from '@atoll/adapters/grpc/peer-definition.js';
import { peerRules } from '@atoll/adapters/grpc/peer-rules.js';
import { peerService, type PeerServiceOptions } from '@atoll/adapters/grpc/peer-service.js';
import { publicRules } from '@atoll/adapters/grpc/public-rules.js';
import { protoRoot } from '@atoll/adapters/grpc/proto-path.js';
import { serverCredentialsOf, TlsCertificates } from '@atoll/adapters/grpc/tls-certificates.js';
import { UnidentifiedConnections } from '@atoll/adapters/grpc/unidentified-connections.js';
import { Admission } from '@atoll/engine/writes/admission.js';
import { addressOfPeer, AuthenticationFailures } from '../access/authentication-failures.js';
import { BearerTokens } from '../access/bearer-tokens.js';
import { OpenFeeds } from '../feed/open-feeds.js';
import { ProcessHealth } from '../health/process-health.js';
import { PeerService, RegionTelemetry, StartSettings } from '../injection-tokens.js';
import { clientRules } from './access-rules.js';
import { createRejectionInterceptor } from './error-status.js';
import { healthService } from './health-service.js';
import { atollServiceName } from './methods.js';
import { reflectedDefinition } from './reflected-definition.js';

/** 64-bit integers are strings, because JavaScript numbers cannot represent all of them. */
export const atollLoaderOptions: Options = {
  keepCase: false,
  longs: String,
  enums: String,
  defaults: true,
  arrays: true,
  objects: true,
  includeDirs: [protoRoot()],
};

export function atollProtoPaths(): string[] {
  return ['atoll/v1/atoll.proto', 'grpc/health/v1/health.proto'].map((path) => join(protoRoot(), path));
}

function loadDefinitions(): {
  readonly packageDefinition: PackageDefinition;
  readonly reflection: ReflectionService;
} {
  // The schemas of requests take numbers, and reject those that are not safe integers.
  const definition = loadSync(atollProtoPaths(), { ...atollLoaderOptions, longs: Number });
  return {
    packageDefinition: limitRequestFields(definition, jsonValuesMax),
    reflection: new ReflectionService(reflectedDefinition(atollProtoPaths(), atollLoaderOptions)),
  };
}

/** Regions in memory share them, and start often. */
let loaded: ReturnType<typeof loadDefinitions> | undefined;

const drainPollMillis = 10;

const healthServiceName = 'grpc.health.v1.Health';
const reflectionServices = [
  'grpc.reflection.v1.ServerReflection',
  'grpc.reflection.v1alpha.ServerReflection',
];

/** Configures Nest's gRPC server: `atoll.v1`, the service for peers, health and reflection, on one port. */
@Injectable()
export class GrpcServer implements OnModuleDestroy {
  private server: Server | undefined;
  private connections: UnidentifiedConnections | undefined;
  private readonly clientCalls = new Set<CallTicket>();

  constructor(
    private readonly settings: StartSettings,
    private readonly health: ProcessHealth,
    private readonly feeds: OpenFeeds,
    private readonly admission: Admission,
    private readonly peerService: PeerService,
    @Inject(TlsCertificates) private readonly certificates: TlsCertificates | undefined,
    private readonly telemetry: RegionTelemetry,
    private readonly tokens: BearerTokens,
    private readonly failures: AuthenticationFailures,
  ) {}

  /**
   * The argument of `app.connectMicroservice`.
   *
   * @param address `host:port`
   */
  options(address: string): GrpcOptions {
    const { admission, health, tokens, failures } = this;
    const { deployment, region } = this.settings;
    const peers = this.peerOptions();
    const withoutToken = publicRules();
    const rules = new Map<string, ServiceRules>([
      [
        atollServiceName,
        clientRules({ deployment, region, tokens, failures, admission, inProgress: this.clientCalls }),
      ],
      [peerServiceName, peerRules(peers)],
      ...[healthServiceName, ...reflectionServices].map((service) => [service, withoutToken] as const),
    ]);
    const connections = new UnidentifiedConnections(Number(address.slice(address.lastIndexOf(':') + 1)));
    this.connections = connections;
    // Nest passes these to grpc-js. The rejection interceptor must be the first.
    const interceptors = [
      createRejectionInterceptor(region),
      createCallGuard(rules, (peer) => connections.identified(peer)),
    ];
    const serverOptions: ServerOptions = { ...peerServerOptions, interceptors };
    const { packageDefinition, reflection } = (loaded ??= loadDefinitions());
    return {
      transport: Transport.GRPC,
      options: {
        package: 'atoll.v1',
        packageDefinition,
        url: address,
        credentials: serverCredentialsOf(this.certificates),
        maxMetadataSize: headerBytesMax,
        channelOptions: serverOptions as ChannelOptions,
        onLoadPackageDefinition: (definition: PackageDefinition, server: Server) => {
          this.server = server;
          reflection.addToServer(server);
          server.addService(
            definition[healthServiceName] as ServiceDefinition,
            healthService([atollServiceName], () => health.isReady()),
          );
          server.addService(peerServiceDefinition(), peerService(peers));
        },
      },
    };
  }

  /**
   * Closes the port, and sends GOAWAY: clients make their next calls over a new connection, which a load
   * balancer brings to another process. Their calls in progress may finish. Nest ends all others, because
   * streams of peers and health checks have no end.
   */
  async onModuleDestroy(): Promise<void> {
    this.feeds.stopAll();
    this.server?.tryShutdown(() => undefined);
    this.connections?.close();
    const untilMillis = performance.now() + drainMillisMax;
    while (this.clientCalls.size > 0 && performance.now() < untilMillis) await pause(drainPollMillis);
  }

  /** Closes the port and all connections at once. */
  abort(): void {
    this.server?.forceShutdown();
  }

  private peerOptions(): PeerServiceOptions {
    const { telemetry, failures } = this;
    return {
      ...this.peerService,
      certificates: this.certificates,
      onUnauthenticated: (peer) =>
        failures.record(
          'peer',
          addressOfPeer(peer),
          'the caller could not authenticate as a configured region',
        ),
      onRejected: (reason) => telemetry.log('warn', 'rejected a call from a peer', { reason }),
      onForwarded: () => telemetry.count('forwarded_messages_total'),
      onFailed: (call, error) => {
        telemetry.count('unexpected_errors_total', { during: 'message' });
        telemetry.log('error', 'an unexpected error ended a call from another process', { call, error });
      },
    };
  }
}
