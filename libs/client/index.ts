export { connectAtoll, type AtollClient, type AtollOptions } from './connect-atoll.js';
export {
  type ClientErrorCode,
  type AtollErrorOptions,
  AtollError,
  RequestRejected,
  NoResponse,
  OutcomeUnknown,
  incompleteWrite,
  isBadGateway,
} from './errors.js';
export { newMutationId } from './mutation-id.js';
export { topicOf, type PublishedEvent } from './published-event.js';
export type { RetryableRequest } from './request-ids.js';
export { BatchFailed, type BatchOutcome } from './session/batch.js';
export { callHttp, type CallingSession, type HttpCallOptions } from './session/call-service.js';
export type { Written, WrittenValue } from './session/changes.js';
export type { Changed, EntityApi, Restored } from './session/entities.js';
export type { ListSnapshot, LiveList } from './session/query/followed-query.js';
export { serverTime } from './session/operations-of.js';
export type { QueryPage, ValueCount } from './session/query/queries.js';
export type {
  Conflict,
  ConflictPage,
  EntityPage,
  Found,
  HistoryEntry,
  HistoryPage,
  Read,
} from './session/reads.js';
export type { Selected, Selection } from './session/selection.js';
export type { CallHeaders, SessionOptions } from './session/session-context.js';
export {
  type BatchChange,
  type Session,
  type Transaction,
  type TransactionChange,
} from './session/session.js';
export type { Units } from './session/stock/take-units.js';
export type {
  AsJson,
  TransactionEntities,
  TransactionOptions,
} from './session/transactions/transaction-api.js';
export { ValueTaken, type UniqueApi, type UniqueOptions } from './session/unique-values.js';
export type { ReservationOutcome } from './session/stock/with-reservation.js';
export type { ConflictPlace, ConflictSide, IncompleteWrite, Problem } from '@atoll/api/types.js';
