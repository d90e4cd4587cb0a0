import { describe, expect, it } from 'vitest';
import { entityTypeOf } from '@atoll/test/properties/make-event.js';
import { addWinsMap, counter, lastWriterWins } from '../crdt/policies.js';
import type { FieldKey, TypeOptions } from '../events/event.js';
import { defaultOptions } from '../events/type-options.js';
import {
  checkCatalog,
  findHiddenWrites,
  findIncompatibilities,
  undeclaredKeysMax,
  undeclaredTypesMax,
  withCatalog,
  withDeclared,
  withWritten,
  type Catalog,
  type CatalogEntry,
} from './catalog.js';
import type { EntityType } from './entity-type.js';

const counting = entityTypeOf({ likes: counter() });
const setting = entityTypeOf({ likes: lastWriterWins() });
const otherOptions: readonly TypeOptions[] = [
  { ...defaultOptions, onDelete: 'delete-wins' },
  { ...defaultOptions, consistency: 'strong' },
  { ...defaultOptions, partitionBy: { idBefore: ':' } },
];

const catalogOf = (...entries: readonly CatalogEntry[]): Catalog =>
  new Map(entries.map((one) => [one.type, one]));
const written = (entry: CatalogEntry | undefined, ...fieldKeys: readonly FieldKey[]): CatalogEntry =>
  withWritten(entry, { type: 'sample', options: defaultOptions, fieldKeys });
const declared = withDeclared(undefined, counting);
const liked = written(declared, 'likes:counter');

describe('an event', () => {
  const eventWith = (fieldKeys: readonly FieldKey[], type = 'sample') => ({
    entity: { type, id: '1' },
    changes: fieldKeys.map((fieldKey) => ({ fieldKey, change: null })),
  });
  const check = (entry: CatalogEntry, ...fieldKeys: readonly FieldKey[]) =>
    checkCatalog(catalogOf(entry), undefined, eventWith(fieldKeys));

  it('is applied only after its type and all its keys are listed as written', () => {
    expect([check(declared), check(declared, 'likes:counter')]).toEqual(['unlisted', 'unlisted']);
    expect([check(liked), check(liked, 'likes:counter')]).toEqual(['listed', 'listed']);
    expect(check(liked, 'likes:counter', 'likes:lww')).toBe('unlisted');
  });

  it('is quarantined with an unknown policy, or an invalid name of its type', () => {
    expect(check(liked, 'likes:counter', 'likes:later')).toBe('unknown_policy');
    expect(checkCatalog(catalogOf(), undefined, eventWith([], 'constructor'))).toBe('unreadable');
  });

  it('is quarantined with a listed policy that this release does not know, after a downgrade', () => {
    expect(check(written(liked, 'likes:later'), 'likes:later')).toBe('unknown_policy');
  });

  it.each(otherOptions)(
    'is quarantined with other options than the stored or declared ones: %j',
    (options) => {
      const event = { ...eventWith(['likes:counter']), options };
      expect(checkCatalog(catalogOf(liked), undefined, event)).toBe('other_options');
      expect(checkCatalog(catalogOf(), counting, event)).toBe('other_options');
      expect(checkCatalog(catalogOf(), undefined, event)).toBe('unlisted');
      expect(withWritten(liked, { type: 'sample', options, fieldKeys: ['a:lww'] })).toBe(liked);
    },
  );

  it('INV-15: adds a limited number of undeclared keys, and declared ones beyond it', () => {
    const keys = Array.from({ length: undeclaredKeysMax - 1 }, (_, at): FieldKey => `f${at}:lww`);
    const almost = written(declared, ...keys);
    expect(check(almost, 'a:lww', 'a:lww')).toBe('unlisted');
    expect(check(almost, 'a:lww', 'b:lww')).toBe('catalog_full');
    expect(check(written(almost, 'a:lww', 'b:lww'), 'a:lww', 'likes:counter')).toBe('unlisted');
  });

  it('INV-15: adds a limited number of undeclared types, and declared ones beyond it', () => {
    const types = Array.from({ length: undeclaredTypesMax }, (_, at) => ({
      ...written(undefined),
      type: `t${at}`,
    }));
    const checkType = (entries: readonly CatalogEntry[], type: string) =>
      checkCatalog(catalogOf(declared, ...entries), undefined, eventWith(['a:lww'], type));
    expect(checkType(types.slice(1), 'further')).toBe('unlisted');
    expect(checkType(types, 'further')).toBe('catalog_full');
    expect([checkType(types, 'sample'), checkType(types, 't0')]).toEqual(['unlisted', 'unlisted']);
  });
});

describe('a process', () => {
  const problems = (entry: CatalogEntry, type: EntityType) =>
    findIncompatibilities(catalogOf(entry), new Map([[type.name, type]]));

  it('starts with any change of a type that was never written', () => {
    const changed = { ...setting, onDelete: 'delete-wins' } as const;
    expect(problems(declared, changed)).toEqual([]);
    expect(withDeclared(declared, changed).options.onDelete).toBe('delete-wins');
  });

  it.each(otherOptions)('does not start with other options of a written type: %j', (options) => {
    expect(problems(liked, { ...counting, ...options })).toEqual([
      expect.stringMatching(/^sample: \w+ was /),
    ]);
  });

  it('does not start if a field was written only with another policy', () => {
    expect(problems(liked, entityTypeOf({ likes: addWinsMap(counter()) }))).toEqual([
      'sample.likes was counter and is add-wins-map of counter; keep it as it was, and declare a new field',
    ]);
    expect(problems(written(liked, 'likes:lww'), setting)).toEqual([]);
  });

  it('starts after a rollback, although only the later release has written the field', () => {
    expect(problems(written(withDeclared(declared, setting), 'likes:lww'), counting)).toEqual([]);
  });

  it('names a written policy that it does not know, after a downgrade', () => {
    expect(problems(written(undefined, 'likes:later'), counting)).toEqual([
      expect.stringContaining('was later'),
    ]);
  });

  it('knows the undeclared keys that it can merge, and which of them hide writes of a declared field', () => {
    const type = withCatalog(counting, written(liked, 'likes:lww', 'note:text', 'shares:later'));
    expect(type.undeclaredKeys).toEqual(['likes:lww', 'note:text']);
    expect(findHiddenWrites(type)).toEqual([
      { field: 'likes', declared: 'counter', written: 'last-writer-wins' },
    ]);
  });
});
