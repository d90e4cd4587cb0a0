export { connectAtoll, type AtollClient, type AtollOptions } from './connect-atoll.js';
export type { SessionOptions } from './session-context.js';
export type * from './session.js';
export type { Units } from './take-units.js';
export * from './errors.js';
export { guard, validated, type GuardedClient } from './guarded-client.js';
export { newMutationId, type RepeatableRequest } from './mutation-id.js';
export { withReservation } from './with-reservation.js';
export type { IncompleteWrite, Problem } from '@atoll/api/types.js';
