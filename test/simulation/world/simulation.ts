import { parseJson } from '@atoll/core/encoding/parse-json.js';
import type { CounterName } from '@atoll/engine/ports/telemetry.js';
import type { MemoryDatabase } from '@atoll/simulation/memory-database.js';
import { SeededRandom } from '@atoll/simulation/seeded-random.js';
import { BrokenInvariant, checkConverged, isQuiet } from '../checks/commit-checks.js';
import { EventualClients, type HistoryEntry } from './eventual-clients.js';
import { planFaults, planRestore } from './faults.js';
import { LyingRegion } from './lying-region.js';
import { noCommitFaults } from './sim-log.js';
import { GroupClients } from './group-clients.js';
import { StrongClients } from './strong-clients.js';
import { storedTypes, lateType, leasedType, movedType, simTypes, divergentType } from './entity-types.js';
import { SimWorld } from './sim-world.js';
import { restoreUnnoticed } from './unnoticed-restore.js';

/** Events that occurred in a run. */
export interface SimulationCounts {
  readonly commands: number;
  readonly acknowledged: number;
  readonly faults: number;
  readonly missingRangesFetched: number;
  readonly pending: number;
  readonly quarantined: number;
  readonly eventsRedelivered: number;
  readonly crashedBeforeCommit: number;
  readonly crashedAfterCommit: number;
  readonly unknownCommits: number;
  readonly linkedCommits: number;
  readonly ownershipMoves: number;
  readonly fencedBatches: number;
  readonly conflicts: number;
  readonly duplicates: number;
  readonly rebuilds: number;
  readonly escrowRequests: number;
  readonly electionsWon: number;
  readonly leadersReturned: number;
  readonly strongAnswered: number;
  readonly strongDiscarded: number;
  readonly membersChanged: number;
  readonly groupsAnswered: number;
  readonly groupsRead: number;
  readonly confirmedWrites: number;
  readonly incompleteWrites: number;
  readonly stalenessReported: number;
  readonly staleReads: number;
  readonly boundedReads: number;
  readonly quorumReads: number;
  readonly failedReads: number;
  readonly dependencyWaits: number;
  readonly clockRejections: number;
  readonly forgedEvents: number;
  readonly falseClaims: number;
  readonly malformedMessages: number;
  readonly databasesRestored: number;
  readonly restoredInPairs: number;
  readonly writesAfterUnnoticedRestore: number;
}

export interface SimulationResult {
  readonly seed: number;
  readonly regions: readonly string[];
  readonly faultKinds: number;
  readonly hash: string;
  readonly trace: readonly string[];
  readonly counts: SimulationCounts;
  /** The violated invariant. */
  readonly failure?: Error;
}

const commandsPerRun = 320;
const clients = 16;
const strongClients = 5;
const strongOperations = 16;
const groupClients = 3;
const groupOperations = 10;
const faultsPerRun = 10;
/** Faults start within this time, which is about as long as the clients run. */
const faultSpanMillis = 2_500;
const clientsMillisMax = 300_000;
const healMillisMax = 120_000;
/** Interval at which a lying region writes an invented event. */
const forgedRecordMillis = 50;
/** Interval at which convergence is checked. */
const healCheckMillis = 100;

/** One run in so many ends with a restore that the region does not notice. */
const unnoticedRestoreEvery = 8;

const allRegions = ['eu', 'us', 'ap', 'sa', 'af'];

/**
 * Runs clients under faults and checks invariants at every commit. Then ends all faults and requires
 * convergence. The same seed gives the same run.
 */
export async function simulate(
  seed: number,
  { withGroups = false, withLiar = false } = {},
): Promise<SimulationResult> {
  const random = new SeededRandom(seed);
  const regions = allRegions.slice(0, random.between(3, 5));
  const world = new SimWorld(regions, random.branch('world'));
  const clientsOf = new EventualClients(world, random.branch('clients'), entitiesOf(random));
  const strong = new StrongClients(world, random.branch('strong'));
  const groups = new GroupClients(world, random.branch('groups'));
  if (withLiar) startLying(world, random.branch('liar'));
  const hasUnnoticedRestore = seed % unnoticedRestoreEvery === 0;
  let writesAfterUnnoticedRestore = 0;
  let kinds = 0;
  let failure: Error | undefined;
  try {
    await world.start();
    const planned = planFaults(world, random.branch('faults'), faultsPerRun, faultSpanMillis);
    kinds = planned.size;
    if (!hasUnnoticedRestore) planRestore(world, random.branch('restores'), faultSpanMillis);
    let done = false;
    Promise.all([
      clientsOf.run(clients, commandsPerRun),
      strong.run(strongClients, strongOperations),
      groups.run(withGroups ? groupClients : 0, groupOperations),
    ]).then(
      () => (done = true),
      (error: unknown) => (world.failure ??= error instanceof Error ? error : new Error(String(error))),
    );
    if (!(await world.step(() => done, clientsMillisMax)))
      throw new BrokenInvariant('the clients did not finish');
    await heal(world);
    checkConverged(databasesOf(world), storedTypes);
    if ((world.telemetry.counts.get('unexpected_errors_total') ?? 0) > 0)
      throw new BrokenInvariant('an item of a batch met an unexpected error');
    checkHistory(world, clientsOf.history);
    strong.check(databasesOf(world));
    groups.check(databasesOf(world));
    if (hasUnnoticedRestore) {
      writesAfterUnnoticedRestore = await restoreUnnoticed(world, random.branch('unnoticed'));
      checkConverged(databasesOf(world), storedTypes);
    }
  } catch (error) {
    failure = error instanceof Error ? error : new Error(String(error));
    world.note(`failed: ${failure.message}`);
  }
  const counts = { ...countsOf(world, clientsOf, { strong, groups }), writesAfterUnnoticedRestore };
  return {
    seed,
    regions,
    faultKinds: kinds,
    hash: world.hash(),
    trace: world.trace,
    counts,
    ...(failure && { failure }),
  };
}

function entitiesOf(random: SeededRandom): readonly { readonly type: string; readonly id: string }[] {
  const types = [...simTypes].flatMap(([type, { consistency }]) =>
    consistency === 'eventual' && type !== leasedType && type !== movedType ? type : [],
  );
  return Array.from({ length: 18 }, (_, index) => ({
    type:
      index < types.length
        ? (types[index] ?? '')
        : random.pick(types.filter((type) => type !== lateType && type !== divergentType)),
    id: `e${index}`,
  }));
}

function databasesOf(world: SimWorld): readonly MemoryDatabase[] {
  return [...world.databases.values()].map(({ memory }) => memory);
}

/** One region lies until all faults end. */
function startLying(world: SimWorld, random: SeededRandom): void {
  const region = random.pick(world.regions);
  const others = world.regions.filter((other) => other !== region);
  const liar = new LyingRegion(region, others, random);
  world.liar = liar;
  const writeRecords = (): void => {
    if (!liar.isLying) return;
    liar.writeRecord(world.clusters, random.between(0, world.shards - 1));
    world.clock.after(forgedRecordMillis, writeRecords);
  };
  writeRecords();
}

/** Ends all faults, restarts every process with all types, and waits for convergence. */
export async function heal(world: SimWorld): Promise<void> {
  world.note('heal');
  world.liar?.stop();
  world.links.healAll();
  world.recordLoss = 0;
  world.recordDuplication = 0;
  world.upgrade();
  for (const [region, database] of world.databases) {
    database.up = true;
    database.faults = noCommitFaults;
    world.clusters.cluster(region).restart();
  }
  for (const id of world.processIds()) {
    const process = world.process(id);
    process?.life.resume();
    process?.crash();
  }
  for (let waited = 0; waited < healMillisMax; waited += healCheckMillis) {
    await world.step(() => false, healCheckMillis);
    if (isQuiet(databasesOf(world))) return;
  }
  throw new BrokenInvariant('the regions did not converge after all faults had ended');
}

/** INV-9, as clients see it: no acknowledged command is lost, and no rejected one is stored. */
function checkHistory(world: SimWorld, history: readonly HistoryEntry[]): void {
  for (const memory of databasesOf(world)) {
    for (const entry of history) {
      const copies = memory.mutations.get(entry.mutationId)?.size ?? 0;
      const { region } = memory.identity;
      if (entry.outcome === 'ok' && copies === 0)
        throw new BrokenInvariant(`INV-9: ${region} lost ${entry.mutationId}`);
      // A retry after the rejection may have succeeded without a response.
      const isRefused = entry.outcome === 'fail' && !entry.isInDoubt && entry.acknowledged.length === 0;
      if (isRefused && copies > 0) {
        throw new BrokenInvariant(`${region} stores ${entry.mutationId}, which was rejected`);
      }
    }
    checkCounters(memory, history);
  }
}

/** Each stored command counts once, even if retries created several events. */
function checkCounters(memory: MemoryDatabase, history: readonly HistoryEntry[]): void {
  const expected = new Map<string, number>();
  const deleted = new Set<string>();
  for (const { mutationId, command } of history) {
    if (command.entity.type !== 'likes' || !memory.mutations.has(mutationId)) continue;
    const key = command.entity.id;
    if (command.kind === 'delete') deleted.add(key);
    for (const operation of command.operations) {
      if (operation.field === 'count') expected.set(key, (expected.get(key) ?? 0) + Number(operation.by));
    }
  }
  for (const [id, sum] of expected) {
    if (deleted.has(id)) continue;
    const row = [...memory.entities.values()].find(
      ({ entity }) => entity.type === 'likes' && entity.id === id,
    );
    const value = parseJson(Buffer.from(row?.value ?? []).toString()) as { readonly count: number };
    if (value.count !== sum) throw new BrokenInvariant(`likes/${id} counts ${value.count} instead of ${sum}`);
  }
}

function countsOf(
  world: SimWorld,
  clientsOf: EventualClients,
  { strong, groups }: { readonly strong: StrongClients; readonly groups: GroupClients },
): Omit<SimulationCounts, 'writesAfterUnnoticedRestore'> {
  const { history } = clientsOf;
  const count = (name: CounterName): number => world.telemetry.counts.get(name) ?? 0;
  const stats = [...world.databases.values()].map(({ stats: each }) => each);
  const sum = (read: (each: (typeof stats)[number]) => number): number =>
    stats.reduce((total, each) => total + read(each), 0);
  return {
    commands: history.length,
    acknowledged: history.filter(({ outcome }) => outcome === 'ok').length,
    faults: faultsPerRun,
    missingRangesFetched: count('missing_ranges_fetched_total'),
    pending: count('events_pending_total'),
    quarantined: count('events_quarantined_total'),
    eventsRedelivered: count('events_redelivered_total'),
    crashedBeforeCommit: sum((each) => each.crashedBeforeCommit),
    crashedAfterCommit: sum((each) => each.crashedAfterCommit),
    unknownCommits: sum((each) => each.unknownCommits),
    linkedCommits: sum((each) => each.linkedCommits),
    ownershipMoves: count('shards_taken_over_total'),
    fencedBatches: count('batches_fenced_total'),
    conflicts: count('conflicts_total'),
    duplicates: count('duplicate_events_total'),
    rebuilds: count('rebuilds_total'),
    escrowRequests: count('escrow_requests_total'),
    electionsWon: count('elections_won_total'),
    leadersReturned: world.telemetry.messages.get('a strong shard returned to its preferred leader') ?? 0,
    strongAnswered: strong.history.filter(({ completed }) => completed !== Infinity).length,
    groupsAnswered: groups.history.filter(({ outcome }) => outcome === 'ok').length,
    groupsRead: groups.reads,
    strongDiscarded: databasesOf(world).reduce(
      (sum, { shards }) => sum + shards.reduce((of, { discarded: refused }) => of + refused.size, 0),
      0,
    ),
    membersChanged: world.membersChanged,
    ...world.guarantees.counts,
    dependencyWaits: world.dependencyWaits,
    clockRejections: clientsOf.clockRejections,
    forgedEvents: world.liar?.counts.forgedEvents ?? 0,
    falseClaims: world.liar?.counts.falseClaims ?? 0,
    malformedMessages: world.liar?.counts.malformedMessages ?? 0,
    databasesRestored: world.restored,
    restoredInPairs: world.restoredInPairs,
  };
}
