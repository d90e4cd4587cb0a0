import { Agent, request as sendHttp } from 'node:http';
import { connectAtoll, type BatchOutcome } from '@atoll/client';
import { GrpcTestClient } from '../../api/grpc-client.js';
import { serveContender } from '../contender.js';
import { documentId, documentLoad } from './documents.js';
import { closedLoop, type LoopResult } from './loops.js';
import { customerOf, pageOrders } from './orders.js';

export interface RequesterSettings {
  /** Base URLs by name. `atoll` is a region. */
  readonly urls: Readonly<Record<string, string>>;
  readonly region: string;
  /** `host:port` of the region's gRPC server. */
  readonly grpc: string;
  /** Number of documents, which all exist. */
  readonly documents: number;
}

export interface RequestLoop {
  readonly kind: RequestKind;
  /** Name of the URL, for `http` kinds. */
  readonly target: string;
  readonly inFlight: number;
  readonly seconds: number;
}

/** Changes or ids in one request of a batch. */
export const requestBatch = 16;

/** Sends single requests and batches, over each of the interfaces. */
export async function openRequester({ urls, region, grpc, documents }: RequesterSettings) {
  const load = documentLoad(documents);
  const agent = new Agent({ keepAlive: true });
  const rpc = new GrpcTestClient(grpc);
  const atoll = connectAtoll({ nearest: region, regions: { [region]: urls['atoll'] ?? '' } });
  const session = atoll.session() as unknown as SessionOfDocuments;
  const nextId = (): string => documentId(load.nextRank());
  const nextIds = (): readonly string[] => Array.from({ length: requestBatch }, nextId);
  const anyCustomer = () => ({ customer: customerOf(Math.floor(Math.random() * documents), documents) });
  const operation = () => ({ field: 'body', op: 'set', value: load.nextBody() });
  const rpcOperation = () => ({
    field: 'body',
    op: 'set',
    argumentsJson: JSON.stringify({ value: load.nextBody() }),
  });

  const http = (target: string, method: string, path: string, body?: object): Promise<void> =>
    new Promise((resolve, reject) => {
      const text = body === undefined ? undefined : JSON.stringify(body);
      const headers =
        text === undefined
          ? {}
          : { 'content-type': 'application/json', 'content-length': Buffer.byteLength(text) };
      const request = sendHttp(`${urls[target]}${path}`, { method, agent, headers }, (response) => {
        response.resume().once('end', () => {
          if (response.statusCode === 200) resolve();
          else reject(new Error(`${method} ${path} of ${target}: status ${response.statusCode}`));
        });
      });
      request.once('error', reject).end(text);
    });

  const kinds = {
    'plain read': (target: string) => http(target, 'GET', `/documents/${nextId()}`),
    'plain write': (target: string) =>
      http(target, 'POST', `/documents/${nextId()}`, { body: load.nextBody() }),
    'plain query': (target: string) => http(target, 'POST', '/orders/query', anyCustomer()),
    'HTTP query': (target: string) =>
      http(target, 'POST', '/v1/entities/indexedOrder/query', {
        index: 'byCustomer',
        where: anyCustomer(),
        order: 'desc',
        limit: pageOrders,
      }),
    'HTTP read': (target: string) => http(target, 'GET', `/v1/entities/document/${nextId()}`),
    'HTTP write': (target: string) =>
      http(target, 'POST', `/v1/entities/document/${nextId()}/changes`, { operations: [operation()] }),
    'HTTP batch of reads': (target: string) =>
      http(target, 'POST', '/v1/entities/document/get', { ids: nextIds() }),
    'HTTP batch of writes': (target: string) =>
      http(target, 'POST', '/v1/batch', {
        changes: nextIds().map((id) => ({ type: 'document', id, operations: [operation()] })),
      }),
    'gRPC read': () => rpc.call('getEntity', { type: 'document', id: nextId() }),
    'gRPC write': () =>
      rpc.call('changeEntity', { type: 'document', id: nextId(), operations: [rpcOperation()] }),
    'gRPC batch of reads': () => rpc.call('getEntities', { type: 'document', ids: nextIds() }),
    'gRPC batch of writes': () =>
      rpc.call('batch', {
        changes: nextIds().map((id) => ({ type: 'document', id, operations: [rpcOperation()] })),
      }),
    'client read': () => session.document.read(nextId()),
    'client write': () => session.document.change(nextId(), operation()),
    'client batch of reads': () => session.document.readMany(nextIds()),
    'client batch of writes': async () => {
      // A session sends the changes of one entity one after another.
      const ids = new Set<string>();
      while (ids.size < Math.min(requestBatch, documents)) ids.add(nextId());
      const outcomes = await session.batch(
        [...ids].map((id) => ({ type: 'document', id, change: operation() })),
      );
      for (const outcome of outcomes) if (!outcome.ok) throw outcome.error;
    },
  } as const satisfies Readonly<Record<RequestKind, (target: string) => Promise<unknown>>>;

  return {
    /** Writes every document once. */
    async fill({ target, kind }: Pick<RequestLoop, 'target' | 'kind'>): Promise<LoopResult> {
      let rank = 0;
      const path = kind.startsWith('plain')
        ? (id: string) => http(target, 'POST', `/documents/${id}`, { body: load.nextBody() })
        : (id: string) =>
            http(target, 'POST', `/v1/entities/document/${id}/changes`, { operations: [operation()] });
      return closedLoop({ inFlight: 64, seconds: Infinity, countMax: documents }, () =>
        path(documentId(rank++)),
      );
    },

    run: ({ kind, target, inFlight, seconds }: RequestLoop): Promise<LoopResult> =>
      closedLoop({ inFlight, seconds }, () => kinds[kind](target)),

    close() {
      agent.destroy();
      rpc.close();
      atoll.close();
      return Promise.resolve();
    },
  };
}

/** How a request is sent, and what it does. `plain` is for the handlers without Atoll. */
export type RequestKind =
  | `plain ${'read' | 'write' | 'query'}`
  | 'HTTP query'
  | `${'HTTP' | 'gRPC' | 'client'} ${'read' | 'write' | 'batch of reads' | 'batch of writes'}`;

interface SessionOfDocuments {
  batch(changes: readonly object[]): Promise<readonly BatchOutcome[]>;
  readonly document: {
    read(id: string): Promise<unknown>;
    readMany(ids: readonly string[]): Promise<unknown>;
    change(id: string, operation: object): Promise<unknown>;
  };
}

serveContender(openRequester);
