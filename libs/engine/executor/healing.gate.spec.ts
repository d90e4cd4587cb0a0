import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { formatDot } from '@atoll/core/clocks/dot.js';
import { addWinsMap, counter, lastWriterWins } from '@atoll/core/crdt/policies.js';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import { SeededRandom } from '@atoll/test/simulation/harness/seeded-random.js';
import { entityTypeOf } from '@atoll/test/properties/make-event.js';
import { WorkingEntity } from '../batch/working-entity.js';
import { sleep } from '../ports/clock.js';
import type { Command } from '../ports/commands.js';

const lines = addWinsMap(counter());
const type = entityTypeOf({ title: lastWriterWins(), lines }, 'update-wins');
const shards = 2;
/** Each region writes 250 times per second. */
const writesPerStep = 10;
const stepMillis = 40;
const partitionMillis = 2_000;
/**
 * A backlog of seconds arrives in many batches. No entity has enough events for a checkpoint: that is a
 * replay in the background, with or without a partition, and long-history.gate.spec.ts counts it.
 */
const limits = { batchItemsMax: 32, recordEventsMax: 16, fetchEventsMax: 32, checkpointEvents: 1_000_000 };

interface Workload {
  readonly keys: number;
  readonly retriedShare: number;
  /** Whether each write depends on the last answered write of its region. */
  readonly isCausal?: true;
  readonly change: (random: SeededRandom) => Pick<Command, 'kind' | 'operations'>;
}

const registers: Workload = {
  keys: 200,
  retriedShare: 0,
  change: (random) => ({
    kind: 'update',
    operations: [{ field: 'title', op: 'set', value: random.fraction() }],
  }),
};

const carts: Workload = {
  keys: 200,
  retriedShare: 0.05,
  change(random) {
    const drawn = random.fraction();
    if (drawn < 0.01) return { kind: 'delete', operations: [] };
    const line = { field: 'lines', key: `item ${Math.floor(random.fraction() * 8)}` };
    const operation =
      drawn < 0.2 ? { ...line, op: 'remove' } : { ...line, op: 'at', then: { op: 'increment', by: 1 } };
    return { kind: 'update', operations: [operation] };
  },
};

/** Draws keys with YCSB's Zipf distribution. */
function zipfKeys(random: SeededRandom, keys: number): () => string {
  let total = 0;
  const sums = Array.from({ length: keys }, (_, rank) => (total += (rank + 1) ** -0.99));
  return () => {
    const drawn = random.fraction() * total;
    return `${sums.findIndex((sum) => sum >= drawn)}`;
  };
}

/**
 * Commits take simulated time, so a backlog is stored while the regions write.
 *
 * @param onRead is called for each event that a region reads from its log
 */
function started(
  regions: readonly string[],
  onRead: (region: string, dot: string) => void,
): Promise<MemoryWorld> {
  return MemoryWorld.started({
    regions,
    types: new Map([[type.name, type]]),
    shards,
    limits,
    linkMillis: 40,
    observe: (region, ports) => {
      const { events } = ports.log;
      const [ofEntities, ofStream] = [events.entityEventRows.bind(events), events.eventRows.bind(events)];
      events.entityEventRows = async (ranges, size) => {
        const rows = await ofEntities(ranges, size);
        for (const { dot, range } of rows) onRead(region, formatDot(dot, ranges[range]!.shard));
        return rows;
      };
      events.eventRows = async (range) => {
        const rows = await ofStream(range);
        for (const { dot } of rows) onRead(region, formatDot(dot, range.shard));
        return rows;
      };
      const commit = ports.log.shards.commit.bind(ports.log.shards);
      ports.log.shards.commit = async (commits, isLinked) => {
        await sleep(ports.clock, 5 + commits.flatMap(({ events }) => events).length / 5);
        return commit(commits, isLinked);
      };
      return ports;
    },
  });
}

/**
 * All regions write the same keys before, during and after a network partition of us.
 *
 * @returns what they have done together
 */
async function heal(regions: readonly string[], { keys, retriedShare, isCausal, change }: Workload) {
  const reads: { readonly region: string; readonly dot: string }[] = [];
  const world = await started(regions, (region, dot) => reads.push({ region, dot }));
  const applications = vi.spyOn(WorkingEntity.prototype, 'apply');
  onTestFinished(() => applications.mockRestore());
  const random = new SeededRandom(7);
  const nextKey = zipfKeys(random, keys);
  /** The mutation ids of retried commands, by the dots of their attempts. */
  const retried = new Map<string, string>();
  const failures: unknown[] = [];
  const sessions = new Map<string, string>();
  const submit = (region: string): void => {
    const command = {
      entity: { type: type.name, id: nextKey() },
      ...change(random),
      mutationId: world.newMutationId(region),
    };
    const targets = random.fraction() < retriedShare ? [region, region === 'us' ? 'eu' : 'us'] : [region];
    for (const target of targets) {
      const session = isCausal && sessions.get(target);
      world
        .region(target)
        .commands.handle(session ? { ...command, consistency: 'causal', session } : command, {
          maxWaitMillis: 1_000,
        })
        .then((outcome) => {
          sessions.set(target, outcome.session);
          if (targets.length > 1) retried.set(formatDot(outcome.dot, outcome.shard), command.mutationId);
        })
        .catch((error: unknown) => failures.push(error));
    }
  };
  const writeFor = async (millis: number): Promise<void> => {
    for (let passed = 0; passed < millis; passed += stepMillis) {
      for (let write = 0; write < writesPerStep; write += 1) regions.forEach(submit);
      await world.clock.advance(stepMillis);
    }
  };

  await writeFor(200);
  // The first write of a region adds the type to its catalog.
  const repeatedAtStart = world.count('batches_repeated_total');
  world.links.isolate('us', regions.slice(1));
  await writeFor(partitionMillis);
  world.links.healAll();
  await writeFor(partitionMillis / 4);
  await world.clock.advance(500);
  await world.converged();

  expect(failures).toEqual([]);
  const [first, ...others] = [...world.databases.values()].map(({ entities }) =>
    Object.fromEntries([...entities].map(([key, { value, conflicts }]) => [key, { value, conflicts }])),
  );
  for (const other of others) expect(other).toEqual(first);
  // A retried command has two attempts, so each region needs one of them.
  const needed = reads.flatMap(({ region, dot }) =>
    retried.has(dot) ? `${region} ${retried.get(dot)}` : [],
  );
  const stored = world.count('events_committed_total') + world.count('events_received_total');
  expect(world.count('attempts_read_total')).toBe(needed.length);
  return {
    conflicts: world.count('conflicts_total'),
    attemptsRead: new Set(needed).size,
    waste: {
      attemptsReadAgain: needed.length - new Set(needed).size,
      otherEventsRead: reads.length - needed.length,
      eventsReplayed: world.count('events_replayed_total'),
      eventsAppliedAgain: applications.mock.calls.length - stored,
      batchesRepeated: world.count('batches_repeated_total') - repeatedAtStart,
    },
  };
}

const none = {
  attemptsReadAgain: 0,
  otherEventsRead: 0,
  eventsReplayed: 0,
  eventsAppliedAgain: 0,
  batchesRepeated: 0,
};

describe.each([[['us', 'eu']], [['us', 'eu', 'ap']]])('the end of a network partition of %j', (regions) => {
  it('reads no event and decides no batch again for the conflicts of registers', async () => {
    const counts = await heal(regions, registers);
    expect(counts.conflicts).toBeGreaterThan(500);
    expect(counts).toMatchObject({ attemptsRead: 0, waste: none });
  });

  it.each([1, 200])(
    'applies each event once, and reads only the earlier attempts, each once: %i carts',
    async (keys) => {
      const { attemptsRead, waste } = await heal(regions, { ...carts, keys });
      expect(waste).toEqual(none);
      expect(attemptsRead).toBeGreaterThan(100);
    },
  );

  it('repeats little for chains of causal writes', async () => {
    const { waste, attemptsRead } = await heal(regions, { ...carts, isCausal: true });
    expect(waste).toMatchObject({ otherEventsRead: 0, eventsReplayed: 0 });
    // An attempt is read again if its event has to wait for a dependency.
    expect(waste.attemptsReadAgain).toBeLessThan(attemptsRead / 4);
    expect(waste.eventsAppliedAgain).toBeLessThan(100);
  });
});
