import library from '@jest/diff-sequences';
import { getOrPut } from '../../encoding/collections.js';
import { isWithinPair } from '../../policies/text.js';
import { comparedLengthMax, comparisonStepsPerCharacter, stepsPer } from './text-bounds.js';

/*
 * The problem: a saved text is one splice, from its first changed character to its last. That splice also
 * replaces the unchanged words between them, so a concurrent edit of those words loses its place.
 *
 * The idea: compare the old and the new characters by lines, and then the changed lines by words (Myers, "An
 * O(ND) Difference Algorithm and Its Variations", 1986):
 *
 *     We        meet on Monday, and Ada brings teh cake.
 *     All of us meet on Monday, and Ada brings the cake.     ─►  two places
 *
 * Whitespace is never a token. Otherwise a few equal spaces could outweigh an unchanged word.
 *
 * All attempts of a command must find the same places, or the text can show the insertions of both
 * (`retried-insertions.ts`). So nothing here depends on time or on a dictionary, and the tests
 * have fixed examples that an update of the library must not change.
 */

/** The library has only the types of its CommonJS build. */
const diffSequences = library as unknown as typeof library.default;

/** Replaces `remove` UTF-16 code units at an index of the old text. */
export interface Place {
  readonly index: number;
  readonly remove: number;
  readonly insert: string;
}

export interface ComparisonOptions {
  /**
   * True if the splice was computed from a whole text. Its ends are then arbitrary, so its lines are compared
   * whole. Any other splice changes nothing outside of its range.
   */
  readonly isComputed: boolean;
  /** The protocol version. Until the switch to 3, a retry in a region of 0.2 must find the same places. */
  readonly version: 2 | 3;
  readonly placesMax: number;
  readonly stepsMax: number;
}

export interface ChangedPlaces {
  /** In ascending order. */
  readonly places: readonly Place[];
  readonly steps: number;
}

/** The most characters that are added at each end of a splice to complete its lines. */
const contextMax = 1_000;
const linePattern = /[^ \t\r\n][^\r\n]*/g;
/** A word of a script with spaces, or one other character. */
const word = /[\w\u00c0-\u0dff\u10a0-\u135f\u1e00-\u1fff\uac00-\ud7af]+|[^ \t\r\n]/gu;
/**
 * What belongs to the character before it: a mark, a skin tone, the tag of a flag, or a joined emoji. A newer
 * Node can know further marks.
 */
const attached = String.raw`[\p{M}\p{EMod}\u{e0020}-\u{e007f}]|\u200d[^ \t\r\n]`;
const wordPatterns = {
  2: word,
  3: new RegExp(String.raw`(?:\p{RI}{2}|${word.source})(?:${attached})*`, 'gu'),
};

/** The places that a splice really changes. Beyond a bound, those are its lines, or the splice itself. */
export function changedPlaces(text: string, splice: Place, options: ComparisonOptions): ChangedPlaces {
  const { isComputed, version, placesMax, stepsMax } = options;
  if (placesMax < 1 || Math.max(splice.remove, splice.insert.length) > comparedLengthMax)
    return { places: [splice], steps: 0 };
  const whole = isComputed ? widened(text, splice) : splice;
  const length = whole.remove + whole.insert.length;
  const comparison = new Comparison(text, Math.min(stepsMax, comparisonStepsPerCharacter * length));
  const lines = comparison.split(whole, linePattern);
  const words = lines?.flatMap((some) => comparison.split(some, wordPatterns[version]) ?? some);
  const places = version === 3 && words && words.length > placesMax ? lines : words;
  if (!places || places.length > placesMax) return { places: [splice], steps: comparison.steps };
  return { places, steps: comparison.steps + places.length * stepsPer.place };
}

/** The same edit as a replacement of whole lines. */
export function widened(text: string, { index, remove, insert }: Place): Place {
  let [start, end] = [index, index + remove];
  while (start > 0 && index - start < contextMax && text[start - 1] !== '\n') start -= 1;
  while (end < text.length && end - index - remove < contextMax && text[end] !== '\n') end += 1;
  if (isWithinPair(text, start)) start -= 1;
  if (isWithinPair(text, end)) end += 1;
  return {
    index: start,
    remove: end - start,
    insert: text.slice(start, index) + insert + text.slice(index + remove, end),
  };
}

/** A line or a word. Equal ones have the same code. */
interface Token {
  readonly code: number;
  readonly start: number;
  readonly end: number;
}

/** An unchanged token in the old and in the new text. */
type Pair = readonly [old: Token, kept: Token];

function equalInPlace(a: readonly Token[], b: readonly Token[]): readonly Pair[] {
  const pairs: Pair[] = [];
  for (const [at, old] of a.entries()) if (old.code === b[at]?.code) pairs.push([old, b[at]]);
  return pairs;
}

function sharedWith(tokens: readonly Token[], others: readonly Token[]): readonly Token[] {
  const codes = new Set(others.map(({ code }) => code));
  return tokens.filter(({ code }) => codes.has(code));
}

/** The library can only be stopped by an exception. */
const outOfSteps = new Error('the comparison has no steps left');

class Comparison {
  steps = 0;

  constructor(
    private readonly text: string,
    private readonly stepsMax: number,
  ) {}

  /** The parts of a place between its unchanged tokens; `undefined` if the steps do not suffice. */
  split(place: Place, pattern: RegExp): readonly Place[] | undefined {
    if (place.remove === 0 || place.insert === '') return [place];
    if (this.steps > this.stepsMax) return undefined;
    const [from, to] = [this.text.slice(place.index, place.index + place.remove), place.insert];
    const places: Place[] = [];
    let [start, newStart] = [0, 0];
    const addGap = (end: number, newEnd: number): void => {
      const [removed, insert] = [from.slice(start, end), to.slice(newStart, newEnd)];
      if (removed !== insert) places.push(trimmed(place.index + start, removed, insert));
    };
    try {
      const codes = new Map<string, number>();
      const tokensOf = (text: string): readonly Token[] => this.tokensOf(text, pattern, codes);
      for (const [old, kept] of this.unchangedTokens(tokensOf(from), tokensOf(to))) {
        addGap(old.start, kept.start);
        [start, newStart] = [old.end, kept.end];
      }
    } catch (error) {
      if (error === outOfSteps) return undefined;
      throw error;
    }
    addGap(from.length, to.length);
    return places;
  }

  private tokensOf(text: string, pattern: RegExp, codes: Map<string, number>): readonly Token[] {
    const tokens: Token[] = [];
    for (const { 0: token, index: start } of text.matchAll(pattern)) {
      this.count(stepsPer.token);
      tokens.push({ code: getOrPut(codes, token, () => codes.size), start, end: start + token.length });
    }
    return tokens;
  }

  /**
   * Repeated tokens allow several longest results. This prefers the one in which tokens keep their distance
   * from an end. So "0 0 0" to "1 0 0" replaces the first 0, and does not delete the last.
   */
  private unchangedTokens(a: readonly Token[], b: readonly Token[]): readonly Pair[] {
    const shorter = Math.min(a.length, b.length);
    let [head, tail] = [0, 0];
    while (head < shorter && a[head]?.code === b[head]?.code) head += 1;
    while (head + tail < shorter && a.at(-1 - tail)?.code === b.at(-1 - tail)?.code) tail += 1;
    const [restA, restB] = [a.slice(head, a.length - tail), b.slice(head, b.length - tail)];
    const longest = this.longestCommon(restA, restB);
    const inPlace = restA.length === restB.length ? equalInPlace(restA, restB) : [];
    return [
      ...equalInPlace(a.slice(0, head), b),
      ...(inPlace.length === longest.length ? inPlace : longest),
      ...equalInPlace(a.slice(a.length - tail), b.slice(b.length - tail)),
    ];
  }

  /**
   * Myers takes quadratic time in the number of differences. Most of them are tokens that only one side has,
   * so it does not get those.
   */
  private longestCommon(allA: readonly Token[], allB: readonly Token[]): readonly Pair[] {
    const [a, b] = [sharedWith(allA, allB), sharedWith(allB, allA)];
    const pairs: Pair[] = [];
    const isEqual = (i: number, j: number): boolean => {
      this.count(1);
      return (a[i] as Token).code === (b[j] as Token).code;
    };
    diffSequences(a.length, b.length, isEqual, (count, i, j) => {
      for (let at = 0; at < count; at += 1) pairs.push([a[i + at] as Token, b[j + at] as Token]);
    });
    return pairs;
  }

  private count(steps: number): void {
    this.steps += steps;
    if (this.steps > this.stepsMax) throw outOfSteps;
  }
}

/**
 * Leaves out the unchanged whitespace at both ends. A changed word is replaced whole, so two concurrent
 * changes of it give two readable words. A word that only grows is kept: a form that saves while its user
 * types would otherwise add items with each save.
 */
function trimmed(index: number, removed: string, insert: string): Place {
  const isEqualSpace = (at: number, newAt: number): boolean =>
    removed[at] === insert[newAt] && ' \t\r\n'.includes(removed[at] as string);
  let [start, end, newEnd] = [0, removed.length, insert.length];
  while (start < end && start < newEnd && isEqualSpace(start, start)) start += 1;
  for (; start < end && start < newEnd && isEqualSpace(end - 1, newEnd - 1); end -= 1) newEnd -= 1;
  if (end <= newEnd && insert.startsWith(removed.slice(0, end))) start = end;
  return { index: index + start, remove: end - start, insert: insert.slice(start, newEnd) };
}
