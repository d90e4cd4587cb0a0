import {
  Base,
  kGetApi,
  saslOAuthBearer,
  saslPlain,
  saslScramSha,
  type API,
  type Broker,
  type Connection,
  type SASLOptions,
} from '@platformatic/kafka';
import { hasNames, loginOptionsOf, type Cluster, type ClusterSasl } from '../cluster.js';
import type { PooledConnection } from '../connection-pool.js';
import { Login } from '../login.js';
import { limits } from '../settings.js';

export const mechanisms = {
  plain: 'PLAIN',
  'scram-sha-256': 'SCRAM-SHA-256',
  'scram-sha-512': 'SCRAM-SHA-512',
  oauthbearer: 'OAUTHBEARER',
} as const;

/**
 * The longest delay of a timer, about 25 days. The library sets one for the next login, and a longer one
 * would fire at once.
 */
const sessionMillisMax = 2n ** 31n - 1n;

/**
 * One connection to one broker. Each step of its login has a short time limit, and the whole login has a long
 * one.
 */
export class BrokerConnection implements PooledConnection {
  readonly login: Login;
  private readonly client: Base;

  constructor(
    clientId: string,
    cluster: Cluster,
    private readonly broker: Broker,
  ) {
    this.login = new Login(cluster);
    const { tls, sasl } = loginOptionsOf({ ...cluster, ...cluster.renewed?.() }, saslOf);
    this.client = new Base({
      clientId,
      bootstrapBrokers: [broker],
      ...(tls === undefined ? {} : { tls, tlsServerName: hasNames(cluster) }),
      ...(sasl === undefined ? {} : { sasl }),
      connectTimeout: limits.loginMillisMax,
      requestTimeout: limits.responseMillisMax,
      retries: 0,
      // A NAT gateway silently drops a connection that stays idle in its pool.
      keepAlive: { initialDelay: 60_000 },
    });
  }

  async open(): Promise<void> {
    await this.whileResponding(this.ready(), limits.connectMillisMax);
    await this.whileResponding(this.api('Metadata'));
  }

  /**
   * Ends the connection if the broker is silent during the work. The library can only limit a whole response,
   * whatever its size.
   */
  whileResponding<T>(work: Promise<T>, silentMillisMax: number = limits.requestMillisMax): Promise<T> {
    const socket = this.client.connections.getEstablishedConnection(this.broker)?.socket;
    const { promise, resolve, reject } = Promise.withResolvers<T>();
    const timer = setTimeout(() => {
      reject(new Error(`a request to ${this.broker.host}:${this.broker.port} timed out`));
      socket?.destroy();
    }, silentMillisMax);
    const refresh = (): void => void timer.refresh();
    socket?.on('data', refresh).on('secureConnect', refresh);
    work.then(resolve, reject);
    return promise.finally(() => {
      clearTimeout(timer);
      socket?.off('data', refresh).off('secureConnect', refresh);
    });
  }

  isOpen(): boolean {
    return this.client.connections.isActive() && !this.login.needsReplacement;
  }

  close(): Promise<void> {
    return this.client.close();
  }

  /** Waits while the library renews the login. */
  ready(): Promise<Connection> {
    return this.client.connections.get(this.broker);
  }

  /** The latest version of a request that both sides know. Only the first call asks the broker. */
  api<Request extends unknown[], Response>(name: string): Promise<API<Request, Response>> {
    return new Promise((resolve, reject) =>
      this.client[kGetApi]<Request, Response>(name, (error, api) => (api ? resolve(api) : reject(error))),
    );
  }
}

function saslOf(sasl: ClusterSasl): SASLOptions {
  return {
    ...sasl,
    mechanism: mechanisms[sasl.mechanism],
    authenticate(mechanism, connection, api, username = '', password = '', token = '', callback) {
      const done: typeof callback = (error, response) => {
        if (error || !response) return callback(error);
        // A broker rejects a token with a response that has content, and no error code (RFC 7628).
        if (mechanism === 'OAUTHBEARER' && response.authBytes.length > 0)
          return callback(
            Object.assign(new Error('the token is rejected'), { apiId: 'SASL_AUTHENTICATION_FAILED' }),
          );
        if (response.sessionLifetimeMs > sessionMillisMax) response.sessionLifetimeMs = sessionMillisMax;
        callback(null, response);
      };
      if (mechanism === 'OAUTHBEARER') return saslOAuthBearer.authenticate(api, connection, token, {}, done);
      if (mechanism === 'PLAIN') return saslPlain.authenticate(api, connection, username, password, done);
      const hash = mechanism === 'SCRAM-SHA-256' ? 'SHA-256' : 'SHA-512';
      saslScramSha.authenticate(api, connection, hash, username, password, saslScramSha.defaultCrypto, done);
    },
  };
}
