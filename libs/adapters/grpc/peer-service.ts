import {
  Metadata,
  status,
  type sendUnaryData,
  type ServerDuplexStream,
  type ServerUnaryCall,
  type ServiceError,
  type UntypedServiceImplementation,
} from '@grpc/grpc-js';
import { OperatingError } from '@atoll/core/errors.js';
import type { PeerHandlers } from '@atoll/engine/ports/peer-handlers.js';
import { CommitUnknown, LogUnavailable } from '@atoll/engine/ports/event-log.js';
import { PeerUnavailable, type FetchedRange } from '@atoll/engine/ports/peers.js';
import { ownProtocol } from '@atoll/engine/ports/own-protocol.js';
import type { ProtocolRange } from '@atoll/engine/ports/peers.js';
import { errorCatalogue, grpcStatusNumbers } from '@atoll/api/error-catalogue.js';
import { asBuffer } from '../system/as-buffer.js';
import type { KeyFingerprints } from '../system/key-fingerprints.js';
import { describeTo } from './check-peer.js';
import { Outbox, payloadBytesMax, type WithPayload } from './outbox.js';
import type { CallKey } from './peer-authentication.js';
import {
  errorCodeKey,
  errorMacKey,
  forwardStreamAgeMillisMax,
  notSigned,
  pulseMillis,
  type Forwarded,
  type ForwardedResponse,
} from './peer-definition.js';
import { methodOf, type Method, type StreamMethod } from './peer-endpoint.js';
import { authenticatedCall, type PeerRulesOptions } from './peer-rules.js';

export interface PeerServiceOptions extends PeerRulesOptions {
  readonly handlers: PeerHandlers;
  /**
   * Returns the fingerprints of the current keys, which `checkPeer` of another region compares with its own.
   */
  readonly fingerprints?: () => readonly KeyFingerprints[];
  /** Returns the versions with which this process works now. Default: those of this build. */
  readonly protocol?: () => ProtocolRange;
  /** Called for each message with requests of another process of this region. */
  readonly onForwarded?: () => void;
  /** Called for an unexpected error of a handler, which is a bug. The call or the forwarded request fails. */
  readonly onFailed?: (call: string, error: unknown) => void;
}

/**
 * The implementation of `atoll.peer.v1.Peer`, for
 * `server.addService(peerServiceDefinition(), peerService(…))`. The server needs a call guard with
 * `peerRules`, which authenticates the callers.
 *
 * In apps/region, the gRPC server belongs to Nest. It passes the server to the option
 * `onLoadPackageDefinition`, where this service is added. So the streams have the backpressure of grpc-js,
 * and no Nest interceptor handles each heartbeat.
 */
export function peerService(options: PeerServiceOptions): UntypedServiceImplementation {
  const { handlers, protocol = () => ownProtocol } = options;
  const receiveNotifications = (caller: string) => (message: WithPayload) =>
    handlers.notify(caller, message.payload);
  return {
    getChallenge: (_call: ServerUnaryCall<Buffer, Buffer>, callback: sendUnaryData<Buffer>) =>
      callback(
        null,
        methodOf('GetChallenge').responseSerialize({
          challenge: options.calls.challenge(),
          protocolVersion: protocol().version,
          oldestProtocolVersion: protocol().oldest,
        }),
      ),
    describe: unary(options, 'Describe', async (_request, caller) =>
      describeTo(caller, options.fingerprints?.() ?? []),
    ),
    fetchEvents: unary(options, 'FetchEvents', async ({ isComparison, ...range }: FetchedRange, caller) => {
      if (!isValidRange(range))
        throw new OperatingError(
          'invalid_request',
          'a range needs an actor, `from` >= 1, `limit` >= 1 and `bytes_max` >= 1',
        );
      return handlers.fetch({ ...range, caller, ...(isComparison === true && { isComparison }) });
    }),
    request: unary(options, 'Request', async ({ payload }: WithPayload, caller) => ({
      payload: await handlers.request(caller, payload),
    })),
    forward: stream(options, 'Forward', (_caller, respond) => receiveForwarded(options, respond)),
    streamHeartbeats: stream(options, 'StreamHeartbeats', receiveNotifications),
    streamAcks: stream(options, 'StreamAcks', receiveNotifications),
    streamNotifications: stream(options, 'StreamNotifications', receiveNotifications),
  };
}

/** Verifies the request, and signs the response. */
function unary<Request, Response extends object>(
  { onFailed, onRejected }: PeerServiceOptions,
  method: Method,
  handle: (request: Request, caller: string) => Promise<Response>,
) {
  const { responseSerialize } = methodOf(method);
  return (call: ServerUnaryCall<Buffer, Buffer>, callback: sendUnaryData<Buffer>): void => {
    const { caller, key } = authenticatedCall(call.metadata);
    const request = readMessage<Request>(method, key.verify(0, call.request));
    if ('code' in request) {
      onRejected?.(`${call.getPath()} from ${caller}: ${request.details}`);
      return callback(request);
    }
    handle(request.message, caller).then(
      (response) => callback(null, key.sign('response', responseSerialize(response))),
      (error: unknown) => {
        if (!isOperating(error)) onFailed?.(`${call.getPath()} from ${caller}`, error);
        callback(statusOf(error, key));
      },
    );
  };
}

/** Writes a response to a stream. `onWritten` is not called after the stream has ended. */
type Respond = (response: object, onWritten: () => void) => void;

/**
 * Executes the items of one stream of another process concurrently. An item that fails does not affect the
 * others.
 */
function receiveForwarded({ handlers, onFailed, onForwarded }: PeerServiceOptions, respond: Respond) {
  const endMillis = performance.now() + forwardStreamAgeMillisMax;
  const outbox = new Outbox<ForwardedResponse>((responses, onWritten) => respond({ responses }, onWritten));
  const execute = async ({ id, payload }: Forwarded): Promise<void> => {
    try {
      const response = await handlers.forward(payload);
      if (response.byteLength > payloadBytesMax) throw new PeerUnavailable('the response is too large');
      if (id > 0) outbox.add({ id, payload: response });
    } catch (error) {
      if (!isOperating(error)) onFailed?.('a request of another process', error);
      const failure =
        error instanceof OperatingError
          ? { code: error.code, detail: error.message.slice(0, detailLengthMax) }
          : { code: '', detail: 'the handler failed' };
      if (id > 0) outbox.add({ id, payload: new Uint8Array(), failure });
    }
  };
  return ({ items }: { readonly items: readonly Forwarded[] }): void => {
    if (performance.now() > endMillis) throw new OperatingError('invalid_request', 'the stream is too old');
    if (items.some(({ id }) => id > 0)) onForwarded?.();
    for (const item of items) void execute(item);
  };
}

/** `Outbox` counts only payloads, so the rest of a response must be small. */
const detailLengthMax = 200;

/**
 * Handles a stream of messages. `open` returns their receiver. That throws an `OperatingError` for an invalid
 * message, which ends the stream with an error. So does any other error: a message of one region must not end
 * this process.
 */
function stream<Message>(
  { onFailed, onRejected }: PeerServiceOptions,
  method: StreamMethod,
  open: (caller: string, respond: Respond) => (message: Message) => void,
) {
  const { responseSerialize } = methodOf(method);
  return (call: ServerDuplexStream<Buffer, Buffer>): void => {
    const { caller, key, isValid } = authenticatedCall(call.metadata);
    const pulse = setInterval(() => call.writableLength === 0 && call.write(Buffer.alloc(0)), pulseMillis);
    let hasEnded = false;
    const end = (error: Partial<ServiceError> | null): void => {
      if (hasEnded) return;
      hasEnded = true;
      clearInterval(pulse);
      if (error === null) return void call.end();
      onRejected?.(`${call.getPath()} from ${caller}: ${error.details}`);
      // grpc-js sends an error of the stream as its status.
      call.emit('error', error);
    };
    // The caller has closed or lost the stream. It opens another stream later.
    for (const event of ['error', 'cancelled', 'end']) call.on(event, () => end(null));
    let responseIndex = 0;
    const receive = open(caller, (response, onWritten) => {
      if (!hasEnded)
        call.write(key.sign(`response ${responseIndex++}`, responseSerialize(response)), onWritten);
    });
    let index = 0;
    call.on('data', (signed: Buffer) => {
      if (hasEnded) return;
      // The end of `Forward` would fail the commands in progress. Its age has a limit instead. So after the
      // secret between the processes of a region is removed, a stream that was opened with it can stay open
      // for `forwardStreamAgeMillisMax` (20 minutes).
      if (method !== 'Forward' && !isValid())
        return end({ code: status.UNAUTHENTICATED, details: 'the key that opened the stream was removed' });
      const read = readMessage<Message>(method, key.verify(index++, signed));
      if ('code' in read) return end(read);
      try {
        receive(read.message);
      } catch (error) {
        if (error instanceof OperatingError) return end(invalidMessage(method, error.message));
        onFailed?.(`${call.getPath()} from ${caller}`, error);
        end({ code: status.INTERNAL, details: 'the handler failed' });
      }
    });
  };
}

/** @param bytes `undefined` if their MAC is wrong */
function readMessage<Message>(
  method: Method | StreamMethod,
  bytes: Uint8Array | undefined,
): { readonly message: Message } | (Partial<ServiceError> & { readonly code: status }) {
  if (bytes === undefined) return { code: status.PERMISSION_DENIED, details: notSigned };
  try {
    const message = methodOf(method).requestDeserialize(asBuffer(bytes)) as Message | OperatingError;
    // See `limitRequestFields`.
    return message instanceof OperatingError ? invalidMessage(method, message.message) : { message };
  } catch {
    return invalidMessage(method);
  }
}

function invalidMessage(
  method: string,
  reason = 'the message is invalid',
): Partial<ServiceError> & { readonly code: status } {
  return { code: status.INVALID_ARGUMENT, details: `${method}: ${reason}` };
}

/** Whether the error can occur in production. */
function isOperating(error: unknown): boolean {
  return [OperatingError, LogUnavailable, CommitUnknown, PeerUnavailable].some(
    (kind) => error instanceof kind,
  );
}

function statusOf(error: unknown, key: CallKey): Partial<ServiceError> {
  if (!(error instanceof OperatingError)) return { code: status.INTERNAL, details: 'the handler failed' };
  const metadata = new Metadata();
  metadata.set(errorCodeKey, error.code);
  metadata.set(errorMacKey, key.errorMac(error.code, error.message));
  return { code: grpcStatusNumbers[errorCatalogue[error.code].grpcStatus], details: error.message, metadata };
}

function isValidRange({ actor, from, limit, bytesMax }: FetchedRange): boolean {
  return actor !== '' && Number.isSafeInteger(from) && from >= 1 && limit >= 1 && bytesMax >= 1;
}
