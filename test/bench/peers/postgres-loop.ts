import pg from 'pg';
import { serveContender } from '../contender.js';
import { documentId, documentLoad } from '../load/documents.js';
import { generateLoad, type LoadResult } from '../load/generator.js';
import { peerQueries, sessionSettings, type RowSizes } from './tables.js';

export interface PostgresLoopSettings {
  readonly postgresUrl: string;
  readonly schema: string;
  /**
   * - `batch`: one statement per batch, without mutation ids, cursors and fence. The upper bound for any
   *   event store.
   * - `row`: one transaction per command, with its mutation id. What one would build first.
   */
  readonly operation: 'batch' | 'row';
  readonly sizes: RowSizes;
}

export interface PostgresLoop {
  readonly connections: number;
  readonly seconds: number;
  /** Events per statement, for the operation `batch`. */
  readonly batch?: number;
}

/** Statements on plain `pg` connections, one at a time per connection. */
export async function openPostgresLoop(settings: PostgresLoopSettings) {
  const { postgresUrl, schema, operation, sizes } = settings;
  const queries = peerQueries(schema, sizes);
  const load = documentLoad();
  const clients: pg.Client[] = [];
  const connect = async (): Promise<void> => {
    const client = new pg.Client({ connectionString: postgresUrl });
    await client.connect();
    await client.query(sessionSettings);
    clients.push(client);
  };
  await connect();
  let seq = 0;

  /** Each connection has its own documents: two batches would wait for each other's row locks. */
  const nextIdOf = (worker: number, connections: number): string => {
    for (;;) {
      const rank = load.nextRank();
      if (rank % connections === worker) return documentId(rank);
    }
  };

  return {
    async run({ connections, seconds, batch = 1 }: PostgresLoop): Promise<LoadResult> {
      while (clients.length < connections) await connect();
      return generateLoad({ inFlight: connections, seconds }, async (_, worker) => {
        const ownRow = () => ({ seq: (seq += 1), id: nextIdOf(worker, connections) });
        const statement =
          operation === 'batch'
            ? queries.insertMany(Array.from({ length: batch }, ownRow))
            : queries.insertRecorded({ seq: (seq += 1), id: documentId(load.nextRank()) });
        await (clients[worker] as pg.Client).query(statement);
        return { count: batch };
      });
    },
    close: async () => void (await Promise.all(clients.map((client) => client.end()))),
  };
}

serveContender(openPostgresLoop);
