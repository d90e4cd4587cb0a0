import type { Actor } from '@atoll/core/clocks/dot.js';
import { decodeStoredEvent } from '@atoll/core/events/event-codec.js';
import { unpackEvents } from '@atoll/core/events/event-pack.js';
import type { Event } from '@atoll/core/events/event.js';
import { readHeartbeatRecord } from '../anti-entropy/heartbeat-sender.js';
import { sleep } from '../ports/clock.js';
import { TransportUnavailable, type IncomingRecord, type Transport } from '../ports/transport.js';
import { OriginProofs } from '../replication/origin-proofs.js';
import type { RegionContext } from '../runtime/region-context.js';

/* What the topics of a region show about its databases (PROTOCOL §9). */

type Signing = Pick<RegionContext, 'identity' | 'auth' | 'hashing'>;

export interface OwnTopicsParts extends Signing, Pick<RegionContext, 'clock'> {
  /** All other regions. */
  readonly regions: readonly string[];
  readonly transport: Pick<Transport, 'lastOwnRecords' | 'lastControlRecord'>;
}

/** The last event of a record; `undefined` unless this region of this deployment has signed it. */
export function readOwnRecord({ value, proof }: IncomingRecord, signing: Signing): Event | undefined {
  const { identity, auth, hashing } = signing;
  const { deployment, region } = identity;
  const proofs = new OriginProofs({ deployment, region, auth, hashing });
  const bytes = unpackEvents(value)?.at(-1);
  if (!bytes || !proof || !proofs.isOfThisDeployment(proof)) return undefined;
  if (!proofs.isProven(region, hashing.sha256Hex(bytes), proof)) return undefined;
  return decodeStoredEvent(hashing.fromUtf8(bytes) ?? '');
}

/** A database of this region that writes to Kafka, and the region of that cluster. */
export interface Writer {
  readonly actor: Actor;
  readonly cluster: string;
}

/**
 * Watches the events of this region in every cluster, and its heartbeats, for `millis`. Heartbeats show a database that has no
 * writes. A cluster that does not respond shows nothing.
 */
export async function findWriter(parts: OwnTopicsParts, millis: number): Promise<Writer | undefined> {
  const { clock, identity, regions, transport } = parts;
  const watch = async (
    cluster: string,
    read: () => Promise<readonly (IncomingRecord | undefined)[]>,
    actorOf: (record: IncomingRecord) => Actor | undefined,
  ): Promise<readonly Writer[]> => {
    const placeOf = (record: IncomingRecord | undefined): string => `${record?.shard} ${record?.offset}`;
    const before = await unlessKafkaIsDown(read);
    if (!before) return [];
    await sleep(clock, millis);
    const seen = new Set(before.map(placeOf));
    return ((await unlessKafkaIsDown(read)) ?? []).flatMap((record) => {
      const actor = record && !seen.has(placeOf(record)) ? actorOf(record) : undefined;
      return actor === undefined ? [] : [{ actor, cluster }];
    });
  };
  const found = await Promise.all([
    watch(
      identity.region,
      async () => [await transport.lastControlRecord()],
      (record) => readHeartbeatRecord(record, parts)?.actor,
    ),
    ...[identity.region, ...regions].map((cluster) =>
      watch(
        cluster,
        () => transport.lastOwnRecords(cluster, (record) => readOwnRecord(record, parts) !== undefined),
        (record) => readOwnRecord(record, parts)?.dot.actor,
      ),
    ),
  ]);
  return found.flat()[0];
}

export async function unlessKafkaIsDown<T>(read: () => Promise<T>): Promise<T | undefined> {
  try {
    return await read();
  } catch (error) {
    if (error instanceof TransportUnavailable) return undefined;
    throw error;
  }
}
