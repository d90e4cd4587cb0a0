import { newMutationId } from '@atoll/client';
import type { Feed, RegionClient } from '@atoll/client/admin';
import { setTimeout as sleep } from 'node:timers/promises';

export interface LagMillis {
  readonly p50: number;
  readonly p99: number;
  readonly p999: number;
  readonly samples: number;
}

/** The lag of each link, with keys such as `us->eu`. */
export type LagByLink = Readonly<Record<string, LagMillis>>;

export interface LagProbe {
  /** Starts writing. */
  begin(): void;
  /** Stops writing, and waits until the other regions have received everything. `begin` continues. */
  pause(): Promise<void>;
  /** Pauses, and returns the measurements. */
  finish(): Promise<LagByLink>;
}

/** Rare enough to be a small part of the load. */
const probeIntervalMillis = 100;
/** Longest wait for the last probes. */
const lastProbeMillisMax = 5_000;

/**
 * Measures how long a write takes until it appears in the change feed of each other region. The time runs from the origin's timestamp,
 * before its commit, to the reader; both use one wall clock, so this works only on one machine.
 */
export async function startLagProbe(regions: readonly RegionClient[], run: string): Promise<LagProbe> {
  const lags = new Map<string, number[]>();
  const writtenBy = new Map<string, number>();
  const received = new Map<string, number>();
  const feeds: Feed[] = [];
  const readings: Promise<void>[] = [];
  const measure = async (reader: string, feed: Feed): Promise<void> => {
    for await (const notification of feed) {
      const origin = notification.id.split('.')[0] ?? '';
      if (notification.id !== `${origin}.${run}` || origin === reader) continue;
      const link = `${origin}->${reader}`;
      const lag = Date.now() - notification.time.wallMillis;
      const measured = lags.get(link);
      if (measured) measured.push(lag);
      else lags.set(link, [lag]);
      received.set(link, Math.max(received.get(link) ?? 0, Number(notification.value?.['beat'] ?? 0)));
    }
  };
  for (const reader of regions) {
    const feed = await reader.changes({ type: 'probe' });
    feeds.push(feed);
    const reading = measure(reader.region, feed);
    // `finish` reports the error.
    reading.catch(() => undefined);
    readings.push(reading);
  }
  let isWriting = false;
  let writers: readonly Promise<void>[] = [];
  const write = async (client: RegionClient): Promise<void> => {
    const entity = { type: 'probe', id: `${client.region}.${run}` };
    for (let beat = (writtenBy.get(client.region) ?? 0) + 1; isWriting; beat += 1) {
      const operations = [{ field: 'beat', op: 'raise', value: beat }];
      const written = await client
        .change(entity, { operations }, { mutationId: newMutationId(client.region) })
        .catch(() => undefined);
      if (written) writtenBy.set(client.region, beat);
      await sleep(probeIntervalMillis);
    }
  };
  const allReceived = (): boolean =>
    regions.every((origin) =>
      regions.every((reader) => {
        if (origin === reader) return true;
        return (
          (received.get(`${origin.region}->${reader.region}`) ?? 0) >= (writtenBy.get(origin.region) ?? 0)
        );
      }),
    );
  const pause = async (): Promise<void> => {
    isWriting = false;
    await Promise.all(writers);
    const deadline = performance.now() + lastProbeMillisMax;
    while (!allReceived() && performance.now() < deadline) await sleep(probeIntervalMillis);
  };
  return {
    begin() {
      isWriting = true;
      writers = regions.map(write);
    },
    pause,
    async finish() {
      await pause();
      for (const feed of feeds) feed.stop();
      await Promise.all(readings);
      return Object.fromEntries([...lags].toSorted().map(([link, measured]) => [link, summarize(measured)]));
    },
  };
}

export function summarize(measured: readonly number[]): LagMillis {
  const sorted = measured.toSorted((a, b) => a - b);
  const at = (share: number): number =>
    sorted[Math.min(sorted.length - 1, Math.ceil(share * sorted.length) - 1)] ?? 0;
  return { p50: at(0.5), p99: at(0.99), p999: at(0.999), samples: sorted.length };
}
