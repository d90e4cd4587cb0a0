import 'reflect-metadata';
import { randomUUID } from 'node:crypto';
import { Body, Controller, Module, Param, Post } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { describe, expect, expectTypeOf, it, onTestFinished, vi } from 'vitest';
import { z } from 'zod';
import { newMutationId, serverTime, type Session } from '@atoll/client';
import { AtollModule, AtollSession } from '@atoll/nestjs';
import {
  addWinsMap,
  addWinsSet,
  boundedCounter,
  counter,
  defineAtoll,
  entity,
  flag,
  lastWriterWins,
  maxRegister,
  minRegister,
  multiValue,
  orderedStatus,
  text,
  type EntityValue,
} from '@atoll/schema';
import { nextMillisecond } from '../fast-clock.js';
import { useTwoRegions } from './two-regions.js';

const required = {
  title: lastWriterWins(z.string(), { required: true }),
  language: lastWriterWins(z.string(), { required: true, default: 'en' }),
  tags: addWinsSet(),
};
const schema = defineAtoll({
  entities: {
    card: entity({
      fields: {
        title: lastWriterWins(z.string()),
        any: lastWriterWins(),
        rank: lastWriterWins(z.number()),
        changedAt: lastWriterWins(z.iso.datetime()),
        due: multiValue(z.string()),
        votes: counter(),
        labels: addWinsSet(),
        done: flag({ concurrent: 'disable-wins' }),
        best: maxRegister(),
        least: minRegister(),
        status: orderedStatus(['open', 'paid', 'sent']),
        body: text(),
        lines: addWinsMap(counter()),
        seenAt: addWinsMap(lastWriterWins(z.iso.datetime())),
      },
    }),
    stock: entity({ fields: { units: boundedCounter({ min: 0 }) } }),
    room: entity({ fields: { ...required, seats: boundedCounter({ min: 0, max: 10 }) } }),
    draft: entity({ fields: required }),
    article: entity({ fields: required, consistency: 'strong', partitionBy: { idBefore: ':' } }),
  },
});
type Blog = typeof schema;
type Region = 'us' | 'eu';

const { servers, doors, client, regionOf, everywhere } = useTwoRegions(schema);
/** A slow response on a busy machine must not cause a failover. */
const steady = { connectMillis: 60_000 };
const sessionIn = (region: Region) => client(region, steady).session();
const cardsOf = (id: string) => everywhere(async ({ card }) => (await card.read(id)).value);
const invalid = { code: 'invalid_value' };

describe('an object as a write', () => {
  it('creates an entity from the values of all policies, and changes it with their operators', async () => {
    const { card } = sessionIn('us');
    const values = {
      title: 'Plan',
      any: [1],
      due: 'May',
      votes: 2,
      labels: ['a', 'b'],
      done: true,
      best: 5,
      least: 5,
      status: 'paid',
      body: 'Hi',
    } as const;
    await card.create('all', { ...values, lines: { set: { tea: 1, cup: 0 } } });
    expect((await card.read('all')).value).toMatchObject({ ...values, lines: { tea: 1, cup: 0 } });
    await card.update('all', {
      title: undefined,
      due: null,
      votes: { increment: -1 },
      labels: { add: ['c', 'b'], remove: ['a', 'b'] },
      done: false,
      best: { raise: 7 },
      least: { lower: 9 },
      status: { advance: 'sent' },
      body: { splice: { index: 2, delete: 0, insert: '!' } },
      lines: { at: { tea: { increment: 2 } }, removeKeys: ['cup'] },
      seenAt: { at: { ada: serverTime() } },
    });
    expect((await card.read('all')).value).toEqual({
      ...values,
      rank: null,
      changedAt: null,
      due: null,
      votes: 1,
      labels: ['b', 'c'],
      done: false,
      best: 7,
      status: 'sent',
      body: 'Hi!',
      lines: { tea: 3 },
      seenAt: { ada: expect.stringMatching(/^\d{4}-.*\.\d{3}Z$/) },
    });
    await expect(card.update('all', { status: 'open' })).rejects.toMatchObject(invalid);
  });

  it('spends, reserves and confirms units', async () => {
    const { stock } = sessionIn('us');
    await stock.create('tea', { units: { increment: 10 } });
    await stock.update('tea', { units: { spend: 1 } });
    const { dot } = await stock.update('tea', { units: { reserve: { by: 2, forMillis: 600_000 } } });
    await stock.update('tea', { units: { confirm: dot } });
    expect((await stock.read('tea')).value?.units).toEqual({ value: 7, escrowHere: expect.any(Number) });
  });

  it('stores an object that looks like operators, and never guesses that an object is a value', async () => {
    const { card } = sessionIn('us');
    for (const any of [{ increment: 1 }, { set: { set: 1 } }, {}] as Record<string, never>[]) {
      await card.update('object', { any: { set: any } });
      expect((await card.read('object')).value?.any).toEqual(any);
    }
    for (const any of [{}, { city: 'Oslo' }, { set: 1, city: 'Oslo' }])
      await expect(card.update('object', { any: any as never })).rejects.toThrow('field "any"');
    for (const any of [{ set: { at: serverTime() } }, new Map(), NaN])
      await expect(card.update('object', { any: any as never })).rejects.toMatchObject({ retryable: false });
    await expect(card.update('object', { votes: { increment: undefined as never } })).rejects.toMatchObject(
      invalid,
    );
    // @ts-expect-error only registers take it
    await expect(card.update('object', { best: serverTime() })).rejects.toMatchObject({
      code: 'unknown_operation',
    });
    // @ts-expect-error it is a string
    await expect(card.update('object', { rank: serverTime() })).rejects.toMatchObject(invalid);
  });

  it('has the getters and the inherited properties of an instance', async () => {
    class Labels {
      get add() {
        return ['bug'];
      }
      readonly remove = ['idea'];
    }
    class Draft {
      // eslint-disable-next-line eslint-js/no-restricted-syntax -- a user's class keeps its state so
      readonly #title = 'Plan';
      readonly labels = new Labels();
      get title() {
        return this.#title;
      }
      describe() {
        return this.#title;
      }
    }
    const { card } = sessionIn('us');
    await card.update('instance', new (class extends Draft {})());
    await card.update('instance', Object.create({ rank: 3 }) as { rank: number });
    expect((await card.read('instance')).value).toMatchObject({ title: 'Plan', labels: ['bug'], rank: 3 });
  });

  it('has the getters that are not enumerable, and names a getter that is no field', async () => {
    const withGetter = (name: string) => Object.defineProperty({ rank: 1 }, name, { get: () => 'Plan' });
    const { card } = sessionIn('us');
    await card.update('computed', withGetter('title'));
    expect((await card.read('computed')).value).toMatchObject({ title: 'Plan', rank: 1 });
    await expect(card.update('computed', { any: { set: withGetter('city') } })).rejects.toThrow('getter');
    await expect(card.update('computed', withGetter('isDirty'))).rejects.toThrow('getters count as fields');
  });

  it('is rejected if a part of it would not be written', async () => {
    class Address {
      get city() {
        return 'Oslo';
      }
    }
    const session = sessionIn('us');
    const { card } = session;
    const ifUnchanged = await card.create('parts', { title: 'Plan' });
    for (const write of [
      () => card.update('parts', { any: { set: new Address() as never } }),
      () => card.update('parts', { any: [Object.create({ city: 'Oslo' }) as never] }),
      () => card.update('parts', { labels: { add: null as never } }),
      () => card.update('parts', { lines: { at: null as never } }),
      () => card.update('parts', new Map([['title', 'Other']]) as never),
      () => card.update('parts', undefined as never, { ifUnchanged }),
      () => card.create('parts-2', null as never),
      () => session.batch([{ type: 'card', id: 'parts', update: { rank: 1 }, change: [] as never }]),
    ])
      await expect(write(), String(write)).rejects.toMatchObject({ retryable: false });
  });

  it(
    'without a value says so if the entity is missing, and names no option',
    { timeout: 60_000 },
    async () => {
      const session = sessionIn('us');
      const change = { type: 'article', id: 'a:none', update: { title: undefined } } as const;
      const error = { code: 'invalid_request', message: expect.stringContaining('has no field to write') };
      await expect(session.article.update(change.id, change.update)).rejects.toMatchObject(error);
      expect(await session.batch([change], { settled: true })).toMatchObject([{ error }]);
      const other = { type: 'article', id: 'a:other', create: { title: 'Plan', language: 'en' } } as const;
      await expect(session.transact([other, change])).rejects.toMatchObject(error);
      await expect(session.article.update(change.id, {}, { ifExists: true })).rejects.toMatchObject({
        code: 'precondition_failed',
      });
    },
  );

  it.each([{}, { labels: [] }, { done: false }, { votes: 0, body: '' }])(
    'creates an entity from %j',
    async (fields) => {
      const id = randomUUID();
      expect(await sessionIn('us').card.create(id, fields)).toMatchObject({ changed: true });
      expect(await cardsOf(id)).toMatchObject([fields, fields]);
      expect(await sessionIn('eu').card.update(id, { labels: { add: [] } })).toMatchObject({
        changed: false,
      });
      await expect(sessionIn('eu').card.update('none', {})).rejects.toMatchObject({
        code: 'invalid_request',
      });
    },
  );

  it('replaces a whole value only with a read, and keeps what others have written since', async () => {
    const { card } = sessionIn('us');
    await card.create('whole', { labels: ['a', 'b'], votes: 5, lines: { set: { tea: 2 } }, body: 'old' });
    const basedOn = await card.read('whole');
    const whole = { labels: ['b', 'c'], votes: 0, lines: { at: { tea: 1, jar: 0 } }, body: 'new' };
    for (const [field, value] of Object.entries(whole))
      await expect(card.update('whole', { [field]: value })).rejects.toThrow(/needs the read/);
    // @ts-expect-error it has no read
    await expect(card.update('new', { labels: ['a'] })).rejects.toThrow(/needs the read/);
    await expect(card.update('whole', whole, { basedOn: { ...basedOn, value: {} } })).rejects.toThrow(
      /needs the read/,
    );

    await card.update('whole', { labels: { add: ['d'] }, lines: { at: { cup: { increment: 1 } } } });
    await card.update('whole', { ...whole, rank: 1 }, { basedOn });
    const ifUnchanged = await card.read('whole');
    expect(ifUnchanged.value).toMatchObject({
      labels: ['b', 'c', 'd'],
      votes: 0,
      lines: { tea: 1, jar: 0, cup: 1 },
      body: 'new',
      rank: 1,
    });
    await card.update('whole', { labels: [] }, { ifUnchanged });
    expect((await card.read('whole')).value?.labels).toEqual([]);
    await expect(card.update('whole', { body: 'late' }, { basedOn })).rejects.toMatchObject({
      code: 'precondition_failed',
    });
  });

  it('lets a flag that is set to its present value win over a concurrent change', async () => {
    servers.cut();
    await sessionIn('us').card.update('flag', { title: 'Plan', done: false });
    await sessionIn('eu').card.update('flag', { done: true });
    servers.heal();
    expect(await cardsOf('flag')).toMatchObject([{ done: false }, { done: false }]);
  });

  it('works in batches and transactions', async () => {
    const session = sessionIn('eu');
    await session.batch([
      { type: 'card', id: 'batch', create: { votes: 1 } },
      { type: 'card', id: 'batch', update: { votes: { increment: 1 } } },
    ]);
    expect((await session.card.read('batch')).value?.votes).toBe(2);
    const create = { title: 'Plan', language: 'en', tags: ['a'] };
    await session.article.create('t:1', create);
    const basedOn = await session.article.read('t:1');
    await session.transact([
      { type: 'article', id: 't:1', update: { tags: ['b'] }, basedOn },
      { type: 'article', id: 't:2', create },
    ]);
    expect(await session.article.readMany(['t:1', 't:2'])).toMatchObject([
      { value: { tags: ['b'] } },
      { value: create },
    ]);
  });
});

@Controller()
class CardsController {
  @Post('cards')
  async create(@Body() { title }: { title: string }, @AtollSession() session: Session<Blog>) {
    const ids = [session.newId(), session.newId()];
    for (const id of ids)
      await session.card.create(id, {
        title,
        labels: ['new'],
        votes: 1,
        body: 'Hi',
        changedAt: serverTime(),
      });
    return ids;
  }

  @Post('cards/:id')
  async edit(
    @Param('id') id: string,
    @Body() body: { labels: string[] },
    @AtollSession() session: Session<Blog>,
  ) {
    const basedOn = await session.card.read(id);
    return session.card.update(
      id,
      { ...body, votes: { increment: 1 }, changedAt: serverTime() },
      { basedOn },
    );
  }
}

async function startService(nearest: Region) {
  const regions = { [nearest]: doors[nearest].url };
  @Module({
    imports: [AtollModule.forRoot({ ...steady, nearest, regions, user: () => 'ada' })],
    controllers: [CardsController],
  })
  class CardsModule {}
  const app = await NestFactory.create(CardsModule, { logger: false, forceCloseConnections: true });
  onTestFinished(() => app.close());
  await app.listen(0, '127.0.0.1');
  return async (path: string, key: string, body: object): Promise<unknown> => {
    const headers = { 'content-type': 'application/json', 'idempotency-key': key };
    return (
      await fetch((await app.getUrl()) + path, { method: 'POST', headers, body: JSON.stringify(body) })
    ).json();
  };
}

describe.each([
  ['with a region and a time', () => newMutationId('us')],
  ['without them', () => randomUUID()],
])('a Nest handler that is repeated with a key %s', (_, newKey) => {
  it('creates two entities once, with the time of the latest attempt', async () => {
    const [inUs, inEu] = [await startService('us'), await startService('eu')];
    const [key, title] = [newKey(), randomUUID()];
    const created = async ({ card }: Session<Blog>) =>
      (await card.list()).entities.flatMap(({ id, value }) =>
        value.title === title ? { id, ...value } : [],
      );
    servers.cut();
    const ids = await inUs('/cards', key, { title });
    const first = await created(sessionIn('us'));
    expect(await inUs('/cards', key, { title })).toEqual(ids);
    expect(await created(sessionIn('us'))).toEqual(first);
    await nextMillisecond();
    expect(await inEu('/cards', key, { title })).toEqual(ids);
    const latest = await created(sessionIn('eu'));
    expect(latest).toMatchObject(Array(2).fill({ labels: ['new'], votes: 1, body: 'Hi' }));
    expect(latest).not.toEqual(first);
    servers.heal();
    expect(await everywhere(created)).toEqual([latest, latest]);
  });

  it('edits once, although it reads its own edit, and its body has another order', async () => {
    const [inUs, inEu] = [await startService('us'), await startService('eu')];
    const [key, id] = [newKey(), randomUUID()];
    await sessionIn('us').card.create(id, { labels: ['a'], body: 'old' });
    await cardsOf(id);
    servers.cut();
    const edit = { labels: ['b'], body: 'new', due: 'May' };
    await inUs(`/cards/${id}`, key, edit);
    const reversed = Object.fromEntries(Object.entries(edit).reverse());
    expect(await inUs(`/cards/${id}`, key, reversed)).toMatchObject({ replayed: true });
    await sessionIn('eu').card.update(id, {
      labels: { add: ['c'] },
      body: { splice: { index: 3, delete: 0, insert: 'w' } },
    });
    expect(await inEu(`/cards/${id}`, key, edit)).toMatchObject({ replayed: false });
    servers.heal();
    expect(await cardsOf(id)).toMatchObject(Array(2).fill({ ...edit, votes: 1 }));
  });
});

describe('a repeated handler that goes on after precondition_failed', () => {
  const attemptOf = (key: string) =>
    client('us', steady).session({ request: { key, user: 'ada', content: 1 } });
  const rejected = { code: 'precondition_failed' };
  const article = { title: 'Plan', language: 'en' };
  const update = { title: 'Ship' };
  type Write = (session: Session<Blog>, id: string, read: { readonly version: string }) => Promise<unknown>;

  it.each<[string, Write]>([
    ['ifUnchanged', (session, id, ifUnchanged) => session.article.update(id, update, { ifUnchanged })],
    ['basedOn', (session, id, basedOn) => session.article.update(id, update, { basedOn })],
    [
      'a transaction',
      async (session, id, basedOn) => (await session.transact([{ type: 'article', id, update, basedOn }]))[0],
    ],
    [
      'a batch',
      async (session, id, basedOn) => {
        const outcome = (
          await session.batch([{ type: 'article', id, update, basedOn }], { settled: true })
        )[0]!;
        if (!outcome.ok) throw outcome.error;
        return outcome.written;
      },
    ],
  ])('writes once in a loop with %s', async (_, write) => {
    const id = `loop:${randomUUID()}`;
    const [other, first, second] = [sessionIn('us'), attemptOf(id), attemptOf(id)];
    const stale = await other.article.create(id, article);
    await other.article.update(id, { language: 'de' });
    const read = () => other.article.read(id, { consistency: 'strong' });
    await expect(write(first, id, stale)).rejects.toMatchObject(rejected);
    await expect(write(first, id, stale)).rejects.toMatchObject(rejected);
    expect(await write(first, id, await read())).toMatchObject({ replayed: false });
    expect(await write(second, id, await read())).toMatchObject({ replayed: true });
    expect(await write(second, id, await read()), 'a further write').toMatchObject({ replayed: false });
  });

  it('does not write a value again that it computes from its read', async () => {
    const id = randomUUID();
    const [{ card }, first, second] = [sessionIn('us'), attemptOf(id), attemptOf(id)];
    const stale = await card.read(id);
    const ifUnchanged = await card.update(id, { rank: 1 }, { ifUnchanged: stale });
    await expect(first.card.update(id, { rank: 1 }, { ifUnchanged: stale })).rejects.toMatchObject(rejected);
    const written = await first.card.update(id, { rank: 2 }, { ifUnchanged });
    const again = () => second.card.update(id, { rank: 3 }, { ifUnchanged: written });
    await expect(again()).rejects.toMatchObject({ code: 'mutation_reused' });
    await expect(again()).rejects.toMatchObject({ code: 'mutation_reused' });
  });

  it('does not take an unconditional write for the next round of a rejected one', async () => {
    const id = randomUUID();
    const vote = { votes: { increment: 1 } };
    const ifUnchanged = await sessionIn('us').card.read(id);
    await sessionIn('us').card.create(id, update);
    for (const replayed of [false, true]) {
      const { card } = attemptOf(id);
      await expect(card.update(id, vote, { ifUnchanged })).rejects.toMatchObject(rejected);
      expect(await card.update(id, vote)).toMatchObject({ replayed });
    }
  });

  it('does not update the entity that it has created instead', async () => {
    const id = randomUUID();
    const vote = { votes: { increment: 1 } };
    for (const { card } of [attemptOf(id), attemptOf(id)])
      await card.update(id, vote, { ifExists: true }).catch(() => card.create(id, vote));
    expect((await sessionIn('us').card.read(id)).value?.votes).toBe(1);
  });

  it('does not seem to create the entity that it has updated instead', async () => {
    const id = randomUUID();
    const basedOn = await sessionIn('us').card.create(id, {});
    for (const replayed of [false, true]) {
      const { card } = attemptOf(id);
      await expect(card.create(id, update)).rejects.toMatchObject(rejected);
      expect(await card.update(id, update, { basedOn })).toMatchObject({ replayed });
    }
  });
});

describe('a session whose last write is in a partitioned region', () => {
  const before = { votes: 1, body: 'Hi', lines: { at: { tea: 1 } } };
  const behind = { code: 'not_caught_up', retryable: true };

  async function editAndMove() {
    const [id, inEu] = [randomUUID(), sessionIn('eu')];
    const ifUnchanged = await inEu.card.create(id, before);
    await cardsOf(id);
    servers.cut();
    await inEu.card.update(id, { votes: 2, body: '', lines: { at: { tea: 2 } } }, { ifUnchanged });
    const session = client('us', steady).session({ token: inEu.token });
    const read = await session.card.read(id, { maxWaitMillis: 10 });
    expect(read.syncing).toBe(true);
    return { id, session, read };
  }

  it('cannot undo it with a whole counter or text, which would have no effect', async () => {
    const { id, session, read } = await editAndMove();
    for (const [field, value] of Object.entries(before))
      for (const basis of [{ basedOn: read }, { ifUnchanged: read }])
        await expect(session.card.update(id, { [field]: value }, basis)).rejects.toMatchObject(behind);
    const outcomes = await session.batch([{ type: 'card', id, update: before, basedOn: read }], {
      settled: true,
    });
    expect(outcomes).toMatchObject([{ ok: false, error: behind }]);
    await session.card.update(id, { title: 'Plan', rank: 1, votes: { increment: 1 } }, { basedOn: read });
    servers.heal();
    await cardsOf(id);
    await session.card.update(id, before, {
      basedOn: await session.card.read(id, { consistency: 'session' }),
    });
    expect(await cardsOf(id)).toMatchObject(Array(2).fill({ ...before, lines: { tea: 1 } }));
  });

  it('fails to read at the level bounded', async () => {
    const { id, session } = await editAndMove();
    const read = session.card.read(id, { consistency: 'bounded;max=600000ms', maxWaitMillis: 10 });
    await expect(read).rejects.toMatchObject(behind);
  });

  it.each([
    ['quorum', 'card'],
    ['strong', 'article'],
  ] as const)('is not syncing at the level %s', async (consistency, type) => {
    const { id, session } = await editAndMove();
    servers.heal();
    const read = session.entities(type as 'card').read(`a:${id}`, { consistency, maxWaitMillis: 10_000 });
    expect(await read).toMatchObject({ syncing: false });
  });
});

it('gives other ids to other users, keys and contents, and the same id to a purpose in any order', () => {
  const atoll = client('us');
  const sessionOf = (other: object) =>
    atoll.session({ request: { key: 'k', user: 'ada', content: 1, ...other } });
  const others = [{}, { user: 'bob' }, { key: 'l' }, { content: 2 }, { key: undefined }, { key: undefined }];
  expect(new Set(others.map((other) => z.uuid().parse(sessionOf(other).newId()))).size).toBe(others.length);
  const [first, second] = [sessionOf({}), sessionOf({})];
  expect([first.newId('a'), first.newId('b')]).toEqual([second.newId('b'), second.newId('a')].reverse());
});

describe('a required field', () => {
  const complete = { title: 'Plan', language: 'en' };

  it.each(['draft', 'article'] as const)(
    'is set by each write that creates a %s, and cleared by none',
    async (type) => {
      const entities = sessionIn('eu').entities(type as 'draft');
      const tag = { tags: { add: ['a'] } };
      // @ts-expect-error the title is missing
      await expect(entities.create('1', { language: 'en' })).rejects.toThrow('required fields: title.');
      await expect(entities.update('1', tag)).rejects.toThrow('title, language');
      expect(await entities.update('1', { tags: { remove: ['a'] } })).toMatchObject({ changed: false });
      await entities.create('1', complete);
      await entities.update('1', tag);
      // @ts-expect-error it cannot be cleared
      await expect(entities.update('1', { title: null })).rejects.toMatchObject(invalid);
      await entities.delete('1');
      await expect(entities.update('1', tag)).rejects.toMatchObject(invalid);
    },
  );

  it('can be lost to a concurrent delete, as its type says, and comes back with a restore', async () => {
    type Value<T extends keyof Blog['entities']> = EntityValue<Blog['entities'][T]>;
    expectTypeOf<Value<'draft'>['title']>().toEqualTypeOf<string | null>();
    expectTypeOf<Value<'draft'>['language']>().toEqualTypeOf<string>();
    expectTypeOf<Value<'article'>['title']>().toEqualTypeOf<string>();
    const values = () => everywhere(async ({ draft }) => (await draft.read('2')).value);
    const { draft } = sessionIn('us');
    await draft.create('2', complete);
    await values();
    servers.cut();
    await draft.delete('2');
    await sessionIn('eu').draft.update('2', { tags: { add: ['a'] } });
    servers.heal();
    expect(await values()).toEqual(Array(2).fill({ title: null, language: 'en', tags: ['a'] }));
    const conflict = (await draft.conflicts({ id: '2' })).conflicts[0]!;
    await draft.restore(
      conflict,
      conflict.sides.find(({ kind }) => kind === 'update')!,
      { basedOn: await draft.read('2') },
    );
    expect(await values()).toMatchObject([complete, complete]);
    // Without the default, a restore could not create the entity under delete-wins.
    expect((await draft.history('2')).entries[0]?.changes).toMatchObject([
      { field: 'language' },
      { field: 'title' },
    ]);
  });

  it('does not hinder the restore of an edit whose entity was deleted since', async () => {
    const { draft } = sessionIn('us');
    const values = () => everywhere(async (session) => (await session.draft.read('3')).value);
    await draft.create('3', complete);
    await values();
    servers.cut();
    await draft.delete('3');
    await sessionIn('eu').draft.update('3', { tags: { add: ['a'] } });
    servers.heal();
    await values();
    await draft.delete('3');
    const conflict = (await draft.conflicts({ id: '3', state: 'past' })).conflicts[0]!;
    const edit = conflict.sides.find(({ kind }) => kind === 'update')!;
    await draft.restore(conflict, edit, { basedOn: await draft.read('3') });
    expect(await values()).toEqual(Array(2).fill({ title: null, language: 'en', tags: ['a'] }));
  });

  it('does not hinder the bookkeeping that comes before the first units of a counter', async () => {
    const { room } = sessionIn('eu');
    await room.create('1', { ...complete, seats: { increment: 2 } });
    expect((await room.read('1')).value).toMatchObject({ ...complete, seats: { value: 2 } });
  });

  it('keeps a strong type from being moved', async () => {
    const move = regionOf(client('us'), 'us').request('POST /v1/admin/types/:type/move', {
      path: { type: 'article' },
      body: { to: 'eventual' },
    });
    await expect(move).rejects.toThrow("required field 'title'");
  });
});

describe('a causal write', () => {
  const causal = { consistency: 'causal' } as const;

  it('sends its level and the session, from each method', async () => {
    const atoll = client('us', steady);
    const session = atoll.session();
    await session.card.create('question', {});
    const spies = (['change', 'batch', 'transact'] as const).map((method) =>
      vi.spyOn(regionOf(atoll, 'us'), method),
    );
    await session.card.create('reply', {}, causal);
    await session.card.update('reply', { title: 'Yes' }, causal);
    await session.card.delete('reply', causal);
    await session.batch([{ type: 'card', id: 'reply', create: {} }], causal);
    await session.transact([{ type: 'article', id: 'c:1', delete: true }], causal);
    expect(spies.flatMap(({ mock }) => mock.calls.map((call) => call.at(-1)))).toMatchObject(
      Array(5).fill({ ...causal, session: expect.any(String) }),
    );
  });

  it('does not forget a cause that an earlier read has continued without', async () => {
    servers.cut();
    const inEu = sessionIn('eu');
    await inEu.card.create('cause', {});
    const { card } = client('us', steady).session({ token: inEu.token });
    expect(await card.read('cause', { maxWaitMillis: 10 })).toMatchObject({ syncing: true });
    await expect(card.create('effect', {}, { ...causal, maxWaitMillis: 10 })).rejects.toMatchObject({
      code: 'not_caught_up',
    });
    servers.heal();
    await card.create('effect', {}, causal);
  });
});
