import { createHash } from 'node:crypto';
import type { IncomingMessage } from 'node:http';
import type { Json } from '@atoll/api/types.js';
import { digestOf, invalidRequest, parseJson } from '@atoll/client/internal';

/**
 * Takes the digest of a message now, before the application can change it. The result returns that digest, or
 * throws `invalid_request`. So a message that is not JSON fails only the writes.
 */
export function captureDigest(message: unknown): () => string {
  try {
    const digest = digestOfValue(message);
    return () => digest;
  } catch (error) {
    const detail = `the content of a request with an idempotency key must be JSON or bytes: ${(error as Error).message}`;
    return () => {
      throw invalidRequest(detail);
    };
  }
}

/** @throws TypeError for a cycle, a `bigint`, or a value whose JSON would leave out its data */
function digestOfValue(content: unknown): string {
  // `toJSON` of a buffer lists all its bytes before a replacer sees it. So its parent replaces it.
  const text = JSON.stringify([content], (_, value: unknown) => {
    if (typeof value !== 'object' || value === null) return value;
    if (
      value instanceof Blob ||
      Symbol.asyncIterator in value ||
      ('then' in value && typeof value.then === 'function')
    )
      throw new TypeError('it has a stream, a Blob or a promise');
    if (Symbol.iterator in value) {
      const isPlain = Array.isArray(value) && !value.some(isBinary);
      return isPlain ? value : Array.from(value as Iterable<unknown>, digestIfBinary);
    }
    if (!Object.values(value).some(isBinary)) return value;
    return Object.fromEntries(Object.entries(value).map(([name, item]) => [name, digestIfBinary(item)]));
  });
  return digestOf(parseJson(text) as Json);
}

function isBinary(value: unknown): value is ArrayBuffer | NodeJS.ArrayBufferView {
  return ArrayBuffer.isView(value) || value instanceof ArrayBuffer;
}

function digestIfBinary(value: unknown): unknown {
  if (!isBinary(value)) return value;
  const bytes = ArrayBuffer.isView(value) ? value : new Uint8Array(value);
  return { sha256: createHash('sha256').update(bytes).digest('base64url') };
}

/**
 * The body of an HTTP request with an idempotency key. A parsed body, such as JSON, counts by its value.
 * Uploaded files are not in that value, and may be on a disk or in another service. So an upload is hashed
 * while it arrives, with any parser.
 */
export class HttpBody {
  private ofValue: string | undefined;
  private readonly isMultipart: boolean;
  /** `undefined` if the application began to read before the request entered its scope. */
  private readonly hash: BodyHash | undefined;

  /** @param parsed returns `request.body` */
  constructor(
    private readonly stream: IncomingMessage,
    private readonly parsed: () => unknown,
  ) {
    const type = stream.headers['content-type'] ?? '';
    this.isMultipart = /^multipart\//i.test(type);
    if (stream.readableDidRead) return;
    const [, quoted, bare] = /;\s*boundary=(?:"([^"]+)"|([^;\s]+))/i.exec(type) ?? [];
    const boundary = this.isMultipart ? (quoted ?? bare) : undefined;
    this.hash = boundary === undefined ? hashToEnd(stream) : new MultipartHash(boundary);
    hashArrivals(stream, this.hash);
  }

  /** Takes the digest of a parsed body once, before guards and pipes can change it. */
  capture(): void {
    const body = this.parsed();
    if (this.ofValue !== undefined || this.isMultipart || body === undefined) return;
    // Some parsers set an empty object for a body that they skip.
    if (!this.stream.readableDidRead && Object.keys(body ?? {}).length === 0) return;
    try {
      this.ofValue = digestOfValue(body);
    } catch {
      // The hash covers a body that is not JSON.
    }
  }

  /** `undefined` if a part of the body is unknown. */
  digest(): string | undefined {
    if (this.ofValue !== undefined) return this.ofValue;
    if (this.isEmpty) return '';
    // A handler that takes one part from the stream may have reached its end, or not. That must not decide
    // whether it can write.
    if (this.isMultipart && this.parsed() === undefined) return undefined;
    // An interceptor can pass on an upload as a stream, as `FileStreamInterceptor` does. A small file has
    // already arrived then, and a large one has not. So a write before the end of the stream needs
    // `setBodyDigest` only for a large file, and a test with a small one does not show that.
    return this.hash?.digest();
  }

  private get isEmpty(): boolean {
    const { headers, httpVersionMajor, complete, readableDidRead, readableLength } = this.stream;
    if (headers['content-length'] !== undefined) return Number(headers['content-length']) === 0;
    if (complete && !readableDidRead && readableLength === 0) return true;
    // HTTP/2 can send a body without a length or an encoding.
    return !((httpVersionMajor > 1 ? 'content-type' : 'transfer-encoding') in headers);
  }
}

/**
 * Hashes the bytes when they enter the stream. A listener for `data` would start the stream before the
 * application reads it, and `pipe` passes chunks on without that event.
 */
function hashArrivals(stream: IncomingMessage, hash: BodyHash): void {
  const add = (chunk: Chunk, encoding?: BufferEncoding | null): void => {
    if (chunk) hash.update(typeof chunk === 'string' ? Buffer.from(chunk, encoding ?? 'utf8') : chunk);
  };
  // Node has no other way to look at the chunks that have arrived without reading them.
  const { readableBuffer } = stream as IncomingMessage & { readonly readableBuffer: readonly Chunk[] };
  for (const chunk of readableBuffer) add(chunk, stream.readableEncoding);
  const push = stream.push.bind(stream);
  stream.push = (chunk: Chunk, encoding) => {
    add(chunk, encoding);
    return push(chunk, encoding);
  };
}

type Chunk = Uint8Array | string | null;

interface BodyHash {
  update(chunk: Uint8Array): void;
  /** `undefined` until the whole body is hashed. */
  digest(): string | undefined;
}

function hashToEnd(stream: IncomingMessage): BodyHash {
  const hash = createHash('sha256');
  return {
    update: (chunk) => void hash.update(chunk),
    digest: () => (stream.readableEnded ? hash.copy().digest('base64url') : undefined),
  };
}

/**
 * Hashes a multipart body without its boundary, which a client chooses anew for each attempt. The body ends
 * with its last delimiter, because a parser need not wait for the end of the stream.
 */
export class MultipartHash implements BodyHash {
  private readonly delimiter: Buffer;
  private readonly parts = createHash('sha256');
  private part = createHash('sha256');
  /**
   * The last bytes, which can be the start of a delimiter. The first delimiter of a body has no line break
   * before it.
   */
  private pending = Buffer.from('\r\n');
  private position: 'in-part' | 'after-delimiter' | 'end' = 'in-part';

  constructor(boundary: string) {
    this.delimiter = Buffer.from(`\r\n--${boundary}`, 'latin1');
  }

  update(chunk: Uint8Array): void {
    if (this.position === 'end') return;
    const { delimiter } = this;
    let bytes = Buffer.concat([this.pending, chunk]);
    for (;;) {
      if (this.position === 'after-delimiter' && bytes.length >= 2)
        this.position = bytes.toString('latin1', 0, 2) === '--' ? 'end' : 'in-part';
      const partLength = this.position === 'in-part' ? bytes.indexOf(delimiter) : -1;
      if (partLength < 0) break;
      this.parts.update(this.part.update(bytes.subarray(0, partLength)).digest());
      this.part = createHash('sha256');
      this.position = 'after-delimiter';
      bytes = bytes.subarray(partLength + delimiter.length);
    }
    this.part.update(bytes.subarray(0, -delimiter.length));
    this.pending = bytes.subarray(-delimiter.length);
  }

  digest(): string | undefined {
    return this.position === 'end' ? this.parts.copy().digest('base64url') : undefined;
  }
}
