import { describe, expect, it } from 'vitest';
import { defaultOptions } from '@atoll/core/events/type-options.js';
import { entityKey, type EntityRef } from '@atoll/core/events/event.js';
import { shardOfEntity } from '@atoll/core/events/sharding.js';
import type { EntityTypes } from '@atoll/core/entity/entity-type.js';
import { undeclaredKeysMax, undeclaredTypesMax } from '@atoll/core/entity/catalog.js';
import { addWinsSet, boundedCounter, counter, defineAtoll, entity, lastWriterWins } from '@atoll/schema';
import { emptyCluster } from '@atoll/test/simulation/harness/cluster-faults.js';
import { MemoryWorld, type MemoryWorldOptions } from '@atoll/test/simulation/harness/memory-world.js';
import { withUnknownPolicy } from '@atoll/test/simulation/harness/unknown-policy.js';
import { removeIn } from '@atoll/test/simulation/harness/world-steps.js';
import { verifyIn } from '@atoll/test/simulation/verification/verify-in.js';
import type { ChangeNotification } from '../feed/change-feed.js';
import type { Command, FieldOperation } from '../ports/commands.js';
import { LogUnavailable } from '../ports/event-log.js';

const regions = ['us', 'eu', 'ap'];
const shards = 2;
const wait = { maxWaitMillis: 8_000 };

const title = lastWriterWins();
const byPrefix = { idBefore: ':' };
type Entities = Parameters<typeof defineAtoll>[0]['entities'];
const release = (entities: Entities): EntityTypes =>
  defineAtoll({ entities: { note: entity({ fields: { title }, historyDays: 7 }), ...entities } }).entityTypes;
const old = release({});
const next = release({
  note: entity({
    fields: { title, tags: addWinsSet(), count: counter(), units: boundedCounter({ min: 0 }) },
    historyDays: 7,
    schemaVersion: 2,
  }),
  parcel: entity({ fields: { title }, onDelete: 'delete-wins', partitionBy: byPrefix, historyDays: 7 }),
  stock: entity({ fields: { units: boundedCounter({ min: 0 }) } }),
});
const withSeats = release({
  seat: entity({ fields: { title, count: counter() }, consistency: 'strong', partitionBy: byPrefix }),
});

const note = { type: 'note', id: '1' };
const parcel = { type: 'parcel', id: 'a:1' };
const set = (value: string, field = 'title') => ({ field, op: 'set', value });
const tag = (element: string) => ({ field: 'tags', op: 'add', element });
const increment = (field: string, by = 1) => ({ field, op: 'increment', by });

let releases: Map<string, EntityTypes>;
let world: MemoryWorld;

/** @param given by region or process; the others have the old release */
async function start(
  given: Readonly<Record<string, EntityTypes>>,
  options: Partial<MemoryWorldOptions> = {},
): Promise<void> {
  releases = new Map(Object.entries(given));
  world = await MemoryWorld.started({ regions, shards, types: old, releases, ...options });
}

async function deploy(region: string, types: EntityTypes): Promise<void> {
  releases.set(region, types);
  await world.restart(region);
}

const send = (region: string, to: EntityRef, command: Partial<Command>) =>
  world.run(
    world.region(region).commands.handle({ entity: to, kind: 'update', operations: [], ...command }, wait),
  );
const write = (region: string, to: EntityRef, ...operations: readonly FieldOperation[]) =>
  send(region, to, { operations });
const valueIn = async (region: string, of = note) =>
  (await world.run(world.region(region).reader.read(of, wait))).value;
const problemsIn = async (region: string) =>
  (await world.run(world.region(region).status.read())).problems.map(({ problem }) => problem);
const rowIn = (region: string, of: EntityRef) => world.databases.get(region)!.entities.get(entityKey(of));
const writtenIn = (region: string, type: string) =>
  world.databases.get(region)!.catalog.get(type)?.entry.written;

/** The reasons, after the events have had time to arrive. */
async function quarantinedIn(region: string): Promise<readonly unknown[]> {
  await world.clock.advance(1_000);
  const rows = await world.run(world.region(region).log.shards.unapplied({ limit: 9, isQuarantined: true }));
  return rows.map(({ reason }) => reason);
}

/** The stored value, after a check that all regions have applied everything, and have equal rows. */
async function storedEverywhere(of = note): Promise<unknown> {
  await world.converged();
  const isApplied = () =>
    [...world.databases.values()].every((one) => one.shards.every(({ unapplied }) => unapplied.size === 0));
  await world.clock.until(isApplied, 'all events are applied');
  const [first, ...others] = regions.map((region) => rowIn(region, of)!);
  for (const other of others) expect(other).toEqual(first);
  return JSON.parse(first!.value ?? 'null');
}

describe('a field that only one region declares', () => {
  it('is stored in all regions, and only the clients of that region read and write it', async () => {
    await start({ us: next });
    await write('us', note, set('first'), tag('red'));
    await world.converged();
    await write('eu', note, set('second'));
    expect(await storedEverywhere()).toEqual({ 'title:lww': 'second', 'tags:awset': ['red'] });
    expect(await valueIn('us')).toMatchObject({ title: 'second', tags: ['red'], count: 0 });
    expect(await valueIn('eu')).toEqual({ title: 'second' });
    for (const operation of [tag('blue'), { ...tag('blue'), field: 'tags:awset' }])
      await expect(write('eu', note, operation)).rejects.toMatchObject({ code: 'unknown_field' });
  });

  it('is hidden by a rollback, and returns with its values and without a replay', async () => {
    await start({ us: next });
    world.links.isolate('us', regions);
    await write('us', note, tag('red'));
    await deploy('us', old);
    await write('us', note, set('rolled back'));
    expect(await valueIn('us')).toEqual({ title: 'rolled back' });
    world.links.healAll();
    expect(await storedEverywhere()).toEqual({ 'title:lww': 'rolled back', 'tags:awset': ['red'] });
    await deploy('eu', next);
    await write('eu', note, tag('blue'));
    expect(await valueIn('eu')).toMatchObject({ title: 'rolled back', tags: ['blue', 'red'] });
    expect(world.count('events_replayed_total')).toBe(0);
    const history = await world.run(world.region('eu').history.ofEntity(note, { limit: 9 }));
    expect(history.map(({ event }) => event.schemaVersion)).toEqual([2, 1, 2]);
  });

  it('loses to a delete in another region what that region had received', async () => {
    await start({ us: next });
    await write('us', note, tag('red'), increment('count', 5));
    await world.converged();
    world.links.isolate('eu', regions);
    await send('eu', note, { kind: 'delete' });
    await write('us', note, increment('count'));
    world.links.healAll();
    await storedEverywhere();
    expect(await valueIn('us')).toMatchObject({ tags: [], count: 1 });
  });

  it('is in no feed and no published record of another region', async () => {
    const published = (types: EntityTypes): EntityTypes => {
      const type = types.get('note')!;
      const publish = { fields: [...type.fields.keys()], valueBytesMax: 1_000 };
      return new Map([...types, ['note', { ...type, publish }]]);
    };
    await start({ us: published(next), eu: published(old) });
    const changes: ChangeNotification[] = [];
    const feed = world.region('eu').feeds.follow({ values: true }, async (one) => void changes.push(one));
    await world.run(feed.started);
    await write('us', parcel, set('hidden'));
    await write('us', note, set('shown'), tag('hidden'));
    await world.clock.advance(2_000);
    const records = world.clusters.cluster('eu').published.get('note') ?? [];
    expect(records).toMatchObject([{ data: { changedFields: ['title'], value: { title: 'shown' } } }]);
    expect(changes).toMatchObject([{ entity: note, value: { title: 'shown' } }]);
    expect(JSON.stringify([records, changes])).not.toMatch(/tags|hidden|:lww/);
  });
});

it('two policies of one name are two fields, and the status warns', async () => {
  await start({ us: next, eu: release({ note: entity({ fields: { title, tags: counter() } }) }) });
  await write('us', note, tag('red'));
  await write('eu', note, increment('tags'));
  expect(await storedEverywhere()).toEqual({ 'tags:awset': ['red'], 'tags:counter': 1 });
  expect([await valueIn('us'), await valueIn('eu')]).toMatchObject([{ tags: ['red'] }, { tags: 1 }]);
  expect(await problemsIn('eu')).toContainEqual(
    expect.stringContaining(
      'note.tags is counter in this release, and another release has written it as add-wins-set',
    ),
  );
});

describe('a type that only one region declares', () => {
  it('is applied by its options, and the clients of other regions cannot change it', async () => {
    await start({ us: next });
    await write('us', parcel, set('first'));
    expect(await storedEverywhere(parcel)).toEqual({ 'title:lww': 'first' });
    await expect(write('eu', parcel, set('second'))).rejects.toMatchObject({
      code: expect.stringMatching(/^unknown_/),
    });
    world.links.isolate('eu', regions);
    await send('eu', parcel, { kind: 'delete' });
    await write('us', parcel, set('concurrent'));
    world.links.healAll();
    expect(await storedEverywhere(parcel)).toBeNull();
  });

  /**
   * A parcel that eu has just applied in its second process. The first one owns the shard that the whole id
   * would give.
   */
  async function startWithFarParcel(): Promise<EntityRef> {
    await start({ us: next }, { regionsWithTwoProcesses: ['eu'] });
    await world.clock.advance(5_000);
    const { owned } = await world.run(world.region('eu').status.readLocal());
    const isOwned = (one: EntityRef, types: EntityTypes) =>
      owned.includes(shardOfEntity(one, { shards, types }));
    const parcels = Array.from({ length: 40 }, (_, at) => ({ type: 'parcel', id: `${at % 7}:${at}` }));
    const far = parcels.find((one) => !isOwned(one, next) && isOwned(one, old))!;
    await write('us', far, set('Maria'));
    await world.converged();
    return far;
  }

  it.each(['delete', 'erase'] as const)('takes a command to %s through any process', async (kind) => {
    const far = await startWithFarParcel();
    await world.clock.until(() => world.region('eu').types.has('parcel'), 'the process has read the catalog');
    await send('eu', far, { kind });
    expect(await storedEverywhere(far)).toBeNull();
    expect(rowIn('us', far)?.state).not.toContain('Maria');
  });

  it('gets no event in a wrong shard from a process that reads the catalog while the command waits', async () => {
    const far = await startWithFarParcel();
    const resume = world.pauseReads('eu');
    const erase = { entity: far, kind: 'erase', operations: [] } as const;
    const outcome = Promise.allSettled([world.region('eu').commands.handle(erase, wait)]);
    await world.clock.until(() => world.region('eu').types.has('parcel'), 'the process has read the catalog');
    resume();
    expect(await world.run(outcome)).toMatchObject([{ reason: { code: 'unavailable' } }]);
    await send('eu', far, erase);
    expect(await storedEverywhere(far)).toBeNull();
  });

  it('can be the first strong one, which the other regions confirm, delete and erase', async () => {
    await start({});
    await world.clock.advance(3_000);
    await deploy('eu', withSeats);
    await world.clock.advance(10_000);
    const seats = ['a:1', 'b:1', 'c:1', 'd:1'].map((id) => ({ type: 'seat', id }));
    for (const seat of seats) await write('eu', seat, set('Ann'));
    for (const seat of seats) expect(await storedEverywhere(seat)).toEqual({ 'title:lww': 'Ann' });
    await deploy('eu', old);
    await world.clock.advance(10_000);
    await send('us', seats[0]!, { kind: 'delete' });
    await send('ap', seats[1]!, { kind: 'erase' });
    for (const seat of seats.slice(0, 2)) expect(await storedEverywhere(seat)).toBeNull();
  });
});

describe('other options of a type', () => {
  const other = release({ parcel: entity({ fields: { title } }) });

  it('are quarantined until the region that has not written the type deploys the same ones', async () => {
    await start({ us: next, eu: other });
    const parcels = ['a:1', 'b:2', 'c:3', 'd:4'].map((id) => ({ type: 'parcel', id }));
    for (const one of parcels) await write('us', one, set('first'));
    expect(await quarantinedIn('eu')).toEqual(parcels.map(() => 'other_options'));
    await write('eu', note, set('continues'));
    await deploy('eu', next);
    for (const one of parcels) expect(await storedEverywhere(one)).toEqual({ 'title:lww': 'first' });
  });

  it('hold back an entity only until it is erased, if they are in its shard', async () => {
    await start({ ap: release({ note: entity({ fields: { title }, onDelete: 'delete-wins' }) }) });
    await write('ap', note, set('first'));
    expect(await quarantinedIn('us')).toEqual(['other_options']);
    await send('us', note, { kind: 'erase' });
    expect(await quarantinedIn('us')).toEqual([]);
  });

  it('in two processes of a region: only the one that has started last writes the type', async () => {
    const deleteWins = release({ parcel: entity({ fields: { title }, onDelete: 'delete-wins' }) });
    await start({ us: other, 'us#2': deleteWins });
    await world.start('us', 2);
    await world.clock.advance(10_000);
    const { owned } = await world.run(world.region('us').status.readLocal());
    const parcels = Array.from({ length: 9 }, (_, at) => ({ type: 'parcel', id: `${at}` }));
    const isOfFirst = (one: EntityRef) => owned.includes(world.shardOf(one.type, one.id));
    await expect(write('us', parcels.find(isOfFirst)!, set('first'))).rejects.toMatchObject({
      code: 'unavailable',
      message: expect.stringContaining('different options for parcel'),
    });
    const ofSecond = parcels.find((one) => !isOfFirst(one))!;
    await write('us#2', ofSecond, set('second'));
    expect(await storedEverywhere(ofSecond)).toEqual({ 'title:lww': 'second' });
    for (const { catalog } of world.databases.values())
      expect(catalog.get('parcel')?.entry.options.onDelete).toBe('delete-wins');
  });
});

describe('the catalog', () => {
  const seat = { type: 'seat', id: 'a:1' };
  const change = (id: string, operation: FieldOperation) =>
    ({ entity: { type: 'seat', id }, kind: 'update', operations: [operation] }) as const;

  it('gets nothing from a dry run', async () => {
    await start({ us: next });
    const also = [{ entity: note, kind: 'update', operations: [tag('red')] }] as const;
    await send('us', note, { operations: [set('first')], isDryRun: true });
    await send('us', note, { operations: [set('first')], also, isDryRun: true });
    expect(writtenIn('us', 'note')).toBeUndefined();
  });

  it('gets nothing from a rejected command, also if only its last change is invalid', async () => {
    await start({}, { types: withSeats });
    await world.clock.advance(5_000);
    const invalid = increment('count', 0.5);
    for (const command of [
      { operations: [set('Ann'), invalid] },
      { operations: [set('Ann')], also: [change('a:2', invalid)] },
    ])
      await expect(send('us', seat, command)).rejects.toMatchObject({ code: 'invalid_value' });
    for (const region of regions) expect(writtenIn(region, 'seat')).toBeUndefined();
  });

  it('gets nothing from an event that is quarantined', async () => {
    await start({
      ap: release({ note: entity({ fields: { title }, onDelete: 'delete-wins' }) }),
      eu: release({ note: entity({ fields: { tags: addWinsSet() } }) }),
    });
    await write('ap', note, set('first'));
    expect(await quarantinedIn('us')).toEqual(['other_options']);
    await write('eu', note, tag('red'));
    expect(await quarantinedIn('us')).toEqual(['other_options', 'quarantined']);
    expect(writtenIn('us', 'note')).toBeUndefined();
  });

  it('is read again if the database has lost its latest versions', async () => {
    await start({ us: next });
    const { catalog } = world.databases.get('us')!;
    const { entry } = catalog.get('note')!;
    catalog.set('lost', { entry: { ...entry, type: 'lost' }, version: 100 });
    await world.clock.advance(3_000);
    catalog.delete('lost');
    const store = world.region('us').log.catalog;
    const addWritten = store.addWritten.bind(store);
    let writes = 0;
    store.addWritten = (written) =>
      (writes += 1) > 3 ? Promise.reject(new LogUnavailable('loop')) : addWritten(written);
    await write('us', note, set('first'));
    expect(writes).toBe(1);
  });

  it('delays a first write and a first received event while the database cannot store it', async () => {
    const failing = new Set(['us', 'eu']);
    await start(
      { us: next },
      {
        observe: (region, ports) => {
          const { catalog } = ports.log;
          const addWritten: typeof catalog.addWritten = (written) =>
            failing.has(region) ? Promise.reject(new LogUnavailable('timeout')) : catalog.addWritten(written);
          const changedAfter = (version: number) => catalog.changedAfter(version);
          return { ...ports, log: { ...ports.log, catalog: { addWritten, changedAfter } } };
        },
      },
    );
    const command = { operations: [increment('count')], mutationId: world.newMutationId('us') };
    await expect(send('us', note, command)).rejects.toMatchObject({ retryable: true });
    failing.delete('us');
    await world.clock.advance(3_000);
    await send('us', note, command);
    await world.clock.advance(3_000);
    expect(rowIn('eu', note)).toBeUndefined();
    failing.clear();
    expect(await storedEverywhere()).toEqual({ 'count:counter': 1 });
    expect(world.count('unexpected_errors_total')).toBe(0);
  });

  it('takes a limited number of undeclared keys, and an erasure ends the quarantine of a further one', async () => {
    const names = Array.from({ length: undeclaredKeysMax + 1 }, (_, at) => `field${at}`);
    const type = old.get('note')!;
    const fields = new Map([
      ...type.fields,
      ...names.map((name) => [name, { policy: title.policy }] as const),
    ]);
    await start({ ap: new Map([['note', { ...type, fields }]]) });
    const [further, ...taken] = names.map((name) => set('a', name));
    const other = { ...note, id: '2' };
    await write('ap', other, ...taken);
    await world.converged();
    await write('ap', note, further!);
    expect(await quarantinedIn('us')).toEqual(['catalog_full']);
    await write('eu', other, set('continues'));
    await send('us', note, { kind: 'erase' });
    expect(await storedEverywhere()).toBeNull();
    expect(await storedEverywhere(other)).toMatchObject({ 'title:lww': 'continues' });
    expect(writtenIn('us', 'note')).toHaveLength(undeclaredKeysMax + 1);
  });

  it('takes a limited number of undeclared types, and a deploy ends the quarantine of a further one', async () => {
    await start({ us: next });
    const { catalog } = world.databases.get('eu')!;
    for (let at = 1; at < undeclaredTypesMax; at += 1) {
      const entry = { type: `type${at}`, options: defaultOptions, declared: [], written: [] };
      catalog.set(entry.type, { entry, version: 10 + at });
    }
    await write('us', { type: 'stock', id: '1' }, increment('units'));
    expect(await quarantinedIn('eu')).toEqual([]);
    await write('us', parcel, set('first'));
    expect(await quarantinedIn('eu')).toEqual(['catalog_full']);
    await deploy('eu', next);
    expect(await storedEverywhere(parcel)).toEqual({ 'title:lww': 'first' });
  });

  it('takes no unknown policy, which holds back only its entity until an upgrade', async () => {
    const behind = new Set(['eu']);
    await start({ us: next }, { observe: withUnknownPolicy('tags:awset', behind) });
    await write('us', note, tag('red'));
    await write('us', { ...note, id: '2' }, set('continues'));
    expect(await quarantinedIn('eu')).toEqual(['unknown_policy']);
    expect(await valueIn('eu', { ...note, id: '2' })).toEqual({ title: 'continues' });
    expect(writtenIn('eu', 'note')).toEqual(['title:lww']);
    behind.clear();
    await world.restart('eu');
    expect(await storedEverywhere()).toEqual({ 'tags:awset': ['red'] });
  });
});

it('cancels an expired reservation of a strong type after a rollback has removed the type from its leader', async () => {
  const locker = { type: 'locker', id: '1' };
  const types = release({
    locker: entity({ fields: { units: boundedCounter({ min: 0 }) }, consistency: 'strong' }),
  });
  await start({ us: types, eu: types, ap: types }, { shards: 1 });
  await write('eu', locker, increment('units', 9));
  await write('eu', locker, { field: 'units', op: 'reserve', by: 9, forMillis: 10_000 });
  await world.converged();
  await deploy('eu', old);
  await world.run(world.region('eu').leaderAdmin.handover(0, 'eu', false));
  expect(await valueIn('us', locker)).toMatchObject({ units: { value: 0 } });
  await world.clock.advance(15_000);
  expect(await valueIn('us', locker)).toMatchObject({ units: { value: 9 } });
});

describe.each([
  ['field', note],
  ['type', { type: 'stock', id: '1' }],
])('the units of a bounded counter in a region whose rollback has removed the %s', (_what, item) => {
  const spend = (by: number) => ({ field: 'units', op: 'spend', by });

  async function startWithUnitsInEu(...operations: readonly FieldOperation[]): Promise<void> {
    await start({ us: next, eu: next }, { limits: { escrowSharesMax: 0 } });
    for (const operation of [increment('units', 9), ...operations]) await write('eu', item, operation);
    await deploy('eu', old);
    await world.clock.advance(1_000);
  }

  async function expectAllInUs(): Promise<void> {
    await world.clock.advance(2_000);
    expect(await valueIn('us', item)).toMatchObject({ units: { value: 9, escrowHere: 9 } });
  }

  it('are granted to another region', async () => {
    await startWithUnitsInEu();
    await write('us', item, spend(9));
    expect(await valueIn('us', item)).toMatchObject({ units: { value: 0 } });
    await storedEverywhere(item);
  });

  it('are handed over', async () => {
    await startWithUnitsInEu();
    await world.run(world.region('eu').escrowAdmin.drain('us', true));
    await expectAllInUs();
  });

  it('are free again when a reservation expires', async () => {
    await startWithUnitsInEu({ field: 'units', op: 'reserve', by: 9, forMillis: 5_000 });
    await expect(write('us', item, spend(9))).rejects.toMatchObject({ code: 'insufficient_escrow' });
    await world.clock.advance(10_000);
    await write('us', item, spend(9));
  });

  it('are revoked after its removal, by a region that does not declare them', async () => {
    await startWithUnitsInEu();
    world.links.isolate('eu', regions);
    await world.clock.advance(5_000);
    await removeIn(world, ['us', 'ap'], 'eu');
    await world.clock.advance(2_000);
    await world.run(world.region('ap').escrowAdmin.revoke('eu', true));
    await world.clock.advance(2_000);
    await write('us', item, spend(9));
  });
});

describe('releases with different bounded counters', () => {
  const item = { type: 'stock', id: '1' };
  const units = boundedCounter({ min: 0 });
  const spend = (field: string, by: number) => ({ field, op: 'spend', by });

  it('do not let a client send the operations of regions through a process that does not declare the counter', async () => {
    await start({ us: next });
    await expect(write('eu', note, { field: 'units', op: 'claim' })).rejects.toMatchObject({
      code: 'unknown_operation',
    });
  });

  it('revoke the units of a removed region, although the revoking region declares a further counter', async () => {
    const more = release({ stock: entity({ fields: { units, extra: units } }) });
    await start({ us: next, eu: next, ap: more }, { limits: { escrowSharesMax: 0 } });
    await write('eu', item, increment('units', 9));
    await world.clock.advance(1_000);
    world.links.isolate('eu', regions);
    await world.clock.advance(5_000);
    await removeIn(world, ['us', 'ap'], 'eu');
    await world.clock.advance(2_000);
    await world.run(world.region('ap').escrowAdmin.revoke('eu', true));
    await world.clock.advance(2_000);
    await write('us', item, spend('units', 9));
  });
});

describe('undeclared fields and types', () => {
  const short = { retentionCheckMillis: 250, watermarkMillis: 500, historyDayMillis: 500 };
  const deep = { isDeep: true };
  const sound = { found: {}, skipped: [], entities: 2 };
  const stored = { 'title:lww': 'first', 'count:counter': 3 };

  async function startWithCompactedEvents(): Promise<void> {
    await start({ us: next }, { hasGuards: true, timing: new Map(regions.map((region) => [region, short])) });
    await write('us', note, increment('count', 3));
    await world.converged();
    await write('eu', note, set('first'));
    await write('us', parcel, set('first'));
    await world.clock.until(
      () => [...world.databases.values()].every(({ baseSnapshots }) => baseSnapshots.has('note/1')),
      'all regions have compacted the note',
    );
  }

  it('are compacted, verified and repaired', async () => {
    await startWithCompactedEvents();
    for (const region of ['us', 'eu']) expect(await verifyIn(world, region, deep)).toEqual(sound);
    for (const one of [note, parcel]) world.databases.get('eu')!.entities.delete(entityKey(one));
    expect((await verifyIn(world, 'ap', deep)).found).toEqual({ 'eu 1': 'row', 'eu a:1': 'row' });
    for (const one of [note, parcel])
      await world.run(world.region('eu').repair({ entity: one, events: [], from: undefined, dryRun: false }));
    expect(await storedEverywhere()).toEqual(stored);
    expect(await storedEverywhere(parcel)).toEqual({ 'title:lww': 'first' });
  });

  it('let a release start again that has bootstrapped a field with another policy', async () => {
    await startWithCompactedEvents();
    const rival = release({ note: entity({ fields: { title, count: lastWriterWins() }, historyDays: 7 }) });
    const stateOfEu = () => world.region('eu').lifecycle.standing.state;
    releases.set('eu', rival);
    emptyCluster(world.clusters.cluster('eu'));
    const database = world.emptyDatabase('eu');
    await world.restore('eu', database);
    await world.clock.until(() => stateOfEu() === 'stopped', 'eu has stopped');
    // The next start would declare the key again.
    releases.set('eu', old);
    await world.run(world.guarded('eu').join(true));
    await world.clock.until(() => writtenIn('eu', 'note') !== undefined, 'eu has the copy');
    expect(database.findUnreadable(rival)).toEqual([]);
  });

  it('reach an empty database, also when no region declares them any more', async () => {
    await startWithCompactedEvents();
    await deploy('us', old);
    const reaches = (state: string) =>
      world.clock.until(() => world.region('eu').lifecycle.standing.state === state, `eu is ${state}`);
    emptyCluster(world.clusters.cluster('eu'));
    await world.restore('eu', world.emptyDatabase('eu'));
    await reaches('stopped');
    expect((await world.run(world.guarded('eu').join(true))).reason).toContain('bootstraps its database');
    await reaches('serving');
    expect(await storedEverywhere()).toEqual(stored);
    expect(writtenIn('eu', 'note')).toEqual(['count:counter', 'title:lww']);
    expect(await verifyIn(world, 'eu', deep)).toEqual(sound);
    await send('eu', parcel, { kind: 'erase' });
    expect(await storedEverywhere(parcel)).toBeNull();
  });
});
