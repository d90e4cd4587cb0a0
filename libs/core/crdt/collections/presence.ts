import { compareDots, sameDot, type Dot } from '../../clocks/dot.js';
import type { Json } from '../../encoding/json.js';
import {
  hasSeen,
  type Attempt,
  type ChangeScope,
  type EventStamp,
  type FieldConflict,
  type Stamp,
} from '../policy.js';
import { decodeDots, encodeDots, storedArray, storedNumber } from '../state-codec.js';
import {
  decodeMarks,
  encodeMarks,
  hasShownWrite,
  hasWrite,
  linkWrites,
  unseenBy,
  withMark,
  withoutHidden,
  withWrite,
  type Write,
} from '../writes.js';

/*
 * Decides whether one element is in a set, when one region adds it and another removes it concurrently.
 *
 * Under add-wins, the state lists the adds, and a removal takes those that it has seen. A concurrent add
 * stays in the list.
 *
 * Under remove-wins, an add must have seen every removal. The state counts the removals, and each add carries
 * the count of its region. An add with a lower count than the state has missed a removal:
 *
 *     us removes tea                       the count is 1
 *     eu concurrently adds tea, with 0     ─► absent, and a conflict
 *     eu later adds tea again, with 1      ─► present
 */

/**
 * A change of one element of a set. For a flag, which is a set of one element, enabling adds and disabling
 * removes.
 */
export type SetOperation = 'add' | 'remove';

/**
 * Merges the adds and removals of one element: `addWins` or `removeWins`. `Presence` is the state of the
 * element. Sets drop elements whose state is empty. The methods are those of `MergePolicy`.
 */
export interface PresencePolicy<Presence> {
  readonly initial: Presence;
  readonly removes: Exclude<ChangeScope['removes'], 'nothing'>;
  /** The `carried` of an add. */
  carriedByAdd(presence: Presence): Json | undefined;
  evolve(presence: Presence, operation: SetOperation, stamp: Stamp): Presence;
  link(presence: Presence, attempts: readonly Attempt<SetOperation>[]): Presence;
  remove(presence: Presence, event: EventStamp): Presence;
  isPresent(presence: Presence): boolean;
  winnersOver(presence: Presence, operation: SetOperation): readonly Dot[];
  /** The conflict of the element, if it has one. Absent if no add can lose. */
  readonly conflictsOf?: (presence: Presence) => readonly FieldConflict[];
  /** True for a state that is equivalent to the initial one. */
  isEmpty(presence: Presence): boolean;
  encode(presence: Presence): Json;
  decode(json: Json): Presence;
}

/** The adds that no removal had seen and no later add replaced. */
export type AddWins = readonly Write[];

/**
 * An element is present while there is an add that no removal had seen.
 *
 * A removal that loses against an add records no conflict. This holds for add-wins sets, the keys of maps and
 * enable-wins flags.
 */
export const addWins: PresencePolicy<AddWins> = {
  initial: [],
  removes: 'seen',
  carriedByAdd: () => undefined,
  evolve: (adds, operation, { event }) =>
    operation === 'add' ? withMark(adds, event) : unseenBy(adds, event),
  link: (adds, attempts) => linkWrites(adds, attempts.filter(endsWithAdd)),
  remove: unseenBy,
  isPresent: hasShownWrite,
  winnersOver: (adds, operation) => (operation === 'remove' ? withoutHidden(adds).map(({ dot }) => dot) : []),
  isEmpty: (adds) => adds.length === 0,
  encode: encodeMarks,
  decode: decodeMarks,
};

function endsWithAdd({ changes }: Attempt<SetOperation>): boolean {
  return changes.at(-1) === 'add';
}

interface CountingAdd extends Write {
  /** The element's `removalCount` in the region of the add, when it decided the add. */
  readonly removalCount: number;
}

export interface RemoveWins {
  /** The adds that no removal had seen and no later add replaced, also those that missed a removal. */
  readonly adds: readonly CountingAdd[];
  /** The removals that no later removal had seen. They are the winning sides of a conflict. */
  readonly removals: readonly Dot[];
  /**
   * The number of commands that have removed the element. An add needs to have seen only one attempt of each,
   * so dots cannot decide.
   */
  readonly removalCount: number;
}

/**
 * An element is present while there is an add that had seen every removal. A delete under update-wins keeps
 * the removals.
 */
export const removeWins: PresencePolicy<RemoveWins> = {
  initial: { adds: [], removals: [], removalCount: 0 },
  removes: 'unaware',
  carriedByAdd: ({ removalCount }) => (removalCount > 0 ? removalCount : undefined),
  evolve({ adds, removals, removalCount }, operation, { event, carried }) {
    const { dot } = event;
    if (operation === 'add') {
      const isCount = typeof carried === 'number' && Number.isSafeInteger(carried) && carried > 0;
      const add = { dot, removalCount: isCount ? carried : 0 };
      return { adds: withWrite(unseenBy(adds, event), add), removals, removalCount };
    }
    const isCounted = removals.some((removal) => sameDot(removal, dot));
    return {
      adds: unseenBy(adds, event),
      removals: [...removals.filter((removal) => !hasSeen(event, removal)), dot].sort(compareDots),
      removalCount: isCounted ? removalCount : removalCount + 1,
    };
  },
  link({ adds, removals, removalCount }, attempts) {
    const removing = attempts.filter(({ changes }) => changes.includes('remove'));
    const isCountedTwice = removing.length > 1 && removing.some(({ isAdded }) => isAdded);
    return {
      adds: linkWrites(adds, attempts.filter(endsWithAdd)),
      removals,
      removalCount: isCountedTwice ? removalCount - 1 : removalCount,
    };
  },
  remove: (presence, event) => ({ ...presence, adds: unseenBy(presence.adds, event) }),
  conflictsOf(presence) {
    const { adds, removals, removalCount } = presence;
    if (adds.every((add) => add.removalCount >= removalCount)) return [];
    const winning = winningAdds(presence);
    const lost = withoutHidden(adds)
      .filter(({ dot, attempts }) => !(attempts?.dots ?? [dot]).some((attempt) => hasWrite(winning, attempt)))
      .map(({ dot }) => dot);
    return lost.length === 0 ? [] : [{ path: [], kept: removals, lost }];
  },
  isPresent: (presence) => winningAdds(presence).length > 0,
  winnersOver: (presence, operation) =>
    operation === 'add' && !removeWins.isPresent(presence) ? presence.removals : [],
  isEmpty: ({ adds, removals }) => adds.length + removals.length === 0,
  encode({ adds, removals, removalCount }) {
    const counts = [removalCount, ...adds.map((add) => add.removalCount)];
    const isNeverRemoved = counts.every((count) => count === 0);
    return isNeverRemoved ? [encodeMarks(adds)] : [encodeMarks(adds), encodeDots(removals), ...counts];
  },
  decode(json) {
    const [adds, removals = [], removalCount = 0, ...counts] = storedArray(json);
    return {
      adds: decodeMarks(adds).map((add, at) => ({ ...add, removalCount: storedNumber(counts[at] ?? 0) })),
      removals: decodeDots(removals),
      removalCount: storedNumber(removalCount),
    };
  },
};

/**
 * The adds that had seen every removal.
 *
 * Each attempt of a retried add is checked by itself. If us and eu each remove the element and then execute
 * the same add, each attempt has missed one removal. The add is then lost, with a conflict. It also loses if
 * its other attempt was replaced by an add that missed the removal.
 */
function winningAdds({ adds, removalCount }: RemoveWins): readonly CountingAdd[] {
  return withoutHidden(adds).filter((add) => add.removalCount >= removalCount);
}
