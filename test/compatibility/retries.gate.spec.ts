/**
 * In a rolling deploy, the retry of a request can reach a service of the next version. With other ids, it
 * takes effect twice. With other digests or notes, it is rejected as another request.
 */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { expect, it, onTestFinished } from 'vitest';
import { mutationIdCells } from '@atoll/adapters/postgres/mutation-columns.js';
import { callHttp } from '@atoll/client';
import { RequestIds } from '@atoll/client/internal';
import { joinResult, splitResult } from '@atoll/region/writes/result-shares.js';
import { defineAtoll } from '@atoll/schema';
import { useFastClock } from '../fast-clock.js';
import { like, writeEachField } from './example-data.js';
import {
  codeOf,
  compensate,
  declined,
  innerSteps,
  reserved,
  runRequests,
  uniqueAccounts,
  units,
  type Handlers,
} from './example-requests.js';
import { advice, allVersions, Fixture } from './fixtures.js';
import schema from './schema.js';

useFastClock();

/** Only add handlers, at the end: the fixtures of all versions are compared with their results. */
const eventual: Handlers = {
  async writes({ item }) {
    await item.create('1', { title: 'a', likes: 1, tags: ['red'], lines: { set: { tea: 1 } }, body: 'text' });
    for (const purpose of [undefined, undefined, 'a purpose']) await item.change('1', [like], { purpose });
    await item.change('1', writeEachField('b', 1), { event: { name: 'Placed', data: { total: 3 } } });
    await item.update('1', {
      gift: false,
      best: 9,
      tags: { remove: ['red'] },
      lines: { removeKeys: ['tea'] },
    });
    await item.update('1', { title: 'c', likes: 7, body: 'a text' }, { basedOn: await item.read('1') });
    await item.delete('1');
  },
  async batch(session) {
    const change = { type: 'item', id: '1', change: [like] } as const;
    await session.batch([change, { ...change, purpose: 'a purpose' }]);
  },
  newId: (session) => [session.newId(), session.newId(), session.newId('a purpose')],
  async callHttp(session) {
    const server = createServer(({ headers }, response) => response.end(headers['idempotency-key']));
    onTestFinished(() => void server.close());
    await once(server.listen(0, '127.0.0.1'), 'listening');
    const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
    const call = async () => (await callHttp(session, 'pay', url)).text();
    return [await call(), await call()];
  },
  retry: (session) => session.retry('outer', () => session.retry('inner', innerSteps(session).work)),
  async restock({ stock }) {
    for (const id of ['a', 'b']) await stock.update(id, { units: { increment: 10 } });
  },
  take: (session) => session.take('order', [units('b', 2), units('a')], innerSteps(session)),
  'declined take': (session) => session.take('order', [units('a'), units('b')], declined).catch(codeOf),
  'sold out': (session) => session.take('order', [units('a'), units('b', 99)], declined).catch(codeOf),
  reservation: (session) => session.withReservation('seat', reserved, { ...innerSteps(session), compensate }),
  'declined reservation': (session) =>
    session.withReservation('seat', reserved, { ...declined, compensate }).catch(codeOf),
};

const strong: Handlers = {
  async transaction(session) {
    const changes = ['a:2', 'a:1'].map((id) => ({ type: 'account', id, change: [like] }) as const);
    for (const purpose of [undefined, 'a purpose']) await session.transact(changes, { purpose });
  },
  'transaction function': (session) =>
    session.transact('a', 'a purpose', (tx) => {
      for (const id of ['a:1', 'a:2']) tx.account.change(id, [like]);
      return { ids: [tx.newId(), tx.newId(), tx.newId('a purpose')], text: 'ü😀' };
    }),
  async unique(session) {
    const accounts = uniqueAccounts(session);
    await accounts.create('users:1', { email: 'A\u0308da@example.org' });
    await accounts.update('users:1', { email: '2026-05-01T02:00:00+02:00' }, { purpose: 'a purpose' });
    await accounts.delete('users:1');
  },
};

const senders = [
  { key: '"quoted"', user: 7, content: { b: [1.5, 'ü😀', null], a: new Date(0) } },
  { key: '018bcfe5-6800-4000-8000-000000000001', user: null, content: undefined },
  { key: 'us.018bcfe5-6800-7000-8000-000000000001', user: 'ada', content: 'text' },
];

const { item, stock } = schema.entities;

const retries = new Fixture('retries.json', async () => ({
  // Without elections, a reservation gets the same dot in each run.
  ...(await runRequests(defineAtoll({ entities: { item, stock } }), eventual)),
  ...(await runRequests(schema, strong)),
  senders: senders.map((request) => RequestIds.of(request)?.idOf('a step')),
  inPostgres: senders.map(({ key }) => mutationIdCells(key)),
}));

const result = '{"text":"ü😀"}';
const shares = new Fixture('result-shares.json', () => splitResult(result, 3));

it.for(allVersions)('derives the ids, digests and notes of protocol version %i', async (version) => {
  expect(await retries.produce(), advice.unreadable).toMatchObject(await retries.read(version));
});

it('has each example in the fixture of its protocol version', async () => {
  const recorded = Object.keys(await retries.read());
  expect(recorded, advice.changed).toEqual(expect.arrayContaining(Object.keys({ ...eventual, ...strong })));
});

it.for(allVersions)('decrypts the result of a transaction of protocol version %i', async (version) => {
  expect(joinResult(await shares.read(version)), advice.unreadable).toBe(result);
});

it('splits the result of a transaction as its protocol version does', async () => {
  const lengthsOf = (texts: readonly string[]) => texts.map(({ length }) => length);
  expect(lengthsOf(await shares.produce()), advice.changed).toEqual(lengthsOf(await shares.read()));
});
