import type { ComponentChild, ComponentChildren } from 'preact';
import type { FieldOperation, JsonObject } from '@atoll/api/types.js';

/** One change of an entity. */
export interface Action {
  /** The label of the button. */
  readonly name: string;
  /** A description of the action, for users who do not see the row that it belongs to. */
  readonly description: string;
  /** The label in the diagram. */
  readonly label: string;
  readonly type: string;
  readonly operations: readonly FieldOperation[];
  /**
   * The value that it replaces: what the region shows, or what a majority of the regions agrees on. Default:
   * none.
   */
  readonly replaces?: 'shown' | 'agreed';
  /** The change is rejected if this field has a value. It needs `replaces: 'agreed'`. */
  readonly ifUnset?: string;
  /** Longest wait for other regions. */
  readonly maxWaitMillis?: number;
  /** The message that the region shows when the action succeeds. Default: nothing. */
  readonly done?: string;
  readonly isDisabled?: boolean;
}

/** Longest wait of a change of a strong type: a new leader may have to be elected first. */
export const electionMillisMax = 8_000;

/** The sentence of most situations in the phase `travelling`. */
export const travelling = 'The regions are connected, and send each other the changes that they do not have.';

/** The sentence in the phase `apart`, if the visitor has cut other links than the story needs. */
export const partlyCut =
  'Some links are cut, and others are not. Connect the regions to see how their changes merge.';

/** One value of the entity, as a client of one region shows it. */
export interface Row {
  readonly label: string;
  /** Regions with equal texts agree. */
  readonly text: string;
  /** A hint that applies only to this region. */
  readonly hint?: string;
  readonly actions: readonly Action[];
}

/**
 * - `starting`: the first change is not made or has not reached every region yet, or something else uses the
 *   links
 * - `ready`: all regions are equal, and there is no result to show
 * - `apart`: a link is cut
 * - `travelling`: all links are connected, and changes are on their way
 * - `equal`: all regions are equal again
 */
export type Phase = 'starting' | 'ready' | 'apart' | 'travelling' | 'equal';

/** The regions that take part, as a sentence shows them. With two regions, the last one is repeated. */
export type RegionNames = readonly [ComponentChild, ComponentChild, ComponentChild];

/** The state on which a sentence of the story can depend. */
export interface StoryState {
  readonly phase: Phase;
  readonly names: RegionNames;
  /** The regions whose links are all cut, and the others. */
  readonly alone: readonly ComponentChild[];
  readonly connected: readonly ComponentChild[];
  /** Whether the regions show different values at the moment. */
  readonly differ: boolean;
  /** Whether the steps of the situation ran to the end, and the visitor changed nothing. */
  readonly isAsTold: boolean;
  /** Rows of the first region. */
  readonly rows: readonly Row[];
  /** How long the last change was on its way to the last region that got it. */
  readonly waySeconds: number;
}

/** The values in one region by type; `null` if the entity does not exist there yet. */
export type Values = ReadonlyMap<string, JsonObject | null>;

/** A story about real entities in real regions, which the visitor can also change. */
export interface Situation {
  /** The path of the situation below `/play/`. */
  readonly path: string;
  readonly title: string;
  readonly question: string;
  /** Entity types that it needs. */
  readonly types: readonly string[];
  /** Who uses each region. */
  readonly clients: readonly [string, string, string];
  /** Made in the first region before anything happens. */
  readonly first: readonly Action[];
  /**
   * Links that are cut before the steps: between all regions, between the last one and the others, or none.
   */
  readonly cuts: 'all' | 'last' | 'none';
  /** Changes that one region after another makes. `region` is an index. */
  readonly steps: readonly { readonly region: number; readonly actions: readonly Action[] }[];
  /** True if the regions have to agree before they answer. Slower links would only make the visitor wait. */
  readonly needsRealSpeed?: boolean;
  /** @param region index of the region that has these values */
  rows(values: Values, region: number): readonly Row[];
  /** Says what is true now, and what the visitor can do next. */
  sentence(state: StoryState): ComponentChildren;
  /** Why a partitioned region rejects a change. Default: the words of the error code. */
  rejection?(names: RegionNames): ComponentChildren;
  /** A further step that the visitor decides about, when all regions are equal again. */
  decision?(rows: readonly Row[]): Action | undefined;
}
