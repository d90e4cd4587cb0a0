import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { assertWithCoverage } from '@atoll/test/properties/assert-with-coverage.js';
import { replayLog } from '@atoll/test/properties/replay-log.js';
import {
  scenario,
  type RegionName,
  type Scenario,
  type WriteOptions,
} from '@atoll/test/properties/scenario.js';
import { propertyRuns } from '@atoll/test/scenario-size.js';
import { openConflicts } from '../../conflicts/conflicts.js';
import type { Json } from '../../encoding/json.js';
import { addWinsMap, text } from '../policies.js';
import { savedNumbersMax } from './text-bounds.js';
import { encodeText, type TextState } from './text-state.js';

const protocol = 3;
const retried = { as: 'retried' };

function save(regions: Scenario, region: RegionName, value: Json, options: WriteOptions = {}): Scenario {
  const operation = { op: 'set', value, basedOn: regions.valueAt(region) ?? null };
  return regions.write(region, operation, { observed: 'all', protocol, ...options });
}

const read = (value: string): Scenario => save(scenario(text()), 'ap', value, { creates: true }).heal();
const merge = (base: string, first: string, second: string): Scenario =>
  save(save(read(base), 'us', first), 'eu', second)
    .heal()
    .thenSameBytes();
const savesIn = (regions: Scenario) => encodeText(regions.stateAt('us') as TextState).saves;
const hasConflict = (regions: Scenario): boolean =>
  openConflicts(regions.type, replayLog(regions.type, regions.logAt('us'))).length > 0;

describe('concurrent saves of one line', () => {
  it.each(['100 mg', '20 mg', 'Take 10 mg', '10 mg\nwith food', 'mg'])(
    'count once if all are %j',
    (value) => {
      const regions = read('10 mg');
      for (const region of ['us', 'eu', 'ap'] as const) save(regions, region, value);
      regions.heal().thenEverywhere(value).thenSameBytes().thenConflicts();
    },
  );

  it('show the later word, with a conflict that a write ends if it has seen both', () => {
    const regions = save(save(read('Ada pays'), 'us', 'Bob pays'), 'eu', 'Eve pays');
    regions.send('us', 'ap').write('ap', { op: 'splice', index: 8, delete: 0, insert: '!' }, { protocol });
    regions.heal().thenEverywhere('Eve pays!').thenConflicts('it: kept eu:1, lost us:1');
    save(regions, 'us', 'Bob pays').thenMet('us', 'it: kept eu:1, lost us:1').heal().thenConflicts();
  });

  it('have a conflict if they give a value that nobody wrote', () => {
    merge('三千元', '五千元', '三万元').thenEverywhere('五万元').thenConflicts('it: kept eu:1 us:1');
  });

  it('keep a new word between the words around it', () => {
    const saves = ['We meet on Tuesday', 'We meet on Monday at nine'] as const;
    merge('We meet on Monday', saves[0], saves[1]).thenEverywhere('We meet on Tuesday at nine');
    merge('We meet on Monday', saves[1], saves[0]).thenEverywhere('We meet on Tuesday at nine');
  });

  it('have a conflict if a user has continued the words that an equal save hides', () => {
    const regions = save(save(read('a'), 'us', 'a\nb\nc\nd\ne'), 'us', 'a\nb\nx\nd\ne');
    expect(hasConflict(save(regions, 'eu', 'a\nb\nc\nd\ne').heal().thenSameBytes())).toBe(true);
  });

  it('have a conflict at their key of a map', () => {
    const regions = save(scenario(addWinsMap(text())), 'ap', { a: '10 mg', b: 'same' }).heal();
    save(save(regions, 'us', { a: '20 mg', b: 'same' }), 'eu', { a: '30 mg', b: 'same' });
    regions.heal().thenEverywhere({ a: '30 mg', b: 'same' }).thenConflicts('it/a: kept eu:1, lost us:1');
  });

  it.each(['hello', 'hi'])('have a conflict if the later one, %s, is removed with its key', (later) => {
    const regions = save(scenario(addWinsMap(text())), 'ap', { other: 'a' }).heal();
    save(save(regions, 'us', { other: 'a', k: 'hello' }), 'eu', { other: 'a', k: later });
    regions.write('eu', { op: 'remove', key: 'k' }, { protocol });
    expect(hasConflict(regions.heal().thenSameBytes())).toBe(true);
  });

  it('have a conflict with a creation only if they have not begun from it', () => {
    const create = (regions: Scenario, region: RegionName) =>
      save(regions, region, 'hello', { creates: true });
    expect(
      hasConflict(
        save(create(scenario(text()), 'us'), 'eu', 'hello')
          .heal()
          .thenSameBytes(),
      ),
    ).toBe(true);
    const regions = save(create(scenario(text()), 'us'), 'us', 'hello you');
    create(regions, 'eu').heal().thenEverywhere('hello you').thenConflicts();
  });

  it('include the splice of an import, which has both conditions', () => {
    const regions = read('10 mg');
    for (const region of ['us', 'eu'] as const)
      regions.write(
        region,
        { op: 'splice', index: 0, delete: 1, insert: '2' },
        { protocol, observed: 'all' },
      );
    regions.heal().thenEverywhere('20 mg').thenConflicts();
  });

  it('end their conflict if a user saves the merged text as it is', () => {
    const regions = merge('a\nb', 'x\nb', 'a\ny');
    save(regions, 'ap', 'x\ny').heal().thenEverywhere('x\ny').thenSameBytes().thenConflicts();
  });

  it('are as in 0.2 before the switch', () => {
    const regions = save(scenario(text()), 'ap', '10 mg', { creates: true, protocol: 2 }).heal();
    for (const region of ['us', 'eu'] as const) save(regions, region, '100 mg', { protocol: 2 });
    expect(savesIn(regions.heal().thenEverywhere('1000 mg'))).toBeUndefined();
  });
});

it('adjacent lines have a conflict; distant lines and typing at one place have none', () => {
  merge('a\nb\nc', 'x\nb\nc', 'a\ny\nc').thenEverywhere('x\ny\nc').thenConflicts('it: kept eu:1 us:1');
  merge('a\nb\nc\nd', 'x\nb\nc\nd', 'a\nb\nd').thenEverywhere('x\nb\nd').thenConflicts();
  const regions = merge('a\nb\nc', 'x\nb\nc', 'a\nb\nz').thenEverywhere('x\nb\nz').thenConflicts();
  for (const region of ['us', 'eu'] as const)
    regions.write(region, { op: 'splice', index: 0, delete: 0, insert: 'y' }, { protocol });
  regions.heal().thenEverywhere('yyx\nb\nz').thenConflicts();
});

it.each(['\n', '\r\n'])('a deleted line has a conflict only with the lines beside it: %j', (lineBreak) => {
  const lines = ['one', 'two', 'three', 'four', 'five'];
  for (const end of ['', lineBreak])
    for (const deleted of lines.keys())
      for (const changed of lines.keys()) {
        const textOf = (some: string[]): string => some.join(lineBreak) + end;
        const edited = lines.with(changed, 'new');
        const regions = merge(textOf(lines), textOf(lines.toSpliced(deleted, 1)), textOf(edited));
        if (Math.abs(deleted - changed) < 2) expect(hasConflict(regions)).toBe(true);
        else regions.thenEverywhere(textOf(edited.toSpliced(deleted, 1))).thenConflicts();
      }
});

it.each([
  ['x\n', 'p\nq', '\ny'],
  ['', 'p\nq', ''],
  ['', 'p\nq', '\n'],
  ['x\n', 'p\nq\ns\nt\nu', '\ny'],
])('a deletion relies on both copies of its repeated lines: %j, %j, %j', (head, copy, tail) => {
  const page = (...parts: string[]): string => head + parts.join('\n') + tail;
  const shorter = copy.slice(2);
  for (const second of [page(shorter, 'r', copy), page(copy, 'r', copy.slice(0, -2))])
    expect(hasConflict(merge(page(copy, 'r', copy), page(copy), second)), second).toBe(true);
});

it('two deletions among repeated lines have a conflict, unless each way to read them gives the merge', async () => {
  const lines = fc.array(fc.constantFrom('p', 'q', 'r'), { minLength: 7, maxLength: 7 });
  const deletion = fc.record({ at: fc.nat(6), count: fc.integer({ min: 1, max: 3 }) });
  await fc.assert(
    fc.property(lines, deletion, deletion, fc.constantFrom('', '\n'), (base, one, other, end) => {
      const without = (...ranges: (typeof one)[]): string =>
        base
          .filter((_, line) => !ranges.some(({ at, count }) => line >= at && line < at + count))
          .join('\n') + end;
      const readingsOf = (range: typeof one) =>
        base
          .flatMap((_, at) => [1, 2, 3].map((count) => ({ at, count })))
          .filter((reading) => without(reading) === without(range));
      fc.pre(without(one) !== without(other));
      const regions = merge(without(), without(one), without(other));
      if (hasConflict(regions)) return;
      for (const a of readingsOf(one))
        for (const b of readingsOf(other)) regions.thenEverywhere(without(a, b));
    }),
    { numRuns: propertyRuns(4_000) },
  );
});

it('a deleted paragraph has no conflict with a change of the one before', () => {
  merge('a\n\nb\n\nc', 'a\n\nc', 'x\n\nb\n\nc').thenEverywhere('x\n\nc').thenConflicts();
});

describe('equal changes of a repeated block, of which only one has another title', () => {
  const page = (title: string, block: string, count: number) =>
    `${title}\n\nintro\n\n${block.repeat(count)}end`;
  const paragraph = `${Array.from({ length: 400 }, (_, at) => `w${at}`).join(' ')}\n\n`;
  it.each([
    ['delete a copy', 'Pay 5\n\n', 2, 1],
    ['delete one of many rows', '1 pizza\n', 9, 8],
    ['delete a long copy', paragraph, 3, 2],
    ['add a long copy', paragraph, 1, 2],
    ['add one to many rows', '- [ ] todo item\n', 100, 101],
  ])('count once, or have a conflict: %s', (_, block, from, to) => {
    const regions = merge(page('Title', block, from), page('Title', block, to), page('Title 2', block, to));
    if (to > from || !hasConflict(regions))
      regions.thenEverywhere(page('Title 2', block, to)).thenConflicts();
  });
});

describe('a retried save', () => {
  it('keeps its words if an equal save lies between its attempts', () => {
    const regions = save(save(read('10 mg'), 'us', '20 mg', retried), 'ap', '20 mg');
    save(regions, 'eu', '20 mg', retried).heal().thenEverywhere('20 mg').thenSameBytes().thenConflicts();
  });

  it.each(['20 g', '30 mg', 'Take 20 mg daily', 'mg'])('has no conflict with the next save, %j', (next) => {
    const regions = save(save(read('10 mg'), 'us', '20 mg', retried), 'us', next);
    save(regions, 'eu', '20 mg', retried).heal().thenSameBytes();
    if (next.startsWith('Take')) expect(hasConflict(regions) || regions.valueAt('us') === next).toBe(true);
    else regions.thenEverywhere(next).thenConflicts();
  });

  it('has a conflict with a save within its words, which can be misplaced', () => {
    const regions = save(save(read('a'), 'us', 'a b c d', retried), 'us', 'a b x d');
    expect(hasConflict(save(regions, 'eu', 'a b c d', retried).heal().thenSameBytes())).toBe(true);
  });

  it.each(['y', 'z'])(
    'does not lose words in silence if its second read has them, and ends with %s',
    (end) => {
      const regions = save(save(read('a\n\n\nz'), 'eu', `a b\n\n\n${end}`), 'us', 'a b\n\n\nz', retried);
      const basedOn = regions.valueAt('eu')!;
      regions.write(
        'eu',
        { op: 'set', value: 'a b\n\n\nz', basedOn },
        { ...retried, protocol, observed: 'all' },
      );
      if (!hasConflict(regions.heal().thenSameBytes())) regions.thenEverywhere('a b\n\n\nz');
    },
  );

  it('does not lose words in silence if it inserts them twice, and its second read has them once', () => {
    const regions = save(save(read('a\n\n\nz'), 'eu', 'a b\n\n\nz'), 'us', 'a b\n\n\nz b', retried);
    save(regions, 'eu', 'a b\n\n\nz b', retried).heal().thenSameBytes();
    if (!hasConflict(regions)) regions.thenEverywhere('a b\n\n\nz b');
  });

  it('has no conflict if it is so long that it needs several splices', () => {
    const regions = read('a');
    const long = Array.from({ length: 40_000 }, (_, at) => `w${at}`).join(' ');
    for (const region of ['us', 'eu'] as const) save(regions, region, long, retried);
    regions.heal().thenEverywhere(long).thenSameBytes().thenConflicts();
  });

  it('keeps its words if its second attempt only ends a conflict', () => {
    const regions = save(save(read('1\n\n\na'), 'ap', '2\n\n\na'), 'eu', '3\n\n\na').send('eu', 'us');
    save(save(regions, 'eu', '3\n\n\na b'), 'us', '3\n\n\na b', retried).send('ap', 'eu');
    save(regions, 'eu', '3\n\n\na b', retried).heal().thenSameBytes().thenEverywhere('3\n\n\na b');
  });

  it('does not hide a later save that inserts its words again', () => {
    const regions = save(save(save(read('a b'), 'us', 'a foo b', retried), 'us', 'a b'), 'us', 'a foo b');
    save(regions, 'eu', 'a foo b', retried).heal().thenEverywhere('a foo b').thenSameBytes();
  });

  describe.each([
    [2, 3],
    [3, 2],
  ])('in the versions %i and %i', (first, second) => {
    const manyWords = (word: string) =>
      Array.from({ length: 600 }, (_, at) => `${word} ${at} ${word}\nsame ${at}`).join('\n');
    it.each([
      ['words', 'We meet on Monday', 'You meet on Friday'],
      ['a skin tone', 'ok 👍🏽', 'ok 👍🏿'],
      ['a mark', 'ที่ x', 'ที้ x'],
      ['1,200 places', manyWords('old'), manyWords('new')],
    ])('counts once if it changes %s', (_, from, to) => {
      const regions = save(read(from), 'us', to, { ...retried, protocol: first });
      save(regions, 'eu', to, { ...retried, protocol: second });
      regions.heal().thenEverywhere(to).thenSameBytes().thenConflicts();
    });
  });
});

describe('the state of a text', () => {
  const stable = { protocol, isStable: true };

  it('drops the hashes of stable saves at the next edit or delete', () => {
    const saved = () => save(read('The code is 1234'), 'us', 'The code is 4711').heal();
    expect(savesIn(saved())).toBeDefined();
    expect(savesIn(saved().delete('us', stable))).toBeUndefined();
    expect(
      savesIn(saved().write('us', { op: 'splice', index: 0, delete: 1, insert: '' }, stable)),
    ).toBeUndefined();
  });

  it('has no conflict of saves while its entity is deleted', () => {
    const regions = save(save(read('a b c'), 'us', 'b c'), 'eu', 'a b');
    regions.delete('ap').heal().thenEverywhere(undefined).thenConflicts();
  });

  it('is equal in all regions if a retried command has two saves beyond the bound', () => {
    const regions = read('count 0');
    for (let count = 1; count <= 300; count += 1) save(regions, 'us', `count ${count}`);
    const splices = ['a', 'b'].map((insert) => ({ op: 'splice', index: 0, delete: 1, insert }));
    regions.send('us', 'eu');
    for (const region of ['us', 'eu'] as const)
      regions.write(region, splices, { ...retried, protocol, observed: 'all' });
    save(regions, 'ap', 'count one').heal().thenSameBytes();
  });

  it('is bounded in a long network partition, and then has a conflict with any concurrent save', () => {
    const regions = read('count 0\n\n\nend');
    for (let count = 1; count <= 600; count += 1) save(regions, 'us', `count ${count}\n\n\nend`);
    expect(JSON.stringify(savesIn(regions)).length).toBeLessThan(12 * savedNumbersMax);
    save(regions, 'eu', 'count 0\n\n\nfin').heal().thenSameBytes().thenEverywhere('count 600\n\n\nfin');
    regions.thenConflicts('it: kept eu:1 us:600');
  });
});

describe('two saves of one read', () => {
  const scripts = {
    Latin: { space: ' ', units: ['10', 'mg', 'the', 'meet', 'Monday', 'café', 'a_b', '100'] },
    Chinese: { space: '', units: [...'三五千万元的了是'] },
    Thai: { space: '', units: ['ที่', 'นี่', 'น้ำ', 'ก', 'รั', 'บ'] },
    Arabic: { space: ' ', units: ['كتاب', 'في', 'مَدْرَسَة', '١٠'] },
    emoji: { space: '', units: ['🇩🇪', '🇩🇰', '👍🏽', '👍', '👩‍🔬', '!'] },
  };
  const edit = fc.record({
    kind: fc.constantFrom('replace', 'insert', 'delete', 'within', 'new line', 'delete line'),
    line: fc.nat(5),
    at: fc.nat(3),
    unit: fc.nat(),
  });
  type Edit = typeof edit extends fc.Arbitrary<infer One> ? One : never;

  it.each(Object.entries(scripts))('give both edits, or a conflict: %s', async (_, { space, units }) => {
    const changed = (words: readonly string[], { kind, at, unit }: Edit): readonly (readonly string[])[] => {
      const word = units[unit % units.length]!;
      if (kind === 'delete line') return [];
      if (kind === 'new line') return [words, [word, word]];
      if (kind === 'within') return [words.with(at, words[at]! + word)];
      return [words.toSpliced(at, kind === 'insert' ? 0 : 1, ...(kind === 'delete' ? [] : [word]))];
    };
    const lines = fc.array(fc.array(fc.constantFrom(...units), { minLength: 4, maxLength: 4 }), {
      minLength: 6,
      maxLength: 6,
    });
    const met = { equal: 0, merged: 0, conflict: 0 };
    await assertWithCoverage(
      fc.property(lines, edit, fc.option(edit, { freq: 4 }), (base, one, other) => {
        /** Two edits of one line have no obvious merge, so the second replaces the first. */
        const textWith = (...edits: Edit[]): string =>
          base
            .flatMap((words, line) => {
              const numbered = [...words, `${line}.`];
              const [own] = edits.filter((some) => some.line === line && textsDiffer(numbered, some));
              return own ? changed(numbered, own) : [numbered];
            })
            .map((words) => words.join(space))
            .join('\n');
        const textsDiffer = (words: string[], some: Edit) => String(changed(words, some)) !== String(words);
        const [before, first, second] = [textWith(), textWith(one), textWith(other ?? one)];
        const regions = merge(before, first, second);
        if (first === second) regions.thenEverywhere(first).thenConflicts();
        else if (!hasConflict(regions)) {
          regions.thenEverywhere(textWith(one, other!));
          regions.thenEverywhere(textWith(other!, one));
        }
        if (other && Math.abs(one.line - other.line) > 2) regions.thenConflicts();
        met[first === second ? 'equal' : hasConflict(regions) ? 'conflict' : 'merged'] += 1;
      }),
      { numRuns: propertyRuns(1_000), met, above: 5 },
    );
  });
});
