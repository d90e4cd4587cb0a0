import { createRequire } from 'node:module';
import type { MethodDefinition, PackageDefinition, ServiceDefinition } from '@grpc/proto-loader';
import { OperatingError } from '@atoll/core/errors.js';

/**
 * Limits the fields of requests, at all levels of nesting. An empty message takes two bytes of a request, but
 * a hundred in memory: a request of 9 MB would stop the process for seconds. Decoding ends at the limit.
 *
 * The deserializers of the result return an `OperatingError` with the code `too_large`, which the call guard
 * sends to the client.
 */
export function limitRequestFields(definition: PackageDefinition, fieldsMax: number): PackageDefinition {
  const limited = Object.entries(definition).map(([name, entry]) => {
    if ('format' in entry) return [name, entry] as const;
    const methods = Object.entries(entry as ServiceDefinition).map(([methodName, method]) => [
      methodName,
      limitMethod(method, fieldsMax),
    ]);
    return [name, Object.fromEntries(methods) as ServiceDefinition] as const;
  });
  return Object.fromEntries(limited);
}

function limitMethod(method: MethodDefinition<object, object>, fieldsMax: number): typeof method {
  const requestDeserialize = (bytes: Buffer): object => {
    try {
      // protobufjs reads from a reader as it does from bytes.
      return method.requestDeserialize(new LimitedReader(bytes, fieldsMax) as unknown as Buffer);
    } catch (error) {
      if (error instanceof OperatingError) return error;
      throw error;
    }
  };
  return { ...method, requestDeserialize };
}

/** The reader of protobufjs, as far as it is used here. */
type ReaderClass = new (bytes: Buffer) => { uint32(): number };

/** The instance of protobufjs that the loader uses. It accepts no reader of another instance. */
const { BufferReader } = createRequire(import.meta.resolve('@grpc/proto-loader'))('protobufjs') as {
  readonly BufferReader: ReaderClass;
};

/**
 * Each field has a tag, and most have a length or a small number. protobufjs reads all of these with
 * `uint32`.
 */
const readsPerField = 2;

/**
 * Counts what the decoder itself reads. A separate count of the bytes could be deceived: decoders accept
 * malformed messages, and each reads them in its own way.
 */
class LimitedReader extends BufferReader {
  private remainingReads: number;

  constructor(
    bytes: Buffer,
    private readonly fieldsMax: number,
  ) {
    super(bytes);
    this.remainingReads = readsPerField * fieldsMax;
  }

  override uint32(): number {
    if (this.remainingReads-- === 0)
      throw new OperatingError(
        'too_large',
        `A request must not have more than ${this.fieldsMax} fields, at all levels of nesting.`,
      );
    return super.uint32();
  }
}
