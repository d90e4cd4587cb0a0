import { expect, it } from 'vitest';
import type { Clock } from '../ports/clock.js';
import {
  backlogReadsMax,
  RequestQueue,
  sheddingLengthMax,
  turnRequestsMax,
  type RequestSource,
} from './request-queue.js';

/** An event loop in which work takes simulated time. */
class Thread implements Clock {
  nowMillis = 0;
  hasReadBacklog = false;
  readonly queue = new RequestQueue(
    this,
    () => this.hasReadBacklog,
    () => false,
  );
  private readonly timers = new Set<{ readonly dueMillis: number; readonly action: () => void }>();

  wallMillis = () => this.nowMillis;
  monotonicMillis = () => this.nowMillis;

  after(millis: number, action: () => void): () => void {
    const timer = { dueMillis: this.nowMillis + millis, action };
    this.timers.add(timer);
    return () => void this.timers.delete(timer);
  }

  turn(otherWorkMillis = 1): void {
    this.nowMillis += otherWorkMillis;
    for (const timer of [...this.timers])
      if (timer.dueMillis <= this.nowMillis && this.timers.delete(timer)) timer.action();
  }

  /** Runs turns, while clients send at their rates per second. */
  run(seconds: number, rates: readonly (readonly [Sender, number])[], otherWorkMillis = 1): void {
    for (const end = this.nowMillis + seconds * 1000; this.nowMillis < end;) {
      const began = this.nowMillis;
      this.turn(otherWorkMillis);
      for (const [sender, rate] of rates)
        sender.send(Math.floor((this.nowMillis * rate) / 1000) - Math.floor((began * rate) / 1000));
    }
  }
}

class Sender {
  readonly waits: number[] = [];
  readonly rejected = { early: 0, late: 0 };

  constructor(
    private readonly thread: Thread,
    private readonly costMillis: number,
    private readonly source: RequestSource = { kind: 'write', client: 'shop' },
  ) {}

  send(count: number): void {
    const { thread, source, rejected } = this;
    const start = (waitedMillis: number): void => {
      this.waits.push(waitedMillis);
      thread.nowMillis += this.costMillis;
    };
    for (let at = 0; at < count; at += 1)
      if (thread.queue.sheds(source)) rejected.early += 1;
      else thread.queue.add(source, { start, reject: () => (rejected.late += 1) });
  }
}

const none = { early: 0, late: 0 };

it.each([
  [0, turnRequestsMax],
  [5, 4],
  [500, 1],
])('starts requests of %i ms in turns of %i', (costMillis, count) => {
  const thread = new Thread();
  const shop = new Sender(thread, costMillis);
  shop.send(1_000);
  thread.turn();
  expect(shop.waits).toHaveLength(count);
});

it('rejects the excess of twice the capacity on its arrival, and nothing afterwards', () => {
  const thread = new Thread();
  const shop = new Sender(thread, 1);
  thread.run(30, [[shop, 2_000]]);
  expect(shop.waits.length).toBeGreaterThan(28_000);
  expect(Math.max(...shop.waits)).toBeLessThan(400);
  expect(shop.rejected.early).toBeGreaterThan(20 * shop.rejected.late);
  thread.run(2, [[shop, 500]]);
  const before = { ...shop.rejected };
  shop.send(5 * sheddingLengthMax);
  thread.run(2, []);
  expect(shop.rejected).toEqual(before);
});

it.each<RequestSource>([
  { kind: 'write', client: 'other' },
  { kind: 'read', client: 'shop' },
])('rejects no write of shop while $client overloads the thread with each $kind', (source) => {
  const thread = new Thread();
  const [busy, shop] = [new Sender(thread, 50, source), new Sender(thread, 0.5)];
  thread.run(30, [
    [busy, 40],
    [shop, 200],
  ]);
  expect(Math.max(...busy.waits)).toBeLessThan(1_000);
  expect(shop.rejected).toEqual(none);
  expect(Math.max(...shop.waits)).toBeLessThan(100);
});

it('rejects nothing of a single burst', () => {
  const thread = new Thread();
  const shop = new Sender(thread, 1);
  shop.send(2_000);
  thread.run(3, []);
  expect(shop.waits).toHaveLength(2_000);
});

it('rejects nothing at an ordinary rate while replication fills the turns and stalls the thread', () => {
  const thread = new Thread();
  const shop = new Sender(thread, 0.2);
  for (let round = 0; round < 5; round += 1) {
    thread.run(3, [[shop, 300]], 1_000);
    thread.run(5, [[shop, 300]], 80);
  }
  expect(shop.rejected).toEqual(none);
});

it('rejects nothing of a pool of connections that waits for several turns of replication', () => {
  const thread = new Thread();
  const shop = new Sender(thread, 1);
  for (let sent = 0; sent < 5_000; thread.turn(150)) {
    const freeConnections = 200 - (sent - shop.waits.length - shop.rejected.early - shop.rejected.late);
    shop.send(freeConnections);
    sent += freeConnections;
  }
  expect(Math.max(...shop.waits)).toBeGreaterThan(1_000);
  expect(shop.rejected).toEqual(none);
});

it.each([
  [1, 1_000, 1_000],
  [4, 50, 4_000],
  [20, 15, 2_000],
])(
  'bounds the wait of requests of %i ms at %i per second beside replication',
  (costMillis, rate, waitMax) => {
    const thread = new Thread();
    const shop = new Sender(thread, costMillis);
    thread.run(60, [[shop, rate]], 150);
    expect(Math.max(...shop.waits)).toBeLessThan(waitMax);
  },
);

it('holds only the reads of a client that has many in progress, while reads wait for the database', () => {
  const thread = new Thread();
  const reader = (client: string) => new Sender(thread, 0, { kind: 'read', client });
  const [busy, modest, writer] = [reader('shop'), reader('other'), new Sender(thread, 0)];
  thread.hasReadBacklog = true;
  busy.send(100);
  writer.send(100);
  modest.send(5);
  thread.run(0.1, []);
  expect([busy, modest, writer].map(({ waits }) => waits.length)).toEqual([backlogReadsMax, 5, 100]);
  thread.hasReadBacklog = false;
  thread.run(0.01, []);
  expect(busy.waits).toHaveLength(100);
});

it('counts the calls of frames among the reads that wait for the database', () => {
  const thread = new Thread();
  thread.hasReadBacklog = true;
  let started = 0;
  const frames = Array.from({ length: 5 }, () => ({
    activeCalls: backlogReadsMax / 2,
    start: () => void (started += 1),
    reject: () => undefined,
  }));
  for (const frame of frames) thread.queue.add({ kind: 'read', client: 'shop' }, frame);
  thread.run(0.1, []);
  expect(started).toBe(2);
  frames[0]!.activeCalls -= 1;
  thread.run(0.1, []);
  expect(started).toBe(3);
});

it('starts reads while the feeds of their client keep the database busy', () => {
  const thread = new Thread();
  const source = { kind: 'read', client: 'shop' } as const;
  new Sender(thread, 0, source).send(200);
  thread.run(2, []);
  thread.hasReadBacklog = true;
  let answered = 0;
  for (let at = 0; at < 100; at += 1) {
    const start = (): void => {
      answered += 1;
      thread.after(10, end);
    };
    const end = thread.queue.add(source, { start, reject: () => undefined });
  }
  thread.run(0.2, []);
  expect(answered).toBe(100);
});

it('does not start a request that has ended', () => {
  const thread = new Thread();
  const calls: string[] = [];
  const add = (name: string) =>
    thread.queue.add(
      { kind: 'write', client: 'shop' },
      { start: () => calls.push(name), reject: () => calls.push('rejected') },
    );
  add('ended')();
  add('open');
  thread.turn();
  expect(calls).toEqual(['open']);
});
