import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';
import {
  credentials,
  loadPackageDefinition,
  Metadata,
  type Client,
  type ClientReadableStream,
  type ServiceError,
} from '@grpc/grpc-js';
import { fromJSON, loadSync, type MessageTypeDefinition } from '@grpc/proto-loader';
import { atollLoaderOptions, atollProtoPaths } from '@atoll/region/grpc/grpc-server.js';

// eslint-disable-next-line @typescript-eslint/no-explicit-any -- tests read responses of any shape
type Any = any;

export interface GrpcResponse {
  readonly message: Any;
  readonly metadata: Readonly<Record<string, string>>;
}

export interface FailedCall extends ServiceError {
  readonly initialMetadata: GrpcResponse['metadata'];
}

/** Content of the rich status of a failed call. */
export interface GrpcProblem {
  readonly status: number;
  readonly code: string;
  readonly detail: string;
  readonly metadata: Readonly<Record<string, string>>;
  readonly errors: readonly { readonly path: string; readonly code: string; readonly detail: string }[];
  /** Trailing metadata. */
  readonly trailers: Readonly<Record<string, unknown>>;
}

const text = (id: number) => ({ type: 'string', id });
const google = fromJSON({
  nested: {
    Status: {
      fields: {
        code: { type: 'int32', id: 1 },
        message: text(2),
        details: { rule: 'repeated', type: 'Packed', id: 3 },
      },
    },
    Packed: { fields: { typeUrl: text(1), value: { type: 'bytes', id: 2 } } },
    ErrorInfo: {
      fields: { reason: text(1), domain: text(2), metadata: { keyType: 'string', type: 'string', id: 3 } },
    },
    BadRequest: { fields: { fieldViolations: { rule: 'repeated', type: 'FieldViolation', id: 1 } } },
    FieldViolation: { fields: { field: text(1), description: text(2), reason: text(3) } },
  },
} as never);

function decode(name: string, bytes: Buffer): Any {
  return (google[name] as MessageTypeDefinition<object, object>).deserialize(bytes);
}

/** Decodes the rich status of a failed call. @throws Error if it has none */
export function problemOfStatus(error: ServiceError): GrpcProblem {
  const [details] = error.metadata.get('grpc-status-details-bin');
  if (!(details instanceof Buffer))
    throw new Error(`expected a rich status, not ${error.message}`, { cause: error });
  const status = decode('Status', details);
  const part = (name: string): Any => {
    const found = status.details.find(
      ({ typeUrl }: Any) => typeUrl === `type.googleapis.com/google.rpc.${name}`,
    );
    return found === undefined ? undefined : decode(name, found.value);
  };
  const violations: readonly Any[] = part('BadRequest')?.fieldViolations ?? [];
  const { reason, metadata } = part('ErrorInfo');
  const errors = violations.map(({ field, description, reason: code }) => ({
    path: field,
    code,
    detail: description,
  }));
  const trailers = error.metadata.getMap();
  return { status: error.code, code: reason, detail: status.message, metadata, errors, trailers };
}

const callMillisMax = 20_000;

/** A gRPC client that uses only the published .proto files. */
export class GrpcTestClient {
  private readonly client: Client & Readonly<Record<string, (...args: Any[]) => Any>>;
  private readonly reflection: Client & Readonly<Record<string, (...args: Any[]) => Any>>;
  readonly health: Client & Readonly<Record<string, (...args: Any[]) => Any>>;

  constructor(address: string, security = credentials.createInsecure()) {
    const loaded: Any = loadPackageDefinition(loadSync(atollProtoPaths(), atollLoaderOptions));
    const options = { 'grpc.max_receive_message_length': -1, 'grpc.max_send_message_length': -1 };
    this.client = new loaded.atoll.v1.Atoll(address, security, options);
    const reflected: Any = loadPackageDefinition(
      loadSync(reflectionProto(), { keepCase: false, oneofs: true }),
    );
    this.reflection = new reflected.grpc.reflection.v1.ServerReflection(address, security);
    this.health = new loaded.grpc.health.v1.Health(address, security);
  }

  call(
    method: string,
    request: object,
    headers: Readonly<Record<string, string>> = {},
    deadlineMillis = callMillisMax,
  ): Promise<GrpcResponse> {
    return new Promise((resolve, reject) => {
      let metadata: Readonly<Record<string, string>> = {};
      const call = this.client[method]!(
        request,
        metadataOf(headers),
        { deadline: Date.now() + deadlineMillis },
        (error: ServiceError | null, message: Any) => {
          if (error) reject(Object.assign(error, { initialMetadata: metadata }));
          else resolve({ message, metadata });
        },
      );
      call.on('metadata', (initial: Metadata) => (metadata = initial.getMap() as Record<string, string>));
    });
  }

  /** The error of a call that must fail. */
  async errorOf(
    method: string,
    request: object,
    headers: Readonly<Record<string, string>> = {},
    deadlineMillis = callMillisMax,
  ): Promise<GrpcProblem> {
    try {
      await this.call(method, request, headers, deadlineMillis);
    } catch (error) {
      return problemOfStatus(error as ServiceError);
    }
    throw new Error(`${method} did not fail`);
  }

  stream(
    method: string,
    request: object,
    headers: Readonly<Record<string, string>> = {},
  ): ClientReadableStream<Any> {
    return this.client[method]!(request, metadataOf(headers));
  }

  /** Names of the services, by reflection. */
  async reflectedServices(): Promise<readonly string[]> {
    const { listServicesResponse } = await this.reflect({ listServices: '' });
    return listServicesResponse.service.map(({ name }: { readonly name: string }) => name);
  }

  /** The message types of the file that contains a symbol, by reflection. */
  async reflectedTypes(symbol: string): Promise<readonly Any[]> {
    const { fileDescriptorResponse } = await this.reflect({ fileContainingSymbol: symbol });
    const requireForReflection = createRequire(createRequire(import.meta.url).resolve('@grpc/reflection'));
    const { FileDescriptorProto } = requireForReflection('protobufjs/ext/descriptor') as Any;
    return FileDescriptorProto.decode(fileDescriptorResponse.fileDescriptorProto[0]).messageType;
  }

  private reflect(request: object): Promise<Any> {
    const stream = this.reflection.serverReflectionInfo!();
    return new Promise((resolve, reject) => {
      stream.on('error', reject);
      stream.on('data', (response: Any) => {
        resolve(response);
        stream.end();
      });
      stream.write(request);
    });
  }

  close(): void {
    this.reflection.close();
    this.client.close();
    this.health.close();
  }
}

function reflectionProto(): string {
  const main = createRequire(import.meta.url).resolve('@grpc/reflection');
  return join(dirname(main), '../proto/grpc/reflection/v1/reflection.proto');
}

function metadataOf(headers: Readonly<Record<string, string>>): Metadata {
  const metadata = new Metadata();
  for (const [name, value] of Object.entries(headers)) metadata.set(name, value);
  return metadata;
}
