import { describe, expect, it } from 'vitest';
import { counter, custom } from '@atoll/core/crdt/policies.js';
import type { AnyPolicy } from '@atoll/core/crdt/policy.js';
import { canonicalText } from '@atoll/core/encoding/canonical-json.js';
import type { Json } from '@atoll/core/encoding/json.js';
import { decodeEntity } from '@atoll/core/entity/entity-state.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import { encodeBase } from '@atoll/core/retention/base.js';
import { testHashing } from '@atoll/simulation/memory-auth.js';
import type { EventRecord } from '@atoll/simulation/memory-database.js';
import { MemoryEventLog } from '@atoll/simulation/memory-event-log.js';
import { likes, MemoryWorld, type MemoryWorldOptions } from '@atoll/simulation/memory-world.js';
import { like, likesIn } from '@atoll/simulation/world-steps.js';
import type { EntityRow } from '../ports/entity-row.js';
import type { RepairRequest, VerificationRequest } from '../ports/verification.js';
import { decodeResponse, encodeRequest, encodeResponse, type Response } from '../protocol/messages.js';

const regions = ['us', 'eu', 'ap'];

function typeOf(name: string, policy: AnyPolicy): [string, EntityType] {
  const fields = new Map([['count', { policy }]]);
  return [name, { name, schemaVersion: 1, onDelete: 'update-wins', consistency: 'eventual', fields }];
}

const policyOf = (apply: (value: string, change: string) => string): AnyPolicy =>
  custom<string, string>({
    name: 'faulty',
    version: 1,
    operations: ['put'],
    initial: '',
    decide: (_value, { value }) => ({ change: value as string }),
    apply,
  });

async function verify(world: MemoryWorld, request: VerificationRequest) {
  const found = new Map<string, string>();
  const skipped = new Set<string>();
  let entities = 0;
  let after: string | undefined;
  do {
    const step = await world.run(world.region('us').verify({ ...request, after }));
    for (const { region, entity, cause } of step.findings)
      if (!found.has(`${region} ${entity?.id}`)) found.set(`${region} ${entity?.id}`, cause);
    for (const reason of step.skipped) skipped.add(reason);
    entities += step.entities;
    after = step.next;
  } while (after !== undefined);
  return { found: Object.fromEntries(found), skipped: [...skipped], entities };
}

async function worldWith(
  ids: readonly string[],
  options: Partial<MemoryWorldOptions> = {},
): Promise<MemoryWorld> {
  const world = await MemoryWorld.started({ regions, ...options });
  for (const region of ['us', 'eu']) {
    for (const id of ids) await like(world, region, id);
    await world.converged();
  }
  return world;
}

function changeRow(world: MemoryWorld, region: string, id: string, change: (row: EntityRow) => object): void {
  const { entities } = world.databases.get(region)!;
  const row = entities.get(`likes/${id}`)!;
  entities.set(`likes/${id}`, { ...row, ...change(row) });
}

const moreCount = ({ state, value }: EntityRow) => ({
  state: state.replace(/("count":\{"[^"]+":\[)1/, '$18'),
  value: value!.replace('2', '9'),
});

function changeEvent(world: MemoryWorld, id: string, change: (record: EventRecord) => EventRecord[]): void {
  const table = world.databases.get('eu')!.shard(world.shardOf('likes', id));
  const history = table.histories.get(`likes/${id}`)!;
  const record = history[0]!;
  for (const list of [history, table.events.get(record.actor)!])
    list.splice(list.indexOf(record), 1, ...change(record));
}

const moreUnits = ({ bytes }: EventRecord) =>
  Buffer.from(Buffer.from(bytes).toString().replace('"by":1', '"by":7'));

const changeTimestamp = ({ state }: EntityRow) => ({ state: state.replace(/\[1(\d{12})/, '[2$1') });

async function repair(world: MemoryWorld, id: string, more: Partial<RepairRequest> = {}): Promise<string> {
  const request = { entity: { type: 'likes', id }, events: [], from: undefined, dryRun: false, ...more };
  return (await world.run(world.region('eu').repair(request))).state;
}

/** Lets ap change its responses. */
function lie(world: MemoryWorld, change: (response: Response) => Response): void {
  world.changedResponses.set('ap', (_request, payload) =>
    encodeResponse(change(decodeResponse(payload, testHashing)), testHashing),
  );
}

/** Replaces all events of an entity by a base, as retention does. */
async function deleteEvents(world: MemoryWorld, id: string): Promise<void> {
  const entity = { type: 'likes', id };
  const shard = world.shardOf('likes', id);
  const type = likes.get('likes')!;
  for (const database of world.databases.values()) {
    const state = decodeEntity(type, JSON.parse(database.entities.get(`likes/${id}`)!.state) as Json);
    const base = canonicalText(encodeBase(type, { state, known: state.seen, untilMillis: 0 }));
    const change = {
      entity,
      base,
      events: state.events,
      eventsBefore: 0,
      upTo: state.seen,
      kept: [],
      untilMillis: 0,
    };
    await new MemoryEventLog(database).deleteEvents({ shard, ownerEpoch: database.shard(shard).ownerEpoch }, [
      change,
    ]);
  }
}

function damageBase(world: MemoryWorld, id: string): void {
  const { bases } = world.databases.get('eu')!;
  const base = bases.get(`likes/${id}`)!;
  bases.set(`likes/${id}`, { ...base, state: moreCount({ ...base, value: '' }).state });
  changeRow(world, 'eu', id, moreCount);
}

describe('a verification', () => {
  it.each([false, true])('finds nothing while events are on their way (deep: %s)', async (isDeep) => {
    const world = await worldWith(['a', 'b']);
    let isWriting = true;
    const write = (): void => {
      for (const region of regions)
        void world.region(region).submit(world.incrementCommand('likes', 'a', 1), { maxWaitMillis: 1_000 });
      if (isWriting) world.clock.after(5, write);
    };
    write();
    await world.clock.advance(300);
    const result = await verify(world, { isDeep });
    isWriting = false;
    expect(result).toEqual({ found: {}, skipped: [], entities: 2 });
  });

  it('names each damaged entity with its region and cause, and no other', async () => {
    const rows = ['state', 'version', 'value', 'unreadable', 'deleted', 'earlier'];
    const events = ['missing', 'changed', 'rehashed'];
    const world = await worldWith([...rows, ...events, 'all-changed', 'all-deleted', 'sound']);
    const { entities } = world.databases.get('eu')!;
    const earlier = entities.get('likes/earlier')!;
    await like(world, 'us', 'earlier');
    await world.converged();
    entities.set('likes/earlier', earlier);
    changeRow(world, 'eu', 'state', moreCount);
    changeRow(world, 'eu', 'version', ({ state }) => ({
      state: state.replace(/("seen":\{"[^"]+":)/, '$199'),
    }));
    changeRow(world, 'eu', 'value', () => ({ value: '{"count":3}' }));
    changeRow(world, 'eu', 'unreadable', ({ state }) => ({ state: state.slice(1) }));
    entities.delete('likes/deleted');
    entities.set('likes/added', { ...earlier, entity: { type: 'likes', id: 'added' } });
    const inRows = Object.fromEntries([...rows, 'added'].map((id) => [`eu ${id}`, 'row']));
    expect((await verify(world, { isDeep: false })).found).toEqual(inRows);

    changeEvent(world, 'missing', () => []);
    changeEvent(world, 'changed', (record) => [{ ...record, bytes: moreUnits(record) }]);
    changeEvent(world, 'rehashed', (record) => [
      { ...record, bytes: moreUnits(record), hash: testHashing.sha256Hex(moreUnits(record)) },
    ]);
    for (const region of regions) {
      changeRow(world, region, 'all-changed', moreCount);
      world.databases.get(region)!.entities.delete('likes/all-deleted');
    }
    const everywhere = regions.flatMap((region) => [`${region} all-changed`, `${region} all-deleted`]);
    const { found, skipped } = await verify(world, { isDeep: true });
    expect(skipped).toEqual([]);
    expect(found).toEqual({
      ...inRows,
      ...Object.fromEntries(events.map((id) => [`eu ${id}`, 'log'])),
      ...Object.fromEntries(everywhere.map((name) => [name, 'row'])),
    });
    for (const id of events)
      expect((await verify(world, { type: 'likes', id, isDeep: false })).found).toEqual({
        [`eu ${id}`]: 'log',
      });
  });

  it('names policies that depend on the order or are not pure', async () => {
    let calls = 0;
    const types = new Map([
      typeOf(
        'ordered',
        policyOf((value, change) => value + change),
      ),
      typeOf(
        'impure',
        policyOf(() => String((calls += 1))),
      ),
    ]);
    const world = await MemoryWorld.started({ regions, types });
    const writes = regions.flatMap((region) =>
      [...types.keys()].map((type) => {
        const operations = [{ field: 'count', op: 'put', value: region }];
        const command = { entity: { type, id: type }, kind: 'update', operations } as const;
        return world.region(region).submit(command, { maxWaitMillis: 1_000 });
      }),
    );
    await world.run(Promise.all(writes));
    await world.converged();
    const { found } = await verify(world, { isDeep: false });
    const named = Object.entries(found).map(([name, cause]) => `${name.slice(3)} ${cause}`);
    expect(new Set(named)).toEqual(new Set(['ordered order', 'impure impure']));
  });

  it('is incomplete while a region is down, and still compares the others', async () => {
    const world = await worldWith(['a']);
    changeRow(world, 'eu', 'a', moreCount);
    world.stoppedDatabases.add('ap');
    const { found, skipped } = await verify(world, { isDeep: true });
    expect(found).toEqual({ 'eu a': 'row' });
    expect(skipped).toEqual([expect.stringContaining('ap was not compared')]);
  });

  it('compares several ranges, also where another region has more rows', async () => {
    const world = await MemoryWorld.started({
      regions,
      shards: 1,
      types: new Map([...likes, typeOf('empty', counter())]),
    });
    await like(world, 'us');
    await world.converged();
    for (const { entities } of world.databases.values())
      for (let at = 0; at < 8_200; at += 1)
        entities.set(`likes/${at}`, {
          ...entities.get('likes/a')!,
          entity: { type: 'likes', id: String(at) },
        });
    const { entities } = world.databases.get('eu')!;
    entities.set('likes/0x', { ...entities.get('likes/a')!, entity: { type: 'likes', id: '0x' } });
    expect(await verify(world, { isDeep: false })).toEqual({
      found: { 'eu 0x': 'row' },
      skipped: [],
      entities: 8_201,
    });
  });

  it('finds a changed timestamp, which no value shows', async () => {
    const world = await worldWith([]);
    await like(world, 'us', 'a', { operations: [{ field: 'title', op: 'set', value: 'x' }] });
    await world.converged();
    changeRow(world, 'eu', 'a', changeTimestamp);
    expect((await verify(world, { isDeep: false })).found).toEqual({ 'eu a': 'row' });
  });

  it('takes deleted events for no damage, and names a damaged base', async () => {
    const world = await worldWith(['a', 'b'], { shards: 1 });
    await deleteEvents(world, 'b');
    expect(await verify(world, { isDeep: true })).toEqual({ found: {}, skipped: [], entities: 2 });
    damageBase(world, 'b');
    changeEvent(world, 'a', () => []);
    expect((await verify(world, { isDeep: true })).found).toEqual({ 'eu a': 'log', 'eu b': 'result' });
  });

  it('moves the time of the last complete run only when all regions were compared', async () => {
    const world = await worldWith(['a']);
    const results = () => world.run(world.region('us').verificationResults());
    await verify(world, { isDeep: false });
    const { completeMillis } = await results();
    expect(completeMillis).toBeDefined();
    world.stoppedDatabases.add('ap');
    await verify(world, { isDeep: false });
    expect(await results()).toMatchObject({ completeMillis, last: { isComplete: false } });
  });

  it('runs deeply in the background without repairing, and a shallow run does not refute it', async () => {
    const world = await worldWith(['a'], { timing: new Map([['us', { verifyMillis: 2_000 }]]) });
    changeEvent(world, 'a', () => []);
    const { verificationRecords } = world.databases.get('us')!;
    await world.clock.until(
      () => verificationRecords.get('results')?.includes('"findings":1') === true,
      'a run finds it',
      60_000,
    );
    expect((await verify(world, { isDeep: false })).found).toEqual({});
    expect((await world.run(world.region('us').verificationResults())).differences.log).toBe(1);
    expect((await verify(world, { isDeep: true })).found).toEqual({ 'eu a': 'log' });
  });

  it('refuses an unknown type, an id without a type, and a false position', async () => {
    const world = await worldWith([]);
    const step = (request: Partial<VerificationRequest>) =>
      world.region('us').verify({ isDeep: false, ...request });
    await expect(step({ type: 'other' })).rejects.toMatchObject({ code: 'unknown_type' });
    await expect(step({ id: 'a' })).rejects.toMatchObject({ code: 'invalid_request' });
    await expect(step({ after: '!' })).rejects.toMatchObject({ code: 'invalid_request' });
  });
});

describe('a repair', () => {
  it('rebuilds rows in the owner of their shard, and changes nothing in a dry run', async () => {
    const ids = ['changed', 'unreadable', 'deleted'];
    const world = await worldWith([...ids, 'sound'], { regionsWithTwoProcesses: ['eu'] });
    const { entities } = world.databases.get('eu')!;
    const right = new Map(entities);
    changeRow(world, 'eu', 'changed', moreCount);
    changeRow(world, 'eu', 'unreadable', ({ state }) => ({ state: state.slice(1) }));
    entities.delete('likes/deleted');
    entities.set('likes/added', { ...right.get('likes/sound')!, entity: { type: 'likes', id: 'added' } });
    const damaged = new Map(entities);
    for (const id of [...ids, 'added']) expect(await repair(world, id, { dryRun: true })).toBe('repairable');
    expect(entities).toEqual(damaged);
    for (const id of [...ids, 'added']) expect(await repair(world, id)).toBe('repaired');
    expect(await repair(world, 'sound')).toBe('sound');
    expect(entities).toEqual(right);
  });

  it('replaces the wrong state in memory too', async () => {
    const world = await worldWith(['a']);
    changeRow(world, 'eu', 'a', moreCount);
    await world.restart('eu');
    await like(world, 'us');
    await world.converged();
    expect(await likesIn(world, 'eu')).toBe(10);
    expect(await repair(world, 'a')).toBe('repaired');
    await like(world, 'eu');
    expect(await likesIn(world, 'eu')).toBe(4);
  });

  it('restores the log first, and takes only the event that the chain names', async () => {
    const world = await worldWith(['a'], { regions: ['ap', 'us', 'eu'] });
    changeEvent(world, 'a', () => []);
    lie(world, (response) =>
      response.kind === 'stored'
        ? { kind: 'stored', text: response.text!.replace('"by":1', '"by":7') }
        : response,
    );
    expect(await repair(world, 'a')).toBe('repaired');
    expect((await verify(world, { isDeep: true })).found).toEqual({});
  });

  it('takes a base only if all other regions agree, or from the one that the operator names', async () => {
    const world = await worldWith(['a']);
    await deleteEvents(world, 'a');
    damageBase(world, 'a');
    lie(world, (response) =>
      response.kind === 'examined' ? { ...response, entities: [{ replay: 'false' }] } : response,
    );
    expect(await repair(world, 'a')).toBe('refused');
    expect(await repair(world, 'a', { from: 'us' })).toBe('repaired');
    world.changedResponses.clear();
    damageBase(world, 'a');
    expect(await repair(world, 'a')).toBe('repaired');
    expect((await verify(world, { isDeep: true })).found).toEqual({});
  });

  it('is refused to another region', async () => {
    const world = await worldWith(['a']);
    const entity = { type: 'likes', id: 'a', shard: world.shardOf('likes', 'a') };
    const payload = encodeRequest(
      { kind: 'rebuild', ...entity, baseBefore: testHashing.sha256OfText('') },
      testHashing,
    );
    const response = await world.run(world.region('eu').handlers.request('ap', payload));
    expect(() => decodeResponse(response, testHashing)).toThrow('only an operator of this region');
  });
});
