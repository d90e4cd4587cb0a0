import { expect, it } from 'vitest';
import { eventual } from '@atoll/core/sessions/level.js';
import type { RequestContext } from '@atoll/region/operations/request-context.js';
import { readCall } from '@atoll/region/operations/call.js';
import { MemoryWorld } from '../simulation/harness/memory-world.js';
import { buildControllers } from './build-controllers.js';

const request: RequestContext = { requestId: '1', level: eventual, acks: undefined, maxWaitMillis: 1_000 };
const ids = Array.from({ length: 20 }, (_, index) => String(index));

it('a request signs one session token, however many entities it reads or changes', async () => {
  let signed = 0;
  const world = await MemoryWorld.started({
    regions: ['us', 'eu'],
    observe(_region, ports) {
      const { tokenAuth } = ports;
      const sign = (text: string): string => {
        signed += 1;
        return tokenAuth.sign(text);
      };
      return { ...ports, tokenAuth: { ...tokenAuth, sign } };
    },
  });
  const { handlers } = buildControllers(world.region('us'), ['us', 'eu']);
  const signedBy = async (work: Promise<unknown>): Promise<number> => {
    signed = 0;
    await world.run(work);
    return signed;
  };
  const operations = [{ field: 'count', op: 'increment', by: 1 }];
  const changes = ids.map((id) => ({ type: 'likes', id, kind: 'update' as const, operations }));
  expect(await signedBy(handlers.execute(readCall('Batch', request, { body: { changes } })))).toBe(1);
  const many = readCall('GetEntities', request, { path: { type: 'likes' }, body: { ids } });
  expect(await signedBy(handlers.execute(many))).toBe(1);
  const one = readCall('GetEntity', request, { path: { type: 'likes', id: '1' }, query: {} });
  expect(await signedBy(handlers.execute(one))).toBe(1);
});
