import { describe, expect, it } from 'vitest';
import { dotKey, formatDot, type Dot } from '@atoll/core/clocks/dot.js';
import type { MemoryDatabase } from '@atoll/adapters/memory/memory-database.js';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import { CommitRejected } from '../ports/event-log.js';
import type { ShardCommit } from '../ports/stores/shard-store.js';

const wait = { maxWaitMillis: 5_000 };
const shards = 16;

interface Written {
  readonly shard: number;
  readonly dot: Dot;
}

/** Sessions that write to many entities in turn in eu, while us receives nothing. */
class Partition {
  readonly us: MemoryDatabase;
  transactions = 0;
  /** Per session, its events in order: each depends on all before it. */
  readonly sessions: Written[][] = [];

  private constructor(readonly world: MemoryWorld) {
    this.us = world.databases.get('us')!;
  }

  static async began(): Promise<Partition> {
    const world = await MemoryWorld.started({ regions: ['eu', 'us'], shards });
    world.links.isolate('us', ['eu']);
    return new Partition(world);
  }

  async write(count: number, entityOf: (index: number) => string): Promise<void> {
    const written: Written[] = [];
    let session: string | undefined;
    for (let index = 0; index < count; index += 1) {
      const command = this.world.incrementCommand('likes', entityOf(index), 1);
      const outcome = await this.world.run(
        this.world
          .region('eu')
          .commands.handle({ ...command, consistency: 'causal', ...(session && { session }) }, wait),
      );
      session = outcome.session;
      written.push(outcome);
    }
    this.sessions.push(written);
  }

  /** Ends the partition. `beforeCommit` is called before each transaction of us. */
  end(beforeCommit: (parts: readonly ShardCommit[]) => void = () => undefined): void {
    const commit = this.us.commit.bind(this.us);
    this.us.commit = (parts, isAllOrNone = false) => {
      beforeCommit(parts);
      const fenced = commit(parts, isAllOrNone);
      this.transactions += 1;
      this.checkOrder();
      return fenced;
    };
    this.world.links.reconnect('us', ['eu']);
  }

  /** Number of applied events per session. */
  get applied(): readonly number[] {
    return this.sessions.map((written) => written.filter((one) => this.isApplied(one)).length);
  }

  private isApplied({ shard, dot }: Written): boolean {
    const { cursors, unapplied } = this.us.shard(shard);
    return (cursors.get(dot.actor)?.stored ?? 0) >= dot.seq && !unapplied.has(dotKey(dot));
  }

  checkOrder(): void {
    for (const written of this.sessions) {
      const applied = written.map((one) => this.isApplied(one));
      expect(applied.lastIndexOf(true), 'an effect is visible without its cause').toBeLessThan(
        applied.includes(false) ? applied.indexOf(false) : applied.length,
      );
    }
  }
}

describe('causal events of one session that arrive after a partition', () => {
  it('are applied in few transactions, and delivered by change feeds in their order', async () => {
    const partition = await Partition.began();
    const { world, sessions } = partition;
    const delivered: string[] = [];
    const feed = world.region('us').feeds.follow({}, async ({ dot }) => void delivered.push(dot));
    await partition.write(240, (index) => `e${index % 37}`);
    partition.end();
    await world.converged();
    expect(partition.applied).toEqual([240]);
    expect(partition.transactions).toBeLessThan(2 * shards);
    await world.clock.until(() => delivered.length === 240, 'all changes are delivered');
    expect(delivered).toEqual(sessions.flat().map(({ dot, shard }) => formatDot(dot, shard)));
    feed.stop();
    await world.run(feed.ended);
  });

  it('are never visible without their causes when the region loses shards meanwhile', async () => {
    const partition = await Partition.began();
    await partition.write(120, (index) => `e${index % 37}`);
    let losses = 0;
    partition.end((parts) => {
      const applying = parts.filter(({ newlyApplied }) => newlyApplied.length > 0);
      const lost = applying[losses];
      if (applying.length < 4 || !lost || losses === 3) return;
      // Another process takes the shard over just before the commit.
      partition.us.shard(lost.shard).ownerEpoch += 1;
      losses += 1;
    });
    // The engine catches an assertion that fails inside a commit, so check the order outside too.
    for (const count of [1, 2, 3]) {
      await partition.world.clock.until(() => losses >= count, 'a shard is lost');
      partition.checkOrder();
    }
    await partition.world.converged();
    expect(losses).toBe(3);
    expect(partition.applied).toEqual([120]);
  });

  it('do not hold back others if the database rejects one of them', async () => {
    const partition = await Partition.began();
    const { world } = partition;
    const ids = Array.from({ length: 200 }, (_, index) => `e${index}`);
    // Other shards, because an event also waits for earlier ones of the shards that it depends on.
    const [first, second] = [0, 1].map((half) =>
      ids.filter((id) => world.shardOf('likes', id) % 2 === half).slice(0, 20),
    ) as [string[], string[]];
    await partition.write(20, (index) => first[index] ?? '');
    await partition.write(20, (index) => second[index] ?? '');
    partition.end((parts) => {
      if (parts.some(({ entities }) => entities.some(({ entity }) => entity.id === first[7])))
        throw new CommitRejected('the state of one entity is rejected');
    });
    await world.clock.advance(10_000);
    expect(partition.applied).toEqual([7, 20]);
    expect(partition.transactions).toBeLessThan(3 * shards);
  });
});
