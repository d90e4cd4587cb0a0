import { describe, expect, it } from 'vitest';
import type { Level } from '@atoll/core/sessions/level.js';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import { AcksIncomplete } from '../ports/commands.js';
import type { TooStale } from './fresh-reads.js';
import type { ReadOutcome } from './read-result.js';
import { decodeResponse, encodeResponse } from '../protocol/messages.js';
import { testHashing } from '@atoll/test/simulation/harness/memory-auth.js';

const entity = { type: 'likes', id: 'a' };
const quorum: Level = { kind: 'quorum' };
const boundedBy = (maxMillis: number, otherwise: 'fetch' | 'redirect' | 'reject' = 'fetch'): Level => ({
  kind: 'bounded',
  maxMillis,
  otherwise,
});

function started(skewMillis?: ReadonlyMap<string, number>): Promise<MemoryWorld> {
  const regions = ['eu', 'us', 'ap'];
  return MemoryWorld.started({ regions, linkMillis: 40, ...(skewMillis && { skewMillis }) });
}

function part(world: MemoryWorld, a: string, b: string): void {
  world.links.cut(a, b);
  world.links.cut(b, a);
}

function read(world: MemoryWorld, region: string, level: Level, maxWaitMillis = 1_000): Promise<ReadOutcome> {
  return world.run(world.region(region).reader.read(entity, { level, maxWaitMillis }));
}

async function failure(work: Promise<unknown>): Promise<unknown> {
  return work.then(
    () => 'no failure',
    (error: unknown) => error,
  );
}

/** The error, and how long it took to come, in milliseconds of the world. */
async function timed(world: MemoryWorld, work: Promise<unknown>): Promise<readonly [unknown, number]> {
  const from = world.clock.monotonicMillis();
  const error = await failure(work);
  return [error, world.clock.monotonicMillis() - from];
}

describe('staleness', () => {
  it('is at most a round trip and two heartbeats without faults, and unknown before the first heartbeats', async () => {
    const world = await started();
    expect((await read(world, 'eu', { kind: 'eventual' })).stalenessMillis).toBeNull();
    await world.clock.advance(2_000);
    const { stalenessMillis } = await read(world, 'eu', { kind: 'eventual' });
    expect(stalenessMillis).toBeGreaterThanOrEqual(80);
    expect(stalenessMillis).toBeLessThanOrEqual(80 + 3 * 250);
  });

  it('is never too low, even with wrong wall clocks', async () => {
    const skews = new Map([
      ['eu', 3_600_000],
      ['us', -3_600_000],
    ]);
    const world = await started(skews);
    await world.clock.advance(2_000);
    part(world, 'us', 'ap');
    part(world, 'us', 'eu');
    const writtenAt = world.clock.monotonicMillis();
    await world.run(
      world.region('us').commands.handle(world.incrementCommand('likes', 'a', 1), { maxWaitMillis: 1_000 }),
    );
    for (let round = 0; round < 10; round += 1) {
      await world.clock.advance(333);
      for (const region of ['eu', 'ap']) {
        const { stalenessMillis } = await read(world, region, { kind: 'eventual' });
        expect(stalenessMillis).toBeGreaterThanOrEqual(world.clock.monotonicMillis() - writtenAt);
      }
    }
  });

  it('counts from when the echoed heartbeat was sent, not from when the echo arrived', async () => {
    const world = await started();
    world.links.delay('us', 'eu', 400);
    await world.clock.advance(3_000);
    const writtenAt = world.clock.monotonicMillis();
    world.loseRecordsTo('eu', true);
    await world.run(
      world.region('us').commands.handle(world.incrementCommand('likes', 'a', 1), { maxWaitMillis: 1_000 }),
    );
    for (let at = 0; at < 1_500; at += 50) {
      await world.clock.advance(50);
      const { seen, stalenessMillis } = await read(world, 'eu', { kind: 'eventual' });
      if (!seen.has('us~1'))
        expect(stalenessMillis).toBeGreaterThanOrEqual(world.clock.monotonicMillis() - writtenAt);
    }
  });
});

describe('a bounded read', () => {
  it('fetches missing events', async () => {
    const world = await started();
    await world.clock.advance(2_000);
    world.loseRecordsTo('eu', true);
    await world.run(
      world.region('us').commands.handle(world.incrementCommand('likes', 'a', 7), { maxWaitMillis: 1_000 }),
    );
    const outcome = await read(world, 'eu', boundedBy(100));
    expect(outcome.value).toMatchObject({ count: 7 });
    expect(outcome.stalenessMillis).toBeLessThanOrEqual(100);
  });

  it('fails at once or at its deadline while a region is unreachable', async () => {
    const world = await started();
    await world.clock.advance(2_000);
    expect((await read(world, 'eu', boundedBy(2_000, 'reject'))).stalenessMillis).toBeLessThanOrEqual(2_000);
    part(world, 'eu', 'us');
    await world.clock.advance(3_000);
    const [rejected, rejectedAfter] = await timed(world, read(world, 'eu', boundedBy(2_000, 'reject')));
    expect(rejected).toMatchObject({ code: 'too_stale' });
    expect((rejected as TooStale).freshness.stalenessMillis).toBeGreaterThan(2_000);
    expect(rejectedAfter).toBeLessThan(50);
    const [late, lateAfter] = await timed(world, read(world, 'eu', boundedBy(2_000, 'fetch'), 700));
    expect(late).toMatchObject({ code: 'too_stale' });
    expect(lateAfter).toBeLessThanOrEqual(750);
  });

  it('succeeds for an entity without unapplied events, even if other entities of its shard have some', async () => {
    const world = await started(new Map([['us', 3_600_000]]));
    await world.clock.advance(2_000);
    const neighbour = Array.from({ length: 50 }, (_, count) => `n${count}`).find(
      (id) => world.shardOf('likes', id) === world.shardOf('likes', 'a'),
    );
    await world.run(
      world.region('us').commands.handle(world.incrementCommand('likes', 'a', 1), { maxWaitMillis: 1_000 }),
    );
    await world.clock.advance(5_000);
    expect((await read(world, 'eu', { kind: 'eventual' })).quarantined).toBe(true);
    expect((await read(world, 'eu', { kind: 'eventual' })).stalenessMillis).toBeGreaterThanOrEqual(5_000);
    expect(await failure(read(world, 'eu', boundedBy(1_000, 'reject')))).toMatchObject({ code: 'too_stale' });
    const other = { type: 'likes', id: neighbour ?? '' };
    const options = { level: boundedBy(1_000, 'reject'), maxWaitMillis: 1_000 };
    const { stalenessMillis, quarantined } = await world.run(world.region('eu').reader.read(other, options));
    expect(quarantined).toBe(false);
    expect(stalenessMillis).toBeLessThanOrEqual(1_000);
  });

  it('shows quarantined entities in a listing', async () => {
    const world = await started(new Map([['us', 3_600_000]]));
    const write = (region: string, id: string): Promise<unknown> =>
      world.run(
        world
          .region(region)
          .commands.handle(world.incrementCommand('likes', id, 1), { maxWaitMillis: 1_000 }),
      );
    for (const id of ['a', 'b']) await write('eu', id);
    await world.clock.advance(2_000);
    await write('us', 'a');
    await world.clock.advance(2_000);
    const listed = await world.run(world.region('eu').reader.list('likes', undefined, { limit: 100 }));
    expect(listed.outcomes.map(({ entity, quarantined }) => [entity.id, quarantined])).toEqual([
      ['a', true],
      ['b', false],
    ]);
  });

  it('requests cursors once per shard for several entities', async () => {
    const world = await started();
    await world.clock.advance(2_000);
    const entities = Array.from({ length: 40 }, (_, count) => ({ type: 'likes', id: `m${count}` }));
    for (const level of [quorum, boundedBy(200)]) {
      const from = world.clock.monotonicMillis();
      const many = world.region('eu').reader.readMany(entities, { level, maxWaitMillis: 1_000 });
      expect((await world.run(many)).map(({ entity: { id } }) => id)).toEqual(entities.map(({ id }) => id));
      expect(world.clock.monotonicMillis() - from).toBeLessThanOrEqual(100);
    }
  });

  it('names a region that is fresh enough if a redirect is allowed', async () => {
    const world = await started();
    await world.clock.advance(2_000);
    part(world, 'eu', 'us');
    await world.clock.advance(3_000);
    const [error] = await timed(world, read(world, 'eu', boundedBy(2_000, 'redirect')));
    expect(error).toMatchObject({ code: 'read_redirected', freshness: { regions: ['ap'] } });
    part(world, 'ap', 'us');
    await world.clock.advance(3_000);
    const [noRegion, after] = await timed(world, read(world, 'eu', boundedBy(2_000, 'redirect'), 500));
    expect(noRegion).toMatchObject({ code: 'too_stale', freshness: { regions: [] } });
    expect(after).toBeLessThanOrEqual(550);
  });
});

describe('a write that requests acks', () => {
  const submit = (world: MemoryWorld, acks: '1' | 'majority' | 'all', maxWaitMillis = 1_000) =>
    world.region('eu').commands.handle(world.incrementCommand('likes', 'a', 1), { maxWaitMillis, acks });

  it.each(['1', 'majority', 'all'] as const)('takes one round trip for %s', async (acks) => {
    const world = await started();
    await world.clock.advance(1_000);
    const from = world.clock.monotonicMillis();
    const { confirmed } = await world.run(submit(world, acks));
    expect(world.clock.monotonicMillis() - from).toBeLessThanOrEqual(85);
    for (const region of confirmed) expect(world.storedOf(region, 'eu', 'likes', 'a')).toBe(1);
    expect(confirmed.length).toBeGreaterThanOrEqual(acks === 'all' ? 2 : 1);
  });

  it('reports at its deadline which regions have confirmed it and which have not', async () => {
    const world = await started();
    part(world, 'eu', 'us');
    const [error, after] = await timed(world, world.run(submit(world, 'all', 600)));
    expect(error).toBeInstanceOf(AcksIncomplete);
    expect(error).toMatchObject({
      code: 'acks_incomplete',
      retryable: true,
      unconfirmed: ['us'],
      outcome: { confirmed: ['ap'], dot: { actor: 'eu~1', seq: 1 } },
    });
    expect(after).toBeLessThanOrEqual(650);
    expect(world.storedOf('eu', 'eu', 'likes', 'a')).toBe(1);
  });

  it('is confirmed when it is retried, also in another region', async () => {
    const world = await started();
    const command = { ...world.incrementCommand('likes', 'a', 1), mutationId: world.newMutationId('eu') };
    await world.run(world.region('eu').commands.handle(command, { maxWaitMillis: 1_000 }));
    await world.converged();
    for (const region of ['eu', 'us']) {
      const retried = world.region(region).commands.handle(command, { maxWaitMillis: 1_000, acks: 'all' });
      const { replayed, confirmed } = await world.run(retried);
      expect([replayed, confirmed]).toEqual([true, ['ap', 'us']]);
    }
  });

  it('is rejected before execution if there is no other region', async () => {
    const world = await MemoryWorld.started({ regions: ['eu'] });
    expect(await failure(world.run(submit(world, '1')))).toMatchObject({ code: 'acks_not_available' });
    expect(world.storedOf('eu', 'eu', 'likes', 'a')).toBe(0);
    expect((await world.run(submit(world, 'majority'))).confirmed).toEqual([]);
  });
});

describe('a quorum read', () => {
  it('returns what a majority stores, although Kafka lost it and a region is down', async () => {
    const world = await started();
    await world.clock.advance(1_000);
    world.loseRecordsTo('eu', true);
    await world.run(
      world
        .region('us')
        .commands.handle(world.incrementCommand('likes', 'a', 5), { maxWaitMillis: 1_000, acks: 'majority' }),
    );
    part(world, 'us', 'eu');
    part(world, 'us', 'ap');
    expect((await read(world, 'eu', { kind: 'eventual' })).value).toBeUndefined();
    expect((await read(world, 'eu', quorum)).value).toMatchObject({ count: 5 });
  });

  it('does not wait for events that a region falsely claims to store', async () => {
    const world = await started();
    await world.clock.advance(1_000);
    await world.run(
      world
        .region('us')
        .commands.handle(world.incrementCommand('likes', 'a', 5), { maxWaitMillis: 1_000, acks: 'all' }),
    );
    world.changedResponses.set('ap', (_request, payload) => {
      const reported = decodeResponse(payload, testHashing);
      if (reported.kind !== 'cursors') return payload;
      const stored = new Map([...reported.stored, ['us~1', 2 ** 50], ['us~9', 7]]);
      return encodeResponse({ ...reported, stored }, testHashing);
    });
    world.links.delay('us', 'eu', 100);
    expect((await read(world, 'eu', quorum)).value).toMatchObject({ count: 5 });
  });

  it('fails in time if too few regions respond', async () => {
    const world = await started();
    for (const region of ['us', 'ap']) part(world, 'eu', region);
    const [error, after] = await timed(world, read(world, 'eu', quorum, 800));
    expect(error).toMatchObject({ code: 'no_quorum', retryable: true });
    expect(after).toBeLessThanOrEqual(850);
  });

  it('takes one round trip if nothing is missing', async () => {
    const world = await started();
    await world.clock.advance(1_000);
    const from = world.clock.monotonicMillis();
    await read(world, 'eu', quorum);
    expect(world.clock.monotonicMillis() - from).toBeLessThanOrEqual(81);
  });
});
