import type { X509Certificate } from 'node:crypto';
import { constants, type ServerHttp2Stream } from 'node:http2';
import { TLSSocket } from 'node:tls';
import {
  ServerInterceptingCall,
  type Metadata,
  type ServerInterceptingCallInterface,
  type ServerInterceptor,
  type ServerListener,
} from '@grpc/grpc-js';
import { errorCatalogue, grpcStatusNumbers } from '@atoll/api/error-catalogue.js';
import { tooSlow, watchArrival } from '@atoll/api/watch-arrival.js';
import { OperatingError } from '@atoll/core/errors.js';
import { widenReceiveWindows } from './receive-windows.js';

/** A call whose headers have arrived, and nothing else. */
export interface CallHeaders {
  /** `/package.Service/Method` */
  readonly path: string;
  readonly metadata: Metadata;
  /** `address:port` of the client. */
  readonly peer: string;
  /** Identifies the connection. Many calls share it. */
  readonly connection: object;
  /** The certificate of the client, if a CA of this server signed it. */
  certificate(): X509Certificate | undefined;
}

/** Counts what a call holds in memory. */
export interface CallTicket {
  /**
   * More bytes of a message have arrived.
   *
   * @throws OperatingError, which ends the call
   */
  addBytes(bytes: number): void;
  /** A message is complete. */
  bodyReceived?(): void;
  /** The call has ended. Further calls do nothing. */
  end(): void;
}

export interface AcceptedCall {
  readonly ticket: CallTicket;
  /** The largest message that the call may send. */
  readonly messageBytesMax: number;
  /** True if the client may wait between two messages for as long as it likes. */
  readonly mayPause?: boolean;
  /** True if the method is public, so the call does not identify its caller. */
  readonly isAnonymous?: boolean;
}

/** Who may call a gRPC service, and how much a call may hold. */
export interface ServiceRules {
  /**
   * Decides on a call before any of its messages is read.
   *
   * @throws OperatingError, which ends the call
   */
  accept(headers: CallHeaders): AcceptedCall | Promise<AcceptedCall>;
  statusOf(error: OperatingError): Parameters<ServerInterceptingCallInterface['sendStatus']>[0];
}

/**
 * grpc-js has this property, but does not declare it. Only the first interceptor receives a call that has it.
 */
interface CallWithStream extends ServerInterceptingCallInterface {
  readonly stream: ServerHttp2Stream;
}

type Method = Parameters<ServerInterceptor>[0];

/**
 * Applies the rules of each service to its calls when their headers arrive. A rejected call costs a few
 * hundred bytes: none of its messages is read, and its stream is closed. Services without rules reject all
 * calls.
 *
 * @param rules by the full name of the service
 * @param onIdentified called for each accepted call with a token, with `address:port` of the client
 */
export function createCallGuard(
  rules: ReadonlyMap<string, ServiceRules>,
  onIdentified: (peer: string) => void = () => undefined,
): ServerInterceptor {
  return (method, call) => {
    const found = rules.get(method.path.slice(1, method.path.lastIndexOf('/'))) ?? noRules;
    const guarded = new GuardedCall(method, call as CallWithStream, { rules: found, onIdentified });
    const responder = { start: (next: (listener: ServerListener) => void) => next(guarded.listener) };
    const isConversation = method.requestStream && method.responseStream;
    return new (isConversation ? AlternatingCall : ServerInterceptingCall)(call, responder);
  };
}

const noRules: ServiceRules = {
  accept: ({ path }) => {
    throw new OperatingError('permission_denied', `No access rule exists for ${path}.`);
  },
  statusOf: plainStatus,
};

/** A status without the details that the client API adds. */
export function plainStatus({ code, message }: OperatingError): ReturnType<ServiceRules['statusOf']> {
  return { code: grpcStatusNumbers[errorCatalogue[code].grpcStatus], details: message };
}

class GuardedCall {
  readonly listener: ServerListener;
  private readonly messages = new MessagePrefixes();
  private ticket: CallTicket | undefined;
  private timer: NodeJS.Timeout | undefined;
  private receivedBytes = 0;
  private isHalfClosed = false;
  private isRejected = false;
  private hasEnded = false;

  constructor(
    private readonly method: Method,
    private readonly call: CallWithStream,
    private readonly options: {
      readonly rules: ServiceRules;
      readonly onIdentified: (peer: string) => void;
    },
  ) {
    this.listener = {
      onReceiveMetadata: (metadata, pass) => this.accept(metadata, () => pass(metadata)),
      onReceiveMessage: (message: unknown, pass) => {
        if (message instanceof OperatingError) return this.reject(message);
        this.ticket?.bodyReceived?.();
        pass(message);
      },
      onReceiveHalfClose: (pass) => {
        this.isHalfClosed = true;
        this.stopTimer();
        pass();
      },
      // grpc-js also calls this after it has sent a status.
      onCancel: () => {
        this.hasEnded = true;
        this.stopTimer();
        // Otherwise the stream stays open until the client ends it, and costs memory.
        if (!this.isHalfClosed) setImmediate(closeWhenSent, call.stream);
      },
    };
  }

  /** The stream is paused until `pass` is called. */
  private accept(metadata: Metadata, pass: () => void): void {
    const { path } = this.method;
    const { rules } = this.options;
    const { stream } = this.call;
    const peer = this.call.getPeer();
    const connection = stream.session ?? stream;
    let accepted: AcceptedCall | Promise<AcceptedCall>;
    try {
      accepted = rules.accept({
        path,
        metadata,
        peer,
        connection,
        certificate: () => verifiedCertificate(stream),
      });
    } catch (error) {
      return this.reject(error);
    }
    if (!(accepted instanceof Promise)) return this.start(accepted, peer, pass);
    accepted.then(
      (late) => (this.hasEnded ? late.ticket.end() : this.start(late, peer, pass)),
      (error: unknown) => this.reject(error),
    );
  }

  private start(accepted: AcceptedCall, peer: string, pass: () => void): void {
    const { stream } = this.call;
    if (accepted.isAnonymous !== true) {
      this.options.onIdentified(peer);
      if (stream.session) widenReceiveWindows(stream.session);
    }
    this.ticket = accepted.ticket;
    // Not earlier: a response that the client does not read holds memory until then.
    stream.once('close', () => accepted.ticket.end());
    // Before grpc-js collects the bytes of the message.
    stream.prependListener('data', (chunk: Uint8Array) => this.receive(chunk, accepted));
    if (accepted.mayPause !== true) this.startTimer();
    pass();
  }

  private receive(chunk: Uint8Array, { ticket, messageBytesMax, mayPause }: AcceptedCall): void {
    if (this.isRejected) return;
    try {
      this.receivedBytes += chunk.length;
      ticket.addBytes(chunk.length);
      const completed = this.messages.read(chunk, messageBytesMax);
      if (!this.method.requestStream) return; // one time limit for the whole request
      if (completed > 0) this.stopTimer();
      if (mayPause !== true || this.messages.isWithinMessage) this.startTimer();
    } catch (error) {
      this.reject(error);
    }
  }

  private reject(error: unknown): void {
    if (!(error instanceof OperatingError)) throw error;
    if (this.isRejected) return;
    this.isRejected = true;
    const { stream } = this.call;
    // The status follows the responses, and the client may read neither.
    if (stream.headersSent) setTimeout(() => stream.close(constants.NGHTTP2_CANCEL), unreadStatusMillisMax);
    this.call.sendStatus(this.options.rules.statusOf(error));
  }

  private startTimer(): void {
    this.timer ??= watchArrival(
      () => this.receivedBytes,
      () => this.reject(tooSlow()),
    );
  }

  private stopTimer(): void {
    clearTimeout(this.timer);
    this.timer = undefined;
  }
}

function verifiedCertificate({ session }: ServerHttp2Stream): X509Certificate | undefined {
  const socket = session?.socket;
  return socket instanceof TLSSocket && socket.authorized ? socket.getPeerX509Certificate() : undefined;
}

const unreadStatusMillisMax = 1_000;
const unsentRetryMillis = 100;

/**
 * Closes a stream after its status. nghttp2 drops headers that are still in its queue when their stream
 * closes.
 */
function closeWhenSent(stream: ServerHttp2Stream): void {
  if (stream.closed || stream.destroyed) return;
  const unsentFrames = stream.session?.state.outboundQueueSize ?? 0;
  if (unsentFrames > 0) setTimeout(closeWhenSent, unsentRetryMillis, stream);
  else stream.close();
}

const prefixBytes = 5;

/**
 * Follows the messages in the bytes of a call. Each begins with one byte that says whether it is compressed,
 * and its length as a 32-bit number.
 */
class MessagePrefixes {
  private readonly prefix = Buffer.alloc(prefixBytes);
  private prefixLength = 0;
  private remaining = 0;

  get isWithinMessage(): boolean {
    return this.remaining > 0 || this.prefixLength > 0;
  }

  /**
   * Returns the number of messages that end in the chunk.
   *
   * @throws OperatingError too_large, when a message announces more than `messageBytesMax`; invalid_request,
   *   when it is compressed
   */
  read(chunk: Uint8Array, messageBytesMax: number): number {
    let completed = 0;
    for (let at = 0; at < chunk.length;) {
      const step = Math.min(this.remaining || prefixBytes - this.prefixLength, chunk.length - at);
      if (this.remaining > 0) {
        this.remaining -= step;
      } else {
        this.prefix.set(chunk.subarray(at, at + step), this.prefixLength);
        this.prefixLength += step;
        if (this.prefixLength < prefixBytes) break;
        this.prefixLength = 0;
        this.remaining = this.checkPrefix(messageBytesMax);
      }
      at += step;
      if (this.remaining === 0) completed += 1;
    }
    return completed;
  }

  private checkPrefix(messageBytesMax: number): number {
    const bytes = this.prefix.readUInt32BE(1);
    if (bytes > messageBytesMax)
      throw new OperatingError('too_large', `A request must not exceed ${messageBytesMax} bytes.`);
    if (this.prefix[0] !== 0)
      throw new OperatingError(
        'invalid_request',
        'Compression is not supported: send the message uncompressed.',
      );
    return bytes;
  }
}

/**
 * Reads the next request of a bidirectional stream when the client has received the response to the one
 * before. Otherwise a client that sends requests and reads nothing fills the memory with responses.
 */
class AlternatingCall extends ServerInterceptingCall {
  private unsent = 0;
  private hasWaitingRead = false;

  override startRead(): void {
    if (this.unsent === 0) super.startRead();
    else this.hasWaitingRead = true;
  }

  override sendMessage(message: unknown, callback: () => void): void {
    this.unsent += 1;
    super.sendMessage(message, () => {
      this.unsent -= 1;
      callback();
      if (this.unsent > 0 || !this.hasWaitingRead) return;
      this.hasWaitingRead = false;
      super.startRead();
    });
  }
}
