import { describe, expect, it } from 'vitest';
import { eventOf } from '@atoll/test/properties/make-event.js';
import { counter } from '../crdt/policies.js';
import type { EntityType, Field } from '../entity/entity-type.js';
import { rebuildFromLog } from '../entity/rebuild-from-log.js';
import { decodeBaseSnapshot, encodeBaseSnapshot } from './base-snapshot.js';

const typeWith = (field: Field): EntityType => ({
  name: 'cart',
  schemaVersion: 1,
  onDelete: 'update-wins',
  consistency: 'eventual',
  fields: new Map([['count', field]]),
});

describe('the base snapshot of a deleted entity', () => {
  const before = typeWith({ policy: counter() });
  const revised = typeWith({ policy: counter(), revision: 1 });
  const state = rebuildFromLog(before, [eventOf('us:1', { kind: 'delete' })]);
  const snapshot = { state, known: state.seen, untilMillis: 1 };

  it('is not outdated after a revision', () => {
    expect(
      decodeBaseSnapshot(revised, encodeBaseSnapshot(before, snapshot)).state.isOutdated,
    ).toBeUndefined();
  });

  it('has the same bytes after a revision, because regions compact at different times', () => {
    expect(encodeBaseSnapshot(revised, snapshot)).toEqual(encodeBaseSnapshot(before, snapshot));
  });
});
