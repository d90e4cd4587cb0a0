/** Runs handlers of a service as requests with idempotency keys, and collects the ids of their writes. */
import { expect, onTestFinished, vi } from 'vitest';
import { connectAtoll, type Session } from '@atoll/client';
import { OperatingError } from '@atoll/core/errors.js';
import { decodeEvent } from '@atoll/core/events/event-codec.js';
import type { RegionProcess } from '@atoll/engine/region/region-process.js';
import { joinResult } from '@atoll/region/writes/result-shares.js';
import type { Atoll } from '@atoll/schema';
import { MemoryApiServers } from '../api/memory-api-servers.js';
import { like } from './example-data.js';
import type schema from './schema.js';

export type ExampleSession = Session<typeof schema>;

/** What goes wrong around a handler. */
export interface Faults {
  /** Until `call` ends, each write times out. If only its `response` is lost, the region has stored it. */
  lose<T>(lost: 'request' | 'response', call: () => Promise<T>): Promise<T>;
  /** The session of the next attempt of the same request. */
  nextAttempt(): ExampleSession;
}

export type Handlers = Readonly<Record<string, (session: ExampleSession, faults: Faults) => unknown>>;

export const units = (id: string, by = 1) => ({ type: 'stock', id, field: 'units', by }) as const;
export const reserved = { ...units('a'), forMillis: 86_400_000 };
export const declined = { work: () => Promise.reject(new Error('declined')), isRejection: () => true };
export const compensate = async () => undefined;
export const codeOf = (error: { readonly code?: string }) => error.code ?? 'declined';

/** Work with steps of its own. */
export const innerSteps = (session: ExampleSession) => ({
  async work() {
    await session.item.change('1', [like]);
    return [session.newId(), session.headersFor('pay')['idempotency-key']];
  },
  isRejection: () => false,
});

/** The record of the secret of `uniqueAccounts`. No retry depends on it, and it has a fixture of its own. */
export const secretRecordId = 'users:secret.account';

export const uniqueAccounts = (session: ExampleSession) =>
  session.unique({
    type: 'account',
    fields: ['email'],
    claims: 'claim',
    prefix: 'users:',
    secret: 's'.repeat(32),
  });

/**
 * Runs each handler as a request, and returns its result and what a retry finds of its writes. `notStored`
 * has the ids of the writes that were lost or rejected: the next attempt may store them.
 *
 * @param timeoutMillis how long the client retries a lost write
 */
export async function runRequests(
  declared: Atoll,
  handlers: Handlers,
  timeoutMillis = 60_000,
): Promise<Record<string, unknown>> {
  const servers = await MemoryApiServers.ofDeployment('default', declared, ['us']);
  const regions = { us: (await servers.listen('us')).base };
  const atoll = connectAtoll<typeof schema>({ regions, nearest: 'us', timeoutMillis });
  // Writes without a purpose cause warnings.
  const warn = vi.spyOn(process, 'emitWarning').mockReturnValue();
  onTestFinished(async () => {
    warn.mockRestore();
    atoll.close();
    await servers.stop();
  });
  await expect.poll(() => servers.at('us').health.isReady()).toBe(true);
  const { sentIds, lose } = interceptWrites(servers.at('us').process);
  const writesOf = (key: string) =>
    servers.databases
      .get('us')!
      .shards.flatMap(({ events }) => [...events.values()].flat())
      .map(({ bytes }) => decodeEvent(Buffer.from(bytes).toString())!)
      .filter(({ mutation }) => mutation?.id.startsWith(`${key}.`));
  const requests: Record<string, unknown> = {};
  for (const [name, handle] of Object.entries(handlers)) {
    const key = name.replaceAll(' ', '-');
    const nextAttempt = () => atoll.session({ request: { key, user: 'ada', content: null } });
    sentIds.clear();
    const result = await handle(nextAttempt(), { lose, nextAttempt });
    const events = writesOf(key);
    const writes = events
      .filter(({ entity }) => entity.id !== secretRecordId)
      .map(({ entity, mutation, note = '', resultShare }) => {
        const ofCommand = events.filter((event) => event.mutation?.id === mutation?.id);
        const stored = resultShare ? joinResult(ofCommand.map((event) => event.resultShare!)) : '';
        // The message of an error can change.
        const detail = note.replace(/^([^:]+: \w+: ).*/s, '$1') + stored;
        return `${entity.type}/${entity.id} ${mutation?.id} ${mutation?.digest} ${detail}`.trim();
      });
    const notStored = [...sentIds].filter((id) => events.every(({ mutation }) => mutation?.id !== id));
    requests[name] = { result: result ?? null, writes: writes.sort(), notStored: notStored.sort() };
  }
  return requests;
}

/** The faults are in the region, so that these tests do not depend on the inner parts of the client. */
function interceptWrites({
  commands,
}: RegionProcess): Pick<Faults, 'lose'> & { readonly sentIds: Set<string> } {
  const sentIds = new Set<string>();
  const handle = commands.handle.bind(commands);
  let loss: 'request' | 'response' | undefined;
  commands.handle = async (command, ...rest) => {
    const lost = loss;
    if (command.mutationId !== undefined) sentIds.add(command.mutationId);
    if (lost === undefined) return handle(command, ...rest);
    if (lost === 'response') await handle(command, ...rest);
    throw new OperatingError('deadline_exceeded', `The ${lost} was lost.`);
  };
  return {
    sentIds,
    lose(lost, call) {
      loss = lost;
      return call().finally(() => (loss = undefined));
    },
  };
}
