import { describe, expect, it } from 'vitest';
import { boundedCounter, counter } from '@atoll/core/crdt/policies.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import type { Level } from '@atoll/core/sessions/level.js';
import { likes, MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import type { EntityStore } from '../ports/stores/entity-store.js';

const typeOf = (name: string, more: Partial<EntityType>): [string, EntityType] => [
  name,
  { ...likes.get('likes')!, name, fields: new Map([['count', { policy: counter() }]]), ...more },
];
const types = new Map([
  ...likes,
  typeOf('line', { partitionBy: { idBefore: ':' } }),
  typeOf('stock', { fields: new Map([['count', { policy: boundedCounter({ min: 0 }) }]]) }),
]);
const wait = { maxWaitMillis: 5_000 };

/** Region us has two processes. `statements` has the their reads of entities and cursors. */
async function start() {
  const statements: string[] = [];
  const hooks = { states: (found: Awaited<ReturnType<EntityStore['states']>>) => Promise.resolve(found) };
  const world = await MemoryWorld.started({
    regions: ['us', 'eu'],
    shards: 8,
    types,
    regionsWithTwoProcesses: ['us'],
    observe: (region, ports) => {
      if (region !== 'us') return ports;
      const { log } = ports;
      const [states, unapplied, cursors] = [
        log.entities.states.bind(log.entities),
        log.shards.unapplied.bind(log.shards),
        log.shards.cursors.bind(log.shards),
      ];
      log.entities.states = async (...args) => (
        statements.push('states'),
        hooks.states(await states(...args))
      );
      log.shards.unapplied = (...args) => (statements.push('unapplied'), unapplied(...args));
      log.shards.cursors = () => (statements.push('cursors'), cursors());
      return ports;
    },
  });
  await world.clock.advance(10_000);
  const owners = await world.run(world.region('us').log.ownership.owners());
  /** Ids in one shard of the second process. */
  const idsOfOther = (type: string): readonly string[] => {
    const { shard } = owners.find(({ owner }) => owner === 'us-2')!;
    return Array.from({ length: 100 }, (_, at) => `e${at}`).filter((id) => world.shardOf(type, id) === shard);
  };
  const add = (region: string, type: string, id: string, by: number) =>
    world.region(region).commands.handle(world.incrementCommand(type, id, by), wait);
  return { world, statements, hooks, idsOfOther, add };
}

describe('a read of 500 entities that are not in memory', () => {
  const levels: readonly Level[] = [
    { kind: 'eventual' },
    { kind: 'session' },
    { kind: 'causal' },
    { kind: 'quorum' },
    { kind: 'bounded', maxMillis: 2_000, otherwise: 'fetch' },
  ];

  it.each([
    ['likes', 1],
    ['line', 2],
  ])('of the type %s takes %d of the snapshots, at each level', async (type, snapshots) => {
    const { world, statements, add } = await start();
    const refs = Array.from({ length: 500 }, (_, at) => ({ type, id: `o${at % 50}:${at}` }));
    const written = await world.run(Promise.all(refs.map(({ id }, at) => add('us#2', type, id, at + 1))));
    const session = world.region('us').sessions.combine(written.map(({ after }) => after));
    await world.restart('us');
    await world.clock.advance(10_000);
    for (const level of levels) {
      statements.length = 0;
      const read = await world.run(world.region('us').reader.readMany(refs, { ...wait, level, session }));
      expect(read.map(({ value }) => value?.count)).toEqual(refs.map((_, at) => at + 1));
      expect(statements.filter((one) => one !== 'cursors')).toHaveLength(snapshots);
      expect(statements.length).toBeLessThanOrEqual(8);
    }
  });
});

describe('in a shard of another process', () => {
  it('concurrent reads share one statement', async () => {
    const { world, statements, idsOfOther } = await start();
    statements.length = 0;
    await world.run(
      Promise.all(
        idsOfOther('likes').map((id) => world.region('us').reader.read({ type: 'likes', id }, wait)),
      ),
    );
    expect(statements.filter((one) => one !== 'cursors')).toEqual(['states']);
  });

  it('a read of many entities waits for its session', async () => {
    const { world, idsOfOther, add } = await start();
    const refs = idsOfOther('likes').map((id) => ({ type: 'likes', id }));
    const { session } = await world.run(add('eu', 'likes', refs[1]!.id, 7));
    const read = await world.run(world.region('us').reader.readMany(refs, { ...wait, session }));
    expect(read[1]?.value).toMatchObject({ count: 7 });
  });

  it('no entity is older than one before it that was read after the snapshot', async () => {
    const { world, hooks, idsOfOther, add } = await start();
    const [first, second] = idsOfOther('likes') as [string, string];
    hooks.states = async (found) => {
      hooks.states = (later) => Promise.resolve(later);
      for (const id of [second, first]) await add('us#2', 'likes', id, 1);
      // As if an event of the first one had been pending at the snapshot.
      return found.map((one, at) => ({ ...one, hasUnapplied: at === 0 }));
    };
    const refs = [first, second].map((id) => ({ type: 'likes', id }));
    const read = await world.run(
      world.region('us').reader.readMany(refs, { ...wait, level: { kind: 'session' } }),
    );
    expect(read.map(({ value }) => value?.count)).toEqual([1, 1]);
  });

  it('a read shows received escrow, and a write converges, as in the owner', async () => {
    const { world, idsOfOther, add } = await start();
    const entity = { type: 'stock', id: idsOfOther('stock')[0]! };
    const { mutationId } = await world.run(add('eu', 'stock', entity.id, 50));
    await world.converged();
    await world.clock.advance(5_000);
    const shownBy = async (process: string) => ({
      value: (await world.run(world.region(process).reader.read(entity, wait))).value,
      state: (await world.run(world.region(process).history.writeStatus(mutationId)))?.state,
    });
    expect(await shownBy('us#2')).toEqual({
      value: { count: { value: 50, escrowHere: 25 } },
      state: 'converged',
    });
    expect(await shownBy('us')).toEqual(await shownBy('us#2'));
  });
});
