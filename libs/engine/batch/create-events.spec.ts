import { describe, expect, it } from 'vitest';
import { addWinsMap, lastWriterWins } from '@atoll/core/crdt/policies.js';
import type { StoredEvent } from '@atoll/core/events/event.js';
import { decodeStoredEvent } from '@atoll/core/events/event-codec.js';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import { entityTypeOf } from '@atoll/test/properties/make-event.js';
import type { Command, FieldOperation } from '../ports/commands.js';

const type = entityTypeOf({ title: lastWriterWins(), cells: addWinsMap(lastWriterWins()) }, 'update-wins');
const entity = { type: type.name, id: 'sheet' };
const regions = ['us', 'eu'];
const eventBytesMax = 2_000;

const setTitle = (value: string): FieldOperation => ({ field: 'title', op: 'set', value });
const setCell = (key: string, value: string): FieldOperation => ({
  field: 'cells',
  op: 'at',
  key,
  then: { op: 'set', value },
});

function submit(world: MemoryWorld, region: string, command: Partial<Command>): Promise<unknown> {
  return world.run(
    world
      .region(region)
      .commands.handle({ entity, kind: 'update', operations: [], ...command }, { maxWaitMillis: 5_000 }),
  );
}

/** Both regions send these commands during a network partition. The values of eu are later. */
async function withConflicts(
  commandsOf: (region: string) => readonly (readonly FieldOperation[])[],
): Promise<MemoryWorld> {
  const world = await MemoryWorld.started({
    regions,
    types: new Map([[type.name, type]]),
    shards: 1,
    limits: { eventBytesMax },
  });
  world.links.isolate('us', ['eu']);
  for (const region of regions) {
    for (const operations of commandsOf(region)) await submit(world, region, { operations });
    await world.clock.advance(10);
  }
  world.links.healAll();
  await world.converged();
  return world;
}

/** Sends a command to us. @returns its event, as eu has stored it */
async function eventOf(world: MemoryWorld, command: Partial<Command>): Promise<StoredEvent> {
  await submit(world, 'us', command);
  await world.converged();
  const { bytes, hash } = world.databases.get('eu')!.shard(0).events.get('us~1')!.at(-1)!;
  return { event: decodeStoredEvent(Buffer.from(bytes).toString())!, bytes, hash };
}

describe('a new event', () => {
  it('names the open conflicts at the places that it writes, and no others', async () => {
    const world = await withConflicts((region) => [
      [setTitle(region), setCell('a', region), setCell('b', region)],
    ]);
    const operations = [setCell('a', 'new')];
    expect((await eventOf(world, { operations })).event.met).toEqual([
      {
        fieldKey: 'cells:map(lww)',
        path: ['a'],
        kept: [{ actor: 'eu~1', seq: 1 }],
        lost: [{ actor: 'us~1', seq: 1 }],
      },
    ]);
    expect((await eventOf(world, { operations })).event.met).toBeUndefined();
  });

  it('names no conflict if it is an erasure', async () => {
    const world = await withConflicts((region) => [[setTitle(region)]]);
    expect((await eventOf(world, { kind: 'erase', note: 'request 7' })).event.met).toBeUndefined();
  });

  it('deletes a map with more conflicts than it can name, and counts the rest', async () => {
    const cells = 60;
    const world = await withConflicts((region) =>
      Array.from({ length: cells }, (_, at) => [setCell(`${at}`, region)]),
    );
    const { met = [], metOmitted } = (await eventOf(world, { kind: 'delete' })).event;
    expect(met.length).toBeGreaterThan(0);
    expect(metOmitted).toBe(2 * cells - met.flatMap(({ kept, lost }) => [...kept, ...lost]).length);
  });

  it.each([
    [40, 2],
    [4, undefined],
  ])(
    'is not too large because of its conflicts, with %i bytes left for them',
    async (bytesLeft, metOmitted) => {
      const world = await withConflicts((region) => [[setTitle(region), setCell('a', region)]]);
      const { bytes } = await eventOf(world, { operations: [setCell('b', '')] });
      const value = 'x'.repeat(eventBytesMax - bytes.length - bytesLeft);
      const written = eventOf(world, { operations: [setCell('a', value)] });
      expect(await written.then(({ event }) => event.metOmitted, String)).toBe(metOmitted);
    },
  );
});

it('counts an event once that becomes a side of conflicts, although no later write meets them', async () => {
  const world = await withConflicts((region) => [
    [setTitle(region), setCell('a', region)],
    [setCell(region, 'own')],
  ]);
  const counted = (): unknown =>
    regions.map((region) => world.telemetry.get(region)?.counts.get('conflicts_total'));
  expect(counted()).toEqual([1, 1]);
  await eventOf(world, { operations: [setTitle('new')] });
  expect(counted()).toEqual([1, 1]);
});
