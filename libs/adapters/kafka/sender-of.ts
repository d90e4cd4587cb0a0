import { parseJson } from '@atoll/core/encoding/parse-json.js';
import { asBuffer, type FetchedRecord } from './driver.js';

/** The region that has written a heartbeat. Its signature is not verified. */
export interface Sender {
  readonly region: string;
  readonly shardCount: number | undefined;
}

/** Empty for a record that is no heartbeat. */
export function senderOf({ value }: Pick<FetchedRecord, 'value'>): readonly Sender[] {
  try {
    const { region, shardCount } = parseJson(asBuffer(value).toString()) as Record<string, unknown>;
    return typeof region === 'string'
      ? [{ region, shardCount: typeof shardCount === 'number' ? shardCount : undefined }]
      : [];
  } catch {
    return [];
  }
}
