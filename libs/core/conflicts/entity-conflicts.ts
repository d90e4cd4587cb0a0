import {
  covers,
  emptyVector,
  includes,
  union,
  withDot,
  type VersionVector,
} from '../clocks/version-vector.js';
import type { AttemptsByDot } from '../crdt/duplicates.js';
import { combineSummaries, mayResolve, type ConflictSummary } from '../entity/conflict-summary.js';
import type { EntityState } from '../entity/entity-state.js';
import type { EntityType } from '../entity/entity-type.js';
import type { Event } from '../events/event.js';
import { resolvedBy } from './resolutions.js';
import { ResolutionTracker, type TrackedConflict } from './resolution-tracker.js';

/** The conflicts of an entity that its next events may resolve. */
export interface KnownConflicts {
  /** Stored with the state of the entity. `undefined` if there are no such conflicts. */
  readonly summary: ConflictSummary | undefined;
  /** `undefined` if they are in the database only. */
  readonly conflicts: readonly TrackedConflict[] | undefined;
  /** Stored with the state too. Conflicts that these events resolved are left out. */
  readonly finalResolvers?: VersionVector | undefined;
}

/**
 * Whether the event is concurrent with a stable one that resolved a conflict. Then it may resolve a conflict that the summary
 * leaves out. Only an event that returns after an unnoticed restore is (PROTOCOL §4).
 */
export function missedFinalResolver(
  { finalResolvers }: Pick<EntityState, 'finalResolvers'>,
  { context }: Event,
): boolean {
  return finalResolvers !== undefined && !covers(context, finalResolvers);
}

const noConflicts: readonly TrackedConflict[] = [];

/** Finds the conflicts of one entity that each applied event resolves, and reads them only if the event can resolve one. */
export class EntityConflicts {
  #summary: ConflictSummary | undefined;
  #conflicts: readonly TrackedConflict[] | undefined;
  /** Conflicts that were added since. Not used any more once there is a tracker. */
  readonly #added: TrackedConflict[] = [];
  #tracker: ResolutionTracker | undefined;
  /** To read the conflicts, request those that these events have not resolved. */
  readonly finalResolvers: VersionVector;

  constructor({ summary, conflicts, finalResolvers = emptyVector }: KnownConflicts) {
    this.finalResolvers = finalResolvers;
    this.#summary = summary;
    this.#conflicts = summary === undefined ? noConflicts : conflicts;
  }

  /**
   * Applies the next event, before its own conflicts are added.
   *
   * @returns the conflicts whose resolutions it changes; `undefined` if the conflicts of the entity must be read first
   */
  apply(type: EntityType, attempts: AttemptsByDot, event: Event): readonly TrackedConflict[] | undefined {
    if (this.#summary === undefined || !mayResolve(this.#summary, event)) return noConflicts;
    if (!this.#tracker && !this.#conflicts) return undefined;
    this.#tracker ??= new ResolutionTracker(type, attempts, [
      ...(this.#conflicts ?? noConflicts),
      ...this.#added,
    ]);
    const changed = this.#tracker.apply(event);
    if (changed.length > 0) this.#summary = this.#tracker.summary();
    return changed;
  }

  /** Adds conflicts of the event that was applied last. */
  add(type: EntityType, attempts: AttemptsByDot, rows: readonly TrackedConflict[]): void {
    if (rows.length === 0) return;
    const found = rows.map(toTracked);
    const added = new ResolutionTracker(type, attempts, found).summary();
    if (added) this.#summary = combineSummaries(this.#summary, added);
    if (this.#tracker) for (const conflict of found) this.#tracker.add(conflict);
    else this.#added.push(...found);
  }

  /** Replaces all conflicts, after a duplicate has changed them, or before an event that missed a final resolver. */
  replace(type: EntityType, attempts: AttemptsByDot, conflicts: readonly TrackedConflict[]): void {
    this.#tracker = new ResolutionTracker(type, attempts, conflicts.map(toTracked));
    this.#summary = this.#tracker.summary();
  }

  /** @param stable what these events resolved becomes final */
  known(stable: VersionVector): KnownConflicts {
    const summary = this.#summary;
    let { finalResolvers } = this;
    if (summary === undefined) return { summary, conflicts: undefined, finalResolvers };
    if (!summary.isOpen && covers(stable, summary.resolvers))
      return {
        summary: undefined,
        conflicts: undefined,
        finalResolvers: union(finalResolvers, summary.resolvers),
      };
    if (!this.#tracker) {
      const conflicts = this.#added.length === 0 ? this.#conflicts : this.#conflicts?.concat(this.#added);
      return { summary, conflicts, finalResolvers };
    }
    const conflicts: TrackedConflict[] = [];
    for (const conflict of this.#tracker.all()) {
      if (!isFinal(conflict, stable)) conflicts.push(conflict);
      else
        for (const resolver of conflict.resolutions.values())
          if (resolver) finalResolvers = withDot(finalResolvers, resolver.dot);
    }
    return { summary, conflicts, finalResolvers };
  }
}

/** The state with what it stores about its conflicts. */
export function withConflicts(state: EntityState, known: KnownConflicts): EntityState {
  const finalResolvers = known.finalResolvers?.size === 0 ? undefined : known.finalResolvers;
  if (known.summary === state.conflicts && finalResolvers === state.finalResolvers) return state;
  return { ...state, conflicts: known.summary, finalResolvers };
}

/** Without the changes of both sides, which can be large: the conflicts of an entity stay in memory. */
function toTracked({ id, field, low, high, resolutions }: TrackedConflict): TrackedConflict {
  return { id, field, low, high, resolutions };
}

/** Whether a conflict is resolved, and only by these events. */
export function isFinal({ resolutions }: TrackedConflict, stable: VersionVector): boolean {
  if (resolvedBy(resolutions) === null) return false;
  return [...resolutions.values()].every((resolver) => resolver === null || includes(stable, resolver.dot));
}
