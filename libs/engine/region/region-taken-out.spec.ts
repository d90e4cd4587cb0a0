import { describe, expect, it } from 'vitest';
import type { EntityType, Field } from '@atoll/core/entity/entity-type.js';
import { boundedCounter, lastWriterWins } from '@atoll/core/crdt/policies.js';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import { strongType } from '@atoll/test/simulation/harness/strong-type.js';
import { removeIn } from '@atoll/test/simulation/harness/world-steps.js';
import type { MembershipChangeResult } from '../consensus/membership-admin.js';
import type { FieldOperation, WriteOutcome } from '../ports/commands.js';
import { silenceMillisMax } from '../replication/peer-tracker.js';

const stock: EntityType = {
  name: 'stock',
  schemaVersion: 1,
  onDelete: 'update-wins',
  consistency: 'eventual',
  fields: new Map<string, Field>([['units', { policy: boundedCounter({ min: 0 }) }]]),
};
const payment = strongType('payment', { fields: { state: { policy: lastWriterWins() } } });
const types = new Map([stock, payment].map((type) => [type.name, type]));

const started = (regions = ['us', 'eu', 'ap']): Promise<MemoryWorld> =>
  MemoryWorld.started({ regions, types, shards: 2, limits: { escrowSharesMax: 0 } });

function change(
  world: MemoryWorld,
  region: string,
  type: string,
  operation: FieldOperation,
  maxWaitMillis = 5_000,
): Promise<WriteOutcome> {
  const command = { entity: { type, id: '1' }, kind: 'update', operations: [operation] } as const;
  return world.run(world.region(region).commands.handle(command, { maxWaitMillis }));
}

async function unitsIn(world: MemoryWorld, region: string): Promise<unknown> {
  const { value } = await world.run(
    world.region(region).reader.read({ type: 'stock', id: '1' }, { maxWaitMillis: 1_000 }),
  );
  return value?.units;
}

describe('a region that was taken out of the settings', () => {
  it('leaves its strong shards to the others', async () => {
    const world = await started();
    for (const shard of [0, 1]) await world.run(world.region('eu').leaderAdmin.handover(shard, 'eu', false));
    await change(world, 'eu', 'payment', { field: 'state', op: 'set', value: 'paid' });
    await world.converged();
    await world.takeOut('eu');
    for (const region of ['us', 'ap']) {
      const options = { level: { kind: 'strong' }, maxWaitMillis: 10_000 } as const;
      const read = await world.run(world.region(region).reader.read({ type: 'payment', id: '1' }, options));
      expect(read.value).toEqual({ state: 'paid' });
    }
  });

  it('keeps its units until an operator revokes them, and a rejected command says so', async () => {
    const world = await started();
    await change(world, 'eu', 'stock', { field: 'units', op: 'increment', by: 30 });
    await change(world, 'us', 'stock', { field: 'units', op: 'increment', by: 5 });
    await world.converged();
    await world.takeOut('eu');
    const began = world.clock.monotonicMillis();
    await expect(change(world, 'us', 'stock', { field: 'units', op: 'spend', by: 6 })).rejects.toMatchObject({
      code: 'insufficient_escrow',
      message: expect.stringContaining('atoll escrow revoke --from eu') as unknown,
    });
    expect(world.clock.monotonicMillis() - began).toBeLessThan(1_000);

    const revoke = () => world.run(world.region('ap').escrowAdmin.revoke('eu', true));
    await expect(revoke()).rejects.toMatchObject({ code: 'precondition_failed' });
    await world.clock.advance(silenceMillisMax);
    await removeIn(world, ['us', 'ap'], 'eu');
    await expect(revoke()).resolves.toMatchObject({
      counters: [{ actor: 'eu~1', spend: 30, done: true }],
    });
    await world.converged();
    await change(world, 'us', 'stock', { field: 'units', op: 'spend', by: 35 });
    await world.converged();
    expect(await unitsIn(world, 'ap')).toEqual({ value: 0, escrowHere: 0 });
    expect(await revoke()).toMatchObject({ counters: [] });
  });

  it('also loses units that came with an idempotency key of a client', async () => {
    const world = await started();
    const restock = { field: 'units', op: 'increment', by: 30 };
    const command = { entity: { type: 'stock', id: '1' }, kind: 'update', operations: [restock] } as const;
    const options = { maxWaitMillis: 5_000 };
    await world.run(world.region('eu').commands.handle({ ...command, mutationId: 'restock 17' }, options));
    await world.converged();
    await world.takeOut('eu');
    await world.clock.advance(silenceMillisMax);
    await removeIn(world, ['us', 'ap'], 'eu');
    await world.run(world.region('ap').escrowAdmin.revoke('eu', true));
    await world.converged();
    await change(world, 'us', 'stock', { field: 'units', op: 'spend', by: 30 });
    expect(await unitsIn(world, 'us')).toMatchObject({ value: 0 });
  });

  it('can be removed from the voters of strong shards afterwards', async () => {
    const world = await started(['us', 'eu', 'ap', 'sa']);
    const change = (kind: 'add' | 'remove', region: string): Promise<MembershipChangeResult> =>
      world.run(
        world
          .region('us')
          .membershipAdmin.change(
            kind === 'add' ? { kind, region, isWitness: false } : { kind, region, isStopped: false },
            { dryRun: false, maxWaitMillis: 20_000 },
          ),
      );
    await change('remove', 'sa');
    await world.converged();
    await world.takeOut('eu');
    expect((await change('remove', 'eu')).after.voters).toEqual(['ap', 'us']);
    await expect(change('add', 'eu')).rejects.toMatchObject({ code: 'invalid_request' });
    await expect(change('remove', 'xx')).rejects.toMatchObject({ code: 'invalid_request' });
  });

  it('is no voter any more if the voters were never changed, and its removal changes nothing', async () => {
    const world = await started();
    await world.takeOut('eu');
    const removal = { kind: 'remove', region: 'eu', isStopped: false } as const;
    const result = await world.run(
      world.region('us').membershipAdmin.change(removal, { dryRun: false, maxWaitMillis: 20_000 }),
    );
    expect(result).toMatchObject({ after: { voters: ['ap', 'us'] }, isApplied: false });
  });

  it.for([
    ['follow the settings', []],
    ['were changed before', ['ap']],
  ] as const)('can be removed as the leader and one of two voters that %s', async ([, others]) => {
    const world = await started(['us', 'eu', ...others]);
    const removeVoter = (region: string, isStopped: boolean): Promise<MembershipChangeResult> =>
      world.run(
        world
          .region('us')
          .membershipAdmin.change(
            { kind: 'remove', region, isStopped },
            { dryRun: false, maxWaitMillis: 20_000 },
          ),
      );
    for (const region of others) await removeVoter(region, false);
    await world.clock.advance(10_000);
    for (const shard of [0, 1]) await world.run(world.region('eu').leaderAdmin.handover(shard, 'eu', false));
    await change(world, 'eu', 'payment', { field: 'state', op: 'set', value: 'paid' });
    await world.converged();
    await world.takeOut('eu');
    expect((await removeVoter('eu', true)).after.voters).toEqual(['us']);
    await change(world, 'us', 'payment', { field: 'state', op: 'set', value: 'refunded' }, 20_000);
  });

  it('keeps the sessions that began there', async () => {
    const world = await started();
    const written = await change(world, 'eu', 'stock', { field: 'units', op: 'increment', by: 1 });
    await world.converged();
    await world.takeOut('eu');
    const options = { session: written.session, maxWaitMillis: 1_000 };
    const { value } = await world.run(world.region('us').reader.read({ type: 'stock', id: '1' }, options));
    expect(value).toMatchObject({ units: { value: 1 } });
  });
});
