import type { EntityTypes } from '@atoll/core/entity/entity-type.js';
import type { RegionIdentity } from '../ports/event-log.js';
import type { RegionPorts, RegionProcessConfig } from '../ports/region-ports.js';
import type { ProgressSignal } from './signal.js';

/** What all components of a region process share. Everything else that a component needs is a named argument of its own. */
export interface RegionContext
  extends RegionPorts, Omit<RegionProcessConfig, 'types' | 'closedRegions' | 'protocol'> {
  readonly identity: RegionIdentity;
  /** The regions whose events are stored: the configured ones, and those that were closed. */
  readonly origins: readonly string[];
  /** The types that clients can name. The map grows, see `KnownTypes`. */
  readonly userTypes: EntityTypes;
  /** The same types, and those of the service itself. */
  readonly types: EntityTypes;
  /** Notifies when this process has committed something, or has learned of progress elsewhere. */
  readonly progress: ProgressSignal;
}
