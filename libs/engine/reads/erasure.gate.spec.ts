import { describe, expect, it } from 'vitest';
import { emptyVector, includes, withDot } from '@atoll/core/clocks/version-vector.js';
import { openConflicts, sidesOf } from '@atoll/core/conflicts/conflicts.js';
import { boundedCounter, lastWriterWins, removeWinsSet } from '@atoll/core/crdt/policies.js';
import { entityValue } from '@atoll/core/entity/declared-fields.js';
import { emptyEntity } from '@atoll/core/entity/entity-state.js';
import type { EntityType, Field } from '@atoll/core/entity/entity-type.js';
import { decodeEvent } from '@atoll/core/events/event-codec.js';
import { MemoryEventLog } from '@atoll/adapters/memory/memory-event-log.js';
import { MemoryWorld, type MemoryWorldOptions } from '@atoll/test/simulation/harness/memory-world.js';
import { regionContext } from '@atoll/test/simulation/harness/region-context.js';
import { withUnknownPolicy } from '@atoll/test/simulation/harness/unknown-policy.js';
import { randomBelow } from '@atoll/test/properties/entity-histories.js';
import { replayLog } from '@atoll/test/properties/replay-log.js';
import { EntityLog } from '../entity-log/entity-log.js';
import type { Command, FieldOperation } from '../ports/commands.js';
import { decodeStoredState } from '../shard/decode-stored-state.js';

const regions = ['us', 'eu', 'ap'];
const entity = { type: 'customer', id: 'acme:1' };
const options = { maxWaitMillis: 10_000 };

function release(consistency: EntityType['consistency'], more: Readonly<Record<string, Field>> = {}) {
  const fields = { name: { policy: lastWriterWins() }, tags: { policy: removeWinsSet() }, ...more };
  const customer: EntityType = {
    name: 'customer',
    schemaVersion: 1,
    onDelete: 'update-wins',
    consistency,
    partitionBy: { idBefore: ':' },
    fields: new Map<string, Field>(Object.entries(fields)),
  };
  return new Map([['customer', customer]]);
}

async function start(consistency: EntityType['consistency'], more: Partial<MemoryWorldOptions> = {}) {
  const types = release(consistency);
  const world = await MemoryWorld.started({ regions, shards: 1, types, ...more });
  const send = (region: string, command: Omit<Command, 'entity'>) =>
    world.run(world.region(region).commands.handle({ entity, caller: 'app', ...command }, options));
  const change = (region: string, operation: FieldOperation, ifMatch?: 'absent') =>
    send(region, { kind: 'update', operations: [operation], note: 'for Maria', ...(ifMatch && { ifMatch }) });
  const isApplied = (): boolean =>
    [...world.databases.values()].every(({ shards }) => shards[0]?.unapplied.size === 0);
  return {
    world,
    customer: types.get('customer')!,
    send,
    change,
    name: (region: string, value: string) => change(region, { field: 'name', op: 'set', value }),
    create: (region: string, value: string) => change(region, { field: 'name', op: 'set', value }, 'absent'),
    erase: (region: string) => send(region, { kind: 'erase', operations: [], note: 'ticket 17' }),
    valueIn: async (region: string, id = entity.id) =>
      (await world.run(world.region(region).reader.read({ ...entity, id }, options))).value,
    async allApplied() {
      const applied = world.converged().then(() => world.clock.until(isApplied, 'all events are applied'));
      await expect(applied).resolves.toBeUndefined();
    },
  };
}

/** The open conflicts, and then the past ones. */
async function conflictsIn(world: MemoryWorld, region: string) {
  const pages = (['open', 'past'] as const).map((state) =>
    world.region(region).conflicts.page({ state, limit: 999 }),
  );
  return (await world.run(Promise.all(pages))).flatMap(({ conflicts }) => conflicts);
}

describe('an erasure', () => {
  it('wins over a concurrent change and says so, and leaves no value in states, conflicts, the history and point-in-time reads', async () => {
    const { world, name, create, change, erase, valueIn } = await start('eventual');
    world.links.isolate('us', ['eu', 'ap']);
    await name('us', 'Maria 1');
    await name('eu', 'Maria 2');
    const { dot } = await change('eu', { field: 'tags', op: 'remove', element: 'Maria 3' });
    world.links.healAll();
    await world.converged();
    expect(await conflictsIn(world, 'ap')).toHaveLength(1);
    world.links.isolate('us', ['eu', 'ap']);
    await erase('us');
    await create('us', 'Ada');
    const { mutationId } = await name('eu', 'Maria 4');
    world.links.healAll();
    await world.converged();
    for (const region of regions) {
      const process = world.region(region);
      expect(await valueIn(region)).toEqual({ name: 'Ada', tags: [] });
      expect(JSON.stringify([...(world.databases.get(region)?.entities.values() ?? [])])).not.toContain(
        'Maria',
      );
      expect(await conflictsIn(world, region)).toEqual([]);
      const history = await world.run(process.history.ofEntity(entity, { limit: 9 }));
      const entries = history.map(({ event, state }) => `${event.dot.actor} ${event.kind} ${state}`);
      expect(entries.sort()).toEqual(['eu~1 update erased', 'us~1 delete applied', 'us~1 update applied']);
      expect(JSON.stringify(history.filter(({ state }) => state === 'erased'))).not.toContain('Maria');
      const status = await world.run(process.history.writeStatus(mutationId));
      expect([status?.state, status?.note]).toEqual(['erased', undefined]);
      const earlier = await world.run(
        process.pointInTime.read(entity, { before: { dot, shard: 0 } }, options),
      );
      expect(earlier.value).toBeUndefined();
      const query = {
        type: 'customer',
        period: { sinceMillis: 1, untilMillis: Infinity },
        limit: 9,
        bytesMax: 1e6,
      };
      const { entities } = await world.run(process.pointInTime.changed(query, options));
      expect(entities).toMatchObject([{ inPeriod: { value: undefined, summary: { hasDelete: false } } }]);
    }
  });

  it('leaves the conflicts of later events', async () => {
    let conflictCount = 0;
    for (let seed = 1; seed <= 12; seed += 1) {
      const { world, customer, send, valueIn, allApplied } = await start('eventual');
      const random = randomBelow(seed);
      for (let round = 0; round < 5; round += 1) {
        world.links.isolate('us', ['eu', 'ap']);
        for (let step = 0; step < 10; step += 1) {
          const kind = (['erase', 'delete'] as const)[random(round < 3 ? 10 : 40)] ?? 'update';
          const operations =
            kind === 'update' ? [{ field: 'name', op: 'set', value: `${round} ${step}` }] : [];
          const command = {
            kind,
            operations,
            isRestoring: true,
            mutationId: `key-${round}-${step}`,
          } as const;
          await send(regions[random(3)]!, command);
          if (random(4) === 0) await send('us', command);
        }
        world.links.healAll();
        await world.clock.advance([15, 300, 3_000][random(3)]!);
      }
      await allApplied();
      const events = world.databases
        .get('us')!
        .shard(0)
        .histories.get('customer/acme:1')!
        .map(({ bytes }) => decodeEvent(Buffer.from(bytes).toString())!);
      const erasures = events.filter(({ erasure }) => erasure !== undefined);
      const later = events.filter(({ context }) => erasures.every(({ dot }) => includes(context, dot)));
      const erased = events.filter((event) => !later.includes(event));
      const seen = erased.reduce((vector, { dot }) => withDot(vector, dot), emptyVector);
      const state = replayLog(customer, later, { ...emptyEntity, seen });
      const expected = [...openConflicts(customer, state), ...later.flatMap(({ met = [] }) => met)].map(
        (conflict) => ({ field: conflict.fieldKey.split(':')[0], dots: sidesOf(conflict) }),
      );
      conflictCount += expected.length;
      for (const region of regions) {
        const found = await conflictsIn(world, region);
        expect(
          new Set(found.map(({ field, sides }) => ({ field, dots: sides.map(({ dot }) => dot) }))),
          `seed ${seed}`,
        ).toEqual(new Set(expected));
        expect(await valueIn(region)).toEqual(entityValue(customer, state));
      }
    }
    expect(conflictCount).toBeGreaterThan(0);
  });

  it('of a strong entity is signed by the leader, and rejects a write from an earlier version', async () => {
    const { world, name, erase, send } = await start('strong');
    const { seen: observed } = await name('eu', 'Maria');
    const { session } = await erase('ap');
    for (const region of regions)
      expect(
        (await world.run(world.region(region).reader.read(entity, { ...options, session }))).value,
      ).toBeUndefined();
    for (const region of regions)
      expect(await world.run(world.region(region).history.erasures(entity))).toMatchObject([
        { event: { note: 'ticket 17' }, isSigned: true },
      ]);
    const operations = [{ field: 'name', op: 'set', value: 'Maria' }];
    await expect(send('us', { kind: 'update', operations, observed })).rejects.toThrow('erased');
  });

  it('of an eventual entity rejects a write whose client had read the erased version', async () => {
    const { name, create, erase, send } = await start('eventual');
    const { seen: observed } = await name('us', 'Maria');
    await erase('us');
    // While the entity is erased, every update is rejected, whatever it has observed.
    await create('us', 'Ada');
    const operations = [{ field: 'name', op: 'set', value: 'Maria' }];
    await expect(send('us', { kind: 'update', operations, observed })).rejects.toThrow('erased');
  });

  it('has no replay that ends before it, so a verification does not read erased events', async () => {
    const { world, customer, name, erase } = await start('eventual');
    const { seen } = await name('us', 'Maria');
    await erase('us');
    const database = world.databases.get('us')!;
    const present = decodeStoredState(entity, database.entities.get('customer/acme:1')!.state);
    const entityLog = new EntityLog(regionContext({ log: new MemoryEventLog(database) }));
    const logged = { type: customer, entity, shard: 0, present };
    expect(await entityLog.replay(logged, { kind: 'state', upTo: seen })).toMatchObject({
      kind: 'compacted',
    });
  });

  it('is applied behind a retried command', async () => {
    const { world, name, send, erase, valueIn, allApplied } = await start('eventual');
    await name('us', 'Maria');
    await world.converged();
    world.links.isolate('ap', ['us', 'eu']);
    const retried = {
      operations: [{ field: 'name', op: 'set', value: 'Maria' }],
      mutationId: world.newMutationId('us'),
    };
    for (const region of ['us', 'ap']) await send(region, { kind: 'update', ...retried });
    await erase('ap');
    world.links.healAll();
    await allApplied();
    for (const region of regions) expect(await valueIn(region)).toBeUndefined();
  });

  it('resets a bounded counter, which can be used again when no sale can be concurrent', async () => {
    const types = release('eventual', { units: { policy: boundedCounter({ min: 0 }) } });
    const { world, change, erase, valueIn } = await start('eventual', { types });
    await change('eu', { field: 'units', op: 'increment', by: 10 });
    await world.clock.advance(1_000);
    world.links.isolate('us', ['eu', 'ap']);
    await erase('us');
    await change('eu', { field: 'units', op: 'spend', by: 4 });
    const restock = { field: 'units', op: 'increment', by: 3 };
    await expect(change('us', restock, 'absent')).rejects.toMatchObject({ code: 'not_yet_stable' });
    world.links.healAll();
    await world.clock.advance(3_000);
    await change('us', restock, 'absent');
    await world.converged();
    for (const region of regions) expect(await valueIn(region)).toMatchObject({ units: { value: 3 } });
  });
});

describe('an erasure in a region that has quarantined an event', () => {
  const call = { field: 'nickname', op: 'set', value: 'Maria' };
  /** Only ap knows the policy. */
  const withPolicyInAp = (
    consistency: EntityType['consistency'],
    more: Readonly<Record<string, Field>> = {},
  ) => ({
    types: release(consistency, more),
    releases: new Map([['ap', release(consistency, { ...more, nickname: { policy: lastWriterWins() } })]]),
    observe: withUnknownPolicy('nickname:lww', new Set(['us', 'eu'])),
  });
  const quarantinedIn = (world: MemoryWorld, count: number): Promise<void> =>
    world.clock.until(
      () =>
        ['us', 'eu'].every((region) => {
          const rows = [...world.databases.get(region)!.shard(0).unapplied.values()];
          return rows.filter(({ state }) => state === 'quarantined').length === count;
        }),
      `${count} events are quarantined`,
    );
  const statesOf = (world: MemoryWorld) =>
    new Set(regions.map((region) => world.databases.get(region)?.entities.get('customer/acme:1')?.state));

  it('ends the quarantine of changes and erasures from a clock that was a year ahead', async () => {
    const skewMillis = new Map([['ap', 365 * 86_400_000]]);
    const { world, name, create, erase, valueIn, allApplied } = await start('eventual', { skewMillis });
    await name('ap', 'Maria');
    await erase('ap');
    await quarantinedIn(world, 2);
    await erase('us');
    await allApplied();
    const { dot } = await create('us', 'Ada');
    await allApplied();
    for (const region of regions) expect(await valueIn(region)).toEqual({ name: 'Ada', tags: [] });
    expect(statesOf(world).size).toBe(1);
    const [latest] = await world.run(world.region('us').history.ofEntity(entity, { limit: 1 }));
    expect(latest?.event).toMatchObject({ dot });
    expect(latest?.event.time.wallMillis).toBeLessThanOrEqual(world.clock.wallMillis());
  });

  it('ends that of an unknown policy beside a bounded counter, and the entity can be replayed', async () => {
    const releases = withPolicyInAp('eventual', { units: { policy: boundedCounter({ min: 0 }) } });
    const { world, send, change, erase, valueIn, allApplied } = await start('eventual', releases);
    await change('ap', call);
    await quarantinedIn(world, 1);
    await erase('us');
    await world.clock.advance(2_000);
    for (const region of regions)
      expect(
        (await world.run(world.region(region).status.read())).quarantined,
        `quarantined in ${region}`,
      ).toBe(0);
    await allApplied();
    world.links.isolate('us', ['eu', 'ap']);
    const operations = [{ field: 'name', op: 'set', value: 'Ada' }];
    const retried = {
      kind: 'update',
      operations,
      ifMatch: 'absent',
      mutationId: world.newMutationId('us'),
    } as const;
    for (const region of ['us', 'eu']) await send(region, retried);
    world.links.healAll();
    await allApplied();
    for (const region of regions) expect(await valueIn(region)).toMatchObject({ name: 'Ada' });
    expect(statesOf(world).size).toBe(1);
    const { findings, skipped } = await world.run(world.region('us').verifications.step({ isDeep: true }));
    expect(
      findings.filter(({ entity: found }) => found?.id === entity.id),
      skipped.join(),
    ).toEqual([]);
  });

  it('ends that of an atomic group, whose other entity gets its change', async () => {
    const { world, send, erase, valueIn, allApplied } = await start('strong', withPolicyInAp('strong'));
    const lead = (region: string) => world.run(world.region(region).leaderAdmin.handover(0, region, false));
    await world.clock.advance(3_000);
    await lead('ap');
    const operations = [{ field: 'name', op: 'set', value: 'Ada' }];
    const other = { entity: { ...entity, id: 'acme:2' }, kind: 'update', operations } as const;
    await send('ap', { kind: 'update', operations: [call], also: [other] });
    await quarantinedIn(world, 2);
    await lead('us');
    await erase('us');
    await allApplied();
    for (const region of regions) {
      expect(await valueIn(region)).toBeUndefined();
      expect(await valueIn(region, 'acme:2')).toMatchObject({ name: 'Ada' });
    }
    expect(statesOf(world).size).toBe(1);
  });
});
