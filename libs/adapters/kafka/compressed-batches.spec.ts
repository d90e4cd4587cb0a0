import { createRequire } from 'node:module';
import { createRecordsBatch, Reader, readRecordsBatches } from '@platformatic/kafka';
import { describe, expect, it } from 'vitest';
import { until } from '@atoll/test/integration/until.js';
import { expand, readExpanded } from './compressed-batches.js';
import type { FetchedRecord, ReaderOptions } from './driver.js';
import './kafkajs/kafkajs-driver.js';
import './platformatic/platformatic-driver.js';
import { recordsOf } from './platformatic/fetched-records.js';
import { limits } from './settings.js';

const topic = 'atoll.events.us';
const codecs = ['gzip', 'snappy', 'lz4', 'zstd'] as const;
const small = Buffer.from('an event');

/** A batch of equal records, each with the proof `p`. */
function batchOf(
  firstOffset: number,
  value: Buffer,
  compression: 'none' | (typeof codecs)[number] = 'none',
  count = 2,
): Buffer {
  const headers = new Map([[Buffer.from('proof'), Buffer.from('p')]]);
  const records = Array.from({ length: count }, () => ({ topic, key: small, value, headers }));
  const batch = createRecordsBatch(records, { compression }).buffer;
  batch.writeBigInt64BE(BigInt(firstOffset));
  return batch;
}

function decodedByPlatformatic(batches: Buffer): readonly FetchedRecord[] {
  return recordsOf(readRecordsBatches(Reader.from(batches)), 0n);
}

async function decodedByKafkajs(batches: Buffer): Promise<readonly FetchedRecord[]> {
  const require = createRequire(import.meta.url);
  const Decoder = require('kafkajs/src/protocol/decoder') as new (buffer: Buffer) => unknown;
  const decode = require('kafkajs/src/protocol/requests/fetch/v4/decodeMessages') as (
    decoder: unknown,
  ) => Promise<readonly { offset: string; value: Buffer; headers: { proof?: Buffer } }[]>;
  const size = Buffer.alloc(4);
  size.writeInt32BE(batches.length);
  const messages = await decode(new Decoder(Buffer.concat([size, batches])));
  return messages.map(({ offset, value, headers }) => ({
    offset: BigInt(offset),
    value,
    proof: headers.proof,
  }));
}

/** Passes one fetched partition through `readExpanded`, from the offset `from` on. */
async function read(
  fetched: readonly FetchedRecord[],
  from: bigint,
  untilRoom = (): Promise<void> => Promise.resolve(),
) {
  const seen = { records: [] as string[], unreadable: 0, next: from };
  let done: Promise<void> | undefined;
  const options: ReaderOptions = {
    topics: [topic],
    nextOffset: () => seen.next,
    onRecords(_topic, _partition, records, next) {
      for (const { offset, value, proof = [] } of records)
        seen.records.push(`${offset}: ${value.length} ${Buffer.from(proof).toString()}`);
      seen.next = next;
      return untilRoom();
    },
    onUnreadable: () => void (seen.unreadable += 1),
    onEnd: () => undefined,
    onFailure: () => undefined,
  };
  const reader = await readExpanded(options, ({ onRecords }) => {
    done = onRecords(topic, 0, fetched, (fetched.at(-1)?.offset ?? 0n) + 1n);
    return Promise.resolve({ close: () => Promise.resolve() });
  });
  return { seen, done, reader };
}

describe.each([
  ['@platformatic/kafka', decodedByPlatformatic],
  ['kafkajs', decodedByKafkajs],
])('a compressed batch that %s has fetched', (_, decoded) => {
  it.each(codecs)('is read from the requested offset on, also with the largest event (%s)', async (codec) => {
    const large = batchOf(14, Buffer.alloc(3 * 1024 * 1024), codec, 1);
    const batches = [batchOf(10, small, codec), batchOf(12, small), large, large.subarray(0, 100)];
    const { seen, done } = await read(await decoded(Buffer.concat(batches)), 11n);
    await done;
    expect(seen).toEqual({
      records: ['11: 8 p', '12: 8 p', '13: 8 p', '14: 3145728 p'],
      unreadable: 0,
      next: 15n,
    });
  });

  it.each(codecs)(
    'is skipped if it expands beyond the limit, and the others are read (%s)',
    async (codec) => {
      const bomb = batchOf(10, Buffer.alloc(limits.topicMessageBytesMax / 2), codec);
      expect(bomb.length).toBeLessThan(limits.topicMessageBytesMax / 20);
      const { seen, done } = await read(await decoded(Buffer.concat([bomb, batchOf(12, small, codec)])), 10n);
      await done;
      expect(seen).toEqual({ records: ['11: 0 ', '12: 8 p', '13: 8 p'], unreadable: 1, next: 14n });
    },
  );

  it('is expanded only when there is room, and not after the reader was closed', async () => {
    const batches = [0, 2, 4].map((offset) => batchOf(offset, Buffer.alloc(1024 * 1024), 'zstd'));
    const fetched = await decoded(Buffer.concat(batches));
    expect(fetched.reduce((sum, { value }) => sum + value.length, 0)).toBe(Buffer.concat(batches).length);
    const room = Promise.withResolvers<void>();
    const { seen, done, reader } = await read(fetched, 0n, () => room.promise);
    await until(() => seen.records.length > 0);
    await reader.close();
    room.resolve();
    await done;
    expect(seen.next).toBe(2n);
  });
});

describe('a compressed batch is not read', () => {
  const expanded = (batch: Buffer) => decodedByPlatformatic(batch).map(expand);

  it.each(codecs)('if it is damaged (%s)', (codec) => {
    const batch = batchOf(0, small, codec);
    expect(expanded(batch.fill(0xff, batch.length - 20))).toEqual([undefined]);
    expect(expanded(batchOf(0, small, codec))[0]).toHaveLength(2);
  });

  it('if it has more records than a region writes', () => {
    expect(expanded(batchOf(0, small, 'gzip', limits.batchRecordsMax + 1))).toEqual([undefined]);
  });
});
