import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { z } from 'zod';
import { fieldKeyOf, policyOf } from '@atoll/core/crdt/field-key.js';
import type { FieldOperation } from '@atoll/core/entity/decide-change.js';
import type { JsonObject } from '@atoll/core/encoding/json.js';
import type { Level } from '@atoll/core/sessions/level.js';
import {
  addWinsMap,
  addWinsSet,
  boundedCounter,
  counter,
  defineAtoll,
  entity,
  lastWriterWins,
  multiValue,
  text,
} from '@atoll/schema';
import { MemoryWorld, type MemoryWorldOptions } from '@atoll/test/simulation/harness/memory-world.js';
import type { ReadOutcome } from '../reads/read-result.js';
import type { EntityQuery } from './check-query.js';
import type { QueryOutcome } from './entity-queries.js';

const fields = { board: lastWriterWins(), rank: lastWriterWins() };
const indexes = { byBoard: { by: ['board'], orderBy: 'rank' } } as const;
const payment = entity({ fields, indexes, consistency: 'strong', acks: 'local' });
const types = defineAtoll({ entities: { card: entity({ fields, indexes }), payment } }).entityTypes;
const withoutIndex = defineAtoll({ entities: { card: entity({ fields }), payment } }).entityTypes;
const regions = ['us', 'eu', 'ap'];
const bounded = (otherwise: 'fetch' | 'reject'): Level => ({ kind: 'bounded', maxMillis: 1_000, otherwise });

interface Call {
  readonly type?: string;
  readonly session?: string;
  readonly level?: Level;
}

async function started(options: Partial<MemoryWorldOptions> = {}) {
  const world = await MemoryWorld.started({ regions, types, ...options });
  const submit = async (region: string, id: string, value: JsonObject | null, call: Call = {}) => {
    const { type = 'card', session } = call;
    const operations = Object.entries(value ?? {}).map(([field, to]) => ({ field, op: 'set', value: to }));
    const command = { entity: { type, id }, kind: value ? 'update' : 'delete', operations } as const;
    const writing = world
      .region(region)
      .commands.handle({ ...command, ...(session && { session }) }, { maxWaitMillis: 10_000, acks: 'local' });
    return (await world.run(writing)).session;
  };
  const query = (region: string, { type = 'card', ...call }: Call = {}, more: Partial<EntityQuery> = {}) => {
    const asked = { index: 'byBoard', where: { board: 'b' }, limit: 100, ...more };
    return world.run(world.region(region).queries.query(type, asked, { ...call, maxWaitMillis: 1_000 }));
  };
  const isolate = (region: string): void =>
    world.links.isolate(
      region,
      regions.filter((other) => other !== region),
    );
  return { world, submit, query, isolate };
}

const idsOf = ({ outcomes }: QueryOutcome): readonly string[] => outcomes.map(({ entity: { id } }) => id);

describe('a query in a session', () => {
  it('finds the own write in another region, or fails while that does not have it', async () => {
    const { world, submit, query, isolate } = await started();
    isolate('eu');
    const session = await submit('us', '1', { board: 'b' });
    await expect(query('eu', { session })).rejects.toMatchObject({ code: 'not_caught_up' });
    const eventual = await query('eu', { session, level: { kind: 'eventual' } });
    expect(idsOf(eventual)).toEqual([]);
    await expect(query('eu', { session: eventual.session })).rejects.toMatchObject({ code: 'not_caught_up' });
    world.links.healAll();
    expect(idsOf(await query('eu', { session }))).toEqual(['1']);
  });

  it.each([
    ['has moved to another board', { board: 'c' }],
    ['was deleted', null],
  ])('does not show an entity again that %s', async (_what, change) => {
    const { world, submit, query, isolate } = await started();
    await submit('us', '1', { board: 'b' });
    await world.converged();
    isolate('eu');
    await submit('us', '1', change);
    const page = await query('us');
    expect([idsOf(page), idsOf(await query('eu'))]).toEqual([[], ['1']]);
    await expect(query('eu', { session: page.session })).rejects.toMatchObject({ code: 'not_caught_up' });
  });

  it('waits for an undecided event only if it is of its type, and the session covers it', async () => {
    const { world, submit, query, isolate } = await started({ shards: 1 });
    await submit('us', 'decided', { board: 'b' }, { type: 'payment' });
    await world.run(world.region('us').leaderAdmin.handover(0, 'us', false));
    await world.converged();
    isolate('us');
    const paid = await submit('us', 'undecided', { board: 'b' }, { type: 'payment' });
    const before = await query('us', { type: 'payment' });
    expect(idsOf(await query('us', { type: 'payment', session: before.session }))).toEqual(['decided']);
    await expect(query('us', { type: 'payment', session: paid })).rejects.toMatchObject({
      code: 'not_caught_up',
    });

    expect(idsOf(await query('us', { session: await submit('us', '1', { board: 'b' }) }))).toEqual(['1']);
    // The card is applied, although the cursor `applied` is still before the payment.
    const { session } = await query('us');
    await expect(query('eu', { session })).rejects.toMatchObject({ code: 'not_caught_up' });
  });
});

describe('a query at a level', () => {
  it('quorum has what a majority stores, and fails without one', async () => {
    const { world, submit, query, isolate } = await started();
    world.links.cut('us', 'eu');
    await submit('us', '1', { board: 'b' });
    await world.clock.until(() => world.storedOf('ap', 'us', 'card', '1') === 1, 'ap stores the card');
    expect(idsOf(await query('eu'))).toEqual([]);
    expect(idsOf(await query('eu', { level: { kind: 'quorum' } }))).toEqual(['1']);
    isolate('eu');
    await expect(query('eu', { level: { kind: 'quorum' } })).rejects.toMatchObject({ code: 'no_quorum' });
  });

  it('bounded is rejected when a region is silent, also for an empty page', async () => {
    const { world, query, isolate } = await started();
    expect((await query('eu', { level: bounded('fetch') })).stalenessMillis).toBeLessThanOrEqual(1_000);
    isolate('us');
    await world.clock.advance(2_000);
    await expect(query('eu', { level: bounded('reject') })).rejects.toMatchObject({ code: 'too_stale' });
    expect(world.count('reads_rejected_total')).toBe(1);
    expect((await query('eu')).stalenessMillis).toBeGreaterThanOrEqual(2_000);
  });

  it('bounded waits for an unapplied event only if it is of its type, and older than the bound', async () => {
    const { world, submit, query } = await started({ shards: 1 });
    await submit('us', 'decided', { board: 'b' }, { type: 'payment' });
    await world.run(world.region('us').leaderAdmin.handover(0, 'us', false));
    await world.clock.advance(1_000);
    for (const region of ['eu', 'ap']) world.fullDisks.add(region);
    await submit('us', 'undecided', { board: 'b' }, { type: 'payment' });
    const payments = { type: 'payment', level: bounded('fetch') };
    expect(idsOf(await query('us', payments))).toEqual(['decided']);
    await world.clock.advance(1_100);
    expect(idsOf(await query('us', { level: bounded('fetch') }))).toEqual([]);
    await expect(query('us', payments)).rejects.toMatchObject({ code: 'not_caught_up' });
  });

  it('strong is not available', async () => {
    const { query } = await started();
    await expect(query('us', { type: 'payment', level: { kind: 'strong' } })).rejects.toMatchObject({
      code: 'level_not_available',
    });
  });
});

describe('the pages of a query', () => {
  it.each(['asc', 'desc'] as const)('continue in any region, in the order %s', async (order) => {
    const { world, submit, query } = await started();
    const ranks = [null, false, true, -2, -1.5, 0, 3, 3, 10, '', 'a', 'a', 'ä', ['last']];
    const ids = ranks.map((_, place) => `\ufeff ${String(place).padStart(2, '0')}\n`);
    for (const [place, id] of [...ids.entries()].reverse())
      await submit('us', id, { board: 'b', rank: ranks[place] ?? null });
    await world.converged();
    const found: string[] = [];
    let after: string | undefined;
    for (let pages = 0; pages < ids.length / 2; pages += 1) {
      const page = await query(regions[pages % 3]!, {}, { order, after, limit: 2, countMax: 100 });
      expect(page.count).toBe(ids.length);
      found.push(...idsOf(page));
      after = page.next;
    }
    expect([found, after]).toEqual([order === 'asc' ? ids : ids.toReversed(), undefined]);
  });

  it('do not continue another query', async () => {
    const { submit, query } = await started();
    for (const id of ['1', '2']) await submit('us', id, { board: 'b' });
    const { next: after } = await query('us', {}, { limit: 1 });
    for (const other of [{ order: 'desc' as const }, { where: { board: 'c' } }])
      await expect(query('us', {}, { after, ...other })).rejects.toThrow(
        'belongs to a query with a different',
      );
    await expect(query('us', { type: 'payment' }, { after })).rejects.toThrow(
      'belongs to a query with a different',
    );
  });
});

describe('an index', () => {
  it('fails queries with its progress while it is built, and answers one that waits', async () => {
    const releases = new Map([['us', withoutIndex]]);
    const { world, submit, query } = await started({ releases });
    for (const id of ['1', '2', '3']) await submit('us', id, { board: 'b' });
    await expect(query('us')).rejects.toMatchObject({ code: 'unknown_index' });
    const database = world.databases.get('us')!;
    database.indexBuildStep = 0;
    releases.clear();
    await world.restart('us');
    await expect(query('us')).rejects.toMatchObject({
      code: 'index_not_ready',
      retryable: true,
      properties: { progress: { done: 0, total: 3 } },
    });
    world.clock.after(100, () => (database.indexBuildStep = 1));
    expect(idsOf(await query('us'))).toEqual(['1', '2', '3']);
  });

  it('is built although the database was down at first, and again if it was removed', async () => {
    const { world, query } = await started({ regions: ['us'] });
    await query('us');
    const { indexes: stored } = world.databases.get('us')!;
    stored.clear();
    world.clock.after(0, () => world.stoppedDatabases.add('us'));
    world.clock.after(300, () => world.stoppedDatabases.clear());
    expect(idsOf(await query('us'))).toEqual([]);
    expect(stored.size).toBe(1);
  });

  it('is removed when no process has declared it for 24 hours', async () => {
    const releases = new Map([['us', types]]);
    const slow = {
      leaseMillis: 600_000,
      renewMillis: 60_000,
      heartbeatMillis: 60_000,
      clockPollMillis: 60_000,
    };
    const { world, query } = await started({
      regions: ['us'],
      shards: 1,
      releases,
      timing: new Map([['us', slow]]),
    });
    await query('us');
    releases.set('us', withoutIndex);
    await world.restart('us');
    const { indexes: stored } = world.databases.get('us')!;
    const afterHours = async (hours: number): Promise<number> => {
      for (const record of stored.values()) record.declaredMillis -= hours * 3_600_000;
      await world.clock.advance(601_000);
      return stored.size;
    };
    expect([await afterHours(23), await afterHours(1)]).toEqual([2, 1]);
  });
});

describe('posts', () => {
  const postFields = {
    rank: counter(),
    state: lastWriterWins(z.string(), { default: 'draft' }),
    // The keys of a stored state have these names too.
    seen: addWinsMap(lastWriterWins()),
    fields: multiValue(),
    tags: addWinsSet(),
    body: text(),
    units: boundedCounter({ min: 0 }),
  };
  const typesWith = (index: { readonly by?: readonly ['tags']; readonly orderBy?: 'rank' }) =>
    defineAtoll({ entities: { post: entity({ fields: postFields, indexes: { index } }) } }).entityTypes;
  const wait = { maxWaitMillis: 1_000 };
  const raise = { field: 'rank', op: 'increment', by: 1 };
  const add = (from: number, length = 1) =>
    Array.from({ length }, (_, at) => ({ field: 'tags', op: 'add', element: from + at }));
  const writerIn =
    (world: MemoryWorld, region: string) =>
    (id: string, operations: readonly FieldOperation[], kind: 'update' | 'delete' | 'erase' = 'update') =>
      world.run(
        world.region(region).commands.handle({ entity: { type: 'post', id }, kind, operations }, wait),
      );

  it('are the same in a query as in a read, and only conflicts and units need their merge states', async () => {
    const { world, isolate } = await started({ types: typesWith({ orderBy: 'rank' }) });
    const [us, eu] = [writerIn(world, 'us'), writerIn(world, 'eu')];
    for (const id of ['plain', 'siblings', 'revived', 'erased']) await us(id, [raise]);
    await us('erased', [], 'erase');
    const creation = { kind: 'update', operations: [raise], ifMatch: 'absent' } as const;
    await world.run(
      world.region('us').commands.handle({ entity: { type: 'post', id: 'erased' }, ...creation }, wait),
    );
    await us('plain', [
      ...add(0, 2),
      { field: 'fields', op: 'set', value: { a: 1, fields: {}, seen: {} } },
      { field: 'body', op: 'splice', index: 0, delete: 0, insert: ',"seen":{' },
      { field: 'units', op: 'increment', by: 9 },
    ]);
    await world.converged();
    isolate('eu');
    for (const [value, write] of [us, eu].entries())
      await write('siblings', [{ field: 'fields', op: 'set', value }]);
    await us('revived', [], 'delete');
    await eu('revived', [raise]);
    world.links.healAll();
    await world.converged();

    const { queries, reader } = world.region('us');
    const decode = vi.spyOn(policyOf(fieldKeyOf('rank', postFields.rank.policy)), 'decode');
    onTestFinished(() => decode.mockRestore());
    const all = Object.keys(postFields);
    for (const [select, decoded] of [
      [all.slice(0, -1), 2],
      [all, 4],
    ] as const) {
      const shown = ({ value, seen, erasures, conflicts }: ReadOutcome) => [
        select.map((name) => value?.[name]),
        seen,
        erasures,
        conflicts,
      ];
      decode.mockClear();
      const { outcomes } = await world.run(queries.query('post', { index: 'index', limit: 9, select }, wait));
      expect(decode).toHaveBeenCalledTimes(decoded);
      const reads = await world.run(
        reader.readMany(
          outcomes.map((one) => one.entity),
          wait,
        ),
      );
      expect(outcomes.map(shown)).toEqual(reads.map(shown));
    }
  });

  it('take 100 tags if their index has an order, and are found under all tags that regions have added', async () => {
    const { world, isolate, query } = await started({ types: typesWith({ by: ['tags'], orderBy: 'rank' }) });
    const [us, eu] = [writerIn(world, 'us'), writerIn(world, 'eu')];
    isolate('eu');
    await us('a', add(0, 100));
    await eu('a', add(100, 100));
    await expect(us('a', add(500))).rejects.toMatchObject({ code: 'too_large' });
    world.links.healAll();
    await world.converged();
    await us('a', [raise, ...add(1), ...add(500), { field: 'tags', op: 'remove', element: 0 }]);
    await expect(us('a', add(501))).rejects.toThrow('at most 100 elements');
    expect(idsOf(await query('us', { type: 'post' }, { index: 'index', where: { tags: 199 } }))).toEqual([
      'a',
    ]);
    await us('a', [], 'delete');
    await us('a', add(600, 100));
  });

  it('with more than 1,000 tags from an earlier release keep their rank until tags are removed', async () => {
    const releases = new Map([['eu', typesWith({ by: ['tags'] })]]);
    const { world } = await started({ types: typesWith({ by: ['tags'], orderBy: 'rank' }), releases });
    const [us, eu] = [writerIn(world, 'us'), writerIn(world, 'eu')];
    for (const from of [0, 401]) await eu('a', add(from, 600));
    await world.converged();
    await expect(us('a', [raise])).rejects.toThrow('would move 1001 entries');
    await us('a', [{ field: 'tags', op: 'remove', element: 0 }]);
    await us('a', [raise]);
  });
});
