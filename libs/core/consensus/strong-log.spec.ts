import { describe, expect, it } from 'vitest';
import { compareEpochs, formatEpoch, nextEpoch, noEpoch, parseEpoch, type Epoch } from './epoch.js';
import {
  greatestPosition,
  findLogGap,
  statusOf,
  noTermStarts,
  noPosition,
  createTermStart,
  positionOf,
  wasDecided,
  withTermStart,
  type TermStart,
  type Position,
} from './strong-log.js';

const epoch = (counter: number): Epoch => ({ membership: 1, counter });
const at = (counter: number, seq: number): Position => ({ epoch: epoch(counter), seq });
const first: TermStart = { epoch: epoch(1), leader: 'us', seq: 1, previousEpoch: noEpoch, previousSeq: 0 };
/** Discards epoch 1 from us:50 on. */
const second: TermStart = { epoch: epoch(2), leader: 'eu', seq: 3, previousEpoch: epoch(1), previousSeq: 49 };
/** Another leader that continued from epoch 1, and was preempted. */
const preempted: TermStart = {
  epoch: epoch(3),
  leader: 'ap',
  seq: 7,
  previousEpoch: epoch(1),
  previousSeq: 50,
};
const fourth: TermStart = { epoch: epoch(4), leader: 'us', seq: 60, previousEpoch: epoch(2), previousSeq: 9 };
const termStarts = [first, second, preempted, fourth].reduce(withTermStart, noTermStarts);
const stores =
  (seqs: Readonly<Record<string, number>>) =>
  (actor: string): number =>
    seqs[actor] ?? 0;

describe('epochs', () => {
  it('are ordered by membership, then by counter, and round-trip as text', () => {
    expect(compareEpochs({ membership: 1, counter: 9 }, { membership: 2, counter: 1 })).toBeLessThan(0);
    expect(parseEpoch(formatEpoch(epoch(12)))).toEqual(epoch(12));
    expect(parseEpoch(formatEpoch(noEpoch))).toEqual(noEpoch);
    for (const text of ['1', '1.', '0.1', '1.01', '-1.2', '1.99999999999999999', '2147483648.1']) {
      expect(parseEpoch(text)).toBeUndefined();
    }
    expect(nextEpoch(noEpoch, 1)).toEqual(epoch(1));
    expect(nextEpoch(epoch(4), 1)).toEqual(epoch(5));
    expect(nextEpoch(epoch(4), 2)).toEqual({ membership: 2, counter: 1 });
  });

  it('INV-14: that follow an accepted epoch are accepted', () => {
    for (const text of ['1.9007199254740990', '1.9007199254740991', '2147483647.9007199254740991']) {
      const latest = parseEpoch(text);
      expect(latest).toBeDefined();
      const next = latest && nextEpoch(latest, latest.membership);
      if (next) expect(parseEpoch(formatEpoch(next))).toEqual(next);
      else expect(latest?.counter).toBe(Number.MAX_SAFE_INTEGER);
    }
    for (const text of [`1.${2 ** 53}`, `${Number.MAX_SAFE_INTEGER}.1`])
      expect(parseEpoch(text)).toBeUndefined();
  });
});

describe('a position', () => {
  it('is in the last epoch whose log is stored completely', () => {
    expect(positionOf(termStarts, stores({}))).toEqual(noPosition);
    expect(positionOf(termStarts, stores({ us: 12 }))).toEqual(at(1, 12));
    expect(positionOf(termStarts, stores({ us: 48, eu: 8 }))).toEqual(at(1, 48));
    expect(positionOf(termStarts, stores({ us: 49, eu: 8 }))).toEqual(at(2, 8));
    expect(positionOf(termStarts, stores({ us: 62, eu: 8 }))).toEqual(at(2, 8));
    expect(positionOf(termStarts, stores({ us: 62, eu: 9 }))).toEqual(at(4, 62));
  });

  it('has a gap that names the missing entries or term start', () => {
    expect(findLogGap(termStarts, fourth, stores({ us: 62, eu: 8 }))).toEqual({
      kind: 'tail',
      actor: 'eu',
      upTo: 9,
    });
    expect(findLogGap(withTermStart(noTermStarts, fourth), fourth, stores({ us: 62 }))).toEqual({
      kind: 'term-start',
      epoch: epoch(2),
    });
    expect(findLogGap(termStarts, fourth, stores({ us: 62, eu: 9 }))).toBeUndefined();
  });

  it('of a later epoch is above any position of an earlier one', () => {
    expect(greatestPosition([at(1, 900), at(2, 3), at(2, 1)])).toEqual(at(2, 3));
    expect(greatestPosition([])).toEqual(noPosition);
  });
});

describe('a term start', () => {
  it('continues from the adopted position', () => {
    const own = { epoch: epoch(2), leader: 'eu', seq: 3 };
    expect(createTermStart(withTermStart(noTermStarts, first), at(1, 49), own)).toEqual(second);
    expect(createTermStart(noTermStarts, noPosition, own)).toEqual({
      ...own,
      previousEpoch: noEpoch,
      previousSeq: 0,
    });
  });

  it('is never replaced by another term start of the same epoch', () => {
    expect(withTermStart(termStarts, { ...second, previousSeq: 50 })).toBe(termStarts);
  });
});

describe('a strong event', () => {
  const event = (counter: number, actor: string, seq: number) => ({ epoch: epoch(counter), actor, seq });

  it('is decided up to the decided position, and undecided after it', () => {
    expect(statusOf(termStarts, at(1, 50), event(1, 'us', 50))).toBe('decided');
    expect(statusOf(termStarts, at(1, 50), event(1, 'us', 51))).toBe('undecided');
    expect(statusOf(termStarts, at(1, 50), event(2, 'eu', 4))).toBe('undecided');
  });

  it('of an earlier epoch is decided up to where the next one continues, and discarded after that', () => {
    expect(statusOf(termStarts, at(2, 3), event(1, 'us', 49))).toBe('decided');
    expect(statusOf(termStarts, at(2, 3), event(1, 'us', 50))).toBe('discarded');
    expect(statusOf(termStarts, at(4, 60), event(2, 'eu', 9))).toBe('decided');
    expect(statusOf(termStarts, at(4, 60), event(2, 'eu', 10))).toBe('discarded');
    expect(statusOf(termStarts, at(4, 60), event(1, 'us', 50))).toBe('discarded');
  });

  it('of an epoch that no later one continues is discarded', () => {
    expect(statusOf(termStarts, at(4, 60), event(3, 'ap', 8))).toBe('discarded');
  });

  it('does not depend on a term start that is not decided', () => {
    expect(statusOf(termStarts, noPosition, event(1, 'us', 50))).toBe('undecided');
    expect(statusOf(termStarts, at(2, 2), event(1, 'us', 50))).toBe('undecided');
    expect(statusOf(withTermStart(noTermStarts, fourth), at(4, 60), event(1, 'us', 50))).toBe('undecided');
  });

  it('INV-14: stays undecided if epochs do not decrease along the log', () => {
    const around = { ...second, previousEpoch: second.epoch };
    expect(statusOf(withTermStart(noTermStarts, around), at(2, 3), event(1, 'us', 9))).toBe('undecided');
    expect(wasDecided(withTermStart(noTermStarts, around), event(1, 'us', 9))).toBe(false);
    const up = withTermStart(withTermStart(noTermStarts, { ...second, previousEpoch: epoch(3) }), {
      ...preempted,
      previousEpoch: epoch(2),
    });
    expect(statusOf(up, at(3, 7), event(1, 'us', 9))).toBe('undecided');
  });

  it('is discarded if its actor was not the leader', () => {
    expect(statusOf(termStarts, at(2, 9), event(2, 'us', 5))).toBe('discarded');
    expect(statusOf(termStarts, at(2, 9), event(2, 'eu', 2))).toBe('discarded');
  });
});
