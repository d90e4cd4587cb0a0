import { connectAtoll } from '@atoll/client';
import { serveContender } from '../contender.js';
import type schema from '../region/entity-types.js';
import { batchChanges, documentId, documentLoad } from './documents.js';
import { closedLoop, openLoop, type ClosedLoop, type LoopResult, type OpenLoop } from './loops.js';

export interface LibraryLoadSettings {
  readonly region: string;
  readonly url: string;
  /** Instances of the client. Each has up to 64 connections to an address. */
  readonly instances: number;
  /** The option of the client. */
  readonly direct: boolean;
  /** The requests go to this many documents in turn. */
  readonly documents: number;
}

export type LibraryRequest = 'write' | 'read' | 'batch';

/** Sends requests with `@atoll/client`, each in a session of its own, as a service does. Results count changes and reads. */
export function openLibraryLoad({ region, url, instances, direct, documents }: LibraryLoadSettings) {
  const { nextBody } = documentLoad(1);
  // A busy machine must not pass for a process that hangs.
  const patience = { connectMillis: 10_000, timeoutMillis: 60_000 };
  const clients = Array.from({ length: instances }, () =>
    connectAtoll<typeof schema>({ regions: { [region]: url }, nearest: region, direct, ...patience }),
  );
  let turn = 0;
  const nextId = (): string => documentId(turn++ % documents);
  const setBody = () => ({ field: 'body', op: 'set', value: nextBody() }) as const;

  async function send(kind: LibraryRequest, worker: number): Promise<unknown> {
    const session = clients[worker % instances]!.session();
    if (kind === 'read') return session.document.read(nextId());
    if (kind === 'write') return session.document.change(nextId(), setBody());
    const changes = Array.from(
      { length: batchChanges },
      () => ({ type: 'document', id: nextId(), change: setBody() }) as const,
    );
    for (const outcome of await session.batch(changes)) if (!outcome.ok) throw outcome.error;
    return undefined;
  }

  return Promise.resolve({
    /** `countMax` counts changes too. */
    async run({
      kind,
      countMax = Infinity,
      ...loop
    }: ClosedLoop & { readonly kind: LibraryRequest }): Promise<LoopResult> {
      const each = kind === 'batch' ? batchChanges : 1;
      const result = await closedLoop({ ...loop, countMax: countMax / each }, (worker) => send(kind, worker));
      return { ...result, count: result.count * each };
    },

    async runAtRate({ kind, ...loop }: OpenLoop & { readonly kind: 'write' | 'read' }) {
      const requests: Promise<boolean>[] = [];
      const start = (): void =>
        void requests.push(
          send(kind, requests.length).then(
            () => true,
            () => false,
          ),
        );
      await openLoop(loop, { start });
      const count = (await Promise.all(requests)).filter(Boolean).length;
      return { count, seconds: loop.seconds, failed: requests.length - count };
    },

    close() {
      for (const client of clients) client.close();
      return Promise.resolve();
    },
  });
}

serveContender(openLibraryLoad);
