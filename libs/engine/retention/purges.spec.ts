import { describe, expect, it } from 'vitest';
import { dotKey } from '@atoll/core/clocks/dot.js';
import { emptyVector, type VersionVector } from '@atoll/core/clocks/version-vector.js';
import { counter, defineAtoll, entity, lastWriterWins } from '@atoll/schema';
import { MemoryWorld, type MemoryWorldOptions } from '@atoll/test/simulation/harness/memory-world.js';
import { like, likesIn, snapshotOf } from '@atoll/test/simulation/harness/world-steps.js';
import { verifyIn } from '@atoll/test/simulation/verification/verify-in.js';
import type { Command } from '../ports/commands.js';
import type { EventLog } from '../ports/event-log.js';

const fields = { count: counter(), title: lastWriterWins() };
const typesWith = (options: object) =>
  defineAtoll({
    entities: {
      likes: entity({ fields, publish: { fields: [] }, ...options }),
      seat: entity({ fields, consistency: 'strong', partitionBy: { idBefore: ':' }, ...options }),
      kept: entity({ fields, historyDays: 7 }),
    },
  }).entityTypes;
const expiring = typesWith({ historyDays: 7, expires: true });
const lasting = typesWith({});

const regions = ['us', 'eu', 'ap'];
const shortDays = {
  retentionCheckMillis: 250,
  watermarkMillis: 500,
  historyDayMillis: 500,
  mutationRetentionMillis: 2_000,
  mutationLogCleanMillis: 500,
};
/** Longer than the history, the wait before a record, and a sweep. */
const purgeMillis = 12_000;
const a = { type: 'likes', id: 'a' };
const wait = { maxWaitMillis: 500 };

/** Only us declares `expires` and a history. The other regions follow its records. */
async function start(options: Partial<MemoryWorldOptions> = {}) {
  /** The regions whose sweep finds nothing. */
  const held = new Set<string>();
  /** While it is late, expiry finds nothing. */
  const expiry = { isLate: false };
  const logs = new Map<string, EventLog>();
  const releases = new Map([['us', expiring]]);
  const world = await MemoryWorld.started({
    regions,
    types: lasting,
    releases,
    shards: 1,
    timing: new Map(regions.map((region) => [region, shortDays])),
    observe(region, ports) {
      const { purges, entities } = ports.log;
      const tombstones: typeof purges.tombstones = async (type, part, limit) =>
        limit > 1 && held.has(region) ? [] : purges.tombstones(type, part, limit);
      const listEntities: typeof entities.listEntities = async (...page) =>
        expiry.isLate ? [] : entities.listEntities(...page);
      const log = {
        ...ports.log,
        purges: Object.create(purges, { tombstones: { value: tombstones } }),
        entities: Object.create(entities, { listEntities: { value: listEntities } }),
      };
      logs.set(region, log);
      return { ...ports, log };
    },
    ...options,
  });
  const database = (region: string) => world.databases.get(region)!;
  const send = (region: string, command: Command) =>
    world.run(world.region(region).commands.handle(command, wait));
  const hasRow = (region: string, key = 'likes/a') => database(region).entities.has(key);
  const isClosedIn = (region: string) => (database(region).shard(0).floors.get('likes')?.upTo.size ?? 0) > 0;
  return {
    world,
    held,
    expiry,
    logs,
    database,
    send,
    hasRow,
    isClosedIn,
    read: (region: string, ref = a) => world.run(world.region(region).reader.read(ref, wait)),
    rowsOf: () => regions.map((region) => database(region).entities.get('likes/a')?.state),
    counts: async () => [await likesIn(world, 'us'), await likesIn(world, 'eu'), await likesIn(world, 'ap')],
    untilClosed: () => world.clock.until(() => isClosedIn('us'), 'us has written a record'),
    untilPurged: (some = regions, key = 'likes/a') =>
      world.clock.until(() => !some.some((region) => hasRow(region, key)), `${key} is purged`),
    /** @returns the version before the delete */
    async bury(ref = a, kind: 'delete' | 'erase' = 'delete', region = 'us'): Promise<VersionVector> {
      await world.clock.advance(2_000);
      const { seen } = await send(region, world.incrementCommand(ref.type, ref.id, 10));
      await send(region, { entity: ref, kind, operations: [] });
      await world.converged();
      return seen;
    },
  };
}

describe('a deleted entity', () => {
  it('leaves nothing in any region, unless its type has no expires', async () => {
    const { world, bury, database } = await start();
    await bury();
    await bury({ type: 'seat', id: 'a:1' });
    await bury({ type: 'kept', id: 'a' });
    await world.clock.advance(purgeMillis);
    for (const region of regions) {
      const { entities, baseSnapshots, shards } = database(region);
      expect([...entities.keys()]).toEqual(['kept/a']);
      expect([...baseSnapshots.keys()]).toEqual(['kept/a']);
      expect([...shards[0]!.histories.keys()].filter((key) => !key.startsWith('atoll.'))).toEqual([]);
      expect(shards[0]!.tombstones.size).toBe(0);
      expect(shards[0]!.floors.has('kept')).toBe(false);
    }
    const { lastSeq } = database('us').shard(0);
    await world.clock.advance(purgeMillis);
    expect(database('us').shard(0).lastSeq, 'a record that closes nothing').toBe(lastSeq);
  });

  it('counts as erased after its purge only if it was erased', async () => {
    const { world, bury, untilPurged, read } = await start();
    const refs = [a, { type: 'likes', id: 'b' }, { type: 'likes', id: 'never' }];
    await bury(a, 'erase');
    await bury(refs[1]);
    await untilPurged();
    await untilPurged(regions, 'likes/b');
    for (const region of regions) {
      const reads = [];
      for (const ref of refs) reads.push(await read(region, ref));
      expect(await world.run(world.region(region).history.erasedAmong('likes', reads))).toEqual(
        new Set(['a']),
      );
    }
  });

  it('is purged if its type gets expires later', async () => {
    const releases = new Map<string, typeof expiring>();
    const { world, bury, database, hasRow } = await start({ releases });
    await bury();
    await world.clock.advance(purgeMillis);
    expect(database('us').shard(0).floors.size).toBe(0);
    releases.set('us', expiring);
    await world.restart('us');
    await world.clock.advance(purgeMillis);
    expect(regions.filter((region) => hasRow(region))).toEqual([]);
  });

  it('stays while it has an open conflict, which expiry ends with a second delete', async () => {
    const types = typesWith({ onDelete: 'delete-wins', historyDays: 7, expires: true });
    const { world, send, bury, hasRow, expiry } = await start({ types, releases: new Map() });
    expiry.isLate = true;
    await like(world, 'us');
    await world.converged();
    world.links.isolate('eu', ['us', 'ap']);
    await send('us', { entity: a, kind: 'delete', operations: [] });
    await like(world, 'eu');
    world.links.healAll();
    await bury({ type: 'likes', id: 'b' });
    await world.clock.advance(purgeMillis);
    expect([hasRow('us'), hasRow('us', 'likes/b')]).toEqual([true, false]);
    expiry.isLate = false;
    await world.clock.advance(purgeMillis);
    expect(hasRow('us')).toBe(false);
  });
});

describe('a closing record', () => {
  it('is not written while a region stores no events', async () => {
    const { world, bury, isClosedIn, database } = await start();
    await bury();
    const table = database('us').shard(0);
    const { seen } = await world.run(world.region('us').reader.read(a, wait));
    const isOld = () => (table.watermarks.at(-7)?.cursors.get('us~1') ?? 0) >= seen.get('us~1')!;
    await world.clock.until(isOld, 'the tombstone is nearly old enough');
    // The next watermark is the last one, because this write never becomes stable.
    world.fullDisks.add('ap');
    await like(world, 'us', 'other');
    await world.clock.advance(purgeMillis);
    expect(isClosedIn('us')).toBe(false);
    await like(world, 'us');
  });

  it('blocks writes and erasures of its tombstones until it is stable', async () => {
    const { world, bury, send, untilClosed, counts } = await start();
    await bury();
    await untilClosed();
    world.links.isolate('ap', ['us', 'eu']);
    await expect(like(world, 'us')).rejects.toMatchObject({ code: 'not_yet_stable' });
    const erasure = send('us', { entity: a, kind: 'erase', operations: [] });
    await expect(erasure).rejects.toMatchObject({ code: 'not_yet_stable' });
    await like(world, 'us', 'other');
    world.links.healAll();
    await world.clock.advance(1_500);
    await like(world, 'us');
    await world.converged();
    expect(await counts()).toEqual([1, 1, 1]);
  });

  it('is applied at a start, if an earlier process has quarantined it', async () => {
    const { world, held, bury, untilClosed, untilPurged, database } = await start();
    held.add('eu');
    await bury();
    await untilClosed();
    await world.converged();
    const table = database('eu').shard(0);
    const { entity: record, actor, seq } = table.histories.get('atoll.closing/0')!.at(-1)!;
    table.floors.clear();
    table.unapplied.set(dotKey({ actor, seq }), {
      dot: { actor, seq },
      entity: record,
      state: 'quarantined',
      reason: 'unknown_policy',
    });
    table.cursors.set(actor, { ...table.cursors.get(actor)!, applied: seq - 1 });
    await world.restart('eu');
    held.clear();
    await untilPurged();
    expect(table.unapplied.size).toBe(0);
  });

  it('loses no write that races with it', async () => {
    const { world, bury, untilClosed, counts, rowsOf, hasRow } = await start();
    await bury();
    await untilClosed();
    world.links.isolate('ap', ['us', 'eu']);
    await like(world, 'ap');
    await world.clock.advance(1_500);
    expect(hasRow('us')).toBe(true);
    world.links.healAll();
    await world.converged();
    expect(await counts()).toEqual([1, 1, 1]);
    expect(new Set(rowsOf()).size).toBe(1);
  });

  it('loses no strong write that races with it, and is undecided when the record is stable', async () => {
    const { world, bury, send, database, hasRow, read } = await start();
    const seat = { type: 'seat', id: 'a:1' };
    const hasRecord = (region: string) => (database(region).shard(0).floors.get('seat')?.upTo.size ?? 0) > 0;
    await bury(seat);
    await world.clock.until(() => hasRecord('us'), 'us has written a record');
    // ap is the leader.
    const resume = world.pauseReads('ap');
    await world.clock.until(() => hasRecord('eu'), 'eu has the record');
    world.fullDisks.add('us').add('eu');
    const write = send('ap', world.incrementCommand('seat', 'a:1', 1));
    await expect(write).rejects.toMatchObject({ code: 'deadline_exceeded' });
    resume();
    await world.clock.advance(1_500);
    expect([hasRecord('ap'), hasRow('ap', 'seat/a:1')]).toEqual([true, true]);
    world.fullDisks.clear();
    const exists = (region: string) => !!database(region).entities.get('seat/a:1')?.value;
    await world.clock.until(() => regions.every(exists), 'the write is decided');
    for (const region of regions) expect((await read(region, seat)).value).toMatchObject({ count: 1 });
  });

  it('purges nothing while a restart record is awaited', async () => {
    const { world, held, bury, untilClosed, database, hasRow } = await start();
    held.add('eu');
    await bury();
    await untilClosed();
    const table = database('eu').shard(0);
    table.restartSeq = table.lastSeq;
    await world.restart('eu');
    held.clear();
    await world.clock.advance(3_000);
    await expect(like(world, 'eu')).rejects.toMatchObject({ code: 'not_yet_stable' });
    expect(hasRow('eu')).toBe(true);
  });
});

describe('a new entity with a purged id', () => {
  it('is purged by its first event in a region whose sweep is late, and counts concurrent creations', async () => {
    const { world, held, bury, untilPurged, counts, rowsOf } = await start();
    held.add('ap');
    await bury();
    await untilPurged(['us', 'eu']);
    world.links.isolate('us', ['eu']);
    await like(world, 'us');
    await like(world, 'eu');
    world.links.healAll();
    await world.clock.advance(1_500);
    expect(await counts()).toEqual([2, 2, 2]);
    expect(new Set(rowsOf()).size).toBe(1);
  });

  it('is purged by a command in a region whose sweep is late', async () => {
    const { world, held, bury, untilPurged, counts, rowsOf } = await start();
    held.add('ap');
    await bury(a, 'erase');
    await untilPurged(['us', 'eu']);
    await world.clock.advance(1_000);
    expect(await like(world, 'ap').then(({ seen }) => [...seen.keys()])).toEqual(['ap~1']);
    await world.clock.advance(1_000);
    expect(await counts()).toEqual([1, 1, 1]);
    expect(new Set(rowsOf()).size).toBe(1);
  });

  it('waits in a restored backup until that has the earlier entity, and purges it in the same batch', async () => {
    const { world, held, send, database, untilPurged, rowsOf } = await start();
    await world.clock.advance(2_000);
    const backup = snapshotOf(world, 'ap');
    // In the end, only eu has the events of the earlier entity, and only us has the new one.
    held.add('eu').add('ap');
    world.loseRecordsTo('ap', true);
    await like(world, 'eu');
    await send('eu', { entity: a, kind: 'delete', operations: [] });
    await world.converged();
    world.loseRecordsTo('ap', false);
    await untilPurged(['us']);
    world.fullDisks.add('eu');
    await like(world, 'us');
    world.links.isolate('ap', ['eu']);
    await world.restore('ap', backup);
    await world.clock.advance(1_000);
    expect([...database('ap').shard(0).unapplied.values()]).toMatchObject([{ entity: a, state: 'pending' }]);
    world.links.healAll();
    await world.clock.advance(5_000);
    const [ofUs, , ofAp] = rowsOf();
    expect([ofAp, await likesIn(world, 'ap')]).toEqual([ofUs, 1]);
    expect(database('ap').shard(0).histories.get('likes/a')).toHaveLength(1);
  });

  it('rejects a version of the purged entity, even after an erasure of the new one', async () => {
    const { world, bury, send, read, untilPurged } = await start();
    const version = await bury();
    await untilPurged();
    const update = world.incrementCommand('likes', 'a', 1);
    const rejection = { code: 'precondition_failed', message: expect.stringContaining('purged') };
    async function expectRejected(): Promise<void> {
      await expect(send('us', { ...update, observed: version })).rejects.toMatchObject(rejection);
      await expect(send('us', { ...update, conditions: { seen: version } })).rejects.toMatchObject(rejection);
      expect((await read('us')).floor?.get('us~1')).toBeGreaterThan(version.get('us~1')!);
    }
    await expectRejected();
    await send('us', { ...update, observed: emptyVector });
    await expectRejected();
    await send('us', { entity: a, kind: 'erase', operations: [] });
    await expectRejected();
  });

  it('lets a transaction function that has read the purged entity run again', async () => {
    const { world, bury, send, untilPurged } = await start();
    const seat = { type: 'seat', id: 'a:1' };
    const version = await bury(seat);
    await untilPurged(regions, 'seat/a:1');
    const run = { partitionKey: 'a', reads: [{ entity: seat, version }] };
    const commit = send('us', { ...world.incrementCommand('seat', 'a:2', 1), mutationId: 'key', run });
    await expect(commit).rejects.toMatchObject({ code: 'precondition_failed' });
  });

  it('accepts an idempotency key that the purged entity has used', async () => {
    const timing = new Map([
      ['us', shortDays],
      ['eu', { ...shortDays, mutationRetentionMillis: 3_600_000 }],
    ]);
    const { world, send, untilPurged, counts } = await start({ timing });
    await like(world, 'us', 'a', { mutationId: 'key' });
    await send('us', { entity: a, kind: 'delete', operations: [] });
    await world.converged();
    await untilPurged(['us']);
    await like(world, 'us', 'a', { mutationId: 'key' });
    await world.clock.advance(1_000);
    expect(await counts()).toEqual([1, 1, 1]);
  });
});

describe('the history of a purged entity', () => {
  it('is reported as compacted, also after the id is used again', async () => {
    const { world, bury, untilPurged } = await start();
    const atMillis = world.clock.wallMillis() + 2_010;
    await bury();
    await untilPurged();
    const { history, pointInTime } = world.region('eu');
    const compacted = { code: 'history_compacted' };
    for (const value of [undefined, { count: 1, title: null }]) {
      expect((await world.run(history.compactedUntilMillis(a))) ?? 0).toBeGreaterThan(atMillis);
      await expect(world.run(pointInTime.read(a, { atMillis }, wait))).rejects.toMatchObject(compacted);
      const now = { atMillis: world.clock.wallMillis() + 1 };
      expect((await world.run(pointInTime.read(a, now, wait))).value).toEqual(value);
      await like(world, 'eu', 'a', { caller: 'shop' });
    }
    const changedSince = (sinceMillis: number) => {
      const period = { sinceMillis, untilMillis: Infinity };
      return world.run(pointInTime.changed({ type: 'likes', period, limit: 9, bytesMax: 1e6 }, wait));
    };
    await expect(changedSince(atMillis)).rejects.toMatchObject(compacted);
    expect((await changedSince(world.clock.wallMillis() - 1_000)).entities).toHaveLength(1);
  });

  it('is no damage for a read that began before the purge', async () => {
    const { world, held, logs, bury, untilPurged } = await start();
    held.add('eu');
    await bury();
    await untilPurged(['us']);
    const { events } = logs.get('eu')!;
    const entityHistory = events.entityHistory.bind(events);
    const purged = Promise.withResolvers<void>();
    const delayed: typeof entityHistory = (...query) => purged.promise.then(() => entityHistory(...query));
    Object.assign(logs.get('eu')!, { events: Object.create(events, { entityHistory: { value: delayed } }) });
    const reading = world.region('eu').history.ofEntity(a, { limit: 9 });
    await world.clock.advance(100);
    held.clear();
    await untilPurged(['eu']);
    purged.resolve();
    expect(await world.run(reading).catch(String)).toEqual([]);
  });

  it('has a complete erasure, even in a region that had not deleted its events yet', async () => {
    const timing = new Map([
      ['us', shortDays],
      ['eu', { ...shortDays, historyDayMillis: 1_500 }],
    ]);
    const { world, bury, untilPurged } = await start({ timing });
    await bury(a, 'erase');
    await untilPurged(['eu']);
    const erasures = () => world.run(world.region('eu').history.erasures(a));
    expect(await erasures()).toMatchObject([{ completedMillis: null }]);
    await world.clock.advance(purgeMillis);
    expect(await erasures()).toMatchObject([{ completedMillis: expect.any(Number) }]);
  });

  it('is not published again without a word', async () => {
    const { world, bury, untilPurged } = await start();
    await bury();
    await untilPurged();
    const publish = (withoutPurged: boolean) =>
      world.run(world.region('eu').publish({ type: 'likes', dryRun: false, withoutPurged }));
    await expect(publish(false)).rejects.toThrow('--without-purged');
    expect(await publish(true)).toMatchObject({ entities: 0 });
  });
});

describe('a running feed', () => {
  it.each([
    ['in memory', {}],
    ['compacted', { feedRingBytesMax: 1 }],
  ])('reports missed deletes if its consumer stalls until a purge, with the events %s', async (_, limits) => {
    const { world, send, bury, untilPurged } = await start({ limits });
    const stalled = Promise.withResolvers<void>();
    const ids: string[] = [];
    const feed = world.region('us').feeds.follow({ type: 'likes' }, ({ entity: { id } }) => {
      ids.push(id);
      return stalled.promise;
    });
    const ended = feed.ended.catch((error: unknown) => error);
    await world.run(feed.started);
    await send('us', world.incrementCommand('likes', 'first', 1));
    await bury();
    await untilPurged();
    stalled.resolve();
    expect(await world.run(ended)).toMatchObject({
      code: 'position_expired',
      properties: { missesDeletes: true },
    });
    expect(ids).toEqual(['first']);
  });
});

describe('a verification', () => {
  const deep = { isDeep: true };

  it('finds no difference while only some regions have purged, and a repair brings nothing back', async () => {
    const { world, held, bury, untilPurged, hasRow } = await start();
    held.add('eu').add('ap');
    await bury();
    await untilPurged(['us']);
    expect(await verifyIn(world, 'eu', deep)).toMatchObject({ found: {}, skipped: [] });
    const request = { entity: a, events: [], from: undefined, dryRun: false };
    expect(await world.run(world.region('us').repair(request))).toMatchObject({ state: 'sound' });
    expect(regions.map((region) => hasRow(region))).toEqual([false, true, true]);
  });

  it('finds no difference while only one region has the record', async () => {
    const { world, bury, untilClosed, isClosedIn } = await start();
    await bury();
    await untilClosed();
    const resume = ['eu', 'ap'].map((region) => world.pauseReads(region));
    const { found } = await verifyIn(world, 'us', deep);
    expect([found, isClosedIn('eu')]).toEqual([{}, false]);
    for (const one of resume) one();
  });

  it('still finds a wrong tombstone that no record closes', async () => {
    const { world, bury, database } = await start();
    await bury();
    const { entities } = database('eu');
    const row = entities.get('likes/a')!;
    entities.set('likes/a', { ...row, state: row.state.replace('"events":2', '"events":3') });
    expect((await verifyIn(world, 'us', deep)).found).toEqual({ 'eu a': 'row' });
  });
});
