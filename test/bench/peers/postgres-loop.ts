import pg from 'pg';
import { serveContender } from '../contender.js';
import { documentId, documentLoad } from '../load/documents.js';
import { closedLoop, type LoopResult } from '../load/loops.js';
import { peerQueries, sessionSettings, type RowSizes } from './tables.js';

export interface PostgresLoopSettings {
  readonly postgresUrl: string;
  readonly schema: string;
  /**
   * - `batch`: one statement per batch, without mutation ids, cursors and fence. The upper bound for any
   *   event store.
   * - `row`: one transaction per command, with its mutation id. What one would build first.
   * - `select`: reads from Atoll's entity table by primary key.
   */
  readonly operation: 'batch' | 'row' | 'select';
  readonly sizes?: RowSizes;
  /** Number of documents. */
  readonly documents?: number;
}

export interface PostgresLoop {
  readonly connections: number;
  readonly seconds: number;
  /** Events per statement, for the operation `batch`. */
  readonly batch?: number;
}

/** Statements on plain `pg` connections, one at a time per connection. */
export async function openPostgresLoop(settings: PostgresLoopSettings) {
  const { postgresUrl, schema, operation, sizes = { event: 0, state: 0, value: 0 }, documents } = settings;
  const queries = peerQueries(schema, sizes);
  const load = documentLoad(documents);
  const clients: pg.Client[] = [];
  const connect = async (): Promise<void> => {
    const client = new pg.Client({ connectionString: postgresUrl });
    await client.connect();
    await client.query(sessionSettings);
    clients.push(client);
  };
  await connect();
  let seq = 0;

  const run = async (client: pg.Client, nextId: () => string, batch: number): Promise<void> => {
    switch (operation) {
      case 'batch': {
        const rows = Array.from({ length: batch }, () => ({ seq: (seq += 1), id: nextId() }));
        await client.query(queries.insertMany(rows));
        return;
      }
      case 'row':
        await client.query(queries.insertRecorded({ seq: (seq += 1), id: documentId(load.nextRank()) }));
        return;
      case 'select': {
        const id = documentId((seq += 1) % (documents ?? 1));
        const text = 'select state, value from atoll.entity where type = $1 and id = $2';
        const { rowCount } = await client.query({ name: 'select', text, values: ['document', id] });
        if (rowCount !== 1) throw new Error(`${id} does not exist`);
      }
    }
  };

  return {
    async run({ connections, seconds, batch = 1 }: PostgresLoop): Promise<LoopResult> {
      while (clients.length < connections) await connect();
      const result = await closedLoop({ inFlight: connections, seconds }, (worker) => {
        /** Each connection has its own documents: two would wait for each other's row locks. */
        const nextId = (): string => {
          for (;;) {
            const rank = load.nextRank();
            if (rank % connections === worker) return documentId(rank);
          }
        };
        return run(clients[worker] as pg.Client, nextId, batch);
      });
      return { ...result, count: result.count * batch };
    },
    close: async () => void (await Promise.all(clients.map((client) => client.end()))),
  };
}

serveContender(openPostgresLoop);
