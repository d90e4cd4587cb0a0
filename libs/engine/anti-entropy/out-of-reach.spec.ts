import { beforeEach, describe, expect, it } from 'vitest';
import { counter, defineAtoll, entity, maxRegister } from '@atoll/schema';
import { MemoryWorld, type MemoryWorldOptions } from '@atoll/test/simulation/harness/memory-world.js';
import { like } from '@atoll/test/simulation/harness/world-steps.js';
import type { Command, WriteOutcome } from '../ports/commands.js';
import { silenceMillisMax } from '../replication/peer-tracker.js';

const regions = ['us', 'eu', 'ap'];
const types = defineAtoll({
  entities: {
    likes: entity({
      fields: { count: counter(), rank: maxRegister() },
      indexes: { top: { orderBy: 'rank' } },
    }),
  },
}).entityTypes;
const byDefault = { maxWaitMillis: 5_000, failsFast: true };
const outOfReach = { code: 'not_caught_up', properties: { unreachable: ['eu'] } };

let world: MemoryWorld;

async function start(options: Partial<MemoryWorldOptions> = {}) {
  world = await MemoryWorld.started({ regions, types, ...options });
  await world.clock.advance(5_000);
}

function idIn(shard: number): string {
  for (let at = 0; ; at += 1) if (world.shardOf('likes', `e${at}`) === shard) return `e${at}`;
}

const read = (id: string, session: string | undefined, options = byDefault, process = 'us') =>
  world.region(process).reader.read({ type: 'likes', id }, { ...options, session });
const write = (id: string, more: Partial<Command>, process = 'us') =>
  world.region(process).commands.handle({ ...world.incrementCommand('likes', id, 1), ...more }, byDefault);

/** The result or error of a call, and its duration on the simulated clock. */
async function timed(call: Promise<unknown>) {
  const startMillis = world.clock.monotonicMillis();
  const result = await call.catch((error: unknown) => error);
  return { result, millis: world.clock.monotonicMillis() - startMillis };
}

async function loseEuAfterWrite(id = 'a'): Promise<WriteOutcome> {
  world.links.isolate('eu', ['us', 'ap']);
  return like(world, 'eu', id);
}

/** Kafka has a partition per shard, so a region can be lost after it has delivered only some of them. */
function loseRecordsOf(shard: number): void {
  const append = world.clusters.append.bind(world.clusters);
  world.clusters.append = (cluster, origin, records) =>
    append(
      cluster,
      origin,
      records.filter((record) => record.shard !== shard),
    );
}

/** The calls that need what a write has returned. */
const calls: Record<string, (id: string, written: WriteOutcome, process?: string) => Promise<unknown>> = {
  read: (id, { session }, process) => read(id, session, byDefault, process),
  write: (id, { session }, process) => write(id, { session }, process),
  'causal write': (id, { session }, process) => write(id, { session, consistency: 'causal' }, process),
  'write with an observed version': (id, { seen }, process) => write(id, { observed: seen }, process),
  list: (_id, { session }, process = 'us') =>
    world.region(process).queries.awaitSession('likes', session, byDefault),
  query: (_id, { session }, process = 'us') =>
    world.region(process).queries.query('likes', { index: 'top', limit: 1 }, { ...byDefault, session }),
};

describe.each(Object.entries(calls))('a %s that needs a write of a lost region', (_name, call) => {
  it('fails without a wait in each process, and names the region', async () => {
    await start({ regionsWithTwoProcesses: ['us'] });
    const written = await loseEuAfterWrite();
    await world.clock.advance(4_000);
    for (const process of ['us', 'us#2']) {
      const { result, millis } = await world.run(timed(call('a', written, process)));
      expect(result).toMatchObject(outOfReach);
      expect(millis).toBeLessThan(250);
    }
  });

  it('does not end together with earlier calls that were waiting', async () => {
    await start();
    const written = await loseEuAfterWrite();
    const waiting = [];
    for (let count = 0; count < 3; count += 1) {
      waiting.push(timed(call('a', written)));
      await world.clock.advance(1_000);
    }
    for (const { result, millis } of await world.run(Promise.all(waiting))) {
      expect(result).toMatchObject(outOfReach);
      expect(millis).toBeGreaterThanOrEqual(silenceMillisMax);
    }
  });

  it('fails without a wait if the write has arrived, but its cause has not', async () => {
    await start();
    const [question, answer] = [idIn(0), idIn(1)];
    loseRecordsOf(0);
    const { session } = await like(world, 'eu', question);
    const written = await like(world, 'eu', answer, { session, consistency: 'causal' });
    const reader = await world.run(read(answer, undefined, byDefault, 'eu'));
    await world.clock.until(() => world.storedOf('us', 'eu', 'likes', answer) === 1, 'us has the answer');
    world.links.isolate('eu', ['us', 'ap']);
    await world.clock.advance(4_000);
    expect(world.cursorOf('us', 'eu', 'likes', answer)).toMatchObject({ stored: 1, applied: 0 });
    const { result, millis } = await world.run(timed(call(answer, { ...written, session: reader.session })));
    expect(result).toMatchObject(outOfReach);
    expect(millis).toBeLessThan(250);
  });
});

describe('a read that needs a write of another region', () => {
  beforeEach(() => start());

  it('waits with its own maximum wait, and gets the write when the region returns', async () => {
    const { session } = await loseEuAfterWrite();
    await world.clock.advance(4_000);
    const reading = read('a', session, { maxWaitMillis: 5_000, failsFast: false });
    await world.clock.advance(4_000);
    world.links.healAll();
    expect((await world.run(reading)).value).toMatchObject({ count: 1 });
  });

  it('gets it through a third region if only one link is cut', async () => {
    world.links.isolate('eu', ['us']);
    await world.clock.advance(10_000);
    const { session } = await like(world, 'eu');
    expect((await world.run(read('a', session))).value).toMatchObject({ count: 1 });
  });

  it('gets it over a slow link', async () => {
    for (const other of ['us', 'ap']) world.links.delay('eu', other, 2_000);
    await world.clock.advance(10_000);
    const { session } = await like(world, 'eu');
    expect((await world.run(read('a', session))).value).toMatchObject({ count: 1 });
  });

  it('first waits for the writes that can arrive', async () => {
    const lost = await loseEuAfterWrite();
    world.links.delay('ap', 'us', 1_000);
    await world.clock.advance(5_000);
    const { session } = await like(world, 'ap', 'b');
    await expect(world.run(read('b', `${lost.session},${session}`))).rejects.toMatchObject(outOfReach);
    expect(world.storedOf('us', 'ap', 'likes', 'b')).toBe(1);
  });

  it('does not wait for a region that has returned with an empty database', async () => {
    const { session } = await loseEuAfterWrite();
    world.links.isolate('ap', ['us']);
    await world.restore('eu', world.emptyDatabase('eu'));
    world.links.reconnect('eu', ['us']);
    await world.clock.advance(4_000);
    const { result, millis } = await world.run(timed(read('a', session)));
    expect(result).toMatchObject(outOfReach);
    expect(millis).toBeLessThan(250);
  });

  it('waits after a start of its process, which has had no time to hear the others', async () => {
    const { session } = await loseEuAfterWrite();
    await world.clock.advance(4_000);
    await world.restart('us');
    const reading = read('a', session);
    await world.clock.advance(1_000);
    world.links.healAll();
    expect((await world.run(reading)).value).toMatchObject({ count: 1 });
  });
});
