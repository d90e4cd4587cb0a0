/**
 * The ids of a request's steps after a failure, in a repeat, and inside other steps. `retries.gate.spec.ts`
 * says why they never change, and has the requests in which nothing fails.
 *
 * Only add handlers, at the end: the fixtures of all versions are compared with their results.
 */
import { describe, expect, it } from 'vitest';
import { OutcomeUnknown } from '@atoll/client';
import { defineAtoll } from '@atoll/schema';
import { useFastClock } from '../fast-clock.js';
import { like } from './example-data.js';
import {
  codeOf,
  compensate,
  declined,
  innerSteps,
  reserved,
  runRequests,
  uniqueAccounts,
  units,
  type ExampleSession,
  type Handlers,
} from './example-requests.js';
import { advice, Fixture } from './fixtures.js';
import schema from './schema.js';

useFastClock();

const outcomeOf = (call: Promise<unknown>): Promise<string> => call.then(() => 'succeeded', codeOf);
const likeItem = ({ item }: ExampleSession, purpose?: string) => item.change('1', [like], { purpose });
const isRejection = (): boolean => false;

/** The first run of the work ends with an unknown outcome. Returns the results of all runs. */
function failingOnce<T>(work: () => Promise<T>): () => Promise<readonly T[]> {
  const results: T[] = [];
  return async () => {
    if (results.push(await work()) === 1) throw new OutcomeUnknown('pay', new Error('timed out'));
    return results;
  };
}

const eventual: Handlers = {
  async restock({ stock }) {
    for (const id of ['a', 'b']) await stock.update(id, { units: { increment: 100 } });
  },

  'repeated write': async (session, { lose }) => [
    await outcomeOf(lose('request', () => likeItem(session))),
    await outcomeOf(lose('response', () => likeItem(session))),
    await outcomeOf(likeItem(session)),
    await outcomeOf(likeItem(session)),
  ],
  'repeated purpose': async (session, { lose }) => [
    await outcomeOf(lose('request', () => likeItem(session, 'first'))),
    await outcomeOf(likeItem(session, 'second')),
    await outcomeOf(likeItem(session, 'first')),
  ],
  'other write after a failure': async (session, { lose }) => [
    await outcomeOf(lose('request', () => likeItem(session))),
    await outcomeOf(session.item.change('1', [{ ...like, by: 2 }])),
  ],
  'blocked write': async ({ item }, { lose }) => [
    await outcomeOf(lose('request', () => item.update('1', { title: 'busy' }))),
    await outcomeOf(item.update('1', { title: 'done' })),
    await outcomeOf(item.update('1', { title: 'busy' })),
    await outcomeOf(item.update('1', { title: 'done' })),
  ],
  'repeated delete': async ({ item }, { lose }) => [
    await outcomeOf(item.create('2', { likes: 1 })),
    await outcomeOf(lose('response', () => item.delete('2'))),
    await outcomeOf(item.delete('2')),
  ],
  async 'repeated batch'(session, { lose }) {
    const change = { type: 'item', id: '1', change: [like] } as const;
    const changes = [change, change, { ...change, purpose: 'a purpose' }];
    // Only the ids are frozen, and not the way in which a batch reports its failures.
    await outcomeOf(lose('request', () => session.batch(changes)));
    await session.batch(changes);
    await likeItem(session);
  },
  'update after a rejected create': async ({ item }) => [
    await outcomeOf(item.create('1', { title: 'new' })),
    await outcomeOf(item.update('1', { title: 'new' }, { ifExists: true })),
  ],
  'repeat of a rejected write': async ({ stock }) => [
    await outcomeOf(stock.update('c', { units: { spend: 1 } }, { purpose: 'sell' })),
    await outcomeOf(stock.update('c', { units: { increment: 1 } })),
    await outcomeOf(stock.update('c', { units: { spend: 1 } }, { purpose: 'sell' })),
  ],
  async 'conditional loop'(session) {
    const { item } = session;
    const stale = await item.read('1');
    await likeItem(session);
    return [
      await outcomeOf(item.update('1', { title: 'round 1' }, { ifUnchanged: stale })),
      await outcomeOf(item.update('1', { title: 'round 2' }, { ifUnchanged: await item.read('1') })),
      await outcomeOf(item.update('1', { title: 'after the loop' })),
    ];
  },
  async 'dropped condition'(session) {
    const stale = await session.item.read('1');
    await likeItem(session);
    return [
      await outcomeOf(session.item.update('1', { title: 'forced' }, { ifUnchanged: stale })),
      await outcomeOf(session.item.update('1', { title: 'forced' })),
    ];
  },

  'repeated retry': async (session) => [
    await innerSteps(session).work(),
    await session.retry('a purpose', failingOnce(innerSteps(session).work)),
    await session.retry('a purpose', innerSteps(session).work),
    await innerSteps(session).work(),
  ],
  async 'retry after its last run'(session) {
    const work = failingOnce(innerSteps(session).work);
    return [
      await outcomeOf(session.retry('a purpose', work, { attempts: 1 })),
      await session.retry('a purpose', work),
    ];
  },
  async 'retry after a final error'(session) {
    return [
      await outcomeOf(session.retry('a purpose', declined.work)),
      await session.retry('a purpose', innerSteps(session).work),
    ];
  },
  'write that a retry leaves to its handler': async (session, { lose }) => [
    await session.retry('a purpose', () => outcomeOf(lose('request', () => likeItem(session)))),
    await outcomeOf(likeItem(session)),
    await outcomeOf(likeItem(session)),
  ],
  async 'repeated take'(session) {
    const steps = { work: failingOnce(innerSteps(session).work), isRejection };
    const take = () => session.take('order', [units('a'), units('b')], steps);
    return [await outcomeOf(take()), await take(), await take()];
  },
  'take after a lost spend': async (session, { lose }) => [
    await outcomeOf(lose('response', () => session.take('order', [units('a')], innerSteps(session)))),
    await session.take('order', [units('a')], innerSteps(session)),
  ],
  'take after a rejection': async (session) => [
    await outcomeOf(session.take('order', [units('a')], declined)),
    await session.take('order', [units('a')], innerSteps(session)),
  ],
  async 'take after a restock'(session) {
    const take = () => session.take('order', [units('d')], innerSteps(session));
    const soldOut = await outcomeOf(take());
    await session.stock.update('d', { units: { increment: 1 } });
    return [soldOut, await take()];
  },
  async 'repeated reservation'(session) {
    const steps = { work: failingOnce(innerSteps(session).work), isRejection, compensate };
    const reserve = () => session.withReservation('seat', reserved, steps);
    return [await outcomeOf(reserve()), await reserve()];
  },

  'nested steps'(session) {
    const work = failingOnce(innerSteps(session).work);
    const reserve = () => session.withReservation('seat', reserved, { work, isRejection, compensate });
    const take = () => session.take('order', [units('b')], { work: reserve, isRejection });
    return session.retry('checkout', async () => [await take(), await innerSteps(session).work()]);
  },
  'parallel steps': (session) =>
    Promise.all(
      ['left', 'right'].map((purpose) => session.retry(purpose, failingOnce(innerSteps(session).work))),
    ),
};

const likeAccount = { type: 'account', id: 'a:1', change: [like] } as const;
const transactFunction = (session: ExampleSession) =>
  session.transact('a', 'a purpose', (tx) => {
    tx.account.change('a:1', [like]);
    return tx.newId();
  });

const strong: Handlers = {
  'repeated transaction': async (session, { lose }) => [
    await outcomeOf(lose('response', () => session.transact([likeAccount]))),
    await outcomeOf(session.transact([likeAccount])),
    await outcomeOf(session.transact([likeAccount])),
  ],
  'repeated transaction function': async (session, { lose, nextAttempt }) => [
    await outcomeOf(lose('response', () => transactFunction(session))),
    await transactFunction(session),
    await transactFunction(nextAttempt()),
  ],
  'nested transaction function': (session) =>
    session.retry(
      'a purpose',
      failingOnce(() => transactFunction(session)),
    ),
};

const email = (name: string) => ({ email: `${name}@example.org` });

/** The first attempt of the request fails twice. The second repeats the write, and the third changes it. */
function retried(write: (session: ExampleSession, name: string) => Promise<void>): Handlers[string] {
  return async (session, { lose, nextAttempt }) => [
    await outcomeOf(lose('request', () => write(session, 'first'))),
    await outcomeOf(lose('response', () => write(session, 'first'))),
    await outcomeOf(write(nextAttempt(), 'first')),
    await outcomeOf(write(nextAttempt(), 'second')),
  ];
}

const unique: Handlers = {
  create: retried((session, name) => uniqueAccounts(session).create('users:1', email(`a-${name}`))),
  update: retried((session, name) => uniqueAccounts(session).update('users:1', email(`b-${name}`))),
  'update with a purpose': retried((session, name) =>
    uniqueAccounts(session).update('users:1', email(name), { purpose: 'a purpose' }),
  ),
  'taken value': async (session) => [
    await outcomeOf(uniqueAccounts(session).create('users:2', email('first'))),
    await outcomeOf(uniqueAccounts(session).create('users:2', email('free'))),
  ],
  async 'two updates'(session, { nextAttempt }) {
    for (const attempt of [session, nextAttempt()])
      for (const name of ['one', 'two']) await uniqueAccounts(attempt).update('users:2', email(name));
  },
  nested: (session) =>
    session.retry(
      'sign up',
      failingOnce(async () => {
        const id = `users:${session.newId()}`;
        await uniqueAccounts(session).create(id, email('nested'));
        return id;
      }),
    ),
  delete: retried((session) => uniqueAccounts(session).delete('users:1')),
};

const { item, stock } = schema.entities;
/** The time of the fast clock that each lost write takes. */
const timeoutMillis = 2_000;

describe.for([
  // Without elections, a reservation gets the same dot in each run.
  ['steps', eventual, defineAtoll({ entities: { item, stock } })],
  ['strong-steps', strong, schema],
  ['unique-retries', unique, schema],
] as const)('%s', ([name, handlers, declared]) => {
  const fixture = new Fixture(`${name}.json`, () => runRequests(declared, handlers, timeoutMillis));

  it.for(fixture.versions)('have the ids, digests and notes of protocol version %s', async (version) => {
    const recorded = await fixture.read(version);
    expect(await fixture.produce(), advice.unreadable).toMatchObject(recorded);
  });

  it('are all in the newest fixture', async () => {
    expect(Object.keys(await fixture.read()), advice.changed).toEqual(Object.keys(handlers));
  });
});
