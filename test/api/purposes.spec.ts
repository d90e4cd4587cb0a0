import 'reflect-metadata';
import { randomUUID } from 'node:crypto';
import { NestFactory } from '@nestjs/core';
import { afterEach, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { AtollError, newMutationId, type Session } from '@atoll/client';
import { AtollModule, AtollSessions } from '@atoll/nestjs';
import {
  addWinsMap,
  boundedCounter,
  counter,
  defineAtoll,
  entity,
  lastWriterWins,
  text,
} from '@atoll/schema';
import { z } from 'zod';
import signUps, { unique } from './sign-up-schema.js';
import { useTwoRegions } from './two-regions.js';

const schema = defineAtoll({
  entities: {
    ...signUps.entities,
    wallet: entity({
      fields: {
        credits: counter(),
        label: lastWriterWins(),
        units: boundedCounter({ min: 0 }),
        log: text(),
        hours: addWinsMap(counter()),
        weeks: addWinsMap(addWinsMap(counter())),
      },
    }),
    meeting: entity({
      fields: { owner: lastWriterWins(z.string()) },
      indexes: { byOwner: { by: ['owner'] } },
    }),
  },
});
type Office = Session<typeof schema>;
const { client, doors } = useTwoRegions(schema);
const steady = { connectMillis: 60_000 };
const sessionOf = (key?: string): Office =>
  client('us', steady).session({ request: { key, user: 'ada', content: null } });
const outsideRequest = (): Office => client('us', steady).session();
const newId = () => `u:${randomUUID()}`;
const credit = { credits: { increment: 2 } };
const edit = { edits: { increment: 1 } };
const noResponse = () => new AtollError('unavailable', 'no response', { retryable: true });

let warnings: string[];
beforeEach(() => {
  warnings = [];
  vi.spyOn(process, 'emitWarning').mockImplementation((message, options) => {
    warnings.push(`${String(message)}\n${(options as NodeJS.EmitWarningOptions).detail}`);
  });
});
afterEach(() => void vi.restoreAllMocks());

describe('the purpose of a write', { timeout: 60_000 }, () => {
  it('refunds each meeting once, although the retry finds a shorter list', async () => {
    const [owner, key] = [newId(), newMutationId('us')];
    const reader = outsideRequest();
    for (const name of 'abc') await reader.meeting.create(owner + name, { owner });
    const cancel = async (session: Office, count: number) => {
      const { entities } = await session.meeting.query('byOwner', { where: { owner } });
      for (const { id } of entities.slice(0, count)) {
        await session.wallet.update(owner, credit, { purpose: `refund ${id}` });
        await session.meeting.delete(id);
      }
    };
    await cancel(sessionOf(key), 1);
    await cancel(sessionOf(key), 3);
    expect((await reader.wallet.read(owner)).value?.credits).toBe(6);
    expect(warnings).toEqual([]);
  });

  type Write = (session: Office, id: string, purpose: string) => Promise<unknown>;
  describe.each<[string, Write]>([
    ['update', ({ user }, id, purpose) => user.update(id, edit, { purpose })],
    [
      'change',
      ({ user }, id, purpose) => user.change(id, { field: 'edits', op: 'increment', by: 1 }, { purpose }),
    ],
    ['batch', (session, id, purpose) => session.batch([{ type: 'user', id, update: edit, purpose }])],
    [
      'transact',
      (session, id, purpose) => session.transact([{ type: 'user', id, update: edit }], { purpose }),
    ],
    ['unique', (session, id, purpose) => session.unique(unique).update(id, edit, { purpose })],
  ])('in %s', (_, write) => {
    it('identifies it in any order', async () => {
      const [id, key] = [newId(), newMutationId('us')];
      await outsideRequest().unique(unique).create(id, { email: id, handle: id });
      for (const purposes of ['a', 'cb', 'ba']) {
        const session = sessionOf(key);
        for (const purpose of purposes) await write(session, id, purpose);
      }
      expect((await outsideRequest().user.read(id, { consistency: 'strong' })).value?.edits).toBe(3);
      expect(warnings).toEqual([]);
    });

    it.each(['', null, {}])('must not be %j', async (purpose) => {
      await expect(write(sessionOf(), newId(), purpose as string)).rejects.toThrow(
        'purpose: expected a non-empty string',
      );
    });
  });

  it('must not be an object in newId either', () => {
    expect(() => sessionOf().newId({ purpose: 'copy' } as never)).toThrow(
      'purpose: expected a non-empty string',
    );
  });

  it('is not needed for different keys of a nested map', async () => {
    const [id, key] = [newId(), newMutationId('us')];
    for (const days of [['mon'], ['tue', 'mon']]) {
      const { wallet } = sessionOf(key);
      await Promise.all(
        days.map((day) => wallet.update(id, { weeks: { at: { 1: { at: { [day]: { increment: 1 } } } } } })),
      );
    }
    expect((await outsideRequest().wallet.read(id)).value?.weeks).toEqual({ 1: { mon: 1, tue: 1 } });
    expect(warnings).toEqual([]);
  });
});

type Step = (session: Office, id: string) => Promise<unknown>;

describe('a second increment without a purpose, in a request with a key', { timeout: 60_000 }, () => {
  const refused = { code: 'invalid_request', message: expect.stringContaining('its own purpose') };
  const creditsOf = async (id: string) => (await outsideRequest().wallet.read(id)).value?.credits;
  const reads: [string, Step][] = [
    ['query', ({ meeting }, owner) => meeting.query('byOwner', { where: { owner } })],
    ['listAll', ({ meeting }) => meeting.listAll().next()],
    ['readMany', ({ meeting }, id) => meeting.readMany([id])],
  ];

  it.each(reads)('fails after %s, and is not sent', async (_, read) => {
    const [session, id] = [sessionOf(newMutationId('us')), newId()];
    await read(session, id);
    await session.wallet.update(id, credit);
    await expect(session.wallet.update(id, credit)).rejects.toMatchObject(refused);
    expect(await creditsOf(id)).toBe(2);
  });

  it('fails a whole batch, whose changes can then be sent with purposes', async () => {
    const [session, id] = [sessionOf(newMutationId('us')), newId()];
    await session.meeting.list();
    const change = { type: 'wallet', id, update: credit } as const;
    await expect(session.batch([change, change])).rejects.toMatchObject(refused);
    await session.batch([change, { ...change, purpose: 'second' }]);
    expect([await creditsOf(id), warnings]).toEqual([4, []]);
  });

  it('only warns after the reads of a unique value, and in a request without a key', async () => {
    const [keyed, keyless, id] = [sessionOf(newMutationId('us')), sessionOf(), newId()];
    await keyed.unique(unique).create(id, { email: id, handle: id });
    await keyless.meeting.list();
    for (const { wallet } of [keyed, keyed, keyless, keyless]) await wallet.update(id, credit);
    expect([await creditsOf(id), warnings.length]).toEqual([8, 1]);
  });
});

describe('the warning about a missing purpose', { timeout: 60_000 }, () => {
  const inThisFile = /\n {4}at .*purposes\.spec\.ts:\d+:\d+$/;

  it.each<[string, Step]>([
    ['an increment', ({ wallet }, id) => wallet.update(id, credit)],
    ['a spend', ({ wallet }, id) => wallet.update(id, { units: { spend: 1 } })],
    [
      'a splice',
      ({ wallet }, id) => wallet.update(id, { log: { splice: { index: 0, delete: 0, insert: 'a' } } }),
    ],
    ['a key of a map', ({ wallet }, id) => wallet.update(id, { hours: { at: { ada: { increment: 1 } } } })],
    ['an undefined purpose', ({ wallet }, id) => wallet.update(id, credit, { purpose: undefined })],
    ['the same purpose', ({ wallet }, id) => wallet.update(id, credit, { purpose: 'refund' })],
    ['a batch', (session, id) => session.batch([{ type: 'wallet', id, update: credit }])],
    [
      'a transaction',
      (session, id) => session.transact([{ type: 'user', id, update: { ...edit, email: id } }]),
    ],
    [
      'retry with one purpose',
      (session, id) => session.retry('refund', () => session.wallet.update(id, credit)),
    ],
  ])('names the line of %s once, at its second call in a request without a key', async (_, step) => {
    const id = newId();
    await outsideRequest().wallet.update(id, { units: { increment: 100 } });
    const session = sessionOf();
    await step(session, id);
    expect(warnings).toEqual([]);
    await step(session, id);
    expect(warnings).toHaveLength(1);
    for (const next of [session, sessionOf(newMutationId('us'))])
      await Promise.all([step(next, id), step(next, id)]);
    expect(warnings).toEqual([expect.stringMatching(inThisFile)]);
    expect(warnings[0]).toContain('{ purpose: `refund ${meeting.id}` }');
  });

  type Take = (session: Office, id: string, purpose: string, work: () => Promise<void>) => Promise<unknown>;
  const unitOf = (id: string) => ({ type: 'wallet', id, field: 'units', by: 1 }) as const;
  const isRejection = () => false;

  it.each<[string, Take]>([
    ['take', (session, id, purpose, work) => session.take(purpose, [unitOf(id)], { work, isRejection })],
    [
      'withReservation',
      (session, id, purpose, work) =>
        session.withReservation(
          purpose,
          { ...unitOf(id), forMillis: 60_000 },
          { work, compensate: work, isRejection },
        ),
    ],
  ])('is given for %s with a purpose that has succeeded, and not for a retry', async (name, take) => {
    const [session, id] = [sessionOf(newMutationId('us')), newId()];
    const succeed = () => Promise.resolve();
    await outsideRequest().wallet.update(id, { units: { increment: 100 } });
    await expect(take(session, id, 'a', () => Promise.reject(noResponse()))).rejects.toThrow('no response');
    for (const purpose of 'ab') await take(session, id, purpose, succeed);
    expect(warnings).toEqual([]);
    await take(session, id, 'a', succeed);
    expect(warnings).toEqual([expect.stringMatching(inThisFile)]);
    expect(warnings[0]).toContain(`calls ${name} twice`);
  });

  it.each<[string, Step]>([
    ['query', ({ meeting }, owner) => meeting.query('byOwner', { where: { owner } })],
    ['queryAll', ({ meeting }, owner) => meeting.queryAll('byOwner', { where: { owner } }).next()],
    ['list', ({ meeting }) => meeting.list()],
  ])('is given for the second newId after %s', async (name, read) => {
    const session = sessionOf(newMutationId('us'));
    await read(session, 'ada');
    for (const purpose of ['a', 'b', undefined]) session.newId(purpose);
    expect(warnings).toEqual([]);
    if (name === 'query') session.newId();
    else if (name === 'queryAll') session.newId();
    else session.newId('a');
    expect(warnings).toEqual([expect.stringMatching(inThisFile)]);
  });

  it('is given in a request of Nest without a key, but not across two requests', async () => {
    const options = { nearest: 'us', regions: { us: doors.us.url }, direct: false, user: () => 'ada' };
    const app = await NestFactory.createApplicationContext(AtollModule.forRoot(options), { logger: false });
    onTestFinished(() => app.close());
    const sessions = app.get<AtollSessions<typeof schema>>(AtollSessions);
    const id = newId();
    const refund = (session: Session<typeof schema>) => session.wallet.update(id, credit);
    for (const user of ['ada', 'ada']) await sessions.run({ user }, refund);
    expect(warnings).toEqual([]);
    await sessions.run({ user: 'ada' }, (session) => refund(session).then(() => refund(session)));
    expect(warnings).toEqual([expect.stringMatching(inThisFile)]);
  });

  it('is never given in a session that belongs to no request', async () => {
    const [session, id] = [outsideRequest(), newId()];
    await session.meeting.list();
    for (const label of [session.newId(), session.newId()])
      await session.wallet.update(id, { ...credit, label });
    expect(warnings).toEqual([]);
  });

  describe.each([undefined, 'key'])('is not given, with the key %s,', (key) => {
    it.each<[string, Step]>([
      [
        'for other entities, keys and fields, or for values',
        async ({ wallet }, id) => {
          for (const name of 'ab') {
            await wallet.update(id + name, credit);
            await wallet.update(id, { label: name, hours: { at: { [name]: { increment: 1 } } } });
          }
          await wallet.update(id, credit);
        },
      ],
      ['for newId without a list', async (session) => [session.newId(), session.newId()]],
      [
        'for two operations of one write',
        ({ wallet }, id) =>
          wallet.change(
            id,
            [1, 2].map((by) => ({ field: 'credits', op: 'increment', by })),
          ),
      ],
      [
        'for transactions of different entities',
        async (session, id) => {
          for (const other of [`${id}a`, `${id}b`])
            await session.transact(
              [id, other].map((one) => ({ type: 'user', id: one, update: { ...edit, email: one } })),
            );
        },
      ],
      [
        'for the rounds of a conditional loop',
        async ({ wallet }, id) => {
          const stale = await wallet.update(id, { label: 'old' });
          const fresh = await wallet.update(id, { label: 'new' });
          await expect(wallet.update(id, credit, { ifUnchanged: stale })).rejects.toThrow(
            'precondition_failed',
          );
          await wallet.update(id, credit, { ifUnchanged: fresh });
        },
      ],
      [
        'for repeated work, or for work with another purpose',
        async (session, id) => {
          const work = async () => {
            await session.meeting.list();
            await session.wallet.update(id, { ...credit, label: session.newId() });
          };
          const failing = () => work().then(() => Promise.reject(noResponse()));
          await expect(session.retry('a', failing)).rejects.toThrow('no response');
          for (const purpose of 'ab') await session.retry(purpose, work);
          await work();
        },
      ],
    ])('%s', async (_, handle) => {
      await handle(sessionOf(key && randomUUID()), newId());
      expect(warnings).toEqual([]);
    });
  });
});
