import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { applyUpdate, decodeUpdate, Doc, encodeStateAsUpdate, type Item } from 'yjs';
import { encodeIds, idsFrom, unionOfIds } from './id-ranges.js';
import {
  charactersOf,
  decodeUtf8,
  deletionOf,
  readTextUpdate,
  utf16LengthOf,
  type TextUpdate,
} from './text-update.js';

interface Edit {
  readonly client: number;
  readonly at: number;
  readonly remove: number;
  readonly insert: string;
}

const edits = fc.array(
  fc.record<Edit>({
    client: fc.constantFrom(1, 7, 2 ** 32 - 1, 2 ** 45),
    at: fc.nat(20),
    remove: fc.nat(3),
    insert: fc.string({ unit: fc.constantFrom('a', 'é', '€', '😀', '"', '\n', '\ufeff'), maxLength: 4 }),
  }),
  { minLength: 1, maxLength: 8 },
);

/** A document after the edits of several clients. */
function documentOf(list: readonly Edit[]): Doc {
  const doc = new Doc();
  for (const { client, at, remove, insert } of list) {
    doc.clientID = client;
    const root = doc.getText('text');
    doc.transact(() => {
      const from = Math.min(at, root.length);
      root.delete(from, Math.min(remove, root.length - from));
      root.insert(from, insert);
    });
  }
  doc.clientID = -1;
  return doc;
}

function read(bytes: Uint8Array): TextUpdate {
  const update = readTextUpdate(bytes);
  if (update === undefined) throw new Error('expected a valid update');
  return update;
}

function carriedAsDeleted({ items }: TextUpdate) {
  const deleted = items.filter(({ isDeleted }) => isDeleted);
  return idsFrom(
    deleted.map(({ id: { client, clock }, length }) => ({ client, clocks: [clock, clock + length] })),
  );
}

describe('readTextUpdate', () => {
  it('parses the same items and deletions as yjs', async () => {
    await fc.assert(
      fc.property(edits, (list) => {
        const bytes = encodeStateAsUpdate(documentOf(list));
        const update = read(bytes);
        const { structs, ds } = decodeUpdate(bytes);
        expect(update.items.map(({ id, length }) => ({ ...id, length }))).toEqual(
          structs.map(({ id, length }) => ({ client: id.client, clock: id.clock, length })),
        );
        update.items.forEach((item, at) => {
          const struct = structs[at] as Item;
          const known = (id: Item['origin']): object | undefined =>
            id ? { client: id.client, clock: id.clock } : undefined;
          expect(item.origin).toEqual(known(struct.origin));
          expect(item.rightOrigin).toEqual(known(struct.rightOrigin));
          expect(charactersOf(update, item)).toBe(struct.content.getContent().join(''));
        });
        const deletions = [...ds.clients].flatMap(([client, ranges]) =>
          ranges.map(({ clock, len }) => ({ client, clocks: [clock, clock + len] as const })),
        );
        expect(encodeIds(update.deleted)).toEqual(encodeIds(idsFrom(deletions)));
        expect(unionOfIds(carriedAsDeleted(update), update.deleted)).toEqual(update.deleted);
      }),
      { numRuns: 1000 },
    );
  });

  it('reads the deletion of some ids as it was written', async () => {
    await fc.assert(
      fc.property(edits, (list) => {
        const update = read(encodeStateAsUpdate(documentOf(list)));
        const deletion = deletionOf(update.deleted);
        expect(deletion === undefined ? [] : encodeIds(read(deletion).deleted)).toEqual(
          encodeIds(update.deleted),
        );
        if (deletion) {
          const doc = documentOf(list);
          applyUpdate(doc, deletionOf(update.itemIds) as Uint8Array);
          expect(doc.getText('text').toString()).toBe('');
        }
      }),
      { numRuns: 1000 },
    );
  });

  it('accepts only bytes that yjs can apply, and never throws', async () => {
    const damage = fc.array(fc.tuple(fc.nat(200), fc.nat(255)), { minLength: 1, maxLength: 3 });
    await fc.assert(
      fc.property(edits, damage, fc.nat(200), (list, changes, cut) => {
        const bytes = encodeStateAsUpdate(documentOf(list));
        for (const [at, byte] of changes) bytes[at % bytes.length] = byte;
        const damaged = cut % 4 === 0 ? bytes.subarray(0, cut % bytes.length) : bytes;
        const update = readTextUpdate(damaged);
        if (update === undefined) return;
        const doc = documentOf([{ client: 1, at: 0, remove: 0, insert: 'some text' }]);
        applyUpdate(doc, damaged);
        doc.getText('text').insert(0, 'more');
        expect(encodeIds(update.itemIds)).toEqual(
          encodeIds(
            idsFrom(
              decodeUpdate(damaged).structs.map(({ id, length }) => ({
                client: id.client,
                clocks: [id.clock, id.clock + length] as const,
              })),
            ),
          ),
        );
      }),
      { numRuns: 5000 },
    );
  });

  it.each([
    ['a count without content', [0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x0f]],
    [
      'the same client twice',
      [2, 1, 1, 0, 4, 1, 4, ...ascii('text'), 1, 0x61, 1, 1, 1, 4, 1, 4, ...ascii('text'), 1, 0x61, 0],
    ],
    ['garbage-collected structs', [1, 1, 1, 0, 0, 5, 0]],
    ['a gap', [1, 1, 1, 0, 10, 5, 0]],
    ['an empty run', [1, 1, 1, 0, 4, 1, 4, ...ascii('text'), 0, 0]],
    ['U+0000', [1, 1, 1, 0, 4, 1, 4, ...ascii('text'), 1, 0, 0]],
    ['a root name that is invalid UTF-8', [1, 1, 1, 0, 4, 1, 4, 0xf4, 0xbf, 0xbf, 0xbf, 1, 0x61, 0]],
    ['an item that refers to itself', [1, 1, 1, 0, 0x84, 1, 0, 1, 0x61, 0]],
    ['a count that is not in its shortest form', [0x80, 0, 0]],
    ['an empty range of deletions, on which yjs throws', [0, 1, 1, 1, 5, 0]],
    ['deletions that are not in ascending order', [0, 1, 1, 2, 5, 1, 2, 1]],
    ['bytes after the end', [0, 0, 0]],
    ['an empty input', []],
  ])('rejects %s', (_name, bytes) => {
    expect(readTextUpdate(Uint8Array.from(bytes))).toBeUndefined();
  });
});

function ascii(text: string): readonly number[] {
  return [...text].map((character) => character.charCodeAt(0));
}

describe('utf16LengthOf', () => {
  it('agrees with TextDecoder on validity and length', async () => {
    const bytes = fc.oneof(
      fc.uint8Array({ minLength: 1, maxLength: 6 }),
      fc.string({ unit: 'binary', maxLength: 5 }).map((text) => new TextEncoder().encode(text)),
      fc
        .tuple(fc.constantFrom(0xc0, 0xe0, 0xed, 0xf0, 0xf4), fc.nat(255), fc.nat(255), fc.nat(255))
        .map((all) => Uint8Array.from(all)),
    );
    const decoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });
    await fc.assert(
      fc.property(bytes, (some) => {
        let decoded: string | undefined;
        try {
          decoded = decoder.decode(some);
        } catch {
          decoded = undefined;
        }
        const wanted = decoded?.includes('\0') === true ? undefined : decoded;
        expect(utf16LengthOf(some)).toBe(wanted?.length);
        if (wanted !== undefined) expect(decodeUtf8(some)).toBe(wanted);
      }),
      { numRuns: 5000 },
    );
  });
});

describe('id ranges', () => {
  it('behave like sets under union', async () => {
    const ranges = fc.array(
      fc.record({
        client: fc.constantFrom(1, 2),
        clocks: fc.tuple(fc.nat(12), fc.nat(4)).map(([from, length]) => [from, from + length] as const),
      }),
      { maxLength: 8 },
    );
    const elements = (ids: ReturnType<typeof idsFrom>): readonly string[] =>
      [...ids].flatMap(([client, list]) =>
        list.flatMap(([from, to]) => Array.from({ length: to - from }, (_, at) => `${client}:${from + at}`)),
      );
    await fc.assert(
      fc.property(ranges, ranges, (some, more) => {
        const [a, b] = [idsFrom(some), idsFrom(more)];
        expect(new Set(elements(unionOfIds(a, b)))).toEqual(new Set([...elements(a), ...elements(b)]));
        expect(new Set(elements(a)).size).toBe(elements(a).length);
        expect(encodeIds(unionOfIds(a, b))).toEqual(encodeIds(idsFrom([...some, ...more])));
      }),
      { numRuns: 1000 },
    );
  });
});
