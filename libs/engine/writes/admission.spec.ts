import { describe, expect, it } from 'vitest';
import { OperatingError } from '@atoll/core/errors.js';
import { ManualClock } from '@atoll/test/simulation/harness/manual-clock.js';
import { MemoryTelemetry } from '@atoll/test/simulation/harness/memory-telemetry.js';
import { regionContext } from '@atoll/test/simulation/harness/region-context.js';
import { limitsDefault } from '../ports/limits.js';
import { Admission } from './admission.js';

const lifecycle = { rejection: undefined };

const limits = {
  ...limitsDefault,
  requestsMax: 2,
  requestBytesMax: 100,
  operatorRequestsMax: 1,
  operatorRequestBytesMax: 10,
  commandsMax: 1,
};

function createAdmission({
  hasRoom = true,
  ...changes
}: { hasRoom?: boolean } & Partial<typeof limits> = {}) {
  const telemetry = new MemoryTelemetry();
  return {
    telemetry,
    admission: new Admission(regionContext({ limits: { ...limits, ...changes }, telemetry }), {
      lifecycle,
      workQueue: { hasRoom: () => hasRoom, isFailing: false },
    }),
  };
}

const overloaded = expect.objectContaining({ code: 'overloaded', retryable: true });

describe('admission of requests', () => {
  it('rejects a request above the limit, and accepts the next one after another has ended', () => {
    const { admission, telemetry } = createAdmission();
    const first = admission.admitRequest('read', 'shop');
    admission.admitRequest('write', 'shop');
    expect(() => admission.admitRequest('read', 'shop')).toThrow(overloaded);
    expect(telemetry.counts.get('requests_rejected_total')).toBe(1);
    first.end();
    first.end();
    admission.admitRequest('read', 'shop');
    expect(admission.inProgress.requests).toBe(2);
    expect(() => admission.admitRequest('read', 'shop')).toThrow(overloaded);
  });

  it('counts the bytes of all bodies as they arrive, up to the limit', () => {
    const { admission } = createAdmission();
    const first = admission.admitRequest('write', 'shop');
    const second = admission.admitRequest('write', 'shop');
    first.addBytes(60);
    second.addBytes(40);
    expect(() => second.addBytes(1)).toThrow(overloaded);
    expect(admission.inProgress.bytes).toBe(100);
    first.end();
    expect(admission.inProgress.bytes).toBe(40);
    second.end();
    second.addBytes(1_000);
    expect(admission.inProgress).toEqual({ requests: 0, bytes: 0, commands: 0, commandBytes: 0 });
  });

  it('accepts another client while one has reached its share, and names the client that it rejects', () => {
    const { admission } = createAdmission({ requestsMax: 80, requestBytesMax: 800 });
    const busy = Array.from({ length: 80 }, () => admission.admitRequest('read', 'busy'));
    for (const request of busy) request.addBytes(10);
    expect(() => admission.admitRequest('read', 'busy')).toThrow("'busy'");
    const modest = Array.from({ length: 10 }, () => admission.admitRequest('write', 'modest'));
    for (const request of modest) request.addBytes(10);
    expect(() => busy[0]!.addBytes(1)).toThrow("'busy'");
  });

  it('keeps a reserve of requests and bytes for operators', () => {
    const { admission } = createAdmission();
    for (const client of ['a', 'b', 'c', 'd'])
      for (let at = 0; at < 2; at += 1)
        try {
          admission.admitRequest('read', client).addBytes(100);
        } catch (error) {
          expect(error).toEqual(overloaded);
        }
    const operator = admission.admitRequest('operate', 'a');
    operator.addBytes(10);
    expect(() => operator.addBytes(1)).toThrow(overloaded);
    expect(() => admission.admitRequest('operate', 'a')).toThrow(overloaded);
    operator.end();
    admission.admitRequest('operate', 'b');
  });

  it('rejects writes and accepts reads while the command queue is full', () => {
    const { admission } = createAdmission({ hasRoom: false });
    expect(() => admission.admitRequest('write', 'shop')).toThrow(overloaded);
    admission.admitRequest('read', 'shop');
  });

  it('limits the commands in progress, and counts a rejection by the queue', () => {
    const { admission, telemetry } = createAdmission();
    admission.beginCommand('shop');
    expect(() => admission.beginCommand('shop')).toThrow(overloaded);
    admission.endCommand('shop', new OperatingError('overloaded', 'the queue is full'));
    expect(telemetry.counts.get('requests_rejected_total')).toBe(2);
    expect(() => admission.beginCommand('shop')).not.toThrow();
  });
});

it('starts the request of an operator at once, and those of clients in the next turn unless they have ended', async () => {
  const clock = new ManualClock();
  const admission = new Admission(regionContext({ clock, log: {} as never }), {
    lifecycle,
    workQueue: { hasRoom: () => true, isFailing: false },
  });
  const started: string[] = [];
  const [read] = (['read', 'write', 'operate'] as const).map((kind) => {
    const request = admission.admitRequest(kind, 'shop');
    request.awaitTurn(
      () => started.push(kind),
      () => started.push('rejected'),
    );
    return request;
  });
  expect(started).toEqual(['operate']);
  read?.end();
  await clock.advance(0);
  expect(started).toEqual(['operate', 'write']);
});

describe('a frame', () => {
  it('counts as one request for each of its calls in progress', () => {
    const { admission } = createAdmission();
    const frame = admission.admitRequest('read', 'shop', { isFrame: true });
    frame.addBytes(90);
    frame.awaitTurn(
      () => undefined,
      () => undefined,
      3,
    );
    expect(admission.inProgress.requests).toBe(3);
    const first = frame.addCall(10);
    frame.addCall(20);
    expect(() => frame.addCall(30)).toThrow(overloaded);
    expect(admission.inProgress).toMatchObject({ requests: 2, bytes: 30 });
    first.end();
    expect(admission.inProgress).toMatchObject({ requests: 1, bytes: 20 });
    frame.end();
    frame.addCall(5).end();
    expect(admission.inProgress).toMatchObject({ requests: 0, bytes: 0 });
  });

  it('counts each of its calls as rejected', () => {
    const { admission, telemetry } = createAdmission({ hasRoom: false });
    const outcomes: unknown[] = [];
    const note = (outcome: unknown) => void outcomes.push(outcome);
    admission.admitRequest('write', 'shop', { isFrame: true }).awaitTurn(note, note, 40);
    expect([outcomes, telemetry.counts.get('requests_rejected_total')]).toEqual([[overloaded], 40]);
  });
});

it('holds an admitted write unparsed while the command queue has no room', async () => {
  const clock = new ManualClock();
  let hasRoom = true;
  const workQueue = { hasRoom: () => hasRoom, isFailing: false };
  const admission = new Admission(regionContext({ clock }), { lifecycle, workQueue });
  const outcomes: string[] = [];
  admission.admitRequest('write', 'shop').awaitTurn(
    () => outcomes.push('started'),
    () => outcomes.push('rejected'),
  );
  hasRoom = false;
  await clock.advance(500);
  expect(outcomes).toEqual([]);
  hasRoom = true;
  await clock.advance(5);
  expect(outcomes).toEqual(['started']);
});

describe('a client with a full batch of commands in progress', () => {
  async function writeBehindBatch(action: (admission: Admission, queue: { isFailing: boolean }) => void) {
    const clock = new ManualClock();
    const workQueue = { hasRoom: () => true, isFailing: false };
    const admission = new Admission(regionContext({ clock, log: {} as never }), { lifecycle, workQueue });
    for (let count = 0; count < limitsDefault.batchItemsMax; count += 1) admission.beginCommand('shop');
    const outcomes: Record<string, unknown> = {};
    for (const [kind, client] of [
      ['write', 'shop'],
      ['read', 'shop'],
      ['write', 'other'],
    ] as const) {
      const note = (outcome: unknown) => void (outcomes[`${kind} ${client}`] = outcome);
      admission.admitRequest(kind, client).awaitTurn(() => note('started'), note);
    }
    await clock.advance(900);
    expect(outcomes).toEqual({ 'read shop': 'started', 'write other': 'started' });
    action(admission, workQueue);
    await clock.advance(110);
    return outcomes['write shop'];
  }

  it('has its next write rejected after a second, while reads and other clients continue', async () => {
    expect(await writeBehindBatch(() => undefined)).toEqual(overloaded);
  });

  it('starts its next write when a command ends', async () => {
    expect(await writeBehindBatch((admission) => admission.endCommand('shop'))).toBe('started');
  });

  it('starts its next write when the database is known to fail, which then gives the cause', async () => {
    expect(await writeBehindBatch((_, queue) => (queue.isFailing = true))).toBe('started');
  });
});
