/** A release writes registers that another release has written, with other value schemas and fields. */
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { checkValue } from '@atoll/core/crdt/check-value.js';
import type { Json } from '@atoll/core/encoding/json.js';
import {
  decideChange,
  decideDomainEvent,
  type EntityCommand,
  type FieldOperation,
} from '@atoll/core/entity/decide-change.js';
import { entityValue } from '@atoll/core/entity/declared-fields.js';
import { emptyEntity, storedValue } from '@atoll/core/entity/entity-state.js';
import { undeclaredValues } from '@atoll/core/entity/undeclared-data.js';
import { eventOf, type EventParts } from '@atoll/test/properties/make-event.js';
import { replayLog } from '@atoll/test/properties/replay-log.js';
import { addWinsMap, counter, defineAtoll, entity, lastWriterWins, multiValue } from './index.js';
import { toValueSchema } from './value-schema.js';

const address = z.object({ street: z.string() });
const [withFloor, moved] = [
  { street: 'a', floor: 3 },
  { street: 'b', floor: 3 },
];

describe('a property that the value schema would drop', () => {
  const check = (schema: z.ZodType, value: Json, ...stored: readonly Json[]) =>
    checkValue(
      toValueSchema(schema),
      value,
      stored.map((one) => ({ value: one })),
    );
  const card = address.extend({ kind: z.literal('card') });

  it.each<[string, z.ZodType, (inner: typeof withFloor) => Json, string]>([
    ['an object', address, (inner) => inner, '/floor'],
    ['a nested object', z.object({ 'a/b': address }), (inner) => ({ 'a/b': inner }), '/a~1b/floor'],
    ['an array', z.array(address), (inner) => [{ street: 'c' }, inner], '/1/floor'],
    ['a record', z.record(z.string(), address), (inner) => ({ home: inner }), '/home/floor'],
    ['a union', z.union([z.int(), card]), (inner) => ({ ...inner, kind: 'card' }), '/floor'],
  ])('is kept in %s only if an equal one is stored', (_what, schema, around, path) => {
    const sent = around(moved);
    expect(check(schema, sent, around(withFloor))).toEqual({ kind: 'valid', value: sent });
    expect(check(schema, sent, around({ street: 'a', floor: 4 }))).toMatchObject({ kind: 'invalid', path });
    expect(check(schema, sent)).toMatchObject({ kind: 'invalid', path });
  });

  it('is kept at another position of an array, but not under another key of a record', () => {
    const sorted = [{ street: 'c', floor: 1 }, withFloor];
    expect(check(z.array(address), sorted, sorted.toReversed())).toEqual({ kind: 'valid', value: sorted });
    expect(check(z.record(z.string(), address), { work: moved }, { home: moved }).kind).toBe('invalid');
  });

  it('is rejected if the value schema also changes another part', () => {
    const trimmed = z.object({ street: z.string().trim() });
    expect(check(trimmed, { street: ' b ' })).toEqual({ kind: 'valid', value: { street: 'b' } });
    expect(check(trimmed, moved, withFloor)).toEqual({ kind: 'valid', value: moved });
    expect(check(trimmed, { ...moved, street: ' b ' }, withFloor)).toMatchObject({
      path: '/floor',
      message: expect.stringContaining('also changes') as string,
    });
  });

  it('is looked up without reading the stored array again for each item', () => {
    let reads = 0;
    const items = Array.from({ length: 1_000 }, (_, floor) => ({ street: 'a', floor }));
    const stored = items.map(({ floor }) => ({
      get floor() {
        reads += 1;
        return floor;
      },
    }));
    expect(check(z.array(address), items, stored).kind).toBe('valid');
    expect(reads).toBe(items.length);
  });
});

const type = defineAtoll({
  entities: {
    sample: entity({
      fields: {
        home: lastWriterWins(address, { required: true }),
        slot: multiValue(address),
        byName: addWinsMap(lastWriterWins(address)),
        likes: counter(),
      },
      events: { moved: address },
    }),
  },
}).entityTypes.get('sample')!;

/** An entity with concurrent events of another release. */
function written(...sets: readonly NonNullable<EventParts['set']>[]) {
  const log = sets.map((set, at) => eventOf(`${['us', 'ap'][at]}:1`, { set }));
  const state = log.length > 0 ? replayLog(type, log) : emptyEntity;
  const next = { ...eventOf('eu:1', { wallMillis: 9 }), context: state.seen };
  const decide = (operations: readonly FieldOperation[], more: Partial<EntityCommand> = {}) =>
    decideChange(type, state, { kind: 'update', operations, hasObserved: false, ...more }, next);
  const after = (...command: Parameters<typeof decide>) => {
    const decided = decide(...command);
    if (decided.kind === 'rejected') throw new Error(decided.detail);
    return replayLog(type, [...log, { ...next, changes: decided.changes }]);
  };
  return { state, decide, after };
}

const set = (field: string, value: Json): FieldOperation => ({ field, op: 'set', value });

describe('a property of another release', () => {
  it('is shown, and stays when a client edits the rest of the value', () => {
    const { after } = written({ 'home:lww': { value: withFloor } });
    expect(entityValue(type, after([set('home', moved)]))).toMatchObject({ home: moved });
  });

  it('can be taken from any sibling', () => {
    const { after } = written({ 'slot:mv': { value: withFloor } }, { 'slot:mv': { value: { street: 'c' } } });
    expect(storedValue(after([set('slot', moved)], { hasObserved: true }))).toEqual({ 'slot:mv': moved });
  });

  it('stays at its key of a map, and cannot be copied to another key', () => {
    const { after, decide } = written({ 'byName:map(lww)': { at: 'ann', then: { value: withFloor } } });
    const at = (key: string) => ({ field: 'byName', op: 'at', key, then: { op: 'set', value: moved } });
    expect(entityValue(type, after([at('ann')]))).toMatchObject({ byName: { ann: moved } });
    expect(decide([at('bob')])).toMatchObject({
      code: 'invalid_value',
      path: '/operations/0/then/value/floor',
    });
  });

  it('is written again by a restoring write, which also needs no required field', () => {
    const { after, decide } = written();
    expect(decide([set('home', moved)])).toMatchObject({ path: '/operations/0/value/floor' });
    expect(storedValue(after([set('slot', moved)], { isRestoring: true }))).toEqual({ 'slot:mv': moved });
    expect(decide([set('slot', { street: 1 })], { isRestoring: true })).toMatchObject({
      code: 'invalid_value',
    });
  });

  it('is rejected in the data of a domain event', () => {
    expect(decideDomainEvent(type, { name: 'moved', data: moved })).toMatchObject({
      path: '/event/data/floor',
    });
  });
});

describe('clear', () => {
  const clear = (field: string): FieldOperation => ({ field, op: 'clear' });

  it.each<[`old:${string}`, Json]>([
    ['old:lww', { value: 'secret' }],
    ['old:mv', { value: 'secret' }],
    ['old:awset', { add: 'secret' }],
    ['old:map(lww)', { at: 'secret', then: { value: 1 } }],
    ['old:counter', { by: 3 }],
    ['old:flag(enable)', 'enable'],
  ])('removes the undeclared %s, which no other operation can write', (fieldKey, change) => {
    const { state, after, decide } = written({ [fieldKey]: change });
    expect(Object.keys(undeclaredValues(type, state))).toEqual(['old']);
    expect(decide([set('old', null)])).toMatchObject({ code: 'unknown_field' });
    expect(undeclaredValues(type, after([clear('old')]))).toEqual({});
  });

  it('removes undeclared siblings, which no client can have read', () => {
    const { after } = written({ 'old:mv': { value: 1 } }, { 'old:mv': { value: 2 } });
    expect(storedValue(after([clear('old')]))).toEqual({});
  });

  it('removes the writes of another policy, and keeps those of the declared field', () => {
    const { after } = written({ 'likes:lww': { value: 'many' }, 'likes:counter': { by: 2 } });
    expect(storedValue(after([clear('likes')]))).toEqual({ 'likes:counter': 2 });
  });

  it('removes only the undeclared properties of registers, also in a map', () => {
    const { after } = written({
      'home:lww': { value: withFloor },
      'byName:map(lww)': { at: 'ann', then: { value: moved } },
    });
    expect(storedValue(after([clear('home'), clear('byName')]))).toEqual({
      'home:lww': { street: 'a' },
      'byName:map(lww)': { ann: { street: 'b' } },
    });
  });

  it('does not choose between the siblings of a declared field', () => {
    const { decide, state } = written({ 'slot:mv': { value: withFloor } }, { 'slot:mv': { value: moved } });
    expect(Object.keys(undeclaredValues(type, state))).toEqual(['slot']);
    expect(decide([clear('slot')])).toMatchObject({
      detail: expect.stringContaining('concurrent values') as string,
    });
  });

  it('does not pass over an object that the value schema rejects', () => {
    const { decide, state } = written({ 'home:lww': { value: { street: 1, floor: 3 } } });
    expect(Object.keys(undeclaredValues(type, state))).toEqual(['home']);
    expect(decide([clear('home')])).toMatchObject({ detail: expect.stringContaining('rejects') as string });
  });

  it('is rejected for a policy that never goes back, and for an entity that does not exist', () => {
    expect(written({ 'old:max': { value: 1 } }).decide([clear('old')])).toMatchObject({
      code: 'invalid_value',
    });
    expect(written().decide([clear('home')])).toMatchObject({ code: 'precondition_failed' });
  });

  it('is rejected for a field that is neither declared nor stored', () => {
    for (const { decide } of [written(), written({ 'old:lww': { value: 1 } })])
      expect(decide([clear('odl')])).toMatchObject({ code: 'unknown_field' });
  });
});
