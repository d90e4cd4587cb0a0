import { describe, expect, expectTypeOf, it, vi } from 'vitest';
import { evolve } from '@atoll/core/entity/evolve.js';
import { entityValue } from '@atoll/core/entity/declared-fields.js';
import { decideChange } from '@atoll/core/entity/decide-change.js';
import { emptyEntity, type EntityState } from '@atoll/core/entity/entity-state.js';
import { assert as coreAssert, InvariantViolation } from '@atoll/core/encoding/assert.js';
import type { Event } from '@atoll/core/events/event.js';
import { eventOf } from '@atoll/test/properties/make-event.js';
import { SchemaError } from './schema-error.js';
import { isAtoll } from './define-atoll.js';
import type { ValueOf } from './field.js';
import * as ours from './index.js';

vi.resetModules();
const theirs = await import('./index.js');
const theirCore = await import('@atoll/core/encoding/assert.js');

/** npm installs two copies if a project and the service depend on different versions. */
describe('a schema of another copy of this package', () => {
  const atoll = theirs.defineAtoll({
    entities: { cart: theirs.entity({ fields: { lines: theirs.addWinsMap(theirs.counter()) } }) },
  });

  it('is recognized', () => {
    expect(theirs.defineAtoll).not.toBe(ours.defineAtoll);
    expect(isAtoll(atoll)).toBe(true);
  });

  const withTheirPolicy = ours.defineAtoll({
    entities: { cart: ours.entity({ fields: { lines: ours.addWinsMap(theirs.counter()) } }) },
  });

  it.each([
    ['a map of the other copy', atoll],
    ['a map with a policy of the other copy', withTheirPolicy],
  ])('applies a concurrent removal to %s', (_what, { entityTypes }) => {
    const cart = entityTypes.get('cart')!;
    const decided = (state: EntityState, stamp: Event, operation: object): Event => {
      const operations = [{ field: 'lines', key: 'a', op: 'at', ...operation }];
      const decision = decideChange(cart, state, { kind: 'update', operations, hasObserved: false }, stamp);
      coreAssert(decision.kind !== 'rejected', 'the operation is valid');
      return { ...stamp, changes: decision.changes };
    };
    const increment = (by: number) => ({ then: { op: 'increment', by } });
    const first = evolve(cart, emptyEntity, decided(emptyEntity, eventOf('us:1'), increment(2)));
    const second = evolve(cart, first, decided(first, eventOf('us:2', { context: 'us:1' }), increment(3)));
    const removal = decided(first, eventOf('eu:1', { context: 'us:1' }), { op: 'remove' });
    expect(entityValue(cart, second)).toEqual({ lines: { a: 5 } });
    expect(entityValue(cart, evolve(cart, second, removal))).toEqual({ lines: { a: 3 } });
  });

  it('throws errors that are recognized', () => {
    expect(() => theirs.orderedStatus([])).toThrow(SchemaError);
    expect(theirCore.assert).not.toBe(coreAssert);
    expect(() => theirCore.assert(false, 'INV-3: streams have no gaps')).toThrow(InvariantViolation);
  });
});

it('types of fields do not depend on the copy', () => {
  /** The declaration file of another copy declares this interface again. */
  interface OtherFieldSchema {
    readonly policy: ours.FieldSchema['policy'];
    readonly '~types'?: { readonly value: number; readonly operation: { readonly op: 'increment' } };
  }
  expectTypeOf<ValueOf<OtherFieldSchema>>().toEqualTypeOf<number>();
});
