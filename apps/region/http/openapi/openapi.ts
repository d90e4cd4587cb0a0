import type { z } from 'zod';
import { entityIdLengthMax } from '@atoll/core/events/event-codec.js';
import {
  batchBodyBytesMax,
  batchChangesMax,
  bodyBytesMax,
  headerBytesMax,
  jsonDepthMax,
  jsonPropertiesMax,
  jsonValuesMax,
  operationsMax,
} from '@atoll/api/limits.js';
import { operations } from '@atoll/api/operations.js';
import { problem } from '@atoll/api/operations/common.js';
import { splitRoute, type OperationDefinition } from '@atoll/api/operations/definition.js';
import { requestHeaders } from '@atoll/api/operations/request-headers.js';
import { roleExtension, type DescribedOperation, type OpenApiDocument, type Parameter } from './document.js';
import { commonErrors, problemResponses, requestFormatErrors } from './problem-responses.js';
import { OpenApiSchemas } from './schemas.js';

const mebibyte = 1024 * 1024;

const description = `A multi-region, active-active, event-sourced data store. Every region accepts every write.

Every error is an RFC 9457 problem with a \`code\`; docs/reference/errors.md explains each code. gRPC (package \`atoll.v1\`, with
reflection) has the same operations with the same names.

Every request can name its region in \`Atoll-Expect-Region\`, and its deployment in \`Atoll-Expect-Deployment\`. Any other region rejects it with
421 \`wrong_region\`.

Limits: ${bodyBytesMax / mebibyte} MiB per body (${batchBodyBytesMax / mebibyte} MiB for a batch), ${operationsMax} operations per change, ${batchChangesMax} changes per batch, ${entityIdLengthMax} characters per id,
${jsonDepthMax} levels and ${jsonValuesMax} values of JSON, ${jsonPropertiesMax} properties per object, ${headerBytesMax / 1024} KiB of headers. Integers must be within ±(2^53−1). Text must not contain U+0000 or lone surrogates. Repeated
keys, unknown keys and unknown query parameters are errors.`;

const bearer = 'bearer';
const text = { type: 'string' } as const;
const responseHeaders = {
  'Atoll-Deployment': { description: 'The deployment of the region', schema: text },
  'Atoll-Region': { description: 'The region that sent the response', schema: text },
  'Atoll-Request-Id': { description: 'Id for support, also part of every problem', schema: text },
  'Atoll-Queued-Ms': { description: 'Time in the queue of a busy process', schema: text },
  'Atoll-Routes': { description: 'Version of `GET /v1/routes`, if that lists processes', schema: text },
  'Atoll-Session': { description: 'Session token for the next request', schema: text },
  'Atoll-Staleness-Ms': {
    description: 'Upper bound on the staleness of the returned entities, if known',
    schema: text,
  },
  ETag: { description: 'Version of the entity, if the response is about a single entity', schema: text },
};

/** Describes the table of operations. */
export function describeApi(version: string): OpenApiDocument {
  const schemas = new OpenApiSchemas();
  const paths: Record<string, Record<string, DescribedOperation>> = {};
  for (const [name, operation] of Object.entries(operations)) {
    const { method, pattern } = splitRoute(operation.route);
    const path = pattern.replace(/:(\w+)/g, '{$1}');
    paths[path] ??= {};
    paths[path][method.toLowerCase()] = describeOperation(name, operation, schemas);
  }
  return {
    openapi: '3.0.3',
    info: { title: 'Atoll', description, version },
    paths,
    components: {
      schemas: schemas.components,
      securitySchemes: {
        [bearer]: {
          type: 'http',
          scheme: 'bearer',
          description: 'Required unless the region listens only on loopback',
        },
      },
    },
  };
}

function describeOperation(
  name: string,
  operation: OperationDefinition,
  schemas: OpenApiSchemas,
): DescribedOperation {
  const { route, tag, summary, role, path, query, body, response } = operation;
  const { headers = [], errors = [], mediaType = 'application/json' } = operation;
  const parameters = [
    ...parametersOf('path', path, schemas),
    ...parametersOf('query', query, schemas),
    ...headers.map((header): Parameter => {
      const { description: purpose, ...example } = requestHeaders[header];
      return {
        name: header,
        in: 'header',
        required: false,
        description: purpose,
        schema: { ...text, ...example },
      };
    }),
  ];
  return {
    operationId: name,
    summary,
    ...(role !== 'none' && { description: `Needs the role \`${role}\`.`, security: [{ [bearer]: [] }] }),
    tags: [tag],
    [roleExtension]: role,
    parameters,
    ...(body !== undefined && {
      requestBody: {
        required: true,
        content: { 'application/json': { schema: schemas.convert(body, 'input') } },
      },
    }),
    responses: {
      200: {
        description: 'Done',
        headers: responseHeaders,
        content: { [mediaType]: { schema: schemas.convert(response, 'output') } },
      },
      ...problemResponses(
        [...commonErrors, ...errors, ...requestFormatErrors(splitRoute(route).method, parameters)],
        schemas.convert(problem, 'output'),
      ),
    },
  };
}

function parametersOf(
  place: 'path' | 'query',
  schema: z.ZodObject | undefined,
  schemas: OpenApiSchemas,
): readonly Parameter[] {
  if (schema === undefined) return [];
  const { properties = {}, required = [] } = schemas.convert(schema, 'input');
  return Object.entries(properties).map(([name, { description: purpose, ...converted }]) => ({
    name,
    in: place,
    required: required.includes(name),
    ...(purpose !== undefined && { description: purpose }),
    schema: converted,
  }));
}
