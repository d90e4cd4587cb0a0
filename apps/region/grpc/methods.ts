import { join } from 'node:path';
import protobuf from 'protobufjs';
import { protoRoot } from '@atoll/adapters/grpc/proto-path.js';
import { applicationOperations } from '@atoll/api/operations.js';
import type { OperationDefinition, Role } from '@atoll/api/operations/definition.js';
import { assert } from '@atoll/core/encoding/assert.js';
import { requestReader, type RequestReader } from './request-reader.js';
import { responseWriter, type ResponseWriter } from './response-writer.js';

export const atollServiceName = 'atoll.v1.Atoll';

/** A method of `atoll.proto`, with the operation of the same name. */
export interface AtollMethod {
  readonly name: keyof typeof applicationOperations;
  readonly operation: OperationDefinition & { readonly role: Role };
  readonly isStream: boolean;
  readonly readRequest: RequestReader;
  readonly writeResponse: ResponseWriter;
}

const service = protobuf
  .loadSync(join(protoRoot(), 'atoll/v1/atoll.proto'))
  .resolveAll()
  .lookupService(atollServiceName);

export const atollMethods: readonly AtollMethod[] = service.methodsArray.map((method) => {
  assert(method.name in applicationOperations, `${method.name} of atoll.proto is in the table of operations`);
  const name = method.name as AtollMethod['name'];
  const operation = applicationOperations[name];
  return {
    name,
    operation,
    isStream: method.responseStream === true,
    readRequest: requestReader(service.lookupType(method.requestType), operation),
    writeResponse: responseWriter(service.lookupType(method.responseType)),
  };
});

const methodsByPath = new Map(atollMethods.map((method) => [`/${atollServiceName}/${method.name}`, method]));

/** @param path `/atoll.v1.Atoll/Method` */
export function methodAt(path: string): AtollMethod {
  const method = methodsByPath.get(path);
  assert(method !== undefined, 'the gRPC server accepts only calls of declared methods');
  return method;
}
