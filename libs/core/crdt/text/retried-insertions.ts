import { compareDots, sameDot, type Dot } from '../../clocks/dot.js';
import { includes, type VersionVector } from '../../clocks/version-vector.js';
import { assert } from '../../encoding/assert.js';
import { getOrPut } from '../../encoding/collections.js';
import { isObject, type Json } from '../../encoding/json.js';
import type { FieldChange } from '../../events/event.js';
import type { Attempt, EventStamp } from '../policy.js';
import { decodeDot, encodeDot, storedArray, storedNumber } from '../state-codec.js';
import {
  coalesced,
  coversIds,
  decodeRange,
  idsFrom,
  noIds,
  offsetsIn,
  unionOfIds,
  type ClockRange,
  type IdRange,
  type IdRanges,
} from './id-ranges.js';
import type { TextContent } from './text-content.js';
import { charactersOf, type TextChange, type TextUpdate } from './text-update.js';

/*
 * The problem: a client sends the splice "insert abc" to us, and retries it in eu. Each region gives the
 * characters ids of its own, so yjs would merge the two attempts to "abcabc".
 *
 * The idea: the text shows the characters of the latest attempt. The others are deleted, and keep their
 * position, because later items may refer to them. A user may have edited an attempt before it was hidden, so
 * a deletion in one attempt applies to the same offsets in all (PROTOCOL §5):
 *
 *     us inserts abc, and a user deletes b;  eu later inserts abc   ─►  ac, with the ids of eu
 *
 * Attempts can differ, for example if they are computed from different reads. A deletion cannot be undone, so
 * the insertion of an earlier attempt may be the only copy of what it has replaced. It then stays (`hides`):
 *
 *     us replaces "a b c" with "x b y";  eu later replaces only a and c   ─►  the insertions of both
 *
 * Invariants of a `RetriedInsertion`:
 * - `attempts` has at least two dots, and each run belongs to one of them.
 * - All `runs` were inserted with the same characters, so an offset means the same character in each.
 * - The offsets in `deleted` are deleted in every run. All runs but the last are deleted completely.
 */

/** The characters inserted by a single splice of a retried command. */
export interface RetriedInsertion {
  /** All attempts that edited the text, in order of time. */
  readonly attempts: readonly Dot[];
  /**
   * The ids of the characters in each attempt that inserted them, in the same order. The attempts of a whole
   * text can insert different ones.
   */
  readonly runs: readonly InsertedRun[];
  /**
   * The offsets that edits have deleted. A hidden run does not show them any more, and a further attempt
   * needs them.
   */
  readonly deleted: readonly ClockRange[];
}

interface InsertedRun extends IdRange {
  /** The attempt that inserted the run. */
  readonly dot: Dot;
}

/** The insertions after a step, and the ids that the text has to delete for it. */
interface UpdatedInsertions {
  readonly retried: readonly RetriedInsertion[];
  readonly deleted: IdRanges;
}

/**
 * @param content has the added attempt, whose characters are not hidden yet, unless a save has hidden them
 * @param saves the offsets that edits have deleted in the runs of saves
 */
export function linkInsertions(
  before: readonly RetriedInsertion[],
  content: TextContent,
  attempts: readonly Attempt<TextChange>[],
  saves: readonly { readonly run: IdRange; readonly deleted: readonly ClockRange[] }[],
): UpdatedInsertions {
  assert(attempts.length > 1, 'only a command with several attempts is linked');
  const dots = attempts.map(({ event }) => event.dot);
  // The ids of a creation can belong to other commands too, so they are never hidden. An attempt with the ids
  // of its region gives way to them, even if it is later.
  const creating = attempts.filter(({ changes }) => changes.some(({ isCreation }) => isCreation));
  const ranked = creating.length > 0 ? creating : attempts;
  // Around the switch to protocol version 3, an earlier attempt can have found larger places than a later
  // one.
  const coversLater = (earlier: Attempt<TextChange>, later: Attempt<TextChange>): boolean =>
    [earlier, later].some(({ event }) => event.changes?.some(hasPlaces)) &&
    hides(earlier, later) &&
    !hides(later, earlier);
  const shown = ranked.filter(
    (one, at) => !ranked.some((other, place) => (place > at ? hides(other, one) : coversLater(other, one))),
  );
  const hasRun = (some: typeof attempts, { dot }: InsertedRun): boolean =>
    some.some(({ event }) => sameDot(event.dot, dot));
  const isOfCommand = ({ attempts: known }: RetriedInsertion): boolean =>
    known.some((attempt) => dots.some((dot) => sameDot(dot, attempt)));
  const earlier = before.filter(isOfCommand);
  const deletedOf = (run: InsertedRun): readonly ClockRange[] =>
    earlier.find(({ runs }) => runs.some((known) => compareRuns(known, run) === 0))?.deleted ??
    saves.find(({ run: { client, clocks } }) => client === run.client && clocks[1] === run.clocks[1])
      ?.deleted ??
    offsetsIn(run, content.deletedIdsOf(run.client));
  const groups = equalRuns(attempts);
  const linked = groups
    .filter((runs) => ranked.length > 1 && hasRun(ranked, runs[0] as InsertedRun))
    .map((runs) => ({
      attempts: ranked.map(({ event }) => event.dot),
      runs,
      deleted: coalesced(runs.flatMap(deletedOf)),
    }));
  const deleted = [
    ...groups.flat().filter((run) => !hasRun(shown, run)),
    ...linked.flatMap(({ runs, deleted: offsets }) => runs.flatMap((run) => idsAt(run, offsets))),
  ];
  const retried = [...before.filter((insertion) => !isOfCommand(insertion)), ...linked];
  return {
    retried: retried.sort((a, b) => compareRuns(a.runs[0] as InsertedRun, b.runs[0] as InsertedRun)),
    deleted: idsFrom(deleted),
  };
}

/**
 * Whether an attempt replaces the insertions of an earlier one: if it has deleted all that the earlier one
 * has. Equal digests count too, because the deleted characters can be those of two attempts of another
 * command. Attempts of protocol version 1 have no digests, so they always replace each other.
 */
function hides(later: Attempt<TextChange>, earlier: Attempt<TextChange>): boolean {
  if (digestsOf(later) === digestsOf(earlier)) return true;
  const onlyEndsConflict = later.changes.every(
    ({ update }) => update.items.length + update.deleted.size === 0,
  );
  if (onlyEndsConflict && earlier.event.changes?.some(hasPlaces)) return false;
  const idsOf = ({ changes }: Attempt<TextChange>, kind: 'deleted' | 'itemIds'): IdRanges =>
    changes.reduce((all, { update }) => unionOfIds(all, update[kind]), noIds);
  return coversIds(unionOfIds(idsOf(later, 'deleted'), idsOf(earlier, 'itemIds')), idsOf(earlier, 'deleted'));
}

/** Whether a change is a save or a creation of a text, in protocol version 3. */
export function hasPlaces({ carried }: FieldChange): boolean {
  return isObject(carried) && Array.isArray(carried.places);
}

function digestsOf({ changes }: Attempt<TextChange>): string {
  return changes
    .map(({ digest = '', isCreation }) => (isCreation ? `created ${digest}` : digest))
    .join(' ')
    .trim();
}

/**
 * The runs that splices have inserted, grouped by their position in the command and their characters. The
 * attempts of a group have equal digests, so the text shows at most one of its runs.
 */
function equalRuns(attempts: readonly Attempt<TextChange>[]): readonly (readonly InsertedRun[])[] {
  const groups = new Map<string, InsertedRun[]>();
  const attemptsById = new Map<string, Set<Dot>>();
  const idOf = ({ client, clocks }: IdRange): string => `${client} ${clocks[0]}`;
  const kinds = attempts.map(digestsOf);
  for (const [at, { event, changes }] of attempts.entries()) {
    const kind = kinds.indexOf(kinds[at] as string);
    for (const [index, { update, isCreation }] of changes.entries()) {
      const run = insertedRun(update);
      if (!run || isCreation) continue;
      const characters = update.items.map((item) => charactersOf(update, item)).join('');
      getOrPut(groups, `${kind} ${index} ${characters}`, () => []).push({ ...run, dot: event.dot });
      getOrPut(attemptsById, idOf(run), () => new Set()).add(event.dot);
    }
  }
  // The update of a Yjs client has the same ids in each attempt, so the text has its characters only once.
  return [...groups.values()].filter((runs) => runs.every((run) => attemptsById.get(idOf(run))?.size === 1));
}

/** The one run of ids that a splice inserts; `undefined` if the update has none, or several. */
export function insertedRun({ itemIds }: TextUpdate): IdRange | undefined {
  const [entry, ...others] = itemIds;
  if (entry === undefined || others.length > 0) return undefined;
  const [client, [clocks, ...further]] = entry;
  return clocks === undefined || further.length > 0 ? undefined : { client, clocks };
}

/**
 * Deletes the characters of all attempts, also different ones, if a removal had seen one attempt. The
 * insertion then needs no entry any more.
 */
export function removeInsertions(
  before: readonly RetriedInsertion[],
  removed: VersionVector,
): UpdatedInsertions {
  const isRemoved = ({ attempts }: RetriedInsertion): boolean =>
    attempts.some((dot) => includes(removed, dot));
  return {
    retried: before.filter((insertion) => !isRemoved(insertion)),
    deleted: idsFrom(before.filter(isRemoved).flatMap(({ runs }) => runs)),
  };
}

/**
 * Extends the deletions of an event to all attempts. Of the attempts in its context, only the one counts that
 * its client or its region had shown: Yjs clients also send back the deletions that hid the others. An
 * attempt outside the context, which only a faulty region refers to, counts as it does if it arrives later.
 *
 * An equal save of another command can hide the first attempt too (`text-saves.ts`). If an editor sends that
 * deletion back, it counts as an edit, and a later attempt loses the same words.
 */
export function followDeletions(
  before: readonly RetriedInsertion[],
  ids: IdRanges,
  { context, observed = context }: EventStamp,
): UpdatedInsertions {
  const deleted: IdRange[] = [];
  const retried = before.map((insertion) => {
    const { attempts, runs } = insertion;
    const shown = [observed, context].flatMap(
      (version) => attempts.findLast((dot) => includes(version, dot)) ?? [],
    );
    const offsets = runs
      .filter(({ dot }) => !includes(context, dot) || shown.some((one) => sameDot(one, dot)))
      .flatMap((run) => offsetsIn(run, ids));
    if (offsets.length === 0) return insertion;
    for (const run of runs) for (const range of idsAt(run, offsets)) deleted.push(range);
    return { attempts, runs, deleted: coalesced([...insertion.deleted, ...offsets]) };
  });
  return { retried, deleted: idsFrom(deleted) };
}

function idsAt(
  { client, clocks: [start, end] }: IdRange,
  offsets: readonly ClockRange[],
): readonly IdRange[] {
  return offsets.map(([from, to]) => ({ client, clocks: [start + from, Math.min(start + to, end)] }));
}

function compareRuns(a: InsertedRun, b: InsertedRun): number {
  return compareDots(a.dot, b.dot) || a.client - b.client || a.clocks[0] - b.clocks[0];
}

export function encodeInsertion({ attempts, runs, deleted }: RetriedInsertion): Json {
  const encodeRun = ({ dot, client, clocks }: InsertedRun): Json => [encodeDot(dot), client, clocks];
  return [attempts.map(encodeDot), runs.map(encodeRun), deleted];
}

export function decodeInsertion(json: Json): RetriedInsertion {
  const [attempts, runs, deleted] = storedArray(json);
  return {
    attempts: storedArray(attempts).map(decodeDot),
    runs: storedArray(runs).map((run) => {
      const [dot, client, clocks] = storedArray(run);
      return { dot: decodeDot(dot), client: storedNumber(client), clocks: decodeRange(clocks) };
    }),
    deleted: storedArray(deleted).map(decodeRange),
  };
}
