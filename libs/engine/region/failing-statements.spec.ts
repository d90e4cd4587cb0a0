/**
 * A periodic job continues from its position after a failure, and a type that fails does not stop the later
 * types.
 */
import { describe, expect, it } from 'vitest';
import { boundedCounter, defineAtoll, entity, lastWriterWins } from '@atoll/schema';
import { MemoryWorld, type MemoryWorldOptions } from '@atoll/test/simulation/harness/memory-world.js';
import type { Command, FieldOperation } from '../ports/commands.js';
import { LogUnavailable, type Stores } from '../ports/event-log.js';
import type { ListScope } from '../ports/stores/entity-store.js';

const fields = { name: lastWriterWins(), units: boundedCounter({ min: 0 }) };
const expiring = entity({ fields, historyDays: 7, expires: true, indexes: { byName: { by: ['name'] } } });
const kept = entity({ fields });
const { entityTypes: types } = defineAtoll({
  entities: { first: expiring, second: expiring, lasting: kept, more: kept },
});
const short = { retentionCheckMillis: 250, watermarkMillis: 1_000, historyDayMillis: 1_000 };
/** Longer than 7 watermarks. */
const historyMillis = 14_000;

/** Starts a region in which some calls of one method time out. */
async function start<Subject extends keyof Stores>(
  subject: Subject,
  method: keyof Stores[Subject],
  timesOut: (...args: unknown[]) => boolean,
  options: Partial<MemoryWorldOptions> = {},
) {
  const world = await MemoryWorld.started({
    regions: ['us'],
    types,
    shards: 1,
    timing: new Map([['us', short]]),
    observe: (_region, ports) => {
      const store = ports.log[subject];
      const intact = (Reflect.get(store, method) as (...args: unknown[]) => Promise<unknown>).bind(store);
      const failing = (...args: unknown[]) =>
        timesOut(...args) ? Promise.reject(new LogUnavailable('statement timeout')) : intact(...args);
      Object.assign(store, { [method]: failing });
      return ports;
    },
    ...options,
  });
  const send = (command: Command) =>
    world.run(world.region('us').commands.handle(command, { maxWaitMillis: 5_000 }));
  const write = (
    type: string,
    id = '1',
    operation: FieldOperation = { field: 'units', op: 'increment', by: 3 },
  ) => send({ entity: { type, id }, kind: 'update', operations: [operation] });
  return { world, send, write, database: world.databases.get('us')! };
}

const isOfType =
  (type: string) =>
  (...args: unknown[]) =>
    JSON.stringify(args).includes(`"${type}"`);

describe('a type whose statement always times out', () => {
  it('does not stop the TTL of a later type', async () => {
    const { world, write, database } = await start('entities', 'listEntities', isOfType('first'));
    await write('second');
    await world.clock.advance(historyMillis);
    expect(database.entities.get('second/1')?.value).toBeNull();
  });

  it('does not stop the compaction of a later type', async () => {
    const { world, write, database } = await start('retention', 'entitiesIn', isOfType('first'));
    await write('second');
    await world.clock.advance(historyMillis);
    expect(database.baseSnapshots.has('second/1')).toBe(true);
  });

  it('does not stop the erasures of a later type, or its compaction', async () => {
    const { world, send, write, database } = await start('compaction', 'compactEvents', isOfType('lasting'));
    for (const type of ['lasting', 'more']) {
      await write(type);
      await send({ entity: { type, id: '1' }, kind: 'erase', operations: [] });
    }
    await world.clock.advance(3_000);
    await write('second');
    await world.clock.advance(historyMillis);
    expect([...database.baseSnapshots.keys()].sort()).toEqual(['more/1', 'second/1']);
  });

  it('does not stop the build of a later index', async () => {
    const { world } = await start('indexes', 'buildIndex', isOfType('first'));
    await world.clock.advance(1_000);
    const index = types.get('second')!.indexes!.get('byName')!;
    const query = world.region('us').log.indexes.queryIndex({ index, where: ['a'], order: 'asc', limit: 1 });
    expect(await world.run(query)).toMatchObject({ kind: 'page' });
  });

  it('does not keep the reservations of a later type after a restart', async () => {
    const { world, write } = await start('entities', 'listStates', isOfType('first'));
    await write('more');
    await write('more', '1', { field: 'units', op: 'reserve', by: 3, forMillis: 3_000 });
    await world.restart('us');
    await world.clock.advance(8_000);
    const read = world.region('us').reader.read({ type: 'more', id: '1' }, { maxWaitMillis: 5_000 });
    expect((await world.run(read)).value).toMatchObject({ units: { escrowHere: 3 } });
  });
});

it.each([
  ['TTL', 'listEntities', 'first'],
  ['bounded counters', 'listStates', 'lasting'],
] as const)('the scan for %s continues at the page that has failed', async (_, method, type) => {
  const positions: unknown[] = [];
  const timesOut = (...[name, after, , , scope]: unknown[]): boolean => {
    // The deletes with conflicts have a scan of their own.
    if ((scope as ListScope | undefined)?.which === 'conflicted') return false;
    if (name !== type || (positions.length === 0 && !after)) return false;
    return positions.push(after) === 1;
  };
  const { world, write } = await start('entities', method, timesOut);
  await write(type);
  await world.restart('us');
  await world.clock.until(() => positions.length >= 2, 'the scan has continued');
  expect(positions.slice(0, 2)).toEqual(['1', '1']);
});

it('TTL still deletes the entities before a page that always fails', async () => {
  const { world, write, database } = await start('entities', 'listEntities', (_, after) => after !== '');
  await write('first', 'z');
  await world.clock.advance(historyMillis);
  await write('first', 'a');
  await world.clock.advance(historyMillis);
  expect(database.entities.get('first/a')?.value).toBeNull();
});
