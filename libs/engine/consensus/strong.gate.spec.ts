import { describe, expect, it, vi } from 'vitest';
import { regionOf } from '@atoll/core/clocks/dot.js';
import { OperatingError } from '@atoll/core/errors.js';
import type { EntityTypes } from '@atoll/core/entity/entity-type.js';
import { boundedCounter, counter, lastWriterWins } from '@atoll/core/crdt/policies.js';
import { findTermStart } from '@atoll/core/consensus/strong-log.js';
import { parseEpoch } from '@atoll/core/consensus/epoch.js';
import { MemoryWorld, type MemoryWorldOptions } from '@atoll/test/simulation/harness/memory-world.js';
import { strongType } from '@atoll/test/simulation/harness/strong-type.js';
import type { Command, WriteOutcome } from '../ports/commands.js';
import { CommitRejected } from '../ports/event-log.js';
import { timingDefault } from '../ports/limits.js';
import { decodeRequest } from '../protocol/messages.js';
import type { ReadOutcome } from '../reads/read-result.js';

const paymentFields = { state: { policy: lastWriterWins() }, tries: { policy: counter() } };
const types: EntityTypes = new Map([
  ['payment', strongType('payment', { fields: paymentFields })],
  ['ping', strongType('ping', { acks: 'local' })],
  ['stock', strongType('stock', { fields: { units: { policy: boundedCounter({ min: 0 }) } } })],
  [
    'note',
    {
      name: 'note',
      schemaVersion: 1,
      onDelete: 'update-wins',
      consistency: 'eventual',
      fields: new Map([['state', { policy: lastWriterWins() }]]),
    },
  ],
]);
const regions = ['us', 'eu', 'ap'];
const entity = { type: 'payment', id: 'p1' };
const set = (value: string, more: Partial<Command> = {}): Command => ({
  entity,
  kind: 'update',
  operations: [{ field: 'state', op: 'set', value }],
  ...more,
});
const strong = { level: { kind: 'strong' }, maxWaitMillis: 5_000 } as const;

class StrongWorld {
  private constructor(readonly world: MemoryWorld) {}

  static async started(options: Partial<MemoryWorldOptions> = {}): Promise<StrongWorld> {
    return new StrongWorld(await MemoryWorld.started({ regions, types, shards: 1, ...options }));
  }

  write(region: string, command: Command, maxWaitMillis = 10_000): Promise<WriteOutcome> {
    return this.world.run(this.world.region(region).commands.handle(command, { maxWaitMillis }));
  }

  read(region: string): Promise<ReadOutcome> {
    return this.world.run(this.world.region(region).reader.read(entity, strong));
  }

  local(region: string): Promise<ReadOutcome> {
    return this.world.run(this.world.region(region).reader.read(entity, { maxWaitMillis: 1_000 }));
  }

  handover(to: string, force = false, at = to): Promise<{ readonly region: string }> {
    return this.world.run(this.world.region(at).leaderAdmin.handover(0, to, force));
  }

  isolate(region: string): void {
    this.world.links.isolate(
      region,
      regions.filter((other) => other !== region),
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

describe('a strong entity', () => {
  it('elects a leader, and can be written and read in any region', async () => {
    const harness = await StrongWorld.started();
    await harness.write('us', set('created'));
    expect((await harness.read('ap')).value).toMatchObject({ state: 'created' });
    await harness.write('ap', set('authorised'));
    expect((await harness.read('eu')).value).toMatchObject({ state: 'authorised' });
    await harness.world.converged();
    expect((await harness.local('us')).value).toMatchObject({ state: 'authorised' });
  });

  it('rejects the second of two writes that are based on the same version', async () => {
    const harness = await StrongWorld.started();
    const { seen } = await harness.write('us', set('created'));
    await harness.write('eu', set('captured', { ifMatch: [new Map(), seen] }));
    expect(await harness.failure(harness.write('ap', set('cancelled', { ifMatch: [seen] })))).toBe(
      'precondition_failed',
    );
    expect((await harness.read('us')).value).toMatchObject({ state: 'captured' });
  });

  it('waits for acks of all regions if a write requests them in any region', async () => {
    const harness = await StrongWorld.started();
    for (const region of regions) {
      const work = harness.world
        .region(region)
        .commands.handle(set(region), { maxWaitMillis: 10_000, acks: 'all' });
      const { confirmed, dot } = await harness.world.run(work);
      expect([...confirmed, dot.actor.slice(0, 2)].sort()).toEqual(['ap', 'eu', 'us']);
    }
  });

  it('executes a command once that is retried in another region', async () => {
    const harness = await StrongWorld.started();
    const command: Command = {
      entity,
      kind: 'update',
      operations: [{ field: 'tries', op: 'increment', by: 1 }],
      mutationId: harness.world.newMutationId('us'),
    };
    const first = await harness.write('us', command);
    const second = await harness.write('ap', command);
    expect(second.dot).toEqual(first.dot);
    expect(second.replayed).toBe(true);
    await harness.handover('eu');
    expect((await harness.write('eu', command)).dot).toEqual(first.dot);
    expect((await harness.read('ap')).value).toMatchObject({ tries: 1 });
  });

  it('executes concurrent writes one after another', async () => {
    const harness = await StrongWorld.started();
    const increment: Command = {
      entity,
      kind: 'update',
      operations: [{ field: 'tries', op: 'increment', by: 1 }],
    };
    const all = Array.from({ length: 30 }, (_, at) =>
      harness.world.region(regions[at % 3]!).commands.handle(increment, { maxWaitMillis: 20_000 }),
    );
    await harness.world.run(Promise.all(all));
    expect((await harness.read('eu')).value).toMatchObject({ tries: 30 });
  });
});

describe('a change of the leader', () => {
  it('moves it to the requested region without lost writes', async () => {
    const harness = await StrongWorld.started();
    await harness.write('us', set('created'));
    for (const to of ['eu', 'ap', 'us', 'ap', 'eu']) {
      expect((await harness.handover(to, false, 'us')).region).toBe(to);
      const { dot } = await harness.write('us', set(`by ${to}`));
      expect(dot.actor).toBe(`${to}~1`);
      expect((await harness.read('us')).value).toMatchObject({ state: `by ${to}` });
    }
  });

  it('happens in the majority when the leader is lost', async () => {
    const harness = await StrongWorld.started();
    const { dot } = await harness.write('us', set('created'));
    const leader = dot.actor.split('~')[0]!;
    const [left] = regions.filter((region) => region !== leader);
    harness.isolate(leader);
    const next = await harness.write(left!, set('next'), 30_000);
    expect(next.dot.actor).not.toBe(dot.actor);
    expect((await harness.read(left!)).value).toMatchObject({ state: 'next' });
    expect(await harness.failure(harness.read(leader))).toMatch(/^(no_majority|not_leader)$/);
    harness.heal();
    expect((await harness.read(leader)).value).toMatchObject({ state: 'next' });
  });

  it('may have happened, so a leader answers no read directly after a network partition', async () => {
    const harness = await StrongWorld.started();
    const { dot } = await harness.write('us', set('created'));
    const leader = dot.actor.split('~')[0]!;
    harness.isolate(leader);
    expect(await harness.failure(harness.read(leader))).toMatch(/^(no_majority|not_leader)$/);
  });

  it('happens when the leader has lost its database, although it still responds', async () => {
    const harness = await StrongWorld.started();
    const { dot } = await harness.write('us', set('created'));
    const lost = dot.actor.split('~')[0]!;
    const left = regions.find((region) => region !== lost)!;
    harness.world.stoppedDatabases.add(lost);
    await expect(harness.write(left, set('next'), 10_000)).resolves.toMatchObject({ dot: { seq: 2 } });
    harness.world.stoppedDatabases.clear();
    expect((await harness.read(lost)).value).toMatchObject({ state: 'next' });
  });

  it('takes at most two election timeouts and a few round trips', async () => {
    const harness = await StrongWorld.started();
    const { world } = harness;
    for (let round = 0; round < 30; round += 1) {
      const { dot } = await harness.write('us', set(`round ${round}`));
      const lost = dot.actor.split('~')[0];
      const left = regions.find((region) => region !== lost)!;
      const leader = () => world.region(left).status.leaders().get(0)?.region;
      await world.clock.until(() => leader() === lost, `${left} knows the leader`);
      harness.isolate(lost!);
      const lostMillis = world.clock.monotonicMillis();
      await world.clock.until(() => ![undefined, lost].includes(leader()), 'another region leads');
      expect(world.clock.monotonicMillis() - lostMillis).toBeLessThan(2 * timingDefault.electionMillis + 500);
      harness.heal();
    }
  });

  it('has no second candidate that has supported the first one', async () => {
    const harness = await StrongWorld.started({ linkMillis: 400 });
    const { world } = harness;
    for (let round = 0; round < 20; round += 1) {
      const { dot } = await harness.write('us', set(`round ${round}`), 30_000);
      const lost = regionOf(dot.actor);
      const left = regions.find((region) => region !== lost)!;
      const leader = () => world.region(left).status.leaders().get(0)?.region;
      await world.clock.until(() => leader() === lost, `${left} knows the leader`);
      harness.isolate(lost);
      const before = world.requests.length;
      await world.clock.until(() => ![undefined, lost].includes(leader()), 'another region leads');
      await world.clock.advance(1_000);
      const kinds = world.requests.slice(before).map(({ request }) => request.kind);
      expect(kinds.slice(kinds.indexOf('promise'))).not.toContain('prevote');
      harness.heal();
    }
  });

  it('is tried again within two election timeouts, however long the failed attempt has waited', async () => {
    const attempts: number[] = [];
    const world = await MemoryWorld.started({
      regions,
      types,
      shards: 1,
      observe(region, ports) {
        const { peers, hashing, clock } = ports;
        const request = peers.request.bind(peers);
        peers.request = (to, payload, millisMax, failover) => {
          if (region === 'eu' && to === 'ap' && decodeRequest(payload, hashing).kind === 'prevote')
            attempts.push(clock.monotonicMillis());
          return request(to, payload, millisMax, failover);
        };
        return ports;
      },
    });
    await world.run(world.region('us').commands.handle(set('created'), { maxWaitMillis: 10_000 }));
    world.links.isolate('eu', ['us', 'ap']);
    await world.clock.until(() => attempts.length === 10, 'eu has campaigned ten times');
    const pauses = attempts.slice(1).map((millis, at) => millis - attempts[at]!);
    const { electionMillis, heartbeatMillis } = timingDefault;
    expect(Math.max(...pauses)).toBeLessThanOrEqual(2 * electionMillis + heartbeatMillis);
  });

  it('discards what only the old leader has stored, lists it, and executes a retry again', async () => {
    const harness = await StrongWorld.started();
    await harness.write('us', set('created'));
    await harness.handover('us', false, 'us');
    await harness.world.converged();
    harness.isolate('us');
    const mutationId = harness.world.newMutationId('us');
    expect(await harness.failure(harness.write('us', set('stored alone', { mutationId }), 500))).toBe(
      'deadline_exceeded',
    );
    expect((await harness.local('us')).value).toMatchObject({ state: 'created' });
    await harness.handover('eu', true);
    await harness.write('eu', set('by eu'));
    harness.heal();
    const status = () => harness.world.run(harness.world.region('us').history.writeStatus(mutationId));
    await harness.world.converged();
    expect(await status()).toMatchObject({ state: 'discarded', entity, attempts: [{ region: 'us' }] });
    const again = await harness.write('us', set('stored alone', { mutationId }), 20_000);
    expect(again.dot.actor).toBe('eu~1');
    await harness.world.converged();
    const attempts = [{ region: 'eu' }, { region: 'us', state: 'discarded' }];
    expect(await status()).toMatchObject({ state: expect.stringMatching(/^(applied|converged)$/), attempts });
    for (const region of regions) {
      expect((await harness.local(region)).value).toMatchObject({ state: 'stored alone' });
      const discarded = await harness.world.run(
        harness.world.region(region).log.shards.discarded({ limit: 10 }),
      );
      expect(discarded).toMatchObject([{ dot: { actor: 'us~1' }, entity, mutationId }]);
      const page = { limit: 10 };
      const history = await harness.world.run(harness.world.region(region).history.ofEntity(entity, page));
      const tries = history.filter(({ event }) => event.mutation.id === mutationId);
      const outcomes = tries.map(({ event, state }) => `${event.dot.actor} ${state}`);
      expect(outcomes.sort()).toEqual(['eu~1 applied', 'us~1 discarded']);
    }
  });

  it('stops reads at the old leader, even if it does not know the new one yet', async () => {
    const values = new Set<unknown>();
    // The partition ends at different moments of the leadership check.
    for (let healAfterMillis = 0; healAfterMillis < 1_600; healAfterMillis += 40) {
      const harness = await StrongWorld.started();
      await harness.write('us', set('old'));
      await harness.handover('us', false, 'us');
      await harness.world.converged();
      harness.isolate('us');
      await harness.handover('eu', true);
      await harness.write('eu', set('new'));
      const reading = harness.world.region('us').reader.read(entity, strong);
      await harness.world.clock.advance(healAfterMillis);
      harness.heal();
      values.add((await harness.world.run(reading)).value?.state);
    }
    expect([...values]).toEqual(['new']);
  });

  it('leaves one leader per epoch in every log', async () => {
    const harness = await StrongWorld.started();
    await harness.write('us', set('created'));
    for (const to of ['eu', 'ap', 'us']) await harness.handover(to, true);
    await harness.write('us', set('done'));
    await harness.world.converged();
    for (const database of harness.world.databases.values())
      expect(parseEpoch(database.shard(0).promised)?.counter).toBeGreaterThanOrEqual(4);
    expect(findTermStart(new Map(), parseEpoch('1.1')!)).toBeUndefined();
  });
});

describe('without a majority', () => {
  it('strong reads fail in time', async () => {
    const harness = await StrongWorld.started();
    await harness.write('us', set('created'));
    for (const region of regions) harness.isolate(region);
    const began = harness.world.clock.monotonicMillis();
    const codes = await harness.world.run(
      Promise.all(
        regions.map((region) =>
          harness.failure(
            harness.world.region(region).reader.read(entity, { ...strong, maxWaitMillis: 1_000 }),
          ),
        ),
      ),
    );
    expect(codes.every((code) => code === 'no_majority' || code === 'not_leader')).toBe(true);
    expect(harness.world.clock.monotonicMillis() - began).toBeLessThanOrEqual(1_050);
  });

  it('a leader checks its leadership at intervals while the other regions refuse connections', async () => {
    const { world } = await StrongWorld.started();
    await world.run(world.region('us').commands.handle(set('created'), { maxWaitMillis: 10_000 }));
    await world.run(world.region('us').leaderAdmin.handover(0, 'us', false));
    for (const region of ['eu', 'ap']) world.network.at(`${region}:1`)?.crash();
    const checksBefore = world.count('leadership_checks_total');
    const reading = world.region('us').reader.read(entity, { ...strong, maxWaitMillis: 1_000 });
    await expect(world.run(reading)).rejects.toMatchObject({ code: 'no_majority' });
    expect(world.count('leadership_checks_total') - checksBefore).toBeLessThan(50);
  });
});

it('a partitioned region reports that its strong shards have no leader', async () => {
  const harness = await StrongWorld.started();
  await harness.write('us', set('created'));
  await harness.handover('us');
  const leadersSeenIn = async (region: string): Promise<readonly unknown[]> => {
    const gauge = vi.spyOn(harness.world.telemetry.get(region)!, 'gauge').mockClear();
    await harness.world.run(harness.world.region(region).status.readLocal());
    const calls = gauge.mock.calls as unknown as readonly [string, number, { readonly leader: string }][];
    return calls.flatMap(([name, value, labels]) =>
      name === 'strong_shards' && value > 0 ? labels.leader : [],
    );
  };
  expect(await leadersSeenIn('us')).toEqual(['us']);
  expect(await leadersSeenIn('eu')).toEqual(['us']);
  harness.isolate('us');
  await harness.write('eu', set('changed'));
  expect(await leadersSeenIn('us')).toEqual(['none']);
  expect(await leadersSeenIn('ap')).not.toEqual(['us']);
});

describe('a leader that does not respond', () => {
  it('is reported in time, even if the transport waits longer', async () => {
    const harness = await StrongWorld.started();
    await harness.write('us', set('created'));
    await harness.handover('us');
    harness.world.network.timeoutDelayMillis = 500;
    harness.world.links.delay('us', 'ap', 5_000);
    const reading = harness.world.region('ap').reader.read(entity, { ...strong, maxWaitMillis: 300 });
    await expect(harness.world.run(reading)).rejects.toMatchObject({
      code: 'deadline_exceeded',
      message: expect.stringContaining('region us'),
    });
  });
});

describe('a strong command', () => {
  it('is rejected if it is based on an older version than the leader has', async () => {
    const strong = await StrongWorld.started();
    await strong.write('us', set('created'));
    await strong.handover('us');
    const { seen } = await strong.read('eu');
    await strong.write('us', set('captured', { observed: seen }));
    const stale = strong.write('eu', set('cancelled', { observed: seen }));
    await expect(stale).rejects.toMatchObject({ code: 'precondition_failed' });
    expect((await strong.read('ap')).value).toMatchObject({ state: 'captured' });
  });

  it('waits at the leader for its causal dependencies', async () => {
    const strong = await StrongWorld.started();
    await strong.write('us', set('created'));
    await strong.handover('us');
    const { world } = strong;
    world.loseRecordsTo('us', true);
    const note = { ...set('the cause'), entity: { type: 'note', id: 'n' }, consistency: 'causal' as const };
    const { session, dot } = await strong.write('eu', note);
    expect(world.storedOf('us', 'eu', 'note', 'n')).toBeLessThan(dot.seq);
    await strong.write('eu', set('the effect', { session, consistency: 'causal' }));
    expect(world.cursorOf('us', 'eu', 'note', 'n').applied).toBeGreaterThanOrEqual(dot.seq);
  });
});

describe('a strong command with a try that got no response', () => {
  const stock = { type: 'stock', id: 's' };
  const change = (op: 'increment' | 'spend'): Command => ({
    entity: stock,
    kind: 'update',
    operations: [{ field: 'units', op, by: 1 }],
  });

  it('is reported as unavailable instead of rejected, because the first try may still be executed', async () => {
    const harness = await StrongWorld.started();
    const { world } = harness;
    await harness.write('us', set('created'));
    await harness.handover('us');
    world.links.delay('ap', 'us', 3_000);
    const spent = world.region('ap').commands.handle(change('spend'), { maxWaitMillis: 6_000 });
    const failure = harness.failure(spent);
    await world.clock.advance(100);
    world.links.delay('ap', 'us', 10);
    expect(await world.run(failure)).toBe('unavailable');
    await harness.write('us', change('increment'));
    await world.clock.advance(3_000);
    const { value } = await world.run(world.region('us').reader.read(stock, strong));
    expect(value).toMatchObject({ units: { value: 0 } });
  });
});

describe('acks of a strong command', () => {
  const ping = (value: string): Command => ({ ...set(value), entity: { type: 'ping', id: 'p' } });
  const submit = (strong: StrongWorld, command: Command, acks: 'local' | '1'): Promise<WriteOutcome> =>
    strong.world.run(strong.world.region('us').commands.handle(command, { maxWaitMillis: 300, acks }));

  it('are a majority, and fewer only if the type allows it', async () => {
    const strong = await StrongWorld.started();
    await strong.write('us', set('created'));
    await strong.write('us', ping('first'));
    await strong.handover('us');
    await expect(submit(strong, set('x'), 'local')).rejects.toMatchObject({ code: 'acks_not_available' });
    expect((await submit(strong, set('y'), '1')).dot.actor).toBe('us~1');
    strong.isolate('us');
    expect((await submit(strong, ping('early'), 'local')).dot.actor).toBe('us~1');
    await expect(submit(strong, set('z'), '1')).rejects.toMatchObject({ code: 'deadline_exceeded' });
    // 'early' was acknowledged and is not decided, so the next leader discards it.
    await strong.handover('eu', true, 'eu');
    strong.heal();
    await strong.world.converged();
    const { value } = await strong.world.run(
      strong.world.region('us').reader.read({ type: 'ping', id: 'p' }, { maxWaitMillis: 500 }),
    );
    expect(value).toEqual({ state: 'first' });
  });
});

describe('INV-15: the memory for undecided events', () => {
  it('is bounded: at the limit a leader accepts no more commands', async () => {
    const strong = await StrongWorld.started({ limits: { undecidedBytesMax: 4_000 } });
    await strong.write('us', set('created'));
    await strong.handover('us');
    strong.isolate('us');
    const { world } = strong;
    const many = Array.from({ length: 12 }, (_, index) =>
      world
        .region('us')
        .commands.handle(
          { ...set('x'.repeat(300)), entity: { type: 'payment', id: `many-${index}` } },
          { maxWaitMillis: 400 },
        )
        .then(
          () => 'ok',
          (error: unknown) => (error as OperatingError).code,
        ),
    );
    const codes = await world.run(Promise.all(many));
    expect(new Set(codes)).toEqual(new Set(['deadline_exceeded', 'overloaded']));
    strong.heal();
    await world.clock.advance(6_000);
    await strong.write('us', set('after'));
    await world.converged();
    expect((await strong.read('ap')).value).toMatchObject({ state: 'after' });
  });
});

it('applies a decided change whose first commit the database has rejected', async () => {
  const harness = await StrongWorld.started();
  const { clock, databases } = harness.world;
  await harness.write('us', set('created'));
  await harness.handover('us');
  await clock.advance(1_000);
  const database = databases.get('eu')!;
  const commit = database.commit.bind(database);
  database.commit = (parts) => {
    if (parts.some(({ entities }) => entities.length > 0)) throw new CommitRejected('a trigger fails');
    return commit(parts);
  };
  await harness.write('us', set('paid'));
  await clock.advance(2_000);
  database.commit = commit;
  await clock.advance(3_000);
  expect((await harness.local('eu')).value).toMatchObject({ state: 'paid' });
});
