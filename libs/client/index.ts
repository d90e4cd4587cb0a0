export { connectAtoll, type AtollClient, type AtollOptions } from './face/connect-atoll.js';
export {
  type ClientErrorCode,
  type AtollErrorOptions,
  AtollError,
  RequestRejected,
  NoResponse,
  OutcomeUnknown,
  incompleteWrite,
  isBadGateway,
} from './base/errors.js';
export { newMutationId } from './request/mutation-id.js';
export { topicOf, type PublishedEvent } from './face/published-event.js';
export type { RetryableRequest } from './request/request-ids.js';
export { BatchFailed, type BatchOutcome } from './features/batch.js';
export { callHttp, type CallingSession, type HttpCallOptions } from './face/call-service.js';
export type { Written, WrittenValue } from './session/changes.js';
export type { Changed, EntityApi, Restored } from './face/entities.js';
export type { ListSnapshot, LiveList } from './features/query/followed-query.js';
export { serverTime } from './base/operations-of.js';
export type { QueryPage, ValueCount } from './features/query/queries.js';
export type { Total } from './features/query/totals.js';
export type {
  Conflict,
  ConflictPage,
  EntityPage,
  Found,
  HistoryEntry,
  HistoryPage,
  Read,
} from './session/reads.js';
export type { Selected, Selection } from './base/selection.js';
export type { CallHeaders, SessionOptions } from './session/session-context.js';
export { type BatchChange, type Session, type Transaction, type TransactionChange } from './face/session.js';
export type { Units } from './features/stock/take-units.js';
export type {
  AsJson,
  TransactionEntities,
  TransactionOptions,
} from './features/transactions/transaction-api.js';
export { ValueTaken, type UniqueApi, type UniqueOptions } from './face/unique-values.js';
export type { ReservationOutcome } from './features/stock/with-reservation.js';
export type { ConflictPlace, ConflictSide, IncompleteWrite, Problem } from '@atoll/api/types.js';
