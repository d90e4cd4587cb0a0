import { Agent } from 'node:http';
import { errorCatalogue } from '@atoll/api/error-catalogue.js';
import { connectAtoll } from '@atoll/client';
import { serveContender } from '../contender.js';
import type schema from '../region/entity-types.js';
import { sendHttp } from './http-request.js';
import { singleWritesTo } from './single-writes.js';

interface ProxySettings {
  /** The name of the near region. */
  readonly region: string;
  /** `host:port` of the HTTP servers of two regions. */
  readonly near: string;
  readonly far: string;
  readonly connectionsMax: number;
}

/** Sends single writes over HTTP as a proxy does: on a new connection whenever none is free. */
export function openProxyProcess({ region, near, far, connectionsMax }: ProxySettings) {
  // With a timeout, it closes idle connections before the server does.
  const agent = new Agent({
    keepAlive: true,
    maxSockets: connectionsMax,
    maxFreeSockets: connectionsMax,
    timeout: 30_000,
  });
  const urlOf = (address: string, id: string): string => `http://${address}/v1/entities/document/${id}`;
  const hasArrived = async (id: string) => (await sendHttp(agent, urlOf(far, id), { method: 'GET' })) === 200;
  const writes = singleWritesTo({
    async write(id, value) {
      const body = { operations: [{ field: 'body', op: 'set', value }] };
      const status = await sendHttp(agent, `${urlOf(near, id)}/changes`, { method: 'POST', body }).catch(
        (error: unknown) => (error as NodeJS.ErrnoException).code,
      );
      if (status === 200) return { count: 1 };
      return {
        count: 0,
        errors: [status === errorCatalogue.overloaded.httpStatus ? 'overloaded' : String(status)],
      };
    },
    hasArrived,
  });
  const atoll = connectAtoll<typeof schema>({
    regions: { [region]: `http://${near}` },
    nearest: region,
    direct: false,
  });
  const ofClient = singleWritesTo({
    async write(id, value) {
      await atoll.session().document.change(id, { field: 'body', op: 'set', value });
      return { count: 1 };
    },
    hasArrived,
  });
  return Promise.resolve({
    ...writes,
    /** The same writes through the client library, which gives each a mutation id. */
    runClient: ofClient.run,
    close(): Promise<void> {
      agent.destroy();
      atoll.close();
      return Promise.resolve();
    },
  });
}

serveContender(openProxyProcess);
