import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import { SeededRandom } from '@atoll/test/simulation/harness/seeded-random.js';
import { WorkingEntity } from '../batch/working-entity.js';
import { sleep } from '../ports/clock.js';
import type { Limits } from '../ports/limits.js';
import { PeerUnavailable } from '../ports/peers.js';

const page = 20;

interface History {
  /** The writes of each region in one round. They have seen all earlier rounds. */
  readonly writes: Readonly<Record<string, number>>;
  readonly rounds: number;
  readonly entities?: number;
  readonly shards?: number;
  readonly isCausal?: boolean;
  readonly path?: 'fetch' | 'kafka';
  readonly limits?: Partial<Limits>;
}

/** The other regions write into the same entities while ap is stopped. */
async function missedByAp(history: History) {
  const { writes, rounds, entities = 50, shards = 1, isCausal, path = 'fetch', limits } = history;
  const counts = { fetched: 0, read: 0, pendingMax: 0 };
  const faults = { failingActor: '', fetchMillis: 0 };
  const world: MemoryWorld = await MemoryWorld.started({
    regions: [...Object.keys(writes), 'ap'],
    shards,
    limits: {
      fetchEventsMax: page,
      recordEventsMax: page,
      batchItemsMax: page,
      checkpointEvents: 1e6,
      ...limits,
    },
    observe(region, ports) {
      if (region !== 'ap') return ports;
      const { peers, log, clock } = ports;
      const fetch = peers.fetch.bind(peers);
      peers.fetch = async (to, range) => {
        if (range.actor === faults.failingActor) throw new PeerUnavailable('no response');
        await sleep(clock, faults.fetchMillis);
        const fetched = await fetch(to, range);
        counts.fetched += fetched.events.length;
        return fetched;
      };
      const counted = <Row>(rows: readonly Row[]): readonly Row[] => ((counts.read += rows.length), rows);
      const ofEntities = log.events.entityEventRows.bind(log.events);
      log.events.entityEventRows = (ranges, size) => ofEntities(ranges, size).then(counted);
      const ofStream = log.events.eventRows.bind(log.events);
      log.events.eventRows = (range) => ofStream(range).then(counted);
      const commit = log.shards.commit.bind(log.shards);
      log.shards.commit = async (commits, isLinked) => {
        await sleep(clock, 15);
        counts.pendingMax = Math.max(counts.pendingMax, ...shardsOfAp().map((one) => one.unapplied.size));
        return commit(commits, isLinked);
      };
      return ports;
    },
  });
  const shardsOfAp = () => world.databases.get('ap')!.shards;
  const stored = (): number =>
    shardsOfAp()
      .flatMap(({ cursors }) => [...cursors.values()])
      .reduce((sum, cursor) => sum + cursor.stored, 0);
  await world.clock.advance(1_000);
  await world.run(world.region('ap').stop());
  world.loseRecordsTo('ap', path === 'fetch');
  const random = new SeededRandom(3);
  let session: string | undefined;
  const write = async (region: string): Promise<void> => {
    const command = world.incrementCommand('likes', `${Math.floor(random.fraction() * entities)}`, 1);
    const sent = isCausal && session ? { ...command, consistency: 'causal' as const, session } : command;
    ({ session } = await world.region(region).commands.handle(sent, { maxWaitMillis: 5_000 }));
  };
  const writers = Object.entries(writes).flatMap(([region, count]) => Array<string>(count).fill(region));
  for (let round = 0; round < rounds; round += 1) {
    await world.run(Promise.all(writers.map(write)));
    await world.clock.advance(50);
  }
  await world.clock.advance(1_000);
  return { world, counts, faults, stored, events: rounds * writers.length };
}

const rebuild = (world: MemoryWorld): Promise<void> =>
  world.restore('ap', world.emptyDatabase('ap').withActor('ap~3', ['ap~1', 'ap~2']));
const resume = (world: MemoryWorld): Promise<void> => world.restart('ap');

/**
 * Lets ap catch up, with a restart in the middle. All costs but `pendingMax` are per event of the history.
 */
async function costOf(history: History, begin: typeof rebuild) {
  const { world, counts, stored, events } = await missedByAp(history);
  const applications = vi.spyOn(WorkingEntity.prototype, 'apply');
  onTestFinished(() => applications.mockRestore());
  await begin(world);
  await world.clock.until(() => stored() >= events / 2, 'ap has half of the events');
  await world.restart('ap');
  await world.converged();
  return {
    pendingMax: counts.pendingMax,
    decided: applications.mock.calls.length / events,
    fetched: counts.fetched / events,
    read: counts.read / events,
  };
}

const two = { us: 16, eu: 4 };
const three = { us: 13, eu: 2, sa: 5 };

describe('a region that fetches a long history and restarts keeps few events pending, and decides each once', () => {
  it.for([
    { name: 'a rebuild of 500 events', begin: rebuild, writes: two, rounds: 25 },
    { name: 'a rebuild of 1,000 events', begin: rebuild, writes: two, rounds: 50 },
    { name: 'a rebuild from three regions', begin: rebuild, writes: three, rounds: 40, shards: 2 },
    { name: 'a return to one busy entity', begin: resume, writes: three, rounds: 30, entities: 1 },
  ])('$name', async ({ begin, ...history }) => {
    const { pendingMax, decided, fetched, read } = await costOf(history, begin);
    // Each stream but the earliest can be a page ahead, and its last page is fetched without a pause.
    expect(pendingMax).toBeLessThanOrEqual(2 * page * (Object.keys(history.writes).length - 1));
    expect(decided).toBeLessThan(1.02);
    expect(fetched).toBeLessThan(1.2);
    expect(read).toBeLessThan(0.2);
  });
});

it('fetches the causal dependencies in other shards first', async () => {
  const { pendingMax, decided } = await costOf(
    { writes: two, rounds: 40, shards: 3, isCausal: true },
    resume,
  );
  expect(pendingMax).toBeLessThanOrEqual(3 * page);
  expect(decided).toBeLessThan(1.2);
});

it.for<History>([
  { writes: two, rounds: 25 },
  { writes: three, rounds: 40, entities: 150 },
  { writes: two, rounds: 25, entities: 1 },
])('decides a backlog from Kafka once, although no pending event is in memory: %j', async (history) => {
  const limits = { bufferedEventsBytesMax: 0 };
  const { decided, read } = await costOf({ ...history, path: 'kafka', limits }, resume);
  expect(decided).toBeLessThan(1.02);
  expect(read).toBeLessThan(0.5);
});

it.for([20, 40])(
  'decides a causal chain from Kafka about once, although it is not in memory: %i rounds',
  async (rounds) => {
    const history = { writes: two, rounds, shards: 4, isCausal: true, limits: { bufferedEventsBytesMax: 0 } };
    const { decided, read } = await costOf({ ...history, path: 'kafka' }, resume);
    expect(decided).toBeLessThan(1.2);
    // A batch also reads the next events of each entity, to check whether they are ready.
    expect(read).toBeLessThan(6);
  },
);

it('fetches a stream to its end, although it needs a stream whose fetches fail', async () => {
  const { world, faults, stored } = await missedByAp({ writes: two, rounds: 10 });
  faults.failingActor = 'eu~1';
  await resume(world);
  await world.clock.advance(3_000);
  expect(stored()).toBe(10 * two.us);
});

it('blames no region while a join advances, although shards wait long for their turn', async () => {
  const { world, faults } = await missedByAp({ writes: two, rounds: 40, shards: 6 });
  faults.fetchMillis = 3_000;
  await rebuild(world);
  await world.clock.until(() => !world.region('ap').lifecycle.rejection, 'ap serves', 200_000);
  const { lines, messages } = world.telemetry.get('ap')!;
  expect(lines.map(({ message }) => message)).toEqual([]);
  expect(messages.get('a join or a removal is making progress')).toBeGreaterThan(0);
});

it('blames the source when a join has stopped advancing', async () => {
  const { world, faults } = await missedByAp({ writes: two, rounds: 10 });
  await world.clock.advance(10_000);
  faults.failingActor = 'eu~1';
  await rebuild(world);
  await world.clock.advance(30_000);
  expect(world.telemetry.get('ap')!.problems()).toMatchObject([
    { problem: 'it waits for eu~1:0:1, which eu stores but does not deliver' },
  ]);
});
