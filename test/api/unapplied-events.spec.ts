import { beforeAll, describe, expect, it } from 'vitest';
import { counter } from '@atoll/core/crdt/policies.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import { readCall } from '@atoll/region/operations/call.js';
import type { RequestContext } from '@atoll/region/operations/request-context.js';
import { appliedOtherwise, MemoryWorld } from '../simulation/harness/memory-world.js';
import { buildControllers } from './build-controllers.js';

const likes: EntityType = {
  name: 'likes',
  schemaVersion: 1,
  onDelete: 'update-wins',
  consistency: 'eventual',
  fields: new Map([['count', { policy: counter() }]]),
};
const votes: EntityType = { ...likes, name: 'votes' };
const types = new Map([likes, votes].map((type) => [type.name, type]));

function listIn(world: MemoryWorld, region: string, type: string, session: string): Promise<unknown> {
  const api = buildControllers(world.region(region), ['us', 'eu']);
  const context = { level: { kind: 'session' }, session, maxWaitMillis: 60_000 } as RequestContext;
  return world.run(
    api.handlers.execute(readCall('ListEntities', context, { path: { type }, query: { limit: 10 } })),
  );
}

/** us and eu declare votes differently, so eu has quarantined the event of us. */
describe('one quarantined event', () => {
  let world: MemoryWorld;
  let session: string;
  const quarantinedDot = 'us~1:0:1';

  beforeAll(async () => {
    const releases = new Map([['eu', appliedOtherwise(types, 'votes')]]);
    world = await MemoryWorld.started({ regions: ['us', 'eu'], types, shards: 1, releases });
    const change = async (type: string, before?: string): Promise<string> => {
      const command = { ...world.incrementCommand(type, '1', 1), ...(before && { session: before }) };
      return (await world.run(world.region('us').commands.handle(command, { maxWaitMillis: 1_000 }))).session;
    };
    session = await change('likes', await change('votes'));
    await world.clock.until(() => world.storedOf('eu', 'us', 'likes', '1') === 2, 'eu stores both events');
  });

  it('does not stop lists of other types', async () => {
    const began = world.clock.monotonicMillis();
    await expect(listIn(world, 'eu', 'likes', session)).resolves.toMatchObject({
      body: { entities: [{ id: '1', value: { count: 1 } }] },
    });
    expect(world.clock.monotonicMillis() - began).toBeLessThan(1_000);
  });

  it('fails a list of its own type at once, as a read of its entity does', async () => {
    const began = world.clock.monotonicMillis();
    await expect(listIn(world, 'eu', 'votes', session)).rejects.toMatchObject({
      code: 'entity_quarantined',
      message: expect.stringContaining(quarantinedDot) as unknown,
    });
    expect(world.clock.monotonicMillis() - began).toBeLessThan(1_000);
  });

  it('ends no barrier, which names it as quarantined', async () => {
    const barrier = await world.run(world.region('us').barriers.create());
    const state = await world.run(world.region('eu').barriers.wait(barrier, { maxWaitMillis: 60_000 }));
    expect(state).toEqual({
      reached: true,
      missing: [],
      quarantined: [quarantinedDot],
    });
  });
});

describe('an undecided event in a partitioned region', () => {
  it('stops only lists of its own type', async () => {
    const strongVotes: EntityType = { ...votes, consistency: 'strong', acks: 'local' };
    const world = await MemoryWorld.started({
      regions: ['us', 'eu'],
      types: new Map([...types, ['votes', strongVotes]]),
      shards: 1,
    });
    const change = async (type: string, acks: 'local' | 'majority'): Promise<string> => {
      const command = world.incrementCommand(type, '1', 1);
      return (await world.run(world.region('us').commands.handle(command, { maxWaitMillis: 10_000, acks })))
        .session;
    };
    await change('votes', 'majority');
    await world.run(world.region('us').leaderAdmin.handover(0, 'us', false));
    world.links.isolate('us', ['eu']);
    await change('votes', 'local');
    const session = await change('likes', 'local');
    await expect(listIn(world, 'us', 'likes', session)).resolves.toMatchObject({
      body: { entities: [{ id: '1' }] },
    });
    await expect(listIn(world, 'us', 'votes', session)).rejects.toMatchObject({ code: 'not_caught_up' });
  });
});
