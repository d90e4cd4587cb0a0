import { expect, test } from 'vitest';
import { formatDot } from '@atoll/core/clocks/dot.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import { boundedCounter } from '@atoll/core/crdt/policies.js';
import type { Operation } from '@atoll/core/crdt/policy.js';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import type { WriteOutcome } from '../ports/commands.js';

const stock: EntityType = {
  name: 'stock',
  schemaVersion: 1,
  onDelete: 'update-wins',
  consistency: 'eventual',
  fields: new Map([['units', { policy: boundedCounter({ min: 0 }) }]]),
};
const entity = { type: 'stock', id: 's' };
const regions = ['eu', 'us', 'ap'];

/** Units stay where they were added. */
const started = (): Promise<MemoryWorld> =>
  MemoryWorld.started({ regions, types: new Map([['stock', stock]]), limits: { escrowSharesMax: 0 } });

function change(
  world: MemoryWorld,
  operation: Operation,
  more: { readonly mutationId?: string } = {},
): Promise<WriteOutcome> {
  const operations = [{ field: 'units', ...operation }];
  const command = { entity, kind: 'update', operations, ...more } as const;
  return world.run(world.region('eu').commands.handle(command, { maxWaitMillis: 2_000 }));
}

async function read(world: MemoryWorld, region: string): Promise<unknown> {
  const { value } = await world.run(world.region(region).reader.read(entity, { maxWaitMillis: 1_000 }));
  return value?.['units'];
}

/** The database of eu returns to an earlier state, and joins. */
async function restore(world: MemoryWorld, restored = world.databases.get('eu')!.copy()): Promise<void> {
  await world.restore('eu', restored.withActor('eu~2', ['eu~1']));
  await world.clock.until(() => world.region('eu').lifecycle.rejection === undefined, 'eu has joined');
}

test('a region with a restored database sells the units that it had, and settles its reservations', async () => {
  const world = await started();
  await change(world, { op: 'increment', by: 10 });
  await world.converged();
  const snapshot = world.databases.get('eu')!.copy();
  const kept = await change(world, { op: 'reserve', by: 2, forMillis: 600_000 });
  await change(world, { op: 'reserve', by: 1, forMillis: 30_000 });
  await change(world, { op: 'spend', by: 3 });
  await world.converged();

  await restore(world, snapshot);
  expect(await read(world, 'eu')).toEqual({ value: 4, escrowHere: 4, reserved: 3 });
  const confirm = { op: 'confirm', reservation: formatDot(kept.dot, kept.shard) };
  await expect(change(world, confirm)).resolves.toMatchObject({ changed: true });
  await change(world, { op: 'spend', by: 4 });
  await expect(change(world, { op: 'spend', by: 1 })).rejects.toMatchObject({ code: 'insufficient_escrow' });
  await world.clock.advance(60_000);
  await world.converged();
  for (const region of regions) expect(await read(world, region)).toMatchObject({ value: 1 });
});

test('a restock that is retried after the restore counts once', async () => {
  const world = await started();
  const snapshot = world.databases.get('eu')!.copy();
  const { mutationId } = await change(world, { op: 'increment', by: 10 });
  await world.converged();
  await restore(world, snapshot);
  await change(world, { op: 'increment', by: 10 }, { mutationId });
  await world.converged();
  for (const region of regions) expect(await read(world, region)).toMatchObject({ value: 10 });
});

test('the units of a region with a new database cannot be revoked', async () => {
  const world = await started();
  await change(world, { op: 'increment', by: 10 });
  await world.converged();
  await restore(world);
  const revoked = world.region('us').escrowAdmin.revoke('eu', true);
  await expect(world.run(revoked)).rejects.toMatchObject({ code: 'precondition_failed' });
});
