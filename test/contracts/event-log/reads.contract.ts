import { expect, test } from 'vitest';
import type { EntityRow } from '@atoll/engine/ports/entity-row.js';
import type { EventLog } from '@atoll/engine/ports/event-log.js';
import type { StateRow } from '@atoll/engine/ports/stores/entity-store.js';
import type { EventRow } from '@atoll/engine/ports/stores/event-store.js';
import { undecidedReason } from '@atoll/engine/ports/stores/shard-store.js';
import {
  cart,
  cursorRow,
  entityRow,
  mutationRow,
  otherActor,
  plainEvent,
  storedEvent,
  Writer,
} from './fixtures.js';

type Opened = () => { readonly log: EventLog; readonly other: EventLog };

/** Committed rows are returned unchanged, in the documented order and within the limits. */
export function readsContract(opened: Opened): void {
  test('returns events unchanged and in order to every process', async () => {
    const { log, other } = opened();
    const writer = await Writer.of(log);
    const { actor } = log.identity;
    const texts = ['plain', 'äöü €', '🦀 \\u0000 "quoted"', 'x'.repeat(300_000)];
    const events = texts.map((padding, index) => ({
      ...storedEvent({ dot: { actor, seq: index + 1 }, entity: cart('1'), padding }),
      ...(index === 1 && { proof: Uint8Array.of(0, 255) }),
    }));
    await writer.write({ events: events.slice(0, 2) });
    await writer.write({ events: events.slice(2) });
    expect(
      (await other.events.eventRows({ shard: 0, actor, from: 1, limit: 100, bytesMax: 1e9 })).map(plainEvent),
    ).toEqual(events.map(plainEvent));
    const encoded = await other.events.rangeBytes({ shard: 0, actor, from: 1, limit: 100, bytesMax: 1e9 });
    expect(encoded.map(({ bytes }) => Buffer.from(bytes))).toEqual(
      events.map(({ bytes }) => Buffer.from(bytes)),
    );
    expect(encoded.map(({ event }) => event.entity)).toEqual(events.map(({ event }) => event.entity));
    expect(encoded.map(({ hash }) => hash)).toEqual(events.map(({ hash }) => hash));
    expect(encoded.map(({ proof }) => proof && [...proof])).toEqual([
      undefined,
      [0, 255],
      undefined,
      undefined,
    ]);
  });

  test('adds a proof to one stored event', async () => {
    const { log, other } = opened();
    const writer = await Writer.of(log);
    const { actor } = log.identity;
    await writer.write({
      events: [1, 2, 3].map((seq) => storedEvent({ dot: { actor, seq }, entity: cart('1') })),
    });
    await log.events.saveProof(0, { actor, seq: 2 }, Uint8Array.of(0, 255));
    await log.events.saveProof(0, { actor, seq: 4 }, Uint8Array.of(1));
    await log.events.saveProof(1, { actor, seq: 1 }, Uint8Array.of(1));
    const stored = await other.events.rangeBytes({ shard: 0, actor, from: 1, limit: 100, bytesMax: 1e9 });
    expect(stored.map(({ proof }) => proof && [...proof])).toEqual([undefined, [0, 255], undefined]);
  });

  test('limits a range by count and by bytes, but always returns the first event', async () => {
    const { log } = opened();
    const writer = await Writer.of(log);
    const { actor } = log.identity;
    const events = [1, 2, 3, 4, 5].map((seq) =>
      storedEvent({ dot: { actor, seq }, entity: cart('1'), padding: 'y'.repeat(1_000) }),
    );
    await writer.write({ events });
    const seqs = async (from: number, limit: number, bytesMax: number): Promise<readonly number[]> =>
      (await log.events.eventRows({ shard: 0, actor, from, limit, bytesMax })).map(({ dot }) => dot.seq);
    expect(await log.events.rangeBytes({ shard: 0, actor, from: 2, limit: 3, bytesMax: 1e9 })).toHaveLength(
      3,
    );
    expect(
      await log.events.rangeBytes({ shard: 0, actor, from: 1, limit: 100, bytesMax: 1_500 }),
    ).toHaveLength(2);
    expect(await log.events.rangeBytes({ shard: 0, actor, from: 6, limit: 100, bytesMax: 1e9 })).toEqual([]);
    expect(await seqs(2, 3, 1e9)).toEqual([2, 3, 4]);
    expect(await seqs(2, 100, 1)).toEqual([2]);
    expect(await seqs(2, 100, 0)).toEqual([2]);
    expect(await seqs(1, 100, 1_500)).toEqual([1, 2]);
    expect(await seqs(6, 100, 1e9)).toEqual([]);
    expect(await log.events.eventRows({ shard: 1, actor, from: 1, limit: 100, bytesMax: 1e9 })).toEqual([]);
    expect(
      await log.events.eventRows({ shard: 0, actor: 'ap~unknown', from: 1, limit: 100, bytesMax: 1e9 }),
    ).toEqual([]);
  });

  test('returns the events of entities in the order of their ranges, up to the limits', async () => {
    const { log } = opened();
    const writer = await Writer.of(log);
    const dots = ['us~b', 'eu~a', 'us~b', 'us~B', 'eu~a', 'us~b'].map((actor, index) => ({
      actor,
      seq: index + 1,
    }));
    const mine = dots.map((dot) => storedEvent({ dot, entity: cart('1') }));
    const others = dots.map((dot) => storedEvent({ dot: { ...dot, seq: dot.seq + 10 }, entity: cart('11') }));
    await writer.write({ events: [...mine, ...others] });
    const all = { entity: cart('1'), shard: 0, actor: 'us~b', from: 1, to: 99, limit: Infinity };
    const ranges = [
      { ...all, from: 2 },
      { ...all, entity: cart('11'), actor: 'eu~a', limit: 1 },
      { ...all, to: 3 },
      { ...all, actor: 'ap~unknown' },
      { ...all, entity: { type: 'other', id: '1' } },
      { ...all, shard: 1 },
      { ...all, actor: 'us~B' },
    ];
    const read = async (limit: number, bytesMax: number): Promise<readonly string[]> =>
      (await log.events.entityEventRows(ranges, { limit, bytesMax })).map(
        ({ range, dot }) => `${range} ${dot.actor}:${dot.seq}`,
      );
    const expected = ['0 us~b:3', '0 us~b:6', '1 eu~a:12', '2 us~b:1', '2 us~b:3', '6 us~B:4'];
    expect(await read(99, 1e6)).toEqual(expected);
    expect(await read(4, 1e6)).toEqual(expected.slice(0, 4));
    expect(await read(99, 1)).toEqual(expected.slice(0, 1));
  });

  test('leaves discarded and undecided events out of the events of an entity, but not out of its history', async () => {
    const { log } = opened();
    const entity = cart('1');
    const dotAt = (seq: number) => ({ actor: otherActor, seq });
    const discardedAt = (seq: number) => ({ dot: dotAt(seq), entity, epoch: '1.1', mutationId: `m-${seq}` });
    await (
      await Writer.of(log)
    ).write({
      events: [1, 2, 3, 4, 5].map((seq) => storedEvent({ dot: dotAt(seq), entity })),
      discarded: [discardedAt(1)],
      unapplied: [
        { dot: dotAt(2), entity, state: 'pending', reason: undecidedReason },
        { dot: dotAt(4), entity, state: 'pending', waitsFor: { actor: 'ap~c', seq: 1 } },
        { dot: dotAt(5), entity, state: 'quarantined', reason: 'unknown_policy' },
      ],
    });
    await (await Writer.of(log, 1)).write({ discarded: [discardedAt(3)] });
    const seqs = async (limit = 9): Promise<readonly number[]> => {
      const range = { entity, shard: 0, actor: otherActor, from: 1, to: 9, limit };
      return (await log.events.entityEventRows([range], { limit, bytesMax: 1e6 })).map(({ dot }) => dot.seq);
    };
    expect([await seqs(), await seqs(2)]).toEqual([
      [3, 4, 5],
      [3, 4],
    ]);
    expect(await log.events.entityHistory(entity, 0, { limit: 9 })).toHaveLength(5);
  });

  test('keeps the checkpoint of an entity that has the most events', async () => {
    const { log } = opened();
    const row = (id: string, events: number) => ({
      entity: cart(id),
      shard: 1,
      events,
      state: `{"text":"ü\\u0000","events":${events}}`,
    });
    expect(await log.entities.checkpoint(cart('1'))).toBeUndefined();
    for (const events of [3, 7, 5]) await log.entities.saveCheckpoint(row('1', events));
    await log.entities.saveCheckpoint(row('2', 4));
    expect(await log.entities.checkpoint(cart('1'))).toEqual(row('1', 7));
    expect(await log.entities.checkpoint(cart('2'))).toEqual(row('2', 4));
  });

  test('returns the history of an entity in pages, by arrival, newest first', async () => {
    const { log } = opened();
    const writer = await Writer.of(log);
    const arrivals = [
      ['us~b', 7],
      ['eu~a', 1],
      ['us~b', 8],
      ['eu~a', 2],
      ['eu~a', 3],
    ] as const;
    const events = arrivals.map(([actor, seq]) => storedEvent({ dot: { actor, seq }, entity: cart('1') }));
    await writer.write({ events: events.slice(0, 3) });
    await writer.write({ events: [storedEvent({ dot: { actor: 'us~b', seq: 9 }, entity: cart('2') })] });
    await writer.write({ events: events.slice(3) });
    const namesOf = (page: readonly EventRow[]): readonly string[] =>
      page.map(({ dot }) => `${dot.actor}:${dot.seq}`);
    expect(namesOf(await log.events.entityHistory(cart('1'), 0, { limit: 100 }))).toEqual([
      ...['eu~a:3', 'eu~a:2', 'us~b:8', 'eu~a:1', 'us~b:7'],
    ]);
    const above = new Map([
      ['unknown~c', 9],
      ['eu~a', 2],
    ]);
    expect(namesOf(await log.events.entityHistory(cart('1'), 0, { limit: 2 }, above))).toEqual([
      'eu~a:3',
      'us~b:8',
    ]);
    const first = await log.events.entityHistory(cart('1'), 0, { limit: 2 });
    expect(namesOf(first)).toEqual(['eu~a:3', 'eu~a:2']);
    await writer.write({ events: [storedEvent({ dot: { actor: 'eu~a', seq: 4 }, entity: cart('1') })] });
    const second = await log.events.entityHistory(cart('1'), 0, { limit: 2, before: first[1]!.arrival });
    expect(namesOf(second), 'a new event moves no other one').toEqual(['us~b:8', 'eu~a:1']);
    const last = await log.events.entityHistory(cart('1'), 0, { limit: 2, before: second[1]!.arrival });
    expect(namesOf(last)).toEqual(['us~b:7']);
    const lengthWithin = async (bytesMax: number): Promise<number> =>
      (await log.events.entityHistory(cart('1'), 0, { limit: 4, bytesMax })).length;
    expect(await lengthWithin(1)).toBe(1);
    expect(await lengthWithin(events[0]!.bytes.length + 1)).toBe(2);
    expect(await lengthWithin(2 ** 40)).toBe(4);
  });

  test('skips no repaired event between the pages of a history', async () => {
    const { log } = opened();
    const event = (actor: string, seq: number) => storedEvent({ dot: { actor, seq }, entity: cart('1') });
    const events = [event('us~b', 1), ...[1, 2, 3].map((seq) => event('eu~a', seq)), event('us~b', 5)];
    await (await Writer.of(log)).write({ events });
    for (const seq of [4, 2, 3]) await log.verification.restoreEvent(event('us~b', seq));
    for (const size of [{ limit: 1 }, { limit: 9, bytesMax: 1 }]) {
      const seqs: Record<string, number[]> = { 'us~b': [], 'eu~a': [] };
      for (let before: number | undefined = Number.MAX_SAFE_INTEGER; before !== undefined;) {
        const page = await log.events.entityHistory(cart('1'), 0, { ...size, before });
        for (const { dot } of page) seqs[dot.actor]!.push(dot.seq);
        before = page.at(-1)?.arrival;
      }
      expect(seqs).toEqual({ 'us~b': [5, 4, 3, 2, 1], 'eu~a': [3, 2, 1] });
    }
  });

  test('lists the entities in a part of a stream by id, and counts all its events', async () => {
    const { log } = opened();
    const entities = [
      cart('0'),
      { type: 'profile', id: 'b' },
      ...['😀', 'a', '\uffee', 'B', 'a'].map((id) => cart(id)),
    ];
    const events = entities.map((entity, at) => storedEvent({ dot: { actor: 'us~b', seq: at + 1 }, entity }));
    await (await Writer.of(log)).write({ events });
    const idsAfter = (after?: string) =>
      log.events.changedIds({ shard: 0, actor: 'us~b', from: 2, to: 9 }, { type: 'cart', after, limit: 3 });
    expect(await idsAfter()).toEqual({ ids: ['B', 'a', '\uffee'], events: 6 });
    expect(await idsAfter('\uffee')).toEqual({ ids: ['😀'], events: 6 });
    expect(await idsAfter('😀')).toEqual({ ids: [], events: 6 });
  });

  test('prepares a batch with the existing entities and mutations', async () => {
    const { log } = opened();
    const writer = await Writer.of(log);
    const { actor } = log.identity;
    const text = `\uFEFF${'ä€😀"\n'.repeat(40)}`;
    const row = { entity: cart('ü/1'), shard: 0, state: text, value: text.slice(6) };
    const gone = { ...entityRow(cart('gone')), value: null };
    const record = mutationRow(
      { actor, seq: 1 },
      { id: 'eu.1', entity: cart('ü/1'), createdMillis: 1_799_999_999_999 },
    );
    await writer.write({
      entities: [row, gone],
      mutations: [record, mutationRow({ actor, seq: 2 }, { id: 'eu.2' })],
    });
    const prepared = await log.entities.readForBatch({
      entities: [cart('absent'), cart('ü/1'), cart('gone'), cart('ü/1')],
      mutations: ['eu.absent', 'eu.1', 'eu.1'],
    });
    const byId = (a: { entity: { id: string } }, b: { entity: { id: string } }): number =>
      a.entity.id < b.entity.id ? -1 : 1;
    const stateOf = ({ entity, shard, state }: EntityRow): StateRow => ({ entity, shard, state });
    expect([...prepared.entities].sort(byId)).toEqual([gone, row].map(stateOf));
    expect(prepared.mutations).toEqual([record]);
    const entities = prepared.entities.map(({ entity }) => entity);
    const bytes = prepared.entities.reduce((sum, { state }) => sum + Buffer.byteLength(state), 0);
    expect(
      (await log.entities.readForBatch({ entities, mutations: [], bytesMax: bytes })).entities,
    ).toHaveLength(entities.length);
    expect(await log.entities.readForBatch({ entities, mutations: [], bytesMax: bytes - 1 })).toEqual({
      entities: [],
      mutations: [],
      logged: new Map(),
      isTooLarge: true,
    });
    expect(await log.entities.readForBatch({ entities: [], mutations: [] })).toEqual({
      entities: [],
      mutations: [],
      logged: new Map(),
    });
  });

  test('finds the last applied events of an entity without its row', async () => {
    const { log } = opened();
    const writer = await Writer.of(log);
    const own = { actor: log.identity.actor, seq: 1 };
    const [entity, waiting] = [cart('1'), cart('waiting')];
    const at = (seq: number) => ({ dot: { actor: otherActor, seq }, entity: seq === 8 ? waiting : entity });
    await writer.write({
      lastSeq: 1,
      events: [{ dot: own, entity }, ...[1, 2, 3, 4, 5, 6, 7, 8].map(at)].map(storedEvent),
      cursors: [cursorRow(own.actor, 1), cursorRow(otherActor, 8, 1)],
      discarded: [{ ...at(4), epoch: '', mutationId: 'm' }],
      unapplied: [
        ...[2, 5].map((seq) => ({ ...at(seq), state: 'pending', reason: undecidedReason }) as const),
        ...[6, 7, 8].map((seq) => ({ ...at(seq), state: 'pending' }) as const),
      ],
    });
    const entities = [entity, waiting, cart('absent')];
    const last = new Map([own, at(3).dot].map(({ actor, seq }) => [actor, seq]));
    expect((await log.entities.readForBatch({ entities, mutations: [] })).logged).toEqual(
      new Map([['cart/1', { last, snapshotEvents: 0 }]]),
    );
    const found = await log.entities.states(entities, Infinity);
    expect(found.map(({ isRowMissing }) => isRowMissing)).toEqual([true, undefined, undefined]);
  });

  test('returns entity states in the given order up to a size, and whether events are unapplied', async () => {
    const { log } = opened();
    const writer = await Writer.of(log);
    const long = `{"text":"${'ü'.repeat(40_000)}"}`;
    const entities = [
      entityRow(cart('ü/1'), 0, '{"€":"🦀 \\u0000"}'),
      { ...entityRow(cart('gone')), value: null },
      entityRow(cart('long'), 0, long),
      entityRow({ type: 'other', id: 'gone' }, 0, '{"state":2}'),
    ];
    const unapplied = [cart('absent'), cart('ü/1'), cart('ü/1')].map(
      (entity, at) => ({ dot: { actor: otherActor, seq: at + 1 }, entity, state: 'pending' }) as const,
    );
    await writer.write({ entities, unapplied });
    const requested = [
      cart('gone'),
      cart('absent'),
      cart('long'),
      cart('ü/1'),
      { type: 'other', id: 'gone' },
    ];
    const states = ['{"state":1}', undefined, long, '{"€":"🦀 \\u0000"}', '{"state":2}'];
    const found = states.map((state, at) => ({ state, hasUnapplied: at === 1 || at === 3 }));
    expect(await log.entities.states(requested, Infinity)).toEqual(found);
    const bytes = new TextEncoder().encode(`{"state":1}${long}`).length;
    expect(await log.entities.states(requested, bytes + 1)).toEqual(found.slice(0, 4));
    expect(await log.entities.states(requested, bytes)).toEqual(found.slice(0, 3));
    expect(await log.entities.states([cart('long'), cart('long')], 1)).toEqual([found[2]]);
    expect(await log.entities.states([cart('long'), cart('long')], Infinity)).toEqual([found[2], found[2]]);
    expect(await log.entities.states([], 1_000)).toEqual([]);
  });

  test('stores numbers up to the largest safe integer', async () => {
    const { log } = opened();
    const writer = await Writer.of(log);
    const seq = Number.MAX_SAFE_INTEGER;
    await writer.write({
      lastSeq: seq,
      hybridFloorMillis: seq - 1,
      cursors: [cursorRow(otherActor, seq, 2 ** 40 + 3)],
    });
    expect(await log.shards.loadShard(0)).toMatchObject({
      fence: { lastSeq: seq },
      hybridFloorMillis: seq - 1,
      cursors: [cursorRow(otherActor, seq, 2 ** 40 + 3)],
    });
  });

  test('returns the committed cursors of every shard', async () => {
    const { log } = opened();
    const writer = await Writer.of(log, 1);
    await writer.write({
      cursors: [cursorRow(otherActor, 4, 2), { actor: 'ap~x', stored: 0, hash: '', applied: 0 }],
      unapplied: [
        { dot: { actor: otherActor, seq: 3 }, entity: cart('1'), state: 'quarantined', reason: 'drift' },
      ],
    });
    const cursors = await log.shards.cursors();
    expect([...cursors.keys()].sort()).toEqual([0, 1, 2]);
    expect(cursors.get(0)).toEqual([]);
    expect(cursors.get(1)).toEqual([
      { actor: 'ap~x', stored: 0, hash: '', applied: 0, causal: 0 },
      { ...cursorRow(otherActor, 4, 2), causal: 4 },
    ]);
  });

  test('returns causal cursors below the first pending event, ignoring quarantined ones', async () => {
    const { log } = opened();
    const writer = await Writer.of(log);
    const unapplied = (seq: number, state: 'pending' | 'quarantined') =>
      ({ dot: { actor: otherActor, seq }, entity: cart('1'), state }) as const;
    await writer.write({
      cursors: [cursorRow(otherActor, 9, 1), cursorRow('ap~x', 3)],
      unapplied: [unapplied(2, 'quarantined'), unapplied(5, 'pending'), unapplied(7, 'pending')],
    });
    const causal = async (): Promise<readonly (readonly [string, number])[]> =>
      ((await log.shards.cursors()).get(0) ?? []).map(({ actor, causal: seq }) => [actor, seq]);
    expect(await causal()).toEqual([
      ['ap~x', 3],
      [otherActor, 4],
    ]);
    await writer.write({ newlyApplied: [{ actor: otherActor, seq: 5 }] });
    expect(await causal()).toContainEqual([otherActor, 6]);
  });

  test('lists the unapplied events of a shard, of an entity or of the region, up to a limit', async () => {
    const { log } = opened();
    const writers = [await Writer.of(log, 0), await Writer.of(log, 1)];
    const waitsFor = { actor: 'ap~x', seq: 4 };
    const pending = {
      dot: { actor: 'us~b', seq: 2 },
      entity: cart('1'),
      state: 'pending',
      waitsFor,
    } as const;
    const inOtherShard = { ...pending, waitsForShard: 2 };
    const quarantined = {
      dot: { actor: 'eu~a', seq: 9 },
      entity: cart('2'),
      state: 'quarantined',
      reason: 'drift',
    } as const;
    await writers[0]?.write({ unapplied: [pending, quarantined] });
    await writers[1]?.write({ unapplied: [inOtherShard] });
    const rows = [
      { ...quarantined, shard: 0 },
      { ...pending, shard: 0 },
      { ...inOtherShard, shard: 1 },
    ];
    expect(await log.shards.unapplied({ limit: 10 })).toEqual(rows);
    expect(await log.shards.unapplied({ limit: 2 })).toEqual(rows.slice(0, 2));
    expect(await log.shards.unapplied({ shard: 1, limit: 10 })).toEqual(rows.slice(2));
    expect(await log.shards.unapplied({ entity: cart('1'), limit: 10 })).toEqual(rows.slice(1));
    expect(await log.shards.unapplied({ shard: 0, entity: cart('1'), limit: 10 })).toEqual(rows.slice(1, 2));
    expect((await log.shards.loadShard(0)).unapplied).toEqual([quarantined, pending]);
    const vector = new Map(Object.entries({ 'us~b': 2, 'eu~a': 8, 'ap~unknown': 9 }));
    expect(await log.shards.unappliedOfType('cart', new Map([[0, vector]]), 10)).toEqual(rows.slice(1, 2));
    expect(await log.shards.unappliedOfType('carts', new Map([[0, vector]]), 10)).toEqual([]);
    expect(await log.shards.unappliedOfType('cart', new Map(), 10)).toEqual([]);
  });

  test('lists the existing entities of a type in pages, in byte order of their ids', async () => {
    const { log } = opened();
    const writer = await Writer.of(log);
    const ids = ['b', 'a', 'B', 'ä', 'a-1', '😀', '\uff5e', 'gone'];
    await writer.write({
      entities: [
        ...ids.map((id) => ({ ...entityRow(cart(id)), ...(id === 'gone' ? { value: null } : {}) })),
        entityRow({ type: 'carts', id: 'c' }),
        entityRow({ type: 'car', id: 'd' }),
      ],
    });
    const list = async (after: string | undefined, limit: number): Promise<readonly string[]> =>
      (await log.entities.listEntities('cart', after, limit)).map(({ entity }) => entity.id);
    expect(await list(undefined, 100)).toEqual(['B', 'a', 'a-1', 'b', 'ä', '\uff5e', '😀']);
    expect(await list('a-1', 2)).toEqual(['b', 'ä']);
    expect(await list('zzz', 100)).toEqual(['ä', '\uff5e', '😀']);
    const bytesEach = Buffer.byteLength(entityRow(cart('b')).state);
    const lengthWithin = async (bytesMax: number): Promise<number> =>
      (await log.entities.listEntities('cart', undefined, 4, bytesMax)).length;
    expect([await lengthWithin(1), await lengthWithin(bytesEach + 1), await lengthWithin(2 ** 40)]).toEqual([
      1, 2, 4,
    ]);
    const withPrefix = await log.entities.listEntities('cart', undefined, 9, 1e6, { prefix: 'a' });
    expect(withPrefix.map(({ entity }) => entity.id)).toEqual(['a', 'a-1']);
    expect(await log.entities.listEntities('cart', 'a-1', 1)).toEqual([
      { ...entityRow(cart('b')), isQuarantined: false },
    ]);
  });

  test('lists the states of a type in pages, also of entities that do not exist', async () => {
    const { log } = opened();
    const rows = [entityRow(cart('B')), { ...entityRow(cart('a')), value: null }, entityRow(cart('ä'))];
    await (await Writer.of(log)).write({ entities: [entityRow({ type: 'carts', id: 'c' }), ...rows] });
    const states = rows.map(({ entity, shard, state }) => ({ entity, shard, state }));
    expect(
      (await log.entities.listEntities('cart', 'B', 9, 1e6, { which: 'all' })).map(
        ({ value }) => value === null,
      ),
    ).toEqual([true, false]);
    expect(await log.entities.listStates('cart', undefined, 2)).toEqual(states.slice(0, 2));
    expect(await log.entities.listStates('cart', 'a', 9)).toEqual(states.slice(2));
    const firstBytes = Buffer.byteLength(states[0]?.state ?? '');
    expect(await log.entities.listStates('cart', undefined, 9, firstBytes)).toEqual(states.slice(0, 1));
    expect(await log.entities.listStates('cart', undefined, 9, firstBytes + 1)).toEqual(states.slice(0, 2));
  });

  test('marks listed entities that have a quarantined event', async () => {
    const { log } = opened();
    const writer = await Writer.of(log);
    const ids = ['pending', 'quarantined', 'free'];
    const pending = { dot: { actor: 'us~b', seq: 1 }, entity: cart('pending'), state: 'pending' } as const;
    const quarantined = {
      dot: { actor: 'us~b', seq: 2 },
      entity: cart('quarantined'),
      state: 'quarantined',
    } as const;
    await writer.write({
      entities: ids.map((id) => entityRow(cart(id))),
      unapplied: [
        { ...pending, waitsFor: { actor: 'ap~c', seq: 1 } },
        { ...quarantined, reason: 'beyond_drift' },
      ],
    });
    const listed = await log.entities.listEntities('cart', undefined, 10);
    expect(listed.filter(({ isQuarantined }) => isQuarantined).map(({ entity }) => entity.id)).toEqual([
      'quarantined',
    ]);
  });
}
