import { createRequire } from 'node:module';
import { sizeOfBatch, wrapCompressed } from '../compressed-batches.js';

interface Decoder {
  readonly buffer: Buffer;
  readonly offset: number;
  forward(bytes: number): void;
}

type DecodeBatch = (decoder: Decoder) => Promise<unknown>;

/**
 * Patch for kafkajs 2.2.4: its function that decodes one record batch.
 *
 * Fault: kafkajs decompresses gzip without a limit, and never gets past a batch with another compression.
 *
 * Import this module before kafkajs.
 */
const require = createRequire(import.meta.url);
const path = require.resolve('kafkajs/src/protocol/recordBatch/v0/decoder');
const decode = require(path) as DecodeBatch;
const Decoder = require('kafkajs/src/protocol/decoder') as new (buffer: Buffer) => Decoder;
const loaded = require.cache[path];
if (loaded)
  loaded.exports = (decoder: Decoder): Promise<unknown> => {
    const rest = decoder.buffer.subarray(decoder.offset);
    const size = sizeOfBatch(rest, 0);
    const replaced = wrapCompressed(rest.subarray(0, size));
    if (!replaced) return decode(decoder);
    decoder.forward(size);
    return decode(new Decoder(replaced));
  };
