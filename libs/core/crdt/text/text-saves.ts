import { compareDots, sameDot, type Dot } from '../../clocks/dot.js';
import type { HybridTimestamp } from '../../clocks/hybrid-timestamp.js';
import { decodeVector, emptyVector, includes, type VersionVector } from '../../clocks/version-vector.js';
import { chunksOf, getOrPut } from '../../encoding/collections.js';
import { isObject, type Json } from '../../encoding/json.js';
import { compareEvents } from '../attempts.js';
import { hasSeen, type FieldConflict, type Stamp } from '../policy.js';
import { decodeDot, decodeTime, encodeDot, encodeTime, storedArray, storedNumber } from '../state-codec.js';
import { hashOf } from './hash-of.js';
import {
  coalesced,
  decodeIds,
  decodeRange,
  encodeIds,
  idsFrom,
  noIds,
  offsetsIn,
  overlapsIds,
  unionOfIds,
  type ClockRange,
  type IdRange,
  type IdRanges,
} from './id-ranges.js';
import { insertedRun } from './retried-insertions.js';
import type { TextUpdate } from './text-update.js';

/*
 * The problem: a form saves a whole text, so its edits are only a guess (`changed-places.ts`). And unlike the
 * user of an editor, its user does not see how they merge. Two corrections of "10 mg" can give "1000 mg".
 *
 * The idea: a save states the characters on which each of its edits relies: those of its lines
 * (`saved-places.ts`). Two concurrent saves that rely on one character clash, as two commits do in Git. So a
 * poor guess costs a conflict, and never goes unnoticed. If both have replaced exactly the same characters,
 * the later one hides the replacement of the earlier one:
 *
 *     10 mg ─► 20 mg  and  20 mg      20 mg
 *     10 mg ─► 20 mg  and  30 mg      30 mg, with a conflict
 *     10 mg ─► 20 mg  and  10 g       20 g, with a conflict
 *
 * The edits of editors state nothing, and have no conflicts.
 *
 * Invariants:
 * - Only concurrent saves affect each other, so the order of arrival cannot matter.
 * - A save stays in `recent` until an event says that it is stable. That event has seen all concurrent saves.
 */

/** An edit of a save, as its event carries it. */
export type SavedPlace = readonly [
  /** A hash. It is equal for two edits of which only one may show. */
  key: number,
  /** A hash of the inserted characters. */
  digest: number,
  insertedLength: number,
  /** See `idsOfNumbers`. None if the edit relies on the same lines as the one before. */
  ...reliedIds: readonly number[],
];

export interface Save {
  readonly dot: Dot;
  readonly time: HybridTimestamp;
  /** A hash that the attempts of a command share; 0 if the save also stands for earlier ones. */
  readonly command: number;
  /** None if it relies on the whole text. It then replaces the earlier such save of its actor. */
  readonly places: readonly SavedPlace[];
  /** The signatures of earlier saves. Their further attempts do not clash with this save. */
  readonly follows: readonly number[];
  /** Its inserted characters, in the order of its places. */
  readonly run: IdRange;
  /** The offsets in `run` that edits have deleted. A further attempt must not count the hidden ones. */
  readonly deleted: readonly ClockRange[];
  /** The characters of earlier saves that it has hidden. It relies on them too. */
  readonly hidden: IdRanges;
}

/**
 * Two concurrent saves, in order of dots. `lost` is the index of one whose words are hidden, or -1. A clash
 * of equal words is latent: it becomes a conflict only if a removal takes the words that were shown.
 */
type Clash = readonly [Dot, Dot, lost: number, isLatent: boolean];

export interface Saves {
  /** In order of dots. */
  readonly recent: readonly Save[];
  /**
   * Those that no write has seen. A clash stands for those of its kind between earlier saves of its two
   * actors.
   */
  readonly clashes: readonly Clash[];
}

export const noSaves: Saves = { recent: [], clashes: [] };

/** Applies any edit or removal. It also returns the characters that the text has to delete. */
export function savesAfter(
  before: Saves,
  update: TextUpdate,
  stamp: Stamp,
): { readonly saves: Saves; readonly hidden: IdRanges } {
  const { event, carried } = stamp;
  if (carried === undefined && before.recent.length + before.clashes.length === 0)
    return { saves: before, hidden: noIds };
  const stable = (isObject(carried) ? decodeVector(carried.stable) : undefined) ?? emptyVector;
  const clashes = before.clashes.filter(([a, b]) => !hasSeen(event, a) || !hasSeen(event, b));
  const known = before.recent
    .filter(({ dot }) => !includes(stable, dot) || !hasSeen(event, dot))
    .map((one) => {
      const offsets = offsetsIn(one.run, update.deleted);
      return offsets.length > 0 ? { ...one, deleted: coalesced([...one.deleted, ...offsets]) } : one;
    });
  const added = readSave(update, stamp);
  if (!added) return { saves: { recent: known, clashes }, hidden: noIds };
  let [save, hidden] = [added, noIds];
  const hide = (later: Save, earlier: Save): Save => {
    const ids = replacedIds(earlier, later);
    if (ids.size === 0) return later;
    hidden = unionOfIds(hidden, ids);
    return { ...later, hidden: unionOfIds(later.hidden, ids) };
  };
  for (const [at, other] of known.entries()) {
    if (hasSeen(event, other.dot) || follows(other, save) || follows(save, other)) continue;
    if (compareEvents(other, save) < 0) save = hide(save, other);
    else known[at] = hide(other, save);
  }
  const piece = pieceOf(save, [...known, save]);
  for (const other of known) {
    const isComparable = !areAttempts(other, save) || (piece >= 0 && pieceOf(other, known) === piece);
    if (isComparable && !hasSeen(event, other.dot)) clashes.push(...clashOf(other, save));
  }
  const isReplaced = ({ dot, places }: Save): boolean =>
    places.length + added.places.length === 0 && dot.actor === event.dot.actor;
  const recent = [...known.filter((one) => !isReplaced(one)), save].sort((a, b) => compareDots(a.dot, b.dot));
  return { saves: { recent, clashes: latestOf(clashes) }, hidden };
}

/** A malformed `carried` counts as absent. A save can only ever hide its own characters. */
function readSave(update: TextUpdate, { event, carried }: Stamp): Save | undefined {
  if (!isObject(carried)) return undefined;
  const { places, follows: followed = [], standsForEarlier } = carried;
  const areCounts = (list: Json): list is readonly number[] =>
    Array.isArray(list) && list.every((one) => Number.isSafeInteger(one) && one >= 0);
  const isPlace = (one: Json): boolean => areCounts(one) && one.length > 0 && one.length % 3 === 0;
  if (!Array.isArray(places) || !places.every(isPlace) || !areCounts(followed)) return undefined;
  const saved = places as unknown as readonly SavedPlace[];
  const inserted = saved.reduce((sum, [, , length]) => sum + length, 0);
  // A creation states no characters: equal ones share them, so a deletion could arrive before the creation.
  const run = (inserted > 0 ? insertedRun(update) : undefined) ?? { client: 0, clocks: [0, 0] };
  if (inserted > run.clocks[1] - run.clocks[0]) return undefined;
  const { dot, time, caller = '', mutation } = event;
  const command = standsForEarlier === true ? 0 : hashOf(JSON.stringify([caller, mutation?.id]));
  return { dot, time, command, places: saved, follows: followed, run, deleted: [], hidden: noIds };
}

/** After a network partition, each save is compared with hundreds. */
const signatures = new WeakMap<Save, number>();

/** It is equal for the attempts of one command that have made the same edits. */
export function signatureOf(save: Save): number {
  const { command, places } = save;
  return getOrPut(signatures, save, () =>
    hashOf(String([command, ...places.map((place) => place.slice(0, 2))])),
  );
}

function follows(one: Save, other: Save): boolean {
  return one.follows.length > 0 && one.follows.includes(signatureOf(other));
}

/** The characters that a save has inserted in places that a later one has too. */
function replacedIds({ run: { client, clocks }, places }: Save, later: Save): IdRanges {
  const keys = new Set(later.places.map(([key]) => key));
  let [end] = clocks;
  return idsFrom(
    places.flatMap(([key, , length]): IdRange | [] => {
      end += length;
      return keys.has(key) ? { client, clocks: [end - length, end] } : [];
    }),
  );
}

function clashOf(...saves: [Save, Save]): readonly Clash[] {
  const [a, b] = saves.sort((one, other) => compareDots(one.dot, other.dot));
  if (follows(a, b) || follows(b, a)) return [];
  const earlier = Number(compareEvents(b, a) < 0);
  // `retried-insertions.ts` merges the attempts of a command, and their later deletions. It hides words
  // that the later attempt has found in its read, although the earlier one can have hidden those.
  if (areAttempts(a, b))
    return (earlier === 0 ? hasWordsOf(b, a) : hasWordsOf(a, b)) ? [] : [[a.dot, b.dot, -1, false]];
  const digests = new Map(a.places.map(([key, digest]) => [key, digest]));
  const shared = b.places.filter(([key]) => digests.has(key));
  if (shared.some(([key, digest]) => digests.get(key) !== digest)) return [[a.dot, b.dot, earlier, false]];
  const equal = new Set(shared.map(([key]) => key));
  const [ofA, ofB] = [reliedIds(a, equal), reliedIds(b, equal)];
  const meets = overlapsIds(ofA, unionOfIds(ofB, b.hidden)) || overlapsIds(ofB, a.hidden);
  if (meets || a.places.length === 0 || b.places.length === 0) return [[a.dot, b.dot, -1, false]];
  return shared.some(([, , length]) => length > 0) ? [[a.dot, b.dot, earlier, true]] : [];
}

function areAttempts(a: Save, b: Save): boolean {
  return a.command === b.command && a.command !== 0;
}

/** Equal attempts have different keys if their regions show different attempts of an earlier save. */
function hasWordsOf(later: Save, earlier: Save): boolean {
  const wordsOf = ({ places }: Save): string => String(places.map(([, digest]) => digest));
  if (wordsOf(later) === wordsOf(earlier)) return true;
  const digests = new Map(later.places.map(([key, digest]) => [key, digest]));
  return earlier.places.every(([key, digest, length]) => length === 0 || digests.get(key) === digest);
}

/** The index of a save among those of its event, as a long text has; -1 if it has no places. */
function pieceOf(save: Save, all: readonly Save[]): number {
  return all.filter(({ dot, places }) => places.length > 0 && sameDot(dot, save.dot)).indexOf(save);
}

/** @param equal the keys of the places to leave out */
function reliedIds({ places }: Save, equal: ReadonlySet<number>): IdRanges {
  const needed = new Set<readonly number[]>();
  let lines: readonly number[] = [];
  for (const [key, , , ...ids] of places) {
    if (ids.length > 0) lines = ids;
    if (!equal.has(key)) needed.add(lines);
  }
  return idsOfNumbers([...needed].flat());
}

/** @param numbers client, first clock and length, for each range */
export function idsOfNumbers(numbers: readonly number[]): IdRanges {
  return idsFrom(
    chunksOf(numbers, 3).map(([client = 0, clock = 0, length = 0]) => ({
      client,
      clocks: [clock, clock + length],
    })),
  );
}

function latestOf(clashes: readonly Clash[]): readonly Clash[] {
  const isUpTo = (a: Dot, b: Dot): boolean => a.actor === b.actor && a.seq <= b.seq;
  const latestFirst = (a: Clash, b: Clash) =>
    compareDots(b[0], a[0]) || compareDots(b[1], a[1]) || b[2] - a[2] || Number(a[3]) - Number(b[3]);
  const latest: Clash[] = [];
  for (const one of clashes.toSorted(latestFirst))
    if (!latest.some(([a, b, , isLatent]) => isLatent === one[3] && isUpTo(one[0], a) && isUpTo(one[1], b)))
      latest.push(one);
  return latest;
}

/** @param removed the events that removals had seen */
export function conflictOfSaves({ clashes }: Saves, removed: VersionVector): FieldConflict | undefined {
  const open = clashes.filter(([a, b, lost, isLatent]) => {
    const left = [a, b].map((dot) => !includes(removed, dot));
    return isLatent ? left[lost] && !left[1 - lost] : left.includes(true);
  });
  if (open.length === 0) return undefined;
  const lost = open.flatMap(([a, b, at]) => [a, b][at] ?? []);
  return { path: [], kept: open.flatMap(([a, b]) => [a, b]), lost, isOfSaves: true };
}

export function encodeSaves({ recent, clashes }: Saves): Json {
  const encodeSave = (save: Save): Json => {
    const { dot, time, command, places, run, deleted, hidden } = save;
    const head = [encodeDot(dot), encodeTime(time), command, places, save.follows];
    return [...head, run.client, run.clocks, deleted, encodeIds(hidden)];
  };
  return [recent.map(encodeSave), clashes.map(([a, b, ...rest]) => [encodeDot(a), encodeDot(b), ...rest])];
}

export function decodeSaves(json: Json): Saves {
  const [recent = [], clashes = []] = storedArray(json).map((list) => storedArray(list).map(storedArray));
  const numbersIn = (list: Json | undefined): readonly number[] => storedArray(list).map(storedNumber);
  return {
    recent: recent.map(([dot, time, command, places, followed, client, clocks, deleted, hidden = null]) => ({
      dot: decodeDot(dot),
      time: decodeTime(time),
      command: storedNumber(command),
      places: storedArray(places).map((place) => numbersIn(place) as SavedPlace),
      follows: numbersIn(followed),
      run: { client: storedNumber(client), clocks: decodeRange(clocks) },
      deleted: storedArray(deleted).map(decodeRange),
      hidden: decodeIds(hidden),
    })),
    clashes: clashes.map(([a, b, lost, isLatent]) => [
      decodeDot(a),
      decodeDot(b),
      storedNumber(lost),
      isLatent === true,
    ]),
  };
}
