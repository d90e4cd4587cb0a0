import { setImmediate } from 'node:timers/promises';
import { describe, expect, it } from 'vitest';
import { ConnectionPool } from './connection-pool.js';

class Connection {
  readonly login = Promise.withResolvers<void>();
  isClosed = false;
  open = () => this.login.promise;
  isOpen = () => !this.isClosed;
  close = async () => void (this.isClosed = true);
}

/** A pool with this number of idle connections. */
async function poolWith(idle: number, connectionsMax?: number) {
  const created: Connection[] = [];
  const pool = new ConnectionPool(() => created[created.push(new Connection()) - 1]!, connectionsMax);
  /** Resolves to the number of the connection, or to the error. */
  const request = (response?: Promise<void>) =>
    pool.use(async (connection) => (await response, created.indexOf(connection))).catch(String);
  const first = Array.from({ length: idle }, () => request());
  for (const { login } of created) login.resolve();
  await Promise.all(first);
  const closed = () => created.map(({ isClosed }) => isClosed);
  return { pool, created, request, closed, response: Promise.withResolvers<void>() };
}

describe('ConnectionPool', () => {
  it('opens another connection beside a slow request', async () => {
    const { created, request, response } = await poolWith(1);
    void request(response.promise);
    const second = request();
    created[1]?.login.resolve();
    expect(await second).toBe(1);
  });

  it('lends a connection that is free before a login ends, and keeps that login', async () => {
    const { created, request } = await poolWith(1);
    expect(await Promise.all([request(), request()])).toEqual([0, 0]);
    created[1]?.login.resolve();
    await setImmediate();
    expect(await Promise.all([request(), request()])).toEqual([1, 0]);
    expect(created).toHaveLength(2);
  });

  it('makes four logins at a time, and rejects all callers if the broker cannot be reached', async () => {
    const { created, request } = await poolWith(0);
    const requests = Array.from({ length: 16 }, () => request());
    for (const { login } of created) login.reject('refused');
    expect(new Set(await Promise.all(requests))).toEqual(new Set(['refused']));
    expect(created).toHaveLength(4);
  });

  it('continues with its connection if a further login fails, and does not log in again at once', async () => {
    const { created, request, response } = await poolWith(1);
    const requests = [request(response.promise), request()];
    created[1]?.login.reject('too many connections');
    await setImmediate();
    requests.push(request());
    response.resolve();
    expect(await Promise.all(requests)).toEqual([0, 0, 0]);
    expect(created).toHaveLength(2);
  });

  it('closes the idle connections with a failed one, but no busy one', async () => {
    const { request, response, closed } = await poolWith(3);
    void request(response.promise);
    expect(await request(Promise.reject(new Error('silent')))).toBe('Error: silent');
    expect(closed()).toEqual([true, true, false]);
  });

  it('skips a connection that the broker has closed', async () => {
    const { created, request } = await poolWith(2);
    await created[1]?.close();
    expect(await request()).toBe(0);
  });

  it('opens no connection beyond its limit', async () => {
    const { created, request } = await poolWith(1, 1);
    await Promise.all([request(), request()]);
    expect(created).toHaveLength(1);
  });

  it('leaves no connection open and no caller waiting when it is closed', async () => {
    const { pool, created, request, response, closed } = await poolWith(1);
    void request(response.promise);
    const waiting = request();
    await pool.close();
    created[1]?.login.resolve();
    await setImmediate();
    expect(closed()).toEqual([true, true]);
    expect([await waiting, await request()]).toEqual(Array(2).fill('Error: the client is closed'));
  });
});
