import type { EntityRef } from '@atoll/core/events/event.js';

/**
 * A verification compares the entities of all regions. These are the reasons why an entity can be wrong in
 * one:
 *
 * - `log`: an event is missing or altered.
 * - `row`: the stored entity is not the result of its events.
 * - `order`: the result depends on the order in which concurrent events are applied. For example, the removal
 *   of a counter carries the total of the increments that it had seen. If that total is wrong, the order
 *   matters.
 * - `result` has two meanings. They share one value, because it is stored and sent:
 *   1. The region cannot decode the entity's base snapshot. This is the only meaning in a region's own
 *      examination (`Examined`), where it is named `unreadableBaseSnapshotCause`.
 *   2. Regions compute different states from the same events, and no majority shares the state of this
 *      region. Only the comparison of all regions finds this, and names it `disputedReplayCause`.
 *
 *   A `Finding` can have either meaning.
 */
export const causes = ['log', 'row', 'order', 'result'] as const;
export type Cause = (typeof causes)[number];

export const unreadableBaseSnapshotCause = 'result' satisfies Cause;
export const disputedReplayCause = 'result' satisfies Cause;

export interface VerificationRequest {
  /** The type to verify. Absent: all types. */
  readonly type?: string | undefined;
  /** The entity to verify, which requires `type`. Absent: all entities. */
  readonly id?: string | undefined;
  /** Whether to also check the hashes of the events, and compute each entity again from them. */
  readonly isDeep: boolean;
  /** `next` of the step before. Absent: the first step. */
  readonly after?: string | undefined;
  /** Whether the caller gets the errors of this type, which can quote values. Default: true. */
  readonly mayRead?: (type: string) => boolean;
}

export interface Finding {
  readonly region: string;
  /** The affected entity; `undefined` for a missing event that no other region returns. */
  readonly entity: EntityRef | undefined;
  readonly cause: Cause;
  /** The missing or damaged event, as a formatted dot. */
  readonly event?: string;
}

/** How far a verification is. A deep one counts the events of all regions first, and then the entities. */
export interface VerificationProgress {
  readonly unit: 'events' | 'entities';
  readonly done: number;
  /** An estimate; `undefined` if there is none. */
  readonly total: number | undefined;
}

/** A part of a verification. Any process of the region can take the next step. */
export interface VerificationStep {
  /** Entities that were compared. */
  readonly entities: number;
  /**
   * The differences that this step has found. An entity is listed again for the same region only if it has
   * a damaged event.
   */
  readonly findings: readonly Finding[];
  /**
   * The parts that were not compared, with the reasons. With any of these, the verification is incomplete.
   */
  readonly skipped: readonly string[];
  readonly progress: VerificationProgress;
  /** The token of the next step; `undefined` after the last step. */
  readonly next: string | undefined;
}

/** A verification ends after so many findings. */
export const findingsMax = 1_000;

/** The results of the verifications that this region has made. Times are milliseconds since 1970. */
export interface VerificationResults {
  /** The last verification of all types. */
  readonly last?: {
    readonly endedMillis: number;
    readonly isDeep: boolean;
    readonly isComplete: boolean;
    readonly entities: number;
    readonly findings: number;
  };
  /** The time at which the last complete verification ended. */
  readonly completeMillis?: number;
  /**
   * The number of entities that were wrong at their last check, once for each region in which they were
   * wrong.
   */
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
  /** `sound`: nothing needs a repair. `repairable`: a dry run has found something to repair. */
  readonly state: 'sound' | 'repairable' | 'repaired' | 'rejected';
  /** Events that were restored, or would be. */
  readonly events: number;
  /** The reason for the state `rejected`; otherwise `undefined`. */
  readonly reason: string | undefined;
}
