import { Agent } from 'node:http';
import { resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import { errorCatalogue } from '@atoll/api/error-catalogue.js';
import type * as ClientLibrary from '@atoll/client';
import type schema from '../region/entity-types.js';
import type { Outcome } from './generator.js';
import { sendHttp, type HttpRequest } from './http-request.js';

/** Plain HTTP, on a new connection whenever none is free. */
interface HttpSettings {
  /** `host:port` of the server. */
  readonly http: string;
  readonly connectionsMax: number;
}

/** `@atoll/client`, with a new session for each call. */
export interface ClientSettings {
  /** The root of the built checkout whose client library is used. */
  readonly root: string;
  /** Number of separate clients, which take turns. */
  readonly clients: number;
  readonly options: ClientLibrary.AtollOptions;
}

export type SenderSettings = HttpSettings | ClientSettings;

/** One way to write and read a document. */
interface Sender {
  readonly write: (id: string, body: string) => Promise<Outcome>;
  readonly read: (id: string) => Promise<Outcome>;
  readonly close: () => void;
}

export function openSender(settings: SenderSettings): Promise<Sender> {
  return 'http' in settings ? Promise.resolve(openHttp(settings)) : openClients(settings);
}

function openHttp({ http, connectionsMax }: HttpSettings): Sender {
  // With a timeout, it closes idle connections before the server does.
  const agent = new Agent({
    keepAlive: true,
    maxSockets: connectionsMax,
    maxFreeSockets: connectionsMax,
    timeout: 30_000,
  });
  const send = async (path: string, request: HttpRequest): Promise<Outcome> => {
    const status = await sendHttp(agent, `http://${http}/v1/entities/document/${path}`, request).catch(
      (error: unknown) => (error as NodeJS.ErrnoException).code,
    );
    if (status === 200) return { count: 1 };
    return {
      count: 0,
      errors: [status === errorCatalogue.overloaded.httpStatus ? 'overloaded' : String(status)],
    };
  };
  return {
    write: (id, value) =>
      send(`${id}/changes`, { method: 'POST', body: { operations: [{ field: 'body', op: 'set', value }] } }),
    read: (id) => send(id, { method: 'GET' }),
    close: () => agent.destroy(),
  };
}

async function openClients({ root, clients: length, options }: ClientSettings): Promise<Sender> {
  const library = pathToFileURL(resolve(root, 'libs', 'client', 'dist', 'index.js'));
  const { AtollError, connectAtoll } = (await import(library.href)) as typeof ClientLibrary;
  const clients = Array.from({ length }, () => connectAtoll<typeof schema>(options));
  let turn = 0;
  const nextDocuments = () => (clients[turn++ % length] as (typeof clients)[number]).session().document;
  const outcomeOf = (call: Promise<unknown>): Promise<Outcome> =>
    call.then(
      () => ({ count: 1 }),
      (error: unknown) => {
        if (error instanceof AtollError) return { count: 0, errors: [error.code] };
        throw error;
      },
    );
  return {
    write: (id, value) => outcomeOf(nextDocuments().change(id, { field: 'body', op: 'set', value })),
    read: (id) => outcomeOf(nextDocuments().read(id)),
    close() {
      for (const client of clients) client.close();
    },
  };
}
