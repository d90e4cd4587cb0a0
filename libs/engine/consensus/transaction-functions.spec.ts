import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { OperatingError } from '@atoll/core/errors.js';
import { emptyVector, type VersionVector } from '@atoll/core/clocks/version-vector.js';
import { MemoryWorld, type MemoryWorldOptions } from '@atoll/test/simulation/harness/memory-world.js';
import { strongType } from '@atoll/test/simulation/harness/strong-type.js';
import { BatchStrongLog } from '../batch/batch-strong-log.js';
import { checkOf, type Command, type TransactionRun, type WriteOutcome } from '../ports/commands.js';

const types = new Map([['room', { ...strongType('room'), partitionBy: { idBefore: ':' } }]]);
const regions = ['us', 'eu', 'ap'];
const room = (id: string) => ({ type: 'room', id: `h:${id}` });
const set = (id: string): Command => ({
  entity: room(id),
  kind: 'update',
  operations: [{ field: 'state', op: 'set', value: 'booked' }],
});
const runOf = (reads: Readonly<Record<string, VersionVector>>): TransactionRun => ({
  partitionKey: 'h',
  reads: Object.entries(reads).map(([id, version]) => ({ entity: room(id), version })),
});
const commit = (id: string, reads = {}): Command => ({ ...set(id), resultShare: id, run: runOf(reads) });
const check = (reads = {}): Command => checkOf(runOf(reads));

/** us leads the only shard. */
async function start(options: Partial<MemoryWorldOptions> = {}) {
  const world = await MemoryWorld.started({ regions, types, shards: 1, ...options });
  const send = (region: string, command: Command, mutationId = 'm'): Promise<WriteOutcome> =>
    world.region(region).commands.handle({ ...command, mutationId }, { maxWaitMillis: 10_000 });
  const handOver = (to: string) => world.run(world.region(to).leaderAdmin.handover(0, to, true));
  await world.run(send('us', set('first'), 'first'));
  await handOver('us');
  await world.converged();
  const isolate = (region: string) =>
    world.links.isolate(
      region,
      regions.filter((other) => other !== region),
    );
  return { world, send, handOver, isolate };
}

const codeOf = (outcome: Promise<WriteOutcome>) =>
  outcome.then(
    ({ replayed }) => (replayed ? 'replayed' : 'accepted'),
    (error: { code: string }) => error.code,
  );

describe('the run of a transaction function', () => {
  it('waits for an undecided change of an entity that it has only read', async () => {
    const { world, send } = await start();
    const outcomes = [
      send('us', commit('a', { b: emptyVector }), 'a'),
      send('us', commit('b', { a: emptyVector }), 'b'),
      send('us', check({ a: emptyVector }), 'check'),
    ];
    expect(await world.run(Promise.all(outcomes.map(codeOf)))).toEqual([
      'accepted',
      'precondition_failed',
      'precondition_failed',
    ]);
  });

  it('is checked in any process and region, and then stores nothing', async () => {
    const { world, send } = await start({ regionsWithTwoProcesses: ['eu'] });
    const { seen } = await world.run(send('us', set('a'), 'a'));
    await world.converged();
    const stored = world.storedOf('us', 'us', 'room', 'h:a');
    for (const process of ['us', 'eu', 'eu#2']) {
      expect(await world.run(codeOf(send(process, check({ a: seen, b: emptyVector }))))).toBe('accepted');
      expect(await world.run(codeOf(send(process, check({ a: emptyVector }))))).toBe('precondition_failed');
    }
    expect(world.storedOf('us', 'us', 'room', 'h:a')).toBe(stored);
    const { after } = await world.run(send('eu#2', commit('b')));
    for (const process of ['eu', 'eu#2'])
      expect(await world.run(send(process, check()))).toMatchObject({ resultShares: ['b'], after });
  });

  it('without changes is not confirmed by a deposed leader', async () => {
    const { world, send, handOver, isolate } = await start();
    isolate('us');
    const checked = codeOf(send('us', check({ a: emptyVector })));
    await handOver('eu');
    await world.run(send('eu', set('a'), 'a'));
    world.links.healAll();
    expect(await world.run(checked)).toBe('precondition_failed');
  });

  it('gets no result of an undecided attempt that the next leader discards', async () => {
    const { world, send, handOver, isolate } = await start();
    isolate('us');
    const first = codeOf(send('us', commit('a', { b: emptyVector })));
    const retry = codeOf(send('us', check()));
    await handOver('eu');
    await world.run(send('eu', set('b'), 'b'));
    world.links.healAll();
    expect(await world.run(Promise.all([first, retry]))).toEqual(['precondition_failed', 'accepted']);
  });

  it('finds an attempt of the previous leader, although it writes another entity', async () => {
    const { world, send, isolate } = await start();
    // The tasks that would apply the attempt fail for a while, so eu serves without its record.
    const { applyDecided } = BatchStrongLog.prototype;
    const failing = vi.spyOn(BatchStrongLog.prototype, 'applyDecided').mockImplementation(function (
      this: BatchStrongLog,
    ) {
      if (!this.checkServing()) throw new OperatingError('internal', 'the database rejects the batch');
      applyDecided.call(this);
    });
    onTestFinished(() => failing.mockRestore());
    world.clock.after(500, () => failing.mockRestore());
    const stored = world.storedOf('eu', 'us', 'room', 'h:a');
    void codeOf(send('us', commit('a')));
    await world.clock.until(() => world.storedOf('eu', 'us', 'room', 'h:a') > stored, 'eu has the attempt');
    isolate('us');
    const handover = world.region('eu').leaderAdmin.handover(0, 'eu', true);
    const retries = [send('eu', commit('b')), send('eu', check())];
    const [, ...outcomes] = await world.run(Promise.all([handover, ...retries]));
    expect(outcomes).toMatchObject([{ resultShares: ['a'] }, { resultShares: ['a'] }]);
  });

  it('needs the acks of all regions also if it only finds an earlier attempt', async () => {
    const { world, send, isolate } = await start();
    isolate('ap');
    await world.run(send('us', commit('a')));
    const retry = () =>
      world
        .region('us')
        .commands.handle({ ...check(), mutationId: 'm' }, { maxWaitMillis: 10_000, acks: 'all' });
    expect(await world.run(codeOf(retry()))).toBe('acks_incomplete');
    world.links.healAll();
    await world.converged();
    expect(await world.run(codeOf(retry()))).toBe('replayed');
  });

  it('cannot use the mutation id of another kind of command, or of another partition', async () => {
    const { world, send } = await start();
    await world.run(send('us', commit('a')));
    const others = [
      send('us', check(), 'first'),
      send('us', set('a')),
      send('us', checkOf({ partitionKey: 'other', reads: [] })),
    ];
    expect(await world.run(Promise.all(others.map(codeOf)))).toEqual(Array(3).fill('mutation_reused'));
  });
});
