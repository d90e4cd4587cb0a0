import type { Fields, ObjectOf } from '@atoll/core/encoding/codec.js';
import type { Failover, NotificationBuffer } from '../ports/peers.js';

/* The columns of the table in `messages.ts`. `PeerAccess` enforces them before a handler sees a message. */

export interface SenderRules<Message = object> {
  /**
   * The regions that may send the message. The transport has already authenticated the sender.
   *
   * - `peers`: the regions in `ATOLL_PEERS`.
   * - `any-region`: also a region that only has a key in the settings. The response must reveal nothing of
   *   entities.
   * - `own-region`: only processes of the receiving region, usually for an operator.
   */
  readonly senders: 'peers' | 'any-region' | 'own-region';
  /**
   * Returns the regions and actors that the message presents as its sender. Each must belong to the real
   * sender.
   */
  claims?(message: Message): readonly (string | undefined)[];
  /** The message is read even if its sender has an incompatible protocol version. */
  readonly allowsAnyVersion?: true;
}

export interface RequestRules<Message = object> extends SenderRules<Message> {
  /**
   * An error is normally the response of the whole region. With `failover` it is the failure of one process,
   * and another process may still succeed. If none does, the sender gets `PeerUnavailable`.
   */
  readonly failover?: Failover;
  /** The request copies the database, so it is audited. */
  readonly copiesDatabase?: true;
}

export interface NotificationRules<Message = object> extends SenderRules<Message> {
  readonly buffer: NotificationBuffer;
}

/** Declares a request. `response` has the fields of the response, under its kind. */
export function request<F extends Fields, Response extends Readonly<Record<string, Fields>>>(
  row: { readonly fields: F; readonly response: Response } & RequestRules<NoInfer<ObjectOf<F>>>,
): { readonly fields: F; readonly response: Response } & RequestRules {
  return row;
}

/** Declares a message without a response. */
export function notification<F extends Fields>(
  row: { readonly fields: F } & NotificationRules<NoInfer<ObjectOf<F>>>,
): { readonly fields: F } & NotificationRules {
  return row;
}
