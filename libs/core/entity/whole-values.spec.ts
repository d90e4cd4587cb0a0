import { describe, expect, it } from 'vitest';
import { scenario, type RegionName, type Scenario } from '@atoll/test/properties/scenario.js';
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
import type { Json, JsonObject } from '../encoding/json.js';
import { entityValue } from './declared-fields.js';
import { encodeEntity } from './entity-state.js';
import { rebuildFromLog } from './rebuild-from-log.js';

/** As a handler that reads the entity in a region, and replaces the value there. */
function replace(regions: Scenario, at: RegionName, value: Json, as?: string): Scenario {
  const operation = { op: 'set', value, basedOn: regions.valueAt(at) ?? null };
  return regions.write(at, operation, { observed: 'all', ...(as && { as }) }).thenAt(at, value);
}

describe('a whole value that one request writes in two partitioned regions', () => {
  const sets: readonly Json[] = [[], ['a'], ['b'], ['a', 'b']];

  it.each([
    ['an add-wins set', addWinsSet(), sets],
    ['a remove-wins set', removeWinsSet(), sets],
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

  it('removes the keys that either attempt removed, and adds up only the latest attempt', () => {
    const regions = replace(scenario(addWinsMap(counter())), 'us', { cup: 1 });
    replace(regions, 'eu', { tea: 2 });
    replace(regions, 'us', { tea: 2 }, 'retried');
    replace(regions, 'eu', { tea: 2 }, 'retried').heal().thenEverywhere({ tea: 2 });
  });

  it('is the same from a checkpoint that knew only the first attempt', () => {
    const regions = replace(scenario(addWinsSet()), 'us', ['a']).heal();
    const { type } = replace(regions, 'us', [], 'retried');
    const checkpoint = rebuildFromLog(type, regions.logAt('us'), undefined, regions.versionAt('ap'));
    regions.write('eu', { op: 'set', value: [], basedOn: [] }, { observed: 'nothing', as: 'retried' }).heal();
    regions.thenEverywhere(
      entityValue(type, rebuildFromLog(type, regions.logAt('us').slice(1), checkpoint))?.it,
    );
  });

  it.each([
    ['an add-wins set', addWinsSet(), [['a'], [], ['a', 'b'], ['b']]],
    ['a remove-wins set', removeWinsSet(), [['a'], [], ['a', 'b'], ['b']]],
    ['a map of counters', addWinsMap(counter()), [{ a: 1 }, {}, { a: 3 }, { a: 2 }]],
    ['a map of texts', addWinsMap(text()), [{ a: 'x' }, {}, { a: 'xy' }, { a: 'y' }]],
    ['a flag', flag({ concurrent: 'disable-wins' }), [true, false, true, true]],
  ])('is the same from a checkpoint of %s, if the retry has another value', (_, policy, values) => {
    const [common, first, second, merged] = values as [Json, Json, Json, Json];
    const regions = replace(scenario(policy), 'us', common).heal();
    const { type } = replace(regions, 'us', first, 'reused');
    const checkpoint = rebuildFromLog(type, regions.logAt('us'), undefined, regions.versionAt('ap'));
    const log = replace(regions, 'eu', second, 'reused')
      .heal()
      .logAt('us')
      .map((event, at) => ({ ...event, mutation: { ...event.mutation, digest: `${at}` } }));
    const state = rebuildFromLog(type, log);
    expect(encodeEntity(rebuildFromLog(type, log.slice(1), checkpoint))).toEqual(encodeEntity(state));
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

  it('adds nothing from another command with the same mutation id', () => {
    const regions = replace(scenario(addWinsSet()), 'us', ['a'], 'reused');
    const { type } = replace(regions, 'eu', ['b'], 'reused').heal();
    const log = regions
      .logAt('us')
      .map((event, at) => ({ ...event, mutation: { id: 'reused', digest: `${at}` } }));
    expect(entityValue(type, rebuildFromLog(type, log))).toEqual({ it: ['b'] });
  });

  it('lets a later edit of a text delete no other characters', () => {
    const regions = replace(scenario(text()), 'eu', 'Dear ');
    replace(regions, 'us', 'Dear Ada', 'retried');
    replace(regions, 'us', 'Dear');
    replace(regions, 'eu', 'Dear Ada', 'retried');
    replace(regions, 'eu', 'Dear Ada, thanks').heal().thenEverywhere('Dear Ada, thanks');
  });
});

describe('two whole values that two partitioned regions write in opposite orders', () => {
  /** Each letter is the next write of us or eu. */
  const schedules = ['uuee', 'ueue', 'ueeu', 'euue', 'eueu', 'eeuu'];

  it.each<[string, AnyPolicy, Json, Json, Json]>([
    ['equal counters', counter(), 1, 5, 5],
    ['different counters', counter(), 1, 5, 7],
    ['equal maps of counters', addWinsMap(counter()), { cup: 1 }, { tea: 2 }, { tea: 2 }],
    ['different maps of counters', addWinsMap(counter()), { cup: 1 }, { cup: 2, tea: 2 }, { cup: 3, tea: 2 }],
    ['equal texts', text(), 'Dear Bob', 'Dear Ada', 'Dear Ada'],
    ['equal maps of texts', addWinsMap(text()), {}, { a: 'tea' }, { a: 'tea' }],
  ])('end as in the region that wrote last: %s', (_, policy, common, a, b) => {
    for (const schedule of schedules) {
      const regions = replace(scenario(policy), 'ap', common).heal();
      const orders = { us: ['a', 'b'], eu: ['b', 'a'] };
      for (const letter of schedule) {
        const region = letter === 'u' ? 'us' : 'eu';
        const request = orders[region].shift();
        replace(regions, region, request === 'a' ? a : b, request);
      }
      regions.heal().thenEverywhere(schedule.endsWith('u') ? b : a);
      replace(regions, 'ap', common).heal().thenEverywhere(common);
    }
  });

  it('keep a text that continues edits which the other region is missing', () => {
    const regions = scenario(text());
    for (const typed of ['D', 'De', 'Dear', 'Dear B']) replace(regions, 'us', typed);
    replace(regions, 'us', 'Dear Ada', 'a');
    for (const request of ['b', 'a']) replace(regions, 'eu', 'Dear Ada', request);
    replace(regions, 'us', 'Dear Ada', 'b').heal().thenEverywhere('Dear Ada');
  });

  it('count their latest attempts if they are at different keys', () => {
    const regions = replace(scenario(addWinsMap(counter())), 'eu', { a: 5 });
    replace(regions, 'us', { b: 5 });
    for (const [region, key] of [
      ['us', 'a'],
      ['eu', 'b'],
      ['eu', 'a'],
      ['us', 'b'],
    ] as const) {
      const basedOn = (regions.valueAt(region) as JsonObject)[key] ?? null;
      regions.write(
        region,
        { op: 'at', key, then: { op: 'set', value: 5, basedOn } },
        { observed: 'all', as: key },
      );
    }
    regions.heal().thenEverywhere({ a: 5, b: 5 });
  });
});

it.each([
  ['counter', counter(), 1, 0],
  ['text', text(), 'new', ''],
])('rejects a whole %s without the version of its read', (_, policy, value, basedOn) => {
  scenario(policy).write('us', { op: 'set', value, basedOn }).thenRejected('unknown_operation', '/op');
});
