/** `@atoll/client/admin`: what operators do with regions, for scripts. */
export * from './operations.js';
export * from './health.js';
export { handOverAll } from './hand-over-all.js';
