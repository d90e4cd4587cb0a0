import type { Clock } from '@atoll/engine/ports/clock.js';

/** What happens to one message between two regions. */
export type Delivery =
  | { readonly kind: 'arrives'; readonly afterMillis: number }
  /** Dropped: the sender notices by its own timeout. */
  | { readonly kind: 'lost' }
  /** Dropped, and sent again after `afterMillis` while its request is open, as TCP does during a network partition. */
  | { readonly kind: 'retransmitted'; readonly afterMillis: number }
  /** Connection refused: the sender notices after `afterMillis`. */
  | { readonly kind: 'refused'; readonly afterMillis: number };

/**
 * The network between regions, and within one region if `from` equals `to`. `delivery` is called once per
 * message and direction, so a simulation can draw delays, losses and partitions from its seed here.
 */
export interface Links {
  /** @param bytes of the events in the message, for links with little bandwidth */
  delivery(from: string, to: string, bytes?: number): Delivery;
}

/** A request, or its response. */
export interface Message {
  readonly from: string;
  readonly to: string;
  readonly bytes?: number;
  /** False when the request has timed out. */
  readonly isOpen: () => boolean;
}

/** Sends a message. Unless it is lost, calls `send` with what becomes of it. */
export function transmit(
  { links, clock }: { readonly links: Links; readonly clock: Clock },
  message: Message,
  send: (delivery: Extract<Delivery, { readonly kind: 'arrives' | 'refused' }>) => void,
): void {
  const delivery = links.delivery(message.from, message.to, message.bytes);
  if (delivery.kind === 'lost') return;
  if (delivery.kind !== 'retransmitted') return send(delivery);
  clock.after(delivery.afterMillis, () => {
    if (message.isOpen()) transmit({ links, clock }, message, send);
  });
}

export function bytesOf(values: readonly Uint8Array[]): number {
  return values.reduce((sum, { byteLength }) => sum + byteLength, 0);
}
