import fastify from 'fastify';
import pg from 'pg';
import { serveContender } from '../contender.js';
import { documentLoad } from '../load/documents.js';
import { indexedValues, orderId, pageOrders } from '../load/orders.js';

export interface PlainHandlerSettings {
  readonly postgresUrl: string;
}

const connectionsMax = 16;

const tables = `
  create schema plain;
  create table plain.document (id text primary key, version bigint not null, value jsonb not null) with (fillfactor = 70);
  create table plain.event (seq bigint generated always as identity primary key, id text not null, value jsonb not null);
  create table plain.outbox (seq bigint generated always as identity primary key, id text not null, value jsonb not null);
  create table plain.purchase (id text primary key, body text, customer text, status text, "placedAt" bigint);
  create index on plain.purchase (customer, "placedAt", id)`;

const page = `select * from plain.purchase where customer = $1 order by "placedAt" desc, id desc limit ${pageOrders}`;

const write = `
  with event as (insert into plain.event (id, value) values ($1, $2) returning seq),
    outbox as (insert into plain.outbox (id, value) values ($1, $2))
  insert into plain.document (id, version, value) select $1, seq, $2 from event
  on conflict (id) do update set version = excluded.version, value = excluded.value
  returning version`;

/** A service without replication: Fastify and `pg`, one prepared statement per request. */
export async function openPlainHandler({ postgresUrl }: PlainHandlerSettings) {
  const pool = new pg.Pool({ connectionString: postgresUrl, max: connectionsMax });
  await pool.query(tables);
  const app = fastify();
  app.get<{ Params: { id: string } }>('/documents/:id', async ({ params: { id } }, reply) => {
    const text = 'select version, value from plain.document where id = $1';
    const { rows } = await pool.query({ name: 'read', text, values: [id] });
    return rows[0] ?? reply.code(404).send({ error: 'not found' });
  });
  app.post<{ Params: { id: string } }>('/documents/:id', async ({ params: { id }, body }) => {
    const { rows } = await pool.query({ name: 'write', text: write, values: [id, JSON.stringify(body)] });
    return rows[0];
  });
  app.post<{ Body: { customer: string } }>('/orders/query', async ({ body }) => {
    const { rows } = await pool.query({ name: 'page', text: page, values: [body.customer] });
    return rows;
  });
  const url = await app.listen({ host: '127.0.0.1', port: 0 });
  return {
    url: () => Promise.resolve(url),
    async fillOrders({ orders }: { readonly orders: number }): Promise<void> {
      const load = documentLoad(orders);
      const rows = Array.from({ length: orders }, (_, rank) => ({
        id: orderId(rank),
        body: load.nextBody(),
        ...indexedValues(rank, orders),
      }));
      const insert =
        'insert into plain.purchase select * from json_populate_recordset(null::plain.purchase, $1)';
      await pool.query(insert, [JSON.stringify(rows)]);
      await pool.query('analyze plain.purchase');
    },
    async close() {
      app.server.closeAllConnections();
      await app.close();
      await pool.end();
    },
  };
}

serveContender(openPlainHandler);
