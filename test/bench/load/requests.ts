import { Agent } from 'node:http';
import { AtollError, connectAtoll } from '@atoll/client';
import { GrpcTestClient } from '../../api/grpc-client.js';
import type schema from '../region/entity-types.js';
import { openBatchRpc } from './batch-rpc.js';
import type { Outcome } from './generator.js';
import { sendHttp } from './http-request.js';
import { customerOf, pageOrders } from './orders.js';

export interface RequestSettings {
  readonly region: string;
  /** `host:port` of the region's servers. */
  readonly http: string;
  readonly grpc: string;
  /** Number of documents or orders. */
  readonly documents: number;
}

interface RequestInput {
  /** The documents to read or write: one, or those of a batch. */
  readonly ids: readonly [string, ...string[]];
  /** Of the server that gets an HTTP request. */
  readonly url: string;
}

export type RequestName = keyof ReturnType<typeof openRequests>['requests'];

/** Each request that a benchmark can send over the network. `plain` is for the handlers without Atoll. */
export function openRequests({ region, http, grpc, documents }: RequestSettings, nextBody: () => string) {
  const agent = new Agent({ keepAlive: true });
  const rpc = new GrpcTestClient(grpc);
  const batchRpc = openBatchRpc(grpc);
  const atoll = connectAtoll<typeof schema>({
    regions: { [region]: `http://${http}` },
    nearest: region,
    direct: false,
    // A busy machine must not count as a process that hangs.
    connectMillis: 10_000,
    timeoutMillis: 60_000,
  });

  const type = 'document';
  const entities = '/v1/entities';
  const setBody = () => ({ field: 'body', op: 'set', value: nextBody() }) as const;
  const rpcChange = (id: string) => ({
    type,
    id,
    operations: [{ field: 'body', op: 'set', argumentsJson: JSON.stringify({ value: nextBody() }) }],
  });
  const anyCustomer = () => ({ customer: customerOf(Math.floor(Math.random() * documents), documents) });

  const call = async (url: string, body?: object, operations = 1): Promise<Outcome> => {
    const status = await sendHttp(agent, url, { method: body === undefined ? 'GET' : 'POST', body });
    return outcomeOfAll(operations, status === 200 ? undefined : `HTTP status ${status}`);
  };

  // The client library gets a new session for each request, as in a service.
  const requests = {
    'plain read': ({ url, ids: [id] }) => call(`${url}/documents/${id}`),
    'plain write': ({ url, ids: [id] }) => call(`${url}/documents/${id}`, { body: nextBody() }),
    'plain query': ({ url }) => call(`${url}/orders/query`, anyCustomer()),

    'HTTP read': ({ url, ids: [id] }) => call(`${url}${entities}/${type}/${id}`),
    'HTTP write': ({ url, ids: [id] }) =>
      call(`${url}${entities}/${type}/${id}/changes`, { operations: [setBody()] }),
    'HTTP query': ({ url }) =>
      call(`${url}${entities}/indexedOrder/query`, {
        index: 'byCustomer',
        where: anyCustomer(),
        order: 'desc',
        limit: pageOrders,
      }),
    'HTTP query with in': ({ url }) =>
      call(`${url}${entities}/indexedOrder/query`, {
        index: 'byCustomer',
        in: { customer: Array.from({ length: 100 }, () => anyCustomer().customer) },
        order: 'desc',
        limit: pageOrders,
      }),
    'HTTP batch of reads': ({ url, ids }) => call(`${url}${entities}/${type}/get`, { ids }, ids.length),
    'HTTP batch of writes': ({ url, ids }) => {
      const changes = ids.map((id) => ({ type, id, operations: [setBody()] }));
      return call(`${url}/v1/batch`, { changes }, ids.length);
    },

    'gRPC read': ({ ids: [id] }) => outcomeOfCall(rpc.call('getEntity', { type, id })),
    'gRPC write': ({ ids: [id] }) => outcomeOfCall(rpc.call('changeEntity', rpcChange(id))),
    'gRPC batch of reads': ({ ids }) => outcomeOfCall(rpc.call('getEntities', { type, ids }), ids.length),
    'gRPC batch of writes': async ({ ids }) => outcomeOf((await batchRpc.write(ids.map(rpcChange))).errors),

    'client read': ({ ids: [id] }) => outcomeOfCall(atoll.session().document.read(id)),
    'client write': ({ ids: [id] }) => outcomeOfCall(atoll.session().document.change(id, setBody())),
    'client batch of reads': ({ ids }) => outcomeOfCall(atoll.session().document.readMany(ids), ids.length),
    'client batch of writes': async ({ ids }) => {
      const outcomes = await atoll.session().batch(
        ids.map((id) => ({ type, id, change: setBody() })),
        { settled: true },
      );
      return outcomeOf(outcomes.map((outcome) => (outcome.ok ? undefined : outcome.error.code)));
    },
  } satisfies Readonly<Record<string, (input: RequestInput) => Promise<Outcome>>>;

  return {
    requests,
    close(): void {
      agent.destroy();
      rpc.close();
      batchRpc.close();
      atoll.close();
    },
  };
}

/** @param codes per operation its error code, or `undefined` if it succeeded */
function outcomeOf(codes: readonly (string | undefined)[]): Outcome {
  const errors = codes.filter((code) => code !== undefined);
  return { count: codes.length - errors.length, errors };
}

function outcomeOfAll(operations: number, error?: string): Outcome {
  return outcomeOf(Array.from({ length: operations }, () => error));
}

/** Counts an error of the client library. Any other error ends the load. */
async function outcomeOfCall(call: Promise<unknown>, operations = 1): Promise<Outcome> {
  try {
    await call;
    return { count: operations };
  } catch (error) {
    if (error instanceof AtollError) return outcomeOfAll(operations, error.code);
    throw error;
  }
}
