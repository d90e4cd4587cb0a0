import { describe, expect, it } from 'vitest';
import { sleep } from '@atoll/engine/ports/clock.js';
import { transportContract } from '@atoll/test/contracts/transport.contract.js';
import {
  Receiver,
  subscribeTo,
  Writer,
  type TransportHarness,
} from '@atoll/test/contracts/transport-harness.js';
import { FixedLinks } from '@atoll/test/simulation/harness/fixed-links.js';
import { ManualClock } from '@atoll/test/simulation/harness/manual-clock.js';
import { injectRecord, loseTail } from '@atoll/test/simulation/harness/cluster-faults.js';
import { MemoryClusters, type MemoryClustersOptions } from './memory-clusters.js';
import { MemoryTransport } from './memory-transport.js';

interface MemoryHarness extends TransportHarness {
  readonly clusters: MemoryClusters;
  readonly clock: ManualClock;
}

function openHarness(changes: Partial<MemoryClustersOptions> = {}): MemoryHarness {
  const clock = new ManualClock();
  const regions = ['eu', 'us', 'ap'];
  const clusters = new MemoryClusters({ regions, shards: 4, clock, links: new FixedLinks(5), ...changes });
  return {
    clusters,
    clock,
    shards: 4,
    reader: 'eu',
    writers: ['us', 'ap'],
    transport: (region) => new MemoryTransport(clusters, region),
    run: (work) => clock.run(work),
    until: (condition, what) => clock.until(condition, what),
    retryPause: () => sleep(clock, 50),
    crash: () => Promise.resolve(clusters.cluster('eu').crash()),
    restart: () => Promise.resolve(clusters.cluster('eu').restart()),
    writeForeignRecord: (origin, shard, value) =>
      Promise.resolve(
        injectRecord(clusters.cluster('eu'), origin, shard, { key: 'x', value, proof: undefined }),
      ),
    close: () => Promise.resolve(),
  };
}

transportContract('in memory', () => Promise.resolve(openHarness()));

/** A publisher in us, and a receiver in eu that reads new records. */
function pairIn(harness: MemoryHarness): { readonly writer: Writer; readonly receiver: Receiver } {
  const receiver = new Receiver();
  subscribeTo(harness, harness.transport('eu'), receiver);
  return { writer: new Writer(harness, 'us'), receiver };
}

describe('clusters in memory', () => {
  it('can lose acknowledged records and use their offsets again', async () => {
    const harness = openHarness();
    const writer = new Writer(harness, 'us');
    await writer.publish([writer.createRecord(0), writer.createRecord(0), writer.createRecord(0)]);
    loseTail(harness.clusters.cluster('eu'), 'us', 0, 2);
    expect(harness.clusters.cluster('eu').partition('us', 0).records.length).toBe(1);

    const late = new Receiver();
    subscribeTo(harness, harness.transport('eu'), late);
    await harness.until(() => late.records.length === 1, 'the remaining record is delivered');
    expect(late.records[0]?.offset).toBe('0');
  });

  it('are searched again for the first missing record after they have lost the position', async () => {
    const harness = openHarness();
    const writer = new Writer(harness, 'us');
    const stored = Array.from({ length: 50 }, () => writer.createRecord(0));
    await writer.publish(stored);
    const receiver = new Receiver(stored);
    subscribeTo(harness, harness.transport('eu'), receiver);
    await harness.clock.advance(100);
    loseTail(harness.clusters.cluster('eu'), 'us', 0, 10);
    await writer.publish([writer.createRecord(0)]);
    await harness.until(() => receiver.records.length > 0, 'the new record is delivered');
    expect(receiver.distinctValues('us', 0)).toEqual(['us/0/50']);
  });

  it('drop the records that their region has consumed, and all but the last of its own', async () => {
    const harness = openHarness({ dropsConsumed: true });
    const writer = new Writer(harness, 'us');
    const records = Array.from({ length: 250 }, () => writer.createRecord(0));
    await writer.publish(records);
    await harness.run(writer.transport.publish('us', 0, records));
    const kept = (cluster: string): number =>
      harness.clusters.cluster(cluster).partition('us', 0).records.length;
    expect([kept('eu'), kept('us')]).toEqual([250, 1]);

    const receiver = new Receiver();
    subscribeTo(harness, harness.transport('eu'), receiver);
    await harness.until(() => kept('eu') === 0, 'all records are dropped');
    await writer.publish([writer.createRecord(0)]);
    await harness.until(() => receiver.records.length === 251, 'each record is delivered once');
    expect(receiver.records.at(-1)?.offset).toBe('250');
  });

  it('can lose or duplicate records', async () => {
    let copies = 0;
    const harness = openHarness({ copies: () => copies++ % 3 });
    const { writer, receiver } = pairIn(harness);
    await writer.publish([writer.createRecord(0), writer.createRecord(0), writer.createRecord(0)]);
    await harness.until(() => receiver.records.length === 3, 'zero, one and two copies');
    expect(receiver.distinctValues('us', 0)).toEqual(['us/0/1', 'us/0/2']);
  });

  it('store a request whose response is lost', async () => {
    const links = new FixedLinks(5);
    const harness = openHarness({ links });
    const { writer, receiver } = pairIn(harness);
    links.cut('eu', 'us');
    await expect(writer.publish([writer.createRecord(0)])).rejects.toThrow('cluster eu: timeout');
    expect(harness.clock.monotonicMillis()).toBe(3000);
    expect(receiver.records.length).toBe(1);
  });

  it('let requests on different slots overtake each other', async () => {
    const links = new FixedLinks(100);
    const harness = openHarness({ links });
    const { writer, receiver } = pairIn(harness);
    const [first, second] = [writer.createRecord(0), writer.createRecord(0)];
    const slow = writer.transport.publish('eu', 0, [first]);
    links.delay('us', 'eu', 1);
    await harness.run(Promise.all([slow, writer.transport.publish('eu', 1, [second])]));
    await harness.until(() => receiver.records.length === 2, 'both are delivered');
    expect(receiver.distinctValues('us', 0)).toEqual(['us/0/1', 'us/0/0']);
  });

  it('deliver requests of a crashed process without responding to it', async () => {
    const harness = openHarness();
    const { writer, receiver } = pairIn(harness);
    const dying = new MemoryTransport(harness.clusters, 'us');
    let settled = false;
    const mark = (): void => void (settled = true);
    dying.publish('eu', 0, [writer.createRecord(0)]).then(mark, mark);
    dying.crash();
    await harness.until(() => receiver.records.length === 1, 'the record is delivered');
    await harness.clock.advance(10_000);
    expect(settled).toBe(false);
  });

  it('reject two simultaneous requests on one slot', () => {
    const writer = new Writer(openHarness(), 'us');
    void writer.transport.publish('eu', 0, writer.createRecords(1));
    expect(() => writer.transport.publish('eu', 0, writer.createRecords(1))).toThrow(
      'at most one request in flight',
    );
  });
});
