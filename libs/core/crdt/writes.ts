import { compareDots, dotKey, sameDot, type Dot } from '../clocks/dot.js';
import { encodeVector, includes, type VersionVector } from '../clocks/version-vector.js';
import { groupBy } from '../encoding/collections.js';
import { isObject, type Json } from '../encoding/json.js';
import { hasSeen, type Attempt, type EventStamp } from './policy.js';
import {
  decodeDot,
  decodeDots,
  decodeStoredVector,
  encodeDot,
  encodeDots,
  storedArray,
} from './state-codec.js';

/*
 * The writes at one place that nothing has replaced or removed: the values of a register, the adds of an element, or the marks that
 * say that a key or an entity exists. Lists are in order of dots, and usually have one write.
 *
 * Each attempt of a retried command is stored like any concurrent write. Attempts that wrote the same place are twins, and get a note
 * when they meet. A note takes nothing away, so the order of arrival cannot matter. Reads use the notes (PROTOCOL §5):
 *
 *     all twins are there ───────────► the latest one shows
 *     a twin is replaced or removed ─► the others are hidden
 */

export interface Write {
  readonly dot: Dot;
  readonly twins?: Twins | undefined;
}

interface Twins {
  /** All attempts that wrote the place, including this one, in order of time. */
  readonly dots: readonly Dot[];
  /** The context of this attempt. */
  readonly context: VersionVector;
}

/** The writes that an event does not replace or remove. */
export function unseenBy<One extends Write>(writes: readonly One[], event: EventStamp): readonly One[] {
  return writes.filter(({ dot }) => !hasSeen(event, dot));
}

export function withWrite<One extends Write>(writes: readonly One[], added: One): readonly One[] {
  return writes.length === 0 ? [added] : [...writes, added].sort((a, b) => compareDots(a.dot, b.dot));
}

/** The marks after an event that writes their place. A mark is a write without a value. */
export function withMark(marks: readonly Write[], event: EventStamp): readonly Write[] {
  return withWrite(unseenBy(marks, event), { dot: event.dot });
}

/** Notes the twins of stored writes. @param attempts those of one command that wrote the place, in order of time */
export function linkTwins<One extends Write>(
  writes: readonly One[],
  attempts: readonly Pick<Attempt<unknown>, 'event'>[],
): readonly One[] {
  if (attempts.length < 2) return writes;
  const dots = attempts.map(({ event }) => event.dot);
  return writes.map((write) => {
    const own = attempts.find(({ event }) => sameDot(event.dot, write.dot));
    return own ? { ...write, twins: { dots, context: own.event.context } } : write;
  });
}

/** The writes that reads show: those that are not hidden, and of twins only the latest. */
export function shownWrites<One extends Write>(writes: readonly One[]): readonly One[] {
  if (!hasTwins(writes)) return writes;
  const left = withoutHidden(writes);
  const isLeft = lookupOf(left);
  return left.filter(({ dot, twins }) => {
    const latest = twins?.dots.findLast(isLeft);
    return latest === undefined || sameDot(latest, dot);
  });
}

export function hasShownWrite(writes: readonly Write[]): boolean {
  return shownWrites(writes).length > 0;
}

/** Leaves out the writes of which a twin was replaced or removed. */
export function withoutHidden<One extends Write>(writes: readonly One[]): readonly One[] {
  if (!hasTwins(writes)) return writes;
  const isStored = lookupOf(writes);
  const goneTwinsOf = ({ twins }: Write): readonly Dot[] =>
    twins?.dots.filter((twin) => !isStored(twin)) ?? [];
  const stale = writes.filter((write) => goneTwinsOf(write).length > 0);
  // us executed A and then B, and eu B and then A. The two writes that are left have replaced each other's twins: they are concurrent.
  // A third write whose twin they have replaced stays hidden, because it has replaced no twin itself.
  let crosswise: readonly One[] = stale;
  for (let before: readonly One[] = []; before.length !== crosswise.length;) {
    before = crosswise;
    crosswise = before.filter(
      (write) =>
        goneTwinsOf(write).every((twin) => before.some((other) => sawOnlyTwin(other, twin, write.dot))) &&
        before.some((other) => goneTwinsOf(other).some((twin) => sawOnlyTwin(write, twin, other.dot))),
    );
  }
  const hidden = new Set(stale);
  for (const write of crosswise) hidden.delete(write);
  return writes.filter((write) => !hidden.has(write));
}

/** As `hasWrite`, for many dots. A multi-value register can have thousands of writes. */
function lookupOf(writes: readonly Write[]): (dot: Dot) => boolean {
  const keys = new Set(writes.map(({ dot }) => dotKey(dot)));
  return (dot) => keys.has(dotKey(dot));
}

function hasTwins(writes: readonly Write[]): boolean {
  return writes.some(({ twins }) => twins !== undefined);
}

function sawOnlyTwin({ twins }: Write, twin: Dot, write: Dot): boolean {
  return twins !== undefined && includes(twins.context, twin) && !includes(twins.context, write);
}

export function hasWrite(writes: readonly Write[], dot: Dot): boolean {
  return writes.some((write) => sameDot(write.dot, dot));
}

/** Groups attempts by map key or set element. Keeps a key only if the added attempt and a second attempt have changed it. */
export function attemptsByKey<Change>(
  attempts: readonly Attempt<Change>[],
  keyOf: (change: Change) => string,
): readonly (readonly [key: string, attempts: readonly Attempt<Change>[]])[] {
  const grouped = attempts.map((attempt) => ({ attempt, byKey: groupBy(attempt.changes, keyOf) }));
  const keys = grouped.find(({ attempt }) => attempt.isAdded)?.byKey.keys() ?? [];
  return [...keys].flatMap((key) => {
    const atKey = grouped.flatMap(({ attempt, byKey }) => {
      const changes = byKey.get(key);
      return changes ? { ...attempt, changes } : [];
    });
    return atKey.length > 1 ? [[key, atKey] as const] : [];
  });
}

/** @param parts what a policy stores of the write besides its dot and its twins */
export function encodeWrite({ dot, twins }: Write, ...parts: readonly Json[]): Json {
  return twins ? [encodeDot(dot), ...parts, encodeTwins(twins)] : [encodeDot(dot), ...parts];
}

/** @param decodeParts reads the `partCount` parts of `encodeWrite` */
export function decodeWrites<Parts>(
  json: Json,
  partCount: number,
  decodeParts: (...parts: readonly (Json | undefined)[]) => Parts,
): readonly (Write & Parts)[] {
  return storedArray(json).map((entry) => {
    const [dot, ...parts] = storedArray(entry);
    const write = { dot: decodeDot(dot), ...decodeParts(...parts) };
    const twins = parts[partCount];
    return twins === undefined ? write : { ...write, twins: decodeTwins(twins) };
  });
}

/** Without twins, marks are stored as their dots. */
export function encodeMarks(marks: readonly Write[]): Json {
  if (hasTwins(marks)) return { linked: marks.map((mark) => encodeWrite(mark)) };
  return encodeDots(marks.map(({ dot }) => dot));
}

export function decodeMarks(json: Json | undefined): readonly Write[] {
  if (!isObject(json)) return decodeDots(json).map((dot) => ({ dot }));
  return decodeWrites(json.linked ?? null, 0, () => ({}));
}

export function encodeTwins({ dots, context }: Twins): Json {
  return [dots.map(encodeDot), encodeVector(context)];
}

export function decodeTwins(json: Json): Twins {
  const [dots, context] = storedArray(json);
  return { dots: storedArray(dots).map(decodeDot), context: decodeStoredVector(context) };
}
