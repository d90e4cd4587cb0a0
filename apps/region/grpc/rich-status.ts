import { fromJSON, type MessageTypeDefinition } from '@grpc/proto-loader';
import type { Problem } from '@atoll/api/problem.js';
import { errorCatalogue, grpcStatusNumbers } from '@atoll/api/error-catalogue.js';

/** The metadata key under which gRPC carries a serialized `google.rpc.Status`. */
export const statusDetailsKey = 'grpc-status-details-bin';

const errorDomain = 'atoll';

export interface RichStatus {
  /** gRPC status number. */
  readonly code: number;
  readonly message: string;
  /** Serialized `google.rpc.Status`. */
  readonly details: Buffer;
}

const text = (id: number) => ({ type: 'string', id });

/** The messages of `google/rpc/status.proto` and `error_details.proto` that a status carries. */
const definitions = fromJSON({
  nested: {
    Status: {
      fields: {
        code: { type: 'int32', id: 1 },
        message: text(2),
        details: { rule: 'repeated', type: 'Any', id: 3 },
      },
    },
    Any: { fields: { typeUrl: text(1), value: { type: 'bytes', id: 2 } } },
    ErrorInfo: {
      fields: { reason: text(1), domain: text(2), metadata: { keyType: 'string', type: 'string', id: 3 } },
    },
    BadRequest: { fields: { fieldViolations: { rule: 'repeated', type: 'FieldViolation', id: 1 } } },
    FieldViolation: { fields: { field: text(1), description: text(2), reason: text(3) } },
  },
} as Parameters<typeof fromJSON>[0]);

function encode(message: string, value: object): Buffer {
  return (definitions[message] as MessageTypeDefinition<object, object>).serialize(value);
}

/** gRPC clients limit the headers and trailers of a call to 8 KiB by default. Further field errors are left out. */
const violationsBytesMax = 3_000;

/** Converts an HTTP problem to a gRPC status with the details ErrorInfo (code, region, …) and BadRequest (field errors). */
export function richStatusOf(problem: Problem): RichStatus {
  const code = grpcStatusNumbers[errorCatalogue[problem.code].grpcStatus];
  const message = problem.detail;
  const details = [detailOf('ErrorInfo', errorInfo(problem))];
  if (problem.errors.length > 0) details.push(detailOf('BadRequest', badRequest(problem)));
  return { code, message, details: encode('Status', { code, message, details }) };
}

function detailOf(message: string, value: object): object {
  return { typeUrl: `type.googleapis.com/google.rpc.${message}`, value: encode(message, value) };
}

function errorInfo(problem: Problem): object {
  const metadata = propertyTexts(problem, ['code', 'detail', 'errors']);
  return { reason: problem.code, domain: errorDomain, metadata };
}

/** The properties of a problem for a map of strings. A string is itself, and any other value is JSON text. */
export function propertyTexts(problem: Problem, without: readonly string[]): Record<string, string> {
  const texts: Record<string, string> = {};
  for (const [name, value] of Object.entries(problem))
    if (!without.includes(name)) texts[name] = typeof value === 'string' ? value : JSON.stringify(value);
  return texts;
}

function badRequest({ errors }: Problem): object {
  const fieldViolations: object[] = [];
  let bytes = 0;
  for (const { path, code, detail } of errors) {
    bytes += Buffer.byteLength(path + code + detail);
    if (bytes > violationsBytesMax) break;
    fieldViolations.push({ field: path, description: detail, reason: code });
  }
  return { fieldViolations };
}
