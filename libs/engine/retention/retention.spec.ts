import { describe, expect, it, vi } from 'vitest';
import { emptyVector } from '@atoll/core/clocks/version-vector.js';
import { OperatingError } from '@atoll/core/errors.js';
import {
  addWinsMap,
  counter,
  defineAtoll,
  entity as entityOf,
  lastWriterWins,
  multiValue,
} from '@atoll/schema';
import { removeEvents, type ShardTable } from '@atoll/adapters/memory/memory-database.js';
import { MemoryWorld, type MemoryWorldOptions } from '@atoll/test/simulation/harness/memory-world.js';
import { MemoryEventStore } from '@atoll/adapters/memory/stores/memory-event-store.js';
import type { Command, FieldOperation } from '../ports/commands.js';
import { LogUnavailable } from '../ports/event-log.js';

const fields = { count: counter(), name: multiValue(), titles: addWinsMap(lastWriterWins()) };
const { entityTypes: types } = defineAtoll({
  entities: {
    note: entityOf({ fields, historyDays: 7 }),
    page: entityOf({ fields }),
  },
});
const regions = ['us', 'eu'];
const note = { type: 'note', id: 'a' };
const wait = { maxWaitMillis: 5_000 };
const increment = { field: 'count', op: 'increment', by: 1 };
/** Longer than 7 watermarks. */
const historyMillis = 8_000;

function start(options: Partial<MemoryWorldOptions> = {}): Promise<MemoryWorld> {
  const short = { retentionCheckMillis: 250, watermarkMillis: 500, historyDayMillis: 500 };
  const timing = new Map(regions.map((region) => [region, short]));
  return MemoryWorld.started({ regions, types, shards: 1, timing, ...options });
}

function write(world: MemoryWorld, region: string, operation: FieldOperation, more: Partial<Command> = {}) {
  const command = { entity: note, kind: 'update', operations: [operation], caller: 'shop', ...more } as const;
  return world.run(world.region(region).commands.handle(command, wait));
}

const valueIn = async (world: MemoryWorld, region: string) =>
  (await world.run(world.region(region).reader.read(note, wait))).value;

const storedIn = (world: MemoryWorld, region: string, key = 'note/a'): number =>
  world.databases.get(region)!.shard(0).histories.get(key)?.length ?? 0;

const problemsOf = async (world: MemoryWorld, region: string): Promise<string> =>
  (await world.run(world.region(region).status.read())).problems.map(({ problem }) => problem).join();

/** Both regions write while they are partitioned from each other. */
async function apart(world: MemoryWorld, inRegion: (region: string) => Promise<unknown>): Promise<void> {
  world.links.isolate('us', ['eu']);
  for (const region of regions) await inRegion(region);
  world.links.healAll();
  await world.converged();
}

async function conflictsIn(world: MemoryWorld, region: string, state: 'open' | 'past' = 'open') {
  return (await world.run(world.region(region).conflicts.page({ state, limit: 9 }))).conflicts;
}

describe('retention', () => {
  it.each([5, 40])(
    'compacts at once the events of the %i days before a history that is declared later',
    async (days) => {
      const releases = new Map([
        ['us', defineAtoll({ entities: { note: entityOf({ fields }) } }).entityTypes],
      ]);
      const world = await start({ regions: ['us'], releases });
      const watermarks = () => world.databases.get('us')!.shard(0).watermarks;
      for (let day = 0; day < days + 30; day += 1) {
        await write(world, 'us', increment);
        const newest = watermarks().at(-1);
        await world.clock.until(() => watermarks().at(-1) !== newest, 'a day has passed');
      }
      releases.set(
        'us',
        defineAtoll({ entities: { note: entityOf({ fields, historyDays: 30 }) } }).entityTypes,
      );
      await world.restart('us');
      // One round of retention, and less than a day.
      await world.clock.advance(300);
      expect([storedIn(world, 'us'), watermarks().length]).toEqual([30, days + 30]);
      expect((await valueIn(world, 'us'))?.count).toBe(days + 30);
    },
  );

  it('expires no entity early, although the wall clock jumps back and forth', async () => {
    const note = entityOf({ fields, historyDays: 7, expires: true });
    const releases = new Map([['us', defineAtoll({ entities: { note } }).entityTypes]]);
    const world = await start({ regions: ['us'], releases });
    await write(world, 'us', increment);
    // Six days pass.
    for (let jump = 1; jump <= 12; jump += 1) {
      world.setSkew('us', (jump % 2) * 3_600_000);
      await world.clock.advance(250);
    }
    expect((await valueIn(world, 'us'))?.count).toBe(1);
    await world.clock.advance(historyMillis);
    expect((await valueIn(world, 'us'))?.count).toBeUndefined();
  });

  it('is at most one watermark ahead, although each restart changes the wall clock', async () => {
    const world = await start({ regions: ['us'] });
    const count = () => world.databases.get('us')!.shard(0).watermarks.length;
    await world.clock.until(() => count() === 1, 'the first watermark is stored');
    const beganMillis = world.clock.monotonicMillis();
    for (let restart = 1; restart <= 12; restart += 1) {
      world.setSkew('us', (restart % 2) * 1_000);
      await world.restart('us');
      await world.clock.advance(260);
    }
    const intervals = (world.clock.monotonicMillis() - beganMillis) / 500;
    expect(count() - 1).toBeLessThanOrEqual(intervals + 1);
  });

  it('reports an entity that cannot expire because its state is damaged, until its repair', async () => {
    const releases = new Map([['us', types]]);
    const world = await start({ regions: ['us'], releases });
    await write(world, 'us', increment);
    // Compaction passes the entity, and does not read it again.
    await world.clock.advance(historyMillis);
    const { entities } = world.databases.get('us')!;
    const row = entities.get('note/a')!;
    entities.set('note/a', { ...row, state: '{' });
    const expiring = entityOf({ fields, historyDays: 7, expires: true });
    releases.set('us', defineAtoll({ entities: { note: expiring } }).entityTypes);
    await world.restart('us');
    await world.clock.advance(historyMillis);
    expect(await problemsOf(world, 'us')).toMatch('note/a is damaged: its state cannot be decoded');
    entities.set('note/a', row);
    await world.clock.advance(historyMillis);
    expect([await valueIn(world, 'us'), await problemsOf(world, 'us')]).toEqual([undefined, '']);
  });

  it('compacts an event in time, although the numbers of an old watermark were raised', async () => {
    const world = await start();
    await world.clock.advance(historyMillis);
    await write(world, 'us', increment);
    await world.converged();
    const table = world.databases.get('us')!.shard(0);
    table.watermarks = table.watermarks.with(-6, {
      ...table.watermarks.at(-6)!,
      cursors: new Map([['us~1', 1]]),
    });
    await world.clock.advance(2_000);
    expect([storedIn(world, 'us'), await problemsOf(world, 'us')]).toEqual([1, '']);
    await world.clock.advance(historyMillis);
    expect([storedIn(world, 'us'), (await valueIn(world, 'us'))?.count]).toEqual([0, 1]);
  });

  it('compacts old events of types with a history, and a retried command counts once', async () => {
    const world = await start();
    for (const region of [...regions, ...regions]) await write(world, region, increment);
    await write(world, 'us', increment, { entity: { type: 'page', id: 'a' } });
    await world.clock.advance(2_000);
    expect(storedIn(world, 'us')).toBe(4);
    await world.clock.advance(historyMillis);
    expect([storedIn(world, 'us'), storedIn(world, 'eu'), storedIn(world, 'us', 'page/a')]).toEqual([
      0, 0, 1,
    ]);
    await world.restart('us');
    await world.clock.advance(4_000);
    const mutationId = world.newMutationId('us');
    await apart(world, (region) => write(world, region, increment, { mutationId }));
    for (const region of regions) expect(await valueIn(world, region)).toMatchObject({ count: 5 });
  });

  it('reads the short histories of many entities with one statement', async ({ onTestFinished }) => {
    const world = await start();
    const ids = Array.from({ length: 200 }, (_, at) => `${at}`);
    for (const id of ids) await write(world, 'us', increment, { entity: { type: 'note', id } });
    await world.converged();
    const reads = vi.spyOn(MemoryEventStore.prototype, 'entityEventRows');
    onTestFinished(() => reads.mockRestore());
    await world.clock.advance(historyMillis);
    expect(ids.filter((id) => storedIn(world, 'eu', `note/${id}`) > 0)).toEqual([]);
    expect(reads.mock.calls.length).toBeLessThanOrEqual(regions.length * Math.ceil(ids.length / 64));
  });

  it('compacts nothing that a region is missing, says why, and begins to count when it returns', async () => {
    const world = await start();
    await world.clock.advance(1_000);
    world.links.isolate('us', ['eu']);
    await write(world, 'us', increment);
    await world.clock.advance(historyMillis);
    expect(storedIn(world, 'us')).toBe(1);
    expect(await problemsOf(world, 'us')).toMatch(/Compaction is blocked.*region eu is unreachable/);
    world.links.healAll();
    await world.converged();
    await world.clock.advance(1_500);
    expect([storedIn(world, 'us'), await problemsOf(world, 'us')]).toEqual([1, '']);
    await world.clock.advance(historyMillis);
    expect(storedIn(world, 'us')).toBe(0);
  });

  it('keeps the event of a value that a client can overwrite unread, until the conflict is resolved', async () => {
    const world = await start();
    const name = (value: string) => ({ field: 'name', op: 'set', value });
    await write(world, 'us', name('Ann'));
    await write(world, 'us', increment);
    await world.clock.advance(historyMillis);
    expect(storedIn(world, 'eu')).toBe(1);
    const { seen } = await write(world, 'eu', name('Bo'), { observed: emptyVector });
    await world.converged();
    expect(await conflictsIn(world, 'us')).toMatchObject([{ sides: { length: 2 } }]);
    await write(world, 'eu', name('Cy'), { observed: seen });
    await world.clock.advance(historyMillis);
    expect([storedIn(world, 'us'), await conflictsIn(world, 'us')]).toEqual([1, []]);
  });

  it('leaves the values of the last days readable while the entity is written', async () => {
    const world = await start();
    const times: number[] = [];
    for (let count = 0; count < 24; count += 1) {
      await write(world, 'us', increment);
      times.push(world.clock.wallMillis());
      await world.clock.advance(500);
    }
    const countAt = async (index: number) =>
      (await world.run(world.region('eu').pointInTime.read(note, { atMillis: times[index]! }, wait))).value?.[
        'count'
      ];
    await expect(countAt(0)).rejects.toMatchObject({ code: 'history_compacted' });
    expect(await countAt(19).catch(String)).toBe(20);
  });

  const damages: Readonly<Record<string, (table: ShardTable) => unknown>> = {
    missing: (table) => removeEvents(table, note, ({ seq }) => seq === 2),
    changed: (table) => Object.assign(table.histories.get('note/a')![1]!, { hash: '0'.repeat(64) }),
    'no event': (table) => Object.assign(table.histories.get('note/a')![1]!, { bytes: new Uint8Array(1) }),
  };

  it.each(Object.keys(damages))('stops at an event that is %s', async (damage) => {
    const world = await start();
    for (let count = 0; count < 3; count += 1) await write(world, 'us', increment);
    await world.converged();
    damages[damage]!(world.databases.get('eu')!.shard(0));
    await world.clock.advance(historyMillis);
    expect(world.databases.get('eu')!.baseSnapshots.size).toBe(0);
    expect(await problemsOf(world, 'eu')).toMatch(/Compaction is blocked.* of note\/a/);
  });

  it('reports a compaction that the database fails each time', async () => {
    const compactEvents = () => Promise.reject(new LogUnavailable('statement timeout'));
    const world = await start({
      observe: (_region, ports) => {
        ports.log.compaction.compactEvents = compactEvents;
        return ports;
      },
    });
    await write(world, 'us', increment);
    await world.clock.advance(historyMillis);
    expect(await problemsOf(world, 'us')).toMatch(/Compaction is blocked.*statement timeout/);
  });

  it.each([
    ['watermarks', 'retention'],
    ['openErasures', 'erasures'],
  ] as const)(
    'reports a damaged row that `%s` meets, serves meanwhile, and continues after the repair',
    async (read, subject) => {
      let isDamaged = true;
      const world = await start({
        types: defineAtoll({ entities: { note: entityOf({ fields, historyDays: 7, expires: true }) } })
          .entityTypes,
        observe: (_region, ports) => {
          const store = ports.log[subject];
          const intact = (Reflect.get(store, read) as (...args: unknown[]) => Promise<unknown>).bind(store);
          const damaged = (...args: unknown[]) =>
            isDamaged ? Promise.reject(new OperatingError('internal', 'A row is damaged')) : intact(...args);
          Object.assign(store, { [read]: damaged });
          return ports;
        },
      });
      await write(world, 'us', increment);
      await world.clock.advance(historyMillis);
      expect(await problemsOf(world, 'us')).toMatch(/Compaction is blocked.*A row is damaged/);
      // Compaction needs the watermarks, but not the erasures.
      expect(storedIn(world, 'us') > 0).toBe(read === 'watermarks');
      await write(world, 'us', increment);
      isDamaged = false;
      await world.clock.until(() => storedIn(world, 'us') === 0, 'the events are compacted');
      expect(await problemsOf(world, 'us')).toBe('');
    },
  );

  it('accepts a write over an unread value whose event is missing, and names the entity when its conflict is listed', async () => {
    const world = await start();
    await write(world, 'us', { field: 'name', op: 'set', value: 'Ann' });
    await world.converged();
    removeEvents(world.databases.get('eu')!.shard(0), note, () => true);
    await world.restart('eu');
    await world.clock.advance(4_000);
    await write(world, 'eu', { field: 'name', op: 'set', value: 'Bo' }, { observed: emptyVector });
    await conflictsIn(world, 'eu');
    expect(await problemsOf(world, 'eu')).toMatch(/note\/a is damaged/);
    await write(world, 'eu', increment, { entity: { type: 'note', id: 'b' } });
  });
});

describe('a side of a conflict in a register, below the base snapshot,', () => {
  const title = (value: string) => ({ field: 'titles', op: 'at', key: 'en', then: { op: 'set', value } });
  const side = (value: string) => ({ changes: [{ field: 'titles', change: { at: 'en', then: { value } } }] });

  it('has its value if a write that had not read it comes after its compaction', async () => {
    const world = await start();
    await write(world, 'us', title('Bob'));
    await world.clock.advance(historyMillis);
    expect(storedIn(world, 'eu')).toBe(0);
    await write(world, 'eu', title('Ann'), { observed: emptyVector });
    const conflicts = [{ sides: [side('Ann'), { ...side('Bob'), kept: false }] }];
    await world.clock.advance(historyMillis);
    for (const region of regions) expect(await conflictsIn(world, region)).toMatchObject(conflicts);
    await write(world, 'eu', title('Eve'));
    expect(await conflictsIn(world, 'eu', 'past')).toMatchObject(conflicts);
    expect(await problemsOf(world, 'eu')).toBe('');
  });

  it.each(regions)('is damage if it is a missing concurrent write: of %s', async (missing) => {
    const world = await start();
    await apart(world, (region) => write(world, region, title(region)));
    await world.clock.advance(historyMillis);
    expect(world.databases.get('eu')!.baseSnapshots.size).toBe(1);
    removeEvents(world.databases.get('eu')!.shard(0), note, ({ actor }) => actor.startsWith(missing));
    await conflictsIn(world, 'eu');
    expect(await problemsOf(world, 'eu')).toMatch(/note\/a is damaged/);
  });
});

describe('a region that has compacted its own events', () => {
  it('does not take them for lost commits, and publishes the later ones', async () => {
    const timing = new Map([
      ['us', { retentionCheckMillis: 250, watermarkMillis: 500, historyDayMillis: 500 }],
    ]);
    const world = await start({ timing });
    await write(world, 'us', increment);
    await world.clock.advance(historyMillis);
    expect([storedIn(world, 'us'), storedIn(world, 'eu')]).toEqual([0, 1]);
    await world.run(world.region('us').stop());
    world.databases.get('us')!.shard(0).publishedOffsets.clear();
    await world.restart('us');
    await world.clock.advance(4_000);
    expect(world.region('us').lifecycle.rejection).toBeUndefined();
    await write(world, 'us', increment);
    await world.clock.advance(1_500);
    expect(world.region('us').lifecycle.rejection).toBeUndefined();
    expect([...world.databases.get('us')!.shard(0).publishedOffsets.values()]).toEqual([2, 2]);
  });
});
