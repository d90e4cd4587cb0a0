import { describe, expect, it } from 'vitest';
import { OperatingError } from '@atoll/core/errors.js';
import { firstMembership, type VoterChange } from '@atoll/core/consensus/membership.js';
import { membershipEntity } from '@atoll/core/consensus/records.js';
import { MemoryWorld, type MemoryWorldOptions } from '@atoll/test/simulation/harness/memory-world.js';
import { strongType } from '@atoll/test/simulation/harness/strong-type.js';
import { returnTo, snapshotOf } from '@atoll/test/simulation/harness/world-steps.js';
import type { WriteOutcome } from '../ports/commands.js';
import type { MembershipChangeResult, VoterStatus } from './membership-admin.js';

const types = new Map([['payment', strongType('payment')]]);
const add = (region: string, isWitness = false): VoterChange => ({ kind: 'add', region, isWitness });
const remove = (region: string, isStopped = false): VoterChange => ({ kind: 'remove', region, isStopped });

class VotersHarness {
  private constructor(
    readonly world: MemoryWorld,
    private readonly regions: readonly string[],
  ) {}

  static async started(
    regions: readonly string[],
    more: Partial<MemoryWorldOptions> = {},
  ): Promise<VotersHarness> {
    return new VotersHarness(await MemoryWorld.started({ regions, types, shards: 3, ...more }), regions);
  }

  /** One entity in each shard. */
  readonly ids = ['p0', 'p1', 'p2', 'p3', 'p4', 'p5', 'p6', 'p7'];

  write(region: string, id: string, value: string, maxWaitMillis = 20_000): Promise<WriteOutcome> {
    const operations = [{ field: 'state', op: 'set', value }];
    const command = { entity: { type: 'payment', id }, kind: 'update' as const, operations };
    return this.world.run(this.world.region(region).commands.handle(command, { maxWaitMillis }));
  }

  async writeAll(region: string, value: string): Promise<void> {
    for (const id of this.ids) await this.write(region, id, value);
  }

  async noneIsWritten(region: string): Promise<void> {
    const code = /no_majority|not_leader|deadline/;
    for (const id of this.ids) expect(await this.failure(this.write(region, id, 'alone', 300))).toMatch(code);
  }

  async read(region: string, id: string): Promise<unknown> {
    const options = { level: { kind: 'strong' }, maxWaitMillis: 10_000 } as const;
    const read = this.world.region(region).reader.read({ type: 'payment', id }, options);
    return (await this.world.run(read)).value?.['state'];
  }

  change(at: string, change: VoterChange, more = {}): Promise<MembershipChangeResult> {
    const options = { dryRun: false, maxWaitMillis: 20_000, ...more };
    return this.world.run(this.world.region(at).membershipAdmin.change(change, options));
  }

  voters(at: string): Promise<VoterStatus> {
    return this.world.run(this.world.region(at).membershipAdmin.show());
  }

  /** Waits until the region knows a decided term start in the latest membership for every shard. */
  async settled(at: string): Promise<VoterStatus> {
    let shown = await this.voters(at);
    await this.until(async () => {
      shown = await this.voters(at);
      return shown.shards.every(({ decided }) => decided.membership === shown.membership.number);
    });
    return shown;
  }

  /** Moves the clock until the condition is true. */
  async until(condition: () => Promise<boolean>): Promise<void> {
    for (let steps = 0; !(await condition()); steps += 1) {
      if (steps > 400)
        throw new Error(`the condition did not become true: ${JSON.stringify(await this.voters('us'))}`);
      await this.world.clock.advance(100);
    }
  }

  isolate(region: string): void {
    this.world.links.isolate(
      region,
      this.regions.filter((other) => other !== region),
    );
  }

  heal(): void {
    this.world.links.healAll();
  }

  async failure(work: Promise<unknown>): Promise<string> {
    const error: unknown = await work.catch((thrown: unknown) => thrown);
    return error instanceof OperatingError ? error.code : String(error);
  }
}

describe('a voter in strong shards', () => {
  it('can be removed while it is partitioned, and added again, without lost writes', async () => {
    const harness = await VotersHarness.started(['us', 'eu', 'ap']);
    await harness.writeAll('us', 'first');
    harness.isolate('ap');
    expect((await harness.change('us', remove('ap'))).after.voters).toEqual(['eu', 'us']);
    await harness.writeAll('eu', 'second');
    const shown = await harness.settled('us');
    expect(shown.former).toEqual([{ region: 'ap', lastMembership: 1, isRetired: true }]);
    expect(new Set(shown.shards.map(({ leader }) => leader))).not.toContain('ap');
    expect(await harness.failure(harness.write('ap', 'p0', 'alone', 500))).toMatch(
      /no_majority|not_leader|deadline/,
    );

    harness.heal();
    expect((await harness.change('ap', add('ap'))).after).toMatchObject({
      number: 3,
      voters: ['ap', 'eu', 'us'],
    });
    await harness.settled('ap');
    for (const id of harness.ids) expect(await harness.read('ap', id)).toBe('second');
    harness.isolate('us');
    await harness.writeAll('eu', 'third');
    for (const id of harness.ids) expect(await harness.read('ap', id)).toBe('third');
  });

  it.each(['all', '1'] as const)(
    'is awaited by acks=%s after its removal, if it is the only other region',
    async (acks) => {
      const harness = await VotersHarness.started(['us', 'eu']);
      await harness.change('us', remove('eu'));
      await harness.settled('us');
      const { world } = harness;
      const operations = [{ field: 'state', op: 'set', value: 'paid' }];
      const command = { entity: { type: 'payment', id: 'p0' }, kind: 'update', operations } as const;
      const write = () =>
        world.run(world.region('us').commands.handle(command, { maxWaitMillis: 2_000, acks }));
      expect(await write()).toMatchObject({ confirmed: ['eu'] });
      harness.isolate('eu');
      await expect(write()).rejects.toMatchObject({ code: 'acks_incomplete' });
    },
  );

  it('is awaited by acks=1 after its removal, if the leader is the only voter of three regions', async () => {
    const harness = await VotersHarness.started(['us', 'eu', 'ap']);
    for (const region of ['eu', 'ap']) {
      await harness.change('us', remove(region));
      await harness.settled('us');
    }
    harness.isolate('us');
    const { world } = harness;
    const operations = [{ field: 'state', op: 'set', value: 'paid' }];
    const command = { entity: { type: 'payment', id: 'p0' }, kind: 'update', operations } as const;
    const write = world.region('us').commands.handle(command, { maxWaitMillis: 2_000, acks: '1' });
    await expect(world.run(write)).rejects.toMatchObject({ code: 'acks_incomplete' });
  });

  it('no longer counts for a majority after it was removed', async () => {
    const harness = await VotersHarness.started(['us', 'eu', 'ap']);
    await harness.change('us', remove('ap'));
    await harness.settled('us');
    for (const shard of [0, 1, 2])
      await harness.world.run(harness.world.region('us').leaderAdmin.handover(shard, 'us', false));
    harness.isolate('eu');
    await harness.noneIsWritten('us');
  });

  it('is not changed by a dry run', async () => {
    const harness = await VotersHarness.started(['us', 'eu', 'ap']);
    const planned = await harness.change('us', remove('ap'), { dryRun: true });
    expect(planned).toMatchObject({ before: { number: 1 }, after: { number: 2 }, isApplied: false });
    expect((await harness.voters('us')).membership.number).toBe(1);
    expect(await harness.failure(harness.change('us', remove('mars')))).toBe('invalid_request');
    expect((await harness.change('us', add('eu'))).isApplied).toBe(false);
  });

  it('can be changed by several operators at once, in one order', async () => {
    const harness = await VotersHarness.started(['us', 'eu', 'ap', 'sa']);
    await harness.writeAll('us', 'first');
    await Promise.all([harness.change('us', remove('ap')), harness.change('eu', remove('sa'))]);
    const { membership } = await harness.settled('eu');
    expect(membership).toMatchObject({ number: 3, voters: ['eu', 'us'] });
    for (const id of harness.ids) expect(await harness.read('sa', id)).toBe('first');
  });

  it('cannot be written or read as an entity', async () => {
    const harness = await VotersHarness.started(['us', 'eu', 'ap']);
    const operations = [{ field: 'records', op: 'set', value: [] }];
    const command = { entity: membershipEntity, kind: 'update' as const, operations };
    const submitted = harness.world.region('us').commands.handle(command, { maxWaitMillis: 500 });
    expect(await harness.failure(harness.world.run(submitted))).toBe('unknown_type');
    const read = harness.world.region('us').reader.read(membershipEntity, { maxWaitMillis: 500 });
    expect(await harness.failure(harness.world.run(read))).toBe('unknown_type');
    const history = harness.world.region('us').history.ofEntity(membershipEntity, { limit: 10 });
    expect(await harness.failure(harness.world.run(history))).toBe('unknown_type');
  });
});

describe('a witness', () => {
  const two = { voters: firstMembership(['us', 'eu', 'ap'], ['ap']) };

  it('counts for a majority, and never becomes the leader', async () => {
    const harness = await VotersHarness.started(['us', 'eu', 'ap'], two);
    await harness.writeAll('ap', 'first');
    harness.isolate('eu');
    await harness.writeAll('us', 'second');
    expect(
      await harness.failure(
        harness.world.run(harness.world.region('ap').leaderAdmin.handover(0, 'ap', true)),
      ),
    ).toBe('invalid_request');
    harness.heal();
    harness.isolate('us');
    await harness.writeAll('eu', 'third');
    for (const id of harness.ids) expect(await harness.read('ap', id)).toBe('third');
    await harness.until(async () =>
      (await harness.voters('ap')).shards.every(({ leader }) => leader === 'eu'),
    );
  });
});

describe('without a strong type', () => {
  it('a change of the voters is rejected at once', async () => {
    const [[, payment] = []] = types;
    const note = { ...payment!, name: 'note', consistency: 'eventual' as const };
    const regions = ['us', 'eu', 'ap'];
    const harness = await VotersHarness.started(regions, { types: new Map([['note', note]]) });
    const began = harness.world.clock.monotonicMillis();
    for (const change of [remove('ap'), remove('ap', true), add('ap', true)])
      for (const dryRun of [true, false])
        await expect(harness.change('us', change, { dryRun })).rejects.toMatchObject({
          code: 'precondition_failed',
        });
    expect(harness.world.clock.monotonicMillis() - began).toBeLessThan(100);
    const moved = harness.world
      .region('us')
      .typeAdmin.move(
        { type: 'note', to: 'strong', isAbort: false, dryRun: false },
        { maxWaitMillis: 20_000 },
      );
    await harness.world.run(moved);
    expect((await harness.change('us', remove('ap'))).after.voters).toEqual(['eu', 'us']);
  });
});

describe('with two voters', () => {
  it('one alone becomes the leader only after an operator declares the other as stopped', async () => {
    const harness = await VotersHarness.started(['us', 'eu']);
    await harness.writeAll('eu', 'first');
    harness.isolate('eu');
    expect(
      await harness.failure(
        harness.world.run(harness.world.region('us').leaderAdmin.handover(0, 'us', true)),
      ),
    ).toBe('no_majority');
    expect(await harness.failure(harness.change('us', remove('eu'), { maxWaitMillis: 3_000 }))).toMatch(
      /no_majority|not_leader|deadline/,
    );
    expect(await harness.failure(harness.change('us', remove('us', true)))).toBe('invalid_request');
    const done = await harness.change('us', remove('eu', true));
    expect(done.after).toEqual({ number: 2, voters: ['us'], witnesses: [], stopped: ['eu'] });
    for (const id of harness.ids) expect(await harness.read('us', id)).toBe('first');
    await harness.writeAll('us', 'second');
    expect((await harness.settled('us')).former).toEqual([
      { region: 'eu', lastMembership: 1, isRetired: true },
    ]);

    harness.heal();
    await harness.change('eu', add('eu'));
    await harness.settled('eu');
    for (const id of harness.ids) expect(await harness.read('eu', id)).toBe('second');
    harness.isolate('eu');
    await harness.noneIsWritten('us');
  });

  it('one of three voters cannot be declared as stopped', async () => {
    const harness = await VotersHarness.started(['us', 'eu', 'ap']);
    expect(await harness.failure(harness.change('us', remove('ap', true)))).toBe('invalid_request');
  });
});

it('the only voter leads again after its database was restored to a moment before the others were removed', async () => {
  const harness = await VotersHarness.started(['us', 'eu', 'ap']);
  const { world } = harness;
  await harness.writeAll('ap', 'before');
  const snapshot = snapshotOf(world, 'ap');
  for (const region of ['us', 'eu']) await harness.change('ap', remove(region));
  await harness.writeAll('ap', 'alone');
  await world.converged();
  await returnTo(world, snapshot);
  const joined = world.clock.until(
    () => world.region('ap').lifecycle.rejection === undefined,
    'ap has joined',
  );
  await expect(joined).resolves.toBeUndefined();
  for (const id of harness.ids) expect(await harness.read('us', id)).toBe('alone');
  await harness.writeAll('ap', 'after');
});
