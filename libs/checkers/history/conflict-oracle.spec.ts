import { describe, expect, it } from 'vitest';
import type { Json } from '@atoll/core/encoding/json.js';
import { concurrencyOf } from './concurrency.js';
import { conflictsByDefinition } from './conflict-oracle.js';
import type { FieldRule, FieldRules } from './field-rules.js';
import type { HistoryEvent, Seen } from './history-event.js';

const rules: FieldRules = new Map([
  [
    'x',
    new Map<string, FieldRule>([
      ['name', { kind: 'register', keepsSiblings: false }],
      ['slot', { kind: 'register', keepsSiblings: true }],
      ['tags', { kind: 'set' }],
      ['lines', { kind: 'map', inner: { kind: 'commutes' } }],
      ['on', { kind: 'flag' }],
      ['sold', { kind: 'commutes' }],
      ['body', { kind: 'text' }],
    ]),
  ],
]);

interface EventDetails {
  readonly context?: Seen;
  readonly observed?: Seen;
  readonly mutationId?: string;
}

/** `us1` is the event 1 of us. */
function event(name: string, field: string, change: Json, details: EventDetails = {}): HistoryEvent {
  const [, actor = '', digits = ''] = /^([a-z]+)(\d+)$/.exec(name) ?? [];
  return {
    type: 'x',
    id: '1',
    actor,
    seq: Number(digits),
    dot: name,
    kind: field === '*' ? 'delete' : 'update',
    changes: field === '*' ? [] : [{ field, change }],
    context: details.context ?? {},
    ...(details.observed ? { observed: details.observed } : {}),
    mutationId: details.mutationId ?? name,
  };
}

const write = (name: string, value: string, details?: EventDetails) =>
  event(name, 'name', { value }, details);
const pairs = (...events: HistoryEvent[]): string[] =>
  [...conflictsByDefinition(events, rules).values()]
    .map(({ low, high, field }) => `${low}|${high}|${field}`)
    .toSorted();

describe('a conflict is resolved', () => {
  const resolvers = (...events: HistoryEvent[]): readonly (string | null)[] =>
    [...conflictsByDefinition(events, rules).values()].map(({ resolvedBy }) => resolvedBy);
  const sides = [write('us1', 'a'), write('eu1', 'b')];
  const seen = { us: 1, eu: 1 };

  it('by the first later write of the field that had observed both sides', () => {
    expect(resolvers(...sides)).toEqual([null]);
    expect(resolvers(...sides, write('us2', 'c', { context: seen }))).toEqual(['us2']);
    expect(resolvers(...sides, write('us2', 'c', { context: seen, observed: { us: 1 } }))).toEqual([null]);
    expect(resolvers(...sides, event('us2', 'on', 'enable', { context: seen }))).toEqual([null]);
    expect(resolvers(...sides, event('us2', '*', null, { context: seen }))).toEqual(['us2']);
    const concurrent = [write('us2', 'c', { context: seen }), write('ap1', 'c', { context: seen })];
    expect(resolvers(...sides, ...concurrent)).toEqual(['ap1']);
  });

  it('once each disputed element has a later change', () => {
    const tags = (name: string, changes: readonly Json[], context: Seen = {}): HistoryEvent => ({
      ...event(name, 'tags', null, { context }),
      changes: changes.map((change) => ({ field: 'tags', change })),
    });
    const both = [
      tags('us1', [{ add: 'a' }, { add: 'b' }, { add: 'c' }]),
      tags('eu1', [{ remove: 'a' }, { remove: 'b' }, { add: 'c' }]),
    ];
    const later = tags('us2', [{ add: 'a' }], seen);
    expect(resolvers(...both, later)).toEqual([null]);
    expect(resolvers(...both, later, tags('us3', [{ remove: 'b' }], { us: 2, eu: 1 }))).toEqual(['us3']);
  });
});

describe('the definition of conflicts', () => {
  it('contains concurrent writes of different values, the lower dot first', () => {
    expect(pairs(write('us1', 'a'), write('eu1', 'b'))).toEqual(['eu1|us1|name']);
  });

  it('excludes ordered and equal writes', () => {
    expect(pairs(write('us1', 'a'), write('eu1', 'b', { context: { us: 1 } }))).toEqual([]);
    expect(pairs(write('us1', 'a'), write('eu1', 'a'))).toEqual([]);
  });

  it('pairs an event with the earliest one of each other actor, in both directions', () => {
    const us = [write('us1', 'a'), write('us2', 'b', { context: { us: 1 } })];
    const eu = [write('eu1', 'c'), write('eu2', 'd', { context: { eu: 1 } })];
    expect(pairs(...us, ...eu)).toEqual(['eu1|us1|name', 'eu1|us2|name', 'eu2|us1|name']);
  });

  it('excludes changes that commute: counters, edits of a text, one element added twice, two keys, increments of one key', () => {
    expect(pairs(event('us1', 'body', { update: 'a' }), event('eu1', 'body', { update: 'b' }))).toEqual([]);
    expect(pairs(event('us1', 'sold', { by: 1 }), event('eu1', 'sold', { by: 1 }))).toEqual([]);
    expect(pairs(event('us1', 'tags', { add: 'a' }), event('eu1', 'tags', { add: 'a' }))).toEqual([]);
    expect(pairs(event('us1', 'tags', { add: 'a' }), event('eu1', 'tags', { remove: 'b' }))).toEqual([]);
    const at = (name: string) => event(name, 'lines', { at: 'tea', then: { by: 1 } });
    expect(pairs(at('us1'), at('eu1'))).toEqual([]);
  });

  it('pairs an add with a removal, an increment with the removal of its key, enable with disable', () => {
    expect(pairs(event('us1', 'tags', { add: 'a' }), event('eu1', 'tags', { remove: 'a' }))).toEqual([
      'eu1|us1|tags',
    ]);
    const removal = event('eu1', 'lines', { remove: 'tea' });
    expect(pairs(event('us1', 'lines', { at: 'tea', then: { by: 1 } }), removal)).toEqual(['eu1|us1|lines']);
    expect(pairs(event('us1', 'on', 'enable'), event('eu1', 'on', 'disable'))).toEqual(['eu1|us1|on']);
  });

  it('pairs a delete with an update of any field, and not with a delete', () => {
    expect(pairs(event('us1', '*', null), event('eu1', 'sold', { by: 1 }))).toEqual(['eu1|us1|*']);
    expect(pairs(event('us1', '*', null), event('eu1', '*', null))).toEqual([]);
  });

  it('pairs only the canonical event of a retried command, known by any of its events', () => {
    const id = 'eu.01890000-0000-7000-8000-000000000000';
    const attempts = [write('us1', 'a', { mutationId: id }), write('eu1', 'a', { mutationId: id })];
    expect(pairs(...attempts, write('ap1', 'b'))).toEqual(['ap1|eu1|name']);
    expect(pairs(...attempts, write('ap1', 'b', { context: { us: 1 } }))).toEqual([]);
  });

  it('orders two commands only if every event of the later one had seen the other', () => {
    const attempts = [
      write('us2', 'b', { mutationId: 'm', context: { eu: 1 } }),
      write('ap1', 'b', { mutationId: 'm' }),
    ];
    expect(pairs(write('eu1', 'a'), ...attempts)).toEqual(['ap1|eu1|name']);
  });

  it('pairs a multi-value write with a present value of its own actor that it had not observed', () => {
    const slot = (name: string, value: string, details?: EventDetails) =>
      event(name, 'slot', { value }, details);
    const blind = slot('us2', 'b', { context: { us: 1 }, observed: {} });
    expect(pairs(slot('us1', 'a'), blind)).toEqual(['us1|us2|slot']);
    const seen = slot('us2', 'b', { context: { us: 1 } });
    const late = slot('us3', 'c', { context: { us: 2 }, observed: {} });
    expect(pairs(slot('us1', 'a'), seen, late)).toEqual(['us2|us3|slot']);
  });
});

describe('the count of concurrent commands', () => {
  it('counts commands that are concurrent with one of another region', () => {
    const us = [write('us1', 'a'), write('us2', 'b', { context: { us: 1 } })];
    const eu = [write('eu1', 'c', { context: { us: 1 } })];
    expect(concurrencyOf([...us, ...eu])).toEqual({ commands: 3, concurrent: 2 });
  });

  it('counts a retried command once', () => {
    const attempts = [write('us1', 'a', { mutationId: 'm' }), write('eu1', 'a', { mutationId: 'm' })];
    expect(concurrencyOf(attempts)).toEqual({ commands: 1, concurrent: 0 });
  });

  it('agrees with a comparison of every pair of events', () => {
    const events: HistoryEvent[] = [];
    let state = 7;
    const random = (below: number): number => (state = (state * 48_271) % 2_147_483_647) % below;
    const seen: Record<string, Record<string, number>> = { us: {}, eu: {}, ap: {} };
    for (let step = 0; step < 300; step += 1) {
      const region = ['us', 'eu', 'ap'][random(3)] ?? 'us';
      const own = seen[region] ?? {};
      for (const other of ['us', 'eu', 'ap']) {
        const latest = seen[other]?.[other] ?? 0;
        if (other !== region) own[other] = Math.max(own[other] ?? 0, random(latest + 1));
      }
      events.push(write(`${region}${(own[region] ?? 0) + 1}`, 'v', { context: { ...own } }));
      own[region] = (own[region] ?? 0) + 1;
    }
    const has = (a: HistoryEvent, b: HistoryEvent): boolean => (a.context[b.actor] ?? 0) >= b.seq;
    const slow = events.filter((a) => events.some((b) => a.actor !== b.actor && !has(a, b) && !has(b, a)));
    expect(slow.length).toBeGreaterThan(50);
    expect(concurrencyOf(events)).toEqual({ commands: 300, concurrent: slow.length });
  });
});
