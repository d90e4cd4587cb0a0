import type { Actor, Dot } from '@atoll/core/clocks/dot.js';
import { OperatingError } from '@atoll/core/errors.js';
import type { EntityRef, StoredEvent } from '@atoll/core/events/event.js';
import type { EntityRow } from './entity-row.js';

/** Why an entity is wrong in a region. docs/operating/runbooks/atoll-regions-differ.md explains each. */
export const causes = ['log', 'row', 'order', 'impure', 'result'] as const;
export type Cause = (typeof causes)[number];

export interface VerificationRequest {
  /** Absent: all types. */
  readonly type?: string | undefined;
  /** Only with `type`. Absent: all of its entities. */
  readonly id?: string | undefined;
  readonly isDeep: boolean;
  /** `next` of the step before. Absent: the first step. */
  readonly after?: string | undefined;
}

export interface Finding {
  readonly region: string;
  /** `undefined` for a missing event that no other region returns. */
  readonly entity: EntityRef | undefined;
  readonly cause: Cause;
  /** The missing or damaged event, as a formatted dot. */
  readonly event?: string;
}

/** A part of a verification. Any process of the region can take the next step. */
export interface VerificationStep {
  /** Entities that were compared. */
  readonly entities: number;
  /** An entity is named again in a region only with a further damaged event. */
  readonly findings: readonly Finding[];
  /** What was not compared, and why. With any of these, the verification is incomplete. */
  readonly skipped: readonly string[];
  /** `undefined` after the last step. */
  readonly next: string | undefined;
}

/** A verification ends after so many findings. */
export const findingsMax = 1_000;

/** Of the verifications of all types that this region has made. Times are milliseconds since 1970. */
export interface VerificationResults {
  readonly last?: {
    readonly endedMillis: number;
    readonly isDeep: boolean;
    readonly isComplete: boolean;
    readonly entities: number;
    readonly findings: number;
  };
  /** The end of the last complete one. */
  readonly completeMillis?: number;
  /** The findings that no complete verification has refuted. */
  readonly differences: Readonly<Record<Cause, number>>;
}

export interface RepairRequest {
  readonly entity: EntityRef | undefined;
  /** Formatted dots of events that a verification has named. */
  readonly events: readonly string[];
  /** The region that the operator trusts where no hash proves an event or a base snapshot. */
  readonly from: string | undefined;
  readonly dryRun: boolean;
}

export interface RepairResult {
  readonly state: 'sound' | 'repairable' | 'repaired' | 'rejected';
  /** Events that were restored, or would be. */
  readonly events: number;
  /** Only of `rejected`. */
  readonly reason: string | undefined;
}

/** For a read of the log that meets bytes which are no event. It must not stop the process, which has to repair them. */
export function damagedEvent(): OperatingError {
  return new OperatingError('internal', 'a stored event cannot be decoded; run atoll verify --deep');
}

/** A row of the log, which may be damaged. */
export interface EventRow {
  readonly dot: Dot;
  readonly entity: EntityRef;
  readonly bytes: Uint8Array;
  readonly hash: string;
}

export interface StreamRow extends EventRow {
  /** The column that the index of past conflicts uses. */
  readonly hasMet: boolean;
}

/** A page ends at `limit` rows, or with the row that reaches `bytesMax` together with those before it. */
export interface PageSize {
  readonly limit: number;
  readonly bytesMax: number;
}

export interface EntityReplacement {
  readonly entity: EntityRef;
  readonly shard: number;
  readonly fence: { readonly ownerEpoch: number; readonly batch: number };
  /** `undefined` deletes the row. */
  readonly row: Omit<EntityRow, 'entity' | 'shard'> | undefined;
  /** The base snapshot that must be stored now; `undefined` for none. */
  readonly baseSnapshotBefore: string | undefined;
  /** `undefined`: the base snapshot stays. */
  readonly baseSnapshot: { readonly state: string; readonly events: number } | undefined;
}

/** The part of `EventLog` that verification and repair need. Nothing is decoded. Methods throw `LogUnavailable`. */
export interface VerificationLog {
  /** The rows of a type in id order, from the id `from` on. An entity that has a base snapshot and no row has an empty state. */
  entityRows(type: string, from: string, size: PageSize): Promise<readonly EntityRow[]>;
  /** In the order of the entities. */
  hasRows(entities: readonly EntityRef[]): Promise<readonly boolean[]>;
  /** The next stored events of a stream, also after a gap. */
  eventRows(
    range: { readonly shard: number; readonly actor: Actor; readonly from: number } & PageSize,
  ): Promise<readonly StreamRow[]>;
  /** Stores an event below the cursor of its stream, in place of a damaged or missing one. */
  restoreEvent(stored: StoredEvent): Promise<void>;
  /**
   * Replaces the row of an entity with its entries in indexes, and deletes its checkpoint. No batch of the shard may be in progress.
   *
   * @returns false if the fence or the base snapshot differs. Nothing is written then
   */
  replaceEntity(replacement: EntityReplacement): Promise<boolean>;
  verificationRecord(name: 'results' | 'background'): Promise<string | undefined>;
  /** @returns false if the record is not `before`. It stays then */
  replaceVerificationRecord(
    name: 'results' | 'background',
    before: string | undefined,
    text: string,
  ): Promise<boolean>;
}
