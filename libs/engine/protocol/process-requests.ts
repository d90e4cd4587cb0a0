import type { LocalProcesses } from '../ports/peers.js';
import type { Hashing } from '../ports/record-auth.js';
import { decodeResponse, encodeLocalMessage, type LocalMessage, type Response } from './messages.js';

type OneWayMessage = Extract<LocalMessage, { readonly kind: 'notification' | 'moved' }>;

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
  async send(address: string, message: Exclude<LocalMessage, OneWayMessage>): Promise<Response> {
    const { localProcesses, hashing } = this.parts;
    return decodeResponse(
      await localProcesses.forward(address, encodeLocalMessage(message, hashing)),
      hashing,
    );
  }

  /** Sends a message without a response. It is dropped if a process does not take it. */
  notify(addresses: Iterable<string>, message: OneWayMessage): void {
    const { localProcesses, hashing } = this.parts;
    let payload: Uint8Array | undefined;
    for (const address of addresses) {
      payload ??= encodeLocalMessage(message, hashing);
      localProcesses.relay(address, payload);
    }
  }
}
