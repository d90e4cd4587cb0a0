import { describe, expect, it, vi } from 'vitest';
import { AtollError } from '@atoll/client';
import { addWinsSet, defineAtoll, entity } from '@atoll/schema';
import { useTwoRegions } from './two-regions.js';

const schema = defineAtoll({ entities: { cart: entity({ fields: { items: addWinsSet() } }) } });
// The least that a service needs to write.
const { client, doors, servers, regionOf } = useTwoRegions(schema, [
  { name: 'shop', token: 'token-of-the-shop', role: 'write', types: { cart: 'write' } },
]);

/** A client that has written in us while eu was down. Now eu serves again, and is still cut off from us. */
async function failedOverClient() {
  const atoll = client('eu', { connectMillis: 30_000 });
  servers.cut();
  await doors.eu.close();
  await atoll.session().cart.update('1', { items: { add: ['tea'] } });
  await doors.eu.open();
  const eu = regionOf(atoll, 'eu');
  const asked = vi.spyOn(eu, 'awaitBarrier');
  const nextRegion = async () => (await atoll.session().cart.read('1')).region;
  return {
    atoll,
    asked,
    nextRegion,
    /** Expects that calls go to us until the client has asked eu so often whether it has caught up. */
    async expectToStay(times: number): Promise<void> {
      const regions = new Set<string>();
      const isDone = async () =>
        regions.add(await nextRegion()).has('eu') || asked.mock.calls.length >= times;
      await vi.waitUntil(isDone, poll);
      expect([...regions]).toEqual(['us']);
    },
  };
}

const poll = { interval: 20, timeout: 30_000 };

describe('a client whose nearest region serves again', { timeout: 60_000 }, () => {
  it('returns only when that region has caught up', async () => {
    const { atoll, nextRegion, expectToStay } = await failedOverClient();
    await expectToStay(5);
    servers.heal();
    await expect.poll(nextRegion, poll).toBe('eu');
    expect((await atoll.session().cart.read('1')).value).toEqual({ items: ['tea'] });
  });

  it('returns earlier if no other region serves', async () => {
    const { nextRegion, expectToStay } = await failedOverClient();
    await expectToStay(2);
    await doors.us.close();
    expect(await nextRegion()).toBe('eu');
  });

  it('returns although replication always takes seconds', async () => {
    const { atoll, nextRegion } = await failedOverClient();
    servers.delay(2_500);
    servers.heal();
    const write = async () => (await atoll.session().cart.update('1', { items: { add: ['tea'] } })).region;
    await expect.poll(write, poll).toBe('eu');
    servers.delay(5);
    expect(await nextRegion()).toBe('eu');
  });

  it('does not take a failed comparison for a region that has caught up', async () => {
    const { asked, expectToStay } = await failedOverClient();
    asked.mockRejectedValue(new AtollError('overloaded', 'too many calls wait', { retryable: true }));
    await expectToStay(5);
  });

  it('waits for half a minute if a proxy rejects barriers', async () => {
    const { asked, nextRegion, expectToStay } = await failedOverClient();
    asked.mockRejectedValue(new AtollError('permission_denied', 'forbidden', { retryable: false }));
    await expectToStay(25);
    await expect.poll(nextRegion, poll).toBe('eu');
  });
});
