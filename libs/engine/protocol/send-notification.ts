import type { Peers } from '../ports/peers.js';
import type { Hashing } from '../ports/record-auth.js';
import { encodeNotification, notificationRows, type Notification } from './messages.js';

/** Sends a notification to other regions, through the buffer that its row names. It can be lost. */
export function sendNotification(
  { peers, hashing }: { readonly peers: Peers; readonly hashing: Hashing },
  regions: readonly string[],
  notification: Notification,
): void {
  const payload = encodeNotification(notification, hashing);
  for (const region of regions) peers.notify(region, payload, notificationRows[notification.kind].buffer);
}
