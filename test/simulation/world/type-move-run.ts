import { OperatingError } from '@atoll/core/errors.js';
import { entityKey, type EntityRef } from '@atoll/core/events/event.js';
import { decodeEvent } from '@atoll/core/events/event-codec.js';
import { typeMovesEntity, readTypeRecord } from '@atoll/core/consensus/records.js';
import { parseJson } from '@atoll/core/encoding/parse-json.js';
import type { Command, TypeMoveResult } from '@atoll/engine/ports/service.js';
import { testHashing } from '@atoll/simulation/memory-auth.js';
import type { MemoryDatabase } from '@atoll/simulation/memory-database.js';
import { SeededRandom } from '@atoll/simulation/seeded-random.js';
import { BrokenInvariant, checkConverged } from '../checks/commit-checks.js';
import { planFaults } from './faults.js';
import { storedTypes, movedType } from './entity-types.js';
import { SimWorld, simShards } from './sim-world.js';
import { heal } from './simulation.js';
import { clientTimeoutMillis } from './client-calls.js';

/** Counts of one run. */
export interface MovesResult {
  readonly failure?: Error;
  readonly acknowledged: number;
  readonly strongReads: number;
  /** Commands that were rejected at least once because their type was being moved. */
  readonly rejectedByMove: number;
  readonly becameStrong: number;
  readonly aborted: number;
  readonly becameEventual: number;
  readonly trace: readonly string[];
}

interface Visit {
  readonly id: string;
  readonly mutationId: string;
  readonly by: number;
  readonly invoked: number;
  /** Time of the first acknowledgement; Infinity without one. */
  acknowledged: number;
}

const regions = ['eu', 'us', 'ap'] as const;
const ids = ['b0', 'b1', 'b2', 'b3', 'b4'] as const;
const clients = 6;
const stepsPerClient = 22;
const triesMax = 4;
const faultsPerRun = 7;
const runSpanMillis = 5_000;
const movesPerRun = 13;
const moveMillisMax = 1_200;
const runMillisMax = 300_000;
/** Timeout of a move after all faults have ended. */
const lastMoveMillis = 60_000;

/**
 * Moves a type between strong and eventual, and aborts some moves, while clients use it and faults occur.
 *
 * Checks that strong reads include everything acknowledged before them (INV-11), that nothing acknowledged is
 * lost or counted twice (INV-9), and that in the end all regions are equal and the type can still be moved
 * both ways.
 */
export async function simulateMoves(seed: number): Promise<MovesResult> {
  const random = new SeededRandom(seed);
  const world = new SimWorld(regions, random.branch('world'));
  const visitors = new Visitors(world, random.branch('clients'));
  let failure: Error | undefined;
  try {
    await world.start();
    planFaults(world, random.branch('faults'), faultsPerRun, runSpanMillis);
    planMoves(world, random.branch('moves'));
    let done = false;
    visitors.run().then(
      () => (done = true),
      (error: unknown) => (world.failure ??= error as Error),
    );
    if (!(await world.step(() => done, runMillisMax)))
      throw new BrokenInvariant('the clients did not finish');
    await heal(world);
    await finish(world, visitors);
  } catch (error) {
    failure = error instanceof Error ? error : new Error(String(error));
    world.note(`failed: ${failure.message}`);
  }
  const { rejectedByMove, strongReads, visits } = visitors;
  const acknowledged = visits.filter((visit) => visit.acknowledged !== Infinity).length;
  return {
    ...(failure && { failure }),
    acknowledged,
    strongReads,
    rejectedByMove: rejectedByMove.size,
    ...recordsOf(world),
    trace: world.trace,
  };
}

function planMoves(world: SimWorld, random: SeededRandom): void {
  for (let index = 0; index < movesPerRun; index += 1) {
    const to = random.chance(0.6) ? 'strong' : 'eventual';
    const isAbort = random.chance(0.2);
    const region = random.pick(regions);
    world.clock.after(random.fraction() * runSpanMillis, () => {
      world.note(`move ${to}${isAbort ? ' aborted' : ''} asked in ${region}`);
      const process = world.anyProcess(region);
      const move = { type: movedType, to, isAbort, dryRun: false } as const;
      process?.service.moveType(move, { maxWaitMillis: moveMillisMax }).catch((error: unknown) => {
        if (!(error instanceof OperatingError)) world.failure ??= error as Error;
      });
    });
  }
}

/**
 * After all faults have ended: moves the type to strong and reads everything, then to eventual, and requires
 * convergence.
 */
async function finish(world: SimWorld, visitors: Visitors): Promise<void> {
  await moveType(world, 'strong');
  for (const id of ids) await visitors.read(id, world.regions[0] ?? 'eu', true);
  await moveType(world, 'eventual');
  for (const region of regions) await visitors.visit(region, 'b0', 1);
  await heal(world);
  const databases = [...world.databases.values()].map(({ memory }) => memory);
  checkConverged(databases, storedTypes);
  for (const memory of databases) visitors.check(memory);
}

async function moveType(world: SimWorld, to: 'strong' | 'eventual'): Promise<void> {
  let found: TypeMoveResult | undefined;
  for (let waited = 0; waited < lastMoveMillis && found?.isDone !== true; waited += moveMillisMax) {
    const service = world.anyProcess(world.upgradedRegion)?.service;
    const move = { type: movedType, to, isAbort: false, dryRun: false } as const;
    let done = false;
    service
      ?.moveType(move, { maxWaitMillis: moveMillisMax })
      .then(
        (result) => (found = result),
        (error: unknown) => {
          if (!(error instanceof OperatingError)) world.failure ??= error as Error;
        },
      )
      .finally(() => (done = true));
    await world.step(() => done, 10 * moveMillisMax);
  }
  if (found?.isDone !== true)
    throw new BrokenInvariant(`the type was not moved to ${to}: ${JSON.stringify(found?.shards)}`);
}

/** Clients of the moved type. Each visit increments a counter. */
class Visitors {
  readonly visits: Visit[] = [];
  readonly rejectedByMove = new Set<string>();
  strongReads = 0;

  constructor(
    private readonly world: SimWorld,
    private readonly random: SeededRandom,
  ) {}

  async run(): Promise<void> {
    await Promise.all(Array.from({ length: clients }, (_, client) => this.runClient(client)));
  }

  private async runClient(client: number): Promise<void> {
    const random = this.random.branch(`visitor ${client}`);
    for (let step = 0; step < stepsPerClient; step += 1) {
      await this.world.pause(random.between(20, 400));
      const region = random.pick(regions);
      if (random.chance(0.4)) await this.readOnce(random.pick(ids), region);
      else await this.visitWith(random, region, random.pick(ids), random.between(1, 9));
    }
  }

  /** Adds a visit while simulated time advances. */
  async visit(region: string, id: string, by: number): Promise<void> {
    await this.wait(this.visitWith(this.random, region, id, by));
  }

  async read(id: string, region: string, must: boolean): Promise<void> {
    const before = this.strongReads;
    for (let tries = 0; tries < 20 && this.strongReads === before; tries += 1)
      await this.wait(this.readOnce(id, region));
    if (must && this.strongReads === before) throw new BrokenInvariant(`${id} is strong and cannot be read`);
  }

  private async wait(work: Promise<void>): Promise<void> {
    let done = false;
    work.then(
      () => (done = true),
      (error: unknown) => (this.world.failure ??= error as Error),
    );
    await this.world.step(() => done, runMillisMax);
  }

  private async visitWith(random: SeededRandom, from: string, id: string, by: number): Promise<void> {
    let region = from;
    const mutationId = this.world.mutationId(region);
    const entity: EntityRef = { type: movedType, id };
    const operations = [{ field: 'visits', op: 'increment', by }];
    const command: Command = { entity, kind: 'update', operations, mutationId };
    const visit: Visit = { id, mutationId, by, invoked: this.now, acknowledged: Infinity };
    this.visits.push(visit);
    for (let tries = 1; tries <= triesMax; tries += 1) {
      const isDone = await this.attempt(region, command, visit);
      // A proxy that retries needlessly.
      if (isDone && !random.chance(0.15)) return;
      await this.world.pause(random.between(20, 200));
      region = random.pick(regions);
    }
  }

  private async attempt(region: string, command: Command, visit: Visit): Promise<boolean> {
    const service = this.world.anyProcess(region)?.service;
    if (!service) return false;
    try {
      const outcome = await this.world.withTimeout(
        service.submit(command, { maxWaitMillis: 800 }),
        clientTimeoutMillis,
      );
      if (!outcome) return false;
      this.world.note(`visit ok ${region} ${visit.mutationId} ${outcome.dot.actor}:${outcome.dot.seq}`);
      visit.acknowledged = Math.min(visit.acknowledged, this.now);
      return true;
    } catch (error) {
      if (!(error instanceof OperatingError)) throw error;
      this.world.note(`visit refused ${region} ${visit.mutationId} ${error.code}`);
      if (error.code === 'type_moving') this.rejectedByMove.add(visit.mutationId);
      return !error.retryable;
    }
  }

  private async readOnce(id: string, region: string): Promise<void> {
    const service = this.world.anyProcess(region)?.service;
    if (!service) return;
    const invoked = this.now;
    try {
      const call = service.read({ type: movedType, id }, { level: { kind: 'strong' }, maxWaitMillis: 800 });
      const read = await this.world.withTimeout(call, clientTimeoutMillis);
      if (read) this.checkRead(id, Number(read.value?.visits ?? 0), invoked);
    } catch (error) {
      if (!(error instanceof OperatingError)) throw error;
    }
  }

  /** A strong read includes every visit acknowledged before it, and none that was never sent. */
  private checkRead(id: string, value: number, invoked: number): void {
    this.strongReads += 1;
    const of = this.visits.filter((visit) => visit.id === id);
    const sum = (visits: readonly Visit[]): number => visits.reduce((total, { by }) => total + by, 0);
    const least = sum(of.filter(({ acknowledged }) => acknowledged < invoked));
    if (value < least || value > sum(of))
      throw new BrokenInvariant(
        `INV-11: a strong read of ${id} showed ${value}, not ${least} to ${sum(of)}, at ${this.now}`,
      );
  }

  /** INV-9: nothing acknowledged is lost or counted twice. */
  check(memory: MemoryDatabase): void {
    const { region } = memory.identity;
    for (const { mutationId, acknowledged } of this.visits)
      if (acknowledged !== Infinity && !memory.mutations.has(mutationId))
        throw new BrokenInvariant(`INV-9: ${region} lost ${mutationId}`);
    for (const id of ids) {
      const counted = this.visits.filter(
        (visit) => visit.id === id && memory.mutations.has(visit.mutationId),
      );
      const expected = counted.reduce((total, { by }) => total + by, 0);
      const row = [...memory.entities.values()].find(
        ({ entity }) => entity.type === movedType && entity.id === id,
      );
      const value = row?.value
        ? (parseJson(Buffer.from(row.value).toString()) as { visits: number })
        : undefined;
      if ((value?.visits ?? 0) !== expected)
        throw new BrokenInvariant(`INV-9: ${id} counts ${value?.visits} instead of ${expected} in ${region}`);
    }
  }

  private get now(): number {
    return this.world.clock.monotonicMillis();
  }
}

/** Moves of the type that were recorded in the log, over all shards of the first region. */
function recordsOf(world: SimWorld): Pick<MovesResult, 'becameStrong' | 'aborted' | 'becameEventual'> {
  const found = { becameStrong: 0, aborted: 0, becameEventual: 0 };
  const [first] = world.databases.values();
  for (let shard = 0; first && shard < simShards; shard += 1) {
    const { type, id } = typeMovesEntity(shard);
    for (const { bytes } of first.memory.shard(shard).histories.get(entityKey({ type, id })) ?? []) {
      const event = decodeEvent(testHashing.fromUtf8(bytes) ?? '');
      const kind = event && readTypeRecord(event)?.kind;
      if (kind === 'became-strong') found.becameStrong += 1;
      if (kind === 'became-eventual') found.becameEventual += 1;
      if (kind === 'aborted') found.aborted += 1;
    }
  }
  return found;
}
