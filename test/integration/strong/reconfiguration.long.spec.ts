import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { checkLinearizability } from '../../histories/consistency/linearizability.js';
import type { OperationLine } from '@atoll/demo/consistency-checker/history-line.js';
import { newMutationId, RequestRejected } from '@atoll/client';
import {
  handOver,
  moveType,
  readVoters,
  type MembershipChangeResult,
  type TypeMoveResult,
} from '@atoll/client/admin';
import { hashToShard } from '@atoll/core/events/sharding.js';
import { cutBetween, healBetween } from '@atoll/devstack/links.js';
import { Load, readField, type Turn } from '../../histories/load.js';
import { compiledModule, repositoryRoot } from '../../paths.js';
import { sized } from '../../scenario-size.js';
import { openFaultHarness, type FaultHarness } from '../faults/fault-harness.js';
import { sharedStack } from '../shared-stack.js';
import { until } from '../until.js';

const regions = ['us', 'eu', 'ap'];
const shards = 16;
const handoversOfEachKind = sized({ short: 3, full: 20 });
const perSecond = 200;
/** Limits the writes in progress, so that other requests get through on a slow machine. */
const writersPerRegion = 20;

let harness: FaultHarness;
beforeAll(async () => {
  const schema = compiledModule('integration/strong/schema.js');
  harness = await openFaultHarness(sharedStack(), { regions, latency: 'none', schema });
}, 120_000);
afterAll(() => harness?.close(), 60_000);

/** Sets the state of a payment to the number of the turn. A write that fails is not retried. */
function paymentWriter(load: Load, region: string, ids: readonly string[], maxWaitMillis: number): Turn {
  const client = load.client([harness.client(region)], { maxWaitMillis, patienceMillis: 0 });
  return (turn) =>
    client.change(region, {
      entity: { type: 'payment', id: ids[turn % ids.length]! },
      operations: [{ field: 'state', op: 'set', value: `${turn}` }],
    });
}

/** One field of several entities. */
interface Fields {
  readonly type: string;
  readonly ids: readonly string[];
  readonly field: string;
}

/** Reads the field of one of the entities at the strong level. */
function strongReader(load: Load, region: string, { type, ids, field }: Fields, maxWaitMillis: number) {
  const client = load.client([harness.client(region)], { consistency: 'strong', maxWaitMillis });
  return (turn: number) =>
    client.readFields(region, { type, id: ids[turn % ids.length]! }, [readField(field)]);
}

/** Adds a strong read of every entity in every region to the history. Each must succeed. */
async function readEverywhere(load: Load, fields: Fields): Promise<void> {
  const readIn = async (region: string): Promise<void> => {
    const read = strongReader(load, region, fields, 10_000);
    for (const at of fields.ids.keys()) expect((await read(at)).line).toMatchObject({ outcome: 'ok' });
  };
  await Promise.all(regions.map(readIn));
}

const numbered = (prefix: string, length: number): readonly string[] =>
  Array.from({ length }, (_, number) => `${prefix}${number}`);

/** Ids of payments in one shard. */
function idsInShard(shard: number, count: number): readonly string[] {
  const ids: string[] = [];
  for (let number = 0; ids.length < count; number += 1)
    if (hashToShard({ type: 'payment', id: `p${number}` }, shards) === shard) ids.push(`p${number}`);
  return ids;
}

// `libs/engine/region/latency.gate.spec.ts` limits the pause of a planned handover with a simulated clock,
// and `drills/planned-switch-over.ts` measures it.
it('continues to write after planned and forced handovers, and discards no acknowledged write', async () => {
  const shard = 3;
  const ids = idsInShard(shard, 40);
  const load = await Load.open('handovers');
  const { recorder } = load;
  const writers = regions.flatMap((region) => Array.from({ length: writersPerRegion }, () => region));
  load.repeat(
    writers.map((region) => paymentWriter(load, region, ids, 5_000)),
    perSecond,
  );
  await load.untilSucceeded(perSecond);
  try {
    for (const kind of ['planned', 'forced'] as const) {
      for (let round = 0; round < handoversOfEachKind; round += 1) {
        const to = regions[round % 3]!;
        await handOver(harness.client(to), { shard, to, force: kind === 'forced' });
        await load.untilSucceeded(2 * writers.length);
      }
    }
  } finally {
    await load.stop();
  }
  const acknowledgedDots = new Set(recorder.operations.map(({ dot }) => dot));
  for (const region of regions) {
    const response = await fetch(`${harness.client(region).url}/v1/admin/discarded?limit=1000`);
    const { events } = (await response.json()) as { readonly events: readonly { readonly dot: string }[] };
    expect(events.filter(({ dot }) => acknowledgedDots.has(dot))).toEqual([]);
  }
  for (const id of ids) {
    const options = { consistency: 'strong', maxWaitMillis: 10_000 };
    const reads = regions.map((region) => harness.client(region).read({ type: 'payment', id }, options));
    const [first, ...others] = await Promise.all(reads);
    for (const other of others) expect(other.value).toEqual(first!.value);
  }
}, 300_000);

const accounts = ['acme:a', 'acme:b', 'acme:c'];
const transfer = (from: string, to: string, by: number) =>
  [
    { id: from, by: -by },
    { id: to, by },
  ].map(({ id, by: amount }) => ({
    type: 'account',
    id,
    operations: [{ field: 'balance', op: 'increment', by: amount }],
  }));

it('keeps transfers between accounts atomic for every reader while their leader changes', async () => {
  const expected = new Map(accounts.map((id) => [id, 0]));
  const sums: number[] = [];
  const rejections: string[] = [];
  let transfers = 0;
  /** Retries a transfer with its mutation id until the result is known. */
  const sendTransfer = async (client: number, from: string, to: string, by: number): Promise<void> => {
    const mutationId = newMutationId(regions[client]!);
    for (let attempt = client; ; attempt += 1) {
      const result = await harness
        .client(regions[attempt % 3]!)
        .transact(transfer(from, to, by), { mutationId, maxWaitMillis: 2_000 })
        .catch((error: unknown) =>
          error instanceof RequestRejected && !error.problem.retryable ? error : undefined,
        );
      if (result === undefined) continue;
      if (result instanceof RequestRejected) {
        rejections.push(result.code);
        return;
      }
      expected.set(from, expected.get(from)! - by);
      expected.set(to, expected.get(to)! + by);
      transfers += 1;
      return;
    }
  };
  const writers = regions.map(
    (_, client): Turn =>
      (turn) =>
        sendTransfer(client, accounts[turn % 3]!, accounts[(turn + 1) % 3]!, 1 + (turn % 7)),
  );
  const readers = regions.map((region): Turn => async (turn) => {
    const consistency = turn % 4 === 0 ? 'strong' : 'eventual';
    const page = await harness
      .client(region)
      .readMany('account', accounts, { consistency, maxWaitMillis: 2_000 })
      .catch(() => undefined);
    if (page) sums.push(page.entities.reduce((sum, { value }) => sum + Number(value?.['balance'] ?? 0), 0));
  });
  const first = await harness
    .client('us')
    .transact(transfer('acme:a', 'acme:b', 0), { mutationId: newMutationId('us'), maxWaitMillis: 20_000 });
  const shard = Number(first.changes[0]!.dot.split(':')[1]);
  const load = await Load.open('transfers');
  load.repeat([...writers, ...readers]);
  try {
    for (let round = 0; round < handoversOfEachKind; round += 1) {
      const to = regions[(round + 1) % 3]!;
      const before = { transfers, reads: sums.length };
      await handOver(harness.client(to), { shard, to, force: round % 2 === 1 });
      await until(() => transfers >= before.transfers + 20 && sums.length >= before.reads + 20);
    }
  } finally {
    await load.stop();
  }
  expect(rejections).toEqual([]);
  expect(sums.length).toBeGreaterThan(50);
  expect(new Set(sums)).toEqual(new Set([0]));
  for (const region of regions) {
    const { entities } = await harness
      .client(region)
      .readMany('account', accounts, { consistency: 'strong', maxWaitMillis: 10_000 });
    expect(new Map(entities.map(({ id, value }) => [id, Number(value?.['balance'])]))).toEqual(expected);
  }
}, 120_000);

/** Waits until a region reports that every shard uses this membership. */
async function untilMembershipIs(number: number, region: string): Promise<void> {
  await until(async () => {
    const voters = await readVoters(harness.client(region));
    return voters.shards.length > 0 && voters.shards.every(({ decided }) => decided.startsWith(`${number}.`));
  });
}

/** Runs `atoll` against the region us and returns its JSON output. */
async function atoll<T>(...args: readonly string[]): Promise<T> {
  const endpoint = `us=${harness.client('us').url}`;
  const program = join(repositoryRoot, 'bin', 'atoll.js');
  const command = [program, '--output', 'json', ...args, '--endpoint', endpoint];
  const { stdout } = await promisify(execFile)(process.execPath, command, { cwd: repositoryRoot });
  return JSON.parse(stdout) as T;
}

it('removes an unreachable voter and adds it again under load, and stays linearizable', async () => {
  const payments = { type: 'payment', ids: numbered('m', 12), field: 'state' };
  const load = await Load.open('voters');
  const untilAllWritten = () =>
    Promise.all(
      payments.ids.map((id) => load.untilSucceeded(1, (line) => line.id === id && line.kind === 'write')),
    );
  // The rates keep the history of each entity short enough for the checker.
  load.repeat(
    ['us', 'us', 'eu', 'eu'].map((region) => paymentWriter(load, region, payments.ids, 8_000)),
    60,
  );
  load.repeat(
    regions.map((region) => strongReader(load, region, payments, 1_000)),
    45,
  );
  try {
    await untilAllWritten();

    for (const other of ['us', 'eu']) await cutBetween(harness.stack, 'ap', other);
    const remove = ['region', 'remove', 'ap', '--voter'];
    expect(await atoll<MembershipChangeResult>(...remove)).toMatchObject({
      applied: false,
      after: { number: 2 },
    });
    expect(await atoll<MembershipChangeResult>(...remove, '--apply')).toMatchObject({
      applied: true,
      before: { number: 1 },
      after: { number: 2, voters: [{ region: 'eu' }, { region: 'us' }] },
    });
    await untilMembershipIs(2, 'us');
    await untilAllWritten();
    const { former, shards: states } = await readVoters(harness.client('us'));
    expect(former).toEqual([{ region: 'ap', lastMembership: 1, retired: true }]);
    expect(states.filter(({ leader }) => leader === 'ap')).toEqual([]);

    for (const other of ['us', 'eu']) await healBetween(harness.stack, 'ap', other);
    const added = await atoll<MembershipChangeResult>('region', 'add', 'ap', '--voter', '--apply');
    expect(added.after.voters.map(({ region }) => region)).toEqual(['ap', 'eu', 'us']);
    await untilMembershipIs(3, 'ap');
    await untilAllWritten();
  } finally {
    await load.stop();
  }
  await readEverywhere(load, payments);
  expect(checkLinearizability(load.recorder.operations)).toEqual([]);
}, 120_000);

/**
 * A strong read must include every increment that was acknowledged before the read started, and none twice.
 */
function expectEachIncrementOnce(operations: readonly OperationLine[]): void {
  for (const read of operations.filter((line) => isRead(line) && line.outcome === 'ok')) {
    const increments = operations.filter((line) => line.id === read.id && isIncrement(line));
    const acknowledged = increments.filter(
      ({ outcome, completed }) => outcome === 'ok' && Number(completed) < Number(read.invoked),
    );
    const sent = increments.filter(({ invoked }) => Number(invoked) <= Number(read.completed));
    const what = `${read.id} in ${read.region}`;
    expect(Number(read.output), what).toBeGreaterThanOrEqual(acknowledged.length);
    expect(Number(read.output), what).toBeLessThanOrEqual(sent.length);
  }
}

const isRead = ({ kind }: OperationLine): boolean => kind === 'read';
const isIncrement = ({ kind }: OperationLine): boolean => kind === 'increment';

it('includes every acknowledged write in strong reads while a type moves between eventual and strong', async () => {
  const baskets = { type: 'basket', ids: numbered('b', 8), field: 'visits' };
  const move = (to: 'strong' | 'eventual', maxWaitMillis = 20_000, abort = false): Promise<TypeMoveResult> =>
    moveType(harness.client('us'), { type: baskets.type, to, abort, dryRun: false }, maxWaitMillis);
  const load = await Load.open('moves');
  const writers = [...regions, ...regions].map((region): Turn => {
    // After an error the next region gets the same command.
    const client = load.client(harness.clients, {
      maxWaitMillis: 1_500,
      patienceMillis: 9_000,
      triesPerRegion: 1,
    });
    const others = regions.filter((other) => other !== region);
    const operations = [{ field: baskets.field, op: 'increment', by: 1 }];
    return (turn) => {
      const entity = { type: baskets.type, id: baskets.ids[turn % baskets.ids.length]! };
      return client.change(region, { entity, operations }, others);
    };
  });
  load.repeat(writers, 120);
  load.repeat(
    regions.map((region) => strongReader(load, region, baskets, 500)),
    60,
  );
  try {
    await load.untilSucceeded(30, isIncrement);
    const moved = await atoll<TypeMoveResult>('type', 'move', baskets.type, '--to', 'strong', '--apply');
    expect(moved).toMatchObject({ goal: 'strong', applied: true, done: true });
    await load.untilSucceeded(20, isRead);
    expect(await move('eventual')).toMatchObject({ goal: 'eventual', done: true });

    for (const other of ['us', 'eu']) await cutBetween(harness.stack, 'ap', other);
    const blocked = await move('strong', 1_000);
    expect([blocked.done, blocked.shards.some(({ mode }) => mode === 'closing')]).toEqual([false, true]);
    expect(await move('strong', 20_000, true)).toMatchObject({ goal: 'eventual', done: true });
    await load.untilSucceeded(20, isIncrement);
    for (const other of ['us', 'eu']) await healBetween(harness.stack, 'ap', other);

    expect(await move('strong')).toMatchObject({ goal: 'strong', done: true });
  } finally {
    await load.stop();
  }
  await readEverywhere(load, baskets);
  expectEachIncrementOnce(load.recorder.operations);
}, 120_000);
