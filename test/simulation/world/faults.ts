import { OperatingError } from '@atoll/core/errors.js';
import type { MemberChange } from '@atoll/core/consensus/membership.js';
import type { SeededRandom } from '@atoll/simulation/seeded-random.js';
import { noCommitFaults } from './sim-log.js';
import type { SimWorld } from './sim-world.js';

/** Starts a fault. The result describes it and can end it. */
type Fault = (
  world: SimWorld,
  random: SeededRandom,
) => { readonly detail: string; readonly end?: () => void };

/** Timeout of a membership change. */
const membersMillisMax = 3_000;

function twoRegions(world: SimWorld, random: SeededRandom): readonly [string, string] {
  const from = random.pick(world.regions);
  return [from, random.pick(world.regions.filter((region) => region !== from))];
}

/** Requests another leader for a random shard. An `OperatingError` is a valid response. */
function handOver(world: SimWorld, random: SeededRandom, force: boolean): { readonly detail: string } {
  const shard = random.between(0, world.shards - 1);
  const to = random.pick(world.regions);
  const process = world.anyProcess(random.pick(world.regions));
  process?.service.handover(shard, to, force).catch((error: unknown) => {
    if (!(error instanceof OperatingError)) world.failure ??= error as Error;
  });
  return { detail: `${shard} to ${to}` };
}

/** Adds or removes a random member of strong shards. An `OperatingError` is a valid response. */
function changeMembers(world: SimWorld, random: SeededRandom): { readonly detail: string } {
  const region = random.pick(world.regions);
  const process = world.anyProcess(random.pick(world.regions));
  const change: MemberChange = random.chance(0.6)
    ? { kind: 'remove', region, isStopped: false }
    : { kind: 'add', region, isWitness: random.chance(0.2) };
  process?.service
    .changeStrongMembers(change, { dryRun: false, maxWaitMillis: membersMillisMax })
    .catch((error: unknown) => {
      if (!(error instanceof OperatingError)) world.failure ??= error as Error;
    });
  return { detail: `${change.kind} ${region}` };
}

const faults: Readonly<Record<string, Fault>> = {
  'cut both ways': (world, random) => {
    const [a, b] = twoRegions(world, random);
    world.links.cut(a, b);
    world.links.cut(b, a);
    return {
      detail: `${a}-${b}`,
      end: () => {
        world.links.heal(a, b);
        world.links.heal(b, a);
      },
    };
  },
  'cut one way': (world, random) => {
    const [a, b] = twoRegions(world, random);
    world.links.cut(a, b);
    return { detail: `${a}>${b}`, end: () => world.links.heal(a, b) };
  },
  'slow link': (world, random) => {
    const [a, b] = twoRegions(world, random);
    world.links.slow(a, b, random.between(100, 600));
    return { detail: `${a}>${b}`, end: () => world.links.heal(a, b) };
  },
  'messages lost': (world) => {
    world.links.lossProbability = 0.15;
    return { detail: 'everywhere', end: () => (world.links.lossProbability = 0) };
  },
  'records lost': (world) => {
    world.recordLoss = 0.2;
    return { detail: 'everywhere', end: () => (world.recordLoss = 0) };
  },
  'records repeated': (world) => {
    world.recordDuplication = 0.5;
    return { detail: 'everywhere', end: () => (world.recordDuplication = 0) };
  },
  'topics read again': (world, random) => {
    const process = world.anyProcess(random.pick(world.regions));
    if (process) void process.service.rewind();
    return { detail: process?.id ?? 'none' };
  },
  'broker down': (world, random) => {
    const region = random.pick(world.regions);
    world.clusters.cluster(region).crash();
    return { detail: region, end: () => world.clusters.cluster(region).restart() };
  },
  'broker loses its tail': (world, random) => {
    const [at, origin] = twoRegions(world, random);
    const shard = random.between(0, world.shards - 1);
    world.clusters.cluster(at).loseTail(origin, shard, random.between(1, 4));
    return { detail: `${origin}/${shard} at ${at}` };
  },
  'database down': (world, random) => {
    const region = random.pick(world.regions);
    const database = world.databases.get(region);
    if (database) database.up = false;
    return { detail: region, end: () => void (database && (database.up = true)) };
  },
  'process killed': (world, random) => {
    const id = random.pick(world.processIds());
    world.process(id)?.crash();
    return { detail: id };
  },
  'wall clock changed': (world, random) => {
    const id = random.pick(world.processIds());
    const process = world.process(id);
    const aheadMillis = random.between(120_000, 600_000) * (random.chance(0.5) ? 1 : -1);
    process?.life.setWall(aheadMillis);
    return { detail: `${id} ${aheadMillis}`, end: () => process?.life.setWall(0) };
  },
  'process paused': (world, random) => {
    // Prefers the region with two processes: the other one takes over the shards, and the paused one wakes up fenced.
    const ids = world.processIds().filter((id) => id.startsWith(world.upgradedRegion));
    const process = world.process(random.pick(random.chance(0.7) ? ids : world.processIds()));
    process?.life.pause();
    return { detail: process?.id ?? 'none', end: () => process?.life.resume() };
  },
  'leader moved': (world, random) => handOver(world, random, false),
  'leader moved by force': (world, random) => handOver(world, random, true),
  'members changed': changeMembers,
  'commits with unknown outcome': (world, random) => {
    const database = world.databases.get(random.pick(world.regions));
    if (database)
      database.faults = { ...noCommitFaults, unknownNotDone: 0.1, unknownDone: 0.1, unknownLater: 0.1 };
    return {
      detail: database?.memory.identity.region ?? '',
      end: () => void (database && (database.faults = noCommitFaults)),
    };
  },
  'crashes around commits': (world, random) => {
    const database = world.databases.get(random.pick(world.regions));
    if (database) database.faults = { ...noCommitFaults, crashBefore: 0.15, crashAfter: 0.15 };
    return {
      detail: database?.memory.identity.region ?? '',
      end: () => void (database && (database.faults = noCommitFaults)),
    };
  },
};

/** How long after its snapshot a database returns to it. */
const snapshotMillis = { low: 100, high: 1_500 };
const restorePollMillis = 5;
const restoreMillisMax = 3_000;

/**
 * Half of the runs return the database of a region to an earlier state, and some of these two at once. It happens as soon as
 * nothing would be lost by it.
 */
export function planRestore(world: SimWorld, random: SeededRandom, spanMillis: number): void {
  if (!random.chance(0.5)) return;
  const first = random.pick(world.regions);
  const second = random.pick(world.regions.filter((region) => region !== first));
  const regions = random.chance(0.3) ? [first, second] : [first];
  world.clock.after(random.fraction() * spanMillis, () => {
    const snapshots = regions.map((region) => world.databases.get(region)!.memory.copy());
    let waitedMillis = 0;
    const restore = (): void => {
      if (world.restore(snapshots) || waitedMillis >= restoreMillisMax) return;
      waitedMillis += restorePollMillis;
      world.clock.after(restorePollMillis, restore);
    };
    world.clock.after(random.between(snapshotMillis.low, snapshotMillis.high), restore);
  });
}

const faultKinds: readonly string[] = Object.keys(faults);

/** Duration of a fault. The range covers values below and above leases, request timeouts and client timeouts. */
const faultMillis = { low: 150, high: 2_500 };

/** Schedules `count` faults over `spanMillis`. Returns how often each kind occurs. */
export function planFaults(
  world: SimWorld,
  random: SeededRandom,
  count: number,
  spanMillis: number,
): ReadonlyMap<string, number> {
  const planned = new Map<string, number>();
  const offset = random.between(0, faultKinds.length - 1);
  for (let index = 0; index < count; index += 1) {
    // The first faults are of different kinds, so that every run has at least five kinds.
    const kind = index < 6 ? faultKinds[(offset + index * 5) % faultKinds.length] : random.pick(faultKinds);
    const fault = kind === undefined ? undefined : faults[kind];
    if (kind === undefined || !fault) continue;
    planned.set(kind, (planned.get(kind) ?? 0) + 1);
    world.clock.after(random.fraction() * spanMillis, () => {
      const { detail, end } = fault(world, random);
      world.note(`fault ${kind}: ${detail}`);
      if (!end) return;
      world.clock.after(random.between(faultMillis.low, faultMillis.high), () => {
        end();
        world.note(`over ${kind}: ${detail}`);
      });
    });
  }
  return planned;
}
