import { describe, expect, it } from 'vitest';
import { shardEntity } from '@atoll/core/consensus/records.js';
import { lastWriterWins } from '@atoll/core/crdt/policies.js';
import { canonicalText } from '@atoll/core/encoding/canonical-json.js';
import type { Json } from '@atoll/core/encoding/json.js';
import { decodeEntity } from '@atoll/core/entity/entity-state.js';
import type { EntityTypes, Field } from '@atoll/core/entity/entity-type.js';
import { entityKey } from '@atoll/core/events/event.js';
import { encodeBaseSnapshot } from '@atoll/core/retention/base-snapshot.js';
import { testHashing } from '@atoll/test/simulation/harness/memory-auth.js';
import { MemoryEventLog } from '@atoll/adapters/memory/memory-event-log.js';
import {
  appliedOtherwise,
  likes,
  MemoryWorld,
  type MemoryWorldOptions,
} from '@atoll/test/simulation/harness/memory-world.js';
import { removeEvents } from '@atoll/adapters/memory/memory-database.js';
import { like, likesIn, removeIn } from '@atoll/test/simulation/harness/world-steps.js';
import {
  damages,
  lastEventOf,
  raiseCounter,
  type DamageKind,
} from '@atoll/test/simulation/verification/damage.js';
import { falseResponse } from '@atoll/test/simulation/verification/false-responses.js';
import { verifyIn } from '@atoll/test/simulation/verification/verify-in.js';
import { entityRow, type EntityRow } from '../ports/entity-row.js';
import type { RepairRequest, VerificationRequest } from '../ports/verification.js';
import { decodeResponse, encodeRequest, encodeResponse } from '../protocol/messages.js';

const regions = ['us', 'eu', 'ap'];
const type = likes.get('likes')!;
const wait = { maxWaitMillis: 5_000 };
const shallow = { isDeep: false };
const deep = { isDeep: true };
const title = (value: string) => ({ operations: [{ field: 'title', op: 'set', value }] });

const likesWith = (fields: Readonly<Record<string, Field>>): EntityTypes =>
  new Map([['likes', { ...type, fields: new Map([...type.fields, ...Object.entries(fields)]) }]]);

/** Each entity has one like of eu, and then one of us. */
async function worldWith(
  ids: readonly string[],
  options: Partial<MemoryWorldOptions> = {},
): Promise<MemoryWorld> {
  const world = await MemoryWorld.started({ regions, ...options });
  for (const region of ['eu', 'us']) {
    await world.run(
      Promise.all(
        ids.map((id) => world.region(region).commands.handle(world.incrementCommand('likes', id, 1), wait)),
      ),
    );
    await world.converged();
  }
  return world;
}

async function worldWithConflict(): Promise<MemoryWorld> {
  const world = await worldWith(['a']);
  world.links.isolate('us', ['eu', 'ap']);
  for (const region of ['us', 'eu']) await like(world, region, 'a', title(region));
  world.links.healAll();
  await world.converged();
  return world;
}

const rowOf = (world: MemoryWorld, id: string): EntityRow =>
  world.databases.get('eu')!.entities.get(`likes/${id}`)!;

function damage(
  world: MemoryWorld,
  id: string,
  kind: DamageKind,
  { region = 'eu', earlier = rowOf(world, id) } = {},
): void {
  damages[kind].plant({
    database: world.databases.get(region)!,
    entity: { type: 'likes', id },
    type,
    field: 'count',
    earlier,
  });
}

const found = async (world: MemoryWorld, request: VerificationRequest) =>
  (await verifyIn(world, 'us', request)).found;
const resultsOf = (world: MemoryWorld) => world.run(world.region('us').verifications.results());

async function repair(
  world: MemoryWorld,
  id: string,
  more: Partial<RepairRequest> = {},
  region = 'eu',
): Promise<string> {
  const request = { entity: { type: 'likes', id }, events: [], from: undefined, dryRun: false, ...more };
  return (await world.run(world.region(region).repair(request))).state;
}

function lie(world: MemoryWorld, liesAboutReplays: boolean): void {
  world.changedResponses.set('ap', (_request, payload) =>
    falseResponse(payload, { field: 'count', liesAboutReplays }),
  );
}

/** Replaces all events of an entity by a base snapshot, as retention does. */
async function compactEvents(world: MemoryWorld, id: string, inRegions = regions): Promise<void> {
  const entity = { type: 'likes', id };
  const shard = world.shardOf('likes', id);
  for (const database of inRegions.map((region) => world.databases.get(region)!)) {
    const state = decodeEntity(JSON.parse(database.entities.get(`likes/${id}`)!.state) as Json);
    const baseSnapshot = canonicalText(encodeBaseSnapshot({ state, untilMillis: 0 }));
    const change = {
      entity,
      baseSnapshot,
      events: state.events,
      eventsBefore: 0,
      upTo: state.seen,
      kept: [],
      untilMillis: 0,
    };
    await new MemoryEventLog(database).compaction.compactEvents(
      { shard, ownerEpoch: database.shard(shard).ownerEpoch },
      [change],
    );
  }
}

/** Rows, base snapshots, checkpoints and events. */
function dataOf(world: MemoryWorld, region: string) {
  const { entities, baseSnapshots, checkpoints, shards } = world.databases.get(region)!.copy();
  return { entities, baseSnapshots, checkpoints, events: shards.map(({ events }) => events) };
}

describe('a verification', () => {
  it.each([shallow, deep])('finds nothing while events are on their way: %j', async (request) => {
    const world = await worldWith(['a', 'b']);
    let isWriting = true;
    const write = (): void => {
      for (const region of regions)
        void world.region(region).commands.handle(world.incrementCommand('likes', 'a', 1), wait);
      if (isWriting) world.clock.after(10, write);
    };
    write();
    await world.clock.advance(300);
    const result = await verifyIn(world, 'us', request);
    isWriting = false;
    expect(result).toEqual({ found: {}, skipped: [], entities: 2 });
  });

  it('names each damaged entity with its region and cause, and no other', async () => {
    const rows = [
      'state changed',
      'version raised',
      'value changed',
      'row unreadable',
      'row deleted',
    ] as const;
    const events = ['event deleted', 'event changed', 'event unreadable', 'event and hash changed'] as const;
    const world = await worldWith([...rows, ...events, 'earlier row', 'all changed', 'all deleted', 'sound']);
    const earlier = rowOf(world, 'earlier row');
    await like(world, 'us', 'earlier row');
    await world.converged();
    for (const kind of [...rows, 'earlier row', 'row added'] as const) damage(world, kind, kind, { earlier });
    const inRows = Object.fromEntries([...rows, 'earlier row', 'row added'].map((id) => [`eu ${id}`, 'row']));
    expect(await found(world, shallow)).toEqual(inRows);

    for (const kind of events) damage(world, kind, kind);
    for (const region of regions) {
      damage(world, 'all changed', 'state changed', { region });
      damage(world, 'all deleted', 'row deleted', { region });
    }
    const everywhere = regions.flatMap((region) => [`${region} all changed`, `${region} all deleted`]);
    expect(await verifyIn(world, 'us', deep)).toMatchObject({ skipped: [] });
    expect(await found(world, deep)).toEqual({
      ...inRows,
      ...Object.fromEntries(events.map((id) => [`eu ${id}`, 'log'])),
      ...Object.fromEntries(everywhere.map((name) => [name, 'row'])),
    });
    for (const id of events)
      expect(await found(world, { ...shallow, type: 'likes', id })).toEqual({ [`eu ${id}`]: 'log' });
  });

  it('finds a changed timestamp, which no value shows', async () => {
    const world = await worldWith([]);
    await like(world, 'us', 'a', title('x'));
    await world.converged();
    damage(world, 'a', 'timestamp changed');
    expect(await found(world, shallow)).toEqual({ 'eu a': 'row' });
  });

  it('takes other defaults and other unstable dependencies for no difference', async () => {
    const release = (fallback: string) => likesWith({ title: { policy: lastWriterWins(), fallback } });
    const world = await worldWith(['a'], {
      releases: new Map(regions.map((region) => [region, release(region)])),
    });
    world.links.isolate('us', ['eu', 'ap']);
    for (const region of ['us', 'eu']) await like(world, region, 'b', title(region));
    world.links.healAll();
    await world.converged();
    const row = rowOf(world, 'b');
    const state = {
      ...decodeEntity(JSON.parse(row.state) as Json),
      dependencies: new Map([[0, new Map([['us~1', 1]])]]),
    };
    damage(world, 'b', 'earlier row', { earlier: entityRow(type, row.entity, row.shard, state) });
    expect(await verifyIn(world, 'us', deep)).toEqual({ found: {}, skipped: [], entities: 2 });
  });

  it('does not compare a type for which a region has other options', async () => {
    const releases = new Map([['ap', appliedOtherwise(likes, 'likes')]]);
    const world = await MemoryWorld.started({ regions, releases });
    await like(world, 'us');
    const { found: named, skipped } = await verifyIn(world, 'us', deep);
    expect(named).toEqual({});
    expect(skipped).toEqual([
      expect.stringContaining('ap has not applied'),
      expect.stringMatching(/ap was not compared: .*different options/),
    ]);
  });

  it('is incomplete while a region is down, compares the others, and keeps the time of the last complete one', async () => {
    const world = await worldWith(['a']);
    await verifyIn(world, 'us', shallow);
    const { completeMillis } = await resultsOf(world);
    expect(completeMillis).toBeDefined();
    world.links.isolate('ap', ['us', 'eu']);
    const skipped = ['ap was not compared: it does not respond'];
    expect(await verifyIn(world, 'us', shallow)).toEqual({ found: {}, skipped, entities: 1 });
    expect(await resultsOf(world)).toMatchObject({ completeMillis, last: { isComplete: false } });
    damage(world, 'a', 'state changed');
    expect(await verifyIn(world, 'us', deep)).toEqual({ found: { 'eu a': 'row' }, skipped, entities: 1 });
  });

  it('is complete without a region that was removed', async () => {
    const world = await worldWith(['a']);
    world.links.isolate('ap', ['us', 'eu']);
    await world.clock.advance(4_000);
    await removeIn(world, ['us', 'eu'], 'ap');
    expect(await verifyIn(world, 'us', deep)).toEqual({ found: {}, skipped: [], entities: 1 });
  });

  it('compares several ranges, also where another region has more rows', async () => {
    const world = await worldWith(['a'], { regions: ['us', 'eu'], shards: 1 });
    const earlier = rowOf(world, 'a');
    for (const region of ['us', 'eu'])
      for (let at = 10_000; at < 18_200; at += 1) damage(world, String(at), 'row added', { region, earlier });
    damage(world, '0', 'row added', { earlier });
    expect(await verifyIn(world, 'us', shallow)).toEqual({
      found: { 'eu 0': 'row' },
      skipped: [],
      entities: 8_201,
    });
  });

  it('ends after 1,000 findings, which take several steps', async () => {
    const world = await worldWith(['a'], { regions: ['us', 'eu'], shards: 1, linkMillis: 50 });
    for (let at = 0; at < 1_100; at += 1)
      damage(world, `b${at}`, 'row added', { earlier: rowOf(world, 'a') });
    expect((await world.run(world.region('us').verifications.step(shallow))).findings.length).toBeLessThan(
      1_000,
    );
    const result = await verifyIn(world, 'us', shallow);
    expect([Object.keys(result.found).length, result.skipped]).toEqual([
      1_000,
      ['the verification stopped after 1000 findings'],
    ]);
  });

  it('takes compacted events for no damage, and names a damaged base snapshot', async () => {
    const world = await worldWith(['a', 'b'], { shards: 1 });
    await compactEvents(world, 'b');
    expect(await verifyIn(world, 'us', deep)).toEqual({ found: {}, skipped: [], entities: 2 });
    damage(world, 'b', 'base snapshot and row changed');
    damage(world, 'a', 'event deleted');
    expect(await found(world, deep)).toEqual({ 'eu a': 'log', 'eu b': 'result' });
    for (const id of ['a', 'b']) expect(await repair(world, id)).toBe('repaired');
    expect(await found(world, deep)).toEqual({});
  });

  it('names a changed event whose successor was compacted', async () => {
    const world = await worldWith(['a', 'b'], { shards: 1 });
    await compactEvents(world, 'b');
    damage(world, 'a', 'event and hash changed');
    expect(await found(world, deep)).toEqual({ 'eu a': 'log' });
    expect(await repair(world, 'a')).toBe('repaired');
    expect(await found(world, deep)).toEqual({});
  });

  it('replays a very long history of a strong type from a checkpoint', async () => {
    const types = new Map([['likes', { ...type, consistency: 'strong' as const }]]);
    let read = 0;
    const observe: MemoryWorldOptions['observe'] = (_region, ports) => {
      const entityEventRows = ports.log.events.entityEventRows.bind(ports.log.events);
      ports.log.events.entityEventRows = async (...query) => {
        const events = await entityEventRows(...query);
        read += events.length;
        return events;
      };
      return ports;
    };
    const limits = { replayEventsMax: 30, checkpointEvents: 40 };
    const world = await worldWith([], {
      regions: ['us', 'eu'],
      shards: 1,
      linkMillis: 1,
      types,
      observe,
      limits,
    });
    for (let at = 0; at < 80; at += 1)
      await world.run(world.region('us').commands.handle(world.incrementCommand('likes', 'a', 1), wait));
    await world.clock.until(
      () => [...world.databases.values()].every(({ checkpoints }) => checkpoints.has('likes/a')),
      'all have a checkpoint',
    );
    read = 0;
    expect(await verifyIn(world, 'us', deep)).toEqual({ found: {}, skipped: [], entities: 1 });
    expect(read / world.databases.size).toBeLessThanOrEqual(2 * 40);
  });

  it('does not refute a difference that was found after it had begun', async () => {
    const world = await worldWith(['a'], { types: new Map([...likes, ['more', { ...type, name: 'more' }]]) });
    const { next } = await world.run(world.region('us').verifications.step(shallow));
    damage(world, 'a', 'state changed');
    await found(world, shallow);
    await world.run(world.region('us').verifications.step({ ...shallow, after: next }));
    expect(await resultsOf(world)).toMatchObject({ last: { findings: 0 }, differences: { row: 1 } });
  });

  it('rejects an unknown type, an id without a type, and a false position', async () => {
    const world = await worldWith([]);
    const step = (request: Partial<VerificationRequest>) =>
      world.region('us').verifications.step({ ...shallow, ...request });
    await expect(step({ type: 'other' })).rejects.toMatchObject({ code: 'unknown_type' });
    await expect(step({ id: 'a' })).rejects.toMatchObject({ code: 'invalid_request' });
    const { next } = await world.run(step(deep));
    for (const after of ['!', next])
      await expect(step({ after })).rejects.toMatchObject({ code: 'invalid_request' });
  });
});

describe('a row that does not fit its log', () => {
  const entity = { type: 'likes', id: 'a' };
  const damagedError = { code: 'entity_damaged' };
  const likesInAll = async (world: MemoryWorld) => {
    await world.converged();
    return [await likesIn(world, 'us'), await likesIn(world, 'eu'), await likesIn(world, 'ap')];
  };
  const problemsOf = async (world: MemoryWorld) =>
    (await world.run(world.region('eu').status.read())).problems.filter(({ subject }) => subject === 'log');
  const kinds = ['row deleted', 'earlier row', 'version raised', 'row added'] as const;

  it.each(kinds.flatMap((kind) => [false, true].map((isCompacted) => ({ kind, isCompacted }))))(
    'gets no write and no received event until its repair: %j',
    async ({ kind, isCompacted }) => {
      // A batch caches a large entity also if it only reads it.
      const world = await worldWith(['a'], { shards: 1, limits: { largeEntityBytes: 1 } });
      const earlier = rowOf(world, 'a');
      await like(world, 'eu');
      for (const region of regions) await like(world, region, 'b');
      await world.converged();
      if (isCompacted) await compactEvents(world, 'a');
      damage(world, 'a', kind, { earlier: kind === 'row added' ? rowOf(world, 'b') : earlier });
      const wrong = rowOf(world, 'a');
      await world.restart('eu');
      await like(world, 'us');
      await world.clock.advance(1_000);
      for (const command of [
        {},
        { kind: 'delete', operations: [] },
        { kind: 'erase', operations: [] },
      ] as const)
        await expect(like(world, 'eu', 'a', command)).rejects.toMatchObject(damagedError);
      await like(world, 'eu', 'b');
      expect(await found(world, deep)).toEqual({ 'eu a': 'row' });
      expect(rowOf(world, 'a')).toBe(wrong);
      expect(await problemsOf(world)).toMatchObject([{ problem: expect.stringContaining('likes/a') }]);

      expect(await repair(world, 'a')).toBe('repaired');
      await like(world, 'eu');
      expect([await likesInAll(world), await problemsOf(world)]).toEqual([[5, 5, 5], []]);
      expect(await verifyIn(world, 'us', deep)).toEqual({ found: {}, skipped: [], entities: 2 });
    },
  );

  it('does not read as absent if it is missing', async () => {
    const world = await worldWith(['a']);
    damage(world, 'a', 'row deleted');
    await world.restart('eu');
    await expect(likesIn(world, 'eu')).rejects.toMatchObject(damagedError);
  });

  it('is not read after a write has found it, until its repair', async () => {
    const world = await worldWith(['a'], { shards: 1 });
    const earlier = rowOf(world, 'a');
    await like(world, 'eu');
    await world.converged();
    damage(world, 'a', 'earlier row', { earlier });
    await world.restart('eu');
    await expect(like(world, 'eu')).rejects.toMatchObject(damagedError);
    const { reader } = world.region('eu');
    const many = [...'abcdef'].map((id) => ({ ...entity, id }));
    const readAll = () => {
      const reads = [
        reader.read(entity, wait),
        reader.readMany(many, wait).then(([first]) => first),
        reader.list('likes', undefined, { limit: 9 }).then(({ outcomes }) => outcomes[0]),
        reader.committedValue(entity, true),
      ];
      return world.run(Promise.allSettled(reads.map(async (read) => (await read)?.value?.['count'])));
    };
    expect(await readAll()).toMatchObject(Array(4).fill({ reason: damagedError }));
    expect(await repair(world, 'a')).toBe('repaired');
    expect(await readAll()).toMatchObject(Array(4).fill({ value: 3 }));
  });

  it('is not suspected because its last events are compacted or missing', async () => {
    const world = await worldWith(['a', 'b'], { shards: 1 });
    damage(world, 'a', 'event deleted');
    await like(world, 'eu', 'c');
    await like(world, 'us', 'c');
    await world.converged();
    await compactEvents(world, 'b');
    await world.restart('eu');
    for (const id of ['a', 'b']) await like(world, 'eu', id);
    expect(await likesInAll(world)).toEqual([3, 3, 3]);
  });

  it('that was deleted with its events and then written is not equal, until an erasure ends the quarantine', async () => {
    const timing = { retentionCheckMillis: 250, watermarkMillis: 500, historyDayMillis: 500 };
    const world = await worldWith(['a', 'b'], {
      shards: 1,
      timing: new Map(regions.map((one) => [one, timing])),
    });
    damage(world, 'a', 'row deleted');
    removeEvents(world.databases.get('eu')!.shard(0), entity, () => true);
    await world.restart('eu');
    for (let count = 0; count < 70; count += 1) await like(world, 'eu');
    expect(await repair(world, 'a', { events: ['eu~1:0:1', 'us~1:0:1'] })).toBe('repaired');
    expect(await verifyIn(world, 'us', deep)).toMatchObject({
      found: {},
      skipped: ['ap', 'us'].map((one) =>
        expect.stringContaining(`${one} has not applied eu~1:0:3 of likes/a`),
      ),
    });

    await like(world, 'us', 'a', { kind: 'erase', operations: [] });
    await world.converged();
    await like(world, 'eu', 'a', { ifMatch: 'absent' });
    expect(await likesInAll(world)).toEqual([1, 1, 1]);
    expect(await verifyIn(world, 'us', deep)).toEqual({ found: {}, skipped: [], entities: 2 });
    await world.clock.until(
      () => [...world.databases.values()].every(({ baseSnapshots }) => baseSnapshots.has('likes/a')),
      'all regions delete the erased events',
    );
    expect(await verifyIn(world, 'us', deep)).toEqual({ found: {}, skipped: [], entities: 2 });
  });
});

describe('a repair', () => {
  it('rebuilds rows in the owner of their shard, and changes nothing in a dry run', async () => {
    const kinds = ['state changed', 'row unreadable', 'row deleted', 'event unreadable'] as const;
    const world = await worldWith([...kinds, 'sound'], { regionsWithTwoProcesses: ['eu'] });
    const correct = dataOf(world, 'eu');
    const all = [...kinds, 'row added'] as const;
    for (const kind of all) damage(world, kind, kind, { earlier: rowOf(world, 'sound') });
    const damaged = dataOf(world, 'eu');
    for (const id of all) expect(await repair(world, id, { dryRun: true })).toBe('repairable');
    expect(dataOf(world, 'eu')).toEqual(damaged);
    for (const id of all) expect(await repair(world, id)).toBe('repaired');
    expect(await repair(world, 'sound')).toBe('sound');
    expect(dataOf(world, 'eu').entities).toEqual(correct.entities);
    expect(await found(world, deep)).toEqual({});
  });

  it('replaces the wrong state in memory too', async () => {
    const world = await worldWith(['a']);
    damage(world, 'a', 'state changed');
    await world.restart('eu');
    await like(world, 'us');
    await world.converged();
    expect(await likesIn(world, 'eu')).toBe(93);
    expect(await repair(world, 'a')).toBe('repaired');
    await like(world, 'eu');
    expect(await likesIn(world, 'eu')).toBe(4);
  });

  it.each(['row unreadable', 'row deleted'] as const)(
    'lets the events continue that wait after: %s',
    async (kind) => {
      const world = await worldWith(['a']);
      damage(world, 'a', kind);
      await world.restart('eu');
      await like(world, 'us');
      await world.clock.advance(1_000);
      expect(await found(world, shallow)).toEqual({ 'eu a': 'row' });
      expect(await repair(world, 'a')).toBe('repaired');
      await world.converged();
      expect(await likesIn(world, 'eu')).toBe(3);
    },
  );

  it('restores a term start without which no process can own the shard', async () => {
    const types = new Map([['likes', { ...type, consistency: 'strong' as const }]]);
    const world = await worldWith(['a'], { types, shards: 1 });
    const { histories, events } = world.databases.get('eu')!.shard(0);
    const records = histories.get(entityKey(shardEntity(0)))!;
    const { actor, seq } = records[0]!;
    for (const list of [records, events.get(actor)!]) {
      const at = list.findIndex((one) => one.actor === actor && one.seq === seq);
      list[at] = { ...list[at]!, bytes: Buffer.from('unreadable') };
    }
    await world.restart('eu');
    const problems = async () => (await world.run(world.region('eu').status.read())).problems;
    expect(await problems()).toContainEqual(expect.objectContaining({ subject: 'log', severity: 'error' }));
    // The first step checks the log of ap.
    const { next } = await world.run(world.region('us').verifications.step(deep));
    const { findings } = await world.run(world.region('us').verifications.step({ ...deep, after: next }));
    expect(findings).toMatchObject([{ region: 'eu', entity: shardEntity(0), cause: 'log' }]);
    const named = { entity: shardEntity(0), events: [findings[0]!.event!] };
    expect(await repair(world, '', named)).toBe('repaired');
    await like(world, 'us');
    await world.converged();
    expect([await likesIn(world, 'eu'), await problems()]).toEqual([3, []]);
  });

  const damagedConflicts: Readonly<Record<string, (row: EntityRow) => EntityRow>> = {
    'no count of conflicts': ({ conflicts: _, ...row }) => row,
    'another count of conflicts': (row) => ({ ...row, conflicts: '{"title:lww":2}' }),
    'a false need for a decision': (row) => ({ ...row, needsDecision: true }),
    'other heads': ({ entity, shard, state }) => {
      const decoded = decodeEntity(JSON.parse(state) as Json);
      return entityRow(type, entity, shard, { ...decoded, heads: decoded.heads.slice(1) });
    },
  };

  it.each(Object.entries(damagedConflicts))('finds and rebuilds a row with %s', async (_name, change) => {
    const world = await worldWithConflict();
    const correct = rowOf(world, 'a');
    expect(correct.conflicts).toBe('{"title:lww":1}');
    world.databases.get('eu')!.entities.set('likes/a', change(correct));
    expect(await found(world, shallow)).toEqual({ 'eu a': 'row' });
    expect(await repair(world, 'a')).toBe('repaired');
    expect(rowOf(world, 'a')).toEqual(correct);
  });

  it('finds and restores an event whose row hides its past conflict', async () => {
    const world = await worldWithConflict();
    await like(world, 'us', 'a', title('both'));
    await world.converged();
    const lastEvent = () => lastEventOf(world.databases.get('eu')!, { type: 'likes', id: 'a' });
    Object.assign(lastEvent(), { hasMet: false });
    expect(await found(world, deep)).toEqual({ 'eu a': 'log' });
    expect([await repair(world, 'a'), lastEvent().hasMet]).toEqual(['repaired', true]);
  });

  it('takes the attempts of a retried command from the log, and replaces a damaged checkpoint', async () => {
    const world = await worldWith([], { limits: { checkpointEvents: 8 } });
    world.links.isolate('us', ['eu', 'ap']);
    const mutationId = world.newMutationId('us');
    await like(world, 'us', 'a', { mutationId });
    for (let at = 0; at < 70; at += 1) await like(world, 'eu');
    await like(world, 'eu', 'a', { mutationId, operations: [{ field: 'count', op: 'increment', by: 1 }] });
    world.links.healAll();
    await world.converged();
    damage(world, 'a', 'row deleted');
    expect(await found(world, shallow)).toEqual({ 'eu a': 'row' });
    expect(await repair(world, 'a')).toBe('repaired');
    expect(await likesIn(world, 'eu')).toBe(71);

    const { checkpoints } = world.databases.get('eu')!;
    await world.clock.until(() => checkpoints.get('likes/a')?.events === 72, 'eu has a checkpoint again');
    const checkpoint = checkpoints.get('likes/a')!;
    checkpoints.set('likes/a', { ...checkpoint, state: raiseCounter(checkpoint.state, 'count') });
    expect(await found(world, deep)).toEqual({ 'eu a': 'row' });
    expect(await repair(world, 'a')).toBe('repaired');
    expect(await found(world, deep)).toEqual({});
  });

  it.each([0, 100])(
    'makes regions equal after a removal with a wrong total, and %i earlier events',
    async (count) => {
      const world = await worldWith(['a']);
      for (let at = 0; at < count; at += 1) await like(world, 'us');
      await world.converged();
      const { entities } = world.databases.get('eu')!;
      const row = rowOf(world, 'a');
      entities.set('likes/a', { ...row, state: row.state.replace(/"us~1":\[\d+,(?=\d+,\d+,0\])/, '$&9') });
      await world.restart('eu');
      await world.clock.advance(4_000);
      // The delete carries the damaged total of us, and removes the damaged run in eu.
      world.links.isolate('eu', ['us', 'ap']);
      await like(world, 'eu', 'a', { kind: 'delete', operations: [] });
      await like(world, 'us');
      await world.clock.advance(100);
      world.links.healAll();
      await world.converged();
      const counts = async (): Promise<Set<unknown>> => {
        const all = new Set();
        for (const region of regions) all.add(await likesIn(world, region));
        return all;
      };
      expect((await counts()).size).toBe(2);

      // A replay takes the delete first, as eu did.
      for (const request of [shallow, deep])
        expect(await found(world, request)).toEqual({ 'us a': 'order', 'ap a': 'order' });
      const states = [];
      for (const region of regions) states.push(await repair(world, 'a', {}, region));
      expect(states).toEqual(['repaired', 'sound', 'repaired']);
      expect(await counts()).toEqual(new Set([1]));
      expect(await found(world, deep)).toEqual({});
    },
  );

  it('restores the log first, and takes only the event that the chain names', async () => {
    const world = await worldWith(['a'], { regions: ['ap', 'us', 'eu'] });
    damage(world, 'a', 'event deleted');
    lie(world, false);
    expect(await repair(world, 'a')).toBe('repaired');
    world.changedResponses.clear();
    expect(await found(world, deep)).toEqual({});
  });

  it('takes a base snapshot only if all other regions agree, or from the one that the operator names', async () => {
    const world = await worldWith(['a']);
    await compactEvents(world, 'a');
    damage(world, 'a', 'base snapshot and row changed');
    world.changedResponses.set('ap', (_request, payload) =>
      Buffer.from(
        Buffer.from(payload)
          .toString()
          .replace(/(untilMillis\\":)0/, '$15'),
      ),
    );
    expect(await repair(world, 'a')).toBe('rejected');
    expect(await repair(world, 'a', { from: 'us' })).toBe('repaired');
    world.changedResponses.clear();
    damage(world, 'a', 'base snapshot and row changed');
    expect(await repair(world, 'a')).toBe('repaired');
    expect(await found(world, deep)).toEqual({});
  });

  it('takes the base snapshot of the others in place of a damaged event that they have compacted', async () => {
    const world = await worldWith(['a']);
    await compactEvents(world, 'a', ['us', 'ap']);
    damage(world, 'a', 'event changed');
    damage(world, 'a', 'state changed');
    expect(await repair(world, 'a')).toBe('repaired');
    expect(await found(world, { ...deep, type: 'likes', id: 'a' })).toEqual({});
  });

  it('takes no base snapshot that has erased values', async () => {
    const world = await worldWith(['a']);
    await compactEvents(world, 'a');
    await like(world, 'us', 'a', { kind: 'erase', operations: [] });
    await world.converged();
    const { baseSnapshots } = world.databases.get('eu')!;
    baseSnapshots.set('likes/a', { ...baseSnapshots.get('likes/a')!, state: 'unreadable' });
    expect(await found(world, deep)).toEqual({ 'eu a': 'result' });
    expect(await repair(world, 'a')).toBe('rejected');
  });

  it('keeps a correct row if one region confirms the replay of a damaged base snapshot, and another region does not', async () => {
    const world = await worldWith(['a']);
    await compactEvents(world, 'a');
    const correct = rowOf(world, 'a');
    for (const region of ['eu', 'ap']) damage(world, 'a', 'base snapshot and row changed', { region });
    damage(world, 'a', 'earlier row', { earlier: correct });
    expect(await repair(world, 'a')).toBe('rejected');
    expect(rowOf(world, 'a')).toEqual(correct);
  });

  it('changes no row for a region that sends false digests, events and base snapshots', async () => {
    const ids = ['based', 'incomplete', 'sound'];
    const world = await worldWith(ids);
    await compactEvents(world, 'based');
    // Only ap can offer this event.
    for (const region of ['us', 'eu']) damage(world, 'incomplete', 'event changed', { region });
    const before = ['us', 'eu'].map((region) => dataOf(world, region));
    for (const liesAboutReplays of [false, true]) {
      lie(world, liesAboutReplays);
      const named = Object.keys(await found(world, deep)).filter((name) => !name.startsWith('ap'));
      expect(named).toEqual(['eu incomplete', 'us incomplete']);
      for (const region of ['us', 'eu']) for (const id of ids) await repair(world, id, {}, region);
    }
    world.changedResponses.set('ap', (_request, payload) => {
      const response = decodeResponse(payload, testHashing);
      const entities = [{ replay: 'false', cause: 'order' as const }];
      return response.kind === 'examined' ? encodeResponse({ ...response, entities }, testHashing) : payload;
    });
    for (const id of ['based', 'sound']) await repair(world, id);
    expect(['us', 'eu'].map((region) => dataOf(world, region))).toEqual(before);
  });

  it('is rejected if another region requests it', async () => {
    const world = await worldWith(['a']);
    const entity = { type: 'likes', id: 'a', shard: world.shardOf('likes', 'a') };
    const payload = encodeRequest(
      { kind: 'rebuild', ...entity, baseSnapshotBefore: testHashing.sha256OfText('') },
      testHashing,
    );
    const response = await world.run(world.region('eu').handlers.request('ap', payload));
    expect(() => decodeResponse(response, testHashing)).toThrow('only an operator of this region');
  });
});
