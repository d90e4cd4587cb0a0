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

describe('a field of a base snapshot', () => {
  const finalType = (revision: number, finalSince: number) =>
    typeWith({ policy: counter(), revision, isFinal: true, finalSince });
  const before = typeWith({ policy: counter(), revision: 1, isFinal: true });
  const state = rebuildFromLog(before, [eventOf('us:1', { set: { count: { by: 5 } } })]);
  const snapshot = { state, known: state.seen, untilMillis: 1 };
  const stored = encodeBaseSnapshot(before, snapshot);

  it('has the same bytes after a revision that keeps its policy', () => {
    expect(encodeBaseSnapshot(finalType(3, 1), snapshot)).toEqual(stored);
  });

  it('is readable only if the present policy was final at its revision', () => {
    const states = [0, 1, 2].map((since) => decodeBaseSnapshot(finalType(3, since), stored).state);
    expect(states.map(({ isOutdated = false }) => isOutdated)).toEqual([false, false, true]);
    expect(states[0]?.fields).toEqual(state.fields);
  });
});
