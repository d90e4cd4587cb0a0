import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { decodeEvent, encodeEvent } from '@atoll/core/events/event-codec.js';
import { packEvents, unpackEvents } from '@atoll/core/events/event-pack.js';
import { hashToShard } from '@atoll/core/events/sharding.js';
import { testAuth, testHashing } from '@atoll/test/simulation/harness/memory-auth.js';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import { injectRecord } from '@atoll/test/simulation/harness/cluster-faults.js';
import { MemoryTransport } from '@atoll/adapters/memory/memory-transport.js';
import { OriginProofs } from './origin-proofs.js';

/** The proof that `region` makes for a record. */
function proofOf(region: string, value: Uint8Array): Uint8Array {
  const proofs = new OriginProofs({ region, auth: testAuth(region), hashing: testHashing });
  const [proof] = proofs.create([testHashing.sha256Hex(unpackEvents(value)?.at(-1) ?? value)]);
  if (!proof) throw new Error('there is one proof per hash');
  return proof;
}

const wait = { maxWaitMillis: 5_000 };

/** Waits for the first heartbeats: events of a region are buffered until then (PROTOCOL §12). */
const heartbeatsReceived = (world: MemoryWorld): Promise<void> => world.clock.advance(500);

/** Writes in eu while eu is partitioned from us. Returns the record on the cluster of eu. */
async function recordOfEu(world: MemoryWorld): Promise<{
  readonly shard: number;
  readonly value: Uint8Array;
  readonly proof: Uint8Array;
  readonly key: string;
}> {
  await heartbeatsReceived(world);
  world.links.cut('eu', 'us');
  await world.run(world.region('eu').commands.handle(world.incrementCommand('likes', 'a', 2), wait));
  const shard = world.shardOf('likes', 'a');
  const partition = world.clusters.cluster('eu').partition('eu', shard);
  await world.clock.until(() => partition.records.length > 0, 'eu published to its own cluster');
  const [record] = partition.records;
  if (record?.proof === undefined) throw new Error('the record has a proof');
  return { shard, ...record, proof: record.proof };
}

async function injected(
  change: (record: { value: Uint8Array; proof: Uint8Array; key: string }) => {
    value: Uint8Array;
    proof: Uint8Array;
    key: string;
  },
): Promise<MemoryWorld> {
  const world = await MemoryWorld.started({ regions: ['eu', 'us'] });
  const { shard, ...record } = await recordOfEu(world);
  injectRecord(world.clusters.cluster('us'), 'eu', shard, change(record));
  await world.clock.advance(100);
  return world;
}

const storedHere = (world: MemoryWorld): number =>
  world.databases.get('us')?.shard(world.shardOf('likes', 'a')).cursors.get('eu~1')?.stored ?? 0;

describe('records that a client of the broker injects', () => {
  it('are stored if a region signed them', async () => {
    expect(storedHere(await injected((record) => record))).toBe(1);
  });

  it('are rejected without a valid signature', async () => {
    const world = await injected((record) => ({ ...record, proof: new Uint8Array(96) }));
    expect(storedHere(world)).toBe(0);
    expect(world.count('records_rejected_total')).toBe(1);
  });

  it('are rejected with the signature of another region', async () => {
    const world = await injected((record) => ({ ...record, proof: proofOf('us', record.value) }));
    expect(storedHere(world)).toBe(0);
  });

  it('are rejected if only the signature in their proof is wrong', async () => {
    const forged = (proof: Uint8Array) => proof.map((byte, at) => (at === 0 ? byte ^ 1 : byte));
    expect(storedHere(await injected((record) => ({ ...record, proof: forged(record.proof) })))).toBe(0);
  });

  it('are rejected if they are not events', async () => {
    const value = Buffer.from('{"v":1,"actor":"eu~1"}');
    const world = await injected((record) => ({ ...record, value, proof: proofOf('eu', value) }));
    expect(storedHere(world)).toBe(0);
    expect(world.count('records_rejected_total')).toBe(1);
  });

  it('are rejected if their events name another region', async () => {
    const world = await injected((record) => {
      const value = Buffer.from(
        Buffer.from(record.value).toString().replace('"actor":"eu~1"', '"actor":"ap~1"'),
      );
      return { ...record, value, proof: proofOf('eu', value) };
    });
    expect(storedHere(world)).toBe(0);
  });

  it('are not parsed in the search for missing records if they are large and not signed', async () => {
    const subscribe = vi.spyOn(MemoryTransport.prototype, 'subscribe');
    onTestFinished(() => subscribe.mockRestore());
    const record = await recordOfEu(await MemoryWorld.started({ regions: ['eu', 'us'] }));
    const value = Buffer.concat([record.value, Buffer.alloc(1024 * 1024, ' ')]);
    const regionsMissing = (proof: Uint8Array | undefined): number =>
      subscribe.mock.calls.filter(([{ isMissing }]) =>
        isMissing({ ...record, origin: 'eu', offset: '0', value, proof }),
      ).length;
    expect(regionsMissing(proofOf('eu', value))).toBeGreaterThan(0);
    expect([record.proof, undefined].map(regionsMissing)).toEqual([0, 0]);
  });

  it('do not block valid records', async () => {
    const world = await injected((record) => ({ ...record, proof: new Uint8Array(96) }));
    world.links.heal('eu', 'us');
    await world.converged();
    expect(storedHere(world)).toBe(1);
  });

  /** Injects a record with two events of eu, changed by the test. */
  async function packed(
    change: (events: readonly Uint8Array[]) => readonly Uint8Array[],
    truncatedBytes = 0,
  ): Promise<MemoryWorld> {
    const world = await MemoryWorld.started({ regions: ['eu', 'us'] });
    await heartbeatsReceived(world);
    world.links.cut('eu', 'us');
    for (const by of [2, 3])
      await world.run(world.region('eu').commands.handle(world.incrementCommand('likes', 'a', by), wait));
    const shard = world.shardOf('likes', 'a');
    const partition = world.clusters.cluster('eu').partition('eu', shard);
    const published = (): readonly Uint8Array[] =>
      partition.records.flatMap(({ value }) => unpackEvents(value) ?? []);
    await world.clock.until(() => published().length === 2, 'eu published both to its own cluster');
    const pack = packEvents(change(published()));
    const value = pack.subarray(0, pack.length - truncatedBytes);
    injectRecord(world.clusters.cluster('us'), 'eu', shard, {
      key: String(shard),
      value,
      proof: proofOf('eu', value),
    });
    await world.clock.advance(100);
    return world;
  }

  it('can carry several events', async () => {
    expect(storedHere(await packed((events) => events))).toBe(2);
  });

  it('are rejected if their last event is invalid', async () => {
    const world = await packed(([first]) => [first ?? new Uint8Array(), Uint8Array.from([0x7b])]);
    expect(storedHere(world)).toBe(0);
    expect(world.count('records_rejected_total')).toBe(1);
  });

  const shardOf = (id: string): number => hashToShard({ type: 'likes', id }, 4);
  const longIdInShardOfA = [...'abcdef']
    .map((last) => 'x'.repeat(600) + last)
    .find((id) => shardOf(id) === shardOf('a'));

  it.each<[string, RegExp, string]>([
    ['a later release', /^{"v":1,/, '{"v":2,'],
    ['a note that is too long', /"prev"/, `"note":"${'x'.repeat(600)}","prev"`],
    ['an id that is too long', /"id":"a"/, `"id":"${longIdInShardOfA}"`],
    ['an id that no database can store', /"id":"a"/, '"id":"\\u0000"'],
    ['no mutation id', /"mutation":\[[^\]]*\],/, ''],
    ['changes that are nested too deep', /"changes":/, `"x":${'['.repeat(200)}${']'.repeat(200)},"changes":`],
  ])('are stored although one event has %s: it is quarantined', async (_, part, replacement) => {
    const world = await packed(([first = new Uint8Array(), second = new Uint8Array()]) => {
      const text = Buffer.from(first).toString();
      expect(text).toMatch(part);
      const changed = Buffer.from(text.replace(part, replacement));
      const [before, after] = [first, changed].map((bytes) => testHashing.sha256Hex(bytes));
      return [changed, Buffer.from(Buffer.from(second).toString().replace(before!, after!))];
    });
    expect(storedHere(world)).toBe(2);
    const rows = await world.run(world.region('us').log.shards.unapplied({ limit: 10, isQuarantined: true }));
    expect(rows[0]).toMatchObject({ dot: { actor: 'eu~1', seq: 1 }, reason: 'unreadable' });
    await world.run(world.restart('us'));
    expect(storedHere(world)).toBe(2);
    expect(
      await world.run(world.region('us').log.shards.unapplied({ limit: 10, isQuarantined: true })),
    ).toEqual(rows);
    await world.run(world.region('us').commands.handle(world.incrementCommand('likes', 'b', 1), wait));
  });

  it('stay quarantined after an upgrade if their entity could not be read', async () => {
    let original: Uint8Array = new Uint8Array();
    const world = await packed(([first = original]) => {
      original = first;
      return [Buffer.from(Buffer.from(first).toString().replace('"id":"a"', '"id":"\\u0000"'))];
    });
    const { events } = world.databases.get('us')!.shard(world.shardOf('likes', 'a'));
    Object.assign(events.get('eu~1')![0]!, { bytes: original });
    await world.run(world.restart('us'));
    // From then on, events of eu are applied without a comparison of policies.
    await world.clock.advance(120_000);
    const rows = await world.run(world.region('us').log.shards.unapplied({ limit: 10, isQuarantined: true }));
    expect(rows).toMatchObject([{ dot: { actor: 'eu~1', seq: 1 }, reason: 'unreadable' }]);
    await world.run(world.region('us').commands.handle(world.incrementCommand('likes', 'a', 1), wait));
  });

  it('lose only the event whose place cannot be read, and not those before it', async () => {
    const world = await packed(([first, second]) => {
      const later = Buffer.from(second ?? [])
        .toString()
        .replace(/"seq":\d+,/, '');
      return [first ?? new Uint8Array(), Buffer.from(later)];
    });
    expect(storedHere(world)).toBe(1);
    expect(world.count('records_rejected_total')).toBe(1);
  });

  it('show in the links of the region if they block the stream', async () => {
    const world = await MemoryWorld.started({ regions: ['eu', 'us'] });
    const { fetch } = world.region('eu').handlers;
    await heartbeatsReceived(world);
    // Only what eu sends on request arrives, and that is no event.
    world.loseRecordsTo('us', true);
    world.region('eu').handlers.fetch = async (range) => {
      const { events } = await fetch(range);
      const value = Buffer.from(
        Buffer.from(events[0] ?? [])
          .toString()
          .replace(/"seq":\d+,/, ''),
      );
      return { events: [value], proof: proofOf('eu', value) };
    };
    for (const by of [1, 2])
      await world.run(world.region('eu').commands.handle(world.incrementCommand('likes', 'a', by), wait));
    const status = async (): Promise<unknown> => {
      const { links, stoppedStreams } = await world.region('us').status.readLocal();
      return { link: links[0], stoppedStreams };
    };
    await world.clock.advance(120_000);
    const shard = world.shardOf('likes', 'a');
    expect(await status()).toMatchObject({
      link: { region: 'eu', blockedStreams: 1, behindHere: 2 },
      stoppedStreams: [{ shard, dot: { actor: 'eu~1', seq: 1 }, reason: 'unreadable' }],
    });
    world.region('eu').handlers.fetch = fetch;
    await world.converged();
    expect(await status()).toMatchObject({
      link: { blockedStreams: 0, behindHere: 0 },
      stoppedStreams: [],
    });
  });

  it('lose the events that the signed one does not follow', async () => {
    const world = await packed(([first, second]) => {
      const event = decodeEvent(Buffer.from(first ?? []).toString());
      if (!event || !second) throw new Error('there are two events');
      return [Buffer.from(encodeEvent({ ...event, kind: 'delete', changes: [] })), second];
    });
    expect(storedHere(world)).toBe(0);
    expect(world.count('records_rejected_total')).toBe(1);
  });

  it('are rejected if they are truncated', async () => {
    const world = await packed((events) => events, 1);
    expect(storedHere(world)).toBe(0);
    expect(world.count('records_rejected_total')).toBe(1);
  });

  it('stop a stream if they contain another event under a stored sequence number', async () => {
    const world = await injected((record) => record);
    const value = Buffer.from(
      Buffer.from(
        world.clusters.cluster('eu').partition('eu', world.shardOf('likes', 'a')).records[0]?.value ?? [],
      )
        .toString()
        .replace('"by":2', '"by":3')
        .replace('[["count",1,2]]', '[["count",1,3]]'),
    );
    injectRecord(world.clusters.cluster('us'), 'eu', world.shardOf('likes', 'a'), {
      key: 'likes/a',
      value,
      proof: proofOf('eu', value),
    });
    await world.clock.until(() => world.count('forks_total') > 0, 'the fork is noticed');
    expect(storedHere(world)).toBe(1);
    expect((await world.region('us').status.readLocal()).stoppedStreams).toEqual([
      { shard: world.shardOf('likes', 'a'), dot: { actor: 'eu~1', seq: 1 }, reason: 'fork' },
    ]);
  });
});
