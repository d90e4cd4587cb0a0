import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { Kafka, logLevel, type KafkaMessage } from 'kafkajs';
import '@atoll/adapters/kafka/kafkajs/patch-idle-timer.js';
import pg from 'pg';
import { serveContender } from '../contender.js';
import { sharedMillis } from '../machine.js';
import type { CarrierSourceSettings } from './carrier-source.js';
import { peerQueries, sessionSettings, type PeerRow } from './tables.js';

export type CarrierSinkSettings = Omit<CarrierSourceSettings, 'hasPriority'>;

export interface AwaitedRows {
  readonly first: number;
  readonly count: number;
  readonly withinMillis: number;
}

const restMillis = 20;
const pollMillis = 2;

/** The receiving end of a carrier. It applies messages, or watches the rows that Postgres applies. */
export async function openCarrierSink(settings: CarrierSinkSettings) {
  const { kind, postgresUrl, schema } = settings;
  const client = new pg.Client({ connectionString: postgresUrl });
  await client.connect();
  await client.query(sessionSettings);
  const applied = new Map<number, number>();
  const consumer = kind === 'native' ? undefined : await startConsumer(client, settings, applied);
  if (kind === 'native') await client.query(`create index on ${schema}.event (seq)`);
  const missing = ({ first, count }: AwaitedRows): boolean => {
    for (let seq = first + count - 1; seq >= first; seq -= 1) if (!applied.has(seq)) return true;
    return false;
  };
  return {
    /** Waits for events. @returns when each was durable here, on the shared clock; `NaN` if not in time */
    async receive(awaited: AwaitedRows): Promise<Float64Array> {
      const { first, count, withinMillis } = awaited;
      const deadline = sharedMillis() + withinMillis;
      let lowest = first;
      while (missing(awaited) && sharedMillis() < deadline) {
        if (kind === 'native') {
          const text = `select seq from ${schema}.event where seq >= $1 order by seq limit 2000`;
          const { rows } = await client.query<{ readonly seq: string }>({
            name: 'watch',
            text,
            values: [lowest],
          });
          const now = sharedMillis();
          for (const { seq } of rows) if (!applied.has(Number(seq))) applied.set(Number(seq), now);
          // Rows can arrive in another order. The next query starts at the first gap.
          while (applied.has(lowest)) lowest += 1;
        }
        await sleep(kind === 'native' ? pollMillis : restMillis);
      }
      const times = Float64Array.from({ length: count }, (_, at) => applied.get(first + at) ?? NaN);
      applied.clear();
      return times;
    },
    async close() {
      await consumer?.disconnect();
      await client.end();
    },
  };
}

async function startConsumer(
  client: pg.Client,
  { kind, brokers, topic, schema, sizes }: CarrierSinkSettings,
  applied: Map<number, number>,
) {
  const queries = peerQueries(schema, sizes);
  const kafka = new Kafka({ clientId: 'bench', brokers: [...brokers], logLevel: logLevel.NOTHING });
  // The fetch settings of Atoll's own consumer.
  const consumer = kafka.consumer({ groupId: `bench.${randomUUID()}`, minBytes: 1, maxWaitTimeInMs: 500 });
  const joined = new Promise((resolve) => consumer.on(consumer.events.GROUP_JOIN, resolve));
  const rowOf = ({ headers, key, value }: KafkaMessage): PeerRow => ({
    seq: Number(headers?.['seq']?.toString()),
    id: String(key),
    event: value ?? undefined,
  });
  const record = (rows: readonly PeerRow[]): void => {
    const now = sharedMillis();
    for (const { seq } of rows) applied.set(seq, now);
  };
  let pending: PeerRow[] = [];
  let isCommitting = false;
  const commit = async (): Promise<void> => {
    if (isCommitting) return;
    isCommitting = true;
    while (pending.length > 0) {
      const rows = pending;
      pending = [];
      await client.query(queries.insertMany(rows));
      record(rows);
    }
    isCommitting = false;
  };
  await consumer.connect();
  await consumer.subscribe({ topics: [topic], fromBeginning: true });
  if (kind === 'pipeline')
    await consumer.run({
      autoCommit: false,
      eachBatch({ batch }) {
        // Fetches the next batch meanwhile. An error ends this process, and with it the benchmark.
        pending.push(...batch.messages.map(rowOf));
        void commit();
        return Promise.resolve();
      },
    });
  else
    await consumer.run({
      async eachMessage({ message }) {
        const row = rowOf(message);
        await client.query(queries.insertOne(row));
        record([row]);
      },
    });
  await joined;
  return consumer;
}

serveContender(openCarrierSink);
