import { compareDots, dotKey, sameDot, type Dot } from '../clocks/dot.js';
import { encodeVector, includes, type VersionVector } from '../clocks/version-vector.js';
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
 * The writes at one place that nothing has replaced or removed: the values of a register, the adds of an
 * element, or the marks that say that a key or an entity exists. Each write has the dot of its event, which
 * is the event's id. A new event replaces the writes that it has seen, and concurrent writes stay side by
 * side.
 *
 * The problem: a client can retry a command in a second region that has not received the first event. The
 * command then has two events, its attempts, but must take effect once. If each region dropped the attempt
 * that arrived second, the regions would keep different ones.
 *
 * The idea: store each attempt like any concurrent write, and link the attempts that wrote the same place. A
 * link takes nothing away, so the order of arrival cannot matter. Reads follow the links (PROTOCOL §5):
 *
 *     all attempts are there ────────────► the latest one shows
 *     an attempt is replaced or removed ─► the others are hidden
 *
 * For example, a client adds tea in us, retries in eu, and removes the tea in eu. The add from us arrives
 * later and is stored. Its link refers to the removed add, so the tea does not return.
 *
 * Invariants:
 * - A list is in order of dots. It usually has one write.
 * - `attempts.dots` has at least two dots, including that of the write itself. A dot stays there when its
 *   write leaves the list.
 */

export interface Write {
  readonly dot: Dot;
  /** The link to the attempts of the command, if several of them wrote this place. */
  readonly attempts?: LinkedAttempts | undefined;
}

interface LinkedAttempts {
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

/**
 * Links the stored writes of one command to all its attempts.
 *
 * @param attempts those of one command that wrote the place, in order of time
 */
export function linkWrites<One extends Write>(
  writes: readonly One[],
  attempts: readonly Pick<Attempt<unknown>, 'event'>[],
): readonly One[] {
  if (attempts.length < 2) return writes;
  const dots = attempts.map(({ event }) => event.dot);
  return writes.map((write) => {
    const own = attempts.find(({ event }) => sameDot(event.dot, write.dot));
    return own ? { ...write, attempts: { dots, context: own.event.context } } : write;
  });
}

/**
 * The writes that reads show: those that are not hidden, and only the latest attempt of a retried command.
 */
export function shownWrites<One extends Write>(writes: readonly One[]): readonly One[] {
  if (!hasRetriedWrite(writes)) return writes;
  const left = withoutHidden(writes);
  const isLeft = lookupOf(left);
  return left.filter(({ dot, attempts }) => {
    const latest = attempts?.dots.findLast(isLeft);
    return latest === undefined || sameDot(latest, dot);
  });
}

export function hasShownWrite(writes: readonly Write[]): boolean {
  return shownWrites(writes).length > 0;
}

/**
 * Leaves out a write if another attempt of its command was replaced or removed.
 *
 * An attempt has replaced the earlier writes of its region, so a removal can remove too much. us adds tea
 * twice. eu retries the second add, and removes the tea. The tea is gone, although eu never saw the first
 * add.
 *
 * A hidden attempt stays in the row until its field is written again.
 */
export function withoutHidden<One extends Write>(writes: readonly One[]): readonly One[] {
  if (!hasRetriedWrite(writes)) return writes;
  const isStored = lookupOf(writes);
  const goneAttemptsOf = ({ attempts }: Write): readonly Dot[] =>
    attempts?.dots.filter((attempt) => !isStored(attempt)) ?? [];
  const stale = writes.filter((write) => goneAttemptsOf(write).length > 0);
  const hidden = new Set<Write>(stale);
  for (const write of retriedInOppositeOrders(stale, goneAttemptsOf)) hidden.delete(write);
  return writes.filter((write) => !hidden.has(write));
}

/**
 * Finds the writes that have only replaced each other's attempts. Two commands A and B set one register, and
 * both are retried:
 *
 *     us:  A₁ ──► B₁      B₁ replaces A₁
 *     eu:  B₂ ──► A₂      A₂ replaces B₂
 *
 * B₁ and A₂ are left, and each has an attempt that is gone. Hiding both would empty the register, although no
 * client has removed its value. So both show, as concurrent writes.
 *
 * A write belongs to the result if other writes of the result have replaced all its gone attempts, and it has
 * replaced one of theirs. Leaving out one write can disqualify another, so the filter repeats until it leaves
 * out nothing.
 *
 * Opposite orders can give a result that no single order gives:
 * - For an add and a delete, `onDelete` decides instead of time, without a conflict.
 * - Two writes of a whole text can delete each other's characters.
 * - Two writes that set a grow-only counter to 5 can give 10.
 * - A third retried write that lies between the two is concurrent with both, so it can return even after a
 *   delete.
 *
 * @param stale the stored writes of which another attempt is gone
 */
function retriedInOppositeOrders(
  stale: readonly Write[],
  goneAttemptsOf: (write: Write) => readonly Dot[],
): readonly Write[] {
  let candidates = stale;
  const wasReplacedByCandidates = (write: Write): boolean =>
    goneAttemptsOf(write).every((gone) => candidates.some((other) => sawOnly(other, gone, write.dot)));
  const hasReplacedCandidate = (write: Write): boolean =>
    candidates.some((other) => goneAttemptsOf(other).some((gone) => sawOnly(write, gone, other.dot)));
  for (;;) {
    const left = candidates.filter((write) => wasReplacedByCandidates(write) && hasReplacedCandidate(write));
    if (left.length === candidates.length) return left;
    candidates = left;
  }
}

/** Builds a faster `hasWrite` for many lookups. A multi-value register can have thousands of writes. */
function lookupOf(writes: readonly Write[]): (dot: Dot) => boolean {
  const keys = new Set(writes.map(({ dot }) => dotKey(dot)));
  return (dot) => keys.has(dotKey(dot));
}

function hasRetriedWrite(writes: readonly Write[]): boolean {
  return writes.some(({ attempts }) => attempts !== undefined);
}

/** Whether a retried write had seen one attempt of another command, but not a second attempt. */
function sawOnly({ attempts }: Write, seen: Dot, unseen: Dot): boolean {
  return attempts !== undefined && includes(attempts.context, seen) && !includes(attempts.context, unseen);
}

export function hasWrite(writes: readonly Write[], dot: Dot): boolean {
  return writes.some((write) => sameDot(write.dot, dot));
}

/**
 * Groups attempts by map key or set element. Keeps a key only if the added attempt and a second attempt have
 * changed it.
 *
 * Attempts can make different changes, for example if each writes a whole set. A key that only one attempt
 * has changed gets no link, so it stays when the other attempt is removed.
 */
export function attemptsByKey<Change>(
  attempts: readonly Attempt<Change>[],
  keyOf: (change: Change) => string,
): readonly (readonly [key: string, attempts: readonly Attempt<Change>[]])[] {
  const grouped = attempts.map((attempt) => ({ attempt, byKey: Map.groupBy(attempt.changes, keyOf) }));
  const keys = grouped.find(({ attempt }) => attempt.isAdded)?.byKey.keys() ?? [];
  return [...keys].flatMap((key) => {
    const atKey = grouped.flatMap(({ attempt, byKey }) => {
      const changes = byKey.get(key);
      return changes ? { ...attempt, changes } : [];
    });
    return atKey.length > 1 ? [[key, atKey] as const] : [];
  });
}

/** @param parts what a policy stores of the write besides its dot and its attempts */
export function encodeWrite({ dot, attempts }: Write, ...parts: readonly Json[]): Json {
  return attempts ? [encodeDot(dot), ...parts, encodeAttempts(attempts)] : [encodeDot(dot), ...parts];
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
    const attempts = parts[partCount];
    return attempts === undefined ? write : { ...write, attempts: decodeAttempts(attempts) };
  });
}

/** Encodes marks as their dots alone, unless one is linked to other attempts. */
export function encodeMarks(marks: readonly Write[]): Json {
  if (hasRetriedWrite(marks)) return { linked: marks.map((mark) => encodeWrite(mark)) };
  return encodeDots(marks.map(({ dot }) => dot));
}

export function decodeMarks(json: Json | undefined): readonly Write[] {
  if (!isObject(json)) return decodeDots(json).map((dot) => ({ dot }));
  return decodeWrites(json.linked ?? null, 0, () => ({}));
}

export function encodeAttempts({ dots, context }: LinkedAttempts): Json {
  return [dots.map(encodeDot), encodeVector(context)];
}

export function decodeAttempts(json: Json): LinkedAttempts {
  const [dots, context] = storedArray(json);
  return { dots: storedArray(dots).map(decodeDot), context: decodeStoredVector(context) };
}
