/** `@atoll/schema/internal`: what a region needs to load a declaration. It can change in any release. */
export { checkCustomPolicies, isAtoll } from './define-atoll.js';
