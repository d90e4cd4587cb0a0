import { join } from 'node:path';
import protobuf from 'protobufjs';
import { protoRoot } from '@atoll/adapters/grpc/proto-path.js';
import { applicationOperations } from '@atoll/api/operations.js';
import type { OperationDefinition } from '@atoll/api/operations/definition.js';

/** The service as `atoll.proto` declares it, with the names of fields in camel case. */
export const atollService = protobuf
  .loadSync(join(protoRoot(), 'atoll/v1/atoll.proto'))
  .resolveAll()
  .lookupService('atoll.v1.Atoll');

/** The entries of the table that gRPC must serve. */
export const grpcOperations = Object.entries<OperationDefinition>(applicationOperations).filter(
  ([, { isHttpOnly }]) => !isHttpOnly,
);
