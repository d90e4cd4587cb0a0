import { expect, it } from 'vitest';
import { counter } from '@atoll/core/crdt/policies.js';
import { noMoves, withRecord, type TypeMoves } from '@atoll/core/consensus/type-moves.js';
import { entityTypeOf } from '@atoll/test/properties/make-event.js';
import { type ShardState, checkStrongRead } from './shard-state.js';

const type = entityTypeOf({ likes: counter() });
const closing = withRecord(noMoves, { kind: 'closing', type: type.name, phase: 0 });
const at = { epoch: { membership: 1, counter: 1 }, seq: 9 };
const upTo = new Map([['us~1', 5]]);
const opened = withRecord(closing, {
  kind: 'became-strong',
  type: type.name,
  phase: 0,
  at,
  requiredVector: upTo,
});

function why(moves: TypeMoves, stored: number, isLeader = true): string | undefined {
  const cursors = new Map([['us~1', { stored, hash: '', applied: stored }]]);
  return checkStrongRead({ cursors, strong: { moves } } as unknown as ShardState, type, { isLeader })?.code;
}

it('a new leader allows strong reads once it has stored all events from before the move', () => {
  expect(why(opened, 4)).toBe('type_moving');
  expect(why(opened, 5)).toBeUndefined();
  expect(why(opened, 4, false)).toBeUndefined();
});

it('rejects strong reads of an eventual type for good, and of a type that is being moved for now', () => {
  expect(why(noMoves, 9)).toBe('level_not_available');
  expect(why(closing, 9)).toBe('type_moving');
});
