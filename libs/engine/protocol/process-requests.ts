import { OperatingError } from '@atoll/core/errors.js';
import { PeerUnavailable, type LocalProcesses } from '../ports/peers.js';
import type { Hashing } from '../ports/record-auth.js';
import { decodeResponse, encodeLocalMessage, type LocalMessage, type Response } from './messages.js';

type OneWayMessage = Extract<LocalMessage, { readonly kind: 'notification' | 'ack' | 'moved' }>;

/** Sends requests to other processes of this region. */
export class ProcessRequests {
  constructor(
    private readonly parts: { readonly localProcesses: LocalProcesses; readonly hashing: Hashing },
  ) {}

  /**
   * Sends a message that has a response.
   *
   * @throws PeerUnavailable if the process does not respond
   * @throws OperatingError the error that the process responded with
   */
  async one(address: string, message: Exclude<LocalMessage, OneWayMessage>): Promise<Response> {
    return decodeResponse(await this.send(address, message), this.parts.hashing);
  }

  /** Sends a message without a response. It is dropped if the process does not take it. */
  notify(address: string, message: OneWayMessage): void {
    this.send(address, message).catch((error: unknown) => {
      if (!(error instanceof PeerUnavailable) && !(error instanceof OperatingError)) throw error;
    });
  }

  private send(address: string, message: LocalMessage): Promise<Uint8Array> {
    const { localProcesses, hashing } = this.parts;
    return localProcesses.forward(address, encodeLocalMessage(message, hashing));
  }
}
