import { Kafka, logLevel, type Message } from 'kafkajs';
import '@atoll/adapters/kafka/kafkajs/patch-idle-timer.js';
import pg from 'pg';
import { hashToShard, shardsDefault } from '@atoll/core/events/sharding.js';
import { limitsDefault } from '@atoll/engine/ports/limits.js';
import { raisePriority, serveContender } from '../contender.js';
import { documentId, documentLoad } from '../load/documents.js';
import { generateLoad, type LoadResult, type OpenLoop } from '../load/generator.js';
import { sharedMillis } from '../machine.js';
import { peerQueries, type RowSizes } from './tables.js';

/**
 * How events get from one region to another, other than with Atoll:
 * - `pipeline`: produced to Kafka directly, and applied in batches. The lower bound for anything that uses
 *   Kafka.
 * - `outbox`: a transactional outbox that is polled, Kafka, and one transaction per message.
 * - `native`: Postgres' logical replication.
 */
export type CarrierKind = 'pipeline' | 'outbox' | 'native';

export interface CarrierSourceSettings {
  readonly kind: CarrierKind;
  readonly postgresUrl: string;
  readonly schema: string;
  readonly sizes: RowSizes;
  readonly brokers: readonly string[];
  readonly topic: string;
  readonly hasPriority: boolean;
}

export interface PacedEvents extends OpenLoop {
  /** Sequence number of the first event. */
  readonly first: number;
}

export interface SentEvents extends Pick<LoadResult, 'lateMillis'> {
  /** Per event, on the shared clock: when it was committed, or given to the producer. */
  readonly sentMillis: Float64Array;
}

interface Sender {
  /** @returns the time from which the lag counts */
  send(seq: number, id: string): Promise<number>;
  close(): Promise<unknown>;
}

export async function openCarrierSource(settings: CarrierSourceSettings) {
  if (settings.hasPriority) raisePriority();
  const load = documentLoad();
  const sender = await (settings.kind === 'pipeline' ? openPipeline(settings) : openWriters(settings));
  return {
    async pace({ first, perSecond, seconds }: PacedEvents): Promise<SentEvents> {
      const sentMillis: number[] = [];
      const { lateMillis } = await generateLoad({ perSecond, seconds }, async (index) => {
        sentMillis[index] = await sender.send(first + index, documentId(load.nextRank()));
      });
      return { lateMillis, sentMillis: Float64Array.from(sentMillis) };
    },
    close: async () => void (await sender.close()),
  };
}

function openKafka({ brokers }: Pick<CarrierSourceSettings, 'brokers'>): Kafka {
  return new Kafka({ clientId: 'bench', brokers: [...brokers], logLevel: logLevel.NOTHING });
}

function messageOf(seq: number, id: string, value: Buffer): Message {
  const partition = hashToShard({ type: 'document', id }, shardsDefault);
  return { partition, key: id, value, headers: { seq: String(seq) } };
}

/** Sends everything that has gathered in one request as soon as a producer is idle. It has as many requests in flight as Atoll. */
async function openPipeline({ brokers, topic, sizes }: CarrierSourceSettings): Promise<Sender> {
  const kafka = openKafka({ brokers });
  const producers = Array.from({ length: limitsDefault.publishSlots }, () =>
    kafka.producer({ allowAutoTopicCreation: false }),
  );
  await Promise.all(producers.map((producer) => producer.connect()));
  const idle = [...producers];
  const value = Buffer.alloc(sizes.event, 'a');
  let messages: Message[] = [];
  let sent = Promise.withResolvers<void>();
  const flush = (): void => {
    const producer = messages.length > 0 ? idle.pop() : undefined;
    if (producer === undefined) return;
    const request = producer.send({ topic, acks: -1, messages }).then(() => {
      idle.push(producer);
      flush();
    });
    sent.resolve(request);
    [messages, sent] = [[], Promise.withResolvers<void>()];
  };
  return {
    async send(seq, id) {
      const now = sharedMillis();
      messages.push(messageOf(seq, id, value));
      // After the generator has sent all events that are due.
      if (messages.length === 1) queueMicrotask(flush);
      await sent.promise;
      return now;
    },
    close: () => Promise.all(producers.map((producer) => producer.disconnect())),
  };
}

const writersMax = 8;
const pollMillis = 10;
const pollRowsMax = 500;

/** One transaction per event, for an outbox together with its outbox row. */
async function openWriters(settings: CarrierSourceSettings): Promise<Sender> {
  const { kind, postgresUrl: connectionString, schema, sizes } = settings;
  const queries = peerQueries(schema, sizes);
  const pool = new pg.Pool({ connectionString, max: writersMax, idleTimeoutMillis: 0 });
  const body = Buffer.alloc(sizes.event, 'a');
  const insertMessage = `insert into ${schema}.outbox (seq, id, body) values ($1, $2, $3)`;
  const relay = kind === 'outbox' ? await startRelay(settings) : undefined;
  return {
    async send(seq, id) {
      const client = await pool.connect();
      if (relay !== undefined) await client.query('begin');
      await client.query(queries.insertOne({ seq, id }));
      if (relay !== undefined) {
        await client.query({ name: 'message', text: insertMessage, values: [seq, id, body] });
        await client.query('commit');
        relay.unpublished += 1;
      }
      const now = sharedMillis();
      client.release();
      return now;
    },
    async close() {
      await relay?.stop();
      await pool.end();
    },
  };
}

interface OutboxRow {
  readonly position: string;
  readonly seq: string;
  readonly id: string;
  readonly body: Buffer;
}

/**
 * Polls the outbox, publishes its rows in order, and deletes them. It reads only rows below the oldest
 * running transaction (`pg_snapshot_xmin`), because transactions can commit in another order than they began.
 */
async function startRelay({ postgresUrl, schema, brokers, topic }: CarrierSourceSettings) {
  const client = new pg.Client({ connectionString: postgresUrl });
  await client.connect();
  await client.query(`
    create table ${schema}.outbox (
      position bigint generated always as identity primary key,
      xid xid8 not null default pg_current_xact_id(),
      seq bigint not null,
      id text not null,
      body bytea not null
    );
    create index on ${schema}.outbox (xid, position)`);
  const producer = openKafka({ brokers }).producer();
  await producer.connect();
  const select = `
    select position, seq, id, body from ${schema}.outbox
    where xid < pg_snapshot_xmin(pg_current_snapshot()) order by xid, position limit ${pollRowsMax}`;
  const remove = `delete from ${schema}.outbox where position = any ($1::bigint[])`;
  let isStopped = false;
  // While it is 0, polling would only disturb other contenders.
  const relay = { unpublished: 0 };
  const poll = async (): Promise<void> => {
    while (!isStopped) {
      const { rows } =
        relay.unpublished > 0
          ? await client.query<OutboxRow>({ name: 'select', text: select })
          : { rows: [] };
      if (rows.length > 0) {
        relay.unpublished -= rows.length;
        const messages = rows.map(({ seq, id, body }) => messageOf(Number(seq), id, body));
        await producer.send({ topic, acks: -1, messages });
        await client.query({ name: 'remove', text: remove, values: [rows.map(({ position }) => position)] });
      }
      if (rows.length < pollRowsMax) await new Promise((resolve) => setTimeout(resolve, pollMillis));
    }
  };
  const polling = poll();
  return Object.assign(relay, {
    async stop() {
      isStopped = true;
      await polling;
      await producer.disconnect();
      await client.end();
    },
  });
}

serveContender(openCarrierSource);
