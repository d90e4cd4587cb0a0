import { randomUUID } from 'node:crypto';
import type { IncomingMessage, ServerOptions, ServerResponse } from 'node:http';
import type { Server } from 'node:https';
import type { Socket } from 'node:net';
import type { FastifyError, FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import {
  batchBodyBytesMax,
  bodyBytesMax,
  connectionIdleMillisMax,
  headerBytesMax,
  keepAliveMillis,
  requestReceiveMillisMax,
  slowestBytesPerMillis,
} from '@atoll/api/limits.js';
import type { TlsCertificates } from '@atoll/adapters/grpc/tls-certificates.js';
import { operations } from '@atoll/api/operations.js';
import type { OperationDefinition } from '@atoll/api/operations/definition.js';
import { problemMediaType, problemOf, type Problem } from '@atoll/api/problem.js';
import { tooSlow, watchArrival } from '@atoll/api/watch-arrival.js';
import { OperatingError } from '@atoll/core/errors.js';
import { ApiAdapter } from './api-adapter.js';
import type { RouteRules } from './route-rules.js';

/** Percent-encoding makes path parameters up to 12 times longer. Barrier tokens are limited like headers. */
const pathParameterLengthMax = headerBytesMax;

/** How much later than `requestReceiveMillisMax` a slow request may be noticed. */
const connectionsCheckMillis = 1_000;

/**
 * Fastify with the limits of the API. Requests that Node or Fastify rejects before any hook also get a
 * problem as response.
 */
export function createFastifyAdapter(region: string, usesTls: boolean): ApiAdapter {
  const serverOptions: ServerOptions = {
    maxHeaderSize: headerBytesMax,
    // Node would reject a request without a Host header with an empty response.
    requireHostHeader: false,
    // Node applies `requestTimeout` only when it checks the connections, by default every 30 s.
    connectionsCheckingInterval: connectionsCheckMillis,
    headersTimeout: requestReceiveMillisMax,
  };
  const adapter = new ApiAdapter({
    genReqId: () => randomUUID(),
    // Ends a body without an end. `limitSlowBodies` ends the slow ones.
    requestTimeout: requestReceiveMillisMax + batchBodyBytesMax / slowestBytesPerMillis,
    connectionTimeout: connectionIdleMillisMax,
    keepAliveTimeout: keepAliveMillis,
    bodyLimit: batchBodyBytesMax,
    ...(usesTls
      ? { https: { ...serverOptions, handshakeTimeout: requestReceiveMillisMax } }
      : { http: serverOptions }),
    routerOptions: { maxParamLength: pathParameterLengthMax },
    logger: false,
    exposeHeadRoutes: true,
    return503OnClosing: false,
    forceCloseConnections: 'idle',
    frameworkErrors: (error: FastifyError, request: FastifyRequest, reply: FastifyReply) => {
      const problem = problemOf(invalidPath(error), { requestId: request.id, region });
      void reply.code(problem.status).type(problemMediaType).send(problem);
    },
    clientErrorHandler: (error: Error & { readonly code?: string }, socket: Socket) => {
      respondOnSocket(socket, problemOf(parserError(error.code), { requestId: randomUUID(), region }));
    },
  });
  const fastify = adapter.getInstance() as unknown as FastifyInstance;
  limitSlowBodies(fastify, region);
  rejectUnsupportedHttp(fastify, region);
  fastify.addHook('onRoute', (route) => {
    const { operation } = (route.config ?? {}) as Partial<RouteRules>;
    const definition: OperationDefinition | undefined = operation && operations[operation];
    route.bodyLimit = definition?.bodyBytesMax ?? bodyBytesMax;
    // The feed has no end, so HEAD cannot return the headers of a complete response.
    if (definition?.mediaType === 'text/event-stream' && route.method === 'HEAD')
      route.handler = (_request, reply) => reply.callNotFound();
  });
  return adapter;
}

function limitSlowBodies({ server }: FastifyInstance, region: string): void {
  const watch = (request: IncomingMessage, response: ServerResponse): void => {
    const { socket, headers } = request;
    if (headers['content-length'] === undefined && headers['transfer-encoding'] === undefined) return;
    const timer = watchArrival(
      // The rest of a rejected request is discarded, and gets no more time.
      () => (response.writableEnded ? 0 : socket.bytesRead),
      () => {
        if (!request.complete)
          respondOnSocket(socket, problemOf(tooSlow(), { requestId: randomUUID(), region }));
      },
    ).unref();
    request.once('close', () => clearTimeout(timer));
  };
  server.on('request', watch).on('checkExpectation', watch);
}

function rejectUnsupportedHttp({ server }: FastifyInstance, region: string): void {
  // By default Node silently drops headers beyond the first 1000. `maxHeaderSize` limits them already.
  server.maxHeadersCount = 0;
  server.on('connect', (_request, socket: Socket) => {
    const error = new OperatingError('route_not_found', 'CONNECT is not supported.');
    respondOnSocket(socket, problemOf(error, { requestId: randomUUID(), region }));
  });
  server.on('checkExpectation', (_request, response: ServerResponse) => {
    const error = new OperatingError('invalid_request', 'The only supported Expect value is 100-continue.');
    const problem = problemOf(error, { requestId: randomUUID(), region });
    const body = JSON.stringify(problem);
    const length = Buffer.byteLength(body);
    const headers = { 'content-type': problemMediaType, 'content-length': length, 'atoll-region': region };
    response.writeHead(problem.status, headers).end(body);
  });
}

/** Gives a server with TLS its certificate, now and whenever that is replaced. */
export function useCertificates(fastify: FastifyInstance, certificates: TlsCertificates): void {
  const server = fastify.server as Server;
  certificates.addIdentityCertificateListener((identity) => {
    const { certificate: cert, privateKey: key } = identity ?? {};
    server.setSecureContext({ cert, key });
  });
  // Node would wait for these connections when the server stops.
  const handshakes = new Map<string, Socket>();
  const nameOf = ({ remoteAddress, remotePort }: Socket): string => `${remoteAddress}:${remotePort}`;
  server.on('connection', (socket: Socket) => {
    const name = nameOf(socket);
    handshakes.set(name, socket);
    socket.once('close', () => handshakes.delete(name));
  });
  server.on('secureConnection', (socket) => handshakes.delete(nameOf(socket)));
  fastify.addHook('preClose', (done) => {
    for (const socket of handshakes.values()) socket.destroy();
    done();
  });
}

function invalidPath({ code, message }: FastifyError): OperatingError {
  if (code === 'FST_ERR_MAX_PARAM_LENGTH' || /maxParamLength/i.test(message)) {
    return new OperatingError('too_large', 'A part of the path is too long.');
  }
  return new OperatingError('invalid_request', 'The path is not a valid URL path.');
}

/** Errors of Node's HTTP parser. */
function parserError(code: string | undefined): OperatingError {
  switch (code) {
    case 'HPE_HEADER_OVERFLOW':
      return new OperatingError('too_large', `The headers must not exceed ${headerBytesMax} bytes in total.`);
    case 'ERR_HTTP_REQUEST_TIMEOUT':
      return tooSlow();
    case 'HPE_INVALID_METHOD':
      return new OperatingError('invalid_request', 'The method must be GET, HEAD, POST, PATCH or DELETE.');
    default:
      return new OperatingError('invalid_request', 'The request is not valid HTTP/1.1.');
  }
}

/** Responds to a request that Node could not parse, and that therefore has no response object. */
function respondOnSocket(socket: Socket, problem: Problem): void {
  if (socket.destroyed || !socket.writable) {
    socket.destroy();
    return;
  }
  const body = JSON.stringify(problem);
  const head = [
    `HTTP/1.1 ${problem.status} ${problem.title}`,
    `content-type: ${problemMediaType}`,
    `content-length: ${Buffer.byteLength(body)}`,
    `atoll-region: ${problem.region}`,
    'connection: close',
  ];
  socket.write(`${head.join('\r\n')}\r\n\r\n${body}`);
  // `end` would leave the connection open until the client closes it.
  socket.destroySoon();
}
