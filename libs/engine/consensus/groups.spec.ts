import { describe, expect, it } from 'vitest';
import { OperatingError } from '@atoll/core/errors.js';
import type { EntityType, EntityTypes } from '@atoll/core/entity/entity-type.js';
import { counter, lastWriterWins } from '@atoll/core/crdt/policies.js';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import type { Command, CommandPart, WriteOutcome } from '../ports/commands.js';

const account: EntityType = {
  name: 'account',
  schemaVersion: 1,
  onDelete: 'update-wins',
  consistency: 'strong',
  partitionBy: { idBefore: ':' },
  fields: new Map([
    ['balance', { policy: counter() }],
    ['state', { policy: lastWriterWins() }],
  ]),
};
const types: EntityTypes = new Map([
  ['account', account],
  ['receipt', { ...account, name: 'receipt' }],
  ['note', { ...account, name: 'note', acks: 'local' }],
  ['tag', { ...account, name: 'tag', acks: 'local' }],
  ['plain', { ...account, name: 'plain', partitionBy: undefined }],
  ['loose', { ...account, name: 'loose', consistency: 'eventual' }],
] as [string, EntityType][]);
const regions = ['us', 'eu', 'ap'];

const add = (id: string, by: number, type = 'account'): CommandPart => ({
  entity: { type, id },
  kind: 'update',
  operations: [{ field: 'balance', op: 'increment', by }],
});
const transfer = (from: string, to: string, by: number): Command => ({
  ...add(from, -by),
  also: [add(to, by)],
});

class Bank {
  private constructor(readonly world: MemoryWorld) {}

  static async started(): Promise<Bank> {
    return new Bank(await MemoryWorld.started({ regions, types, shards: 4 }));
  }

  write(region: string, command: Command, maxWaitMillis = 10_000): Promise<WriteOutcome> {
    return this.world.run(this.world.region(region).commands.handle(command, { maxWaitMillis }));
  }

  /** Partitions `us` from the others. */
  isolate(isPartial: boolean): void {
    const { links } = this.world;
    for (const other of ['eu', 'ap'])
      for (const [a, b] of [
        ['us', other],
        [other, 'us'],
      ] as const)
        if (isPartial) links.cut(a, b);
        else links.heal(a, b);
  }

  async rejection(
    work: Promise<unknown>,
  ): Promise<{ readonly code: string; readonly path: string | undefined }> {
    const error: unknown = await work.catch((thrown: unknown) => thrown);
    if (!(error instanceof OperatingError)) return { code: String(error), path: undefined };
    return { code: error.code, path: error.fields[0]?.path };
  }

  balances(region: string, ...ids: string[]): Promise<readonly unknown[]> {
    return this.balancesOf(region, ...ids.map((id) => ['account', id] as const));
  }

  async balancesOf(
    region: string,
    ...entities: (readonly [type: string, id: string])[]
  ): Promise<readonly unknown[]> {
    const read = this.world.region(region).reader.readMany(
      entities.map(([type, id]) => ({ type, id })),
      { level: { kind: 'strong' }, maxWaitMillis: 5_000 },
    );
    return (await this.world.run(read)).map(({ value }) => value?.balance ?? null);
  }
}

describe('an atomic change of several entities', () => {
  it('changes all of them with consecutive events, in every region', async () => {
    const bank = await Bank.started();
    const { dot, also } = await bank.write('us', {
      ...add('acme:a', -5),
      also: [add('acme:b', 5), add('acme:r1', 1, 'receipt')],
    });
    expect(also?.map((part) => part.dot)).toEqual([
      { ...dot, seq: dot.seq + 1 },
      { ...dot, seq: dot.seq + 2 },
    ]);
    expect(await bank.balances('ap', 'acme:a', 'acme:b')).toEqual([-5, 5]);
  });

  it('changes none of them if one condition fails', async () => {
    const bank = await Bank.started();
    const { seen } = await bank.write('us', add('acme:a', 9));
    await bank.write('us', add('acme:b', 1));
    const stale = {
      ...transfer('acme:b', 'acme:a', 1),
      also: [{ ...add('acme:a', 1), ifMatch: [new Map()] }],
    };
    expect(await bank.rejection(bank.write('eu', stale))).toEqual({
      code: 'precondition_failed',
      path: '/changes/1',
    });
    expect(await bank.balances('us', 'acme:a', 'acme:b')).toEqual([9, 1]);
    const fresh = { ...transfer('acme:b', 'acme:a', 1), also: [{ ...add('acme:a', 1), ifMatch: [seen] }] };
    await bank.write('eu', fresh);
    expect(await bank.balances('us', 'acme:a', 'acme:b')).toEqual([10, 0]);
  });

  it('has the same outcome when it is retried, in any region and with a later leader', async () => {
    const bank = await Bank.started();
    const command = { ...transfer('acme:a', 'acme:b', 3), mutationId: bank.world.newMutationId('us') };
    const first = await bank.write('us', command);
    const shard = bank.world.shardOf('account', 'acme:a');
    await bank.world.run(bank.world.region('eu').leaderAdmin.handover(shard, 'ap', false));
    for (const region of regions) {
      const again = await bank.write(region, command);
      expect(again).toMatchObject({ replayed: true, dot: first.dot, also: first.also });
      expect(again.seen).toEqual(first.seen);
    }
    expect(await bank.balances('us', 'acme:a', 'acme:b')).toEqual([-3, 3]);
    const other = { ...transfer('acme:a', 'acme:b', 4), mutationId: command.mutationId };
    expect((await bank.rejection(bank.write('us', other))).code).toBe('mutation_reused');
  });

  it('is rejected if no single leader could decide it', async () => {
    const bank = await Bank.started();
    const rejected = (also: readonly CommandPart[]): Promise<object> =>
      bank.rejection(bank.write('us', { ...add('acme:a', 1), also }));
    expect(await rejected([add('other:a', 1)])).toEqual({ code: 'cross_partition', path: '/changes/1' });
    expect(await rejected([add('acme', 1, 'plain')])).toEqual({
      code: 'cross_partition',
      path: '/changes/1',
    });
    expect(await rejected([add('acme:a', 1, 'loose')])).toEqual({
      code: 'cross_partition',
      path: '/changes/1',
    });
    expect(await rejected([add('acme:b', 1), add('acme:a', 1)])).toEqual({
      code: 'duplicate_entity',
      path: '/changes/2',
    });
    const tooMany = Array.from({ length: 100 }, (_, at) => add(`acme:${at}`, 1));
    expect((await bank.rejection(bank.write('us', { ...add('acme:a', 1), also: tooMany }))).code).toBe(
      'too_large',
    );
    expect(await bank.balances('us', 'acme:a')).toEqual([null]);
  });

  it('names the path of an unknown operation in its error', async () => {
    const bank = await Bank.started();
    const wrong: CommandPart = {
      ...add('acme:b', 1),
      operations: [{ field: 'colour', op: 'set', value: 'red' }],
    };
    expect(await bank.rejection(bank.write('us', { ...add('acme:a', 1), also: [wrong] }))).toEqual({
      code: 'unknown_field',
      path: '/changes/1/operations/0/field',
    });
  });

  it('is discarded as a whole by a new leader, and executed again as a whole', async () => {
    const bank = await Bank.started();
    const shard = bank.world.shardOf('account', 'acme:a');
    await bank.write('us', transfer('acme:a', 'acme:b', 1));
    await bank.world.run(bank.world.region('us').leaderAdmin.handover(shard, 'us', false));
    await bank.world.converged();
    bank.isolate(true);
    const mutationId = bank.world.newMutationId('us');
    const command = { ...transfer('acme:a', 'acme:b', 7), mutationId };
    expect((await bank.rejection(bank.write('us', command, 500))).code).toBe('deadline_exceeded');
    await bank.world.run(bank.world.region('eu').leaderAdmin.handover(shard, 'eu', true));
    bank.isolate(false);
    const again = await bank.write('us', command, 20_000);
    expect(again.dot.actor).toBe('eu~1');
    await bank.world.converged();
    for (const region of regions) {
      expect(await bank.balances(region, 'acme:a', 'acme:b')).toEqual([-8, 8]);
      const rejected = await bank.world.run(bank.world.region(region).log.shards.discarded({ limit: 10 }));
      expect(rejected.map(({ entity, mutationId: of }) => [entity.id, of])).toEqual([
        ['acme:a', mutationId],
        ['acme:b', mutationId],
      ]);
    }
  });

  it('needs the acks that its strictest type needs', async () => {
    const bank = await Bank.started();
    const early = { ...add('acme:n', 1, 'note'), also: [add('acme:a', 1)] };
    const asking = bank.world.region('us').commands.handle(early, { maxWaitMillis: 1_000, acks: 'local' });
    expect((await bank.rejection(bank.world.run(asking))).code).toBe('acks_not_available');
  });

  it('is discarded as a whole even if it was answered before it was decided', async () => {
    const bank = await Bank.started();
    const both = (by: number): Command => ({
      ...add('acme:n', by, 'note'),
      also: [add('acme:t', by, 'tag')],
    });
    await bank.write('us', both(1));
    const shard = bank.world.shardOf('note', 'acme:n');
    await bank.world.run(bank.world.region('us').leaderAdmin.handover(shard, 'us', false));
    await bank.world.converged();
    bank.isolate(true);
    const asking = bank.world.region('us').commands.handle(both(5), { maxWaitMillis: 500, acks: 'local' });
    const { dot, also } = await bank.world.run(asking);
    expect(also?.map((part) => part.dot)).toEqual([{ ...dot, seq: dot.seq + 1 }]);
    await bank.world.run(bank.world.region('eu').leaderAdmin.handover(shard, 'eu', true));
    bank.isolate(false);
    await bank.world.converged();
    for (const region of regions) {
      const rejected = await bank.world.run(bank.world.region(region).log.shards.discarded({ limit: 10 }));
      expect(rejected.map(({ entity }) => entity.id)).toEqual(['acme:n', 'acme:t']);
      expect(await bank.balancesOf(region, ['note', 'acme:n'], ['tag', 'acme:t'])).toEqual([1, 1]);
    }
  });
});

describe('an atomic change of a type that was moved to eventual', () => {
  const withReceipt: Command = { ...add('acme:r', 1, 'receipt'), also: [add('acme:a', 1)] };

  it.each([
    ['with entities of that type', transfer('acme:a', 'acme:b', 1), '/changes/0'],
    ['with one of a strong type', withReceipt, '/changes/1'],
  ])('is rejected %s, unless it is a retry from before the move', async (_name, command, path) => {
    const bank = await Bank.started();
    const { world } = bank;
    const earlier = { ...command, mutationId: world.newMutationId('us') };
    const { dot } = await bank.write('us', earlier);
    const move = { type: 'account', to: 'eventual', isAbort: false, dryRun: false } as const;
    await world.run(world.region('eu').typeAdmin.move(move, { maxWaitMillis: 20_000 }));

    expect(await bank.rejection(bank.write('eu', command))).toEqual({ code: 'cross_partition', path });
    expect(await bank.write('eu', earlier)).toMatchObject({ dot, replayed: true });
  });
});
