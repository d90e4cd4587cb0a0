import { afterAll, beforeAll, expect, it } from 'vitest';
import { combineRegions } from '@atoll/client/internal';
import { compiledModule } from '../../paths.js';
import { openFaultHarness, type FaultHarness } from '../faults/fault-harness.js';
import { sharedStack } from '../shared-stack.js';
import type schema from './schema.js';

let harness: FaultHarness;
beforeAll(async () => {
  const schema = compiledModule('integration/strong/schema.js');
  harness = await openFaultHarness(sharedStack(), { regions: ['us'], latency: 'none', schema });
}, 120_000);
afterAll(() => harness?.close(), 60_000);

const sessionWithin = (timeoutMillis: number) =>
  combineRegions<typeof schema>([harness.client('us')], { nearest: 'us', timeoutMillis }).session({
    request: { key: 'pay', user: 'ada', content: null },
  });

it('keeps the value of the last write of a retried handler whose first write found its region down', async () => {
  const first = sessionWithin(2_000);
  await harness.kill('us');
  await expect(first.payment.update('1', { state: 'busy' })).rejects.toMatchObject({ retryable: true });
  await harness.restart('us');
  await sessionWithin(60_000).payment.read('1', { consistency: 'strong' });
  // The write in `finally`. If it were stored, the retry would store only 'busy'.
  await expect(first.payment.update('1', { state: 'idle' })).rejects.toThrow(
    /an earlier write of this request/,
  );

  const retry = sessionWithin(60_000);
  for (const state of ['busy', 'idle']) await retry.payment.update('1', { state });
  expect((await retry.payment.read('1', { consistency: 'strong' })).value).toEqual({ state: 'idle' });
});
