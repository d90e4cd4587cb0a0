import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import {
  scenario,
  type RegionName,
  type Scenario,
  type WriteOptions,
} from '@atoll/test/properties/scenario.js';
import { propertyRuns } from '@atoll/test/scenario-size.js';
import type { Json, JsonObject } from '../../encoding/json.js';
import { addWinsMap, text } from '../policies.js';
import { changedPlaces } from './changed-places.js';
import { comparedLengthMax } from './text-bounds.js';

const retried = { as: 'retried' };
const beforeSwitch = { protocol: 1 };

/** Saves a whole value, based on what the region has. */
function save(regions: Scenario, region: RegionName, value: Json, options: WriteOptions = {}): Scenario {
  const operation = { op: 'set', value, basedOn: regions.valueAt(region) ?? null };
  return regions.write(region, operation, { observed: 'all', protocol: 2, ...options });
}

const read = (value: string): Scenario => save(scenario(text()), 'ap', value).heal();

const meeting = 'We meet on Monday in room four, and Ada brings teh cake.';
const corrected = 'All of us meet on Monday in room four, and Ada brings the cake.';

describe('two concurrent saves of a text keep both edits', () => {
  it.each([
    [
      'in one sentence',
      meeting,
      corrected,
      meeting.replace('four', 'nine'),
      corrected.replace('four', 'nine'),
    ],
    ['in separate lines', 'a\nb\nc\n', 'x\nb\nz\n', 'a\ny\nc\n', 'x\ny\nz\n'],
    [
      'if one deletes a line that begins like the next',
      'buy one\nbuy two\nbuy three\n',
      'buy one\nbuy three\n',
      'buy one\nbuy two\nsell three\n',
      'buy one\nsell three\n',
    ],
    [
      'in a Japanese sentence',
      '私は月曜日に東京で友達と会います。',
      '彼は月曜日に東京で先生と会います。',
      '私は月曜日に大阪で友達と会います。',
      '彼は月曜日に大阪で先生と会います。',
    ],
    ['among equal words', '0 0 0 0 0', '1 0 0 0 0', '0 0 2 0 0', '1 0 2 0 0'],
    ['if one changes two of the equal words', '0 0 0 0 0', '1 0 0 0 1', '0 0 2 0 0', '1 0 2 0 1'],
    ['if one writes two words for an equal one', 'a: 0 0 0 0', 'a: x y 0 0 0', 'a: 0 0 2 0', 'a: x y 0 2 0'],
    [
      'among equal lines',
      'no\nno\nno\nno\nno',
      'Ada\nno\nno\nno\nBo',
      'no\nno\nCy\nno\nno',
      'Ada\nno\nCy\nno\nBo',
    ],
    [
      'if two lines exchange their values',
      'yes\n12\nno\n',
      'no\n12\nyes\n',
      'yes\n15\nno\n',
      'no\n15\nyes\n',
    ],
    ['between emoji', '😀 a 😁 b 😂', '😃 a 😁 b 😄', '😀 a 😅 b 😂', '😃 a 😅 b 😄'],
  ])('%s', (_, base, first, second, merged) => {
    save(save(read(base), 'us', first), 'eu', second)
      .heal()
      .thenEverywhere(merged)
      .thenSameBytes();
  });

  it('if one changes each of 900 lines', () => {
    const lines = (year: number, last: string): string =>
      Array.from({ length: 900 }, (_, line) => `${year} line${line} ${line === 450 ? last : 'open'}`).join(
        '\n',
      );
    const regions = save(read(lines(2026, 'open')), 'us', lines(2027, 'open'));
    save(regions, 'eu', lines(2026, 'done')).heal().thenEverywhere(lines(2027, 'done'));
  });

  it('in a nested map', () => {
    const at = (value: string): JsonObject => ({ a: { b: value } });
    const regions = save(scenario(addWinsMap(addWinsMap(text()))), 'ap', at('a b c d e')).heal();
    save(save(regions, 'us', at('x b c d z')), 'eu', at('a b y d e'))
      .heal()
      .thenEverywhere(at('x b y d z'));
  });

  /** Who changes a word, and how. An unchanged word follows each. */
  const place = fc.record({
    user: fc.constantFrom('us', 'eu', 'nobody'),
    removes: fc.nat(3),
    inserts: fc.nat(3),
    space: fc.constantFrom(' ', ' ', ' ', '\n', '\n\n', '\r\n  '),
  });

  it('at any separate places, even if a save is retried in another region', async () => {
    await fc.assert(
      fc.property(
        fc.array(place, { maxLength: 12 }),
        fc.constantFrom('us', 'eu', 'nobody'),
        fc.boolean(),
        (places, retrying, isRetryFirst) => {
          const textOf = (...users: readonly string[]): string =>
            places
              .map(({ user, removes, inserts, space }, at) => {
                const [name, length] = users.includes(user) ? ['new', inserts] : ['old', removes];
                const words = Array.from({ length }, (_, word) => `${name}${at}_${word}${space}`);
                return `${words.join('')}kept${at}${space}`;
              })
              .join('');
          const regions = read(textOf());
          const saves = (['us', 'eu'] as const).flatMap((user) =>
            (user === retrying ? [user, 'ap' as const] : [user]).map((region) => ({ user, region })),
          );
          for (const { user, region } of isRetryFirst ? saves.toReversed() : saves)
            save(regions, region, textOf(user), { as: user });
          regions.heal().thenEverywhere(textOf('us', 'eu'));
        },
      ),
      { numRuns: propertyRuns(300) },
    );
  });
});

describe('the attempts of a save', () => {
  it('both stay if the earlier one has replaced more, before the switch', () => {
    const regions = save(read(meeting), 'us', corrected, { ...retried, ...beforeSwitch });
    save(regions, 'eu', corrected, retried).heal().thenSameBytes();
    expect(regions.valueAt('us')).toContain('All of us meet on Monday in room four, and Ada brings the');
  });

  it('both stay if the later one has replaced less, in a region that has not switched yet', () => {
    const regions = save(read('on Monday'), 'us', 'on Money', retried);
    save(regions, 'eu', 'on Money', { ...retried, ...beforeSwitch })
      .heal()
      .thenSameBytes();
    expect(regions.valueAt('us')).toContain('Money');
  });

  it('count once across the switch if the later one has replaced all that the earlier one has', () => {
    const regions = save(read(meeting), 'us', corrected, retried);
    save(regions, 'eu', corrected, { ...retried, ...beforeSwitch })
      .heal()
      .thenEverywhere(corrected);
  });

  it('lose no word if the retry is computed from another read', () => {
    const regions = save(read('one two three'), 'eu', 'one two 3');
    save(save(regions, 'us', '1 two 3', retried), 'eu', '1 two 3', retried)
      .heal()
      .thenSameBytes();
    expect(regions.valueAt('us')).toBe('11 two 33');
  });

  it('count once if each replaces the characters of its own attempt of an earlier save', () => {
    const regions = read('room four');
    for (const region of ['us', 'eu'] as const)
      save(save(regions, region, 'room five', { as: 'first' }), region, 'room six', { as: 'second' });
    regions.heal().thenEverywhere('room six').thenSameBytes();
  });

  it.each([2, 3])('keep one copy if a user deletes the other, at index %i', (index) => {
    const regions = save(read('a b'), 'eu', 'a c');
    save(save(regions, 'us', 'a x', retried), 'eu', 'a x', retried).heal();
    expect(regions.valueAt('us')).toBe('a xx');
    regions.write('us', { op: 'splice', index, delete: 1, insert: '' }, { protocol: 2 });
    regions.heal().thenEverywhere('a x').thenSameBytes();
  });
});

describe('the places of a splice', () => {
  const placesOf = (from: string, to: string, options = {}) =>
    changedPlaces(
      from,
      { index: 0, remove: from.length, insert: to },
      { isComputed: true, version: 3, placesMax: 1_000, stepsMax: Infinity, ...options },
    ).places.map(({ index, remove, insert }) => `${index} -${from.slice(index, index + remove)} +${insert}`);

  // Regions of two releases must find the same places. Do not change these examples.
  it.each([
    [meeting, corrected, ['0 -We +All of us', '47 -teh +the']],
    ['a b c d', 'b x y z', ['0 -a  +', '4 -c d +x y z']],
    ['a b a b a', 'b a b a b', ['0 -a  +', '9 - + b']],
    ['a\nb\nc', 'c\nb\na', ['0 -a +c', '4 -c +a']],
    ['Grüße, привет 안녕', 'Grüne, примет 안경', ['0 -Grüße +Grüne', '7 -привет 안녕 +примет 안경']],
    ['東京で会う', '京都で会う', ['0 -東 +', '2 - +都']],
    ['a  b', 'a b\n', ['2 -  +', '4 - +\n']],
    ['a tea', 'a teapot', ['5 - +pot']],
  ])('are fixed for %j and %j', (from, to, places) => {
    for (const version of [2, 3]) expect(placesOf(from, to, { version })).toEqual(places);
  });

  it.each([
    ['🇩🇪🇫🇷', '🇩🇰🇫🇷', '0 -🇩🇪 +🇩🇰'],
    ['👍🏽!', '👎🏽!', '0 -👍🏽 +👎🏽'],
    ['👩‍🔬', '👨‍🔬', '0 -👩‍🔬 +👨‍🔬'],
    ['ที่นี่', 'ทั่นี่', '0 -ที่ +ทั่'],
    ['か\u3099き', 'く\u3099き', '0 -か\u3099 +く\u3099'],
  ])('replace a whole character of %j, after the switch to version 3', (from, to, place) => {
    expect(placesOf(from, to)).toEqual([place]);
    expect(placesOf(from, to, { version: 2 })).not.toEqual([place]);
  });

  it('are the changed lines if there are too many words, after the switch to version 3', () => {
    const [from, to] = ['a b c\nsame\nd e f', 'x b z\nsame\nu e w'];
    expect(placesOf(from, to, { placesMax: 3 })).toEqual(['0 -a b c +x b z', '11 -d e f +u e w']);
    expect(placesOf(from, to, { placesMax: 3, version: 2 })).toHaveLength(1);
  });

  it('turn the old text into the new one', async () => {
    const any = fc.string({
      unit: fc.constantFrom('a', 'b', ' ', '\n', '.', '😀', '😁', '語'),
      maxLength: 30,
      size: 'max',
    });
    await fc.assert(
      fc.property(any, any, (from, to) => void save(read(`-${from}`), 'us', `-${to}`).thenAt('us', `-${to}`)),
      { numRuns: propertyRuns(300) },
    );
  });

  it('stay within a splice that a client has sent as such', () => {
    const regions = read('abcd');
    regions.write('us', { op: 'splice', index: 0, delete: 1, insert: 'x' }, { protocol: 2 });
    regions.write('eu', { op: 'splice', index: 2, delete: 1, insert: 'y' }, { protocol: 2 });
    regions.heal().thenEverywhere('xbyd');
  });

  it('are one replacement beyond the bounds of length, steps and places', () => {
    const long = ' b'.repeat(comparedLengthMax / 2);
    expect(placesOf(`a${long} c`, `x${long} z`)).toHaveLength(1);
    expect(placesOf('a b c', 'x b z', { stepsMax: 50 })).toHaveLength(1);
    expect(placesOf('a b c', 'x b z', { placesMax: 1 })).toHaveLength(1);
    expect(placesOf('a b c', 'x b z', { placesMax: 2 })).toHaveLength(2);
  });

  it('share one limit of steps with the other texts of their command', () => {
    const words = (first: string): string => `${first} ${'語'.repeat(25_000)} ${first}`;
    const all = (first: string): JsonObject => ({ a: words(first), b: words(first) });
    const regions = save(save(scenario(addWinsMap(text())), 'us', all('x')), 'us', all('y'));
    const sizes = regions.logAt('us')[1]!.changes.map(({ change }) => JSON.stringify(change).length > 1_000);
    expect(sizes).toEqual([false, true]);
  });
});
