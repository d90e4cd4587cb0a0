import { RequestMethod, type Type } from '@nestjs/common';
import { METHOD_METADATA, PATH_METADATA, ROUTE_ARGS_METADATA } from '@nestjs/common/constants.js';
import { entityIdLengthMax } from '@atoll/core/events/event-codec.js';
import {
  batchBodyBytesMax,
  batchChangesMax,
  bodyBytesMax,
  headerBytesMax,
  jsonDepthMax,
  jsonValuesMax,
  operationsMax,
} from '@atoll/api/limits.js';
import { problem } from '@atoll/api/responses.js';
import type { Input } from '../pipeline/inputs.js';
import { roleExtension, type DescribedOperation, type OpenApiDocument, type Parameter } from './document.js';
import { operationOf, tagOf, type OperationOptions } from './operation.decorator.js';
import { problemResponses, requestFormatErrors } from './problem-responses.js';
import { requestHeaders } from './request-headers.js';
import { OpenApiSchemas } from './schemas.js';

const mebibyte = 1024 * 1024;

const description = `Active-active replication for services that keep their data in Postgres. Every region accepts every write.

Every error is an RFC 9457 problem with a \`code\`; docs/reference/errors.md explains each code. gRPC (package \`atoll.v1\`, with
reflection) has the same operations with the same names.

Every request can name its region in \`Atoll-Expect-Region\`, and its deployment in \`Atoll-Expect-Deployment\`. Any other region rejects it with
421 \`wrong_region\`.

Limits: ${bodyBytesMax / mebibyte} MiB per body (${batchBodyBytesMax / mebibyte} MiB for a batch), ${operationsMax} operations per change, ${batchChangesMax} changes per batch, ${entityIdLengthMax} characters per id,
${jsonDepthMax} levels and ${jsonValuesMax} values of JSON, ${headerBytesMax / 1024} KiB of headers. Integers must be within ±(2^53−1). Text must not contain U+0000 or lone surrogates. Repeated
keys, unknown keys and unknown query parameters are errors.`;

const bearer = 'bearer';
const text = { type: 'string' } as const;
const responseHeaders = {
  'Atoll-Deployment': { description: 'The deployment of the region', schema: text },
  'Atoll-Region': { description: 'The region that sent the response', schema: text },
  'Atoll-Request-Id': { description: 'Id for support, also part of every problem', schema: text },
  'Atoll-Routes': { description: 'Version of `GET /v1/routes`, if that lists processes', schema: text },
  'Atoll-Session': { description: 'Session token for the next request', schema: text },
  'Atoll-Staleness-Ms': {
    description: 'Upper bound on the staleness of the returned entities, if known',
    schema: text,
  },
  ETag: { description: 'Version of the entity, if the response concerns one entity', schema: text },
};

/** Describes each method of the controllers that has `@Operation`. Paths, parameters and bodies come from Nest's decorators. */
export function describeApi(controllers: readonly Type[], version: string): OpenApiDocument {
  const schemas = new OpenApiSchemas();
  const paths: Record<string, Record<string, DescribedOperation>> = {};
  for (const controller of controllers) {
    for (const name of Object.getOwnPropertyNames(controller.prototype)) {
      const handler = (controller.prototype as Readonly<Record<string, unknown>>)[name] as object;
      const operation = operationOf(handler);
      if (operation === undefined) continue;
      const method = RequestMethod[Reflect.getMetadata(METHOD_METADATA, handler) as number]!.toLowerCase();
      const path = pathOf(controller, handler);
      const inputs = inputsOf(controller, name);
      paths[path] ??= {};
      paths[path][method] = describeOperation(
        { ...operation, method, tag: tagOf(controller), inputs },
        schemas,
      );
    }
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

function pathOf(controller: object, handler: object): string {
  const parts = [controller, handler].map((part) => Reflect.getMetadata(PATH_METADATA, part) as string);
  const segments = parts.flatMap((part) => part.split('/')).filter((segment) => segment !== '');
  return `/${segments.map((segment) => segment.replace(/^:(.+)$/, '{$1}')).join('/')}`;
}

function inputsOf(controller: object, name: string): readonly Input[] {
  const declared = (Reflect.getMetadata(ROUTE_ARGS_METADATA, controller, name) ?? {}) as Readonly<
    Record<string, { readonly index: number; readonly data?: Partial<Input> }>
  >;
  return Object.values(declared)
    .sort((a, b) => a.index - b.index)
    .flatMap(({ data }) => (data?.schema === undefined ? [] : [data as Input]));
}

interface OperationDetails extends OperationOptions {
  readonly method: string;
  readonly tag: string;
  readonly inputs: readonly Input[];
}

function describeOperation(
  { name, summary, role, response, errors, headers, mediaType, method, tag, inputs }: OperationDetails,
  schemas: OpenApiSchemas,
): DescribedOperation {
  const parameters = [
    ...inputs.flatMap((input) => parametersOf(input, schemas)),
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
  const body = inputs.find(({ from }) => from === 'body');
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
        content: { 'application/json': { schema: schemas.convert(body.schema, 'input') } },
      },
    }),
    responses: {
      200: {
        description: 'Done',
        headers: responseHeaders,
        content: { [mediaType]: { schema: schemas.convert(response, 'output') } },
      },
      ...problemResponses(
        [...errors, ...requestFormatErrors(method, parameters)],
        schemas.convert(problem, 'output'),
      ),
    },
  };
}

function parametersOf({ from, name, schema }: Input, schemas: OpenApiSchemas): readonly Parameter[] {
  if (name !== undefined)
    return [{ name, in: 'path', required: true, schema: schemas.convert(schema, 'input') }];
  if (from !== 'query') return [];
  const { properties = {}, required = [] } = schemas.convert(schema, 'input');
  return Object.entries(properties).map(([name, { description: purpose, ...converted }]) => ({
    name,
    in: 'query',
    required: required.includes(name),
    ...(purpose !== undefined && { description: purpose }),
    schema: converted,
  }));
}
