import { describe, expect, it } from 'vitest';
import type { Dot } from '../../clocks/dot.js';
import {
  applyRevocationAction,
  isDiscarded,
  isEmpty,
  mayVote,
  noRevocations,
  votersAgainst,
  type Revocations,
} from './revocation.js';

const us = 'us~1';
const eu = 'eu~1';
const ap = 'ap~1';

/** The region eu proposes to revoke the escrow of us, and ap votes for it. */
const proposal = { actor: eu, seq: 3 };
const proposed = applyRevocationAction(
  noRevocations,
  { kind: 'propose', holder: us, isHolderLost: false },
  proposal,
);
const voted = applyRevocationAction(proposed, { kind: 'vote', proposal }, { actor: ap, seq: 7 });

function endedBy(kind: 'withdraw' | 'revoke'): Revocations {
  const action =
    kind === 'withdraw'
      ? { kind, proposal }
      : ({ kind, proposal, holder: us, spend: 1, increment: 0 } as const);
  return applyRevocationAction(voted, action, { actor: eu, seq: 4 });
}

describe('a voter', () => {
  it('supports no other successor before the first revocation has ended', () => {
    const other = { successor: ap, holder: us };
    expect(mayVote(voted, ap, other)).toBe(false);
    expect(mayVote(voted, eu, other)).toBe(false);
    expect(mayVote(endedBy('withdraw'), ap, other)).toBe(true);
    expect(mayVote(endedBy('revoke'), ap, other)).toBe(true);
  });

  it('may vote to revoke the escrow of the successor it supports, but not in favour of the holder', () => {
    expect(mayVote(voted, ap, { successor: ap, holder: eu })).toBe(true);
    expect(mayVote(voted, ap, { successor: us, holder: eu })).toBe(false);
  });

  it('never votes to revoke its own escrow', () => {
    expect(mayVote(noRevocations, us, { successor: eu, holder: us })).toBe(false);
    expect(mayVote(noRevocations, us, { successor: us, holder: us })).toBe(false);
  });

  it('counts once, and no longer when the revocation has ended', () => {
    const again = applyRevocationAction(voted, { kind: 'vote', proposal }, { actor: ap, seq: 8 });
    expect(votersAgainst(again, us)).toEqual([ap, eu]);
    expect(votersAgainst(endedBy('withdraw'), us)).toEqual([]);
    expect(isEmpty(endedBy('withdraw'))).toBe(true);
  });
});

describe('a successor', () => {
  it('cannot complete its revocation after its own escrow was revoked', () => {
    const revoked = applyRevocationAction(
      voted,
      { kind: 'revoke', proposal: { actor: ap, seq: 9 }, holder: eu, spend: 0, increment: 0 },
      { actor: ap, seq: 10 },
    );
    expect(revoked.pending).toEqual([]);
  });
});

describe('an event after a revocation', () => {
  const completed = [{ holder: us, dot: { actor: eu, seq: 5 } }];

  /** An event that has seen the given events and the earlier ones of its own actor. */
  const event = (dot: Dot, ...seen: readonly Dot[]) => ({
    dot,
    context: new Map([{ ...dot, seq: dot.seq - 1 }, ...seen].map(({ actor, seq }) => [actor, seq])),
  });

  it('is discarded if the holder had not seen the revocation', () => {
    expect(isDiscarded(completed, event({ actor: us, seq: 9 }))).toBe(true);
    expect(isDiscarded(completed, event({ actor: us, seq: 9 }, { actor: eu, seq: 4 }))).toBe(true);
    expect(isDiscarded(completed, event({ actor: us, seq: 9 }, { actor: ap, seq: 50 }))).toBe(true);
  });

  it('counts if the holder had seen the revocation', () => {
    expect(isDiscarded(completed, event({ actor: us, seq: 9 }, { actor: eu, seq: 5 }))).toBe(false);
  });

  it('counts if it is from another region', () => {
    expect(isDiscarded(completed, event({ actor: ap, seq: 9 }))).toBe(false);
    expect(isDiscarded(completed, event({ actor: eu, seq: 9 }))).toBe(false);
  });
});
