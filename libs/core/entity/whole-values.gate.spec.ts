import { describe, expect, it } from 'vitest';
import { scenario, type RegionName, type Scenario } from '@atoll/test/properties/scenario.js';
import { replayLog } from '@atoll/test/properties/replay-log.js';
import {
  addWinsMap,
  addWinsSet,
  counter,
  flag,
  lastWriterWins,
  removeWinsSet,
  text,
} from '../crdt/policies.js';
import type { AnyPolicy } from '../crdt/policy.js';
import type { Json } from '../encoding/json.js';
import { entityValue } from './declared-fields.js';
import { encodeEntity } from './entity-state.js';

/** Acts like a handler that reads the entity in a region, and replaces the value there. */
function replace(regions: Scenario, at: RegionName, value: Json, as?: string): Scenario {
  const operation = { op: 'set', value, basedOn: regions.valueAt(at) ?? null };
  return regions.write(at, operation, { observed: 'all', ...(as && { as }) }).thenAt(at, value);
}

describe('a whole value that one request writes in two partitioned regions', () => {
  const sets: readonly string[][] = [[], ['a'], ['b'], ['a', 'b']];

  it.each([
    ['an add-wins set', addWinsSet(), sets],
    ['a map of registers', addWinsMap(lastWriterWins()), [{}, { a: 1 }, { a: 2 }, { a: 1, b: 1 }] as Json[]],
    ['a map of sets', addWinsMap(addWinsSet()), [{}, { k: ['a'] }, { k: ['b'] }] as Json[]],
  ])('stays in %s, whatever each region had before', (_, policy, values) => {
    for (const common of values)
      for (const inUs of values)
        for (const inEu of values)
          for (const wanted of values) {
            const regions = replace(scenario(policy), 'ap', common).heal();
            replace(regions, 'us', inUs);
            replace(regions, 'eu', inEu);
            replace(regions, 'us', wanted, 'retried');
            replace(regions, 'eu', wanted, 'retried').heal().thenEverywhere(wanted);
          }
  });

  it('stays in a remove-wins set, without the elements that each region had removed by itself', () => {
    for (const common of sets)
      for (const inUs of sets)
        for (const inEu of sets)
          for (const wanted of sets) {
            const regions = replace(scenario(removeWinsSet()), 'ap', common).heal();
            replace(regions, 'us', inUs);
            replace(regions, 'eu', inEu);
            replace(regions, 'us', wanted, 'retried');
            replace(regions, 'eu', wanted, 'retried').heal();
            // Each attempt to add such an element has missed the removal of the other region.
            const lost = common.filter((element) => !inUs.includes(element) && !inEu.includes(element));
            regions.thenEverywhere(wanted.filter((element) => !lost.includes(element)));
          }
  });

  it('names an element that each attempt has lost against a removal in a conflict', () => {
    const regions = replace(scenario(removeWinsSet()), 'ap', ['a']).heal();
    for (const region of ['us', 'eu'] as const)
      replace(replace(regions, region, []), region, ['a'], 'retried');
    regions.heal().thenEverywhere([]).thenConflicts('it/"a": kept eu:1 us:1, lost eu:2');
  });

  it('stays in a counter if one attempt had nothing to write', () => {
    const regions = replace(scenario(counter()), 'eu', 2);
    replace(regions, 'us', 2, 'retried');
    replace(regions, 'eu', 2, 'retried').heal().thenEverywhere(2);
  });

  it('removes the keys that either attempt removed, and sets a counter once', () => {
    const regions = replace(scenario(addWinsMap(counter())), 'us', { cup: 1 });
    replace(regions, 'eu', { tea: 1 });
    replace(regions, 'us', { tea: 2 }, 'retried');
    replace(regions, 'eu', { tea: 2 }, 'retried').heal().thenEverywhere({ tea: 2 });
  });

  it('is the same from a checkpoint that knew only the first attempt', () => {
    const regions = replace(scenario(addWinsSet()), 'us', ['a']).heal();
    const { type } = replace(regions, 'us', [], 'retried');
    const checkpoint = replayLog(type, regions.logAt('us'));
    regions.write('eu', { op: 'set', value: [], basedOn: [] }, { observed: 'nothing', as: 'retried' }).heal();
    regions.thenEverywhere(entityValue(type, replayLog(type, regions.logAt('us').slice(1), checkpoint))?.it);
  });

  it.each([
    ['an add-wins set', addWinsSet(), [['a'], [], ['a', 'b'], ['b']]],
    ['a remove-wins set', removeWinsSet(), [['a'], [], ['a', 'b'], ['b']]],
    ['a map of counters', addWinsMap(counter()), [{ a: 1 }, {}, { a: 3 }, { a: 3 }]],
    ['a map of texts', addWinsMap(text()), [{ a: 'x' }, {}, { a: 'xy' }, { a: 'y' }]],
    ['a flag', flag({ concurrent: 'disable-wins' }), [true, false, true, false]],
  ])('is the same from a checkpoint of %s, if the retry has another value', (_, policy, values) => {
    const [common, first, second, merged] = values as [Json, Json, Json, Json];
    const regions = replace(scenario(policy), 'us', common).heal();
    const { type } = replace(regions, 'us', first, 'reused');
    const checkpoint = replayLog(type, regions.logAt('us'));
    const log = replace(regions, 'eu', second, 'reused')
      .heal()
      .logAt('us')
      .map((event, at) => ({ ...event, mutation: { ...event.mutation, digest: `${at}` } }));
    const state = replayLog(type, log);
    expect(encodeEntity(replayLog(type, log.slice(1), checkpoint))).toEqual(encodeEntity(state));
    expect(entityValue(type, state)).toEqual({ it: merged });
  });

  it('disables a flag although a later attempt has removed its key', () => {
    scenario(addWinsMap(flag({ concurrent: 'disable-wins' })))
      .write('ap', { op: 'at', key: 'a', then: { op: 'enable' } })
      .write('us', { op: 'at', key: 'a', then: { op: 'disable' } }, { as: 'reused' })
      .write('eu', { op: 'remove', key: 'a' }, { as: 'reused' })
      .heal()
      .thenEverywhere({ a: false });
  });

  it('also adds the elements of another command with the same mutation id', () => {
    const regions = replace(scenario(addWinsSet()), 'us', ['a'], 'reused');
    const { type } = replace(regions, 'eu', ['b'], 'reused').heal();
    const log = regions
      .logAt('us')
      .map((event, at) => ({ ...event, mutation: { id: 'reused', digest: `${at}` } }));
    expect(entityValue(type, replayLog(type, log))).toEqual({ it: ['a', 'b'] });
  });

  it('lets a later edit of a text delete no other characters', () => {
    const regions = replace(scenario(text()), 'eu', 'Dear ');
    replace(regions, 'us', 'Dear Ada', 'retried');
    replace(regions, 'us', 'Dear');
    replace(regions, 'eu', 'Dear Ada', 'retried');
    replace(regions, 'eu', 'Dear Ada, thanks').heal().thenEverywhere('Dear Ada, thanks');
  });
});

describe('two users who change separate places of a value, and each save the whole', () => {
  /** The four places of each value are there or not. */
  const subsets = Array.from({ length: 16 }, (_, bits) => bits);
  const among = (bits: number, names: string): string[] => [...names].filter((_, at) => bits & (1 << at));
  const setOf = (bits: number): Json => among(bits, 'abcd');
  const mapOf = (bits: number, value: Json): Json =>
    Object.fromEntries(among(bits, 'abcd').map((key) => [key, value]));
  /** Each user has one place under each key. */
  const nested =
    (inner: (bits: number) => Json) =>
    (bits: number): Json => ({ k: inner(bits & 0b0101), l: inner(bits & 0b1010) });

  it.each<[string, AnyPolicy, (bits: number) => Json]>([
    ['an add-wins set', addWinsSet(), setOf],
    ['a remove-wins set', removeWinsSet(), setOf],
    ['a map of registers', addWinsMap(lastWriterWins()), (bits) => mapOf(bits, 1)],
    ['a map of counters', addWinsMap(counter()), (bits) => mapOf(bits, 2)],
    ['a map of texts', addWinsMap(text()), (bits) => mapOf(bits, 'tea')],
    ['a map of sets', addWinsMap(addWinsSet()), nested(setOf)],
    ['a map of maps', addWinsMap(addWinsMap(lastWriterWins())), nested((bits) => mapOf(bits, 1))],
    ['a map of maps of sets', addWinsMap(addWinsMap(addWinsSet())), (bits) => ({ m: nested(setOf)(bits) })],
  ])('keep both changes in %s', (_, policy, valueOf) => {
    for (const common of subsets)
      for (const changed of subsets) {
        const regions = replace(scenario(policy), 'ap', valueOf(common)).heal();
        replace(regions, 'us', valueOf(common ^ (changed & 0b0011)));
        replace(regions, 'eu', valueOf(common ^ (changed & 0b1100)));
        regions.heal().thenAt('ap', valueOf(common ^ changed));
      }
  });
});

describe('two whole values that two partitioned regions write in opposite orders', () => {
  /** Each letter is the next write of us or eu. */
  const schedules = ['uuee', 'ueue', 'ueeu', 'euue', 'eueu', 'eeuu'];

  // An attempt that finds the wanted value changes nothing, so it is not linked to the attempt that added
  // something.
  it.each<[string, AnyPolicy, Json, Json, Json, Json[]]>([
    ['equal counters', counter(), 1, 5, 5, [5]],
    ['different counters', counter(), 1, 5, 7, [5, 5, 7, 5, 7, 7]],
    ['equal maps of counters', addWinsMap(counter()), { cup: 1 }, { tea: 2 }, { tea: 2 }, [{ tea: 2 }]],
    ['equal texts', text(), 'Dear Bob', 'Dear Ada', 'Dear Ada', ['Dear AdaAda']],
    ['different texts', text(), 'Dear Bob', 'Dear Ada', 'Dear Eve', ['Dear ']],
    ['equal maps of texts', addWinsMap(text()), {}, { a: 'tea' }, { a: 'tea' }, [{ a: 'teatea' }]],
  ])(
    'merge the latest attempts that changed the value, and can be written again: %s',
    (_, policy, common, a, b, merged) => {
      for (const [at, schedule] of schedules.entries()) {
        const regions = replace(scenario(policy), 'ap', common).heal();
        const orders = { us: ['a', 'b'], eu: ['b', 'a'] };
        for (const letter of schedule) {
          const region = letter === 'u' ? 'us' : 'eu';
          const request = orders[region].shift();
          replace(regions, region, request === 'a' ? a : b, request);
        }
        regions.heal().thenEverywhere(merged[at % merged.length]);
        replace(regions, 'ap', common).heal().thenEverywhere(common);
      }
    },
  );
});

it.each([
  ['counter', counter(), 1, 0],
  ['text', text(), 'new', ''],
])('rejects a whole %s without the version of its read', (_, policy, value, basedOn) => {
  scenario(policy).write('us', { op: 'set', value, basedOn }).thenRejected('unknown_operation', '/op');
});
