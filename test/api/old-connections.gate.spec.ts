import { randomUUID } from 'node:crypto';
import { afterEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { RequestRejected, type AtollClient, type Problem } from '@atoll/client';
import { createRegionClient } from '@atoll/client/admin';
import { apiSchema } from './schema.js';
import { useTwoRegions } from './two-regions.js';

const { client, doors, everywhere, regionOf } = useTwoRegions(apiSchema);
afterEach(() => void (doors.us.onConnection = undefined));

const view = (atoll: AtollClient<typeof apiSchema>, id: string = randomUUID()) =>
  atoll.session().cart.update(id, { views: { increment: 1 } });
const times = <T>(length: number, call: () => Promise<T>) => Promise.all(Array.from({ length }, call));

/** A client with several idle connections to us. */
async function connected() {
  const atoll = client('us', { connectMillis: 60_000 });
  // Barriers share no request.
  await times(4, () => atoll.barrier());
  return atoll;
}

/** As after a suspension: no timer has run, and the monotonic clock has not moved. */
const skipWallClock = () => vi.setSystemTime(Date.now() + 5_000);

describe('after a NAT has forgotten the connections', () => {
  it.each([1, 40])('stores %i concurrent writes once, in the nearest region', async (count) => {
    const [atoll, id] = [await connected(), randomUUID()];
    doors.us.resetOpenConnectionsOnUse();
    for (const { region } of await times(count, () => view(atoll, id))) expect(region).toBe('us');
    expect(await everywhere(async ({ cart }) => (await cart.read(id)).value?.views)).toEqual([count, count]);
  });

  it('reports an item as sold out', async () => {
    const [atoll, id] = [await connected(), randomUUID()];
    await atoll.session().stock.update(id, { units: { increment: 1 } });
    doors.us.resetOpenConnectionsOnUse();
    const sale = atoll.session().stock.update(id, { units: { spend: 2 } });
    await expect(sale).rejects.toMatchObject({ code: 'insufficient_escrow' });
  });

  it('does not report a plain rejection if the retry is refused before the region looks for the first attempt', async () => {
    const atoll = await connected();
    const { change } = regionOf(atoll, 'us');
    const denial = { code: 'permission_denied', detail: 'no', retryable: false, region: 'us' } as Problem;
    regionOf(atoll, 'us').change = async (...call) => {
      regionOf(atoll, 'us').change = () => Promise.reject(new RequestRejected(denial));
      return change(...call);
    };
    doors.us.resetOpenConnectionsOnUse();
    await expect(view(atoll)).rejects.toThrow('it is unknown whether us executed the request');
  });

  it('counts the first attempt as possibly stored, and leaves a region that stays away', async () => {
    const [atoll, id] = [await connected(), randomUUID()];
    await atoll.session().stock.update(id, { units: { increment: 1 } });
    doors.us.resetOpenConnectionsOnUse();
    doors.us.refuseNewConnections();
    const sale = atoll.session().stock.update(id, { units: { spend: 2 } });
    await expect(sale).rejects.toThrow('it is unknown whether us executed the request');
    expect((await view(atoll)).region).toBe('eu');
  });
});

describe('after a firewall has begun to drop the packets of the connections', () => {
  it('uses none that is old by the wall clock', async () => {
    const atoll = await connected();
    let droppedBytes = 0;
    doors.us.stallOpenConnections((bytes) => (droppedBytes += bytes));
    skipWallClock();
    for (const { region } of await times(40, () => view(atoll))) expect(region).toBe('us');
    expect(droppedBytes).toBe(0);
  });

  it('uses no old one for an admin call', async () => {
    const admin = createRegionClient({ region: 'us', url: doors.us.url });
    onTestFinished(() => admin.close());
    await admin.barrier();
    doors.us.stallOpenConnections();
    skipWallClock();
    await expect(admin.barrier()).resolves.toBeTypeOf('string');
  });

  it('retries a call on a young one in the same region', async () => {
    const atoll = await connected();
    doors.us.stallOpenConnections();
    expect((await view(atoll)).region).toBe('us');
  });
});

it('does not fail over during a handshake that takes much longer than a call', async () => {
  doors.us.onConnection = (socket) => {
    socket.pause();
    setTimeout(() => socket.resume(), 1_200);
  };
  const atoll = client('us');
  await vi.waitUntil(async () => (await atoll.isReady()) && (await view(atoll)).region === 'us', 10_000);
  await view(atoll);
  skipWallClock();
  expect((await view(atoll)).region).toBe('us');
});
