import type { fetchV17 } from '@platformatic/kafka';
import { proofHeader, type FetchedRecord } from '../driver.js';

type RecordsBatch = NonNullable<fetchV17.FetchResponsePartition['records']>[number];

/** Attribute of a batch with transaction markers, which has no records of clients. */
const controlBatchAttribute = 0b10_0000;

/** A broker returns whole batches, so the first one may begin before the requested offset `from`. */
export function recordsOf(batches: readonly RecordsBatch[], from: bigint): FetchedRecord[] {
  const fetched: FetchedRecord[] = [];
  for (const batch of batches)
    if ((batch.attributes & controlBatchAttribute) === 0) addRecords(fetched, batch, from);
  return fetched;
}

function addRecords(fetched: FetchedRecord[], batch: RecordsBatch, from: bigint): void {
  for (const record of batch.records) {
    const offset = batch.firstOffset + BigInt(record.offsetDelta);
    if (offset < from) continue;
    fetched.push({
      offset,
      // A null value is not from Atoll. The receiver counts and drops the record.
      value: copyOf(record.value),
      proof: proofOf(record.headers),
    });
  }
}

/**
 * Copies a value that is a view of the fetch response. The client joins long values in a buffer of their own, which need
 * no copy.
 */
function copyOf(value: Buffer | null): Uint8Array {
  if (value === null) return new Uint8Array();
  return value.byteLength === value.buffer.byteLength ? value : Buffer.from(value);
}

function proofOf(headers: readonly (readonly [Buffer | null, Buffer | null])[]): Uint8Array | undefined {
  const proofs = headers.filter(([name]) => name?.toString() === proofHeader);
  const proof = proofs.length === 1 ? proofs[0]?.[1] : undefined; // a duplicate header is not from Atoll
  return proof ? Buffer.from(proof) : undefined;
}
