import { expect, test } from 'vitest';
import { firstActors } from '@atoll/core/lifecycle/shard-actors.js';
import type { EventLog } from '@atoll/engine/ports/event-log.js';
import { longLeaseMillis, owned, part, processA, processB } from './fixtures.js';

type Opened = () => { readonly log: EventLog; readonly other: EventLog };

/** Leases and epochs of shard owners (PROTOCOL §1). */
export function ownershipContract(opened: Opened): void {
  test('gives a shard without an owner to the first process at the next epoch', async () => {
    const { log } = opened();
    expect(await log.ownership.takeOver(1, processA, longLeaseMillis)).toEqual({
      kind: 'taken',
      ownerEpoch: 1,
    });
    const owner = (await log.ownership.owners())[1];
    expect(owner).toMatchObject({ shard: 1, owner: processA.id, address: processA.address, ownerEpoch: 1 });
    expect(owner?.leaseRemainingMillis).toBeGreaterThan(longLeaseMillis / 2);
  });

  test('shows all processes whether the region is drained', async () => {
    const { log, other } = opened();
    expect(await other.ownership.isDrained()).toBe(false);
    for (const isDrained of [true, false]) {
      await log.ownership.setDrained(isDrained);
      expect(await other.ownership.isDrained()).toBe(isDrained);
    }
  });

  test('lists a shard that never had an owner', async () => {
    const { log } = opened();
    expect((await log.ownership.owners())[2]).toMatchObject({
      shard: 2,
      owner: '',
      address: '',
      ownerEpoch: 0,
      leaseRemainingMillis: 0,
    });
    expect(await log.ownership.owners()).toHaveLength(log.identity.shards);
  });

  test('stores which databases take part in a shard, for its owner', async () => {
    const { log, other } = opened();
    const { ownerEpoch } = await owned(log);
    const replacementRecord = { actor: 'us~2', replaces: ['us~1'], signature: 'signed' };
    const actors = {
      isJoined: false,
      replacementRecords: new Map([['us', replacementRecord]]),
      removed: new Map([['ap', { actors: ['ap~1'], isComplete: true }]]),
      lastSeqs: new Map([['us~1', 7]]),
    };
    expect(await log.ownership.saveActors(0, ownerEpoch, actors)).toBe(true);
    expect(await other.ownership.saveActors(0, ownerEpoch + 1, firstActors)).toBe(false);
    expect((await other.shards.loadShard(0)).actors).toEqual(actors);
    expect((await other.ownership.owners())[0]?.actors).toEqual(actors);
  });

  test('counts the renewals of all processes', async () => {
    const { log, other } = opened();
    const first = await log.ownership.countRenewal();
    expect(first).toEqual({
      renewals: first?.renewals,
      serverStart: expect.any(String),
      isServerChecked: true,
      protocolInUse: expect.any(Number),
    });
    expect(await other.ownership.countRenewal()).toEqual({ ...first, renewals: (first?.renewals ?? 0) + 1 });
  });

  test('does not give a shard to another process during the lease', async () => {
    const { log, other } = opened();
    await owned(log);
    const outcome = await other.ownership.takeOver(0, processB, longLeaseMillis);
    expect(outcome).toMatchObject({ kind: 'held', by: { shard: 0, owner: processA.id, ownerEpoch: 1 } });
    expect((await log.shards.loadShard(0)).fence.ownerEpoch).toBe(1);
  });

  test('gives a shard to its owner again at the next epoch', async () => {
    const { log } = opened();
    await owned(log);
    expect(await log.ownership.takeOver(0, processA, longLeaseMillis)).toEqual({
      kind: 'taken',
      ownerEpoch: 2,
    });
  });

  test('gives a shard to another process after the lease', async () => {
    const { log, other } = opened();
    await log.ownership.takeOver(0, processA, 1);
    await expect
      .poll(() => other.ownership.takeOver(0, processB, longLeaseMillis))
      .toEqual({ kind: 'taken', ownerEpoch: 2 });
    expect((await log.ownership.owners())[0]).toMatchObject({
      owner: processB.id,
      address: processB.address,
    });
  });

  test('gives a released shard to another process at once', async () => {
    const { log, other } = opened();
    await owned(log);
    await log.ownership.release([{ shard: 0, ownerEpoch: 1 }]);
    expect(await other.ownership.takeOver(0, processB, longLeaseMillis)).toEqual({
      kind: 'taken',
      ownerEpoch: 2,
    });
  });

  test('ignores a release by a former owner', async () => {
    const { log, other } = opened();
    await owned(log);
    await log.ownership.release([{ shard: 0, ownerEpoch: 1 }]);
    await other.ownership.takeOver(0, processB, longLeaseMillis);
    await log.ownership.release([{ shard: 0, ownerEpoch: 1 }]);
    expect(await log.ownership.takeOver(0, processA, longLeaseMillis)).toMatchObject({ kind: 'held' });
  });

  test('extends leases and returns the lost shards', async () => {
    const { log, other } = opened();
    await log.ownership.takeOver(0, processA, longLeaseMillis);
    await log.ownership.takeOver(1, processA, 1);
    await log.ownership.takeOver(2, processA, longLeaseMillis);
    await log.ownership.release([{ shard: 2, ownerEpoch: 1 }]);
    await other.ownership.takeOver(2, processB, longLeaseMillis);

    const mine = [2, 1, 0].map((shard) => ({ shard, ownerEpoch: 1 }));
    expect(await log.ownership.renew(processA, mine, longLeaseMillis)).toEqual([2]);
    expect((await log.ownership.owners())[1]?.leaseRemainingMillis).toBeGreaterThan(longLeaseMillis / 2);
    expect((await log.ownership.owners())[2]).toMatchObject({ owner: processB.id });
  });

  test('keeps only the shards that a renewal names, until they are released', async () => {
    const { log, other } = opened();
    for (const shard of [0, 1]) await log.ownership.takeOver(shard, processA, 1);
    const renewed = [{ shard: 0, ownerEpoch: 1 }];
    await log.ownership.renew(processA, renewed, longLeaseMillis);
    const takeOver = async (shard: number) =>
      (await other.ownership.takeOver(shard, processB, longLeaseMillis)).kind;
    await expect.poll(() => takeOver(1)).toBe('taken');
    expect(await takeOver(0)).toBe('held');
    await log.ownership.release(renewed);
    expect(await takeOver(0)).toBe('taken');
  });

  test('lets either a late renewal or a takeover at the same time succeed', async () => {
    const { log, other } = opened();
    for (let round = 0; round < 30; round += 1) {
      await log.ownership.renew(processA, [], longLeaseMillis);
      await log.ownership.takeOver(0, processA, -1);
      const renewed = (await log.ownership.owners()).slice(0, 1);
      const [taken, lost] = await Promise.all([
        other.ownership.takeOver(0, processB, -1),
        log.ownership.renew(processA, renewed, longLeaseMillis),
      ]);
      expect(lost).toEqual(taken.kind === 'taken' ? [0] : []);
    }
  });

  test('lists the processes that renew, with or without shards', async () => {
    const { log, other } = opened();
    await log.ownership.renew(processA, [], longLeaseMillis);
    await other.ownership.renew(processB, [], longLeaseMillis);
    const listed = await log.ownership.processes();
    expect(listed.map(({ id, address }) => ({ id, address }))).toEqual([processA, processB]);
    for (const row of listed) expect(row.ageMillis).toBeGreaterThanOrEqual(0);
  });

  test('lists a process that releases shards, until it says that it stops', async () => {
    const { log, other } = opened();
    await log.ownership.renew(processA, [], longLeaseMillis);
    await other.ownership.renew(processB, [], longLeaseMillis);
    const listed = async (): Promise<string[]> => (await other.ownership.processes()).map(({ id }) => id);
    await log.ownership.release([]);
    expect(await listed()).toEqual([processA.id, processB.id]);
    await log.ownership.release([], processA.id);
    expect(await listed()).toEqual([processB.id]);
  });

  test('lists the last batch of a shard', async () => {
    const { log, other } = opened();
    await log.shards.commit([part(await owned(log), { lastSeq: 7 })]);
    expect((await other.ownership.owners()).slice(0, 2)).toMatchObject([{ batch: 1 }, { batch: 0 }]);
  });

  test('raises the owner epoch and returns the committed fence', async () => {
    const { log } = opened();
    const fence = await owned(log);
    await log.shards.commit([part(fence, { lastSeq: 7 })]);
    const fenceNow = { ownerEpoch: 2, batch: 1, lastSeq: 7 };
    expect(await log.ownership.raiseOwnerEpoch(0, 1)).toEqual({ kind: 'kept', fence: fenceNow });
    expect((await log.shards.loadShard(0)).fence).toEqual(fenceNow);
  });

  test('reports a shard as lost if another process owns it', async () => {
    const { log, other } = opened();
    await owned(log);
    await log.ownership.release([{ shard: 0, ownerEpoch: 1 }]);
    await other.ownership.takeOver(0, processB, longLeaseMillis);
    expect(await log.ownership.raiseOwnerEpoch(0, 1)).toEqual({ kind: 'lost' });
    expect((await log.shards.loadShard(0)).fence.ownerEpoch).toBe(2);
  });

  test('returns the shards that are still owned at the given epoch', async () => {
    const { log } = opened();
    await owned(log, 0);
    await owned(log, 1);
    await owned(log, 2);
    await log.ownership.raiseOwnerEpoch(1, 1);
    const shards = [2, 1, 0].map((shard) => ({ shard, ownerEpoch: 1 }));
    expect(await log.ownership.stillOwned(shards)).toEqual([0, 2]);
    expect(await log.ownership.stillOwned([])).toEqual([]);
  });

  test('gives a shard to one of two processes that take it over at the same time', async () => {
    const { log, other } = opened();
    const outcomes = await Promise.all([
      log.ownership.takeOver(0, processA, longLeaseMillis),
      other.ownership.takeOver(0, processB, longLeaseMillis),
    ]);
    expect(outcomes.map(({ kind }) => kind).sort()).toEqual(['held', 'taken']);
  });
}
