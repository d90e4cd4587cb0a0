import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, inject, it } from 'vitest';
import { newMutationId, RequestRefused } from '@atoll/client';
import {
  handOver,
  moveType,
  readMembers,
  type MembershipChangeResult,
  type TypeMoveResult,
} from '@atoll/client/admin';
import { hashToShard } from '@atoll/core/events/sharding.js';
import { cutBetween, healBetween } from '@atoll/devstack/links.js';
import { compiledModule, repositoryRoot } from '../../paths.js';
import { sized } from '../../scenario-size.js';
import { openFaultHarness, type FaultHarness } from '../faults/fault-harness.js';
import { until } from '../until.js';
import { movedType, MovedTypeLoad } from './moved-type-load.js';
import { RegisterLoad } from './register-load.js';

const regions = ['us', 'eu', 'ap'];
const shards = 16;
const handoversOfEachKind = sized({ short: 3, full: 200 });
const perSecond = 200;
/** On a slow machine the load skips writes above this, so that other requests get through. */
const inFlightMax = 60;
/** Longest time without a successful write during a planned handover. */
const gapMillisMax = 1_000;

let harness: FaultHarness;
beforeAll(async () => {
  const declaration = compiledModule('integration/strong/declaration.js');
  harness = await openFaultHarness(inject('devStack'), { regions, latency: 'none', declaration });
}, 120_000);
afterAll(() => harness?.close(), 60_000);

const setState = (region: string, id: string, state: string, maxWaitMillis: number) =>
  harness
    .client(region)
    .change(
      { type: 'payment', id },
      { operations: [{ field: 'state', op: 'set', value: state }] },
      { mutationId: newMutationId(region), maxWaitMillis },
    );

/** Ids of payments in one shard. */
function idsInShard(shard: number, count: number): readonly string[] {
  const ids: string[] = [];
  for (let number = 0; ids.length < count; number += 1)
    if (hashToShard({ type: 'payment', id: `p${number}` }, shards) === shard) ids.push(`p${number}`);
  return ids;
}

/** Sends writes at a constant rate, without waiting for responses. */
class OpenLoad {
  readonly acknowledgedDots = new Set<string>();
  /** Times of the successful writes. */
  readonly successes: number[] = [];
  private isStopped = false;
  private readonly inFlight = new Set<Promise<void>>();
  private readonly sending: Promise<void>;

  constructor(private readonly ids: readonly string[]) {
    this.sending = this.send();
  }

  async stop(): Promise<void> {
    this.isStopped = true;
    await this.sending;
    await Promise.all(this.inFlight);
  }

  private async send(): Promise<void> {
    const startedAt = performance.now();
    for (let count = 0; !this.isStopped; await pause(5)) {
      const due = Math.floor(((performance.now() - startedAt) / 1000) * perSecond);
      for (; count < due; count += 1) {
        if (this.inFlight.size >= inFlightMax) continue;
        const write = setState(
          regions[count % 3]!,
          this.ids[count % this.ids.length]!,
          `${count}`,
          5_000,
        ).then(
          ({ dot }) => {
            this.acknowledgedDots.add(dot);
            this.successes.push(performance.now());
          },
          () => undefined,
        );
        this.inFlight.add(write);
        void write.finally(() => this.inFlight.delete(write));
      }
    }
  }
}

it('interrupts writes for less than a second during a planned handover, and discards no acknowledged write', async () => {
  const shard = 3;
  const ids = idsInShard(shard, 40);
  await setState('us', ids[0]!, 'first', 20_000);
  const load = new OpenLoad(ids);
  await until(() => load.successes.length > perSecond);
  const gaps: Record<'planned' | 'forced', number[]> = { planned: [], forced: [] };
  try {
    for (const kind of ['planned', 'forced'] as const) {
      for (let round = 0; round < handoversOfEachKind; round += 1) {
        const from = performance.now();
        const to = regions[round % 3]!;
        await handOver(harness.client(to), { shard, to, force: kind === 'forced' });
        const after = performance.now();
        await until(() => (load.successes.at(-1) ?? 0) > after);
        await pause(300);
        const times = [from, ...load.successes.filter((at) => at >= from), performance.now()];
        gaps[kind].push(Math.max(...times.slice(1).map((at, index) => at - times[index]!)));
      }
    }
  } finally {
    await load.stop();
  }
  for (const [kind, all] of Object.entries(gaps)) {
    const sorted = all.toSorted((a, b) => a - b);
    process.stdout.write(
      `${all.length} ${kind} handovers: longest gap p50 ${sorted[sorted.length >> 1]?.toFixed(0)} ms, max ${sorted.at(-1)?.toFixed(0)} ms\n`,
    );
  }
  for (const region of regions) {
    const response = await fetch(`${harness.client(region).url}/v1/admin/discarded?limit=1000`);
    const { events } = (await response.json()) as { readonly events: readonly { readonly dot: string }[] };
    expect(events.filter(({ dot }) => load.acknowledgedDots.has(dot))).toEqual([]);
  }
  for (const id of ids) {
    const options = { consistency: 'strong', maxWaitMillis: 10_000 };
    const reads = regions.map((region) => harness.client(region).read({ type: 'payment', id }, options));
    const [first, ...others] = await Promise.all(reads);
    for (const other of others) expect(other.value).toEqual(first!.value);
  }
  expect(Math.max(...gaps.planned)).toBeLessThan(gapMillisMax);
}, 1_500_000);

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
  let isStopped = false;
  /** Retries a transfer with its mutation id until the result is known. */
  const sendTransfer = async (client: number, from: string, to: string, by: number): Promise<void> => {
    const mutationId = newMutationId(regions[client]!);
    for (let attempt = client; ; attempt += 1) {
      const result = await harness
        .client(regions[attempt % 3]!)
        .transact(transfer(from, to, by), { mutationId, maxWaitMillis: 2_000 })
        .catch((error: unknown) =>
          error instanceof RequestRefused && !error.problem.retryable ? error : undefined,
        );
      if (result === undefined) continue;
      if (result instanceof RequestRefused) {
        rejections.push(result.code);
        return;
      }
      expected.set(from, expected.get(from)! - by);
      expected.set(to, expected.get(to)! + by);
      transfers += 1;
      return;
    }
  };
  const write = async (client: number): Promise<void> => {
    for (let step = 0; !isStopped; step += 1)
      await sendTransfer(
        client,
        accounts[(client + step) % 3]!,
        accounts[(client + step + 1) % 3]!,
        1 + (step % 7),
      );
  };
  const read = async (region: string): Promise<void> => {
    for (let step = 0; !isStopped; step += 1) {
      const consistency = step % 4 === 0 ? 'strong' : 'eventual';
      const page = await harness
        .client(region)
        .readMany('account', accounts, { consistency, maxWaitMillis: 2_000 })
        .catch(() => undefined);
      if (page) sums.push(page.entities.reduce((sum, { value }) => sum + Number(value?.['balance'] ?? 0), 0));
    }
  };
  const first = await harness
    .client('us')
    .transact(transfer('acme:a', 'acme:b', 0), { mutationId: newMutationId('us'), maxWaitMillis: 20_000 });
  const shard = Number(first.changes[0]!.dot.split(':')[1]);
  const clients = [...regions.map((_, client) => write(client)), ...regions.map(read)];
  const leaders = sized({ short: ['eu', 'ap', 'us'], full: ['eu', 'ap', 'us', 'eu', 'us', 'ap'] });
  try {
    for (const [round, to] of leaders.entries()) {
      const before = { transfers, reads: sums.length };
      await handOver(harness.client(to), { shard, to, force: round % 2 === 1 });
      await until(() => transfers >= before.transfers + 20 && sums.length >= before.reads + 20);
    }
  } finally {
    isStopped = true;
    await Promise.all(clients);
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
    const members = await readMembers(harness.client(region));
    return (
      members.shards.length > 0 && members.shards.every(({ decided }) => decided.startsWith(`${number}.`))
    );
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

it('removes an unreachable member and adds it again under load, and stays linearizable', async () => {
  const load = new RegisterLoad(regions, (region) => harness.client(region));
  load.start();
  try {
    await load.untilAllWritten();

    for (const other of ['us', 'eu']) await cutBetween(harness.stack, 'ap', other);
    const remove = ['region', 'remove', 'ap', '--strong-member'];
    expect(await atoll<MembershipChangeResult>(...remove)).toMatchObject({
      applied: false,
      after: { number: 2 },
    });
    expect(await atoll<MembershipChangeResult>(...remove, '--apply')).toMatchObject({
      applied: true,
      before: { number: 1 },
      after: { number: 2, members: [{ region: 'eu' }, { region: 'us' }] },
    });
    await untilMembershipIs(2, 'us');
    await load.untilAllWritten();
    const { former, shards: states } = await readMembers(harness.client('us'));
    expect(former).toEqual([{ region: 'ap', lastMembership: 1, retired: true }]);
    expect(states.filter(({ leader }) => leader === 'ap')).toEqual([]);

    for (const other of ['us', 'eu']) await healBetween(harness.stack, 'ap', other);
    const added = await atoll<MembershipChangeResult>('region', 'add', 'ap', '--strong-member', '--apply');
    expect(added.after.members.map(({ region }) => region)).toEqual(['ap', 'eu', 'us']);
    await untilMembershipIs(3, 'ap');
    await load.untilAllWritten();
  } finally {
    await load.stop();
  }
  expect(await load.check()).toEqual([]);
}, 120_000);

it('includes every acknowledged write in strong reads while a type moves between eventual and strong', async () => {
  const move = (to: 'strong' | 'eventual', maxWaitMillis = 20_000, abort = false): Promise<TypeMoveResult> =>
    moveType(harness.client('us'), { type: movedType, to, abort, dryRun: false }, maxWaitMillis);
  const load = new MovedTypeLoad(regions, (region) => harness.client(region));
  load.start();
  try {
    await until(() => load.acknowledged > 30);
    const moved = await atoll<TypeMoveResult>('type', 'move', movedType, '--to', 'strong', '--apply');
    expect(moved).toMatchObject({ goal: 'strong', applied: true, done: true });
    await until(() => load.strongReads > 20);
    expect(await move('eventual')).toMatchObject({ goal: 'eventual', done: true });

    for (const other of ['us', 'eu']) await cutBetween(harness.stack, 'ap', other);
    const blocked = await move('strong', 1_000);
    expect([blocked.done, blocked.shards.some(({ mode }) => mode === 'closing')]).toEqual([false, true]);
    expect(await move('strong', 20_000, true)).toMatchObject({ goal: 'eventual', done: true });
    const before = load.acknowledged;
    await until(() => load.acknowledged > before + 20);
    for (const other of ['us', 'eu']) await healBetween(harness.stack, 'ap', other);

    expect(await move('strong')).toMatchObject({ goal: 'strong', done: true });
  } finally {
    await load.stop();
  }
  expect(await load.check()).toEqual([]);
}, 120_000);
