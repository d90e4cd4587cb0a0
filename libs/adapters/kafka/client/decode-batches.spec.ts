import { createRecordsBatch } from '@platformatic/kafka';
import { describe, expect, it } from 'vitest';
import { decompress } from '../decompress.js';
import { limits } from '../settings.js';
import { decodeBatches } from './decode-batches.js';

const codecs = ['none', 'gzip', 'snappy', 'lz4', 'zstd'] as const;
const small = Buffer.from('an event');
const mebibyte = 1024 * 1024;

/** A batch of equal records. Each header has the value `p`. */
function batchOf(
  firstOffset: number,
  {
    value = small,
    key = small,
    compression = 'none' as (typeof codecs)[number],
    count = 2,
    names = ['proof'],
  } = {},
): Buffer {
  const headers = new Map(names.map((name) => [Buffer.from(name), Buffer.from('p')]));
  const records = Array.from({ length: count }, () => ({ topic: 'events', key, value, headers }));
  const batch = createRecordsBatch(records, { compression }).buffer;
  batch.writeBigInt64BE(BigInt(firstOffset));
  return batch;
}

function read(batches: readonly Buffer[], from = 0n) {
  const chunks = [...decodeBatches(Buffer.concat(batches), from)];
  return {
    records: chunks
      .flatMap(({ records }) => records)
      .map(({ offset, value, proof = [] }) => `${offset}: ${value.length} ${Buffer.from(proof).toString()}`),
    counts: chunks.map(({ records }) => records.length),
    unreadable: chunks.filter(({ hasUnreadable }) => hasUnreadable).length,
    next: chunks.at(-1)?.next,
  };
}

describe.each(codecs)('a batch with the compression %s', (compression) => {
  it('is read from the requested offset on, also with the largest record', () => {
    const large = batchOf(14, { value: Buffer.alloc(limits.recordBytesMax), compression, count: 1 });
    expect(
      read([batchOf(10, { compression }), batchOf(12), large, large.subarray(0, 100)], 11n),
    ).toMatchObject({
      records: ['11: 8 p', '12: 8 p', '13: 8 p', `14: ${limits.recordBytesMax} p`],
      unreadable: 0,
      next: 15n,
    });
  });

  it('is skipped if it has too many bytes or records, or is damaged, and the next one is read', () => {
    const large = batchOf(0, { value: Buffer.alloc(limits.topicMessageBytesMax / 2), compression });
    const damaged = batchOf(2, { compression });
    damaged.fill(0xff, damaged.length - 20);
    const many = batchOf(4, { compression, count: 4097 });
    expect(read([large, damaged, many, batchOf(4101, { compression })])).toMatchObject({
      records: ['1: 0 ', '3: 0 ', '4100: 0 ', '4101: 8 p', '4102: 8 p'],
      unreadable: 3,
      next: 4103n,
    });
  });

  it.each(['value', 'key'])('ends its chunk if it has a large %s', (part) => {
    const batches = [0, 2, 4].map((offset) =>
      batchOf(offset, { [part]: Buffer.alloc(mebibyte), compression }),
    );
    expect(read(batches).counts).toEqual([2, 2, 2]);
  });
});

describe('the decoder', () => {
  it('returns many tiny records in several chunks', () => {
    const batches = Array.from({ length: 9 }, (_, at) => batchOf(at * 1000, { count: 1000, names: [] }));
    expect(read(batches).counts).toEqual([5000, 4000]);
  });

  it('finds the proof among a few headers, but not among very many, or if there are two', () => {
    const others = [['traceparent'], Array.from({ length: 100 }, () => ''), ['proof']];
    const batches = others.map((names, at) => batchOf(2 * at, { names: ['proof', ...names] }));
    expect(read(batches).records).toEqual(['0: 8 p', '1: 8 p', '2: 8 ', '3: 8 ', '4: 8 ', '5: 8 ']);
  });

  it('does not move past an incomplete batch', () => {
    const batch = batchOf(0);
    for (let length = 0; length < batch.length; length += 1)
      expect(read([batch.subarray(0, length)]).next).toBeUndefined();
  });

  it('skips a message of an old format', () => {
    const message = Buffer.alloc(26);
    message.writeInt32BE(14, 8);
    expect(read([message, batchOf(1)]).records).toEqual(['0: 0 ', '1: 8 p', '2: 8 p']);
  });

  it('fails if the length of a batch is invalid', () => {
    const batch = batchOf(0);
    batch.writeInt32BE(-12, 8);
    expect(() => read([batch])).toThrow('invalid length');
  });

  it('rejects very many tiny blocks of snappy', () => {
    const header = Buffer.from('\x82SNAPPY\0\0\0\0\x01\0\0\0\x01', 'latin1');
    const block = Buffer.of(0, 0, 0, 3, 1, 0, 0x61);
    const expand = (blocks: number) =>
      decompress(2, Buffer.concat([header, Buffer.alloc(blocks * block.length, block)]), mebibyte);
    expect(expand(3).toString()).toBe('aaa');
    expect(() => expand(10_000)).toThrow('expand to more than');
  });
});
