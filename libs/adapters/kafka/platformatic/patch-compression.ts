import { Reader } from '@platformatic/kafka';
import { wrapCompressed } from '../compressed-batches.js';

/**
 * Patch for @platformatic/kafka 2.12: it creates a `Reader` for the record batches of each fetched partition.
 *
 * Fault: the client decompresses batches without a limit, in memory.
 */
const from = Reader.from.bind(Reader);
Reader.from = (buffer) => from('readInt32BE' in buffer ? (wrapCompressed(buffer) ?? buffer) : buffer);
