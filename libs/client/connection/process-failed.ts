import { NoResponse } from '../base/errors.js';

/** One process has not served the call. That says nothing about its region. */
export class ProcessFailed extends NoResponse {}

/** A connection that has worked before has failed. A NAT or a firewall may have dropped only that one. */
export class ConnectionFailed extends ProcessFailed {}
