import { afterAll, beforeAll, beforeEach, describe, expect, inject, it } from 'vitest';
import { incompleteWrite, newMutationId, RequestRefused } from '@atoll/client';
import {
  handOver,
  readTopology,
  type CallOptions,
  type RegionClient,
  type WriteOptions,
} from '@atoll/client/admin';
import { retryRead } from '@atoll/client/internal';
import type { EntityRef } from '@atoll/api/types.js';
import { cutBetween, healAll } from '@atoll/devstack/links.js';
import { loadDelayMatrix } from '@atoll/devstack/delay-matrix.js';
import { measureLatency, type LatencyRow } from '../../histories/latency/measure-latency.js';
import { compiledModule } from '../../paths.js';
import { sized } from '../../scenario-size.js';
import { openFaultHarness, type FaultHarness } from './fault-harness.js';
import { until } from '../until.js';
import { measureLateness } from './lateness.js';

const minute = 60_000;
const regions = ['us', 'eu', 'ap'] as const;
const leader = 'us';
/** Clients in the leader's region and in another one. */
const plan = {
  samples: sized({ short: 3, full: 11 }),
  warmUps: sized({ short: 3, full: 10 }),
  leader,
  regions: [leader, 'eu'],
  onlyRemote: true,
};
/** Other load on the machine only adds to a latency. So the lowest median of several measurements counts. */
const measurementsMax = 3;
/** How long after its maximum wait an operation may fail. */
const lateMillisMax = 50;
/** Maximum waits of the tries. All end before the shards of a paused process are taken over. */
const maxWaitsMillis = sized({ short: [100, 250], full: [100, 300, 500, 700] });
const rounds = sized({ short: 3, full: 10 });

let harness: FaultHarness;
beforeAll(async () => {
  const declaration = compiledModule('histories/declaration.js');
  harness = await openFaultHarness(inject('devStack'), {
    regions,
    latency: 'global',
    processes: { us: 2 },
    declaration,
  });
  await until(() => areAllFresh());
}, 2 * minute);
afterAll(() => harness?.close());
beforeEach(async () => {
  await healAll(harness.stack);
  await until(() => areAllFresh());
}, 2 * minute);

async function areAllFresh(): Promise<boolean> {
  const reads = regions.flatMap((region) =>
    harness.clientsOf(region).map(async (client) => (await client.read(newNote())).stalenessMs),
  );
  return (await Promise.all(reads)).every((millis) => millis !== null && millis < 1_500);
}

let notes = 0;
const newNote = (): EntityRef => ({ type: 'note', id: `levels.${process.pid}.${++notes}` });
const newStrongNote = (): EntityRef => ({ ...newNote(), type: 'strong_note' });
const written = { text: 'written' };

function write(client: RegionClient, entity: EntityRef, options: Partial<WriteOptions> = {}) {
  const operations = [{ field: 'text', op: 'set', value: written.text }];
  const mutationId = newMutationId(client.region);
  return client.change(entity, { operations }, { mutationId, ...options });
}

const writeIn = (region: string, entity: EntityRef, options: Partial<WriteOptions> = {}) =>
  write(harness.client(region), entity, options);

async function errorOf(work: Promise<unknown>): Promise<RequestRefused> {
  const error = await work.then(
    () => undefined,
    (thrown: unknown) => thrown,
  );
  if (error instanceof RequestRefused) return error;
  throw error instanceof Error ? error : new Error('the operation succeeded');
}

const shardOf = (dot: string): number => Number(dot.split(':')[1]);

/** Creates an entity whose shard a process of the leader's region owns, by the index of the process. */
async function createNoteOwnedBy(index: number): Promise<EntityRef> {
  const { owned } = await readTopology(harness.clientsOf(leader)[index]!);
  for (;;) {
    const entity = newNote();
    if (owned.includes(shardOf((await writeIn(leader, entity)).dot))) return entity;
  }
}

/**
 * Expects one of the error codes for each maximum wait, within `lateMillisMax` after it. Runs one operation at a time:
 * concurrent ones would measure the queues of a small machine.
 */
async function expectTimelyErrors(
  name: string,
  codes: readonly string[],
  run: (options: { readonly maxWaitMillis: number }) => Promise<unknown>,
): Promise<void> {
  const late: number[] = [];
  for (const maxWaitMillis of maxWaitsMillis) {
    const { value: error, lateMillis } = await measureLateness(maxWaitMillis, () =>
      errorOf(run({ maxWaitMillis })),
    );
    expect(codes, `${name}: ${error.message}`).toContain(error.code);
    late.push(lateMillis);
  }
  process.stdout.write(
    `${name}: failed ${late.map((one) => one.toFixed(0)).join(', ')} ms after the maximum wait\n`,
  );
  expect(Math.max(...late), name).toBeLessThan(lateMillisMax);
}

/** Measures all operations once, and prints the results. */
async function measure(): Promise<readonly LatencyRow[]> {
  const rows = await measureLatency({ harness, matrix: loadDelayMatrix('global'), ...plan });
  const lines = rows.map((row) => {
    const { p50, max } = row.millis;
    const figures = `p50 ${p50.toFixed(1)}, at most ${max.toFixed(1)} ms, required ${row.roundTripMillis.toFixed(1)} ms`;
    return `${row.operation} in ${row.region}: ${figures}`;
  });
  process.stdout.write(`${lines.join('\n')}\n`);
  return rows;
}

/**
 * The operations whose median has time for a further round trip over the shortest link. The rest of a latency depends on the
 * machine: `record-latency.ts` compares it with a target.
 */
function withFurtherRoundTrip(rows: readonly LatencyRow[]): readonly LatencyRow[] {
  const shortestMillis = Math.min(...rows.map(({ roundTripMillis }) => roundTripMillis));
  return rows.filter(({ millis, roundTripMillis }) => millis.p50 >= roundTripMillis + shortestMillis);
}

/** Keeps the lower median of each row. */
function lowestOf(one: readonly LatencyRow[], other: readonly LatencyRow[]): readonly LatencyRow[] {
  return one.map((row, at) => {
    const again = other[at];
    return again !== undefined && again.millis.p50 < row.millis.p50 ? again : row;
  });
}

describe('levels on real regions with real delays', () => {
  it(
    "take only the required round trips, in the leader's region and in another one",
    async () => {
      let rows = await measure();
      for (let more = 1; more < measurementsMax && withFurtherRoundTrip(rows).length > 0; more += 1)
        rows = lowestOf(rows, await measure());
      expect(rows.length).toBe(2 * 6);
      expect(withFurtherRoundTrip(rows)).toEqual([]);
    },
    4 * minute,
  );

  it(
    'confirm a write with the regions that have stored it',
    async () => {
      for (const [acks, count] of [
        ['1', 1],
        ['majority', 1],
        ['all', 2],
      ] as const) {
        const entity = newNote();
        const { confirmed } = await writeIn('us', entity, { acks });
        expect(confirmed.length).toBeGreaterThanOrEqual(count);
        for (const region of confirmed)
          expect((await harness.client(region).read(entity)).value).toMatchObject(written);
      }
    },
    2 * minute,
  );

  it(
    'return every write that a majority acknowledged from a quorum read, with one region cut off',
    async () => {
      await cutBetween(harness.stack, 'us', 'ap');
      await cutBetween(harness.stack, 'eu', 'ap');
      for (let round = 0; round < rounds; round += 1) {
        const entity = newNote();
        await writeIn('eu', entity, { acks: 'majority' });
        for (const client of harness.clientsOf('us'))
          expect((await client.read(entity, { consistency: 'quorum' })).value).toMatchObject(written);
      }
    },
    2 * minute,
  );

  it(
    'list the regions that confirmed an incomplete write, and redirect a read that is too stale',
    async () => {
      await cutBetween(harness.stack, 'us', 'ap');
      const entity = newNote();
      const options = { mutationId: newMutationId('us'), acks: 'all', maxWaitMillis: 1_000 };
      const error = await errorOf(writeIn('us', entity, options));
      expect(incompleteWrite(error)).toMatchObject({ confirmed: ['eu'], unconfirmed: ['ap'] });
      const redirected = { consistency: 'bounded;max=1500ms;else=redirect', maxWaitMillis: 2_000 };
      const readInUs = () =>
        harness
          .client('us')
          .read(entity, redirected)
          .catch((error: unknown) => error);
      await expect.poll(readInUs).toMatchObject({ code: 'read_redirected', problem: { regions: ['eu'] } });
      expect((await harness.client('eu').read(entity, redirected)).region).toBe('eu');
      await healAll(harness.stack);
      const again = await writeIn('us', entity, { ...options, maxWaitMillis: 20_000 });
      expect(again).toMatchObject({ replayed: true, confirmed: ['ap', 'eu'] });
    },
    2 * minute,
  );

  it(
    'fail within 50 ms of the maximum wait if they cannot be guaranteed',
    async () => {
      const [us, other] = harness.clientsOf(leader);
      const ap = harness.client('ap');
      const [strongNote, noteOfOther] = [newStrongNote(), await createNoteOwnedBy(1)];
      const { dot } = await write(us!, strongNote, { maxWaitMillis: 20_000 });
      await retryRead(() => handOver(us!, { shard: shardOf(dot), to: leader, force: false }));
      await write(ap, strongNote, { maxWaitMillis: 20_000 });
      await cutBetween(harness.stack, 'us', 'ap');
      await cutBetween(harness.stack, 'eu', 'ap');
      const { session } = await writeIn('eu', newNote());
      const read = (consistency: string) => (options: CallOptions) =>
        ap.read(newNote(), { consistency, ...options });
      const acks = (wanted: string) => (options: CallOptions) =>
        write(ap, newNote(), { acks: wanted, ...options });
      await expectTimelyErrors('quorum', ['no_quorum'], read('quorum'));
      await expectTimelyErrors('bounded', ['too_stale'], read('bounded;max=90ms'));
      await expectTimelyErrors('session', ['not_caught_up'], (o) => ap.read(newNote(), { session, ...o }));
      await expectTimelyErrors('causal', ['not_caught_up'], (o) => read('causal')({ session, ...o }));
      await expectTimelyErrors('session, write', ['not_caught_up'], (o) =>
        write(ap, newNote(), { session, ...o }),
      );
      await expectTimelyErrors('acks=1', ['acks_incomplete'], acks('1'));
      await expectTimelyErrors('acks=majority', ['acks_incomplete'], acks('majority'));
      await expectTimelyErrors('acks=all', ['acks_incomplete'], (o) =>
        write(other!, newNote(), { acks: 'all', ...o }),
      );
      await expectTimelyErrors('strong', ['not_leader', 'deadline_exceeded'], (o) =>
        ap.read(strongNote, { consistency: 'strong', ...o }),
      );
      await expectTimelyErrors('strong, write', ['not_leader', 'deadline_exceeded'], (o) =>
        write(ap, strongNote, o),
      );
      await cutBetween(harness.stack, 'us', 'eu');
      const isolatedCodes = ['no_majority', 'not_leader', 'deadline_exceeded', 'not_caught_up'];
      await expectTimelyErrors("strong read in the leader's region", isolatedCodes, (o) =>
        us!.read(strongNote, { consistency: 'strong', ...o }),
      );
      await expectTimelyErrors("strong write in the leader's region", isolatedCodes, (o) =>
        write(us!, strongNote, o),
      );
      harness.service(leader, 1).signal('SIGSTOP');
      try {
        const pausedCodes = ['owner_moved', 'unavailable', 'deadline_exceeded'];
        await expectTimelyErrors('write to a paused owner', pausedCodes, (o) => write(us!, noteOfOther, o));
      } finally {
        harness.service(leader, 1).signal('SIGCONT');
      }
    },
    2 * minute,
  );

  it(
    'report a staleness that is never too low, and keep a staleness bound or fail',
    async () => {
      const entity = newNote();
      await cutBetween(harness.stack, 'eu', 'us', true);
      await cutBetween(harness.stack, 'eu', 'ap', true);
      const writtenAt = performance.now();
      await writeIn('eu', entity);
      for (let round = 0; round < 20; round += 1) {
        for (const region of ['us', 'ap']) {
          const from = performance.now();
          const { value, stalenessMs } = await harness.client(region).read(entity);
          if (value === null) expect(stalenessMs).toBeGreaterThanOrEqual(from - writtenAt);
        }
      }
      await until(() => performance.now() - writtenAt > 2_500);
      const refused = await errorOf(
        harness.client('us').read(entity, { consistency: 'bounded;max=2000ms;else=refuse' }),
      );
      expect(refused.code).toBe('too_stale');
      const bounded = { consistency: 'bounded;max=2000ms', maxWaitMillis: 500 };
      expect((await errorOf(harness.client('us').read(entity, bounded))).code).toBe('too_stale');
      await healAll(harness.stack);
      const healed = { consistency: 'bounded;max=2000ms', maxWaitMillis: 20_000 };
      const read = await harness.client('us').read(entity, healed);
      expect(read.value).toMatchObject(written);
      expect(read.stalenessMs).toBeLessThanOrEqual(2_000);
    },
    2 * minute,
  );
});
