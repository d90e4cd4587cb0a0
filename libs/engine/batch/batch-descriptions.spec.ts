import { expect, it } from 'vitest';
import { lastWriterWins } from '@atoll/core/crdt/policies.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import { MemoryEventLog } from '@atoll/adapters/memory/memory-event-log.js';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import { storedEventsOf } from '@atoll/test/simulation/harness/stored-events.js';
import { memoryOfEvents } from '../runtime/memory-size.js';

const fallback = 'x'.repeat(2_000);
const seat: EntityType = {
  name: 'seat',
  schemaVersion: 1,
  onDelete: 'update-wins',
  consistency: 'strong',
  partitionBy: { idBefore: ':' },
  fields: new Map([['guest', { policy: lastWriterWins(), fallback }]]),
};

async function started() {
  const world = await MemoryWorld.started({
    regions: ['us', 'eu', 'ap'],
    types: new Map([['seat', seat]]),
    shards: 1,
    limits: { eventBytesMax: 5_000, groupBytesMax: 5_000 },
  });
  /** Writes one seat for each length, atomically. */
  const write = (...lengths: number[]): Promise<unknown> => {
    const [first, ...also] = lengths.map((length, at) => ({
      entity: { type: 'seat', id: `row:${at}` },
      kind: 'update' as const,
      operations: [{ field: 'guest', op: 'set', value: 'y'.repeat(length) }],
    }));
    const command = { ...first!, ...(also.length > 0 && { also }) };
    return world.run(world.region('us').commands.handle(command, { maxWaitMillis: 10_000 }));
  };
  const storedInEu = async () => {
    await world.converged();
    const log = new MemoryEventLog(world.databases.get('eu')!);
    const seats = [0, 1, 2].map((at) => storedEventsOf(log, { type: 'seat', id: `row:${at}` }, 0));
    const events = (await Promise.all(seats)).flat();
    return events.sort((one, other) => one.dot.seq - other.dot.seq);
  };
  const described = async (): Promise<boolean[]> =>
    (await storedInEu()).map(({ description }) => description !== undefined);
  return { write, storedInEu, described };
}

it('leaves a description to the next event if it would make an event too large', async () => {
  const { write, described } = await started();
  for (const length of [4_000, 1, 2]) await write(length);
  expect(await described()).toEqual([false, true, false]);
});

it('leaves a description to the next event if it would make a group too large', async () => {
  const { write, described } = await started();
  await write(1_700, 1_700);
  await write(1);
  expect(await described()).toEqual([false, false, true]);
});

it('describes a field once in a group, and not in one that is rejected', async () => {
  const { write, described } = await started();
  await expect(write(1, 6_000)).rejects.toMatchObject({ code: 'too_large' });
  await write(1, 1, 1);
  expect(await described()).toEqual([true, false, false]);
});

it('counts a description for the memory that the cache keeps of an event', async () => {
  const { write, storedInEu } = await started();
  await write(1);
  expect(memoryOfEvents(await storedInEu())).toBeGreaterThan(fallback.length);
});
