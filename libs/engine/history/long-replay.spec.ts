import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import { like, likesIn } from '@atoll/test/simulation/harness/world-steps.js';
import { EntityLog } from '../entity-log/entity-log.js';

const entity = { type: 'likes', id: 'a' };
const deletion = { entity, kind: 'delete', operations: [] } as const;
const wait = { maxWaitMillis: 10_000 };
const ownLikes = 60;
const receivedLikes = 6;

/** Both regions have liked during a partition, and share two retried likes. Each long replay of us waits for `resume`. */
async function inLongReplay(historyBytesMax: number, { endsWithDelete = false } = {}) {
  const world = await MemoryWorld.started({
    regions: ['us', 'eu'],
    shards: 1,
    limits: { rebuildEventsMax: 4, checkpointEvents: 4, historyBytesMax },
  });
  world.links.isolate('us', ['eu']);
  const first = { mutationId: world.newMutationId('us') };
  const second = { mutationId: world.newMutationId('us') };
  for (const region of ['us', 'eu']) {
    await like(world, region, 'a', first);
    await like(world, region, 'a', second);
  }
  for (let count = 0; count < ownLikes; count += 1) await like(world, 'us');
  if (endsWithDelete) await like(world, 'us', 'a', deletion);
  for (let count = 0; count < receivedLikes; count += 1) await like(world, 'eu');

  const paused: (() => void)[] = [];
  const eventsInMemory: number[] = [];
  const replay = Reflect.get(EntityLog.prototype, 'replay');
  const replays = vi.spyOn(EntityLog.prototype, 'replay');
  onTestFinished(() => replays.mockRestore());
  replays.mockImplementation(async function (this: EntityLog, logged, goal, options) {
    if (options?.outline && !logged.present.seen.has('eu~1')) {
      eventsInMemory.push(options.history?.events.length ?? 0);
      await new Promise<void>((resolve) => paused.push(resolve));
    }
    return replay.call(this, logged, goal, options);
  });
  world.links.healAll();
  await world.clock.advance(5_000);
  expect(eventsInMemory).toHaveLength(1);
  const resume = async (): Promise<void> => {
    paused.shift()?.();
    await world.clock.advance(100);
  };
  return { world, resume, eventsInMemory };
}

async function finalLikes(world: MemoryWorld): Promise<unknown> {
  await world.clock.advance(5_000);
  expect(await likesIn(world, 'eu')).toBe(await likesIn(world, 'us'));
  return likesIn(world, 'us');
}

describe.each([
  ['fits into memory', 1_000_000, true],
  ['does not fit into memory', 100_000, false],
])('the long replay of a history that %s', (_name, bytesMax, isInMemory) => {
  it('accepts writes of the entity meanwhile, and merges them without another replay', async () => {
    const { world, resume, eventsInMemory } = await inLongReplay(bytesMax);
    await like(world, 'us');
    await resume();
    expect(await finalLikes(world)).toBe(2 + ownLikes + receivedLikes + 1);
    expect(eventsInMemory.map((events) => events > ownLikes)).toEqual([isInMemory]);
  });

  it('replays again for a delete that has seen only a part of the result', async () => {
    const { world, resume, eventsInMemory } = await inLongReplay(bytesMax);
    await like(world, 'us', 'a', deletion);
    await resume();
    await resume();
    expect(await finalLikes(world)).toBe(receivedLikes);
    expect(eventsInMemory).toHaveLength(2);
  });

  it('needs no other replay for a delete that repeats a recent one', async () => {
    const { world, resume, eventsInMemory } = await inLongReplay(bytesMax, { endsWithDelete: true });
    await like(world, 'us');
    await like(world, 'us', 'a', deletion);
    await resume();
    expect(await finalLikes(world)).toBe(receivedLikes);
    expect(eventsInMemory).toHaveLength(1);
  });

  it('accepts the writes of a busy entity also during the second replay', async () => {
    const { world, resume, eventsInMemory } = await inLongReplay(bytesMax);
    for (let count = 0; count < ownLikes; count += 1) await like(world, 'us');
    await like(world, 'us', 'a', deletion);
    await resume();
    await like(world, 'us', 'a', deletion);
    await resume();
    expect(await finalLikes(world)).toBe(receivedLikes);
    expect(eventsInMemory).toHaveLength(2);
  });

  it('delays only the commands of its entity during the second replay, and keeps their order', async () => {
    const { world, resume } = await inLongReplay(bytesMax);
    await like(world, 'us', 'a', deletion);
    await like(world, 'us');
    await resume();
    const held = [deletion, world.incrementCommand(entity.type, entity.id, 3)].map((command) =>
      world.region('us').commands.handle(command, wait),
    );
    await like(world, 'us', 'b');
    expect(await likesIn(world, 'us')).toBe(1);
    await resume();
    await world.run(Promise.all(held));
    expect(await finalLikes(world)).toBe(3);
  });
});
