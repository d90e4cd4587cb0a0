/** The part of `@atoll/client/admin` that needs no module of Node. The console uses it. */
export {
  bodyOf,
  type AcksOptions,
  type ApiCall,
  type CallOptions,
  type WriteOptions,
} from '../connection/api-call.js';
export { AtollError, NoResponse, RequestRejected } from '../base/errors.js';
export { newMutationId } from '../request/mutation-id.js';
export * from '../region/region-calls.js';
export * from './operations.js';
export * from './health.js';
export * from './diagnosis/diagnose.js';
export type { Effect } from './diagnosis/effects.js';
export type { FailedRegion, RegionReport, RunningRegion } from './diagnosis/region-reports.js';
export * from './unfinished-operations.js';
export { handOverAll } from './hand-over-all.js';
export * from './verify.js';
export * from '../features/restore/restore-side.js';
export { unchangedFieldsInBrowser } from '../features/restore/compared-fields.js';
