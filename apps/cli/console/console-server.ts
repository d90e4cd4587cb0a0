import { EventEmitter, once } from 'node:events';
import { readFile } from 'node:fs/promises';
import { createServer, STATUS_CODES, type IncomingMessage, type ServerResponse } from 'node:http';
import { createRequire } from 'node:module';
import type { AddressInfo } from 'node:net';
import { dirname, join } from 'node:path';
import type { Duplex } from 'node:stream';
import { WebSocketServer, type WebSocket } from 'ws';
import { joinHeader, parseMaxWait } from '@atoll/api/header-values.js';
import { bodyBytesMax } from '@atoll/api/limits.js';
import type { EntityRef } from '@atoll/api/types.js';
import { AtollError, NoResponse } from '@atoll/client';
import {
  createRegionClient,
  type ExpectedDeployment,
  type RegionClient,
  type RegionClientOptions,
} from '@atoll/client/admin';
import { connectAny, isAdminCall, noteOfInterruption, type HttpCall } from '@atoll/client/internal';
import { parseJson } from '@atoll/core/encoding/parse-json.js';
import { messageOf } from '@atoll/core/errors.js';
import { findForeignOrigin, hasKey } from './check-request.js';
import type { ConsoleEvent, ConsoleInfo, LinksChange, LinksState, ProcessAddresses } from './console-api.js';
import { followRegions } from './follow-regions.js';
import { GuardedConnection, responseMillisMax } from './guarded-connection.js';

/** A region whose requests the console forwards. */
export interface ConsoleRegion {
  readonly region: string;
  readonly deployment?: ExpectedDeployment;
  readonly url: string;
  readonly otherUrls?: readonly string[];
  /** Added to every request. The browser never gets it. */
  readonly token?: RegionClientOptions['token'];
}

/** The links of a development stack, as the visitors of the console change them. */
export interface VisitorLinks {
  /** Calls `listen` with the present state and after each change, until the returned function is called. */
  watch(listen: (state: LinksState) => void): () => void;
  /** @throws Error with a message for the visitor */
  change(change: LinksChange): Promise<void>;
}

export interface ConsoleOptions {
  /** 0: any free port. */
  readonly port: number;
  readonly regions: readonly ConsoleRegion[];
  /** How the user starts the CLI. Default: `atoll`. */
  readonly cliName?: string;
  /** The options with which a command addresses these regions, such as `--port-base 8000`. */
  readonly commandOptions?: string;
  /**
   * The key that protects the console. Only browsers that have opened `/?key=…` get data. Absent: every user
   * of this machine.
   */
  readonly key?: string | undefined;
  /** The links between the regions. Only a development stack has them. */
  readonly links?: VisitorLinks;
  /** The addresses of the processes of a development stack, which the console shows unchanged. */
  readonly processes?: readonly ProcessAddresses[];
}

export interface ConsoleServer {
  readonly url: string;
  /** Makes the open tabs read the entity types again. */
  readonly typesChanged: () => void;
  close(): Promise<void>;
}

/**
 * `scripts/build-console.mjs` puts the console there. These are built files, also when this process runs from
 * source.
 */
const webFolder = join(
  dirname(createRequire(import.meta.url).resolve('@atoll/cli/package.json')),
  ...['dist', 'web'],
);
const contentTypes: Readonly<Record<string, string>> = {
  'index.html': 'text/html; charset=utf-8',
  'console.js': 'text/javascript; charset=utf-8',
  'console.css': 'text/css; charset=utf-8',
  'runbooks.json': 'application/json',
};

const securityHeaders = {
  'content-security-policy':
    "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
  'cross-origin-resource-policy': 'same-origin',
  'referrer-policy': 'no-referrer',
  'x-content-type-options': 'nosniff',
  'cache-control': 'no-store',
};

/** Headers of a request that the region gets, and headers of its response that the browser gets. */
const requestHeaders = [
  'idempotency-key',
  'if-match',
  'if-none-match',
  'atoll-acks',
  'atoll-conditions',
  'atoll-session',
  'atoll-consistency',
  'atoll-max-wait',
];
const responseHeaders = ['content-type', 'etag', 'retry-after'];

/**
 * A browser that leaves more of its changes unread is disconnected. When it connects again, it reads the
 * entities again.
 */
const unreadBytesMax = 1024 * 1024;

/** Serves the files of the console on the loopback address, and forwards its requests to the regions. */
export async function serveConsole(options: ConsoleOptions): Promise<ConsoleServer> {
  const requests = new ConsoleRequests(options);
  const server = createServer((request, response) => void requests.respond(request, response));
  server.on('upgrade', (request, socket, head) => requests.upgrade(request, socket, head));
  server.listen(options.port, '127.0.0.1');
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  return {
    url: `http://127.0.0.1:${port}`,
    typesChanged: () => requests.typesChanged(),
    async close() {
      requests.close();
      server.closeAllConnections();
      server.close();
      await once(server, 'close');
    },
  };
}

/** An error with a response of its own. */
class ConsoleRejection extends Error {
  constructor(
    readonly status: number,
    readonly code: string,
    message: string,
  ) {
    super(message);
  }
}

class ConsoleRequests {
  private readonly connections: ReadonlyMap<string, GuardedConnection>;
  private readonly clients: readonly RegionClient[];
  private readonly events = new EventEmitter<{ types: [] }>().setMaxListeners(0);
  /** Browsers send no messages. */
  private readonly sockets = new WebSocketServer({ noServer: true, maxPayload: 1 });
  private typesRevision = 0;

  constructor(private readonly options: ConsoleOptions) {
    const { regions } = options;
    this.connections = new Map(
      regions.map(({ region, deployment = {}, url, otherUrls, token }) => [
        region,
        new GuardedConnection(connectAny({ url, otherUrls, token }, { region, deployment })),
      ]),
    );
    this.clients = regions.map(({ region, deployment = {}, url, otherUrls, token }) =>
      createRegionClient({ region, deployment, url, otherUrls, ...(token === undefined ? {} : { token }) }),
    );
  }

  typesChanged(): void {
    this.typesRevision += 1;
    this.events.emit('types');
  }

  close(): void {
    for (const socket of this.sockets.clients) socket.terminate();
    this.sockets.close();
    for (const connection of this.connections.values()) connection.close();
    for (const client of this.clients) client.close();
  }

  async respond(request: IncomingMessage, response: ServerResponse): Promise<void> {
    for (const [name, value] of Object.entries(securityHeaders)) response.setHeader(name, value);
    try {
      await this.route(request, response);
    } catch (error) {
      const message = messageOf(error);
      const { status, code } = error instanceof ConsoleRejection ? error : { status: 500, code: 'internal' };
      if (response.headersSent) response.destroy();
      else respondJson(response, status, { status, code, title: message, detail: message, retryable: false });
    }
  }

  /** Opens the WebSocket of a tab. */
  upgrade(request: IncomingMessage, socket: Duplex, head: Buffer): void {
    try {
      const { pathname, searchParams } = new URL(request.url ?? '/', 'http://console');
      this.authorize(request, searchParams, { isScreen: false });
      if (pathname !== '/api/changes')
        throw new ConsoleRejection(404, 'not_found', `The console has no WebSocket at ${pathname}.`);
      const entities = searchParams.getAll('entity').map(readEntityRef);
      this.sockets.handleUpgrade(request, socket, head, (tab) => {
        this.streamChanges(entities, tab).catch(() => tab.terminate());
      });
    } catch (error) {
      const status = error instanceof ConsoleRejection ? error.status : 500;
      socket.on('error', () => socket.destroy());
      socket.end(`HTTP/1.1 ${status} ${STATUS_CODES[status]}\r\nconnection: close\r\n\r\n`, () =>
        socket.destroy(),
      );
    }
  }

  /** @throws ConsoleRejection */
  private authorize(
    request: IncomingMessage,
    query: URLSearchParams,
    { isScreen }: { readonly isScreen: boolean },
  ): void {
    const foreign = findForeignOrigin(request, { isScreen });
    if (foreign !== undefined) throw new ConsoleRejection(403, 'permission_denied', foreign);
    const { key } = this.options;
    if (!isScreen && key !== undefined && !hasKey(key, request, query))
      throw new ConsoleRejection(
        401,
        'unauthenticated',
        'Open the address that `atoll console` printed, including its key.',
      );
  }

  private async route(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { method = 'GET', url = '/' } = request;
    const { pathname, search, searchParams } = new URL(url, 'http://console');
    const [, api, name = '', region = '', ...rest] = pathname.split('/');
    const isScreen = api !== 'api';
    this.authorize(request, searchParams, { isScreen });
    if (isScreen) return this.sendFile(method, pathname.slice(1), response);
    if (name === 'regions') return this.forward(request, region, `/${rest.join('/')}${search}`, response);
    switch (`${method} ${name}`) {
      case 'GET info': {
        const { regions, links, processes = [], cliName = 'atoll', commandOptions } = this.options;
        const names = regions.map(({ region }) => region);
        const info: ConsoleInfo = {
          regions: names,
          isDevelopment: links !== undefined,
          pid: process.pid,
          terminal: { cliName, platform: process.platform, ...(commandOptions && { commandOptions }) },
          processes,
        };
        return respondJson(response, 200, info);
      }
      case 'POST links':
        return this.changeLinks(readLinksChange(await readBody(request)), response);
      default:
        throw new ConsoleRejection(404, 'not_found', `The console has no ${method} ${pathname}.`);
    }
  }

  /** A path without a file is a screen, which the script shows. */
  private async sendFile(method: string, path: string, response: ServerResponse): Promise<void> {
    if (method !== 'GET' && method !== 'HEAD')
      throw new ConsoleRejection(405, 'not_found', 'The files of the console are read-only.');
    const file = Object.hasOwn(contentTypes, path) ? path : 'index.html';
    const content = await readFile(join(webFolder, file));
    response.writeHead(200, { 'content-type': contentTypes[file] }).end(content);
  }

  private async forward(
    request: IncomingMessage,
    region: string,
    path: string,
    response: ServerResponse,
  ): Promise<void> {
    const connection = this.connections.get(region);
    if (connection === undefined || !path.startsWith('/v1/')) {
      throw new ConsoleRejection(404, 'not_found', `There is no ${path} of a region ${region}.`);
    }
    const body = await readBody(request);
    const waitMillis = parseMaxWait(joinHeader(request.headers['atoll-max-wait']) ?? '') ?? 0;
    const method = request.method as HttpCall['method'];
    try {
      const found = await connection.call({
        method,
        path,
        headers: choose(request.headers, requestHeaders),
        ...(body === undefined ? {} : { body }),
        timeoutMillis: waitMillis + responseMillisMax,
      });
      response.writeHead(found.status, choose(found.headers, responseHeaders)).end(found.text);
    } catch (error) {
      if (!(error instanceof AtollError)) throw error;
      const isInterrupted = error instanceof NoResponse && error.wasSent && isAdminCall({ path });
      const note = isInterrupted ? noteOfInterruption({ method, path, body }) : '';
      throw new ConsoleRejection(502, error.code, error.message + note);
    }
  }

  private async streamChanges(entities: readonly EntityRef[], tab: WebSocket): Promise<void> {
    const closed = new AbortController();
    tab.once('close', () => closed.abort()).on('error', () => tab.terminate());
    const send = (event: ConsoleEvent): void => {
      if (tab.bufferedAmount > unreadBytesMax) tab.terminate();
      else tab.send(JSON.stringify(event));
    };
    const unwatch = this.options.links?.watch((state) => send({ kind: 'links', ...state }));
    const sendTypes = (): void => send({ kind: 'types', revision: this.typesRevision });
    // The browser may have missed a change between two connections.
    if (this.typesRevision > 0) sendTypes();
    this.events.on('types', sendTypes);
    try {
      await followRegions(
        this.clients,
        entities,
        {
          onContact: (contact) => send({ kind: 'region', ...contact }),
          onChange: (change) => send({ kind: 'change', ...change }),
        },
        closed.signal,
      );
    } finally {
      unwatch?.();
      this.events.off('types', sendTypes);
    }
  }

  private async changeLinks(change: LinksChange, response: ServerResponse): Promise<void> {
    const { links } = this.options;
    if (links === undefined)
      throw new ConsoleRejection(404, 'not_found', 'Only links of a development stack can be changed.');
    await links.change(change).catch((error: Error) => {
      throw new ConsoleRejection(409, 'in_use', error.message);
    });
    response.writeHead(204).end();
  }
}

function respondJson(response: ServerResponse, status: number, body: object): void {
  response.writeHead(status, { 'content-type': 'application/json' }).end(JSON.stringify(body));
}

function choose(
  headers: IncomingMessage['headers'],
  names: readonly string[],
): Readonly<Record<string, string>> {
  const chosen = names.map((name) => [name, headers[name]] as const);
  return Object.fromEntries(chosen.filter((pair): pair is [string, string] => typeof pair[1] === 'string'));
}

/** @returns `undefined` if there is none */
async function readBody(request: IncomingMessage): Promise<unknown> {
  const chunks: Buffer[] = [];
  let length = 0;
  for await (const chunk of request as AsyncIterable<Buffer>) {
    length += chunk.length;
    if (length > bodyBytesMax) throw new ConsoleRejection(413, 'too_large', 'The request is too long.');
    chunks.push(chunk);
  }
  if (length === 0) return undefined;
  try {
    return parseJson(Buffer.concat(chunks).toString('utf8'));
  } catch {
    throw new ConsoleRejection(400, 'invalid_request', 'The body is not JSON.');
  }
}

function readLinksChange(body: unknown): LinksChange {
  const { isCut, isSlow, between } = (body ?? {}) as Readonly<Record<string, unknown>>;
  if (typeof isSlow === 'boolean') return { isSlow };
  if (typeof isCut === 'boolean' && between === undefined) return { isCut };
  const [one, other] = Array.isArray(between) ? (between as readonly unknown[]) : [];
  if (typeof isCut === 'boolean' && typeof one === 'string' && typeof other === 'string') {
    return { isCut, between: [one, other] };
  }
  throw new ConsoleRejection(
    400,
    'invalid_request',
    'Send {"isCut":true,"between":["us","eu"]} or {"isSlow":true}.',
  );
}

/** `cart/42` */
function readEntityRef(text: string): EntityRef {
  const cut = text.indexOf('/');
  if (cut < 1)
    throw new ConsoleRejection(
      400,
      'invalid_request',
      'An entity must be given as type/id, for example cart/42.',
    );
  return { type: text.slice(0, cut), id: text.slice(cut + 1) };
}
