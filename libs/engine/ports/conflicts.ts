import type { Dot } from '@atoll/core/clocks/dot.js';
import type { VersionVector } from '@atoll/core/clocks/version-vector.js';
import type { JsonObject } from '@atoll/core/encoding/json.js';
import type { Named } from '@atoll/core/entity/declared-fields.js';
import type { EntityRef, Event, FieldChange, Place } from '@atoll/core/events/event.js';
import type { ConflictCount } from './stores/conflict-store.js';

/*
 * The types of the list of conflicts. A conflict is a place in an entity where concurrent commands met, and
 * these commands are its sides. The place is a field, a path within a field, or `*` for a delete against an
 * update. A conflict is open while the entity's state has it. The write that ends it records it in the
 * property `met` of its event, which makes it a past conflict.
 */

/** Places of open conflicts that the read of an entity names. The list of conflicts has the others. */
export const placesPerReadMax = 100;

/**
 * Who decides a conflict. `rule`: the merge has chosen a winner. `user`: the field keeps all concurrent
 * values, or an edit has brought a deleted entity back.
 */
export type ConflictDecision = 'user' | 'rule';

/** A request for a page of conflicts. Only declared types and fields match. */
export interface ConflictQuery {
  /** `open`: in the present states. `past`: in the `met` of the events of the history. */
  readonly state: 'open' | 'past';
  readonly type?: string | undefined;
  /**
   * Whether the caller may read a type. Other types are skipped, so `next` does not name their entities
   * either. Default: all types.
   */
  readonly mayRead?: ((type: string) => boolean) | undefined;
  /** Restricts the list to one entity. It requires `type`. */
  readonly id?: string | undefined;
  /** A field, or `*` for deletes. */
  readonly field?: string | undefined;
  readonly decision?: ConflictDecision | undefined;
  /** `next` of the previous page, from any region. */
  readonly after?: string | undefined;
  readonly limit: number;
  /** The conflicts and skipped entities of a page together. A larger conflict gets a page of its own. */
  readonly bytesMax?: number | undefined;
  /** The size of a conflict in the response. Default: that of its JSON. */
  readonly bytesOf?: (conflict: ListedConflict) => number;
}

/**
 * A command in a conflict, as its latest attempt made it. `changes` has only those at the place, or all for
 * `*`.
 *
 * A side has no `user`, although the history has it.
 */
export interface ConflictSide extends Pick<Event, 'time' | 'kind'> {
  readonly changes: readonly Named<FieldChange>[];
  /** The id of the event by which the conflict refers to the command. */
  readonly dot: Dot;
  /** Whether the merged value has the effect of this command. */
  readonly kept: boolean;
  readonly caller: string | undefined;
  readonly note: string | undefined;
  /**
   * The value of the entity before the delete reached this side's region. Only an update has it, in an open
   * conflict at `*` of a query for one entity. In a conflict of a text, it has only that field, as it was
   * saved.
   */
  readonly value?: JsonObject | undefined;
  /**
   * The fields that a restore of this side would write, if the release declared them. Only a conflict at `*`
   * has them.
   */
  readonly undeclared?: readonly string[];
}

export interface ListedConflict extends Named<Place> {
  readonly entity: EntityRef;
  readonly shard: number;
  /** The name of the field's policy, or the delete rule for `*`. */
  readonly policy: string;
  readonly decision: ConflictDecision;
  /** The conflicting commands, the kept ones first. */
  readonly sides: readonly ConflictSide[];
  /** The event that has recorded the conflict. Only a past conflict has it. */
  readonly metBy?: Dot;
  /** The version of the state that has the conflict. Only an open conflict has it. */
  readonly version?: VersionVector;
  /**
   * The value that the delete removed, if it can be computed and no update has seen the delete. Only an open
   * conflict at `*` has it, in a query for one entity.
   */
  readonly removed?: JsonObject | undefined;
  /** The value that the kept edits give without the delete. It is present only beside `removed`. */
  readonly withoutDelete?: JsonObject | undefined;
}

/** A page of conflicts, ordered by type and id, and within an entity in the same way in all regions. */
export interface ConflictPage {
  readonly conflicts: readonly ListedConflict[];
  /** Entities whose conflicts were skipped, because their stored data cannot be read. */
  readonly skipped: readonly EntityRef[];
  /**
   * The token of the next page; `undefined` after the last page. The work for a page is bounded, so an
   * earlier page can be short or empty.
   */
  readonly next: string | undefined;
}

export interface FieldConflicts extends Named<ConflictCount> {
  readonly type: string;
  readonly decision: ConflictDecision;
}
