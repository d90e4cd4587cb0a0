import { setTimeout as sleep } from 'node:timers/promises';
import { readHealth, type RegionClient } from '@atoll/client/admin';
import type { LagSample } from './measure.js';
import type { RegionsState } from './phases.js';

/** A problem that a region began to report, or that it does not respond. */
interface Detection {
  readonly atMillis: number;
  readonly problem: string;
}

export interface HealthMonitor {
  readonly regions: readonly string[];
  readonly lags: readonly LagSample[];
  readonly detections: readonly Detection[];
  latest(): RegionsState;
  stop(): void;
}

/** A health request costs as much as several writes. So the pause is a multiple of its duration, and a busy region gets fewer. */
const pause = { timesDuration: 20, millisMin: 250, millisMax: 2_000 };
/** A later response counts as none. A healthy region can need a second, because it asks a region that has just been partitioned. */
const responseMillisMax = 1_500;

/**
 * Asks every region for its problems, and how many of its events each other region has not confirmed. This also works while a
 * region is partitioned.
 */
export function monitorHealth(regions: readonly RegionClient[]): HealthMonitor {
  const lags: LagSample[] = [];
  const detections: Detection[] = [];
  /** The number of events that each region has not confirmed, by the region that reported it. */
  const unconfirmed = new Map<string, Map<string, number>>(regions.map(({ region }) => [region, new Map()]));
  const states = new Map<string, RegionsState>();
  let isRunning = true;
  const watch = async (source: RegionClient): Promise<void> => {
    let known: readonly string[] = [];
    while (isRunning) {
      const sentMillis = performance.now();
      const { contact, state, links } = await healthOf(source);
      const atMillis = performance.now();
      const problems = [...contact, ...state];
      for (const problem of problems) if (!known.includes(problem)) detections.push({ atMillis, problem });
      known = problems;
      const behind = links
        .filter(({ removed }) => !removed)
        .flatMap(({ behindHere, behindThere }) => [behindHere ?? 0, behindThere ?? 0]);
      states.set(source.region, { problems, backlog: Math.max(0, ...behind) });
      for (const [region, bySource] of unconfirmed) {
        const link = links.find((one) => one.region === region);
        if (link === undefined || link.behindThere === null) {
          bySource.delete(source.region);
          continue;
        }
        bySource.set(source.region, link.behindThere);
        const events = [...bySource.values()].reduce((sum, one) => sum + one, 0);
        lags.push({ region, atMillis, events });
      }
      const pauseMillis = Math.min(pause.millisMax, (atMillis - sentMillis) * pause.timesDuration);
      await sleep(Math.max(pause.millisMin, pauseMillis), undefined, { ref: false });
    }
  };
  for (const region of regions) void watch(region);
  return {
    regions: regions.map(({ region }) => region),
    lags,
    detections,
    latest: () => ({
      problems: [...states.values()].flatMap(({ problems }) => problems),
      backlog: Math.max(0, ...[...states.values()].map(({ backlog }) => backlog)),
    }),
    stop() {
      isRunning = false;
    },
  };
}

async function healthOf(source: RegionClient): ReturnType<typeof readHealth> {
  const silent = { contact: [`${source.region} does not respond`], state: [], links: [] };
  return Promise.race([
    readHealth(source).catch((error: unknown) => ({
      ...silent,
      contact: [`${source.region} responds with an error: ${String(error)}`],
    })),
    sleep(responseMillisMax, silent, { ref: false }),
  ]);
}
