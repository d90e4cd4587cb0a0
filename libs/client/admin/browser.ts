/** The part of `@atoll/client/admin` that needs no module of Node. The console uses it. */
export { bodyOf, type AcksOptions, type ApiCall, type CallOptions, type WriteOptions } from '../api-call.js';
export { AtollError, NoResponse, RequestRejected } from '../errors.js';
export { newMutationId } from '../mutation-id.js';
export * from '../region-calls.js';
export * from './operations.js';
export * from './health.js';
export * from './diagnosis/diagnose.js';
export type { Effect } from './diagnosis/effects.js';
export type { FailedRegion, RegionReport, RunningRegion } from './diagnosis/region-reports.js';
export * from './unfinished-operations.js';
export { handOverAll } from './hand-over-all.js';
export * from './verify.js';
export * from '../restore/restore-side.js';
export { unchangedFieldsInBrowser } from '../restore/compared-fields.js';
