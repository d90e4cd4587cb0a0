import { Agent } from 'node:http';
import { errorCatalogue } from '@atoll/api/error-catalogue.js';
import { connectAtoll } from '@atoll/client';
import { raisePriority, serveContender } from '../contender.js';
import type schema from '../region/entity-types.js';
import type { Load } from './generator.js';
import { sendHttp } from './http-request.js';
import { SingleWrites } from './single-writes.js';
import { watchArrivals, type ArrivalTable } from './watch-arrivals.js';

interface ProxySettings {
  readonly region: string;
  /** `host:port` of the region's HTTP server. */
  readonly http: string;
  readonly connectionsMax: number;
  /** With it, `run` also measures the lag of each write. */
  readonly arrivals?: ArrivalTable;
  readonly hasPriority?: boolean;
}

/** Sends single writes over HTTP as a proxy does: on a new connection whenever none is free. */
export async function openProxyProcess(settings: ProxySettings) {
  const { region, http, connectionsMax, arrivals, hasPriority = false } = settings;
  if (hasPriority) raisePriority();
  // With a timeout, it closes idle connections before the server does.
  const agent = new Agent({
    keepAlive: true,
    maxSockets: connectionsMax,
    maxFreeSockets: connectionsMax,
    timeout: 30_000,
  });
  const writes = new SingleWrites(async (id, value) => {
    const url = `http://${http}/v1/entities/document/${id}/changes`;
    const body = { operations: [{ field: 'body', op: 'set', value }] };
    const status = await sendHttp(agent, url, { method: 'POST', body }).catch(
      (error: unknown) => (error as NodeJS.ErrnoException).code,
    );
    if (status === 200) return { count: 1 };
    return {
      count: 0,
      errors: [status === errorCatalogue.overloaded.httpStatus ? 'overloaded' : String(status)],
    };
  });
  const watcher = arrivals && (await watchArrivals(arrivals, (number) => writes.recordArrival(number)));
  const atoll = connectAtoll<typeof schema>({
    regions: { [region]: `http://${http}` },
    nearest: region,
    direct: false,
  });
  const ofClient = new SingleWrites(async (id, value) => {
    await atoll.session().document.change(id, { field: 'body', op: 'set', value });
    return { count: 1 };
  });
  return {
    run: (load: Load) => (watcher === undefined ? writes.run(load) : writes.runAndFollow(load)),
    /** The same writes through the client library, which gives each a mutation id. */
    runClient: (load: Load) => ofClient.run(load),
    async close(): Promise<void> {
      agent.destroy();
      atoll.close();
      await watcher?.end();
    },
  };
}

serveContender(openProxyProcess);
