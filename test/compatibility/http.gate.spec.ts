/** The parts of the HTTP API that `atoll.proto` does not have, such as headers and shared requests. */
import { describe, expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { operations } from '@atoll/api/operations.js';
import type { OperationDefinition } from '@atoll/api/operations/definition.js';
import { queuedHeader, type CallKind } from '@atoll/api/shared-calls.js';
import { buildCall, frameOf, unchangedFields, type RouteCall } from '@atoll/client/internal';
import { MemoryApiServers } from '../api/memory-api-servers.js';
import { useFastClock } from '../fast-clock.js';
import { like } from './example-data.js';
import { advice, allVersions, expectReadable, Fixture } from './fixtures.js';
import schema from './schema.js';

useFastClock();

/** The fields in a JSON Schema, such as `/changes/-/id: string`. Each value of an enum has its own line. */
function fieldsOf(node: z.core.JSONSchema._JSONSchema | undefined, root: object, path: string): string[] {
  if (typeof node !== 'object') return [];
  const { $ref, type, properties = {}, items, additionalProperties, anyOf = [], oneOf = [] } = node;
  const { $defs = {} } = root as z.core.JSONSchema.JSONSchema;
  if ($ref) {
    // Without its own definition, a recursive one ends.
    const { [$ref.replace('#/$defs/', '')]: named, ...others } = $defs;
    return fieldsOf(named, { $defs: others }, path);
  }
  const values = node.enum ?? [node.const ?? type ?? 'any'].flat();
  return [
    ...(anyOf.length + oneOf.length > 0 ? [] : values.map((value) => `${path}: ${String(value)}`)),
    ...[...anyOf, ...oneOf].flatMap((variant) => fieldsOf(variant, root, path)),
    ...[items, additionalProperties].flat().flatMap((item) => fieldsOf(item, root, `${path}/-`)),
    ...Object.entries(properties).flatMap(([name, field]) => fieldsOf(field, root, `${path}/${name}`)),
  ];
}

function declarationsOf(operation: OperationDefinition): readonly string[] {
  const { route, headers = [], mediaType = 'application/json' } = operation;
  const fields = (['path', 'query', 'body', 'response'] as const).flatMap((part) => {
    const io = part === 'response' ? 'output' : 'input';
    const root = operation[part] && z.toJSONSchema(operation[part], { io, unrepresentable: 'any' });
    return root ? fieldsOf(root, root, part) : [];
  });
  return [mediaType, ...headers, ...fields].map((line) => `${route} ${line}`);
}

const api = new Fixture('http-api.json.gz', () =>
  [...new Set([...Object.values(operations).flatMap(declarationsOf), queuedHeader])].sort(),
);

const path = { type: 'item', id: 'ü 1' };
const change = (mutationId: string, options: object) =>
  buildCall(
    'POST /v1/entities/:type/:id/changes',
    { path, body: { operations: [like] } },
    { mutationId, ...options },
  );
const read = (type: string) =>
  buildCall(
    'GET /v1/entities/:type/:id',
    { path: { ...path, type }, query: { select: 'likes' } },
    { consistency: 'eventual', maxWaitMillis: 30_000 },
  );
const transaction = {
  changes: [{ type: 'account', id: 'a:1', operations: [like] }],
  run: { partitionKey: 'a', reads: [], result: '1' },
};

/** One shared request after the other. */
const examples: readonly (readonly [CallKind, readonly RouteCall[]])[] = [
  [
    'write',
    [
      change('first', { ifNoneMatch: '*', acks: 'local', user: 'ädä' }),
      buildCall('POST /v1/transactions', { body: transaction }, { mutationId: 'run', maxWaitMillis: 30_000 }),
    ],
  ],
  [
    'write',
    [change('second', { ifMatch: '*', conditions: { unchanged: unchangedFields({ likes: 1 }, ['likes']) } })],
  ],
  ['read', [read('item'), read('unknown')]],
];

/** The request of the client, and the statuses of the calls that the client finds in a response. */
function shareCalls([kind, calls]: (typeof examples)[number]) {
  const { path, headers, json } = frameOf(
    kind,
    calls.map((call) => ({ call, json: JSON.stringify(call.body) })),
  );
  const parse = (lines: string) => {
    const found: unknown[] = [];
    for (const line of lines.trimEnd().split('\n')) {
      const [index, status, body] = JSON.parse(line) as [number, number, Record<string, unknown>];
      found[index] = [status, body.code ?? body.replayed ?? body.value];
    }
    return found;
  };
  return { request: { path, headers, json: json ?? '' }, parse };
}

type SharedRequest = ReturnType<typeof shareCalls>['request'];

async function respondTo(requests: readonly SharedRequest[]): Promise<readonly string[]> {
  const servers = await MemoryApiServers.ofDeployment('default', schema, ['us']);
  onTestFinished(() => servers.stop());
  const { base } = await servers.listen('us');
  await expect.poll(() => servers.at('us').health.isReady()).toBe(true);
  const responses: string[] = [];
  for (const { path, headers, json: body } of requests) {
    const request = { method: 'POST', headers: { ...headers, 'content-type': 'application/json' }, body };
    responses.push(await (await fetch(base + path, request)).text());
  }
  return responses;
}

const ownRequests = () => examples.map((example) => shareCalls(example).request);

const shared = new Fixture('shared-requests.json', async () => ({
  requests: ownRequests(),
  responses: await respondTo(ownRequests()),
}));

it('has the HTTP API and the shared requests of its protocol version', async () => {
  expect(await api.produce(), advice.changed).toEqual(await api.read());
  expect(ownRequests(), advice.changed).toEqual((await shared.read()).requests);
});

describe.for(allVersions)('of protocol version %s, this build', (version) => {
  it('keeps the routes, headers and fields of the HTTP API', async () => {
    const own = new Set(await api.produce());
    const missing = (await api.read(version)).filter((line) => !own.has(line));
    expect(missing, advice.removed).toEqual([]);
  });

  it('serves the shared requests, and reads their responses', async () => {
    const { requests, responses } = await shared.read(version);
    const written = [200, false];
    await expectReadable(async () => {
      for (const texts of [responses, await respondTo(requests)])
        expect(texts.map((lines, index) => shareCalls(examples[index]!).parse(lines))).toEqual([
          [written, written],
          [written],
          [
            [200, { likes: 2 }],
            [404, 'unknown_type'],
          ],
        ]);
    });
  });
});
