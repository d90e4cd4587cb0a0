import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import {
  topicOf,
  TransportUnavailable,
  type OutgoingRecord,
  type Subscription,
  type Transport,
} from '@atoll/engine/ports/transport.js';
import { Receiver, Writer, type TransportHarness } from './transport-harness.js';

export type { TransportHarness } from './transport-harness.js';

const mebibyte = 1024 * 1024;

/** The tests that every implementation of `Transport` must pass. */
export function transportContract(name: string, open: () => Promise<TransportHarness>): void {
  describe(`transport: ${name}`, () => {
    const test = new TransportTest(open);
    beforeEach(() => test.start());
    afterEach(() => test.end());
    deliversRecords(test);
    startsAtOffsets(test);
    respectsTheReceiver(test);
    reportsBacklog(test);
    survivesClusterCrashes(test);
  });
}

/** The harness of the current test. */
class TransportTest {
  readonly #open: () => Promise<TransportHarness>;
  #harness: TransportHarness | undefined;

  constructor(open: () => Promise<TransportHarness>) {
    this.#open = open;
  }

  async start(): Promise<void> {
    this.#harness = await this.#open();
  }

  async end(): Promise<void> {
    await this.#harness?.close();
  }

  get harness(): TransportHarness {
    if (this.#harness === undefined) throw new Error('no test is running');
    return this.#harness;
  }

  writers(): readonly [Writer, Writer] {
    const [one, other] = this.harness.writers;
    return [new Writer(this.harness, one), new Writer(this.harness, other)];
  }

  /** Subscribes without offsets, like a process that reads for the first time. */
  async receiver(): Promise<Receiver> {
    const receiver = new Receiver();
    await this.subscribe(receiver);
    return receiver;
  }

  subscribe(
    receiver: Receiver,
    offsets: readonly { topic: string; partition: number; offset: string }[] = [],
  ): Promise<Subscription> {
    const transport = this.harness.transport(this.harness.reader);
    return this.harness.run(transport.subscribe(offsets, receiver.deliver));
  }

  async untilAllOf(receiver: Receiver, ...writers: readonly Writer[]): Promise<void> {
    await this.harness.until(() => receiver.hasAllOf(...writers), 'all acknowledged records are delivered');
  }
}

function deliversRecords(test: TransportTest): void {
  it('delivers the records of all other regions in the order of publishing per partition', async () => {
    const receiver = await test.receiver();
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

  it('publishes over several connections to a cluster at the same time', async () => {
    const receiver = await test.receiver();
    const [one] = test.writers();
    const batches = Array.from({ length: 4 }, () => one.createRecords(20));
    const { reader } = test.harness;
    await test.harness.run(
      Promise.all(batches.map((batch, connection) => one.transport.publish(reader, connection, batch))),
    );
    for (const batch of batches) one.noteAcknowledged(batch);
    await test.untilAllOf(receiver, one);
    expect(receiver.distinctCount()).toBe(80);
  });

  it('does not change values or MACs', async () => {
    const receiver = await test.receiver();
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
    const receiver = await test.receiver();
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
    const receiver = await test.receiver();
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

function startsAtOffsets(test: TransportTest): void {
  it('starts at the end without an offset', async () => {
    const [one] = test.writers();
    await one.publish(one.createRecords(test.harness.shards * 2));
    const before = one.writtenCount;
    const receiver = await test.receiver();
    await one.publish(one.createRecords(test.harness.shards));
    await test.harness.until(
      () => receiver.distinctCount() >= test.harness.shards,
      'the new records are delivered',
    );
    expect(receiver.distinctCount()).toBe(one.writtenCount - before);
  });

  it('starts with the record at the given offset', async () => {
    const [one, other] = test.writers();
    const first = new Receiver();
    const subscription = await test.subscribe(first);
    await one.publish(one.createRecords(test.harness.shards * 4));
    await other.publish(other.createRecords(test.harness.shards * 4));
    await test.untilAllOf(first, one, other);
    await test.harness.run(subscription.stop());

    const last = new Map(first.records.map((record) => [`${record.origin}/${record.shard}`, record]));
    await one.publish(one.createRecords(test.harness.shards * 2));
    const second = new Receiver();
    const offsets = [...last.values()].map(({ origin, shard, offset }) => {
      return { topic: topicOf(origin), partition: shard, offset };
    });
    await test.subscribe(second, offsets);
    await test.harness.until(
      () => second.distinctCount() >= 4 * test.harness.shards,
      'all records from the offsets on are delivered',
    );
    for (let shard = 0; shard < test.harness.shards; shard += 1) {
      expect(second.distinctValues(one.region, shard)).toEqual(one.written.get(shard)?.slice(-3));
      expect(second.distinctValues(other.region, shard)).toEqual(other.written.get(shard)?.slice(-1));
    }
  });

  it('starts with the earliest record if the offset does not exist', async () => {
    const [one] = test.writers();
    await one.publish(one.createRecords(test.harness.shards * 2));
    const receiver = new Receiver();
    const topic = topicOf(one.region);
    await test.subscribe(receiver, [{ topic, partition: 0, offset: '1000000' }]);
    await test.harness.until(() => receiver.distinctCount() === 2, 'partition 0 is delivered from its start');
    expect(receiver.distinctValues(one.region, 0)).toEqual(one.written.get(0));
  });

  it('delivers all records again after a rewind, then new ones', async () => {
    const [one, other] = test.writers();
    const receiver = new Receiver();
    await one.publish(one.createRecords(test.harness.shards * 3));
    const subscription = await test.subscribe(receiver);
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
    const subscription = await test.subscribe(stopped);
    await one.publish(one.createRecords(4));
    await test.untilAllOf(stopped, one);
    await test.harness.run(subscription.stop());
    const before = stopped.records.length;
    const other = await test.receiver();
    await one.publish(one.createRecords(4));
    await test.harness.until(() => other.distinctCount() === 4, 'another subscription has the records');
    expect(stopped.records.length).toBe(before);
  });
}

function respectsTheReceiver(test: TransportTest): void {
  it('delivers a batch again after a failed delivery', async () => {
    const receiver = await test.receiver();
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
    await test.harness.run(transport.subscribe([], receiver.deliver));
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
    await harness.run(transport.subscribe([], receiver.deliver));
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
    const fromStart = one.createRecords(harness.shards).map(({ shard }) => {
      return { topic: topicOf(one.region), partition: shard, offset: '0' };
    });
    await harness.run(transport.subscribe(fromStart, receiver.deliver));
    const shards = fromStart.map(({ partition }) => partition);
    await harness.until(
      () => shards.every((shard) => transport.isBehind(one.region, shard)),
      'the transport is behind in every shard',
    );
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
    await harness.run(reading.subscribe([], receiver.deliver));
    const [one] = test.writers();
    await one.publish(one.createRecords(2));
    expect(await writeControlRecord(local)).toBe('written');
    expect(reading.isConnected()).toBe(true);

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
    expect(reading.isConnected()).toBe(true);
  });

  it('writes control records, which subscriptions do not deliver', async () => {
    const { harness } = test;
    const receiver = await test.receiver();
    expect(await writeControlRecord(harness.transport(harness.reader))).toBe('written');
    const [one] = test.writers();
    await harness.run(publishUntilAcknowledged(harness, one, one.createRecords(1), 0));
    await test.untilAllOf(receiver, one);
    expect(receiver.distinctCount()).toBe(1);
  });

  it('loses no acknowledged record when the cluster crashes', async () => {
    const { harness } = test;
    const receiver = await test.receiver();
    const [one] = test.writers();
    const publishing = [0, 1].map(async (connection) => {
      for (let round = 0; round < 40; round += 1)
        await publishUntilAcknowledged(harness, one, one.createRecords(10), connection);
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
  connection: number,
): Promise<void> {
  for (;;) {
    try {
      await writer.transport.publish(harness.reader, connection, records);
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
