/**
 * The log of a strong shard. Its rules are those of Raft (Ongaro and Ousterhout, 2014), with these terms:
 *
 * | here             | in Raft                                    | file          |
 * | ---------------- | ------------------------------------------ | ------------- |
 * | epoch            | term                                       | epoch.ts      |
 * | term start       | the no-op entry that begins a term         | strong-log.ts |
 * | position         | index and term of the last entry           | strong-log.ts |
 * | promise, ack     | responses to RequestVote and AppendEntries | promises.ts   |
 * | decided          | committed                                  | promises.ts   |
 * | membership       | configuration                              | membership.ts |
 *
 * Two things differ. Each leader writes its entries into its own stream of events, which is replicated like
 * any other, so the log consists of parts of several streams. And regions vote for a candidate whose log is
 * behind: it continues from the most up-to-date log among its voters, after it has fetched the missing
 * entries.
 *
 * A stream is never truncated. Instead, each term start refers to the last entry that it keeps, and the log
 * is read backwards along these references:
 *
 *     stream of us, epoch 1:   start ── 2 ── 3 ── 4        4 stays stored, and is discarded
 *                                            ▲
 *     stream of eu, epoch 2:                 └── start ── 2
 *
 * Invariants:
 * - An epoch has at most one term start, and so one leader.
 * - `previousEpoch` is below `epoch`, so every walk backwards ends.
 * - An event that is decided or discarded keeps that status.
 */

import type { Actor } from '../clocks/dot.js';
import type { VersionVector } from '../clocks/version-vector.js';
import { compareEpochs, formatEpoch, isAbove, noEpoch, sameEpoch, type Epoch } from './epoch.js';

/**
 * The first entry of an epoch (a term in Raft). It names the position in the log that the epoch continues
 * from, like `prevLogTerm` and `prevLogIndex` in Raft's AppendEntries. Once it is decided, all entries of the
 * previous epoch after `previousSeq` are discarded (PROTOCOL §8).
 */
export interface TermStart {
  readonly epoch: Epoch;
  /** The only actor that may write in the epoch. */
  readonly leader: Actor;
  /** Seq of this entry in the leader's stream. */
  readonly seq: number;
  /** The epoch that this one continues from, or `noEpoch` for the first epoch of a shard. */
  readonly previousEpoch: Epoch;
  /** Last valid seq in the stream of the previous leader; 0 for the first epoch. */
  readonly previousSeq: number;
}

/** A position in the strong log: a seq in the stream of the epoch's leader. */
export interface Position {
  readonly epoch: Epoch;
  readonly seq: number;
}

export const noPosition: Position = { epoch: noEpoch, seq: 0 };

/** Orders by epoch first, then by seq: Raft's rule for the more up-to-date log. */
export function comparePositions(a: Position, b: Position): number {
  return compareEpochs(a.epoch, b.epoch) || a.seq - b.seq;
}

export function reaches(position: Position, goal: Position): boolean {
  return comparePositions(position, goal) >= 0;
}

/**
 * The stored term starts of a shard, by epoch.
 *
 * A shard keeps the term start of every leader election, in Postgres and in memory. Nothing deletes them, so
 * very many elections slow its consensus.
 */
export type TermStarts = ReadonlyMap<string, TermStart>;

export const noTermStarts: TermStarts = new Map();

/** Adds a term start. A second one for the same epoch is ignored; correct regions never write one. */
export function withTermStart(termStarts: TermStarts, termStart: TermStart): TermStarts {
  const key = formatEpoch(termStart.epoch);
  return termStarts.has(key) ? termStarts : new Map(termStarts).set(key, termStart);
}

export function findTermStart(termStarts: TermStarts, epoch: Epoch): TermStart | undefined {
  return termStarts.get(formatEpoch(epoch));
}

/** Last stored seq of an actor in the shard. */
export type StoredSeq = (actor: Actor) => number;

/** The first missing part of a log: entries of a leader, up to a seq, or a term start. */
export type LogGap =
  | { readonly kind: 'tail'; readonly actor: Actor; readonly upTo: number }
  | { readonly kind: 'term-start'; readonly epoch: Epoch };

/** Finds what is missing between the start of the log and `termStart`; `undefined` if the log is complete. */
export function findLogGap(
  termStarts: TermStarts,
  termStart: TermStart,
  stored: StoredSeq,
): LogGap | undefined {
  let current = termStart;
  while (!sameEpoch(current.previousEpoch, noEpoch)) {
    const previous = findTermStart(termStarts, current.previousEpoch);
    if (!previous || !isAbove(current.epoch, previous.epoch))
      return { kind: 'term-start', epoch: current.previousEpoch };
    if (stored(previous.leader) < current.previousSeq)
      return { kind: 'tail', actor: previous.leader, upTo: current.previousSeq };
    current = previous;
  }
  return undefined;
}

/**
 * The last position of the log that is stored completely: the term start, the entries of its leader up to
 * `seq`, and everything before them.
 */
export function positionOf(termStarts: TermStarts, stored: StoredSeq): Position {
  let best = noPosition;
  for (const termStart of termStarts.values()) {
    const here = { epoch: termStart.epoch, seq: stored(termStart.leader) };
    if (here.seq < termStart.seq || !isAbove(here.epoch, best.epoch)) continue;
    if (findLogGap(termStarts, termStart, stored) === undefined) best = here;
  }
  return best;
}

/** The most up-to-date of these positions. A new leader continues from it. */
export function greatestPosition(positions: readonly Position[]): Position {
  return positions.reduce((best, position) => (reaches(position, best) ? position : best), noPosition);
}

/** Creates the term start of a new leader that continues from `adopted`. */
export function createTermStart(
  termStarts: TermStarts,
  adopted: Position,
  own: Pick<TermStart, 'epoch' | 'leader' | 'seq'>,
): TermStart {
  const previous = findTermStart(termStarts, adopted.epoch);
  return { ...own, previousEpoch: previous?.epoch ?? noEpoch, previousSeq: previous ? adopted.seq : 0 };
}

/**
 * The last seq of each leader in the log that ends at a position. Together these entries are the whole strong
 * log.
 */
export function logVector(termStarts: TermStarts, { epoch, seq }: Position): VersionVector {
  const vector = new Map<Actor, number>();
  let last = seq;
  for (let current = findTermStart(termStarts, epoch); current;) {
    vector.set(current.leader, Math.max(last, vector.get(current.leader) ?? 0));
    last = current.previousSeq;
    const previous = findTermStart(termStarts, current.previousEpoch);
    current = previous && isAbove(current.epoch, previous.epoch) ? previous : undefined;
  }
  return vector;
}

/**
 * The term starts of the log that ends at a decided position, oldest first. It begins later if one of them is
 * not stored.
 */
export function decidedTermStarts(termStarts: TermStarts, decided: Position): readonly TermStart[] {
  const log: TermStart[] = [];
  for (let current = findTermStart(termStarts, decided.epoch); current;) {
    log.unshift(current);
    const previous = findTermStart(termStarts, current.previousEpoch);
    current = previous && isAbove(current.epoch, previous.epoch) ? previous : undefined;
  }
  return log;
}

export interface StrongEvent {
  readonly epoch: Epoch;
  readonly actor: Actor;
  readonly seq: number;
}

/**
 * `decided`: permanently part of the log (committed in Raft). `discarded`: permanently excluded by a later
 * leader.
 */
export type LogStatus = 'decided' | 'undecided' | 'discarded';

/**
 * The status of a stored strong event. It follows the log back from the last decided position that is known.
 * A term start that is not decided yet has no influence.
 */
export function statusOf(termStarts: TermStarts, decided: Position, event: StrongEvent): LogStatus {
  const newest = findTermStart(termStarts, decided.epoch);
  if (!newest || decided.seq < newest.seq || isAbove(event.epoch, newest.epoch)) return 'undecided';
  let current = newest;
  let last = decided.seq;
  for (;;) {
    if (sameEpoch(event.epoch, current.epoch))
      return statusWithinEpoch(current, last, event, current === newest);
    if (isAbove(event.epoch, current.epoch) || sameEpoch(current.previousEpoch, noEpoch)) return 'discarded';
    const previous = findTermStart(termStarts, current.previousEpoch);
    if (!previous || !isAbove(current.epoch, previous.epoch)) return 'undecided';
    last = current.previousSeq;
    current = previous;
  }
}

/**
 * Whether an event that is no longer undecided was decided. Every later log contains a decided event and none
 * contains a discarded one, so the latest term start whose log reaches back to the event's epoch gives the
 * answer.
 */
export function wasDecided(termStarts: TermStarts, event: StrongEvent): boolean {
  const newestFirst = [...termStarts.values()].sort((a, b) => compareEpochs(b.epoch, a.epoch));
  for (const { epoch } of newestFirst) {
    const status = statusOf(termStarts, { epoch, seq: Infinity }, event);
    if (status !== 'undecided') return status === 'decided';
  }
  return false;
}

/**
 * Whether an event proves that decided entries are lost. A leader writes only after its term start is
 * decided, and no election discards a decided entry. So the term start of an event is discarded only if the
 * log itself was lost.
 */
export function isOfLostTerm(termStarts: TermStarts, decided: Position, event: StrongEvent): boolean {
  const termStart = findTermStart(termStarts, event.epoch);
  if (termStart?.leader !== event.actor) return false;
  return statusOf(termStarts, decided, { ...event, seq: termStart.seq }) === 'discarded';
}

function statusWithinEpoch(
  termStart: TermStart,
  last: number,
  event: StrongEvent,
  isNewest: boolean,
): LogStatus {
  // Only the leader can write strong events. An event of another actor was never part of the log.
  if (event.actor !== termStart.leader || event.seq < termStart.seq) return 'discarded';
  if (event.seq <= last) return 'decided';
  return isNewest ? 'undecided' : 'discarded';
}
