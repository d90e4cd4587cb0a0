import { NoResponse } from '../errors.js';

/** A process that was called directly has not served the call. That says nothing about its region. */
export class ProcessFailed extends NoResponse {}
