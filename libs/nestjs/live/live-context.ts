import type { ClientContext, Clock, Failover } from '@atoll/client/internal';
import type { RegionFacts } from './region-facts.js';

/** The context that all requests of browsers to one process share. */
export interface LiveContext {
  readonly client: ClientContext;
  /** The name of the client's deployment, if the service has several. */
  readonly deployment?: string | undefined;
  readonly failover: Failover;
  readonly facts: RegionFacts;
  readonly clock: Clock;
  /** Logs an error that the browser does not get, and that a developer or operator has to correct. */
  readonly report: (error: unknown) => void;
}
