import { afterEach, describe, expect, it, vi } from 'vitest';
import { boundedCounter, defineAtoll, entity } from '@atoll/schema';
import { MemoryEntityStore } from '@atoll/adapters/memory/stores/memory-entity-store.js';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import { sleep } from '../ports/clock.js';
import type { EscrowOperationResult } from './escrow-admin.js';
import { EscrowTransfers } from './escrow-transfers.js';

const fields = { units: boundedCounter({ min: 0 }) };
const { entityTypes: types } = defineAtoll({
  entities: { stock: entity({ fields }), seat: entity({ fields }) },
});
/** A single unit is not shared among the regions. */
const operations = [{ field: 'units', op: 'increment', by: 1 }];

afterEach(() => void vi.restoreAllMocks());

/** us has the units of `size` counters of two types, and eu those of one counter after them. */
async function start(size: number, adminPageRows: number) {
  const reads = vi.spyOn(MemoryEntityStore.prototype, 'listStates');
  const world = await MemoryWorld.started({ regions: ['us', 'eu'], types, limits: { adminPageRows } });
  const add = (region: string, type: string, id: string) =>
    world
      .region(region)
      .commands.handle({ entity: { type, id }, kind: 'update', operations }, { maxWaitMillis: 5_000 });
  await world.run(
    Promise.all(Array.from({ length: size }, (_, id) => add('us', id % 2 ? 'stock' : 'seat', `${id}`))),
  );
  await world.run(add('eu', 'stock', 'z'));
  await world.converged();
  await world.clock.advance(5_000);
  const withRows = async <T>(work: () => Promise<T>) => {
    reads.mockClear();
    const result = await world.run(work());
    return { result, rows: reads.mock.settledResults.flatMap(({ value }) => value).length };
  };
  const drain = async (from: string, to: string) => {
    const pages: (EscrowOperationResult & { rows: number })[] = [];
    do {
      const { result, rows } = await withRows(() =>
        world.region(from).escrowAdmin.drain(to, true, pages.at(-1)?.next),
      );
      pages.push({ ...result, rows });
    } while (pages.at(-1)?.next);
    return {
      rows: pages.map(({ rows }) => rows),
      done: pages.flatMap(({ counters }) => counters.map(({ done }) => done)),
    };
  };
  return { world, withRows, drain };
}

describe.each([40, 240])('with %i counters', (size) => {
  it('a drain moves all of them, and reads each once', async () => {
    const { rows, done } = await (await start(size, 10)).drain('us', 'eu');
    expect(done).toEqual(Array(size).fill(true));
    expect(Math.max(...rows)).toBe(10);
    expect(rows.reduce((sum, count) => sum + count)).toBe(size + 1);
  });

  it('a page ends also if the region has no units in it', async () => {
    const { rows, done } = await (await start(size, 2)).drain('eu', 'us');
    expect([Math.max(...rows), done]).toEqual([20, [true]]);
  });

  it('the status looks first where it has found units before', async () => {
    const { world, withRows } = await start(size, 10);
    const ask = () => withRows(() => world.region('us').escrowAdmin.hasEscrow('eu'));
    expect(await ask()).toEqual({ result: true, rows: size + 1 });
    expect(await ask()).toEqual({ result: true, rows: 1 });
  });
});

it('a drain leaves the transfers that it could not start to the next page', async () => {
  const { world, drain } = await start(40, 100);
  const transfer = EscrowTransfers.prototype.drain;
  vi.spyOn(EscrowTransfers.prototype, 'drain').mockImplementation(async function (
    this: EscrowTransfers,
    ...args
  ) {
    await sleep(world.clock, 2_000);
    return transfer.apply(this, args);
  });
  const { rows, done } = await drain('us', 'eu');
  expect([rows.length, done]).toEqual([2, Array(40).fill(true)]);
});
