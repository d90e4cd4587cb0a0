import { expect, it, onTestFinished, vi } from 'vitest';
import { newMutationId } from '@atoll/client';
import { createRegionClient } from '@atoll/client/admin';
import { counter, defineAtoll, entity } from '@atoll/schema';
import { useTwoRegions } from '@atoll/test/api/two-regions.js';
import type { AcknowledgedWrite } from './load.js';
import { findMissingWrites } from './lost-writes.js';

const { doors } = useTwoRegions(
  defineAtoll({ entities: { post: entity({ fields: { likes: counter() } }) } }),
);

it('finds the missing writes although a lookup fails for a moment', async () => {
  const us = createRegionClient({ region: 'us', url: doors.us.url });
  onTestFinished(() => us.close());
  const [stored, lost] = [newMutationId('us'), newMutationId('us')];
  const operations = [{ field: 'likes', op: 'increment', by: 1 }];
  await us.change({ type: 'post', id: '1' }, { operations }, { mutationId: stored });
  const writes = [stored, lost].map((mutationId) => ({ mutationId }) as AcknowledgedWrite);

  await doors.us.close();
  const lookups = vi.spyOn(us, 'writeStatus');
  const missing = findMissingWrites([us], writes).catch((error: unknown) => error);
  await expect.poll(() => lookups.mock.settledResults[0]?.type).toBe('rejected');
  await doors.us.open();
  expect(await missing).toEqual([{ write: writes[1], missingIn: ['us'] }]);
});
