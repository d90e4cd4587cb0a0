import { expect, test } from 'vitest';
import { dotOf, eventOf, entityTypeOf, vectorOf } from '@atoll/test/properties/make-event.js';
import { driftMillisMax } from '../clocks/hybrid-timestamp.js';
import { counter } from '../crdt/policies.js';
import { checkPhase, noMoves, type TypeMoves } from '../consensus/type-moves.js';
import { checkReadiness, type ReadinessInput } from './readiness.js';

const type = entityTypeOf({ likes: counter() });
const event = eventOf('us:2', { context: 'us:1 eu:1', changes: [['likes:counter', { by: 1 }]] });

function check({ moves = noMoves, ...change }: Partial<ReadinessInput & { moves: TypeMoves }>): string {
  const input = { event, ...change };
  const found = checkReadiness({
    catalog: 'listed',
    phase: checkPhase(moves, type, input.event),
    seen: vectorOf('us:1 eu:1'),
    isEntityQuarantined: false,
    ownActor: 'ap~1',
    nowMillis: 1_000,
    attempts: [],
    missingDependency: undefined,
    shards: 16,
    ...input,
  });
  if (found.kind === 'pending') {
    const { cause } = found;
    if (!('dot' in cause)) return `waits for ${cause.kind}`;
    const where = cause.kind === 'dependency' ? ` of shard ${cause.shard}` : '';
    return `waits for ${cause.dot.actor}:${cause.dot.seq}${where}`;
  }
  return found.kind === 'quarantined' ? found.reason : 'ready';
}

test('an event whose context is covered is ready', () => {
  expect(check({})).toBe('ready');
  expect(check({ seen: vectorOf('us:1 eu:4 ap:9') })).toBe('ready');
});

test('an event waits for the first dot of its context that is not applied', () => {
  expect(check({ seen: vectorOf('us:1') })).toBe('waits for eu~1:1');
});

test('an erased event that omits earlier events of its actor is applied after them', () => {
  const omitting = { event: eventOf('us:3', {}), erasures: vectorOf('eu:1') };
  expect(check(omitting)).toBe('ready');
  expect(check({ ...omitting, firstUnseen: dotOf('us:2') })).toBe('waits for us~1:2');
});

test('an event waits for an uncovered dependency after its context', () => {
  const missing = { shard: 3, dot: dotOf('eu:9') };
  expect(check({ missingDependency: missing })).toBe('waits for eu~1:9 of shard 3');
  expect(check({ missingDependency: missing, seen: vectorOf('eu:1') })).toBe('waits for us~1:1');
});

test('INV-14: quarantines an event whose dependencies can never be covered', () => {
  const needs = (shard: number, cursors: string): string =>
    check({ event: { ...event, dependencies: new Map([[shard, vectorOf(cursors)]]) } });
  expect(needs(event.shard, 'us:1 eu:9')).toBe('ready');
  expect(needs(event.shard, 'us:2')).toBe('invalid_change');
  expect(needs(event.shard, 'us:3')).toBe('invalid_change');
  expect(needs(15, 'us:3')).toBe('ready');
  expect(needs(16, 'us:1')).toBe('invalid_change');
});

test('quarantines an event that the catalog does not accept', () => {
  for (const catalog of ['unknown_policy', 'other_options', 'catalog_full'] as const)
    expect(check({ catalog })).toBe(catalog);
});

test('INV-14: quarantines invalid events of a peer', () => {
  const parts = { context: 'us:1' };
  expect(check({ event: eventOf('us:2', { ...parts, set: { 'likes:counter': 'lots' } }) })).toBe(
    'invalid_change',
  );
  expect(
    check({ event: eventOf('us:2', { ...parts, kind: 'delete', set: { 'likes:counter': { by: 1 } } }) }),
  ).toBe('invalid_change');
  expect(check({ event: eventOf('us:2', { context: 'us:2' }) })).toBe('invalid_change');
  expect(check({ event: eventOf('us:2', { ...parts, observed: 'eu:1' }) })).toBe('invalid_change');
});

test('quarantines an event whose context is missing an earlier event of its actor', () => {
  expect(check({ event: eventOf('us:2', { context: 'eu:1' }) })).toBe('invalid_change');
  const late = eventOf('us:3', { context: 'us:1' });
  expect(check({ event: late, seen: vectorOf('us:1'), firstUnseen: dotOf('us:2') })).toBe('invalid_change');
  expect(check({ event: late, seen: vectorOf('us:1'), firstUnseen: dotOf('us:3') })).toBe('ready');
});

test('INV-13: quarantines a timestamp beyond the drift limit, except the region’s own', () => {
  const wallMillis = 1_000 + driftMillisMax;
  expect(check({ event: { ...event, time: { ...event.time, wallMillis } } })).toBe('ready');
  const early = { ...event, time: { ...event.time, wallMillis: wallMillis + 1 } };
  expect(check({ event: early })).toBe('beyond_drift');
  expect(check({ event: early, ownActor: 'us~1' })).toBe('ready');
});

test('quarantines later events of a quarantined entity, except the region’s own', () => {
  expect(check({ isEntityQuarantined: true })).toBe('quarantined');
  expect(check({ isEntityQuarantined: true, ownActor: 'us~1' })).toBe('ready');
});

test('quarantines an event whose context includes a duplicate of its command', () => {
  expect(check({ attempts: [dotOf('eu:1')] })).toBe('duplicate_in_context');
  expect(check({ attempts: [dotOf('eu:2')] })).toBe('ready');
});

test('an event waits for a move of its type that is not decided here', () => {
  const later = { ...event, phase: 1 };
  expect(check({ event: later })).toBe('waits for type_moving');
  const at = { epoch: { membership: 1, counter: 1 }, seq: 3 };
  const phase = {
    isClosing: true,
    closed: vectorOf(''),
    end: { kind: 'aborted' as const, at, requiredVector: vectorOf('') },
  };
  const moves = new Map([[type.name, new Map([[0, phase]])]]);
  expect(check({ event: later, moves })).toBe('ready');
  expect(check({ event: { ...later, epoch: '1.1' }, moves })).toBe('invalid_change');
});
