import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { policyOf } from '@atoll/core/crdt/field-key.js';
import { addWinsMap, counter, lastWriterWins } from '@atoll/core/crdt/policies.js';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import { SeededRandom } from '@atoll/test/simulation/harness/seeded-random.js';
import { entityTypeOf } from '@atoll/test/properties/make-event.js';
import { WorkingEntity } from '../batch/working-entity.js';
import { sleep } from '../ports/clock.js';
import type { Command } from '../ports/commands.js';
import type { Limits } from '../ports/limits.js';

const lines = addWinsMap(counter());
const type = entityTypeOf({ title: lastWriterWins(), lines }, 'update-wins');
const keys = 200;
const shards = 2;
/** Each region writes 250 times per second. */
const writesPerStep = 10;
const stepMillis = 40;
/** A backlog of seconds arrives in many batches, and is a long history for the hottest keys. */
const limits = {
  batchItemsMax: 32,
  recordEventsMax: 16,
  fetchEventsMax: 32,
  backlogEventsMin: 16,
  backlogRebuildEventsMax: 16,
  rebuildEventsMax: 100,
};

interface Workload {
  readonly retriedShare: number;
  /** Whether each write depends on the last answered write of its region. */
  readonly isCausal?: true;
  readonly limits: Partial<Limits>;
  readonly change: (random: SeededRandom) => Pick<Command, 'kind' | 'operations'>;
}

const registers: Workload = {
  retriedShare: 0,
  // Checkpoints read events also without a conflict.
  limits: { checkpointEvents: 1_000_000 },
  change: (random) => ({
    kind: 'update',
    operations: [{ field: 'title', op: 'set', value: random.fraction() }],
  }),
};

const carts: Workload = {
  retriedShare: 0.01,
  limits: { checkpointEvents: 32 },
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
function zipfKeys(random: SeededRandom): () => string {
  let total = 0;
  const sums = Array.from({ length: keys }, (_, rank) => (total += (rank + 1) ** -0.99));
  return () => {
    const drawn = random.fraction() * total;
    return `${sums.findIndex((sum) => sum >= drawn)}`;
  };
}

/** Commits take simulated time, so a backlog is stored while the regions write. */
function started(regions: readonly string[], ofWorkload: Partial<Limits>): Promise<MemoryWorld> {
  return MemoryWorld.started({
    regions,
    types: new Map([[type.name, type]]),
    shards,
    limits: { ...limits, ...ofWorkload },
    linkMillis: 40,
    observe: (_region, ports) => {
      const commit = ports.log.shards.commit.bind(ports.log.shards);
      ports.log.shards.commit = async (commits, isLinked) => {
        await sleep(ports.clock, 5 + commits.flatMap(({ events }) => events).length / 5);
        return commit(commits, isLinked);
      };
      return ports;
    },
  });
}

/** All regions write the same keys before, during and after a network partition of us. @returns what they do from its end on */
async function heal(
  regions: readonly string[],
  { retriedShare, isCausal, limits: ofWorkload, change }: Workload,
  partitionMillis: number,
) {
  const world = await started(regions, ofWorkload);
  const random = new SeededRandom(7);
  const nextKey = zipfKeys(random);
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
        .then((outcome) => sessions.set(target, outcome.session))
        .catch((error: unknown) => failures.push(error));
    }
  };
  const writeFor = async (millis: number): Promise<void> => {
    for (let passed = 0; passed < millis; passed += stepMillis) {
      for (let write = 0; write < writesPerStep; write += 1) regions.forEach(submit);
      await world.clock.advance(stepMillis);
    }
  };
  const total = (
    name:
      | 'events_received_total'
      | 'events_committed_total'
      | 'batches_repeated_total'
      | 'conflicts_total'
      | 'rebuild_events_read_total',
  ): number => [...world.telemetry.values()].reduce((sum, { counts }) => sum + (counts.get(name) ?? 0), 0);

  await writeFor(200);
  world.links.isolate('us', regions.slice(1));
  await writeFor(partitionMillis);
  for (const { counts } of world.telemetry.values()) counts.clear();
  const rebuilds = vi.spyOn(policyOf('lines:map(counter)'), 'rebuild');
  onTestFinished(() => rebuilds.mockRestore());
  const applications = vi.spyOn(WorkingEntity.prototype, 'apply');
  onTestFinished(() => applications.mockRestore());
  world.links.healAll();
  await writeFor(partitionMillis / 4);
  await world.clock.advance(500);
  await world.converged();

  expect(failures).toEqual([]);
  const [first, ...others] = [...world.databases.values()].map(({ entities }) =>
    Object.fromEntries([...entities].map(([key, { value, conflicts }]) => [key, { value, conflicts }])),
  );
  for (const other of others) expect(other).toEqual(first);
  // In and outside of batches. Each update of a cart has one change.
  const replays = rebuilds.mock.calls.map(([changes]) => changes.length);
  const received = total('events_received_total');
  return {
    appliedPerEvent: (applications.mock.calls.length - total('events_committed_total')) / received,
    replayedPerEvent: replays.reduce((sum, events) => sum + events, 0) / received,
    longestReplay: Math.max(0, ...replays),
    eventsRead: total('rebuild_events_read_total'),
    repeatedBatches: total('batches_repeated_total'),
    conflicts: total('conflicts_total'),
  };
}

describe.each([[['us', 'eu']], [['us', 'eu', 'ap']]])('the end of a network partition of %j', (regions) => {
  it('reads no event and decides no batch again for the conflicts of registers', async () => {
    const counts = await heal(regions, registers, 2_000);
    expect(counts.conflicts).toBeGreaterThan(500);
    expect(counts).toMatchObject({ eventsRead: 0, repeatedBatches: 0, appliedPerEvent: 1 });
  });

  it.each([1_500, 3_000, 6_000])(
    'applies and replays a bounded number of events for each change of a cart, after %i ms',
    async (millis) => {
      const { appliedPerEvent, replayedPerEvent, longestReplay } = await heal(regions, carts, millis);
      expect(appliedPerEvent).toBeLessThanOrEqual(2.5);
      expect(replayedPerEvent).toBeGreaterThan(0);
      expect(replayedPerEvent).toBeLessThanOrEqual(4);
      expect(longestReplay).toBeLessThanOrEqual(3 * limits.rebuildEventsMax);
    },
  );

  it('applies a bounded number of events for chains of causal writes', async () => {
    const { appliedPerEvent } = await heal(regions, { ...carts, isCausal: true }, 2_000);
    expect(appliedPerEvent).toBeLessThanOrEqual(2.5);
  });

  it('merges carts whose histories and pending events do not fit into memory', async () => {
    const tight = { ...carts, retriedShare: 0.05, limits: { checkpointEvents: 8, historyBytesMax: 200_000 } };
    const { appliedPerEvent } = await heal(regions, tight, 2_000);
    expect(appliedPerEvent).toBeLessThanOrEqual(2.5);
  });
});
