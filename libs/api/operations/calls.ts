import { z } from 'zod';
import { batchBodyBytesMax, sharedCallsMax } from '../limits.js';
import { linesMediaType, sharedRoutes, type CallKind } from '../shared-calls.js';
import type { OperationTable } from './definition.js';

const strings = z.record(z.string(), z.string());

function sharedRequest(kind: CallKind) {
  const call = z.strictObject({
    route: z.enum(Object.keys(sharedRoutes[kind])),
    path: strings.meta({ description: 'The parameters of the route, without percent-encoding' }),
    query: strings,
    headers: strings.meta({
      description: 'All but `Authorization` and `Atoll-Expect-…`, which belong to the shared request',
    }),
    body: z.string().meta({ description: 'The JSON of the body as a string, or the empty string' }),
  });
  return z.strictObject({ calls: z.array(call).min(1).max(sharedCallsMax) });
}

const line = z
  .array(z.unknown())
  .length(3)
  .meta({
    id: 'CallResponse',
    description:
      'One line per call, sent when that call is done: its index, its HTTP status, and its body or problem',
    example: [0, 404, { code: 'not_found' }],
  });

/**
 * Independent calls in one HTTP request. Unlike the changes of a batch, each has its own user, session and
 * deadline. gRPC needs no such operations, because its calls share a connection.
 */
export const callOperations = {
  ReadCalls: {
    route: 'POST /v1/calls/read',
    tag: 'calls',
    summary: 'Make independent reads in one request; one line of the response per call',
    role: 'read',
    permission: { needs: 'read', on: 'items' },
    body: sharedRequest('read'),
    bodyBytesMax: batchBodyBytesMax,
    response: line,
    mediaType: linesMediaType,
  },
  WriteCalls: {
    route: 'POST /v1/calls/write',
    tag: 'calls',
    summary: 'Make independent writes in one request; one line of the response per call',
    role: 'write',
    permission: { needs: 'write', on: 'items' },
    body: sharedRequest('write'),
    bodyBytesMax: batchBodyBytesMax,
    response: line,
    mediaType: linesMediaType,
  },
} satisfies OperationTable;
