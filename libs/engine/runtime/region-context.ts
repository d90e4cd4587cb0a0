import type { Catalog, CatalogWrite } from '@atoll/core/entity/catalog.js';
import type { EntityTypes } from '@atoll/core/entity/entity-type.js';
import type { RegionIdentity } from '../ports/event-log.js';
import type { RegionPorts, RegionProcessConfig } from '../ports/region-ports.js';
import type { JobFailures } from './job-failures.js';
import type { ProcessProtocol } from './process-protocol.js';
import type { ProgressSignal } from './signal.js';
import type { WaitingCalls } from '../overload/waiting-calls.js';

/** The catalog of the database, as far as this process has read it (PROTOCOL §12). */
export interface ProcessCatalog {
  readonly entries: Catalog;
  /**
   * Reads what other processes have added.
   *
   * @throws LogUnavailable
   */
  refresh(): Promise<void>;
  /** @throws LogUnavailable */
  addWritten(write: CatalogWrite): Promise<void>;
}

/**
 * The ports, settings and types that all components of a region process share. Everything else that a
 * component needs is a named argument of its own.
 */
export interface RegionContext
  extends RegionPorts, Omit<RegionProcessConfig, 'types' | 'closedRegions' | 'protocol'> {
  readonly identity: RegionIdentity;
  /** The regions whose events are stored: the configured ones, and those that were closed. */
  readonly origins: readonly string[];
  readonly protocol: ProcessProtocol;
  readonly catalog: ProcessCatalog;
  /**
   * The types that the release declares, and those that only the catalog has. The map grows with the catalog.
   */
  readonly userTypes: EntityTypes;
  /** The same types, and those of the service itself. */
  readonly types: EntityTypes;
  /** Notifies when this process has committed something, or has learned of progress elsewhere. */
  readonly progress: ProgressSignal;
  /** Receives the result of each attempt of a background job. */
  readonly jobFailures: JobFailures;
  /** Bounds the calls that wait for other regions. */
  readonly waitingCalls: WaitingCalls;
}
