import { afterEach, describe, expect, it, vi } from 'vitest';
import { Doc, Item } from 'yjs';
import { randomBelow } from '@atoll/test/properties/entity-histories.js';
import { scenario, type RegionName, type Scenario } from '@atoll/test/properties/scenario.js';
import {
  backwards,
  crowd,
  many,
  runsOf,
  scattered,
  typed,
  updateOf,
} from '@atoll/test/properties/text-updates.js';
import { canonicalText } from '../../encoding/canonical-json.js';
import { cachedJson } from '../cached-json.js';
import { addWinsMap } from '../collections/add-wins-map.js';
import type { Operation } from '../policy.js';
import { storeDocument } from './text-document.js';
import type { TextState } from './text-state.js';
import { text } from './text.js';

afterEach(() => vi.restoreAllMocks());

const splice = (index: number, remove: number, insert: string): Operation => ({
  op: 'splice',
  index,
  delete: remove,
  insert,
});
const contentAt = (regions: Scenario, at: RegionName = 'eu') => (regions.stateAt(at) as TextState).content;
const itemsAt = (regions: Scenario, at?: RegionName) =>
  [...contentAt(regions, at).document.store.clients.values()].flat();

/** Counts how often any code moves from one of these items to its right neighbour. */
function countVisits(items: readonly object[]): () => number {
  let visits = 0;
  for (const item of items) {
    let { right } = item as Item;
    const get = () => {
      visits += 1;
      return right;
    };
    const set = (next: Item | null) => {
      right = next;
    };
    Object.defineProperty(item, 'right', { get, set });
  }
  return () => visits;
}

describe('insertions that compete for a place', () => {
  it.each<[string, Operation[], number]>([
    ['one update', [crowd([2, 0], 1_500)], 0],
    ['many updates', many(11, (at) => crowd([2, 100 * at], 100)), 1_000],
    ['many client ids', many(11, (at) => crowd([2 + at, 0], 100)), 1_000],
  ])('are limited in %s', (_name, operations, accepted) => {
    const regions = scenario(text()).write('eu', typed(1, 'x'));
    for (const operation of operations) regions.write('eu', operation);
    expect(itemsAt(regions).length).toBe(1 + accepted);
    regions
      .thenRejected('too_large', '/update')
      .write('eu', splice(0, 1, 'tea'))
      .thenAt('eu', 'tea');
  });

  it('are limited if each has another origin, and passes the others', () => {
    scenario(text())
      .write('eu', typed(1, 'x'.repeat(1_500)))
      .write(
        'eu',
        runsOf(
          [2, 0],
          many(1_400, (at) => ({ left: [1, at] })),
        ),
      )
      .thenRejected('too_large', '/update');
  });

  it('are limited if each is compared with the others, and stays before them', () => {
    const level = (at: number) => [
      { left: at > 0 ? ([5_000, 3 * at - 1] as const) : undefined },
      { left: [5_000, 3 * at] as const },
      { left: [5_000, 3 * at] as const, right: [5_000, 3 * at + 1] as const },
    ];
    const nested = many(1_200, (at) =>
      level(at).map((run) => ({ right: at > 0 ? ([5_000, 3 * at - 2] as const) : undefined, ...run })),
    );
    const regions = scenario(text()).write('eu', runsOf([5_000, 0], nested.flat()));
    for (let from = 1; from < 1_100; from += 100)
      regions.write(
        'eu',
        runsOf(
          [from, 0],
          many(100, (at) => ({ left: [5_000, 3 * (from + at)], right: [5_000, 3 * (from + at) - 2] })),
        ),
      );
    regions.thenRejected('too_large', '/update');
  });

  it('do not include those of one writer at the start of a text, which merge with one pass', () => {
    const regions = scenario(text())
      .write('eu', backwards(1, 2_000, 'a'))
      .write('us', backwards(2, 2_000, 'b'));
    const visits = countVisits(itemsAt(regions));
    regions.send('us', 'eu');
    expect(visits()).toBeLessThan(10_000);
    regions.heal().thenEverywhere('a'.repeat(2_000) + 'b'.repeat(2_000));
  });
});

describe('the work of a change', () => {
  it.each<[string, () => Operation]>([
    ['too many runs', () => backwards(2, 33_000)],
    ['too many client ids', () => updateOf(many(5_001, (at) => [[2 + at, 0], [{ left: [1 + at, 0] }]]))],
  ])('is not begun for an update with %s', (_name, update) => {
    const regions = scenario(text()).write('eu', typed(1, 'x'));
    const integrate = vi.spyOn(Item.prototype, 'integrate');
    regions.write('eu', update());
    expect(integrate.mock.calls.length).toBe(0);
    regions.thenRejected('too_large', '/update');
  });

  it('is not begun for client ids that wait for each other', () => {
    const regions = scenario(text()).write('eu', typed(1, 'x'));
    const { document } = contentAt(regions);
    regions.write('eu', updateOf(many(100, (at) => [[2 + at, 0], [{ left: [2 + (at ^ 1), 0] }]])));
    expect(contentAt(regions).document === document).toBe(true);
    regions.thenRejected('precondition_failed', '/update');
  });

  it('visits an item once, however often an update deletes it', () => {
    const regions = scenario(text()).write('eu', backwards(1, 100));
    const deleted = vi.spyOn(Item.prototype, 'deleted', 'get');
    regions.write(
      'eu',
      updateOf(
        [],
        many(500, () => [1, [[0, 100]]]),
      ),
    );
    expect(deleted.mock.calls.length).toBeLessThan(2_000);
    regions.thenAt('eu', '');
  });

  it('ends when few insertions have passed too many runs', () => {
    const regions = scenario(text()).write('eu', backwards(1, 8_000));
    const visits = countVisits(itemsAt(regions));
    regions.write(
      'eu',
      runsOf(
        [2, 0],
        many(900, () => ({})),
      ),
    );
    expect(visits()).toBeLessThan(3_100_000);
    regions.thenRejected('too_large', '/update');
  });

  it('ends when too many surrogate pairs of a long run were split, because each copies the run', () => {
    scenario(text())
      .write('eu', typed(1, '😀'.repeat(100_000)))
      .write(
        'eu',
        scattered(1, 1_000, (at) => 4 * at + 1),
      )
      .thenRejected('too_large', '/update');
  });

  it('does not list the client ids that an update does not name', () => {
    const regions = scenario(text()).write('eu', typed(1, 'x'));
    regions.write('eu', updateOf(many(500, (at) => [[2 + at, 0], [{ left: [1 + at, 0] }]])));
    const listed: number[] = [];
    contentAt(regions).document.on('afterTransaction', ({ afterState }) => listed.push(afterState.size));
    regions.write('eu', runsOf([1, 1], [{ left: [501, 0], text: 'y' }])).thenAt('eu', 'xy');
    expect(listed).toEqual([2]);
  });

  it('is added up over its operations, also within a map', () => {
    const at = (then: Operation): Operation => ({ op: 'at', key: 'k', then });
    const regions = scenario(addWinsMap(text())).write(
      'eu',
      many(1_000, () => at(splice(0, 0, 'x'))),
    );
    regions.write('eu', at(backwards(1, 10_000)));
    for (const count of [400, 50])
      regions.write(
        'eu',
        many(count, () => at(splice(0, 0, 'x'))),
      );
    expect(regions.logAt('eu').map(({ changes }) => changes.length)).toEqual([1_000, 1, 50]);
  });
});

describe('a full text', () => {
  it('accepts a deletion every 40 characters of 500 KB, but no deletion of every second character', () => {
    const regions = scenario(text()).write('eu', typed(1, 'x'.repeat(500_000)));
    regions
      .write(
        'eu',
        scattered(1, 50_000, (at) => 2 * at),
      )
      .thenRejected('too_large', '/update');
    regions.write(
      'eu',
      scattered(1, 12_500, (at) => 40 * at),
    );
    regions
      .write(
        'eu',
        scattered(1, 5_000, (at) => 40 * at + 20),
      )
      .thenRejected('too_large', '/update');
    expect(itemsAt(regions).length).toBe(25_000);
  });

  it('merges with the full texts of two other regions, and still accepts deletions', () => {
    const regions = scenario(text()).write('eu', typed(1, 'x')).heal();
    const names = ['eu', 'us', 'ap'] as const;
    for (const [at, name] of names.entries()) {
      regions.write(name, crowd([10 + at, 0], 999)).write(name, backwards(20 + at, 31_000, 'tea'));
      regions.write(name, splice(2, 0, '!')).thenRejected('too_large', '/insert');
    }
    regions.heal();
    expect(itemsAt(regions).length).toBe(3 * 31_999 + 1);
    regions.write('eu', splice(2, 0, '!')).thenRejected('too_large', '/insert');
    regions
      .write('eu', splice(2, 1, ''))
      .write(
        'us',
        scattered(20, 2, (at) => 3 * at + 1),
      )
      .heal();
    for (const name of names)
      expect(regions.valueAt(name)).toBe(`xta${'tea'.repeat(30_997)}tata${'tea'.repeat(62_000)}`);
    regions.write('ap', splice(1, 9 * 31_000 - 3, '')).thenAt('ap', 'x');
    regions.delete('eu').thenAt('eu', undefined);
  }, 30_000);
});

describe('a stored text', () => {
  const policy = text();
  const stored = () => {
    const regions = scenario(policy)
      .write('eu', typed(1, 'x'))
      .write('eu', crowd([2, 0], 100));
    return policy.decode(policy.encode(regions.stateAt('eu') as TextState));
  };

  it('is read, measured and encoded without a document', () => {
    const state = stored();
    const getText = vi.spyOn(Doc.prototype, 'getText');
    expect(policy.value(policy.decode(policy.encode(state)))).toBe('x');
    expect(state.content.memoryBytes).toBeGreaterThan(0);
    expect(getText.mock.calls.length).toBe(0);
  });

  it('encodes only the items near a keystroke again', () => {
    const regions = scenario(policy).write('eu', backwards(1, 5_000, 'tea'));
    policy.encode(regions.stateAt('eu') as TextState);
    const encoded = vi.spyOn(Item.prototype, 'lastId', 'get');
    policy.encode(regions.write('eu', splice(7_000, 0, '!')).stateAt('eu') as TextState);
    expect(encoded.mock.calls.length).toBeLessThan(600);
  });

  it('INV-4: is the same, whichever parts of it were encoded before', () => {
    const regions = scenario(policy).write('eu', backwards(1, 1_200, '"\n😀'));
    const random = randomBelow(1);
    for (let round = 0; round < 150; round += 1) {
      const [at, clock] = [random(contentAt(regions).length), random(4_800)];
      const edits = [splice(at, random(40), ''), splice(at, 0, 'tea'), scattered(1, 1, () => clock)];
      const state = regions.write('eu', edits[round % 3]!).stateAt('eu') as TextState;
      const { content } = policy.decode(policy.encode(state));
      expect(content.bytes.join()).toBe(state.content.bytes.join());
      expect(storeDocument(content.document).items).toBe(content.stored.items);
      for (const form of ['encode', 'value'] as const)
        expect(cachedJson(policy, state, form)).toBe(canonicalText(policy[form](state)));
    }
  }, 30_000);

  it('is loaded without a search for the places of its items', () => {
    const { content } = stored();
    const integrate = vi.spyOn(Item.prototype, 'integrate');
    expect(content.document.getText('text').toString()).toBe('x');
    expect(integrate.mock.calls.length).toBe(0);
  });
});
