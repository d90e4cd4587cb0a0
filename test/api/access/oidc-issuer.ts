import { generateKeyPairSync, randomUUID, type KeyObject } from 'node:crypto';
import { once } from 'node:events';
import { createServer, type RequestListener } from 'node:http';
import type { AddressInfo } from 'node:net';
import Provider from 'oidc-provider';

export interface SigningKey {
  readonly kid: string;
  readonly privateKey: KeyObject;
}

export function newSigningKey(): SigningKey {
  return { kid: randomUUID(), privateKey: generateKeyPairSync('ec', { namedCurve: 'P-256' }).privateKey };
}

/** A real OpenID Connect provider, which gives JWTs to the clients `shop` and `stranger`. */
export class OidcIssuer {
  tokenSeconds = 600;
  keyRequests = 0;
  isDown = false;
  private respond: RequestListener = () => undefined;
  private readonly server = createServer((request, response) => {
    if (request.url === '/jwks') this.keyRequests += 1;
    if (this.isDown) request.socket.destroy();
    else this.respond(request, response);
  });

  static async started(key: SigningKey): Promise<OidcIssuer> {
    const issuer = new OidcIssuer();
    await once(issuer.server.listen(0, '127.0.0.1'), 'listening');
    issuer.useKeys(key);
    return issuer;
  }

  get url(): string {
    return `http://127.0.0.1:${(this.server.address() as AddressInfo).port}`;
  }

  /** It signs with the first key, and publishes all. */
  useKeys(...keys: readonly SigningKey[]): void {
    const provider = new Provider(this.url, {
      jwks: { keys: keys.map(({ kid, privateKey }) => ({ ...privateKey.export({ format: 'jwk' }), kid })) },
      clients: ['shop', 'stranger'].map((id) => ({
        client_id: id,
        client_secret: 'secret',
        grant_types: ['client_credentials'],
        response_types: [],
        id_token_signed_response_alg: 'ES256',
      })),
      ttl: { ClientCredentials: () => this.tokenSeconds },
      features: {
        devInteractions: { enabled: false },
        clientCredentials: { enabled: true },
        resourceIndicators: {
          getResourceServerInfo: (_context, audience) => ({
            scope: '',
            audience,
            accessTokenFormat: 'jwt',
            jwt: { sign: { alg: 'ES256' } },
          }),
        },
      },
    });
    const respond = provider.callback();
    this.respond = (request, response) => void respond(request, response);
  }

  /** Answers every request with this, as the provider itself would not. */
  answer(body: unknown, status = 200): void {
    this.respond = (_request, response) => void response.writeHead(status).end(JSON.stringify(body));
  }

  async issue(audience: string, client = 'shop'): Promise<string> {
    const response = await fetch(`${this.url}/token`, {
      method: 'POST',
      headers: { authorization: `Basic ${btoa(`${client}:secret`)}` },
      body: new URLSearchParams({ grant_type: 'client_credentials', resource: audience }),
    });
    if (!response.ok) throw new Error(await response.text());
    return ((await response.json()) as { readonly access_token: string }).access_token;
  }

  /** Requests wait until the returned function is called. */
  hold(): () => void {
    const { respond } = this;
    const { promise, resolve } = Promise.withResolvers<void>();
    this.respond = (request, response) => void promise.then(() => respond(request, response));
    return resolve;
  }

  close(): void {
    this.server.close().closeAllConnections();
  }
}
