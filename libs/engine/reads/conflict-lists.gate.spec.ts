import { afterEach, describe, expect, it, vi } from 'vitest';
import { dotKey, type Dot } from '@atoll/core/clocks/dot.js';
import { decodeEvent, encodeEvent } from '@atoll/core/events/event-codec.js';
import { entityKey } from '@atoll/core/events/event.js';
import * as schema from '@atoll/schema';
import { testHashing } from '@atoll/test/simulation/harness/memory-auth.js';
import { MemoryEventLog } from '@atoll/adapters/memory/memory-event-log.js';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import { MemoryEntityStore } from '@atoll/adapters/memory/stores/memory-entity-store.js';
import { MemoryEventStore } from '@atoll/adapters/memory/stores/memory-event-store.js';
import { removeEvents } from '@atoll/adapters/memory/memory-database.js';
import { sleep } from '../ports/clock.js';
import type { Command, FieldOperation } from '../ports/commands.js';
import type { ConflictPage, ConflictQuery, ListedConflict } from '../ports/conflicts.js';
import { stepsPerPageMax } from './conflict-lists.js';

const regions = ['ap', 'eu', 'us'];
const wait = { maxWaitMillis: 10_000 };
const fields = {
  title: schema.lastWriterWins(),
  slot: schema.multiValue(),
  slots: schema.addWinsMap(schema.multiValue()),
  tags: schema.removeWinsSet(),
  lines: schema.addWinsMap(schema.lastWriterWins()),
};
const { entityTypes: types } = schema.defineAtoll({
  entities: {
    doc: schema.entity({ fields, onDelete: 'update-wins', historyDays: 7 }),
    task: schema.entity({ fields, onDelete: 'delete-wins', historyDays: 7 }),
  },
});
const doc = { type: 'doc', id: 'a' };
const otherDoc = { type: 'doc', id: 'b' };
const task = { type: 'task', id: 'a' };
const shortDays = { retentionCheckMillis: 250, watermarkMillis: 500, historyDayMillis: 500 };
/** Longer than 7 short days and the confirmation of a policy. */
const historyMillis = 8_000;

const set = (field: string, value: string): FieldOperation => ({ field, op: 'set', value });
const setAt = (field: string, key: string, value: string): FieldOperation => ({
  field,
  op: 'at',
  key,
  then: { op: 'set', value },
});
const tag = (op: string, element: string): FieldOperation => ({ field: 'tags', op, element });

let world: MemoryWorld;

afterEach(() => vi.restoreAllMocks());

async function start(timing = {}): Promise<void> {
  world = await MemoryWorld.started({
    regions,
    types,
    shards: 1,
    timing: new Map(regions.map((region) => [region, timing])),
  });
}

function write(region: string, operations: readonly FieldOperation[], more?: Partial<Command>) {
  return world.run(
    world.region(region).commands.handle({ entity: doc, kind: 'update', operations, ...more }, wait),
  );
}

/** Runs the writes while no region reaches another. */
async function apart(writes: () => Promise<unknown>): Promise<void> {
  await world.converged();
  world.links.isolate('us', ['ap', 'eu']);
  world.links.isolate('eu', ['ap']);
  await writes();
  world.links.healAll();
  await world.converged();
}

/** eu writes first, so us wins. */
function bothWrite(
  operationsOf = (region: string) => [set('title', region)],
  entity = doc,
  more: Partial<Command> = {},
): Promise<void> {
  return apart(async () => {
    for (const region of ['eu', 'us']) {
      await write(region, operationsOf(region), { entity, ...more });
      await world.clock.advance(5);
    }
  });
}

function pageIn(region: string, query: Partial<ConflictQuery> = {}): Promise<ConflictPage> {
  return world.run(world.region(region).conflicts.page({ state: 'open', limit: 1_000, ...query }));
}

/** Asks another region for each page. */
async function pagesOf(query: Partial<ConflictQuery>): Promise<readonly ConflictPage[]> {
  const pages: ConflictPage[] = [];
  do
    pages.push(
      await pageIn(regions[pages.length % regions.length]!, { ...query, after: pages.at(-1)?.next }),
    );
  while (pages.at(-1)?.next !== undefined && pages.length < 100);
  return pages;
}

/** Such as `doc/a title: +us~1:1 -eu~1:1`, where `-` is a lost side. */
function textOf({ entity, field, path, sides, metBy }: ListedConflict): string {
  const named = sides.map(({ dot, kept }) => `${kept ? '+' : '-'}${dotKey(dot)}`).join(' ');
  return `${entityKey(entity)} ${[field, ...path].join('.')}: ${named}${metBy ? ` by ${dotKey(metBy)}` : ''}`;
}

/** The conflicts, which must be the same in all regions. */
async function listed(query: Partial<ConflictQuery> = {}): Promise<readonly string[]> {
  await world.converged();
  const page = await pageIn('ap', query);
  for (const region of regions) expect(await pageIn(region, query)).toEqual({ ...page, skipped: [] });
  return page.conflicts.map(textOf);
}

const placesIn = async (query: Partial<ConflictQuery> = {}) =>
  (await listed(query)).map((text) => text.split(':')[0]);
const database = () => world.databases.get('ap')!;
const recordsOf = (entity = doc) => database().shard(0).histories.get(entityKey(entity)) ?? [];
const storedDots = (entity = doc) => recordsOf(entity).map(dotKey).sort();
const historyOf = (entity = doc) => world.run(world.region('ap').history.ofEntity(entity, { limit: 100 }));

/** Makes the last event of the document in ap name these dots, as a faulty region could have sent it. */
async function forgeMet(lost: readonly Dot[]): Promise<void> {
  await world.converged();
  const stored = decodeEvent(Buffer.from(recordsOf().at(-1)!.bytes).toString())!;
  const event = { ...stored, met: [{ fieldKey: 'title:lww' as const, path: [], kept: [], lost }] };
  const bytes = Buffer.from(encodeEvent(event));
  await new MemoryEventLog(database()).verification.restoreEvent({
    event,
    bytes,
    hash: testHashing.sha256Hex(bytes),
  });
}

describe('an open conflict', () => {
  it('is one per place, and shows which value lost and who wrote it', async () => {
    await start();
    await apart(async () => {
      for (const region of ['eu', 'eu', 'us', 'us'])
        await write(region, [setAt('lines', 'tea', region), setAt('lines', region, 'own')], {
          caller: 'shop',
          note: `in ${region}`,
        });
    });
    expect(await listed()).toEqual(['doc/a lines.tea: +us~1:2 -eu~1:2']);
    const [conflict] = (await pageIn('us')).conflicts;
    expect(conflict).toMatchObject({ policy: 'add-wins-map', decision: 'rule' });
    expect(conflict?.sides[1]).toMatchObject({
      caller: 'shop',
      note: 'in eu',
      changes: [{ field: 'lines', change: { at: 'tea', then: { value: 'eu' } } }],
    });
  });

  it.each(['title', 'slot'])(
    'of the field %s becomes a past one by a write with its version',
    async (field) => {
      await start();
      await bothWrite((region) => [set(field, region)]);
      const [conflict] = (await pageIn('ap')).conflicts;
      await write('ap', [set(field, 'decided')], { observed: conflict!.version! });
      expect(await listed()).toEqual([]);
      expect(await listed({ state: 'past' })).toEqual([`${textOf(conflict!)} by ap~1:1`]);
      expect(database().entities.get('doc/a')).not.toHaveProperty('conflicts');
      expect((await historyOf())[0]?.event.met?.map(({ fieldKey }) => fieldKey.split(':')[0])).toEqual([
        field,
      ]);
    },
  );

  it('ends only by a write of its own key or element', async () => {
    await start();
    await write('us', [tag('add', 'x')]);
    await bothWrite((region) => [
      setAt('lines', 'a', region),
      setAt('lines', 'b', region),
      tag(region === 'eu' ? 'remove' : 'add', 'x'),
    ]);
    await write('ap', [setAt('lines', 'c', 'ap'), tag('add', 'y')]);
    expect(await placesIn()).toEqual(['doc/a lines.a', 'doc/a lines.b', 'doc/a tags."x"']);
    await write('ap', [{ field: 'lines', op: 'remove', key: 'b' }, tag('remove', 'x')]);
    expect(await placesIn()).toEqual(['doc/a lines.a']);
  });

  it('with a delete shows the removed value, if the query names the entity', async () => {
    await start();
    await write('us', [set('title', 'Plan')]);
    await apart(() => Promise.all([write('us', [], { kind: 'delete' }), write('eu', [set('slot', 'noon')])]));
    expect(await listed(doc)).toEqual(['doc/a *: +eu~1:1 -us~1:2']);
    expect((await pageIn('eu', doc)).conflicts).toMatchObject([
      { decision: 'user', removed: { title: 'Plan', slot: null } },
    ]);
    expect((await pageIn('eu')).conflicts[0]).not.toHaveProperty('removed');
    await write('ap', [set('title', 'Plan')]);
    expect(await listed()).toEqual([]);
  });
});

describe('the list of conflicts', () => {
  async function withSeveralEntities(): Promise<void> {
    await start();
    await bothWrite(undefined, task);
    await bothWrite((region) => [set('title', region), set('slot', region)], otherDoc);
    await bothWrite((region) => [
      set('title', region),
      setAt('lines', 'a', region),
      setAt('lines', 'b', region),
    ]);
  }

  async function deleteAll(): Promise<void> {
    await world.converged();
    for (const entity of [doc, otherDoc, task]) await write('us', [], { entity, kind: 'delete' });
  }

  it.each(['open', 'past'] as const)('filters %s ones by type, entity, field and decision', async (state) => {
    await withSeveralEntities();
    if (state === 'past') await deleteAll();
    expect(await placesIn({ state, type: 'task' })).toEqual(['task/a title']);
    expect(await placesIn({ state, ...otherDoc })).toEqual(['doc/b slot', 'doc/b title']);
    expect(await placesIn({ state, field: 'title' })).toEqual(['doc/a title', 'doc/b title', 'task/a title']);
    expect(await placesIn({ state, decision: 'user' })).toEqual(['doc/b slot']);
    expect(await placesIn({ state, ...otherDoc, decision: 'rule' })).toEqual(['doc/b title']);
  });

  it.each(['open', 'past'] as const)('continues pages of %s ones in any region', async (state) => {
    await withSeveralEntities();
    if (state === 'past') {
      await write('eu', [set('title', 'later')]);
      await deleteAll();
    }
    const all = await listed({ state });
    expect(all).toHaveLength(6);
    for (const size of [{ limit: 1 }, { bytesMax: 1 }]) {
      const pages = await pagesOf({ state, ...size });
      expect(pages.map(({ conflicts }) => conflicts.map(textOf))).toEqual(all.map((one) => [one]));
    }
  });

  it('divides an entity with thousands of long places into pages, and reads a side once per page', async () => {
    await start();
    const keys = Array.from({ length: 2_000 }, (_, at) => String(at).padStart(at % 2 === 0 ? 200 : 4, '0'));
    await apart(async () => {
      for (const region of ['eu', 'us'])
        for (let from = 0; from < keys.length; from += 250)
          await write(
            region,
            keys.slice(from, from + 250).map((key) => setAt('lines', key, region)),
          );
    });
    const reads = vi.spyOn(MemoryEventStore.prototype, 'entityEventRows');
    const pages = await pagesOf({ limit: 600 });
    expect(pages.map(({ conflicts }) => conflicts.length)).toEqual([600, 600, 600, 200]);
    expect(new Set(pages.flatMap(({ conflicts }) => conflicts.flatMap(({ path }) => path)))).toEqual(
      new Set(keys),
    );
    expect(Math.max(...pages.map(({ next = '' }) => next.length))).toBeLessThan(200);
    expect(reads.mock.calls.length).toBeLessThanOrEqual(4 * 8);
  });

  it('ends a page whose filter matches nothing in very many entities, and reads none of their states', async () => {
    const reads = vi.spyOn(MemoryEntityStore.prototype, 'readForBatch');
    await start();
    await bothWrite();
    const row = database().entities.get('doc/a')!;
    for (let count = 0; count < stepsPerPageMax + 10; count += 1) {
      const entity = { type: 'doc', id: String(count).padStart(6, '0') };
      database().entities.set(entityKey(entity), { ...row, entity, conflicts: '{"lines":1}' });
    }
    reads.mockClear();
    const pages = await pagesOf({ field: 'title' });
    expect(pages.map(({ conflicts }) => conflicts.length)).toEqual([0, 1]);
    expect(
      reads.mock.calls.flatMap(([{ entities }]) => entities).filter(({ type }) => type === 'doc'),
    ).toEqual([doc]);
  });

  it('rejects a position that no page has returned', async () => {
    await start();
    for (const after of ['?', 'e30'])
      await expect(pageIn('us', { after })).rejects.toMatchObject({ code: 'invalid_request' });
  });

  it.each([
    ['state', () => database().entities.set('doc/a', { ...database().entities.get('doc/a')!, state: '{' })],
    ['log', () => removeEvents(database().shard(0), doc, ({ actor }) => actor === 'eu~1')],
  ])('skips and names an entity with a damaged %s', async (_name, damage) => {
    await withSeveralEntities();
    damage();
    expect(await pageIn('ap', { field: 'title' }).catch(String)).toMatchObject({
      conflicts: [{ entity: otherDoc }, { entity: task }],
      skipped: [doc],
    });
    await expect(pageIn('ap', doc)).rejects.toMatchObject({ code: 'entity_damaged' });
  });

  it('has a summary, which counts from the rows of the entities', async () => {
    await withSeveralEntities();
    expect(await world.run(world.region('ap').conflicts.summary(100))).toEqual([
      { type: 'doc', field: 'title', decision: 'rule', conflicts: 2, entities: 2 },
      { type: 'doc', field: 'lines', decision: 'rule', conflicts: 2, entities: 1 },
      { type: 'doc', field: 'slot', decision: 'user', conflicts: 1, entities: 1 },
      { type: 'task', field: 'title', decision: 'rule', conflicts: 1, entities: 1 },
    ]);
    expect(await world.run(world.region('ap').conflicts.summary(1))).toContainEqual(
      expect.objectContaining({ field: 'slot' }),
    );
  });
});

describe('a past conflict', () => {
  it('stays when the attempt that names it becomes a duplicate', async () => {
    await start();
    const mutationId = world.newMutationId('ap');
    await apart(async () => {
      await write('ap', [set('title', 'retried')], { mutationId });
      const { session } = await write('eu', [set('title', 'eu')]);
      await write('us', [set('title', 'us')]);
      world.links.healAll();
      world.links.isolate('ap', ['eu', 'us']);
      await write('us', [set('title', 'retried')], { mutationId, session });
    });
    expect((await historyOf()).filter(({ event }) => event.met)).toMatchObject([{ state: 'duplicate' }]);
    expect(await listed({ state: 'past' })).toEqual(['doc/a title: +us~1:1 -eu~1:1 by us~1:2']);
  });

  it('is listed again after the repair of an event that has lost its flag', async () => {
    await start();
    await bothWrite();
    await write('eu', [set('title', 'decided')]);
    const past = await listed({ state: 'past' });
    Object.assign(recordsOf().at(-1)!, { hasMet: false });
    const repair = world
      .region('ap')
      .repair({ entity: doc, events: ['eu~1:0:2'], from: undefined, dryRun: false });
    expect(await world.run(repair)).toMatchObject({ state: 'repaired', events: 1 });
    expect(await listed({ state: 'past' })).toEqual(past);
  });

  it('shows no event of another entity', async () => {
    await start();
    const foreign = await write('eu', [set('title', 'secret')], { entity: otherDoc });
    await write('eu', [set('title', 'not named')]);
    const own = await write('eu', [set('title', 'old')]);
    await write('eu', [set('title', 'new')]);
    await forgeMet([foreign.dot, own.dot]);
    const { conflicts } = await pageIn('ap', { state: 'past' });
    expect(conflicts.map(textOf)).toEqual(['doc/a title: -eu~1:3 by eu~1:4']);
  });

  it('shows no erased event', async () => {
    await start();
    const { dot } = await write('eu', [set('title', 'secret')]);
    await write('eu', [], { kind: 'erase' });
    await write('eu', [set('title', 'new')], { ifMatch: 'absent' });
    await forgeMet([dot]);
    expect((await pageIn('ap', { state: 'past' })).conflicts).toEqual([]);
  });

  it('of an erased event is neither in the list nor in the history', async () => {
    await start();
    await bothWrite((region) => [setAt('lines', 'Maria', region)]);
    await apart(() =>
      Promise.all([write('us', [], { kind: 'erase' }), write('eu', [setAt('lines', 'Maria', 'later')])]),
    );
    expect(await listed({ state: 'past' })).toEqual([]);
    expect(JSON.stringify(await historyOf())).not.toContain('Maria');
  });
});

describe('a read', () => {
  it('names the first places that a user decides, without a query', async () => {
    await start();
    const keys = Array.from({ length: 101 }, (_, at) => String(100 + at));
    await bothWrite((region) => [set('title', region), ...keys.map((key) => setAt('slots', key, region))]);
    const places = keys.slice(0, 100).map((key) => ({ field: 'slots', path: [key] }));
    const { outcomes } = await world.run(world.region('ap').reader.list('doc', undefined, { limit: 1 }));
    expect(outcomes[0]?.conflicts).toEqual(places);
    world.stoppedDatabases.add('ap');
    expect((await world.region('ap').reader.read(doc, wait)).conflicts).toEqual(places);
  });

  it('has the places of the leader at the level strong', async () => {
    await start();
    await bothWrite((region) => [setAt('slots', 'noon', region)]);
    await world.run(
      world.region('eu').typeAdmin.move({ type: 'doc', to: 'strong', isAbort: false, dryRun: false }, wait),
    );
    for (const region of regions) {
      const read = await world.run(
        world.region(region).reader.read(doc, { ...wait, level: { kind: 'strong' } }),
      );
      expect(read.conflicts).toEqual([{ field: 'slots', path: ['noon'] }]);
    }
  });
});

describe('the history', () => {
  /** Each page has one event, so the removal is never on the page of the write. */
  async function lostNotes(entity = doc): Promise<readonly unknown[]> {
    await world.converged();
    const notes = [];
    for (const { arrival, lost } of await historyOf(entity)) {
      const [alone] = await world.run(
        world.region('ap').history.ofEntity(entity, { limit: 1, before: arrival + 1 }),
      );
      expect(alone?.lost).toBe(lost);
      if (lost) notes.push(alone?.event.note);
    }
    return notes.sort();
  }

  it.each([
    ['marks each edit that lost to a delete, also after a later delete', task, ['first', 'second']],
    ['marks no edit that won against a delete', doc, []],
  ])('%s', async (_name, entity, lost) => {
    await start();
    await write('eu', [set('title', 'seen')], { entity });
    await apart(async () => {
      await write('us', [], { entity, kind: 'delete' });
      for (const note of ['first', 'second']) await write('eu', [set('title', note)], { entity, note });
    });
    expect(await lostNotes(entity)).toEqual(lost);
    await write('us', [set('title', 'again')], { entity, isRestoring: true });
    await write('us', [], { entity, kind: 'delete' });
    expect(await lostNotes(entity)).toEqual(lost);
  });

  it('marks an add that lost to the removal of its element', async () => {
    await start();
    await write('eu', [tag('add', 'x')]);
    await apart(async () => {
      await write('us', [tag('remove', 'x')]);
      for (const note of ['x', 'y', 'x']) await write('eu', [tag('add', note)], { note });
    });
    expect(await lostNotes()).toEqual(['x', 'x']);
  });

  it('marks a retried write if a second delete had seen only the attempt that lost to the first', async () => {
    await start();
    const retried = {
      entity: task,
      isRestoring: true,
      mutationId: world.newMutationId('eu'),
      note: 'retried',
    };
    world.links.isolate('eu', ['ap', 'us']);
    await write('us', [], { entity: task, kind: 'delete' });
    await world.clock.until(() => storedDots(task).length === 1, 'ap has the delete');
    world.links.healAll();
    world.links.isolate('us', ['ap', 'eu']);
    for (const region of ['eu', 'us']) {
      await write(region, [tag('add', 'x')], retried);
      await write(region, [set('title', region)], { entity: task, note: 'later' });
    }
    await world.clock.until(() => storedDots(task).length === 3, 'ap has the writes of eu');
    await write('ap', [], { entity: task, kind: 'delete' });
    world.links.healAll();
    expect(await lostNotes(task)).toEqual(['later', 'later', 'retried', 'retried']);
  });

  it('does not mark an add whose concurrent removal had missed an earlier delete', async () => {
    await start();
    await apart(async () => {
      await write('eu', [], { entity: task, kind: 'delete' });
      await write('eu', [tag('add', 'x')], { entity: task, note: 'eu', ifMatch: 'absent' });
      await write('eu', [], { entity: task, kind: 'delete' });
      await write('us', [tag('add', 'x')], { entity: task, note: 'us' });
      await write('us', [tag('remove', 'x')], { entity: task });
    });
    expect(await lostNotes(task)).toEqual(['us']);
  });

  it('does not mark a command of which one attempt had seen the delete', async () => {
    await start();
    await write('eu', [set('title', 'seen')], { entity: task });
    const retried = { entity: task, isRestoring: true, mutationId: world.newMutationId('eu') };
    await apart(async () => {
      await write('us', [], { entity: task, kind: 'delete' });
      await write('eu', [set('title', 'once')], { entity: task, note: 'once' });
      for (const region of ['eu', 'us']) await write(region, [tag('add', 'x')], retried);
    });
    expect(await lostNotes(task)).toEqual(['once']);
  });

  it('does not mark a write of which one attempt followed the delete, although another region had seen only the other', async () => {
    await start();
    const retried = { entity: task, isRestoring: true, mutationId: world.newMutationId('eu') };
    await apart(async () => {
      await write('eu', [setAt('lines', 'x', 'edit')], { ...retried, note: 'eu' });
      await write('us', [], { entity: task, kind: 'delete' });
      const seenIn = async (region: string) =>
        (await world.run(world.region(region).reader.read(task, wait))).seen;
      world.links.healAll();
      world.links.isolate('eu', ['ap', 'us']);
      while ((await seenIn('ap')).size === 0) await world.clock.advance(100);
      world.links.healAll();
      world.links.isolate('us', ['ap', 'eu']);
      while ((await seenIn('ap')).size === 1) await world.clock.advance(100);
      await write('ap', [setAt('lines', 'x', 'newer')], { entity: task, isRestoring: true });
      await write('us', [setAt('lines', 'x', 'edit')], { ...retried, note: 'us' });
    });
    expect(await lostNotes(task)).toEqual([]);
  });
});

describe('compaction', () => {
  it('keeps the sides of an open conflict with all their attempts', async () => {
    await start(shortDays);
    await write('us', [set('title', 'old')], { entity: task });
    const retried = { entity: task, isRestoring: true, mutationId: world.newMutationId('eu'), note: 'lost' };
    await apart(async () => {
      await write('us', [], { entity: task, kind: 'delete' });
      for (const region of ['eu', 'ap']) await write(region, [set('title', 'edit')], retried);
    });
    const before = await pageIn('ap');
    await world.clock.advance(historyMillis);
    expect(storedDots(task)).toEqual(['ap~1:1', 'eu~1:1', 'us~1:2']);
    expect(await pageIn('ap')).toEqual(before);
    expect((await historyOf(task)).filter(({ lost }) => lost)).toHaveLength(2);
  });

  it('reports a kept side that is missing, until a write ends its conflict', async () => {
    await start(shortDays);
    await bothWrite();
    await world.clock.advance(historyMillis);
    removeEvents(world.databases.get('us')!.shard(0), doc, ({ actor }) => actor === 'eu~1');
    const problems = async () => (await world.run(world.region('us').status.read())).problems;
    expect((await pageIn('us')).skipped).toHaveLength(1);
    expect(await problems()).toMatchObject([{ problem: expect.stringContaining('eu~1:0:1 is missing') }]);
    await write('eu', [set('title', 'decided')]);
    await world.clock.advance(6_000);
    expect(await problems()).toEqual([]);
  });

  it('keeps the sides of a past conflict until the event that names them is compacted', async () => {
    await start(shortDays);
    await bothWrite();
    await world.clock.advance(2_500);
    await write('ap', [set('title', 'decided')]);
    await world.clock.until(
      () => database().baseSnapshots.get('doc/a')?.events === 2,
      'the base snapshot has both sides',
    );
    expect(await listed({ state: 'past' })).toEqual(['doc/a title: +us~1:1 -eu~1:1 by ap~1:1']);
    // The base snapshot has the values of a register too, but only the events have their callers and notes.
    expect(storedDots()).toEqual(['ap~1:1', 'eu~1:1', 'us~1:1']);
    await world.clock.advance(historyMillis);
    expect(storedDots()).toEqual([]);
  });

  it('leaves out a past conflict that loses a side to a compaction while it is listed', async () => {
    const read = MemoryEventStore.prototype.entityEventRows;
    const reads = vi.spyOn(MemoryEventStore.prototype, 'entityEventRows');
    await start(shortDays);
    const operations = (region: string) => [
      set('title', region),
      ...(region === 'us' ? [set('slot', 'x')] : []),
    ];
    await bothWrite(operations);
    await write('ap', [set('title', 'decided')]);
    await world.converged();
    // The first read returns the event with `met`. Its sides are read after the compaction.
    reads.mockImplementationOnce(async function (this: MemoryEventStore, ...args) {
      const rows = await read.apply(this, args);
      await sleep(world.clock, historyMillis);
      return rows;
    });
    expect(await listed({ state: 'past' })).toEqual([]);
    expect(storedDots()).toEqual(['us~1:1']);
  });

  it('neither lists nor follows the `met` of an event that stays only as a side', async () => {
    await start(shortDays);
    await bothWrite();
    await bothWrite((region) => [set('title', `${region} 2`), setAt('lines', 'open', region)]);
    await bothWrite((region) => [set('title', `${region} 3`)]);
    await world.clock.advance(historyMillis);
    expect(storedDots()).toEqual(['eu~1:2', 'eu~1:3', 'us~1:2', 'us~1:3']);
    expect(await listed({ state: 'past' })).toEqual([]);
  });

  it('deletes kept sides after an erasure, and keeps those of a later conflict', async () => {
    await start(shortDays);
    await bothWrite();
    await world.clock.advance(historyMillis);
    await write('ap', [], { kind: 'erase' });
    await bothWrite(undefined, doc, { isRestoring: true });
    await world.clock.advance(historyMillis);
    expect(storedDots()).toEqual(['ap~1:1', 'eu~1:2', 'us~1:2']);
  });

  it('keeps no erased event that a faulty region names', async () => {
    await start(shortDays);
    const { dot } = await write('eu', [set('title', 'secret')]);
    await write('eu', [], { kind: 'erase' });
    await write('eu', [set('title', 'new')], { ifMatch: 'absent' });
    await world.clock.advance(2_500);
    await write('eu', [set('title', 'newer')]);
    await forgeMet([dot]);
    await world.clock.until(
      () => database().baseSnapshots.get('doc/a')?.events === 3,
      'the base snapshot has the erasure',
    );
    expect(storedDots()).toEqual(['eu~1:2', 'eu~1:4']);
  });
});
