import { describe, expect, it } from 'vitest';
import { lastWriterWins, removeWinsSet } from '@atoll/core/crdt/policies.js';
import type { EntityType, Field } from '@atoll/core/entity/entity-type.js';
import { findAllConflicts } from '@atoll/core/conflicts/conflicts.js';
import { entityValue } from '@atoll/core/entity/entity-state.js';
import { rebuildFromLog } from '@atoll/core/entity/rebuild-from-log.js';
import { randomBelow } from '@atoll/test/properties/entity-histories.js';
import { MemoryWorld, type MemoryWorldOptions } from '@atoll/simulation/memory-world.js';
import type { Command, FieldOperation } from '../ports/service.js';

const regions = ['us', 'eu', 'ap'];
const entity = { type: 'person', id: '1' };
const options = { maxWaitMillis: 10_000 };

async function start(consistency: EntityType['consistency'], more: Partial<MemoryWorldOptions> = {}) {
  const fields = new Map<string, Field>([
    ['name', { policy: lastWriterWins() }],
    ['tags', { policy: removeWinsSet() }],
  ]);
  const person: EntityType = {
    name: 'person',
    schemaVersion: 1,
    onDelete: 'update-wins',
    consistency,
    fields,
  };
  const world = await MemoryWorld.started({
    regions,
    shards: 1,
    types: new Map([['person', person]]),
    ...more,
  });
  const send = (region: string, command: Omit<Command, 'entity'>) =>
    world.run(world.region(region).submit({ entity, caller: 'app', ...command }, options));
  const change = (region: string, operation: FieldOperation) =>
    send(region, { kind: 'update', operations: [operation] });
  return {
    world,
    person,
    send,
    change,
    name: (region: string, value: string) => change(region, { field: 'name', op: 'set', value }),
    erase: (region: string) => send(region, { kind: 'erase', operations: [], note: 'ticket 17' }),
    valueIn: async (region: string) => (await world.run(world.region(region).read(entity, options))).value,
  };
}

describe('an erasure', () => {
  it('wins over a concurrent change, and leaves no value in states, conflicts, the history and the past', async () => {
    const { world, name, change, erase, valueIn } = await start('eventual');
    world.links.isolate('us', ['eu', 'ap']);
    await name('us', 'Maria 1');
    await name('eu', 'Maria 2');
    const { dot } = await change('eu', { field: 'tags', op: 'remove', element: 'Maria 3' });
    world.links.healAll();
    await world.converged();
    expect(world.databases.get('ap')?.conflicts.size).toBe(1);
    world.links.isolate('us', ['eu', 'ap']);
    await erase('us');
    await name('us', 'Ada');
    await name('eu', 'Maria 4');
    await name('ap', 'Maria 5');
    world.links.healAll();
    await world.converged();
    for (const region of regions) {
      const process = world.region(region);
      expect(await valueIn(region)).toEqual({ name: 'Ada', tags: [] });
      expect(JSON.stringify([...(world.databases.get(region)?.entities.values() ?? [])])).not.toContain(
        'Maria',
      );
      expect(await world.run(process.conflicts({ entity, limit: 10 }))).toEqual([]);
      const history = await world.run(process.history(entity, { limit: 2 }));
      expect(history.map(({ event }) => event.kind)).toEqual(['update', 'delete']);
      const past = await world.run(process.readPast(entity, { before: { dot, shard: 0 } }, options));
      expect(past.value).toBeUndefined();
      const query = {
        type: 'person',
        period: { sinceMillis: 1, untilMillis: Infinity },
        limit: 9,
        bytesMax: 1e6,
      };
      const { entities } = await world.run(process.changedEntities(query, options));
      expect(entities).toMatchObject([{ past: { value: undefined, summary: { hasDelete: false } } }]);
    }
  });

  it.each([2, 1_000])(
    'leaves the conflicts of later events, if a batch reads %i events',
    async (rebuildEventsMax) => {
      let conflictCount = 0;
      for (let seed = 1; seed <= 12; seed += 1) {
        const { world, person, send, valueIn } = await start('eventual', { limits: { rebuildEventsMax } });
        const random = randomBelow(seed);
        for (let round = 0; round < 5; round += 1) {
          world.links.isolate('us', ['eu', 'ap']);
          for (let step = 0; step < 10; step += 1) {
            const kind = (['erase', 'delete'] as const)[random(round < 3 ? 10 : 40)] ?? 'update';
            const operations =
              kind === 'update' ? [{ field: 'name', op: 'set', value: `${round} ${step}` }] : [];
            const command = { kind, operations, mutationId: `key-${round}-${step}` } as const;
            await send(regions[random(3)]!, command);
            if (random(4) === 0) await send('us', command);
          }
          world.links.healAll();
          await world.clock.advance([15, 300, 3_000][random(3)]!);
        }
        await world.converged();
        await world.clock.until(
          () => [...world.databases.values()].every(({ shards }) => shards[0]?.unapplied.size === 0),
          'all events are applied',
        );
        const events = (await world.run(world.region('us').history(entity, { limit: 99 }))).map(
          ({ event }) => event,
        );
        const later = events.filter(({ erasure }) => erasure === undefined);
        const expected = findAllConflicts(person, later).map(({ field, low, high }) => ({
          field,
          low,
          high,
        }));
        conflictCount += expected.length;
        for (const region of regions) {
          const found = await world.run(world.region(region).conflicts({ entity, limit: 999 }));
          expect(
            new Set(found.map(({ field, low, high }) => ({ field, low, high }))),
            `seed ${seed}`,
          ).toEqual(new Set(expected));
          expect(await valueIn(region)).toEqual(entityValue(person, rebuildFromLog(person, later)));
        }
      }
      expect(conflictCount).toBeGreaterThan(0);
    },
  );

  it('of a strong entity is signed by the leader, and refuses a write from an earlier version', async () => {
    const { world, name, erase, send } = await start('strong');
    const { seen: observed } = await name('eu', 'Maria');
    const { session } = await erase('ap');
    for (const region of regions)
      expect(
        (await world.run(world.region(region).read(entity, { ...options, session }))).value,
      ).toBeUndefined();
    for (const region of regions)
      expect(await world.run(world.region(region).erasures(entity))).toMatchObject([
        { event: { note: 'ticket 17' }, isSigned: true },
      ]);
    const operations = [{ field: 'name', op: 'set', value: 'Maria' }];
    await expect(send('us', { kind: 'update', operations, observed })).rejects.toThrow('erased');
  });

  it('ends the quarantine of an event from a clock that was a year ahead', async () => {
    const { world, name, erase, valueIn } = await start('eventual', {
      skewMillis: new Map([['ap', 365 * 86_400_000]]),
    });
    const quarantined = (region: string) => world.run(world.region(region).quarantine(9));
    await name('ap', 'Maria');
    await world.clock.advance(5_000);
    expect(await quarantined('us')).toHaveLength(1);
    expect(await quarantined('eu')).toHaveLength(1);
    await erase('us');
    await name('us', 'Ada');
    await world.converged();
    for (const region of regions) {
      expect(await quarantined(region)).toEqual([]);
      expect(await valueIn(region)).toEqual({ name: 'Ada', tags: [] });
    }
    const states = regions.map((region) => world.databases.get(region)?.entities.get('person/1')?.state);
    expect(new Set(states).size).toBe(1);
  });
});
