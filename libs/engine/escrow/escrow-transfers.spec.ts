import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { formatDot } from '@atoll/core/clocks/dot.js';
import type { EntityType, Field } from '@atoll/core/entity/entity-type.js';
import { boundedCounter, lastWriterWins } from '@atoll/core/crdt/policies.js';
import type { Operation } from '@atoll/core/crdt/policy.js';
import { MemoryPeers } from '@atoll/adapters/memory/memory-peers.js';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import type { WriteOutcome } from '../ports/commands.js';
import { PeerUnavailable } from '../ports/peers.js';

const stockType: EntityType = {
  name: 'stock',
  schemaVersion: 1,
  onDelete: 'update-wins',
  consistency: 'eventual',
  fields: new Map<string, Field>([
    ['units', { policy: boundedCounter({ min: 0 }) }],
    ['name', { policy: lastWriterWins() }],
  ]),
};
const quotaType: EntityType = {
  ...stockType,
  name: 'quota',
  fields: new Map([['used', { policy: boundedCounter({ min: 0, max: 10 }) }]]),
};
const types = new Map([
  ['stock', stockType],
  ['quota', quotaType],
]);
const entity = { type: 'stock', id: 's' };

/** Units stay where they were added, until another region needs some. */
const started = (regions = ['eu', 'us', 'ap']): Promise<MemoryWorld> =>
  MemoryWorld.started({ regions, types, limits: { escrowSharesMax: 0 } });

function asking(
  world: MemoryWorld,
  region: string,
  operation: Operation & { readonly mutationId?: string },
  maxWaitMillis = 4_000,
): Promise<WriteOutcome> {
  const { mutationId, ...rest } = operation;
  return world.region(region).commands.handle(
    {
      entity,
      kind: 'update',
      operations: [{ field: 'units', ...rest }],
      ...(mutationId !== undefined && { mutationId }),
    },
    { maxWaitMillis },
  );
}

const change = (...args: Parameters<typeof asking>): Promise<WriteOutcome> => args[0].run(asking(...args));

async function read(world: MemoryWorld, region: string): Promise<unknown> {
  const { value } = await world.run(world.region(region).reader.read(entity, { maxWaitMillis: 1_000 }));
  return value?.['units'];
}

describe('new units of a bounded counter', () => {
  const regions = ['eu', 'us', 'ap'];
  const sharesIn = async (world: MemoryWorld): Promise<readonly number[]> => {
    await world.converged();
    await world.clock.advance(1_000);
    const values = regions.map((region) => read(world, region) as Promise<{ readonly escrowHere: number }>);
    return (await Promise.all(values)).map(({ escrowHere }) => escrowHere);
  };

  it.each([
    [3, [1, 1, 1]],
    [100, [34, 33, 33]],
  ])('are shared among the regions, so that each can sell some alone (%i units)', async (by, shares) => {
    const world = await MemoryWorld.started({ regions, types });
    await change(world, 'eu', { op: 'increment', by });
    expect(await sharesIn(world)).toEqual(shares);
  });

  it('are requested by a later sale, however many requests for shares had no response', async () => {
    const world = await MemoryWorld.started({ regions, types, limits: { escrowShortagesMax: 2 } });
    const requests = vi.spyOn(MemoryPeers.prototype, 'request');
    onTestFinished(() => requests.mockRestore());
    requests.mockRejectedValue(new PeerUnavailable('no response'));
    const operations = [{ field: 'units', op: 'increment', by: 9 }];
    for (const id of ['a', 'b', entity.id]) {
      const command = { entity: { ...entity, id }, kind: 'update', operations } as const;
      await world.run(world.region('eu').commands.handle(command, { maxWaitMillis: 500 }));
      await world.converged();
    }
    requests.mockRestore();
    expect(await sharesIn(world)).toEqual([9, 0, 0]);
    await change(world, 'us', { op: 'spend', by: 1 });
    expect(await read(world, 'us')).toMatchObject({ value: 8 });
  });

  it('are placed by the change that adds them, if it says so', async () => {
    const world = await MemoryWorld.started({ regions, types });
    const operations = [
      { field: 'units', op: 'increment', by: 8 },
      ...['us', 'ap'].map((to) => ({ field: 'units', op: 'transfer', to, by: 2 })),
    ];
    const command = { entity, kind: 'update', operations } as const;
    await world.run(world.region('eu').commands.handle(command, { maxWaitMillis: 500 }));
    expect(await sharesIn(world)).toEqual([4, 2, 2]);
  });
});

describe('escrow of a bounded counter', () => {
  it('is spent in its region without a request to others', async () => {
    const world = await started();
    await change(world, 'eu', { op: 'increment', by: 10 });
    world.links.isolate('eu', ['us', 'ap']);
    await change(world, 'eu', { op: 'spend', by: 10 }, 50);
    expect(await read(world, 'eu')).toEqual({ value: 0, escrowHere: 0 });
  });

  it('is requested from the region with the highest balance, and leaves the value unchanged', async () => {
    const world = await started();
    await change(world, 'eu', { op: 'increment', by: 100 });
    await change(world, 'us', { op: 'increment', by: 6 });
    await world.converged();
    await change(world, 'ap', { op: 'spend', by: 20 });
    await world.converged();
    const events = await world.run(world.region('ap').history.ofEntity(entity, { limit: 20 }));
    const transfers = events.filter(({ event }) => JSON.stringify(event.changes).includes('transfer'));
    expect(transfers.map(({ event }) => event.dot.actor)).toEqual(['eu~1']);
    for (const region of ['eu', 'us', 'ap']) expect(await read(world, region)).toMatchObject({ value: 86 });
  });

  it('is collected from several regions if none has enough', async () => {
    const world = await started();
    await change(world, 'eu', { op: 'increment', by: 4 });
    await change(world, 'us', { op: 'increment', by: 3 });
    await world.converged();
    await change(world, 'ap', { op: 'spend', by: 7 });
    expect(await read(world, 'ap')).toEqual({ value: 0, escrowHere: 0 });
  });

  it('is requested once for all waiting commands', async () => {
    const world = await started();
    await change(world, 'eu', { op: 'increment', by: 200 });
    await world.converged();
    await world.run(
      Promise.all(Array.from({ length: 40 }, () => asking(world, 'us', { op: 'spend', by: 1 }))),
    );
    expect(world.count('escrow_requests_total')).toBeLessThanOrEqual(3);
    expect(await read(world, 'us')).toMatchObject({ value: 160 });
  });

  it('is prefetched by a region that runs low', async () => {
    const world = await started();
    await change(world, 'eu', { op: 'increment', by: 300 });
    await world.converged();
    await change(world, 'us', { op: 'spend', by: 1 });
    await world.clock.advance(3_000);
    world.links.isolate('us', ['eu', 'ap']);
    await change(world, 'us', { op: 'spend', by: 60 }, 50);
    expect(await read(world, 'us')).toMatchObject({ value: 239 });
  });

  it('INV-12: is never overspent, and commands fail in time, while its holders are partitioned', async () => {
    const world = await started();
    await change(world, 'eu', { op: 'increment', by: 5 });
    await world.converged();
    world.links.isolate('us', ['eu', 'ap']);
    const began = world.clock.monotonicMillis();
    await expect(change(world, 'us', { op: 'spend', by: 1 }, 700)).rejects.toMatchObject({
      code: 'insufficient_escrow',
      message: expect.stringContaining('eu 5') as unknown,
    });
    const took = world.clock.monotonicMillis() - began;
    expect(took).toBeGreaterThan(600);
    expect(took).toBeLessThanOrEqual(750);
    // us may have spent its escrow, so eu can only spend its own, however long us is silent.
    await world.clock.advance(120_000);
    await change(world, 'eu', { op: 'spend', by: 5 });
    await expect(change(world, 'ap', { op: 'spend', by: 1 }, 300)).rejects.toMatchObject({
      code: 'insufficient_escrow',
    });
  });

  it('INV-12: is never revoked without an operator, however long its holder is silent', async () => {
    const world = await started();
    await change(world, 'us', { op: 'increment', by: 8 });
    await world.converged();
    world.links.isolate('us', ['eu', 'ap']);
    await world.clock.advance(600_000);
    await expect(change(world, 'eu', { op: 'spend', by: 1 }, 500)).rejects.toMatchObject({
      code: 'insufficient_escrow',
    });
    await change(world, 'us', { op: 'spend', by: 8 }, 50);
    expect(await read(world, 'us')).toEqual({ value: 0, escrowHere: 0 });
  });

  it('fails at once if no region has any', async () => {
    const world = await started();
    await change(world, 'eu', { op: 'increment', by: 1 });
    const began = world.clock.monotonicMillis();
    await expect(change(world, 'eu', { op: 'spend', by: 2 })).rejects.toMatchObject({
      code: 'insufficient_escrow',
    });
    expect(world.clock.monotonicMillis() - began).toBeLessThan(200);
  });

  it('fails at once if there is too little in all regions together, or in those that respond', async () => {
    const world = await started();
    await change(world, 'eu', { op: 'increment', by: 5 });
    await world.converged();
    const rejection = async (by: number): Promise<readonly [number, unknown]> => {
      const began = world.clock.monotonicMillis();
      const error = await change(world, 'us', { op: 'spend', by }).catch((thrown: unknown) => thrown);
      return [world.clock.monotonicMillis() - began, error];
    };
    const insufficient = {
      code: 'insufficient_escrow',
      properties: { availableEverywhere: 5, regions: ['eu'] },
    };
    const [missing, tooMany] = await rejection(6);
    expect(tooMany).toMatchObject(insufficient);
    expect(missing).toBeLessThan(200);
    world.links.isolate('us', ['eu', 'ap']);
    await world.clock.advance(5_000);
    const [partitioned, outOfReach] = await rejection(1);
    // ap may have got some in the meantime.
    expect(outOfReach).toMatchObject({ ...insufficient, properties: { regions: ['eu', 'ap'] } });
    expect(partitioned).toBeLessThan(200);
  });

  it('is transferred once if the request is retried after a lost response', async () => {
    const world = await started(['eu', 'us']);
    await change(world, 'eu', { op: 'increment', by: 9 });
    await world.converged();
    // us receives the request, but eu receives neither the response nor the event.
    world.links.cut('eu', 'us');
    await expect(change(world, 'us', { op: 'spend', by: 3 }, 8_000)).rejects.toMatchObject({
      code: 'insufficient_escrow',
      message: expect.stringMatching(
        /regions: eu 9\. Responses to requests for escrow: eu no response\.$/,
      ) as unknown,
    });
    world.links.heal('eu', 'us');
    await world.clock.advance(500); // until the next heartbeat
    await change(world, 'us', { op: 'spend', by: 3 });
    await world.converged();
    const events = await world.run(world.region('eu').history.ofEntity(entity, { limit: 20 }));
    const transfers = events.filter(({ event }) => JSON.stringify(event.changes).includes('transfer'));
    expect(transfers).toHaveLength(1);
    expect(await read(world, 'us')).toMatchObject({ value: 6 });
  });

  it("cannot be spent until it is stable, if a command with another region's mutation id created it", async () => {
    const world = await started();
    world.links.isolate('us', ['eu', 'ap']);
    const born = world.newMutationId('us');
    await change(world, 'eu', { op: 'increment', by: 5, mutationId: born });
    expect(await read(world, 'eu')).toEqual({ value: 5, escrowHere: 0 });
    await expect(change(world, 'eu', { op: 'spend', by: 1 }, 300)).rejects.toMatchObject({
      code: 'insufficient_escrow',
    });
    await change(world, 'us', { op: 'increment', by: 5, mutationId: born });
    await change(world, 'us', { op: 'spend', by: 5 }, 100);
    for (const other of ['eu', 'ap']) {
      world.links.heal('us', other);
      world.links.heal(other, 'us');
    }
    await world.converged();
    for (const region of ['eu', 'us', 'ap'])
      expect(await read(world, region)).toEqual({ value: 0, escrowHere: 0 });
  });

  it('is claimed from the initial escrow, and usable once every region has received the claim', async () => {
    const world = await started();
    const quota = { type: 'quota', id: 'q' };
    const use = (region: string, by: number, maxWaitMillis = 5_000): Promise<WriteOutcome> =>
      world.run(
        world
          .region(region)
          .commands.handle(
            { entity: quota, kind: 'update', operations: [{ field: 'used', op: 'increment', by }] },
            { maxWaitMillis },
          ),
      );
    await use('eu', 4);
    await world.converged();
    await use('us', 6);
    await world.converged();
    await expect(use('ap', 1, 600)).rejects.toMatchObject({ code: 'insufficient_escrow' });
  });

  it('ends with a delete, and starts again once every region has received it', async () => {
    const world = await started();
    await change(world, 'eu', { op: 'increment', by: 5 });
    await world.converged();
    world.links.isolate('us', ['eu', 'ap']);
    await world.run(
      world.region('eu').commands.handle({ entity, kind: 'delete', operations: [] }, { maxWaitMillis: 500 }),
    );
    await expect(change(world, 'eu', { op: 'increment', by: 7 }, 400)).rejects.toMatchObject({
      code: 'not_yet_stable',
    });
    for (const other of ['eu', 'ap']) {
      world.links.heal('us', other);
      world.links.heal(other, 'us');
    }
    await change(world, 'eu', { op: 'increment', by: 7 });
    await world.converged();
    expect(await read(world, 'us')).toMatchObject({ value: 7 });
  });

  it('cannot be changed by clients with internal operations', async () => {
    const world = await started();
    await change(world, 'eu', { op: 'increment', by: 5 });
    for (const op of ['grant', 'claim', 'expire'])
      await expect(change(world, 'eu', { op, to: 'us~1', need: 5, want: 5 })).rejects.toMatchObject({
        code: 'unknown_operation',
      });
  });

  it('is transferred to another region by a client', async () => {
    const world = await started();
    await change(world, 'eu', { op: 'increment', by: 5 });
    await world.clock.advance(1_000);
    await change(world, 'eu', { op: 'transfer', to: 'ap', by: 5 });
    await world.converged();
    expect(await read(world, 'eu')).toEqual({ value: 5, escrowHere: 0 });
    expect(await read(world, 'ap')).toEqual({ value: 5, escrowHere: 5 });
    await expect(change(world, 'eu', { op: 'transfer', to: 'mars', by: 1 })).rejects.toMatchObject({
      code: 'invalid_value',
    });
  });

  it('cannot be spent while an event of the entity is quarantined', async () => {
    const world = await MemoryWorld.started({
      regions: ['eu', 'us'],
      types,
      skewMillis: new Map([['eu', 3_600_000]]),
    });
    await change(world, 'us', { op: 'increment', by: 5 });
    await change(world, 'eu', { op: 'increment', by: 1 });
    await world.clock.until(() => world.storedOf('us', 'eu', 'stock', 's') === 1, 'us stores it');
    await expect(change(world, 'us', { op: 'spend', by: 1 }, 200)).rejects.toMatchObject({
      code: 'entity_quarantined',
    });
  });
});

describe('reservations', () => {
  const id = ({ dot, shard }: WriteOutcome): string => formatDot(dot, shard);

  it('hold units until they are confirmed or cancelled', async () => {
    const world = await started();
    await change(world, 'eu', { op: 'increment', by: 5 });
    const first = await change(world, 'eu', { op: 'reserve', by: 2, forMillis: 60_000 });
    const second = await change(world, 'eu', { op: 'reserve', by: 3, forMillis: 60_000 });
    expect(await read(world, 'eu')).toEqual({ value: 0, escrowHere: 0, reserved: 5 });
    await change(world, 'eu', { op: 'confirm', reservation: id(first) });
    await change(world, 'eu', { op: 'cancel', reservation: id(second) });
    await world.converged();
    expect(await read(world, 'us')).toEqual({ value: 3, escrowHere: 0 });
    await expect(change(world, 'eu', { op: 'cancel', reservation: id(first) })).rejects.toMatchObject({
      code: 'reservation_not_found',
    });
  });

  it('can be confirmed only by the region that made them', async () => {
    const world = await started();
    await change(world, 'eu', { op: 'increment', by: 5 });
    const made = await change(world, 'eu', { op: 'reserve', by: 2, forMillis: 60_000 });
    await world.converged();
    await expect(change(world, 'us', { op: 'confirm', reservation: id(made) })).rejects.toMatchObject({
      code: 'reservation_in_other_region',
    });
  });

  it('are not found if they were never made, whichever actor they name', async () => {
    const world = await started();
    await change(world, 'eu', { op: 'increment', by: 5 });
    await expect(change(world, 'eu', { op: 'confirm', reservation: 'eu~never:1:1' })).rejects.toMatchObject({
      code: 'reservation_not_found',
      message: expect.stringContaining('was lost with the database') as unknown,
    });
  });

  it('cannot be confirmed after they have expired, even before they are cancelled', async () => {
    const world = await started();
    await change(world, 'eu', { op: 'increment', by: 5 });
    const made = await change(world, 'eu', { op: 'reserve', by: 5, forMillis: 1_000 });
    const process = world.region('eu');
    const confirmed = process.commands.handle(
      {
        entity,
        kind: 'update',
        operations: [
          { field: 'units', op: 'increment', by: 1 },
          { field: 'units', op: 'confirm', reservation: id(made) },
        ],
      },
      { maxWaitMillis: 100 },
    );
    world.setSkew('eu', 1_000);
    await expect(world.run(confirmed)).rejects.toMatchObject({
      code: 'reservation_not_found',
      message: expect.stringContaining('expired') as unknown,
    });
  });

  it('are cancelled by the region that made them when they expire', async () => {
    const world = await started();
    await change(world, 'eu', { op: 'increment', by: 5 });
    const made = await change(world, 'eu', { op: 'reserve', by: 5, forMillis: 2_000 });
    await world.clock.advance(5_000);
    await expect(change(world, 'eu', { op: 'confirm', reservation: id(made) })).rejects.toMatchObject({
      code: 'reservation_not_found',
    });
    await world.converged();
    expect(await read(world, 'us')).toEqual({ value: 5, escrowHere: 0 });
    expect(await read(world, 'eu')).toEqual({ value: 5, escrowHere: 5 });
  });
});
