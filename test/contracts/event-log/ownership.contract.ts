import { expect, test } from 'vitest';
import { firstActors } from '@atoll/core/lifecycle/shard-actors.js';
import type { EventLog } from '@atoll/engine/ports/event-log.js';
import { longLeaseMillis, owned, part, processA, processB } from './fixtures.js';

type Opened = () => { readonly log: EventLog; readonly other: EventLog };

/** Leases and epochs of shard owners (PROTOCOL §1). */
export function ownershipContract(opened: Opened): void {
  test('gives a shard without an owner to the first process at the next epoch', async () => {
    const { log } = opened();
    expect(await log.takeOver(1, processA, longLeaseMillis)).toEqual({ kind: 'taken', ownerEpoch: 1 });
    const owner = (await log.owners())[1];
    expect(owner).toMatchObject({ shard: 1, owner: processA.id, address: processA.address, ownerEpoch: 1 });
    expect(owner?.leaseRemainingMillis).toBeGreaterThan(longLeaseMillis / 2);
  });

  test('lists a shard that never had an owner', async () => {
    const { log } = opened();
    expect((await log.owners())[2]).toMatchObject({
      shard: 2,
      owner: '',
      address: '',
      ownerEpoch: 0,
      leaseRemainingMillis: 0,
    });
    expect(await log.owners()).toHaveLength(log.identity.shards);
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
    expect(await log.saveActors(0, ownerEpoch, actors)).toBe(true);
    expect(await other.saveActors(0, ownerEpoch + 1, firstActors)).toBe(false);
    expect((await other.loadShard(0)).actors).toEqual(actors);
    expect((await other.owners())[0]?.actors).toEqual(actors);
  });

  test('counts the renewals of all processes', async () => {
    const { log, other } = opened();
    const first = await log.countRenewal();
    expect(first).toEqual({ renewals: first?.renewals, isServerChecked: true });
    expect((await other.countRenewal())?.renewals).toBe((first?.renewals ?? 0) + 1);
  });

  test('does not give a shard to another process during the lease', async () => {
    const { log, other } = opened();
    await owned(log);
    const outcome = await other.takeOver(0, processB, longLeaseMillis);
    expect(outcome).toMatchObject({ kind: 'held', by: { shard: 0, owner: processA.id, ownerEpoch: 1 } });
    expect((await log.loadShard(0)).fence.ownerEpoch).toBe(1);
  });

  test('gives a shard to its owner again at the next epoch', async () => {
    const { log } = opened();
    await owned(log);
    expect(await log.takeOver(0, processA, longLeaseMillis)).toEqual({ kind: 'taken', ownerEpoch: 2 });
  });

  test('gives a shard to another process after the lease', async () => {
    const { log, other } = opened();
    await log.takeOver(0, processA, 1);
    await expect
      .poll(() => other.takeOver(0, processB, longLeaseMillis))
      .toEqual({ kind: 'taken', ownerEpoch: 2 });
    expect((await log.owners())[0]).toMatchObject({ owner: processB.id, address: processB.address });
  });

  test('gives a released shard to another process at once', async () => {
    const { log, other } = opened();
    await owned(log);
    await log.release([{ shard: 0, ownerEpoch: 1 }]);
    expect(await other.takeOver(0, processB, longLeaseMillis)).toEqual({ kind: 'taken', ownerEpoch: 2 });
  });

  test('ignores a release by a former owner', async () => {
    const { log, other } = opened();
    await owned(log);
    await log.release([{ shard: 0, ownerEpoch: 1 }]);
    await other.takeOver(0, processB, longLeaseMillis);
    await log.release([{ shard: 0, ownerEpoch: 1 }]);
    expect(await log.takeOver(0, processA, longLeaseMillis)).toMatchObject({ kind: 'held' });
  });

  test('extends leases and returns the lost shards', async () => {
    const { log, other } = opened();
    await log.takeOver(0, processA, longLeaseMillis);
    await log.takeOver(1, processA, 1);
    await log.takeOver(2, processA, longLeaseMillis);
    await log.release([{ shard: 2, ownerEpoch: 1 }]);
    await other.takeOver(2, processB, longLeaseMillis);

    const mine = [2, 1, 0].map((shard) => ({ shard, ownerEpoch: 1 }));
    expect(await log.renew(processA, mine, longLeaseMillis)).toEqual([2]);
    expect((await log.owners())[1]?.leaseRemainingMillis).toBeGreaterThan(longLeaseMillis / 2);
    expect((await log.owners())[2]).toMatchObject({ owner: processB.id });
  });

  test('lists the processes that renew, with or without shards', async () => {
    const { log, other } = opened();
    await log.renew(processA, [], longLeaseMillis);
    await other.renew(processB, [], longLeaseMillis);
    const listed = await log.processes();
    expect(listed.map(({ id, address }) => ({ id, address }))).toEqual([processA, processB]);
    for (const row of listed) expect(row.ageMillis).toBeGreaterThanOrEqual(0);
  });

  test('lists a process that releases shards, until it says that it stops', async () => {
    const { log, other } = opened();
    await log.renew(processA, [], longLeaseMillis);
    await other.renew(processB, [], longLeaseMillis);
    const listed = async (): Promise<string[]> => (await other.processes()).map(({ id }) => id);
    await log.release([]);
    expect(await listed()).toEqual([processA.id, processB.id]);
    await log.release([], processA.id);
    expect(await listed()).toEqual([processB.id]);
  });

  test('raises the owner epoch and returns the committed fence', async () => {
    const { log } = opened();
    const fence = await owned(log);
    await log.commit([part(fence, { lastSeq: 7 })]);
    const fenceNow = { ownerEpoch: 2, batch: 1, lastSeq: 7 };
    expect(await log.raiseOwnerEpoch(0, 1)).toEqual({ kind: 'kept', fence: fenceNow });
    expect((await log.loadShard(0)).fence).toEqual(fenceNow);
  });

  test('reports a shard as lost if another process owns it', async () => {
    const { log, other } = opened();
    await owned(log);
    await log.release([{ shard: 0, ownerEpoch: 1 }]);
    await other.takeOver(0, processB, longLeaseMillis);
    expect(await log.raiseOwnerEpoch(0, 1)).toEqual({ kind: 'lost' });
    expect((await log.loadShard(0)).fence.ownerEpoch).toBe(2);
  });

  test('returns the shards that are still owned at the given epoch', async () => {
    const { log } = opened();
    await owned(log, 0);
    await owned(log, 1);
    await owned(log, 2);
    await log.raiseOwnerEpoch(1, 1);
    const shards = [2, 1, 0].map((shard) => ({ shard, ownerEpoch: 1 }));
    expect(await log.stillOwned(shards)).toEqual([0, 2]);
    expect(await log.stillOwned([])).toEqual([]);
  });

  test('gives a shard to one of two processes that take it over at the same time', async () => {
    const { log, other } = opened();
    const outcomes = await Promise.all([
      log.takeOver(0, processA, longLeaseMillis),
      other.takeOver(0, processB, longLeaseMillis),
    ]);
    expect(outcomes.map(({ kind }) => kind).sort()).toEqual(['held', 'taken']);
  });
}
