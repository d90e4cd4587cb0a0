import { OperatingError, type ErrorCode } from '@atoll/core/errors.js';
import { PeerUnavailable } from '@atoll/engine/ports/peers.js';
import { errorCatalogue } from '@atoll/api/error-catalogue.js';
import { Outbox, payloadBytesMax } from './outbox.js';
import { forwardStreamUseMillis, type Forwarded, type ForwardedResponse } from './peer-definition.js';
import { unavailable, type MessageWriter, type PeerEndpoint } from './peer-endpoint.js';

/*
 *   open ──────────── after ten minutes ───────────► draining
 *     │                                                 │
 *     │ the stream breaks, or no pulse arrives          │ the same, or the last response
 *     ▼                                                 │
 *   ended ◄─────────────────────────────────────────────┘
 */
type State = { readonly kind: 'open' | 'draining' } | { readonly kind: 'ended'; readonly cause: unknown };

export interface ProcessStreamOptions {
  /** Used only by this stream, which closes it. */
  readonly endpoint: PeerEndpoint;
  /** A request without a response fails after this time, or up to one pulse later. */
  readonly responseMillisMax: number;
  /** Further requests need another stream. */
  readonly onRetired: () => void;
}

interface WaitingRequest {
  readonly sentAtMillis: number;
  readonly resolve: (payload: Uint8Array) => void;
  readonly reject: (error: Error) => void;
}

/** Requests without a response. More than the commands that a process may have in progress (INV-15). */
export const waitingRequestsMax = 25_000;
/** Requests are rejected while so much is unsent: four batches of the largest size. */
export const unsentBytesMax = 32 * 1024 * 1024;
/** Further room for relays, so that requests cannot displace them. Beyond it they are dropped. */
const relayBytesMax = 4 * 1024 * 1024;
/** Minimum time between two attempts to connect. Until then, requests fail at once. */
const reopenMillis = 100;

/**
 * Everything that this process sends to another process of its region, over one stream with a connection of
 * its own (ADR 0001). A message has many requests, and responses arrive in any order.
 */
export class ProcessStream {
  private readonly options: ProcessStreamOptions;
  private readonly stream: MessageWriter;
  private readonly outbox: Outbox<Forwarded>;
  /** The requests without a response, by id and the oldest first. */
  private readonly waiting = new Map<number, WaitingRequest>();
  private readonly openedAtMillis = performance.now();
  private readonly retirement = setTimeout(() => this.drain(), forwardStreamUseMillis).unref();
  private state: State = { kind: 'open' };
  private lastId = 0;

  constructor(options: ProcessStreamOptions) {
    this.options = options;
    this.stream = options.endpoint.openStream<{ readonly responses: readonly ForwardedResponse[] }>(
      'Forward',
      { onResponse: ({ responses }) => this.receive(responses), onEnd: (cause) => this.end(cause) },
    );
    this.outbox = new Outbox((items, onWritten) => {
      if (this.state.kind !== 'ended') this.stream.write({ items }, onWritten);
    });
  }

  /** @see LocalProcesses.forward */
  request(payload: Uint8Array): Promise<Uint8Array> {
    return new Promise((resolve, reject) => {
      const { address } = this.options.endpoint;
      if (this.state.kind === 'ended') throw unavailable(address, this.state.cause);
      if (payload.byteLength > payloadBytesMax)
        throw new OperatingError(
          'too_large',
          `A forwarded request must not exceed ${payloadBytesMax} bytes.`,
        );
      if (this.waiting.size >= waitingRequestsMax || this.outbox.bytes >= unsentBytesMax)
        throw new OperatingError(
          'overloaded',
          'Too many requests are waiting for the process that owns the shard.',
        );
      this.lastId += 1;
      this.waiting.set(this.lastId, { sentAtMillis: performance.now(), resolve, reject });
      this.outbox.add({ id: this.lastId, payload });
    });
  }

  /** Sends an item without a response, ahead of unsent requests. */
  relay(payload: Uint8Array): void {
    const fits = payload.byteLength <= payloadBytesMax;
    if (this.state.kind !== 'ended' && fits && this.outbox.bytes < unsentBytesMax + relayBytesMax)
      this.outbox.add({ id: 0, payload }, true);
  }

  /** Requests without a response fail. Their outcome is unknown. */
  end(cause: unknown): void {
    const { endpoint, onRetired } = this.options;
    const { kind } = this.state;
    if (kind === 'ended') return;
    this.state = { kind: 'ended', cause };
    clearTimeout(this.retirement);
    this.stream.cancel();
    endpoint.close();
    const pauseMillis = this.openedAtMillis + reopenMillis - performance.now();
    if (kind === 'open' && pauseMillis > 0) setTimeout(onRetired, pauseMillis).unref();
    else if (kind === 'open') onRetired();
    const error = unavailable(endpoint.address, cause);
    for (const { reject } of this.waiting.values()) reject(error);
    this.waiting.clear();
  }

  private drain(): void {
    this.state = { kind: 'draining' };
    this.options.onRetired();
  }

  /** Settles answered and expired requests. It also runs for each pulse, so requests need no timers. */
  private receive(responses: readonly ForwardedResponse[]): void {
    const { endpoint, responseMillisMax } = this.options;
    for (const { id, payload, failure } of responses) {
      const request = this.waiting.get(id);
      this.waiting.delete(id);
      if (!failure) request?.resolve(new Uint8Array(payload.buffer, payload.byteOffset, payload.byteLength));
      else if (Object.hasOwn(errorCatalogue, failure.code))
        request?.reject(new OperatingError(failure.code as ErrorCode, failure.detail));
      else request?.reject(new PeerUnavailable(`${endpoint.address}: ${failure.detail}`));
    }
    const expiredMillis = performance.now() - responseMillisMax;
    for (const [id, { sentAtMillis, reject }] of this.waiting) {
      if (sentAtMillis > expiredMillis) break;
      this.waiting.delete(id);
      reject(new PeerUnavailable(`${endpoint.address}: no response in time`));
    }
    if (this.state.kind === 'draining' && this.waiting.size === 0) this.end('the stream was replaced');
  }
}
