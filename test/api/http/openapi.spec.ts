import { readFileSync } from 'node:fs';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { errorCatalogue } from '@atoll/api/error-catalogue.js';
import { operations as table } from '@atoll/api/operations.js';
import { splitRoute, type OperationDefinition } from '@atoll/api/operations/definition.js';
import { sendRequest } from '../http-client.js';
import { MemoryApiServers, apiServerStartMillisMax } from '../memory-api-servers.js';

interface Operation {
  readonly operationId: string;
  readonly security?: readonly object[];
  readonly responses: Readonly<
    Record<string, { readonly content?: Readonly<Record<string, { readonly schema: object }>> }>
  >;
  readonly requestBody?: { readonly content: Readonly<Record<string, { readonly schema: object }>> };
  readonly parameters?: readonly { readonly name: string; readonly in: string; readonly schema: object }[];
}

let apiServers: MemoryApiServers;
let document: {
  readonly paths: Readonly<Record<string, Readonly<Record<string, Operation>>>>;
  readonly components: { readonly schemas: Readonly<Record<string, { readonly properties?: object }>> };
};
beforeAll(async () => {
  apiServers = await MemoryApiServers.started();
  await apiServers.at('us').app.listen(0, '127.0.0.1');
  document = (
    await sendRequest(await apiServers.at('us').app.getUrl(), { method: 'GET', url: '/openapi.json' })
  ).body;
}, apiServerStartMillisMax);
afterAll(() => apiServers?.stop(), apiServerStartMillisMax);

const streams: Record<string, string> = {
  '/v1/changes': 'text/event-stream',
  '/v1/calls/read': 'application/x-ndjson',
  '/v1/calls/write': 'application/x-ndjson',
};

describe('the OpenAPI description', () => {
  it('contains all operations of the table', () => {
    const described = Object.values(document.paths).flatMap((methods) => Object.values(methods));
    expect(described.map(({ operationId }) => operationId).sort()).toEqual(Object.keys(table).sort());
  });

  // The compiler does not notice further properties that a handler passes on from the engine.
  it('describes each property in the responses of the reads without parameters', async () => {
    const base = await apiServers.at('us').app.getUrl();
    for (const { route, path, query, mediaType, response } of Object.values<OperationDefinition>(table)) {
      const { method, pattern: url } = splitRoute(route);
      if (method !== 'GET' || path || mediaType || query?.safeParse({}).error) continue;
      const { body } = await sendRequest(base, { method, url });
      expect.soft(response.safeParse(body).error?.issues, route).toBeUndefined();
    }
  });

  it('contains only operations that the reference lists', () => {
    const reference = readFileSync(new URL('../../../docs/reference/api.md', import.meta.url), 'utf8');
    const operations = Object.entries(document.paths).flatMap(([path, methods]) =>
      Object.keys(methods).map((method) => `\`${method.toUpperCase()} ${path}\``),
    );
    expect(operations.filter((operation) => !reference.includes(operation))).toEqual([]);
  });

  it('contains the response and all errors of each operation under /v1', () => {
    for (const [path, methods] of Object.entries(document.paths)) {
      if (!path.startsWith('/v1/')) continue;
      for (const [method, { responses }] of Object.entries(methods)) {
        const name = `${method} ${path}`;
        expect(Object.keys(responses), name).toEqual(
          expect.arrayContaining(['200', '400', '401', '403', '429', '500', '503', '504']),
        );
        for (const [status, { content }] of Object.entries(responses)) {
          const [media] = Object.entries(content ?? {});
          expect(media?.[0], `${name} ${status}`).toBe(
            status === '200' ? (streams[path] ?? 'application/json') : 'application/problem+json',
          );
          expect(media?.[1].schema, `${name} ${status}`).toHaveProperty('$ref');
        }
      }
    }
  });

  it('contains bodies, parameters and headers', () => {
    const change = document.paths['/v1/entities/{type}/{id}/changes']!.post!;
    expect(change.operationId).toBe('ChangeEntity');
    expect(change.requestBody?.content['application/json']?.schema).toEqual({
      $ref: '#/components/schemas/ChangeRequest',
    });
    const named = change.parameters?.map(({ name, in: place }) => `${place} ${name}`);
    expect(named).toEqual(
      expect.arrayContaining([
        'path type',
        'path id',
        'header Idempotency-Key',
        'header If-Match',
        'header Atoll-Session',
      ]),
    );
    const list = document.paths['/v1/entities/{type}']!.get!;
    expect(list.parameters?.map(({ name, in: place }) => `${place} ${name}`)).toEqual(
      expect.arrayContaining(['query limit', 'query after']),
    );
  });

  it('describes numbers and flags of the query as such, with their defaults', () => {
    const { parameters } = document.paths['/v1/entities/{type}']!.get!;
    const schemaOf = (wanted: string) => parameters?.find(({ name }) => name === wanted)?.schema;
    expect(schemaOf('limit')).toEqual({ type: 'integer', minimum: 1, maximum: 1000, default: 100 });
    expect(schemaOf('deleted')).toEqual({ type: 'boolean', default: false });
  });

  it('requires a token for every operation except the public health checks', () => {
    const operations = Object.values(document.paths).flatMap((methods) => Object.values(methods));
    const isPublic = ({ security }: Operation): boolean => security === undefined;
    expect(operations.filter(isPublic).map(({ operationId }) => operationId)).toEqual(['IsLive', 'IsReady']);
  });

  it('has no broken references', () => {
    const references = new Set(referencesIn(document));
    expect(references).toContain('#/components/schemas/Problem');
    expect([...references].filter((reference) => at(document, reference) === undefined)).toEqual([]);
  });

  it('contains the schema of problems', () => {
    expect(document.components.schemas.Problem).toMatchObject({
      type: 'object',
      required: expect.arrayContaining(['code', 'retryable', 'requestId']),
      properties: { code: { enum: Object.keys(errorCatalogue) }, errors: { type: 'array' } },
    });
  });

  it('contains every error code except route_not_found', () => {
    const paths = JSON.stringify(document.paths);
    const missing = Object.keys(errorCatalogue).filter((code) => !paths.includes(`\`${code}\``));
    expect(missing).toEqual(['route_not_found']);
  });

  it('contains the errors that depend on the format of a request', () => {
    const statuses = (method: string, path: string): readonly string[] =>
      Object.keys(document.paths[path]?.[method]?.responses ?? {});
    expect(statuses('get', '/v1/writes/{mutationId}')).toContain('413');
    expect(statuses('get', '/v1/entities/{type}')).toEqual(expect.arrayContaining(['413', '422']));
    expect(statuses('post', '/v1/admin/shards/{shard}/handover')).toEqual(
      expect.arrayContaining(['413', '422']),
    );
    expect(statuses('get', '/v1/admin/links')).not.toContain('413');
    expect(statuses('get', '/metrics')).toEqual(expect.arrayContaining(['200', '401', '403']));
  });
});

/** All `$ref` values, at any depth. */
function referencesIn(json: unknown): readonly string[] {
  if (typeof json !== 'object' || json === null) return [];
  return Object.entries(json).flatMap(([key, value]) =>
    key === '$ref' ? [String(value)] : referencesIn(value),
  );
}

/** Resolves a JSON pointer. */
function at(root: unknown, reference: string): unknown {
  const steps = reference.split('/').slice(1);
  if (!reference.startsWith('#/')) return undefined;
  return steps.reduce<unknown>(
    (place, step) =>
      (place as Readonly<Record<string, unknown>> | undefined)?.[
        step.replaceAll('~1', '/').replaceAll('~0', '~')
      ],
    root,
  );
}
