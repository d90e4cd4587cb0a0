import { describe, expect, it } from 'vitest';
import {
  escrowIn,
  counterField,
  playCounterSteps,
  type CounterStep,
} from '@atoll/test/properties/bounded-counter-histories.js';
import { inRandomOrder } from '@atoll/test/properties/entity-histories.js';
import { entityTypeOf } from '@atoll/test/properties/make-event.js';
import { emptyReplica, receive, storedBytes } from '@atoll/test/properties/replica.js';
import type { Json } from '../../encoding/json.js';
import type { DeleteRule } from '../../events/event.js';
import type { Operation } from '../policy.js';
import { boundedCounter } from './bounded-counter.js';
import { emptyEscrow, type Escrow } from './escrow.js';

const [us, eu, ap] = [0, 1, 2];
const policy = boundedCounter({ min: 0 });

const write = (region: number, operation: Operation, origin = region): CounterStep => ({
  kind: 'do',
  region,
  origin,
  operations: [operation],
});
/** The other regions execute the last command too, or other operations with its mutation id. */
const repeat = (...other: Operation[]): CounterStep => ({
  kind: 'repeat',
  operations: other.length > 0 ? other : undefined,
});
/** Afterwards all events are stable. */
const heal: readonly CounterStep[] = Array.from({ length: 3 }, () => ({
  kind: 'gossip',
  without: 3,
  count: 99,
}));
const tenEach = [...[us, eu, ap].map((region) => write(region, { op: 'increment', by: 10 })), ...heal];
const reserve = { op: 'reserve', by: 3, forMillis: 1_000 };

/** Expects one state with this value after many causal orders. */
function expectInAnyOrder(
  steps: readonly CounterStep[],
  value: Json,
  onDelete: DeleteRule = 'update-wins',
): { readonly escrow: Escrow; readonly rejected: readonly string[] } {
  const type = entityTypeOf({ [counterField]: policy }, onDelete);
  const { events, rejected } = playCounterSteps(type, steps);
  const replicas = Array.from({ length: 30 }, (_, seed) =>
    inRandomOrder(events, seed).reduce(receive, emptyReplica(type)),
  );
  const escrows = replicas.map(({ state }) => escrowIn(state) ?? emptyEscrow);
  for (const escrow of escrows) expect(policy.value(escrow)).toEqual(value);
  expect(new Set(replicas.map(storedBytes)).size).toBe(1);
  return { escrow: escrows[0] as Escrow, rejected: [...rejected.keys()] };
}

describe('a command that three regions execute', () => {
  it.each<[string, Operation, Json]>([
    ['an increment', { op: 'increment', by: 3 }, { value: 33, escrow: { ap: 10, eu: 13, us: 10 } }],
    ['a spend', { op: 'spend', by: 3 }, { value: 27, escrow: { ap: 10, eu: 7, us: 10 } }],
    ['a transfer', { op: 'transfer', to: 'ap', by: 3 }, { value: 30, escrow: { ap: 13, eu: 7, us: 10 } }],
    ['a reservation', reserve, { value: 27, escrow: { ap: 10, eu: 7, us: 10 }, reserved: 3 }],
  ])(
    'counts only in its origin region, whether that attempt arrives first, second or third: %s',
    (_, operation, value) => {
      const { escrow } = expectInAnyOrder([...tenEach, write(us, operation, eu), repeat()], value);
      expect(escrow.unstableCredits).toEqual([]);
    },
  );

  it('is taken back by the amounts of each attempt', () => {
    const steps = [...tenEach, write(us, { op: 'spend', by: 4 }, eu), repeat({ op: 'spend', by: 1 })];
    expectInAnyOrder(steps, { value: 29, escrow: { ap: 10, eu: 9, us: 10 } });
  });

  it('INV-12: gives no credit to spend before all attempts are known', () => {
    const steps = [write(us, { op: 'increment', by: 3 }, eu), repeat(), write(us, { op: 'spend', by: 3 })];
    expect(expectInAnyOrder(steps, { value: 3, escrow: { eu: 3 } }).rejected).toEqual([
      'insufficient_escrow',
    ]);
  });

  it('INV-12: gives no reservation to confirm before all attempts are known', () => {
    const confirm: CounterStep = { kind: 'settle', region: us, op: 'confirm', reservation: 0 };
    const value = { value: 27, escrow: { ap: 10, eu: 7, us: 10 }, reserved: 3 };
    const { rejected } = expectInAnyOrder([...tenEach, write(us, reserve, eu), repeat(), confirm], value);
    expect(rejected).toEqual(['not_yet_stable']);
  });

  it.each([
    ['confirm', { value: 26, escrow: { ap: 10, eu: 9, us: 7 } }],
    ['cancel', { value: 29, escrow: { ap: 10, eu: 9, us: 10 } }],
  ])('keeps the end of a reservation in a duplicate: %s', (op, value) => {
    const settle = write(us, { op, reservation: 'us~1:0:2' }, eu);
    expectInAnyOrder([...tenEach, write(us, reserve), settle, repeat({ op: 'spend', by: 1 })], value);
  });
});

describe.each(['update-wins', 'delete-wins'] as const)('a delete under %s', (onDelete) => {
  const deleteInAp: CounterStep = { kind: 'delete', region: ap };

  it.each<Operation>([{ op: 'spend', by: 3 }, { op: 'transfer', to: 'ap', by: 3 }, reserve])(
    'INV-12: leaves nothing of concurrent attempts, and takes none of them back: $op',
    (operation) => {
      const steps = [...tenEach, deleteInAp, write(us, operation, eu), repeat()];
      expectInAnyOrder(steps, { value: 0, escrow: {} }, onDelete);
    },
  );

  it('resets the counter once if it is retried', () => {
    const steps = [
      ...tenEach,
      deleteInAp,
      repeat(),
      ...heal,
      write(us, { op: 'increment', by: 2 }, eu),
      repeat(),
    ];
    expectInAnyOrder(steps, { value: 2, escrow: { eu: 2 } }, onDelete);
  });
});
