import { describe, expect, it } from 'vitest';
import { formatDot } from '@atoll/core/clocks/dot.js';
import { boundedCounter } from '@atoll/core/crdt/policies.js';
import type { Operation } from '@atoll/core/crdt/policy.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import { OperatingError } from '@atoll/core/errors.js';
import { MemoryWorld, type MemoryWorldOptions } from '@atoll/test/simulation/harness/memory-world.js';
import { removeIn, returnTo, snapshotOf } from '@atoll/test/simulation/harness/world-steps.js';
import { sleep } from '../ports/clock.js';
import type { WriteOutcome } from '../ports/commands.js';
import { silenceMillisMax } from '../replication/peer-tracker.js';

const stock: EntityType = {
  name: 'stock',
  schemaVersion: 1,
  onDelete: 'update-wins',
  consistency: 'eventual',
  fields: new Map([['units', { policy: boundedCounter({ min: 0 }) }]]),
};
const entity = { type: 'stock', id: 's' };
const sale = { op: 'spend', by: 2 };

/** Each region has 3 units, which stay there until another region needs them. */
async function started(
  regions = ['eu', 'us', 'ap'],
  more: Partial<MemoryWorldOptions> = {},
): Promise<MemoryWorld> {
  const types = new Map([['stock', stock]]);
  const world = await MemoryWorld.started({
    regions,
    types,
    shards: 2,
    limits: { escrowSharesMax: 0 },
    ...more,
  });
  for (const region of regions) await change(world, region, { op: 'increment', by: 3 });
  await world.converged();
  await world.clock.advance(1_000);
  return world;
}

function change(
  world: MemoryWorld,
  region: string,
  operation: Operation,
  more: { readonly mutationId?: string } = {},
): Promise<WriteOutcome> {
  const operations = [{ field: 'units', ...operation }];
  const command = { entity, kind: 'update', operations, ...more } as const;
  return world.run(world.region(region).commands.handle(command, { maxWaitMillis: 2_000 }));
}

async function unitsIn(world: MemoryWorld, region: string): Promise<unknown> {
  const { value } = await world.run(world.region(region).reader.read(entity, { maxWaitMillis: 1_000 }));
  return value?.['units'];
}

/** @returns whether the escrow was revoked */
async function revoke(world: MemoryWorld, successor: string, holder = 'eu'): Promise<boolean> {
  try {
    const { counters } = await world.run(world.region(successor).escrowAdmin.revoke(holder, true));
    await world.clock.advance(1_000);
    return counters.some(({ done }) => done);
  } catch (error) {
    if (error instanceof OperatingError && error.code === 'precondition_failed') return false;
    throw error;
  }
}

/** Sells single units in each region until a sale is rejected. @returns how many were sold */
async function sellOut(world: MemoryWorld, regions: readonly string[]): Promise<number> {
  let sold = 0;
  for (const region of regions) {
    try {
      for (; ; sold += 1) await change(world, region, { op: 'spend', by: 1 });
    } catch (error) {
      expect(error).toMatchObject({ code: 'insufficient_escrow' });
    }
  }
  return sold;
}

/** eu is partitioned, and executes a command that no other region receives. @returns its mutation id */
async function executeAlone(
  world: MemoryWorld,
  operation: Operation,
  others = ['us', 'ap'],
): Promise<{ readonly mutationId: string }> {
  world.links.isolate('eu', others);
  const { mutationId } = await change(world, 'eu', operation);
  await world.clock.advance(silenceMillisMax + 1_000);
  return { mutationId };
}

const hasJoined = (world: MemoryWorld): Promise<void> =>
  world.clock.until(() => world.region('eu').lifecycle.rejection === undefined, 'eu has joined');

/** The Kafka cluster of eu still has the events of its destroyed database. */
async function joinEmpty(world: MemoryWorld, others = ['us', 'ap']): Promise<void> {
  await returnTo(world, world.emptyDatabase('eu'));
  world.links.reconnect('eu', others);
  await hasJoined(world);
  await world.converged();
}

const retries = [
  ['us', 'before'],
  ['us', 'after'],
  ['ap', 'before'],
  ['ap', 'after'],
] as const;

describe.each(retries)(
  'a sale of eu that is retried in %s %s ap revokes the escrow of eu',
  (region, when) => {
    /** @returns whether the escrow was revoked */
    async function retryAndRevoke(world: MemoryWorld, removal: () => Promise<unknown>): Promise<boolean> {
      const command = await executeAlone(world, sale);
      if (when === 'before') await change(world, region, sale, command);
      await removal();
      const isRevoked = await revoke(world, 'ap');
      if (when === 'after') await change(world, region, sale, command);
      return isRevoked;
    }

    const returns: Record<string, (world: MemoryWorld) => Promise<void>> = {
      'its Kafka': joinEmpty,
      async 'a restored database'(world) {
        await returnTo(world, snapshotOf(world, 'eu'));
        world.links.reconnect('eu', ['us', 'ap']);
        await hasJoined(world);
      },
      'a healed link': (world) => Promise.resolve(world.links.reconnect('eu', ['us', 'ap'])),
    };

    it.each(Object.entries(returns))(
      'INV-9: counts once if eu is not removed, and the first attempt returns through %s',
      async (_way, comeBack) => {
        const world = await started();
        const isRevoked = await retryAndRevoke(world, () => Promise.resolve());
        await comeBack(world);
        await world.converged();
        expect(sale.by + (await sellOut(world, ['us', 'ap', 'eu']))).toBe(9);
        expect(isRevoked).toBe(false);
      },
    );

    it.each(['us', 'ap'])('INV-9: counts once if only %s has removed eu', async (remover) => {
      const world = await started();
      const isRevoked = await retryAndRevoke(world, () =>
        world.run(world.region(remover).removalAdmin.remove('eu', { apply: true, waitMillis: 15_000 })),
      );
      await joinEmpty(world);
      expect(sale.by + (await sellOut(world, ['us', 'ap', 'eu']))).toBe(9);
      expect(isRevoked).toBe(false);
    });

    it('INV-9: counts once if eu is removed, also when it joins again and reads its Kafka', async () => {
      const world = await started();
      expect(await retryAndRevoke(world, () => removeIn(world, ['us', 'ap'], 'eu'))).toBe(true);
      const sold = sale.by + (await sellOut(world, ['us', 'ap']));
      expect(sold).toBe(9);
      await joinEmpty(world);
      expect(await sellOut(world, ['us', 'ap', 'eu'])).toBe(0);
      for (const one of ['us', 'ap', 'eu']) expect(await unitsIn(world, one)).toMatchObject({ value: 0 });
    });
  },
);

describe('the escrow of a lost region', () => {
  it('is listed before the removal, and the rejection names the command that removes the region', async () => {
    const world = await started();
    await executeAlone(world, sale);
    const us = world.region('us');
    expect(await world.run(us.escrowAdmin.revoke('eu', false))).toMatchObject({ counters: [{ spend: 3 }] });
    await expect(world.run(us.escrowAdmin.revoke('eu', true))).rejects.toMatchObject({
      code: 'precondition_failed',
      message: expect.stringContaining('atoll region remove eu') as unknown,
    });
  });

  it('INV-9: is revoked without a sale that only the Kafka of a third region had', async () => {
    const world = await started();
    world.links.isolate('eu', ['us']);
    const resume = world.pauseDeliveries('ap');
    world.links.isolate('ap', ['us']);
    const { mutationId } = await change(world, 'eu', sale);
    await world.clock.advance(100);
    world.links.isolate('eu', ['ap']);
    await change(world, 'us', sale, { mutationId });
    world.links.reconnect('ap', ['us']);
    await world.clock.advance(silenceMillisMax + 1_000);
    expect(await revoke(world, 'ap')).toBe(false);
    resume();
    await removeIn(world, ['us', 'ap'], 'eu');
    const { counters } = await world.run(world.region('ap').escrowAdmin.revoke('eu', true));
    expect(counters).toMatchObject([{ spend: 1, done: true }]);
    expect(sale.by + (await sellOut(world, ['us', 'ap']))).toBe(9);
  });

  it('INV-9: keeps a reservation that was retried in another region', async () => {
    const world = await started();
    const reserve = { op: 'reserve', by: 2, forMillis: 600_000 };
    const { dot, shard } = await change(world, 'ap', reserve, await executeAlone(world, reserve));
    expect(await revoke(world, 'ap')).toBe(false);
    await removeIn(world, ['us', 'ap'], 'eu');
    expect(await revoke(world, 'ap')).toBe(true);
    await change(world, 'ap', { op: 'confirm', reservation: formatDot(dot, shard) });
    await joinEmpty(world);
    expect(reserve.by + (await sellOut(world, ['us', 'ap', 'eu']))).toBe(9);
  });

  it('includes the units of transfers that did not arrive, in both directions', async () => {
    const world = await started();
    await executeAlone(world, { op: 'transfer', to: 'ap', by: 2 });
    await change(world, 'ap', { op: 'transfer', to: 'eu', by: 1 });
    await removeIn(world, ['us', 'ap'], 'eu');
    expect(await revoke(world, 'ap')).toBe(true);
    expect(await unitsIn(world, 'ap')).toEqual({ value: 9, escrowHere: 6 });
    await joinEmpty(world);
    expect(await sellOut(world, ['ap', 'eu', 'us'])).toBe(9);
  });

  it('INV-9: needs another removal after the region has joined again', async () => {
    const world = await started();
    await executeAlone(world, sale);
    await removeIn(world, ['us', 'ap'], 'eu');
    await joinEmpty(world);
    await change(world, 'ap', sale, await executeAlone(world, sale));
    const isRevoked = await revoke(world, 'ap');
    world.links.reconnect('eu', ['us', 'ap']);
    await world.converged();
    expect(sale.by + (await sellOut(world, ['us', 'ap', 'eu']))).toBe(9);
    expect(isRevoked).toBe(false);
  });

  it('INV-9: takes no sale of a removed region that was only partitioned', async () => {
    const world = await started();
    await change(world, 'ap', sale, await executeAlone(world, sale));
    await removeIn(world, ['us', 'ap'], 'eu');
    expect(await revoke(world, 'ap')).toBe(true);
    await change(world, 'eu', { op: 'spend', by: 1 });
    world.links.reconnect('eu', ['us', 'ap']);
    await world.clock.advance(10_000);
    expect(sale.by + (await sellOut(world, ['us', 'ap']))).toBe(9);
    expect(await unitsIn(world, 'us')).toMatchObject({ value: 0 });
  });

  it('INV-9: is revoked by the other one of two regions, after the removal', async () => {
    const world = await started(['eu', 'us']);
    await change(world, 'us', sale, await executeAlone(world, sale, ['us']));
    expect(await revoke(world, 'us')).toBe(false);
    await removeIn(world, ['us'], 'eu');
    expect(await revoke(world, 'us')).toBe(true);
    await joinEmpty(world, ['us']);
    expect(sale.by + (await sellOut(world, ['us', 'eu']))).toBe(6);
  });
});

describe('INV-12: the units of a removed region move once', () => {
  const four = ['eu', 'us', 'ap', 'sa'];

  async function removeEu(world: MemoryWorld, others = ['us', 'ap']): Promise<void> {
    world.links.isolate('eu', others);
    await world.clock.advance(silenceMillisMax + 1_000);
    await removeIn(world, others, 'eu');
    await world.clock.advance(1_000);
  }

  /**
   * The command that `atoll escrow revoke` submits. It can be decided some time after the checks of that
   * request.
   */
  function submitRevocation(world: MemoryWorld, region: string): Promise<WriteOutcome> {
    const command = {
      entity,
      kind: 'update',
      operations: [{ field: 'units', op: 'revoke', holder: 'eu~1' }],
    } as const;
    return world.region(region).commands.handle(command, { maxWaitMillis: 20_000 }, 'region');
  }

  const beginRemoval = (world: MemoryWorld, region: string, lost: string): Promise<unknown> =>
    world.run(world.region(region).removalAdmin.remove(lost, { apply: true, waitMillis: 15_000 }));

  it('in the first remaining region by name, and the other regions say so', async () => {
    const world = await started();
    await removeEu(world);
    await expect(world.run(world.region('us').escrowAdmin.revoke('eu', true))).rejects.toThrow('--region ap');
    await world.run(Promise.allSettled(['us', 'ap'].map((region) => submitRevocation(world, region))));
    expect(await sellOut(world, ['us', 'ap'])).toBe(9);
  });

  it('if the command is repeated, at the same time and later', async () => {
    const world = await started();
    await removeEu(world);
    const again = () => world.region('ap').escrowAdmin.revoke('eu', true);
    await world.run(Promise.all([again(), again()]));
    expect(await world.run(again())).toMatchObject({ counters: [] });
    await expect(world.run(submitRevocation(world, 'ap'))).rejects.toThrow('no usable escrow');
    expect(await unitsIn(world, 'ap')).toEqual({ value: 9, escrowHere: 6 });
    expect(world.count('escrow_revocations_total')).toBe(1);
  });

  it.each(['arrived', 'was lost'])(
    'if the revoking region is removed too, and returns; its revocation %s',
    async (fate) => {
      const world = await started();
      await removeEu(world);
      if (fate === 'was lost') world.links.isolate('ap', ['us']);
      await world.run(submitRevocation(world, 'ap'));
      await world.clock.advance(1_000);
      world.links.isolate('ap', ['us']);
      await world.clock.advance(silenceMillisMax + 1_000);
      await removeIn(world, ['us'], 'ap');
      expect(await revoke(world, 'us', 'eu')).toBe(fate === 'was lost');
      expect(await revoke(world, 'us', 'ap')).toBe(true);
      expect(await sellOut(world, ['us'])).toBe(9);
      await returnTo(world, world.emptyDatabase('ap'));
      world.links.reconnect('ap', ['us']);
      await world.clock.advance(15_000);
      expect(await revoke(world, 'ap')).toBe(false);
      await world.clock.until(() => !world.region('ap').lifecycle.rejection, 'ap has joined');
      expect(await unitsIn(world, 'ap')).toEqual({ value: 0, escrowHere: 0 });
    },
  );

  it('if the revoking region is restored from an earlier backup', async () => {
    const world = await started();
    await removeEu(world);
    const backup = snapshotOf(world, 'ap');
    expect(await revoke(world, 'ap')).toBe(true);
    await returnTo(world, backup);
    await world.clock.advance(15_000);
    expect(await revoke(world, 'ap')).toBe(false);
    expect(await sellOut(world, ['us', 'ap'])).toBe(9);
  });

  it('only when every remaining region would reject its lost events', async () => {
    const others = ['us', 'ap', 'sa'];
    const world = await started(four);
    await executeAlone(world, sale, others);
    world.links.isolate('us', ['sa']);
    for (const region of others) await beginRemoval(world, region, 'eu');
    await removeIn(world, ['ap'], 'eu');
    await expect(world.run(world.region('ap').escrowAdmin.revoke('eu', true))).rejects.toThrow(
      'not known to be removed in us',
    );
  });

  it('not by the next region, if the first one was only taken out of the settings', async () => {
    const world = await started();
    await removeEu(world);
    await world.takeOut('ap');
    await world.clock.advance(silenceMillisMax + 1_000);
    await expect(world.run(world.region('us').escrowAdmin.revoke('eu', true))).rejects.toThrow(
      'atoll region remove ap',
    );
    await removeIn(world, ['us'], 'ap');
    expect(await revoke(world, 'us')).toBe(true);
  });

  it('not after the region has returned', async () => {
    const world = await started();
    await removeEu(world);
    await joinEmpty(world);
    await expect(world.run(submitRevocation(world, 'ap'))).rejects.toThrow('cannot revoke');
  });

  it('if the region returns while the revocation commits', async () => {
    let slowCommit = Promise.resolve();
    const world = await started(undefined, {
      observe(region, ports) {
        const { shards } = ports.log;
        const commit = shards.commit.bind(shards);
        const delayed: typeof commit = async (...args) => {
          if (region === 'ap') await slowCommit;
          return commit(...args);
        };
        const slow = new Proxy(shards, {
          get: (store, key): unknown => (key === 'commit' ? delayed : Reflect.get(store, key)),
        });
        return { ...ports, log: Object.create(ports.log, { shards: { value: slow } }) as typeof ports.log };
      },
    });
    await removeEu(world);
    slowCommit = sleep(world.clock, 8_000);
    const revocation = submitRevocation(world, 'ap');
    await world.clock.advance(100);
    await returnTo(world, world.emptyDatabase('eu'));
    world.links.reconnect('eu', ['us', 'ap']);
    await hasJoined(world);
    expect(await unitsIn(world, 'eu')).toEqual({ value: 9, escrowHere: 0 });
    await world.run(revocation);
  });

  it('if the region returns while the revoking region is half removed', async () => {
    const world = await started(four);
    await removeEu(world, ['us', 'ap', 'sa']);
    world.links.isolate('ap', ['us', 'sa']);
    await world.run(submitRevocation(world, 'ap'));
    await world.clock.advance(silenceMillisMax + 1_000);
    world.links.isolate('us', ['sa']);
    for (const region of ['us', 'sa']) await beginRemoval(world, region, 'ap');
    await returnTo(world, world.emptyDatabase('eu'));
    world.links.reconnect('eu', ['us', 'sa']);
    await hasJoined(world);
    world.links.isolate('eu', ['us', 'sa']);
    await change(world, 'eu', { op: 'spend', by: 3 });
    await returnTo(world, world.emptyDatabase('ap'));
    world.links.reconnect('ap', ['us', 'sa']);
    await world.clock.advance(10_000);
    world.links.healAll();
    await world.clock.advance(20_000);
    expect(3 + (await sellOut(world, ['ap', 'us', 'sa', 'eu']))).toBe(12);
  });
});

describe('a removed region that still runs, and whose units the others have sold again', () => {
  /** Each region shows 9 units. Both sales together leave -11. */
  async function soldTwice() {
    const world = await started();
    world.links.isolate('eu', ['us', 'ap']);
    const before = snapshotOf(world, 'ap');
    const mutationId = world.newMutationId('eu');
    for (const region of ['eu', 'us'])
      await change(world, region, { op: 'increment', by: 20 }, { mutationId });
    await change(world, 'eu', { op: 'spend', by: 20 });
    await world.clock.advance(silenceMillisMax + 1_000);
    await removeIn(world, ['us', 'ap'], 'eu');
    await world.clock.advance(1_000);
    await change(world, 'us', { op: 'spend', by: 20 });
    await world.clock.advance(1_000);
    return { world, backups: { before, after: snapshotOf(world, 'ap') } };
  }

  async function expectJoined(world: MemoryWorld): Promise<void> {
    await world.clock.advance(15_000);
    for (const region of ['eu', 'us', 'ap'])
      expect(await unitsIn(world, region).catch(String), region).toMatchObject({ value: 9 });
  }

  it('keeps the bounds when it returns', async () => {
    const { world } = await soldTwice();
    world.links.healAll();
    await world.clock.advance(15_000);
    expect(await unitsIn(world, 'eu')).toMatchObject({ value: 9 });
  });

  it('exchanges no events with a region that joins, and has the removal in its backup', async () => {
    const { world, backups } = await soldTwice();
    world.links.reconnect('eu', ['ap']);
    await returnTo(world, backups.after);
    await expectJoined(world);
  });

  it('exchanges no events with a region that joins, if it returns during the first requests', async () => {
    const { world, backups } = await soldTwice();
    await returnTo(world, backups.before);
    await world.clock.advance(200);
    world.links.reconnect('eu', ['ap']);
    await expectJoined(world);
  });

  it('delays the join of a region with an older backup, until it is silent', async () => {
    const { world, backups } = await soldTwice();
    world.links.reconnect('eu', ['ap']);
    await returnTo(world, backups.before);
    await world.clock.advance(15_000);
    expect(world.region('ap').lifecycle.rejection?.message ?? 'joined').toContain('accepted by: eu');
    world.links.isolate('eu', ['ap']);
    await expectJoined(world);
  });
});
