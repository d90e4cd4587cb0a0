import { describe, expect, it } from 'vitest';
import { OperatingError } from '@atoll/core/errors.js';
import type { EntityType, EntityTypes } from '@atoll/core/entity/entity-type.js';
import { boundedCounter, counter, lastWriterWins } from '@atoll/core/crdt/policies.js';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import type { Command, WriteOptions, WriteOutcome } from '../ports/commands.js';
import type { TypeMove, TypeMoveResult } from './type-admin.js';

const typeOf = (
  name: string,
  consistency: EntityType['consistency'],
  fields: EntityType['fields'],
): [string, EntityType] => [name, { name, schemaVersion: 1, onDelete: 'update-wins', consistency, fields }];
const types: EntityTypes = new Map([
  typeOf(
    'note',
    'eventual',
    new Map([
      ['text', { policy: lastWriterWins() }],
      ['hits', { policy: counter() }],
    ]),
  ),
  typeOf(
    'payment',
    'strong',
    new Map([
      ['text', { policy: lastWriterWins() }],
      ['hits', { policy: counter() }],
    ]),
  ),
  typeOf('stock', 'eventual', new Map([['units', { policy: boundedCounter({ min: 0 }) }]])),
]);
const regions = ['us', 'eu', 'ap'];
const note = { type: 'note', id: 'n' };
const hit = (entity = note, more: Partial<Command> = {}): Command => ({
  entity,
  kind: 'update',
  operations: [{ field: 'hits', op: 'increment', by: 1 }],
  ...more,
});

class Harness {
  private constructor(readonly world: MemoryWorld) {}

  static async started(declared = types): Promise<Harness> {
    return new Harness(await MemoryWorld.started({ regions, types: declared, shards: 1 }));
  }

  /** us is the leader, so that any other region can be partitioned. */
  static async ledByUs(): Promise<Harness> {
    const harness = await Harness.started();
    await harness.handOver('us');
    return harness;
  }

  handOver(to: string): Promise<unknown> {
    return this.world.run(this.world.region(to).leaderAdmin.handover(0, to, false));
  }

  move(
    at: string,
    type: string,
    to: TypeMove['to'],
    more: Partial<TypeMove> & { wait?: number } = {},
  ): Promise<TypeMoveResult> {
    const { wait = 20_000, ...rest } = more;
    const move = { type, to, isAbort: false, dryRun: false, ...rest };
    return this.world.run(this.world.region(at).typeAdmin.move(move, { maxWaitMillis: wait }));
  }

  write(region: string, command: Command, options: Partial<WriteOptions> = {}): Promise<WriteOutcome> {
    return this.world.run(
      this.world.region(region).commands.handle(command, { maxWaitMillis: 10_000, ...options }),
    );
  }

  async hits(region: string, entity = note): Promise<unknown> {
    const options = { level: { kind: 'strong' }, maxWaitMillis: 5_000 } as const;
    return (await this.world.run(this.world.region(region).reader.read(entity, options))).value?.hits;
  }

  async localHits(region: string, entity = note): Promise<unknown> {
    const read = this.world.region(region).reader.read(entity, { maxWaitMillis: 1_000 });
    return (await this.world.run(read)).value?.hits;
  }

  async modeIn(region: string, type = 'note'): Promise<unknown> {
    const modes = await this.world.run(this.world.region(region).typeAdmin.show());
    return modes.find((one) => one.type === type)?.shards[0]?.mode;
  }

  isolate(region: string): void {
    this.world.links.isolate(
      region,
      regions.filter((other) => other !== region),
    );
  }

  async failure(work: Promise<unknown>): Promise<string> {
    const error: unknown = await work.catch((thrown: unknown) => thrown);
    return error instanceof OperatingError ? error.code : String(error);
  }
}

describe('moving a type to strong', () => {
  it('keeps all acknowledged writes, and sends later ones to the leader', async () => {
    const harness = await Harness.started();
    for (const region of regions) await harness.write(region, hit());
    expect(await harness.failure(harness.hits('us'))).toBe('level_not_available');
    expect(await harness.move('us', 'note', 'strong')).toMatchObject({ isDone: true, goal: 'strong' });
    expect(await harness.hits('ap')).toBe(3);
    for (const region of regions) await harness.write(region, hit());
    expect(await harness.hits('eu')).toBe(6);
    await harness.world.converged();
    for (const region of regions) expect([region, await harness.localHits(region)]).toEqual([region, 6]);
  });

  it('elects a leader in a shard that never had one', async () => {
    const harness = await Harness.started(new Map([...types].filter(([name]) => name === 'note')));
    await harness.write('eu', hit());
    expect(await harness.move('ap', 'note', 'strong')).toMatchObject({ isDone: true });
    expect(await harness.hits('us')).toBe(1);
  });

  it('waits for the writes of a partitioned region, and answers reads in the meantime', async () => {
    const harness = await Harness.ledByUs();
    await harness.write('us', hit(), { acks: 'all' });
    harness.isolate('ap');
    expect(await harness.move('us', 'note', 'strong', { wait: 4_000 })).toMatchObject({
      isDone: false,
      shards: [{ mode: 'closing', closed: ['eu', 'us'] }],
    });
    await harness.write('ap', hit());
    expect(await harness.failure(harness.write('us', hit(), { maxWaitMillis: 500 }))).toBe('type_moving');
    expect(await harness.localHits('us')).toBe(1);
    harness.world.links.healAll();
    expect(await harness.move('eu', 'note', 'strong')).toMatchObject({ isDone: true });
    expect(await harness.hits('us')).toBe(2);
  });

  it('continues with the next leader', async () => {
    const harness = await Harness.ledByUs();
    await harness.write('us', hit(), { acks: 'all' });
    harness.isolate('ap');
    await harness.move('us', 'note', 'strong', { wait: 3_000 });
    await harness.handOver('eu');
    expect(await harness.modeIn('eu')).toBe('closing');
    harness.world.links.healAll();
    expect(await harness.move('ap', 'note', 'strong')).toMatchObject({ isDone: true });
    expect(await harness.hits('us')).toBe(1);
  });

  it('can be aborted and started again', async () => {
    const harness = await Harness.ledByUs();
    harness.isolate('ap');
    await harness.move('us', 'note', 'strong', { wait: 2_000 });
    const held = harness.world.region('eu').commands.handle(hit(), { maxWaitMillis: 10_000 });
    expect(await harness.move('us', 'note', 'strong', { isAbort: true })).toMatchObject({
      goal: 'eventual',
      isDone: true,
    });
    await harness.world.run(held);
    await harness.write('us', hit());
    harness.world.links.healAll();
    await harness.write('ap', hit());
    await harness.world.converged();
    expect(await harness.localHits('ap')).toBe(3);
    expect(await harness.move('us', 'note', 'strong')).toMatchObject({
      isDone: true,
      shards: [{ phase: 2 }],
    });
    expect(await harness.hits('ap')).toBe(3);
    expect(await harness.failure(harness.move('us', 'note', 'strong', { isAbort: true }))).toBe(
      'precondition_failed',
    );
  });

  it.each([
    ['note', 'strong', 'eventual'],
    ['payment', 'eventual', 'strong'],
  ] as const)(
    'keeps %s as it was if requests to make it %s arrive after the abort',
    async (type, to, before) => {
      const harness = await Harness.ledByUs();
      await harness.write('us', hit({ type, id: 'n' }), { acks: 'all' });
      harness.world.links.isolate('eu', ['us']);
      const late = harness.world
        .region('eu')
        .typeAdmin.move({ type, to, isAbort: false, dryRun: false }, { maxWaitMillis: 10_000 });
      await harness.world.clock.advance(500);
      expect(await harness.move('us', type, to, { isAbort: true })).toMatchObject({
        goal: before,
        isDone: true,
        shards: [{ mode: before, phase: 1 }],
      });
      harness.world.links.healAll();
      expect(await harness.world.run(late)).toMatchObject({
        isDone: false,
        shards: [{ mode: before, failure: 'precondition_failed' }],
      });
      for (const region of regions) expect(await harness.modeIn(region, type)).toBe(before);
      await harness.write('eu', hit({ type, id: 'n' }));
      await harness.world.converged();
      expect(await harness.localHits('ap', { type, id: 'n' })).toBe(2);
      expect(await harness.move('eu', type, to)).toMatchObject({ isDone: true, shards: [{ phase: 2 }] });
    },
  );

  it('answers a retried command from before the move with the first outcome', async () => {
    const harness = await Harness.started();
    const command = hit(note, { mutationId: harness.world.newMutationId('ap') });
    const first = await harness.write('ap', command);
    await harness.move('us', 'note', 'strong');
    for (const region of regions)
      expect(await harness.write(region, command)).toMatchObject({ dot: first.dot, replayed: true });
    expect(await harness.hits('us')).toBe(1);
  });

  it('is rejected for bounded counters and unknown types, and changes nothing in a dry run', async () => {
    const harness = await Harness.started();
    expect(await harness.failure(harness.move('us', 'stock', 'strong'))).toBe('level_not_available');
    expect(await harness.failure(harness.move('us', 'atoll.membership', 'eventual'))).toBe('unknown_type');
    expect(await harness.move('us', 'note', 'strong', { dryRun: true })).toMatchObject({ isApplied: false });
    expect(await harness.modeIn('us')).toBe('eventual');
  });
});

describe('moving a type to eventual', () => {
  const payment = { type: 'payment', id: 'p' };

  it('lets every region write alone, after all decided changes', async () => {
    const harness = await Harness.started();
    for (const region of regions) await harness.write(region, hit(payment));
    expect(await harness.move('us', 'payment', 'eventual')).toMatchObject({ isDone: true });
    await harness.world.converged();
    harness.isolate('ap');
    const { seen } = await harness.write('ap', hit(payment));
    await harness.write('us', hit(payment));
    expect([...seen.keys()]).toContain('ap~1');
    expect(await harness.localHits('ap', payment)).toBe(4);
    expect(await harness.failure(harness.hits('us', payment))).toBe('level_not_available');
    harness.world.links.healAll();
    await harness.world.converged();
    for (const region of regions) expect(await harness.localHits(region, payment)).toBe(5);
  });

  it('loses no command that arrives at the leader during the move', async () => {
    const harness = await Harness.ledByUs();
    const writes = Array.from({ length: 12 }, async (_, index) => {
      const region = regions[index % 3] ?? 'us';
      return harness.world
        .region(region)
        .commands.handle(hit({ type: 'payment', id: String(index) }), { maxWaitMillis: 10_000 });
    });
    expect(await harness.move('us', 'payment', 'eventual')).toMatchObject({ isDone: true });
    await harness.world.run(Promise.all(writes));
    await harness.world.converged();
    for (let index = 0; index < writes.length; index += 1)
      expect(await harness.localHits('ap', { type: 'payment', id: String(index) })).toBe(1);
  });

  it('rejects local writes in a region that has not received the move', async () => {
    const harness = await Harness.ledByUs();
    await harness.write('us', hit(payment));
    await harness.world.converged();
    harness.isolate('ap');
    await harness.move('us', 'payment', 'eventual', { wait: 3_000 });
    await harness.write('us', hit(payment));
    expect(['not_leader', 'deadline_exceeded', 'no_majority']).toContain(
      await harness.failure(harness.write('ap', hit(payment), { maxWaitMillis: 1_000 })),
    );
    harness.world.links.healAll();
    await harness.write('ap', hit(payment));
    await harness.world.converged();
    expect(await harness.localHits('eu', payment)).toBe(3);
  });

  it('answers a retried command from before the move with the first outcome, and can be reversed', async () => {
    const harness = await Harness.started();
    const command = hit(payment, { mutationId: harness.world.newMutationId('us') });
    const first = await harness.write('us', command);
    await harness.move('eu', 'payment', 'eventual');
    for (const region of regions)
      expect(await harness.write(region, command)).toMatchObject({ dot: first.dot, replayed: true });
    await harness.write('ap', hit(payment));
    expect(await harness.move('ap', 'payment', 'strong')).toMatchObject({
      isDone: true,
      shards: [{ phase: 2 }],
    });
    expect(await harness.hits('eu', payment)).toBe(2);
  });

  it('waits for a majority before it, and for the local region after it', async () => {
    const harness = await Harness.started();
    expect(await harness.failure(harness.write('us', hit(payment), { acks: 'local' }))).toBe(
      'acks_not_available',
    );
    await harness.move('eu', 'payment', 'eventual');
    harness.isolate('us');
    expect(await harness.write('us', hit(payment), { acks: 'local' })).toMatchObject({ replayed: false });
  });
});
