import { randomUUID } from 'node:crypto';
import { z } from 'zod';
import { newMutationId, NoResponse, type Session } from '@atoll/client';
import {
  addWinsMap,
  addWinsSet,
  boundedCounter,
  counter,
  defineAtoll,
  entity,
  lastWriterWins,
} from '@atoll/schema';
import signUps from './sign-up-schema.js';
import { useTwoRegions } from './two-regions.js';

const schema = defineAtoll({
  entities: {
    ...signUps.entities,
    item: entity({
      fields: {
        sold: counter(),
        label: lastWriterWins(),
        units: boundedCounter({ min: 0 }),
        tags: addWinsSet(z.string()),
        hours: addWinsMap(counter()),
      },
      events: { Sold: z.object({ to: z.string() }) },
    }),
  },
});
export type Shop = Session<typeof schema>;
export const steady = { connectMillis: 60_000 };

/** The fate of a write request: the network loses the request, or its response, or nothing. */
export type Loss = 'request' | 'response' | 'none';

/** Two regions in memory, and requests whose attempts lose some of their writes. */
export function useRetriedRequests() {
  const regions = useTwoRegions(schema);
  const { client, regionOf } = regions;
  const other = () => client('us', steady).session();

  /** Each call of `attempt` is an attempt of one request, in which the client itself retries nothing. */
  async function newRequest() {
    const [id, key] = [`u:${randomUUID()}`, newMutationId('us')];
    await other().item.create(id, { units: { increment: 100 } });
    const attempt = (...losses: Loss[]): Shop => {
      const atoll = client('us', { ...steady, timeoutMillis: -1 });
      const us = regionOf(atoll, 'us');
      for (const method of ['change', 'batch', 'transact'] as const) {
        const send = us[method] as (...call: unknown[]) => Promise<never>;
        us[method] = async (...call: unknown[]) => {
          const loss = losses.shift() ?? 'none';
          if (loss === 'none') return send(...call);
          if (loss === 'response') await send(...call);
          // With the code `unavailable`, the next call would go to eu.
          throw Object.assign(new NoResponse('lost', true), { code: 'deadline_exceeded' });
        };
      }
      return atoll.session({ user: 'ada', request: { key, user: 'ada', content: null } });
    };
    const sell = ({ item }: Shop, increment = 1) => item.update(id, { sold: { increment } });
    const state = async () => {
      const { sold, units } = (await other().item.read(id)).value!;
      return { sold, taken: 100 - units.value };
    };
    return { id, attempt, sell, state, unit: { type: 'item', id, field: 'units', by: 1 } as const };
  }

  return { ...regions, other, newRequest };
}
