import { computed } from '@preact/signals';
import {
  AtollError,
  noResponseOf,
  problemsOf,
  readLastVerification,
  readLinks,
  readShards,
  readTopology,
  readVoters,
  warningsOf,
  withSettingsCompared,
  type HealthProblem,
  type LastVerification,
  type LinkInfo,
  type RecentLag,
  type RegionCalls,
  type ShardInfo,
  type Topology,
} from '@atoll/client/admin';
import { clientOf } from '../cli-requests.js';
import { RegionPoll } from '../region-poll.js';

/** The last status that one region has reported. */
export interface RegionStatus {
  readonly topology: Topology;
  readonly links: readonly LinkInfo[];
  /** The recent lags of the links to this region. */
  readonly lags: readonly RecentLag[];
  /** `undefined` while the database of the region does not respond. */
  readonly shards: ShardCounts | undefined;
  /** The last verification; `undefined` while the database does not respond. */
  readonly verification: LastVerification | undefined;
}

interface ShardCounts {
  /** Strong shards that the region leads; `undefined` while the owner of a shard does not respond. */
  readonly led: number | undefined;
  /** Whether a shard has had an election. A type can become strong before its schema says so. */
  readonly hasElected: boolean;
  readonly all: readonly ShardInfo[];
}

const pauseMillis = 2_000;

/** One request after another: a browser opens only six connections, and a silent region holds each one until its timeout. */
async function readStatus(region: string): Promise<RegionStatus> {
  const client = clientOf(region);
  const topology = await readTopology(client);
  const links = await readLinks(client);
  const { recentLagMillis: lags } = await client.request('GET /v1/admin/slo', {});
  const shards = await countShards(client);
  const verification =
    shards &&
    (await readLastVerification(client).catch((error: unknown) => {
      if (error instanceof AtollError) return undefined;
      throw error;
    }));
  return { topology, links, lags, shards, verification };
}

async function countShards(client: RegionCalls): Promise<ShardCounts | undefined> {
  try {
    const all = await readShards(client);
    // `all` names the leaders only of the shards of the process that responds.
    const voters = await readVoters(client);
    const led = voters.shards.filter(({ leader }) => leader === client.region).length;
    return {
      led: voters.shards.length < all.length ? undefined : led,
      hasElected: voters.shards.some(({ promised }) => promised !== ''),
      all,
    };
  } catch (error) {
    if (error instanceof AtollError) return undefined;
    throw error;
  }
}

/** The state of all regions, as each describes itself. */
export class RegionsView extends RegionPoll<RegionStatus> {
  /** The statuses of the regions that answer now. */
  private readonly statuses = computed(() =>
    this.regions.flatMap((region) =>
      this.failures.value.has(region) ? [] : (this.answers.value.get(region) ?? []),
    ),
  );

  /** Regions that an operator has removed in all others that run. */
  readonly removed = computed(() => {
    const running = this.statuses.value.filter(({ topology }) => topology.servedShards > 0);
    return this.regions.filter((region) => {
      const toIt = running.flatMap(({ links }) => links.filter((link) => link.region === region));
      return toIt.length > 0 && toIt.every(({ removed }) => removed);
    });
  });

  /** The problems, as `atoll status` and the drills find them, the worst first. */
  readonly problems = computed<readonly HealthProblem[]>(() => {
    const failures = this.failures.value;
    const statuses = this.statuses.value;
    const stopped = statuses.filter(({ topology }) => !topology.ready && topology.servedShards === 0);
    // That these regions send no heartbeats is no further problem.
    const down = new Set([...failures.keys(), ...stopped.map(({ topology }) => topology.region)]);
    const silent = [...failures]
      .filter(([region]) => !this.removed.value.includes(region))
      .map(([region, { reason }]) => noResponseOf(region, reason));
    const topologies = statuses.map(({ topology }) => topology);
    const reported = statuses.flatMap(({ topology, links }) =>
      problemsOf(
        withSettingsCompared(topology, topologies),
        links.filter(({ region }) => !down.has(region)),
      ),
    );
    // Several regions report the same operation.
    const distinct = reported.filter((one) => one === reported.find(({ text }) => text === one.text));
    const all = [...silent, ...distinct].toSorted((a, b) => Number(a.isContact) - Number(b.isContact));
    return [...all, ...topologies.flatMap(warningsOf)];
  });

  constructor(regions: readonly string[]) {
    super(regions, readStatus, pauseMillis);
  }
}
