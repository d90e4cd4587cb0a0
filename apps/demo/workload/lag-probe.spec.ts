import { expect, it } from 'vitest';
import type { ChangeNotification } from '@atoll/api/types.js';
import type { RegionClient } from '@atoll/client/admin';
import { startLagProbe } from './lag-probe.js';

interface Beat {
  readonly operations: readonly { readonly value: number }[];
}

/** Two regions. Each receives the writes of the other one a moment later. */
function connectedRegions() {
  const feeds: WritableStreamDefaultWriter<ChangeNotification>[] = [];
  const counts = { written: 0, received: 0 };
  const clients = ['us', 'eu'].map((region) => {
    const client = {
      region,
      changes() {
        const { readable, writable } = new TransformStream<ChangeNotification>({}, { highWaterMark: 10 });
        const feed = writable.getWriter();
        feeds.push(feed);
        return Promise.resolve({ stop: () => feed.close(), [Symbol.asyncIterator]: () => readable.values() });
      },
      change({ id }: { readonly id: string }, { operations }: Beat) {
        counts.written += 1;
        const value = { beat: operations[0]?.value ?? 0 };
        const notification = { id, value, time: { wallMillis: Date.now() } } as unknown as ChangeNotification;
        setTimeout(() => {
          counts.received += 1;
          for (const feed of feeds) void feed.write(notification);
        }, 150);
        return Promise.resolve({});
      },
    };
    return client as unknown as RegionClient;
  });
  return { clients, counts };
}

it('pauses when everything has arrived, so that a partition does not count as lag, and continues', async () => {
  const { clients, counts } = connectedRegions();
  const probe = await startLagProbe(clients, 'run');
  probe.begin();
  await probe.pause();
  expect(counts).toEqual({ written: 2, received: 2 });
  probe.begin();
  const lag = await probe.finish();
  expect(Object.entries(lag).map(([link, { samples }]) => [link, samples])).toEqual([
    ['eu->us', 2],
    ['us->eu', 2],
  ]);
});
