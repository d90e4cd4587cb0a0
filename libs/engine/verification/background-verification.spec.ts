import { describe, expect, it, vi } from 'vitest';
import { MemoryEventLog } from '@atoll/adapters/memory/memory-event-log.js';
import { removeEvents } from '@atoll/adapters/memory/memory-database.js';
import { compactAppliedEvents } from '@atoll/test/contracts/compact-applied-events.js';
import { emptyCluster } from '@atoll/test/simulation/harness/cluster-faults.js';
import { likes, MemoryWorld, type MemoryWorldOptions } from '@atoll/test/simulation/harness/memory-world.js';
import { like, removeIn, returnTo, snapshotOf } from '@atoll/test/simulation/harness/world-steps.js';
import { damages, type DamageKind } from '@atoll/test/simulation/verification/damage.js';
import { verifyIn } from '@atoll/test/simulation/verification/verify-in.js';
import { LogUnavailable } from '../ports/event-log.js';
import { decodeResults, storedResults, withFindings } from './stored-results.js';
import { newRun } from './verification-runs.js';

const type = likes.get('likes')!;
const shallow = { isDeep: false };
const deep = { isDeep: true };
const none = { log: 0, row: 0, order: 0, result: 0 };
const inBackground = { timing: new Map([['us', { verifyMillis: 2_000 }]]) };
const twoTypes = { types: new Map([...likes, ['more', { ...type, name: 'more' }]]) };

const repeated = (id: string, count: number) => Array<string>(count).fill(id);

async function write(world: MemoryWorld, ids: readonly string[]): Promise<void> {
  const { commands } = world.region('eu');
  const writes = ids.map((id) =>
    commands.handle(world.incrementCommand('likes', id, 1), { maxWaitMillis: 5_000 }),
  );
  await world.run(Promise.all(writes));
  await world.converged();
}

/** eu writes the entities. `read` counts the events that all regions read afterwards. */
async function worldWith(ids: readonly string[], options: Partial<MemoryWorldOptions> = {}) {
  const read = { events: 0 };
  const counted = <Rows extends readonly unknown[]>(rows: Rows): Rows => {
    read.events += rows.length;
    return rows;
  };
  const observe: MemoryWorldOptions['observe'] = (_region, ports) => {
    const { events } = ports.log;
    const [ofStream, ofEntities] = [events.eventRows.bind(events), events.entityEventRows.bind(events)];
    events.eventRows = (...query) => ofStream(...query).then(counted);
    events.entityEventRows = (...query) => ofEntities(...query).then(counted);
    return ports;
  };
  const world = await MemoryWorld.started({ regions: ['us', 'eu', 'ap'], shards: 1, observe, ...options });
  await write(world, ids);
  read.events = 0;
  return { world, read };
}

function damage(world: MemoryWorld, region: string, id: string, kind: DamageKind): void {
  const database = world.databases.get(region)!;
  const earlier = database.entities.get(`likes/${id}`)!;
  damages[kind].plant({ database, entity: earlier.entity, type, field: 'count', earlier });
}

const repair = (world: MemoryWorld, region: string, id: string) =>
  world.run(
    world
      .region(region)
      .repair({ entity: { type: 'likes', id }, events: [], from: undefined, dryRun: false }),
  );

const resultsOf = (world: MemoryWorld) => world.run(world.region('us').verifications.results());
const recordOf = (world: MemoryWorld, name: string) =>
  world.databases.get('us')!.verificationRecords.get(name) ?? '';

/** Waits for the end of a background run in us. */
async function nextRun(world: MemoryWorld) {
  const ended = () => /"endedMillis":\d+/.exec(recordOf(world, 'results'))?.[0];
  const before = ended();
  expect(await world.clock.runUntil(() => (ended() ?? before) !== before, 600_000), 'a run ends').toBe(true);
  return resultsOf(world);
}

async function compact(world: MemoryWorld): Promise<void> {
  for (const database of world.databases.values())
    await compactAppliedEvents(new MemoryEventLog(database), 'likes');
}

describe('the background verification', () => {
  it.each([20, 400])('reads only the new events of its own log, after %i old ones', async (count) => {
    const { world, read } = await worldWith(repeated('a', count), inBackground);
    await nextRun(world);
    expect(read.events).toBe(count);
    await world.restart('us');
    await write(world, ['a', 'b', 'c']);
    read.events = 0;
    expect(await nextRun(world)).toMatchObject({
      last: { isComplete: true, entities: 3 },
      differences: none,
    });
    expect(read.events).toBe(3);
  });

  it('finds a damaged new event and a wrong row, and keeps both across a restart until their repair', async () => {
    const { world } = await worldWith(['old'], inBackground);
    await nextRun(world);
    await write(world, ['a', 'b']);
    damage(world, 'us', 'a', 'event changed');
    damage(world, 'ap', 'old', 'state changed');
    expect((await nextRun(world)).differences).toEqual({ ...none, log: 1, row: 1 });
    await world.restart('us');
    expect(await nextRun(world)).toMatchObject({ last: { findings: 2 }, differences: { log: 1, row: 1 } });
    await repair(world, 'us', 'a');
    expect((await nextRun(world)).differences).toEqual({ ...none, row: 1 });
    await repair(world, 'ap', 'old');
    expect((await nextRun(world)).differences).toEqual(none);
  });

  it.each([
    ['a restart', (world: MemoryWorld) => world.restart('us'), []],
    ['a handover', (world: MemoryWorld) => world.run(world.region('us').stop()), ['us']],
  ])(
    'continues after %s, and leaves later events to the next run',
    async (_name, interrupt, regionsWithTwoProcesses) => {
      const limits = { verificationStepEventsMax: 50 };
      const { world, read } = await worldWith(repeated('a', 100), {
        ...inBackground,
        limits,
        regionsWithTwoProcesses,
      });
      await world.clock.until(() => recordOf(world, 'background') !== '', 'the first step is saved');
      await interrupt(world);
      await write(world, repeated('b', 10));
      await world.clock.until(() => recordOf(world, 'results').includes('"isComplete":true'), 'the run ends');
      // Each of the two steps reads two further events, for their hashes.
      expect(read.events).toBe(104);
    },
  );

  it('compares all rows of a restored database, although its backup had compared some', async () => {
    const { world } = await worldWith(['a'], { ...inBackground, ...twoTypes });
    await world.clock.until(() => recordOf(world, 'background').includes('"more"'), 'likes is compared');
    damage(world, 'us', 'a', 'state changed');
    await returnTo(world, snapshotOf(world, 'us'));
    expect((await nextRun(world)).differences).toEqual({ ...none, row: 1 });
  });

  it('of a clone reads no event that its source has checked', async () => {
    const timing = new Map([
      ['eu', { verifyMillis: 2_000 }],
      ['us', { verifyMillis: 10_000 }],
    ]);
    const { world, read } = await worldWith(repeated('a', 20), { timing });
    const { verificationRecords } = world.databases.get('eu')!;
    await world.clock.until(() => verificationRecords.has('results'), 'eu has verified');
    timing.delete('eu');
    await world.restart('eu');
    await write(world, ['b', 'c']);
    read.events = 0;
    await world.restore('us', world.cloneDatabase('eu', 'us').withActor('us~9', ['us~1']));
    expect(await nextRun(world)).toMatchObject({
      last: { isComplete: true, entities: 3 },
      differences: none,
    });
    expect(read.events).toBe(2);
  });

  it('takes a compaction between its steps for no damage', async () => {
    const limits = { verificationStepEventsMax: 5 };
    const { world } = await worldWith(repeated('a', 20), { ...inBackground, limits });
    await world.clock.until(() => recordOf(world, 'background').includes('new-events'), 'a step is saved');
    await compact(world);
    expect(await nextRun(world)).toMatchObject({ last: { isComplete: true }, differences: none });
    await write(world, ['b']);
    damage(world, 'us', 'b', 'event deleted');
    expect((await nextRun(world)).differences).toEqual({ ...none, log: 1 });
  });

  it.each([true, false])('warns if compaction has passed unchecked events: %s', async (isUnchecked) => {
    const { world } = await worldWith(['a'], inBackground);
    if (!isUnchecked) await nextRun(world);
    await compact(world);
    await write(world, ['b']);
    await nextRun(world);
    const { messages } = world.telemetry.get('us')!;
    expect(messages.has('events were compacted before their verification')).toBe(isUnchecked);
  });

  it('of a bootstrapped database continues after the events that its source has checked', async () => {
    const timing = new Map(['us', 'eu', 'ap'].map((region) => [region, { verifyMillis: 2_000 }]));
    const { world } = await worldWith(['a', 'a'], { timing, hasGuards: true });
    const reaches = (state: string) =>
      world.clock.until(() => world.region('us').lifecycle.standing.state === state, `us is ${state}`);
    await like(world, 'us');
    await nextRun(world);
    await compact(world);
    emptyCluster(world.clusters.cluster('us'));
    await write(world, ['b']);
    await nextRun(world);
    await world.restore('us', world.emptyDatabase('us'));
    await reaches('stopped');
    expect((await world.run(world.guarded('us').join(true))).reason).toContain('bootstraps');
    await reaches('serving');
    await write(world, ['c']);
    for (const id of ['b', 'c']) damage(world, 'us', id, 'event changed');
    expect(await nextRun(world)).toMatchObject({
      last: { isComplete: true },
      findings: [{ entity: { id: 'c' } }],
    });
  });

  it('is a failing job while its own database cannot read the rows of a type', async () => {
    let isDamaged = true;
    const observe: MemoryWorldOptions['observe'] = (region, ports) => {
      const { verification } = ports.log;
      const entityRows = verification.entityRows.bind(verification);
      verification.entityRows = (name, ...rest) =>
        isDamaged && region === 'us' && name === 'likes'
          ? Promise.reject(new LogUnavailable('invalid page'))
          : entityRows(name, ...rest);
      return ports;
    };
    const { world } = await worldWith(['a'], {
      ...inBackground,
      ...twoTypes,
      regions: ['us', 'eu'],
      observe,
    });
    const problems = () =>
      world.telemetry
        .get('us')!
        .problems()
        .map(({ problem }) => problem);
    await world.clock.advance(70_000);
    expect(problems()).toEqual(["the job 'verification' keeps failing for likes: invalid page"]);
    expect((await nextRun(world)).last?.isComplete).toBe(false);
    isDamaged = false;
    await nextRun(world);
    expect(problems()).toEqual([]);
  });

  it('returns to damaged events for which it had no room', async () => {
    const { world } = await worldWith(['a', 'b'], inBackground);
    const database = world.databases.get('us')!;
    const others = Array.from({ length: 2_000 }, (_, at) => ({
      region: 'ap',
      entity: undefined,
      cause: 'log' as const,
      event: `eu~1:0:${at + 1}`,
    }));
    const full = withFindings(decodeResults(undefined, 'us~1'), others, []);
    database.verificationRecords.set('results', JSON.stringify(storedResults.encode(full)));
    removeEvents(database.shard(0), { type: 'likes', id: 'a' }, () => true);
    world.links.isolate('ap', ['us', 'eu']);
    expect(await nextRun(world)).toMatchObject({ last: { isComplete: false }, differences: { log: 2_000 } });
    await removeIn(world, ['us', 'eu'], 'ap');
    await nextRun(world);
    expect((await nextRun(world)).differences).toEqual({ ...none, log: 1 });
  });

  it.each([
    { hours: 72, isWaiting: true },
    { hours: 1.5, isWaiting: false },
  ])(
    'that began $hours hours ago still waits for a region after an hour: $isWaiting',
    async ({ hours, isWaiting }) => {
      const timing = new Map([['us', { verifyMillis: 86_400_000 }]]);
      const { world } = await worldWith(['a'], { regions: ['us', 'eu'], timing });
      await world.run(world.region('eu').stop());
      const hoursAgo = (count: number) => Math.round(world.clock.wallMillis() - count * 3_600_000);
      const active = {
        run: newRun,
        beganMillis: hoursAgo(hours),
        upTo: [[], []],
        skipsSinceMillis: hoursAgo(1),
      };
      world.databases
        .get('us')!
        .verificationRecords.set('background', JSON.stringify({ actor: 'us~1', checked: [[], []], active }));
      // Only a new run waits for 15 minutes after a start.
      await world.clock.advance(61_000);
      expect(recordOf(world, 'background')).toContain(`"isComplete":${isWaiting}`);
    },
  );

  it('reports progress for the alert, but not after an incomplete run', async () => {
    const { world } = await worldWith(['a'], inBackground);
    const gauge = vi.spyOn(world.telemetry.get('us')!, 'gauge');
    const reportsProgress = async (): Promise<boolean> => {
      gauge.mockClear();
      await nextRun(world);
      return gauge.mock.calls.flat().join().includes('verification_progress_timestamp_seconds');
    };
    expect(await reportsProgress()).toBe(true);
    world.links.isolate('ap', ['us', 'eu']);
    expect(await reportsProgress()).toBe(false);
    expect(world.telemetry.get('us')!.messages.has('the verification waits, and retries a step')).toBe(true);
    world.links.healAll();
    expect([await reportsProgress(), await reportsProgress()]).toEqual([false, true]);
  });
});

describe('a finding', () => {
  it('of a deep run stays until a run of any kind finds its place correct', async () => {
    const { world } = await worldWith(['a', 'b']);
    damage(world, 'ap', 'a', 'event deleted');
    for (const region of world.databases.keys()) damage(world, region, 'b', 'state changed');
    expect((await verifyIn(world, 'us', shallow)).found).toEqual({});
    const { found } = await verifyIn(world, 'us', deep);
    expect((await verifyIn(world, 'us', shallow)).found).toEqual(found);
    expect((await resultsOf(world)).differences).toEqual({ ...none, log: 1, row: 3 });
    await repair(world, 'ap', 'a');
    expect((await verifyIn(world, 'us', { ...shallow, type: 'likes', id: 'a' })).found).toEqual({});
    expect((await resultsOf(world)).differences).toEqual({ ...none, row: 3 });
  });

  it('stays while its region does not respond, and ends with its removal', async () => {
    const { world } = await worldWith(['a', 'b']);
    damage(world, 'ap', 'a', 'event deleted');
    await verifyIn(world, 'us', deep);
    world.links.isolate('ap', ['us', 'eu']);
    await verifyIn(world, 'us', deep);
    expect((await resultsOf(world)).differences.log).toBe(1);
    await world.clock.advance(4_000);
    await removeIn(world, ['us', 'eu'], 'ap');
    await verifyIn(world, 'us', shallow);
    expect((await resultsOf(world)).differences).toEqual(none);
  });

  it('is not overwritten by a concurrent run with other findings', async () => {
    const { world } = await worldWith(['a', 'b'], twoTypes);
    damage(world, 'ap', 'a', 'state changed');
    const { next } = await world.run(world.region('us').verifications.step(shallow));
    damage(world, 'ap', 'b', 'state changed');
    await verifyIn(world, 'us', shallow);
    await world.run(world.region('us').verifications.step({ ...shallow, after: next }));
    expect((await resultsOf(world)).differences.row).toBe(2);
  });

  const finding = { region: 'us', entity: { type: 'likes', id: 'a' }, cause: 'row' } as const;
  const first = () => withFindings(decodeResults(undefined, 'us~1'), [finding], []);

  it('is not removed by a check that began before it was found again', () => {
    expect(withFindings(first(), [], first().findings).findings).toEqual([]);
    expect(withFindings(withFindings(first(), [finding], []), [], first().findings).findings).toHaveLength(1);
  });

  it('stays in a restored database, and also applies to a clone', () => {
    const regionsIn = (actor: string) =>
      decodeResults(JSON.stringify(storedResults.encode(first())), actor).findings.map(
        ({ region }) => region,
      );
    expect([regionsIn('us~2'), regionsIn('eu~2')]).toEqual([['us'], ['us', 'eu']]);
  });
});

it('a deep verification reports its progress in events, and then in entities', async () => {
  const { world } = await worldWith(['a', 'a', 'b']);
  const progress = [];
  let after: string | undefined;
  do {
    const step = await world.run(world.region('us').verifications.step({ ...deep, after }));
    progress.push(`${step.progress.done} of ${step.progress.total} ${step.progress.unit}`);
    after = step.next;
  } while (after !== undefined);
  expect(progress).toEqual(['3 of 9 events', '6 of 9 events', '0 of 2 entities', '2 of 2 entities']);
});
