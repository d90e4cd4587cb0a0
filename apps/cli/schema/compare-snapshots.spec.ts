import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { z as z3 } from 'zod/v3';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import * as s from '@atoll/schema';
import { compareSnapshots, type HarmfulChange } from './compare-snapshots.js';
import { snapshotOf, type Snapshot } from './snapshot.js';

type Release = readonly EntityType[];
type Field = Parameters<typeof s.addWinsMap>[0];

/** A release with the type `cart`. */
function cart(options: object = {}, fields: Record<string, Field> = {}): Release {
  const entities = { cart: s.entity({ fields: { views: s.counter(), ...fields }, ...options }) };
  return [...s.defineAtoll({ entities }).entityTypes.values()];
}
const field = (f: Field): Release => cart({}, { f });
const value = (schema: z.ZodType): Release => field(s.lastWriterWins(schema));
const object = (shape: z.ZodRawShape): Release => value(z.object(shape));
const title = (options: object = {}): Release => field(s.lastWriterWins(z.string(), options));
const statuses = (...names: string[]): Release => field(s.orderedStatus(names));
const event = (data: z.ZodType): Release => cart({ events: { Paid: data } });
const ranked = (ranks: Record<string, number>): Release => field(s.orderedStatus(ranks));
const sums = (options?: { min: 0 }): Release => field(s.addWinsMap(s.addWinsMap(s.counter(options))));
const merged = field(s.multiValue(undefined, { merge: () => null }));

const [int, text] = [z.int(), z.string()];
const lower = (schema: z.ZodType) => schema.transform((given) => String(given).toLowerCase());
const card = z.object({ kind: z.literal('card'), number: text });
const cash = z.object({ kind: z.literal('cash') });
const [narrow, wide] = [z.object({ a: int }), z.object({ a: int, b: text })];
const union = (...options: z.ZodType[]): Release => value(z.union(options));
const time = z.iso.datetime();
const timeOrNever = time.or(z.literal('never'));
const published = (schema: z.ZodType): Release =>
  cart({ publish: { fields: ['f'] } }, { f: s.lastWriterWins(schema) });
const indexed = (top: object): Release => cart({ indexes: { top } });
function tree(shape: z.ZodRawShape): z.ZodType {
  const node: z.ZodType = z.object({ ...shape, children: z.lazy(() => z.array(node)) });
  return node;
}
const withoutJsonSchema = field(
  s.lastWriterWins({ '~standard': { version: 1, vendor: 'other', validate: (given) => ({ value: given }) } }),
);

/** The changes of the last release, after those of the others were accepted. */
function changesOf(releases: readonly Release[]): readonly HarmfulChange[] {
  let snapshot: Snapshot = {};
  let changes: readonly HarmfulChange[] = [];
  for (const release of releases) {
    const compared = compareSnapshots(snapshot, snapshotOf(release));
    [snapshot, changes] = [JSON.parse(JSON.stringify(compared.next)) as Snapshot, compared.changes];
    // Otherwise `atoll build` would fail right after `atoll schema update`.
    expect(compareSnapshots(snapshot, snapshotOf(release))).toEqual({
      changes: [],
      widened: [],
      next: snapshot,
    });
  }
  return changes;
}

describe('a safe change', () => {
  it.each<[string, ...Release[]]>([
    ['a new type with a required field', [], title({ required: true })],
    ['a new optional field', cart(), title()],
    ['a new required field with a default', cart(), title({ required: true, default: '' })],
    ['required beside a default', title({ default: '' }), title({ required: true, default: '' })],
    ['no longer required beside a default', title({ required: true, default: '' }), title({ default: '' })],
    ['a new event', cart(), event(int)],
    ['a new index', cart(), cart({ indexes: { popular: { orderBy: 'views' } } })],
    ['a new last status', statuses('a'), statuses('a', 'b')],
    ['a status between two ranks', statuses('a', 'c'), ranked({ a: 0, b: 0.5, c: 1 })],
    ['a longer history', cart({ historyDays: 7 }), cart({ historyDays: 8 }), cart()],
    ['no more expiry', cart({ historyDays: 7, expires: true }), cart({ historyDays: 7 })],
    [
      'a longer lifetime',
      cart({ historyDays: 7, expires: '2h' }),
      cart({ historyDays: 7, expires: true }),
      cart({ historyDays: 7, expires: '90d' }),
      cart({ historyDays: 7, purge: true }),
    ],
    ['a description', value(text), value(text.describe('A name'))],
    ['a wider type', object({ a: int }), object({ a: z.number() })],
    ['a wider enum', value(z.enum(['a', 'b'])), value(z.enum(['c', 'b', 'a']))],
    ['an enum to a string', value(z.enum(['a', 'b'])), value(text)],
    ['nullable', value(text.max(3)), value(text.max(3).nullable())],
    ['a union', object({ a: text.nullable() }), object({ a: z.union([int, text, z.null()]) })],
    ['a new variant', value(card), value(z.discriminatedUnion('kind', [cash, card]))],
    ['wider limits', value(text.min(2).max(3)), value(text.min(1).max(4))],
    ['an included lower limit', value(z.number().positive()), value(z.number().nonnegative())],
    ['an included upper limit', value(z.number().negative()), value(z.number().nonpositive())],
    ['a wider excluded limit', value(z.number().min(1).max(2)), value(z.number().gt(0).lt(3))],
    ['a default to an optional property', object({ a: int.default(1) }), object({ a: int.optional() })],
    ['no longer strict', value(z.strictObject({ a: int })), object({ a: int })],
    ['no more format', value(z.email()), value(text)],
    ['no more value schema after a transform', object({ a: lower(text) }), field(s.lastWriterWins())],
    ['no more value schema', object({ a: int }), field(s.lastWriterWins())],
    ['a new optional property', object({ a: int }), object({ a: int, constructor: int.optional() })],
    ['a property becomes optional', object({ a: int }), object({ a: int.optional() })],
    ['wider values of a record', value(z.record(text, int)), value(z.record(text, z.number()))],
    ['a wider recursive schema', value(tree({ a: int })), value(tree({ a: int, b: int.optional() }))],
    ['a schema gets an id', object({ a: text }), object({ a: text.meta({ id: 'Name' }) })],
    ['a wider input of a transform', value(lower(text.max(3))), value(lower(text))],
    [
      'a property beside a transform',
      object({ a: lower(text) }),
      object({ a: lower(text), b: int.optional() }),
    ],
    ['a removed type returns', title(), [], title()],
    ['a removed field returns', title(), cart(), title()],
    ['a removed status returns', statuses('a', 'b'), statuses('a'), statuses('a', 'b')],
    ['a removed property returns', object({ a: int }), object({}), object({ a: int.optional() })],
    ['a change after a removal', object({ a: int }), object({}), object({ b: int.optional() })],
    ['a change after an accepted one', value(int), value(text), value(text.nullable())],
    ['a narrower object last in a union', value(wide), union(wide, narrow)],
    ['a wider object first in a union', value(narrow), union(wide, narrow)],
    ['a strict object first in a union', value(wide), union(narrow.strict(), wide)],
    ['another tag first in a union', value(card), union(cash, card)],
    ['a change after an accepted union', value(wide), union(narrow, wide), union(narrow, wide, text)],
    ['a wider limit after an accepted one', ...[9, 3, 5].map((length) => object({ a: text.max(length) }))],
    [
      'a removed property returns after an accepted change',
      object({ a: int, b: int }),
      object({ b: text }),
      object({ a: int.optional(), b: text }),
    ],
    ['a nullable time', value(time), value(time.nullable())],
    ['a published register accepts null', published(text), published(text.nullable())],
    ['a wider published limit', published(text.max(3)), published(text)],
    ['a wider published enum', published(z.enum(['a'])), published(z.enum(['a', 'b']))],
    ['a new property of an event', event(narrow), event(narrow.extend({ b: text.optional() }))],
  ])('passes: %s', (_name, ...releases) => {
    expect(changesOf(releases)).toEqual([]);
  });
});

const notConverted =
  /Stored values are not converted.*\. Widen the value schema instead, or declare a new field/;

describe('a change that needs --accept', () => {
  it.each<[string, RegExp, ...Release[]]>([
    ['cart is removed', /no longer read or write.*Keep it until/, cart(), []],
    ['cart.f is removed', /values vanish from reads.*declare both names/, title(), cart()],
    ['cart.events.Paid is removed', /are rejected.*Keep it until/, event(int), cart()],
    ['cart.f.a is removed', /keep the property.*Deploy clients/, object({ a: int }), object({})],
    [
      'cart.f.a no longer has a default',
      /omit it are rejected.*Deploy clients/,
      object({ a: int.default(1) }),
      object({ a: int }),
    ],
    [
      'cart.f.o.a is new in a strict object',
      /earlier release rejects.*z\.object/,
      object({ o: z.strictObject({}) }),
      object({ o: z.strictObject({ a: int.optional() }) }),
    ],
    [
      'cart.f.a is new in a strict object',
      /earlier release rejects/,
      value(z.strictObject({})),
      object({ a: int.optional() }),
    ],
    ['cart.f no longer has the status "b"', /still have it.*Keep it/, statuses('a', 'b'), statuses('a')],
    [
      'cart.f now starts with the status "z"',
      /never advanced.*Keep "a"/,
      statuses('a'),
      ranked({ z: -1, a: 0 }),
    ],
    ['cart.f changes its default from none to "x"', /new default.*Write/, title(), title({ default: 'x' })],
    ['cart.f is now required', /read as null.*Give it a default/, title(), title({ required: true })],
    ['cart.f is now required', /read as null/, cart(), title({ required: true })],
    ['cart.f is now required', /read as null/, title({ required: true }), cart(), title({ required: true })],
    ['cart.f is no longer required', /can read null.*Give it a default/, title({ required: true }), title()],
    ['cart.f now has min: 0', /below 1 vanish.*no debts/, sums(), sums({ min: 0 })],
    ['cart.f no longer has min: 0', /show the stored lines/, sums({ min: 0 }), sums()],
    ['cart.f now has merge', /without basedOn are rejected.*Deploy/, field(s.multiValue()), merged],
    ['cart.f no longer has merge', /return \{ siblings \}.*Deploy/, merged, field(s.multiValue())],
    [
      'cart changes publish from none to ["views"]',
      /consumer.*Check/,
      cart(),
      cart({ publish: { fields: ['views'] } }),
    ],
    [
      'cart now expires',
      /7 days are deleted.*right after the deploy.*Export/,
      cart({ historyDays: 7 }),
      cart({ historyDays: 7, expires: true }),
    ],
    [
      'cart now expires after 30 days instead of 90 days',
      /30 days are deleted/,
      cart({ historyDays: 7, expires: '90d' }),
      cart({ historyDays: 7, expires: '30d' }),
    ],
    [
      'cart now expires after 7 days instead of 90 days',
      /7 days are deleted/,
      cart({ historyDays: 7, expires: '90d' }),
      cart({ historyDays: 7, expires: true }),
    ],
    [
      'cart is now purged',
      /no longer be restored/,
      cart({ historyDays: 7 }),
      cart({ historyDays: 7, purge: true }),
    ],
    [
      'cart changes historyDays from none to 7',
      /deleted permanently.*right after the deploy.*Back up/,
      cart(),
      cart({ historyDays: 7 }),
    ],
    [
      'cart.events.Paid no longer has rules that the check cannot see',
      /cannot judge.*Check that/,
      event(text.regex(/^.$/s)),
      cart(),
      event(text.regex(/^.$/)),
    ],
    [
      'cart.events.Paid no longer accepts every integer',
      /events are not converted.*new event/,
      event(int),
      event(text),
    ],
  ])('is explained: %s', (change, effectAndRemedy, ...releases) => {
    const [only, ...others] = changesOf(releases);
    expect([only?.verdict, only?.message.slice(0, change.length), others]).toEqual([
      'needs-accept',
      change,
      [],
    ]);
    expect(only?.message).toMatch(effectAndRemedy);
  });

  it.each<[string, string, ...Release[]]>([
    ['another type', ' no longer accepts every integer', value(int), value(text)],
    ['the undo of an accepted type', ' no longer accepts every string', value(int), value(text), value(int)],
    ['the undo of a widening', ' no longer accepts every number', value(int), value(z.number()), value(int)],
    ['a narrower enum', ' no longer accepts "b"', value(z.enum(['a', 'b'])), value(z.enum(['a']))],
    ['a string to an enum', ' no longer accepts every string', value(text), value(z.enum(['a']))],
    ['no longer nullable', ' no longer accepts null', value(text.nullable()), value(text)],
    [
      'a removed variant',
      '.kind no longer accepts "cash"',
      value(z.discriminatedUnion('kind', [cash, card])),
      value(card),
    ],
    ['a narrower limit', ' changes maxLength from 4 to 3', value(text.max(4)), value(text.max(3))],
    [
      'an excluded limit',
      ' changes exclusiveMinimum from none to 0',
      value(z.number().nonnegative()),
      value(z.number().positive()),
    ],
    ['a new limit', ' changes minLength from none to 1', value(text), value(text.min(1))],
    ['a pattern', ' changes pattern from none to "a"', value(text), value(text.regex(/a/))],
    ['a first value schema', ' no longer accepts every value', field(s.lastWriterWins()), value(text)],
    ['a new required property', '.a is now required', object({}), object({ a: int })],
    ['a new property with a default', '.a is now required', object({}), object({ a: int.default(1) })],
    [
      'a property of a loose object',
      '.a no longer accepts every value',
      value(z.looseObject({})),
      value(z.looseObject({ a: int.optional() })),
    ],
    ['items', '[] no longer accepts every integer', value(z.array(int)), value(z.array(text))],
    ['a tuple', ' no longer accepts every integer', value(z.tuple([int])), value(z.tuple([text]))],
    ['a tuple to an array', ' changes prefixItems', value(z.tuple([int])), value(z.array(text))],
    [
      'values of a record',
      '[] no longer accepts every integer',
      value(z.record(text, int)),
      value(z.record(text, text)),
    ],
    [
      'a recursive schema',
      '.t.a no longer accepts every integer',
      object({ t: tree({ a: int }) }),
      object({ t: tree({ a: text }) }),
    ],
    [
      'the input of a transform',
      '.a changes maxLength',
      object({ a: lower(text) }),
      object({ a: lower(text.max(9)) }),
    ],
    ['a new transform', ' changes transformOf', value(text), value(lower(text))],
    [
      'a nullable transform',
      ' changes maxLength',
      value(lower(text).nullable()),
      value(lower(text.max(3)).nullable()),
    ],
    [
      'elements of a set',
      ' no longer accepts every integer',
      field(s.addWinsSet(int)),
      field(s.addWinsSet(text)),
    ],
    [
      'registers in a map',
      ' no longer accepts every integer',
      field(s.addWinsMap(s.multiValue(int))),
      field(s.addWinsMap(s.multiValue(text))),
    ],
    ['a library without JSON Schema', ' changes vendor from none to "other"', value(text), withoutJsonSchema],
    [
      'a removed field with another type',
      ' no longer accepts every integer',
      value(int),
      cart(),
      value(text),
    ],
    ['a removed type with another field', ' no longer accepts every integer', value(int), [], value(text)],
    [
      'a removed property with another type',
      '.a no longer accepts every integer, compared with an earlier release',
      object({ a: int }),
      object({}),
      object({ b: int.optional() }),
      object({ a: text.optional(), b: int.optional() }),
    ],
  ])('is found in a value schema: %s', (_name, change, ...releases) => {
    const found = changesOf(releases).find(({ message }) => message.startsWith(`cart.f${change}`));
    expect(found).toEqual({
      name: 'cart.f',
      verdict: 'needs-accept',
      message: expect.stringMatching(notConverted) as unknown,
    });
  });
});

describe('a rejected change', () => {
  const newField = /cannot read the stored values\. Declare a field with a new name/;
  const escrow = /not agree on the escrow\. Declare a field with a new name/;
  const newType = /does not start\. Declare a new type/;
  const stock = (options: object = {}): Release => field(s.boundedCounter({ min: 0, ...options }));
  const flag = (concurrent: 'enable-wins' | 'disable-wins'): Release => field(s.flag({ concurrent }));

  it.each<[string, RegExp, ...Release[]]>([
    ['cart.f was lastWriterWins() and is counter()', newField, title(), field(s.counter())],
    [
      'cart.f was lastWriterWins() before its removal, and is text()',
      newField,
      title(),
      cart(),
      field(s.text()),
    ],
    [
      'cart.f was addWinsMap(counter()) and is addWinsMap(maxRegister())',
      newField,
      field(s.addWinsMap(s.counter())),
      field(s.addWinsMap(s.maxRegister())),
    ],
    [
      "cart.f was flag({ concurrent: 'enable-wins' }) and",
      newField,
      flag('enable-wins'),
      flag('disable-wins'),
    ],
    [
      'cart.f was boundedCounter({ min: 0 }) and is boundedCounter({ min: 0, max: 9 })',
      escrow,
      stock(),
      stock({ max: 9 }),
    ],
    [
      'cart.f changes the rank of "c" from 1 to 2',
      /could go back.*packed: 0\.5/,
      statuses('a', 'c'),
      statuses('a', 'b', 'c'),
    ],
    [
      'cart.f changes the rank of "c" from 1 to 2',
      /could go back/,
      statuses('a', 'c'),
      statuses('a'),
      statuses('a', 'b', 'c'),
    ],
    [
      'cart.f gives "c" the rank 1 of the removed status "b"',
      /no effect\. Give it another rank/,
      statuses('a', 'b'),
      statuses('a'),
      statuses('a', 'c'),
    ],
    [
      'cart changes onDelete from "update-wins" to "delete-wins"',
      newType,
      cart(),
      cart({ onDelete: 'delete-wins' }),
    ],
    [
      'cart changes partitionBy from none to {"idBefore":":"}',
      newType,
      cart(),
      [],
      cart({ partitionBy: { idBefore: ':' } }),
    ],
    ['cart changes consistency', /does not start.*atoll type move/, cart(), cart({ consistency: 'strong' })],
  ])('is explained: %s', (change, effectAndRemedy, ...releases) => {
    const [only, ...others] = changesOf(releases);
    expect([only?.verdict, only?.message.slice(0, change.length), others]).toEqual(['rejected', change, []]);
    expect(only?.message).toMatch(effectAndRemedy);
  });
});

it('rejects the rename of a status that keeps its rank', () => {
  const verdictsOf = (next: Release) => changesOf([statuses('a', 'b'), next]).map(({ verdict }) => verdict);
  expect(verdictsOf(statuses('a', 'c'))).toContain('rejected');
  expect(verdictsOf(ranked({ a: 0, c: 1.5 }))).toEqual(['needs-accept']);
});

function expectToNeedAccept(change: string, releases: readonly Release[]): void {
  expect(changesOf(releases)).toContainEqual(
    expect.objectContaining({ verdict: 'needs-accept', message: expect.stringContaining(change) as unknown }),
  );
}

describe('a removed property that returns with another type', () => {
  const variants = (shape: z.ZodRawShape): Release => union(cash, card.extend(shape));

  it.each<[string, ...Release[]]>([
    ['a later change', object({ b: int }), object({ b: text })],
    ['a change in the same release', object({ b: text })],
    ['another type of the whole value', value(text), object({ b: text })],
    ['another library', withoutJsonSchema, object({ b: text })],
    ['the removal of the field', object({ b: text }), cart()],
  ])('needs --accept after %s was accepted', (_name, ...between) => {
    const releases = [object({ a: int, b: int }), ...between, object({ a: text.optional(), b: text })];
    expect(changesOf(releases).map(({ message }) => message.split('. ')[0])).toEqual([
      'cart.f.a no longer accepts every integer, compared with an earlier release',
    ]);
  });

  it('needs --accept in a variant that has changed much', () => {
    expectToNeedAccept('cart.f.a no longer accepts every integer', [
      variants({ a: int, b: int, c: int }),
      variants({ b: text, c: text }),
      variants({ a: text.optional(), b: text, c: text }),
    ]);
  });
});

describe('a change that the check cannot judge', () => {
  it.each<[string, ...Release[]]>([
    ['a narrower object is put first', value(wide), union(narrow, wide)],
    ['the order changes', union(wide, narrow), union(narrow, wide)],
    ['the first object becomes wider', union(z.object({ a: int.max(0) }), wide), union(narrow, wide)],
    ['the first object has a default', value(wide), union(z.object({ c: int.default(1) }), wide)],
    ['it is nested', object({ o: z.array(wide) }), object({ o: z.array(narrow.or(wide).nullable()) })],
    ['it has arrays', value(z.array(wide)), union(z.array(narrow), z.array(wide))],
    ['a transform is put first', value(text), union(lower(text), text)],
    ['it is exclusive', value(text), value(z.xor([text, text.max(3)]))],
    ['it is in an event', event(wide), event(narrow.or(wide))],
  ])('needs --accept in a union: %s', (_name, ...releases) => {
    expectToNeedAccept('has a union whose alternatives can match the same value', releases);
  });

  it('needs --accept in the input of a pipe', () => {
    expectToNeedAccept(
      'cart.f changes maxLength',
      [9, 3].map((max) => value(text.max(max).pipe(text))),
    );
  });
});

describe('a change that stored values fit, but that harms readers', () => {
  it.each<[string, ...Release[]]>([
    ['cart.f changes its SQL column from timestamptz to text', value(time), value(timeOrNever)],
    ['cart.f changes its SQL column from date to text', value(z.iso.date()), value(text)],
    ['cart.f changes its SQL column from bigint to numeric', value(int), value(z.number())],
    ['cart.f changes its SQL column from text to jsonb', value(text), union(text, int)],
    ['cart.f changes its SQL column from boolean to jsonb', value(z.boolean()), field(s.lastWriterWins())],
    ['cart.f changes its SQL column from text to jsonb', value(lower(text)), value(lower(text.or(int)))],
    ['cart.f is no longer a time', value(timeOrNever), value(text)],
    ['cart.f is now a time', value(text), value(time)],
    ['cart.f is no longer a time', field(s.addWinsSet(time)), field(s.addWinsSet(text))],
    ['cart.f is no longer a time', field(s.multiValue(time)), field(s.multiValue(text))],
    ['cart.f.a can now', published(narrow), published(narrow.partial())],
    ['cart.f.a can now', published(narrow), published(z.object({ a: int.nullable() }))],
    ['cart.f[] can now', published(z.array(time)), published(z.array(timeOrNever))],
    ['cart.events.Paid can now', event(int), event(int.or(text))],
    ['cart.events.Paid can now', event(int), event(int.nullable())],
    ['cart.indexes.top is removed', indexed({ orderBy: 'views' }), cart()],
    ['cart.indexes.top changes', indexed({ orderBy: 'views' }), indexed({ by: ['views'] })],
    ['cart.f changes references from "cart" to none', title({ references: 'cart' }), title()],
  ])('needs --accept: %s', (change, ...releases) => {
    expectToNeedAccept(change, releases);
  });
});

describe('a change of how the keys of a query are normalized', () => {
  const byField = (f: Field): Release => cart({ indexes: { byF: { by: ['f'] } } }, { f });
  const key = (schema: z.ZodType | z3.ZodTypeAny): Release => byField(s.lastWriterWins(schema as z.ZodType));
  const code = text.regex(/^[a-z]{2}-\d{9}$/i);
  const filled = text.refine((given) => given !== '');
  const rounded = (factor: number) => z.number().overwrite((given) => Math.round(given * factor) / factor);

  it.each<[string, ...Release[]]>([
    ['a new transform', key(text), key(text.toLowerCase())],
    ['a second transform', key(text.trim()), key(text.trim().toLowerCase())],
    ['another transform', key(text.toUpperCase()), key(text.toLowerCase())],
    ['another function', key(lower(text)), key(text.transform((given) => given.trim()))],
    ['another Unicode form', key(text.normalize('NFC')), key(text.normalize('NFKC'))],
    ['another precision', key(rounded(100)), key(rounded(10))],
    ['a transform beside a refinement', key(filled), key(filled.trim())],
    ['a removed transform', key(filled.trim()), key(filled)],
    ['a transform behind a pattern', key(code.toUpperCase()), key(code.toLowerCase())],
    ['a transform of one rare value', key(text), key(text.overwrite((given) => given.replace('UK', 'GB')))],
    ['a transform within a pipe', key(text.pipe(text).pipe(text)), key(text.pipe(text.trim()).pipe(text))],
    ['a nullable transform', key(text.nullable()), key(text.trim().nullable())],
    ['normalized URLs', key(z.url()), key(z.url({ normalize: true }))],
    [
      'a property',
      key(z.object({ a: text.trim(), b: text })),
      key(z.object({ a: text.trim(), b: text.trim() })),
    ],
    ['another library', key(z3.string()), key(z3.string().toLowerCase())],
    ['elements of a set', byField(s.addWinsSet(text)), byField(s.addWinsSet(text.toLowerCase()))],
    ['siblings', byField(s.multiValue(text)), byField(s.multiValue(text.toLowerCase()))],
    ['a field that only filters use', value(text), value(text.toLowerCase())],
    ['a field that returns', key(text), cart(), key(text.toLowerCase())],
  ])('needs --accept: %s', (_name, ...releases) => {
    expectToNeedAccept('cart.f changes its transforms', releases);
  });

  it.each<[string, ...Release[]]>([
    ['a new field', cart(), key(text.toLowerCase())],
    ['a new refinement', key(text.trim()), key(filled.trim())],
    ['a wider limit', key(text.trim().max(3)), key(text.trim().max(99).nullable())],
    ['an equivalent function', key(text.trim()), key(text.overwrite((given) => given.trimStart().trimEnd()))],
    [
      'a map, which has no queries',
      field(s.addWinsMap(s.multiValue(text))),
      field(s.addWinsMap(s.multiValue(text.trim()))),
    ],
    ['a property without an index', object({ a: text }), object({ a: text, b: text.trim().optional() })],
    ['a recursive schema', key(tree({ a: text.trim() })), key(tree({ a: text.trim(), b: int.optional() }))],
  ])('is not found in %s', (_name, ...releases) => {
    expect(changesOf(releases)).toEqual([]);
  });

  it('is not found if an older snapshot has not recorded the transforms', () => {
    const declared = snapshotOf(key(text.toLowerCase()));
    const older = JSON.stringify(declared, (name, part: unknown) =>
      name === 'transforms' ? undefined : part,
    );
    expect(compareSnapshots(JSON.parse(older) as Snapshot, declared)).toEqual({
      changes: [],
      widened: [],
      next: declared,
    });
  });
});

describe('a unique field', () => {
  function users(claims?: string): Release {
    const strong = { consistency: 'strong', partitionBy: { idBefore: ':' } } as const;
    const claim = s.entity({ ...strong, fields: { owner: s.lastWriterWins(text) } });
    const unique = claims === undefined ? {} : ({ unique: { fields: ['email'], claims } } as const);
    const user = s.entity({ ...strong, fields: { email: s.lastWriterWins(text) }, ...unique });
    return [...s.defineAtoll({ entities: { user, claim, lock: claim } }).entityTypes.values()];
  }

  it.each([
    ['can be declared later', undefined, 'claim', []],
    ['needs --accept to become an ordinary field', 'claim', undefined, ['needs-accept']],
    ['keeps the type of its claims', 'claim', 'lock', ['rejected']],
  ])('%s', (_name, before, after, verdicts) => {
    expect(changesOf([users(before), users(after)]).map(({ verdict }) => verdict)).toEqual(verdicts);
  });
});

it.each([
  ['a status', statuses('placed', 'sent'), statuses('placed', 'sent', 'packed'), ['cart.f']],
  ['an enum', value(z.enum(['small'])), value(z.enum(['small', 'large'])), ['cart.f']],
  ['no new field', cart(), title(), []],
])('names %s with new values, which an earlier release cannot write back', (_name, before, after, names) => {
  const { changes, widened } = compareSnapshots(snapshotOf(before), snapshotOf(after));
  expect([changes, widened]).toEqual([[], names]);
});
