import {
  connectivityState,
  makeClientConstructor,
  Metadata,
  status,
  type CallOptions,
  type Client,
  type ClientDuplexStream,
  type ServiceError,
  type StatusObject,
} from '@grpc/grpc-js';
import { PeerUnavailable, type ProtocolRange } from '@atoll/engine/ports/peers.js';
import { asBuffer } from '../system/as-buffer.js';
import { withTimeout } from '../system/with-timeout.js';
import { signCall, type CallKey, type CallSecrets } from './peer-authentication.js';
import {
  errorCodeKey,
  errorMacKey,
  fetchChannelOptions,
  noCertificate,
  peerChannelOptions,
  peerMethods,
  peerServiceDefinition,
  pulseSilenceMillisMax,
  processChannelOptions,
  rejectedMillisFirst,
  rejectedMillisMax,
  sameBytes,
} from './peer-definition.js';
import { channelSecurityOf, type TlsCertificates } from './tls-certificates.js';

export interface EndpointOptions {
  /** `host:port` */
  readonly address: string;
  /**
   * The region that calls, and the region that is called. They are the same for a process of the same region.
   */
  readonly caller: string;
  readonly callee: string;
  readonly secrets: () => CallSecrets;
  /** Without certificates, connections do not use TLS. */
  readonly certificates?: TlsCertificates | undefined;
  readonly use: EndpointUse;
  /**
   * Gives the first connection the full time for its handshake, for a caller that makes no further attempt.
   * Default: true only for the use `process`, where no load balancer can pass another connection to another
   * process.
   */
  readonly isPatient?: boolean;
}

/**
 * The purpose of an endpoint: calls to a process of the same region, calls to another region, or only
 * fetching events from another region. Each use has its own connection, because their traffic differs.
 */
export type EndpointUse = 'process' | 'peer' | 'fetch';

const channelOptions = {
  process: processChannelOptions,
  peer: peerChannelOptions,
  fetch: fetchChannelOptions,
};

export type Method = 'Describe' | 'FetchEvents' | 'Request';
export type StreamMethod = 'StreamHeartbeats' | 'StreamAcks' | 'StreamNotifications' | 'Forward';

export interface StreamListener<Response> {
  /** Called for each verified response. A pulse is an empty one. */
  readonly onResponse?: (response: Response) => void;
  /** Called once, whatever the reason for the end. */
  readonly onEnd: (cause: unknown) => void;
}

interface ChallengeResponse {
  readonly challenge: string;
  readonly protocolVersion: number;
  readonly oldestProtocolVersion: number;
}

/** The sending end of a stream. */
export interface MessageWriter {
  /** `onWritten` is called when the message has left the buffers of this process. */
  write(message: object, onWritten: () => void): void;
  cancel(): void;
}

/**
 * A gRPC client for one address: a process, or a load balancer before several. It connects with the first
 * call and reconnects by itself. It signs requests and verifies responses, so it neither reveals a secret to
 * a wrong server nor believes one.
 */
export class PeerEndpoint {
  readonly address: string;
  /** The protocol versions that the address stated with its last challenge. They are not authenticated. */
  statedProtocol: ProtocolRange | undefined;
  private readonly options: EndpointOptions;
  private client: Client;
  /** A further attempt to connect, while `client` has no connection. It has no calls. */
  private spare: Client | undefined;
  /**
   * Started by a call that finds no connection. A spare client is opened if there is none at the end of this
   * time.
   */
  private handshakeTimer: NodeJS.Timeout | undefined;
  /** Spare clients since the last connection. */
  private spareCount = 0;
  /** From this time on, a call replaces `client`. Absent while its certificate is not rejected. */
  private replaceAtMillis: number | undefined;
  /** Clients that were replaced for that reason since the last accepted call. */
  private rejectedCount = 0;
  /** Calls share one request for it. */
  private challenge: Promise<string> | undefined;
  private isClosed = false;

  constructor(options: EndpointOptions) {
    this.address = options.address;
    this.options = options;
    this.client = createClient(options);
  }

  /**
   * @throws ServiceError of grpc-js, at the latest after `millisMax`; Error if the response is not from the
   *   region
   */
  async call<Response>(method: Method, request: object, millisMax: number): Promise<Response> {
    const { path, requestSerialize, responseDeserialize } = methodOf(method);
    const deadline = Date.now() + millisMax;
    return responseDeserialize(await this.callSigned(path, requestSerialize(request), deadline)) as Response;
  }

  openStream<Response>(method: StreamMethod, listener: StreamListener<Response>): MessageWriter {
    const { requestSerialize } = methodOf(method);
    const opening = this.openSigned(method, listener);
    opening.catch(listener.onEnd);
    let index = 0;
    return {
      write(message, onWritten) {
        const bytes = requestSerialize(message);
        opening.then(
          ({ stream, key }) => stream.write(key.sign(index++, bytes), onWritten),
          () => undefined,
        );
      },
      cancel() {
        opening.then(
          ({ stream }) => stream.cancel(),
          () => undefined,
        );
      },
    };
  }

  close(): void {
    this.isClosed = true;
    this.stopSpares();
    this.client.close();
  }

  /** @param mayRetry whether the challenge may have expired */
  private async callSigned(
    path: string,
    message: Uint8Array,
    deadline: number,
    mayRetry = this.challenge !== undefined,
  ): Promise<Buffer> {
    const challenge = this.currentChallenge();
    const { key, metadata } = await this.sign(path, challenge, deadline);
    try {
      const signed = await this.unary(path, key.sign(0, message), metadata, { deadline });
      const response = key.verify('response', signed);
      if (response === undefined) throw new Error(`the response is not from region ${this.options.callee}`);
      this.noteAccepted();
      return asBuffer(response);
    } catch (error) {
      if (!isServiceError(error)) throw error;
      if (error.code === status.UNAUTHENTICATED) {
        this.forget(challenge);
        if (mayRetry) return this.callSigned(path, message, deadline, false);
      }
      throw withVerifiedCode(error, key);
    }
  }

  private async openSigned<Response>(
    method: StreamMethod,
    { onResponse, onEnd }: StreamListener<Response>,
  ): Promise<{ readonly stream: ClientDuplexStream<Buffer, Buffer>; readonly key: CallKey }> {
    const { path, responseDeserialize } = methodOf(method);
    const challenge = this.currentChallenge();
    const { key, metadata } = await this.sign(path, challenge, Date.now() + challengeMillisMax);
    const client = this.clientForCall();
    const stream = client.makeBidiStreamRequest<Buffer, Buffer>(path, sameBytes, sameBytes, metadata);
    let cause: string | undefined;
    const cancel = (reason: string): void => {
      cause ??= reason;
      stream.cancel();
    };
    // A load balancer answers the pings of the connection itself, also if the process behind it hangs.
    const silence = setTimeout(
      cancel,
      pulseSilenceMillisMax,
      'the process sends no keepalive messages',
    ).unref();
    let index = 0;
    stream.on('data', (signed: Buffer) => {
      if (cause !== undefined) return;
      silence.refresh();
      this.noteAccepted();
      if (!onResponse) return;
      const bytes = signed.length === 0 ? signed : key.verify(`response ${index++}`, signed);
      if (bytes === undefined) cancel(`the response is not from region ${this.options.callee}`);
      else onResponse(responseDeserialize(asBuffer(bytes)) as Response);
    });
    stream.on('error', () => undefined);
    stream.once('status', (ended: StatusObject) => {
      clearTimeout(silence);
      this.noteFailure(client, ended);
      if (ended.code === status.UNAUTHENTICATED) this.forget(challenge);
      onEnd(cause ?? ended);
    });
    return { stream, key };
  }

  private async sign(
    path: string,
    requested: Promise<string>,
    deadline: number,
  ): Promise<{ readonly key: CallKey; readonly metadata: Metadata }> {
    const { caller, callee } = this.options;
    const challenge = await withTimeout(deadline - Date.now(), 'GetChallenge', requested);
    const secrets = this.secrets();
    if (secrets.length === 0) throw new Error(`there is no secret for calls to region ${callee}`);
    const metadata = new Metadata();
    const key = signCall(secrets, { caller, callee, path, challenge }, metadata);
    return { key, metadata };
  }

  private secrets(): readonly Uint8Array[] {
    const { callee, secrets, use } = this.options;
    const { processes, regions } = secrets();
    return use === 'process' ? processes : (regions.get(callee) ?? []);
  }

  private clientForCall(): Client {
    if (!this.isClosed && performance.now() >= (this.replaceAtMillis ?? Infinity)) {
      this.stopSpares();
      this.client.close(); // its calls in progress continue
      this.client = createClient(this.options);
      this.replaceAtMillis = undefined;
      this.rejectedCount += 1;
    }
    this.limitHandshake();
    return this.client;
  }

  /**
   * A server completes the handshake with any certificate, because clients need none, and then rejects each
   * call of that connection. So a repaired certificate or CA takes effect only with a new connection. The
   * repair can be on either side, which leaves only trying again.
   */
  private noteFailure(client: Client, { code, details }: StatusObject): void {
    if (client !== this.client || code !== status.PERMISSION_DENIED || !details.startsWith(noCertificate))
      return;
    const pauseMillis = Math.min(rejectedMillisFirst * 2 ** this.rejectedCount, rejectedMillisMax);
    this.replaceAtMillis ??= performance.now() + pauseMillis;
  }

  private noteAccepted(): void {
    this.replaceAtMillis = undefined;
    this.rejectedCount = 0;
  }

  /**
   * grpc-js waits for a handshake without a limit, and sends no pings before it. A load balancer may have
   * passed the connection to a process that has just exited, and the next connection reaches another process.
   * But the link may also be slow. So the first handshake continues beside the next one, and the limit
   * doubles.
   */
  private limitHandshake(): void {
    if (this.connectivity() === connectivityState.READY) return this.stopSpares();
    const { use, isPatient = use === 'process' } = this.options;
    const firstMillis = isPatient ? handshakeMillisMax : firstHandshakeMillisMax;
    this.handshakeTimer ??= setTimeout(
      () => this.openSpare(),
      Math.min(firstMillis * 2 ** this.spareCount, handshakeMillisMax),
    ).unref();
  }

  private openSpare(): void {
    const state = this.connectivity();
    if (state !== connectivityState.CONNECTING && state !== connectivityState.TRANSIENT_FAILURE)
      return this.stopSpares();
    this.handshakeTimer = undefined;
    this.spareCount += 1;
    this.spare?.close();
    this.spare = createClient(this.options);
    this.watchSpare(this.spare);
    this.limitHandshake();
  }

  /**
   * The spare takes over if its handshake ends first. That includes a refusal, with which calls fail at once.
   */
  private watchSpare(spare: Client): void {
    const channel = spare.getChannel();
    const state = channel.getConnectivityState(false);
    if (spare !== this.spare) return;
    if (state === connectivityState.IDLE || state === connectivityState.CONNECTING) {
      // Not inside the callback of the channel, because the next step may close it.
      channel.watchConnectivityState(state, Infinity, () => process.nextTick(() => this.watchSpare(spare)));
      channel.getConnectivityState(true);
    } else if (this.connectivity() === connectivityState.READY) this.stopSpares();
    else {
      this.client.close();
      this.client = spare;
      this.spare = undefined;
    }
  }

  private stopSpares(): void {
    clearTimeout(this.handshakeTimer);
    this.handshakeTimer = undefined;
    this.spareCount = 0;
    this.spare?.close();
    this.spare = undefined;
  }

  private connectivity(): connectivityState {
    return this.client.getChannel().getConnectivityState(false);
  }

  private currentChallenge(): Promise<string> {
    if (this.challenge !== undefined) return this.challenge;
    const requested = this.requestChallenge();
    requested.catch(() => this.forget(requested));
    this.challenge = requested;
    return requested;
  }

  /** Does nothing if a concurrent call has requested another challenge since. */
  private forget(challenge: Promise<string>): void {
    if (this.challenge === challenge) this.challenge = undefined;
  }

  private async requestChallenge(): Promise<string> {
    const { path, requestSerialize, responseDeserialize } = methodOf('GetChallenge');
    const deadline = Date.now() + challengeMillisMax;
    const response = await this.unary(path, requestSerialize({}), new Metadata(), { deadline });
    const stated = responseDeserialize(response) as ChallengeResponse;
    this.statedProtocol = { version: stated.protocolVersion, oldest: stated.oldestProtocolVersion };
    return stated.challenge;
  }

  private unary(path: string, message: Buffer, metadata: Metadata, options: CallOptions): Promise<Buffer> {
    const client = this.clientForCall();
    return new Promise((resolve, reject) => {
      client.makeUnaryRequest<Buffer, Buffer>(
        path,
        sameBytes,
        sameBytes,
        message,
        metadata,
        options,
        (error: ServiceError | null, response) => {
          if (!error) return resolve(response as Buffer);
          this.noteFailure(client, error);
          // The call has waited for the connection of a stuck client, so it was not sent.
          if (client !== this.client && error.details === notStarted)
            resolve(this.unary(path, message, metadata, options));
          else reject(error);
        },
      );
    });
  }
}

/** Includes the time to connect. */
const challengeMillisMax = 5000;
/** This time is enough for TCP, TLS and HTTP/2 on the slowest link whose pings are answered in time. */
const handshakeMillisMax = 8000;
/**
 * The first handshake gets time for a round trip of 250 ms, but less than a consensus request and an election
 * timeout.
 */
const firstHandshakeMillisMax = 1000;
/** Details of the status that grpc-js gives to the waiting calls of a closed client. */
const notStarted = 'Channel closed before call started';

function createClient({ address, certificates, callee, use }: EndpointOptions): Client {
  const PeerClient = makeClientConstructor(peerServiceDefinition(), 'Peer');
  const security = channelSecurityOf(certificates, callee);
  return new PeerClient(address, security.credentials, { ...channelOptions[use], ...security.options });
}

/** @param cause an error or status of grpc-js, or any other reason */
export function unavailable(target: string, cause: unknown): PeerUnavailable {
  const { code, details } = cause as StatusObject;
  const reason = code === undefined ? String(cause) : `${status[code]} ${details}`;
  return new PeerUnavailable(`${target}: ${reason}`, { cause });
}

export function methodOf(method: Method | StreamMethod | 'GetChallenge') {
  const definition = peerMethods()[method];
  if (definition === undefined) throw new Error(`peer.proto has no method ${method}`);
  return definition;
}

function isServiceError(error: unknown): error is ServiceError {
  return error instanceof Error && 'code' in error && 'metadata' in error;
}

/** Removes the code of an `OperatingError` that the called region did not sign. */
function withVerifiedCode(error: ServiceError, key: CallKey): ServiceError {
  const [code] = error.metadata.get(errorCodeKey);
  const [mac] = error.metadata.get(errorMacKey);
  if (code !== undefined && mac !== key.errorMac(String(code), error.details))
    error.metadata.remove(errorCodeKey);
  return error;
}
