import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import { incompleteWrite, newMutationId, RequestRejected } from '@atoll/client';
import {
  handOver,
  readTopology,
  type CallOptions,
  type RegionClient,
  type WriteOptions,
} from '@atoll/client/admin';
import { retryCall } from '@atoll/client/internal';
import type { EntityRef } from '@atoll/api/types.js';
import { hashToShard } from '@atoll/core/events/sharding.js';
import { cutBetween, healAll } from '@atoll/devstack/links.js';
import { compiledModule } from '../../paths.js';
import { sized } from '../../scenario-size.js';
import { openFaultHarness, type FaultHarness } from './fault-harness.js';
import { sharedStack } from '../shared-stack.js';
import { until } from '../until.js';

const minute = 60_000;
const regions = ['us', 'eu', 'ap'] as const;
const leader = 'us';
const shards = 16;
/** Maximum waits of the tries. All end before the shards of a paused process are taken over. */
const maxWaitsMillis = sized({ short: [300], full: [100, 300, 500, 700] });
const rounds = sized({ short: 3, full: 10 });

let harness: FaultHarness;
beforeAll(async () => {
  const schema = compiledModule('histories/schema.js');
  harness = await openFaultHarness(sharedStack(), {
    regions,
    latency: 'global',
    processes: { us: 2 },
    schema,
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

async function errorOf(work: Promise<unknown>): Promise<RequestRejected> {
  const error = await work.then(
    () => undefined,
    (thrown: unknown) => thrown,
  );
  if (error instanceof RequestRejected) return error;
  throw error instanceof Error ? error : new Error('the operation succeeded');
}

const shardOf = (dot: string): number => Number(dot.split(':')[1]);

/**
 * A new entity whose shard a process of the leader's region owns, by the index of the process. Only that
 * process is certain to name the cause of a failure: another process reports a timeout if the response of the
 * owner is late.
 */
async function newNoteOwnedBy(index: number, newEntity = newNote): Promise<EntityRef> {
  const readOwned = async () => (await readTopology(harness.clientsOf(leader)[index]!)).owned;
  await expect.poll(readOwned).toHaveLength(shards / 2);
  const owned = await readOwned();
  for (;;) {
    const entity = newEntity();
    if (owned.includes(hashToShard(entity, shards))) return entity;
  }
}

/**
 * Expects one of the error codes for each maximum wait. `libs/engine/region/latency.gate.spec.ts` checks with
 * a simulated clock how soon the errors come.
 */
async function expectErrors(
  name: string,
  codes: readonly string[],
  run: (options: { readonly maxWaitMillis: number }) => Promise<unknown>,
): Promise<void> {
  for (const maxWaitMillis of maxWaitsMillis) {
    const error = await errorOf(run({ maxWaitMillis }));
    expect(codes, `${name}: ${error.message}`).toContain(error.code);
  }
}

describe('levels on real regions with real delays', () => {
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
    'return every write that a majority acknowledged from a quorum read, with one region partitioned',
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
      const entity = await newNoteOwnedBy(0);
      const options = { mutationId: newMutationId('us'), acks: 'all', maxWaitMillis: 1_000 };
      // The ack of eu can take longer than one attempt.
      await expect
        .poll(async () => incompleteWrite(await errorOf(writeIn('us', entity, options))))
        .toMatchObject({ confirmed: ['eu'], unconfirmed: ['ap'] });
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
    'fail with an error that names the cause if they cannot be guaranteed',
    async () => {
      const [us, other] = harness.clientsOf(leader);
      const ap = harness.client('ap');
      const [strongNote, noteOfOther] = [await newNoteOwnedBy(0, newStrongNote), await newNoteOwnedBy(1)];
      const { dot } = await write(us!, strongNote, { maxWaitMillis: 20_000 });
      await retryCall(() => handOver(us!, { shard: shardOf(dot), to: leader, force: false }));
      await write(ap, strongNote, { maxWaitMillis: 20_000 });
      await cutBetween(harness.stack, 'us', 'ap');
      await cutBetween(harness.stack, 'eu', 'ap');
      const { session } = await writeIn('eu', newNote());
      const read = (consistency: string) => (options: CallOptions) =>
        ap.read(newNote(), { consistency, ...options });
      const acks = (wanted: string) => (options: CallOptions) =>
        write(ap, newNote(), { acks: wanted, ...options });
      await expectErrors('quorum', ['no_quorum'], read('quorum'));
      await expectErrors('bounded', ['too_stale'], read('bounded;max=90ms'));
      await expectErrors('session', ['not_caught_up'], (o) => ap.read(newNote(), { session, ...o }));
      await expectErrors('causal', ['not_caught_up'], (o) => read('causal')({ session, ...o }));
      await expectErrors('session, write', ['not_caught_up'], (o) => write(ap, newNote(), { session, ...o }));
      await expectErrors('acks=1', ['acks_incomplete'], acks('1'));
      await expectErrors('acks=majority', ['acks_incomplete'], acks('majority'));
      await expectErrors('acks=all', ['acks_incomplete'], (o) =>
        write(other!, noteOfOther, { acks: 'all', ...o }),
      );
      await expectErrors('strong', ['no_majority', 'not_leader', 'deadline_exceeded'], (o) =>
        ap.read(strongNote, { consistency: 'strong', ...o }),
      );
      await expectErrors('strong, write', ['no_majority', 'not_leader', 'deadline_exceeded'], (o) =>
        write(ap, strongNote, o),
      );
      await cutBetween(harness.stack, 'us', 'eu');
      const isolatedCodes = ['no_majority', 'not_leader', 'deadline_exceeded', 'not_caught_up'];
      await expectErrors("strong read in the leader's region", isolatedCodes, (o) =>
        us!.read(strongNote, { consistency: 'strong', ...o }),
      );
      await expectErrors("strong write in the leader's region", isolatedCodes, (o) =>
        write(us!, strongNote, o),
      );
      harness.service(leader, 1).signal('SIGSTOP');
      try {
        const pausedCodes = ['owner_moved', 'unavailable', 'deadline_exceeded'];
        await expectErrors('write to a paused owner', pausedCodes, (o) => write(us!, noteOfOther, o));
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
      const rejected = await errorOf(
        harness.client('us').read(entity, { consistency: 'bounded;max=2000ms;else=reject' }),
      );
      expect(rejected.code).toBe('too_stale');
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
