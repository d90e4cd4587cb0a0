/** What the event of a save carries about its edits. `text-saves.ts` explains why, and merges it. */
import { sameDot } from '../../clocks/dot.js';
import { emptyVector, encodeVector, withDot } from '../../clocks/version-vector.js';
import { sameValue } from '../../encoding/canonical-json.js';
import type { JsonObject } from '../../encoding/json.js';
import type { FieldChange } from '../../events/event.js';
import type { ClusterView, DecisionStamp } from '../policy.js';
import { widened, type Place } from './changed-places.js';
import { hashOf } from './hash-of.js';
import { overlapsIds, idsFrom } from './id-ranges.js';
import { hasPlaces } from './retried-insertions.js';
import { followedSavesMax, numbersPerSave, savedNumbersMax } from './text-bounds.js';
import type { TextContent } from './text-content.js';
import { rootOf } from './text-document.js';
import { idsOfNumbers, signatureOf, type Save, type SavedPlace } from './text-saves.js';

/** A creation and the save of an empty text both rely on this id. Creations do not clash with each other. */
const idOfEmptyText = [0, 2, 1];
export const carriedByCreation = { places: [[0, 0, 0, ...idOfEmptyText]] };

export function isSave(change: FieldChange): boolean {
  return (
    hasPlaces(change) && !sameValue((change.carried as JsonObject).places ?? null, carriedByCreation.places)
  );
}

/** The part of `carried` that lets all regions forget the stable saves; `undefined` if there are none. */
export function carriedStable(
  recent: readonly Save[],
  cluster: ClusterView | undefined,
): JsonObject | undefined {
  const stable = recent.filter(({ dot }) => cluster?.isStable(dot));
  if (stable.length === 0) return undefined;
  return { stable: encodeVector(stable.reduce((all, { dot }) => withDot(all, dot), emptyVector)) };
}

/**
 * The other parts of the `carried` of a save.
 *
 * @param content before the save
 * @param edits in ascending order, and none is empty
 */
export function carriedBySave(
  content: TextContent,
  recent: readonly Save[],
  edits: readonly Place[],
  { dot, cluster }: DecisionStamp,
): JsonObject {
  const unstable = recent.filter((save) => !cluster?.isStable(save.dot));
  const numbersLeft = unstable.reduce(
    (left, { places }) => left - numbersPerSave - places.flat().length,
    savedNumbersMax,
  );
  const idsBetween = idFinderOf(content);
  const places = placesOf(content.text, edits, idsBetween, numbersLeft);
  if (!places) {
    const isReplaced = (save: Save): boolean =>
      save.places.length === 0 &&
      save.dot.actor === dot.actor &&
      (save.command === 0 || !sameDot(save.dot, dot));
    return { places: [], ...(unstable.some(isReplaced) && { standsForEarlier: true }) };
  }
  // An insertion beside the characters of an attempt loses its place if another attempt hides them.
  const neighbours = idsOfNumbers(
    edits.flatMap(({ index, remove, insert }) =>
      insert === '' ? [] : [index - 1, index + remove].flatMap((at) => idsBetween(at, at + 1)),
    ),
  );
  // Neither a creation nor a save without places can be followed.
  const follows = unstable
    .filter((save) => (save.places[0]?.[0] ?? 0) !== 0 && !sameDot(save.dot, dot))
    .filter(({ run }) => !overlapsIds(neighbours, idsFrom([run])))
    .sort((a, b) => a.time.wallMillis - b.time.wallMillis)
    .slice(-followedSavesMax)
    .map(signatureOf);
  return { places, ...(follows.length > 0 && { follows }) };
}

/** @returns `undefined` if they need more numbers, or too much work */
function placesOf(
  text: string,
  edits: readonly Place[],
  idsBetween: IdFinder,
  numbersLeft: number,
): readonly SavedPlace[] | undefined {
  const places: SavedPlace[] = [];
  let lastLines: Place | undefined;
  let slidesLeft = slidesPerCharacterMax * text.length;
  for (const edit of edits) {
    const { index, remove } = edit;
    const [left, right] = slideOf(text, edit);
    const first = index - left;
    // Equal insertions are equal at their first place. Different ones at one index both show.
    const insert = (text.slice(first, index) + edit.insert).slice(0, edit.insert.length);
    const key = remove > 0 ? idsBetween(index, index + remove) : [idsBetween(first - 1, first + 1), insert];
    const range = { index: first, remove: left + remove + right, insert: '' };
    const lines = widened(text, insert === '' && left + right === 0 ? withoutOwnBreak(text, range) : range);
    const isSame = lines.index === lastLines?.index && lines.remove === lastLines.remove;
    // With the line breaks around them, which adjacent lines share.
    const ids = isSame ? [] : idsBetween(lines.index - 1, lines.index + lines.remove + 1);
    lastLines = lines;
    numbersLeft -= 3 + ids.length;
    slidesLeft -= left + right;
    if (numbersLeft < 0 || slidesLeft < 0) return undefined;
    places.push([
      hashOf(JSON.stringify(key)),
      hashOf(insert),
      insert.length,
      ...ids,
      ...(text === '' ? idOfEmptyText : []),
    ]);
  }
  return places;
}

/** Deleted lines take one line break along. That does not change the line on its other side. */
function withoutOwnBreak(text: string, deletion: Place): Place {
  const { index, remove } = deletion;
  const end = index + remove;
  if (text[end - 1] === '\n' && (text[index - 1] ?? '\n') === '\n')
    return { ...deletion, remove: remove - 1 };
  const leading = end === text.length ? (/^\r?\n/.exec(text.slice(index))?.[0].length ?? 0) : 0;
  return { ...deletion, index: index + leading, remove: remove - leading };
}

/** In a text that only repeats itself, each edit can slide from end to end. */
const slidesPerCharacterMax = 20;

/**
 * By how many characters an edit can move to each side, and still give the same text: "b " before "c" and
 * " b" after "a" both turn "a c" into "a b c". Two saves can find it at any of these places.
 */
function slideOf(text: string, { index, remove, insert }: Place): readonly [left: number, right: number] {
  if (remove > 0 && insert !== '') return [0, 0];
  const moved = insert || text.slice(index, index + remove);
  let [left, right] = [0, 0];
  while (text[index - 1 - left] === moved.at(-1 - (left % moved.length))) left += 1;
  while (text[index + remove + right] === moved[right % moved.length]) right += 1;
  const [first, end] = [index - left, index + remove + right];
  const passed = text.slice(first, index) + text.slice(index + remove, end);
  const passesLine = /\n[^\r\n]+\r?\n/.test(
    (first === 0 ? '\n' : '') + passed + (end === text.length ? '\n' : ''),
  );
  // If the places of a deletion all overlap, its own lines are enough, unless it may have meant another line.
  return left + right < remove && !passesLine ? [0, 0] : [left, right];
}

/** Finds the ids between two indexes: client, first clock and length, for each range. */
type IdFinder = (from: number, to: number) => readonly number[];

/**
 * The indexes before and after the text have an id of their own. A search begins where the last one ended.
 */
function idFinderOf({ orderedDocument }: TextContent): IdFinder {
  const runs = [{ client: 0, clock: 0, start: -1, length: 1 }];
  let start = 0;
  for (let item = rootOf(orderedDocument)._start; item !== null; item = item.right) {
    if (item.deleted) continue;
    const { id, length } = item;
    const last = runs.at(-1);
    // Regions can have split the same characters into different items.
    if (start > 0 && last?.client === id.client && last.clock + last.length === id.clock)
      last.length += length;
    else runs.push({ client: id.client, clock: id.clock, start, length });
    start += length;
  }
  runs.push({ client: 0, clock: 1, start, length: 1 });
  let at = 0;
  return (from, to) => {
    const ids: number[] = [];
    while (at > 0 && (runs[at]?.start ?? Infinity) > from) at -= 1;
    for (let run = runs[at]; run && run.start < to; run = runs[(at += 1)]) {
      const [first, end] = [Math.max(from, run.start), Math.min(to, run.start + run.length)];
      if (first < end) ids.push(run.client, run.clock + first - run.start, end - first);
    }
    return ids;
  };
}
