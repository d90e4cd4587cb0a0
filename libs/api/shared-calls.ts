/** The facts about shared requests that both sides need. Clients load this file, so it does not use zod. */

/** By the kind of a shared request: the routes that its calls can have, with their operations. */
export const sharedRoutes = {
  read: { 'GET /v1/entities/:type/:id': 'GetEntity' },
  write: { 'POST /v1/entities/:type/:id/changes': 'ChangeEntity', 'POST /v1/transactions': 'Transact' },
} as const;

export type CallKind = keyof typeof sharedRoutes;

/** The media type of the response: one line of JSON per call. */
export const linesMediaType = 'application/x-ndjson';

/** The response header with the time that a request has waited in the queue of the process. */
export const queuedHeader = 'atoll-queued-ms';
