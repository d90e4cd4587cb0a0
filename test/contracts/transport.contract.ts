import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import {
  TransportUnavailable,
  type OutgoingRecord,
  type Subscription,
  type Transport,
} from '@atoll/engine/ports/transport.js';
import { overlapRecords, Receiver, subscribeTo, Writer, type TransportHarness } from './transport-harness.js';

export type { TransportHarness } from './transport-harness.js';

const mebibyte = 1024 * 1024;

/** The tests that every implementation of `Transport` must pass. */
export function transportContract(name: string, open: () => Promise<TransportHarness>): void {
  describe(`transport: ${name}`, () => {
    const test = new TransportTest(open);
    beforeEach(() => test.start());
    afterEach(() => test.end());
    deliversRecords(test);
    readsWhatIsMissing(test);
    readsItsPartitions(test);
    respectsTheReceiver(test);
    reportsBacklog(test);
    survivesClusterCrashes(test);
  });
}

/** The harness of the current test. */
class TransportTest {
  private opened: TransportHarness | undefined;

  constructor(private readonly open: () => Promise<TransportHarness>) {}

  async start(): Promise<void> {
    this.opened = await this.open();
  }

  async end(): Promise<void> {
    await this.opened?.close();
  }

  get harness(): TransportHarness {
    if (this.opened === undefined) throw new Error('no test is running');
    return this.opened;
  }

  writers(): readonly [Writer, Writer] {
    const [one, other] = this.harness.writers;
    return [new Writer(this.harness, one), new Writer(this.harness, other)];
  }

  /** A process that has no event yet. */
  receiver(): Receiver {
    const receiver = new Receiver();
    this.subscribe(receiver);
    return receiver;
  }

  subscribe(receiver: Receiver, shards?: readonly number[]): Subscription {
    return subscribeTo(this.harness, this.harness.transport(this.harness.reader), receiver, shards);
  }

  async untilAllOf(receiver: Receiver, ...writers: readonly Writer[]): Promise<void> {
    await this.harness.until(() => receiver.hasAllOf(...writers), 'all acknowledged records are delivered');
  }
}

function deliversRecords(test: TransportTest): void {
  it('delivers the records of all other regions in the order of publishing per partition', async () => {
    const receiver = test.receiver();
    const [one, other] = test.writers();
    for (let round = 0; round < 5; round += 1) {
      await one.publish(one.createRecords(test.harness.shards * 3));
      await other.publish(other.createRecords(test.harness.shards * 2));
    }
    await test.untilAllOf(receiver, one, other);
    receiver.expectAllOf(one);
    receiver.expectAllOf(other);
    expect(one.written.size).toBe(test.harness.shards);
  });

  it('publishes over several slots to a cluster at the same time', async () => {
    const receiver = test.receiver();
    const [one] = test.writers();
    const batches = Array.from({ length: 4 }, () => one.createRecords(20));
    const { reader } = test.harness;
    await test.harness.run(
      Promise.all(batches.map((batch, slot) => one.transport.publish(reader, slot, batch))),
    );
    for (const batch of batches) one.noteAcknowledged(batch);
    await test.untilAllOf(receiver, one);
    expect(receiver.distinctCount()).toBe(80);
  });

  it('does not change values or MACs', async () => {
    const receiver = test.receiver();
    const [one] = test.writers();
    const allBytes = Uint8Array.from({ length: 512 }, (_, i) => i & 0xff);
    const values = [
      allBytes,
      new Uint8Array([0]),
      new TextEncoder().encode('\u0000é\uFEFF🜁'),
      allBytes.subarray(3, 9),
    ];
    const records = values.map((value, shard): OutgoingRecord => {
      return {
        shard: shard % test.harness.shards,
        key: 'clé/\u0000🜁',
        value,
        proof: allBytes.subarray(shard, shard + 32),
      };
    });
    await test.harness.run(one.transport.publish(test.harness.reader, 0, records));
    await test.harness.until(() => receiver.records.length === records.length, 'all records are delivered');
    for (const { shard, value, proof } of records) {
      const found = receiver.records.find((record) => record.shard === shard && equal(record.value, value));
      expect(found, `the record on shard ${shard}`).toBeDefined();
      expect(found?.proof !== undefined && equal(found.proof, proof)).toBe(true);
    }
  });

  it('delivers records of up to 1.5 MiB, alone and among small ones', async () => {
    const receiver = test.receiver();
    const [one, other] = test.writers();
    await one.publish([one.createRecord(0, 1.5 * mebibyte)]);
    const mixed = [1, 1.5, 0, 0.5, 1.5, 0].map((size, i) => other.createRecord(i % 2, size * mebibyte));
    await other.publish(mixed);
    await test.untilAllOf(receiver, one, other);
    receiver.expectAllOf(one);
    receiver.expectAllOf(other);
    expect(Math.max(...receiver.records.map((record) => record.value.byteLength))).toBe(1.5 * mebibyte);
  });

  it('delivers foreign records without a proof', async () => {
    const receiver = test.receiver();
    const [one] = test.writers();
    await one.publish(one.createRecords(2));
    await test.harness.run(
      test.harness.writeForeignRecord(one.region, 0, new TextEncoder().encode('foreign')),
    );
    await one.publish(one.createRecords(2));
    await test.untilAllOf(receiver, one);
    const foreign = receiver.records.filter((record) => new TextDecoder().decode(record.value) === 'foreign');
    expect(foreign.map((record) => record.proof)).toEqual([undefined]);
  });
}

function readsItsPartitions(test: TransportTest): void {
  it('delivers only the partitions that were added, and follows a shard to another process', async () => {
    const [one] = test.writers();
    const [first, second] = [new Receiver(), new Receiver()];
    const [giving, taking] = [test.subscribe(first, [0, 1]), test.subscribe(second, [2])];
    await one.publish(one.createRecords(4));
    await test.harness.until(
      () => first.distinctCount() + second.distinctCount() >= 3,
      'three shards are read',
    );

    giving.remove(one.region, 1);
    await one.publish(one.createRecords(4));
    taking.add(one.region, 1, overlapRecords);
    await one.publish(one.createRecords(4));
    await test.harness.until(
      () => first.distinctCount() >= 4 && second.distinctCount() >= 6,
      'the rest is read',
    );
    const countsOf = ({ records }: Receiver): number[] =>
      [0, 1, 2, 3].map((shard) => records.filter((record) => record.shard === shard).length);
    expect([countsOf(first), countsOf(second)]).toEqual([
      [3, 1, 0, 0],
      [0, 3, 3, 0],
    ]);
  });

  it('reads again after it had no partition', async () => {
    const [one] = test.writers();
    const receiver = new Receiver();
    const subscription = test.subscribe(receiver, [0]);
    await one.publish(one.createRecords(2));
    await test.harness.until(() => receiver.distinctCount() === 1, 'shard 0 is read');
    for (const origin of test.harness.writers) subscription.remove(origin, 0);
    await one.publish([one.createRecord(0)]);
    subscription.add(one.region, 1, overlapRecords);
    await test.harness.until(() => receiver.distinctValues(one.region, 1).length === 1, 'shard 1 is read');
    expect(receiver.distinctCount()).toBe(2);
  });
}

function readsWhatIsMissing(test: TransportTest): void {
  it('starts with the first missing record, and looks at few others', async () => {
    const [one] = test.writers();
    const stored = one.createRecords(800);
    await one.publish(stored);
    const missing = [0, 1, 3, 21];
    await one.publish(
      missing.flatMap((length, shard) => Array.from({ length }, () => one.createRecord(shard))),
    );
    const receiver = new Receiver(stored);
    test.subscribe(receiver);
    await one.publish(one.createRecords(4));
    await test.harness.until(() => receiver.distinctCount() >= 29, 'missing and new records are delivered');
    expect(receiver.records.length).toBe(29);
    for (const [shard, count] of missing.entries())
      expect(receiver.distinctValues(one.region, shard)).toEqual(one.written.get(shard)?.slice(-count - 1));
    expect(receiver.questions).toBeLessThan(100);
  });

  it('starts with the earliest record if all are missing', async () => {
    const [one] = test.writers();
    await one.publish(one.createRecords(test.harness.shards * 20));
    const receiver = test.receiver();
    await test.untilAllOf(receiver, one);
    receiver.expectAllOf(one);
  });

  it('delivers all records again after a rewind, then new ones', async () => {
    const [one, other] = test.writers();
    const stored = one.createRecords(test.harness.shards * 3);
    const receiver = new Receiver(stored);
    await one.publish(stored);
    const subscription = test.subscribe(receiver);
    await other.publish(other.createRecords(test.harness.shards * 3));
    await test.untilAllOf(receiver, other);
    await test.harness.run(subscription.rewind());
    await test.untilAllOf(receiver, one, other);
    receiver.expectAllOf(one);
    const again = receiver.records.filter((record) => record.origin === other.region);
    await test.harness.until(() => again.length >= other.writtenCount, 'earlier records are delivered again');
    await one.publish(one.createRecords(test.harness.shards));
    await test.untilAllOf(receiver, one);
  });

  it('delivers nothing after a stop', async () => {
    const [one] = test.writers();
    const stopped = new Receiver();
    const subscription = test.subscribe(stopped);
    await one.publish(one.createRecords(4));
    await test.untilAllOf(stopped, one);
    await test.harness.run(subscription.stop());
    const before = stopped.records.length;
    const other = test.receiver();
    await one.publish(one.createRecords(4));
    await test.harness.until(() => other.distinctCount() === 8, 'another subscription has the records');
    expect(stopped.records.length).toBe(before);
  });
}

function respectsTheReceiver(test: TransportTest): void {
  it('delivers a batch again after a failed delivery', async () => {
    const receiver = test.receiver();
    receiver.failNext(2);
    const [one] = test.writers();
    await one.publish(one.createRecords(3));
    await test.harness.until(() => receiver.batches.length >= 3, 'the batch is delivered a third time');
    await one.publish(one.createRecords(3));
    await test.untilAllOf(receiver, one);
    receiver.expectAllOf(one);
  });

  it('fetches no more than its buffer holds while the receiver is slow, without losing records', async () => {
    const [one] = test.writers();
    const receiver = new Receiver();
    receiver.pause();
    const transport = test.harness.transport(test.harness.reader);
    subscribeTo(test.harness, transport, receiver);
    const buffered = (): { readonly bytes: number; readonly bytesMax: number } =>
      test.harness.buffered?.(transport) ?? { bytes: 0, bytesMax: 0 };
    for (let round = 0; round < 24; round += 1) {
      await one.publish(
        Array.from({ length: 4 }, (_, i) => one.createRecord(i % test.harness.shards, mebibyte / 2)),
      );
      expect(buffered().bytes).toBeLessThanOrEqual(buffered().bytesMax);
    }
    await test.harness.until(() => receiver.batches.length === 1, 'one batch is being delivered');
    receiver.resume();
    await test.untilAllOf(receiver, one);
    receiver.expectAllOf(one);
  });
}

function reportsBacklog(test: TransportTest): void {
  it('is behind in a shard while the cluster has undelivered records of it', async () => {
    const { harness } = test;
    const [one, other] = test.writers();
    const receiver = new Receiver();
    receiver.pause();
    const transport = harness.transport(harness.reader);
    expect(transport.isBehind(one.region, 0)).toBe(true);
    subscribeTo(harness, transport, receiver, [0, 1]);
    expect([transport.isBehind(one.region, 1), transport.isBehind(one.region, 2)]).toEqual([true, false]);
    await harness.until(() => !transport.isBehind(one.region, 1), 'the ends are known');
    await one.publish([one.createRecord(0), one.createRecord(0)]);
    await harness.until(() => transport.isBehind(one.region, 0), 'the transport knows of the records');
    expect(transport.isBehind(one.region, 1)).toBe(false);
    expect(transport.isBehind(other.region, 0)).toBe(false);
    await harness.until(() => receiver.batches.length > 0, 'a batch is being delivered');
    expect(transport.isBehind(one.region, 0)).toBe(true);
    receiver.resume();
    await test.untilAllOf(receiver, one);
    await harness.until(() => !transport.isBehind(one.region, 0), 'everything is delivered');
  });

  it('is behind in a shard with records from before the subscription', async () => {
    const { harness } = test;
    const [one] = test.writers();
    await one.publish(one.createRecords(harness.shards));
    const receiver = new Receiver();
    receiver.pause();
    const transport = harness.transport(harness.reader);
    subscribeTo(harness, transport, receiver);
    const shards = [...one.written.keys()];
    await harness.until(() => receiver.batches.length > 0, 'a batch is being delivered');
    expect(shards.filter((shard) => transport.isBehind(one.region, shard))).toEqual(shards);
    receiver.resume();
    await test.untilAllOf(receiver, one);
    await harness.until(
      () => !shards.some((shard) => transport.isBehind(one.region, shard)),
      'everything is delivered',
    );
  });
}

function survivesClusterCrashes(test: TransportTest): void {
  /** Resolves with 'written', or with the error. */
  const writeControlRecord = (local: Transport): Promise<unknown> =>
    test.harness.run(
      local
        .writeControlRecord('process', new TextEncoder().encode('value'), new TextEncoder().encode('proof'))
        .then(
          () => 'written',
          (error: unknown) => error,
        ),
    );

  it('fails while the cluster is down and recovers after its restart', async () => {
    const { harness } = test;
    const local = harness.transport(harness.reader);
    const receiver = new Receiver();
    const reading = harness.transport(harness.reader);
    subscribeTo(harness, reading, receiver);
    const [one] = test.writers();
    await one.publish(one.createRecords(2));
    expect(await writeControlRecord(local)).toBe('written');
    await harness.until(() => reading.isConnected(), 'the reader is open');

    await harness.crash();
    const error = await harness.run(
      one.transport.publish(harness.reader, 0, one.createRecords(1)).catch((cause: unknown) => cause),
    );
    expect(error).toBeInstanceOf(TransportUnavailable);
    expect(await writeControlRecord(local)).toBeInstanceOf(TransportUnavailable);
    await harness.until(() => !reading.isConnected(), 'the reader detects the crash');

    await harness.restart();
    while ((await writeControlRecord(local)) !== 'written') await harness.run(harness.retryPause());
    await harness.run(publishUntilAcknowledged(harness, one, one.createRecords(3), 0));
    await test.untilAllOf(receiver, one);
    // A cluster that has just started can respond too late, and the reader then opens again.
    await harness.until(() => reading.isConnected(), 'the reader is open again');
  });

  it('writes control records, which subscriptions do not deliver', async () => {
    const { harness } = test;
    const receiver = test.receiver();
    expect(await writeControlRecord(harness.transport(harness.reader))).toBe('written');
    const [one] = test.writers();
    await harness.run(publishUntilAcknowledged(harness, one, one.createRecords(1), 0));
    await test.untilAllOf(receiver, one);
    expect(receiver.distinctCount()).toBe(1);
  });

  it('loses no acknowledged record when the cluster crashes', async () => {
    const { harness } = test;
    const receiver = test.receiver();
    const [one] = test.writers();
    const publishing = [0, 1].map(async (slot) => {
      for (let round = 0; round < 40; round += 1)
        await publishUntilAcknowledged(harness, one, one.createRecords(10), slot);
    });
    await harness.until(() => one.writtenCount >= 200, 'some records are published');
    await harness.crash();
    await harness.restart();
    await harness.run(Promise.all(publishing));
    await test.untilAllOf(receiver, one);
    expect(one.writtenCount).toBe(800);
  });
}

/** Publishes the same records until they are acknowledged, like the publisher. */
async function publishUntilAcknowledged(
  harness: TransportHarness,
  writer: Writer,
  records: readonly OutgoingRecord[],
  slot: number,
): Promise<void> {
  for (;;) {
    try {
      await writer.transport.publish(harness.reader, slot, records);
      return writer.noteAcknowledged(records);
    } catch (error) {
      if (!(error instanceof TransportUnavailable)) throw error;
      await harness.retryPause();
    }
  }
}

function equal(a: Uint8Array, b: Uint8Array): boolean {
  return a.byteLength === b.byteLength && a.every((byte, i) => byte === b[i]);
}
