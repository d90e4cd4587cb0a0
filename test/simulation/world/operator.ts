import { isDeepStrictEqual } from 'node:util';
import { dotKey, regionOf } from '@atoll/core/clocks/dot.js';
import type { VoterChange } from '@atoll/core/consensus/membership.js';
import { getOrPut } from '@atoll/core/encoding/collections.js';
import { OperatingError } from '@atoll/core/errors.js';
import { entityKey, type EntityRef } from '@atoll/core/events/event.js';
import type { TypeMove } from '@atoll/engine/consensus/type-admin.js';
import type { EscrowOperationResult } from '@atoll/engine/escrow/escrow-admin.js';
import type { JoinStatement } from '@atoll/engine/lifecycle/join-command.js';
import { causeOf } from '@atoll/engine/ports/stores/pending-rows.js';
import type { OperatorStep } from '@atoll/engine/ports/unfinished-operation.js';
import type { Fork } from '@atoll/engine/protocol/process-report.js';
import type { Region } from '@atoll/engine/region/build-region.js';
import type { ServiceStatus } from '@atoll/engine/region/region-status.js';
import { recreateTopic } from '../harness/cluster-faults.js';
import type { SeededRandom } from '../harness/seeded-random.js';
import { commonTypes, lastRelease, requiredOperations, visitsField } from './entity-types.js';
import type { SimProcess } from './sim-process.js';
import type { SimWorld } from './sim-world.js';
import type { Feature, Swarm } from './swarm.js';

const commandMillisMax = 25_000;
/** How often each kind of planned work is done in a run, if not four times. */
const timesPlanned: Partial<Record<Feature, number>> = { moves: 8, escrow: 1, upgrade: 6 };

const statusMillisMax = 3_000;
const waitMillis = 1_200;
/** Longer than any fault. */
const pendingMillisMax = 45_000;

/**
 * An operator with the command line and the runbooks, who makes true statements only. Like a human, the
 * operator is interrupted, and remembers no half-finished work: only the status tells what is left to do.
 */
export class Operator {
  /** Regions that the operator does not expect back with their data. */
  private readonly givenUp = new Map<string, { readonly isDestroyed: boolean }>();
  private isEndingFork = false;
  /** Before this time, the operator keeps a rollback possible. */
  private readonly upgradeFromMillis: number;
  private readonly pendingSince = new Map<string, number>();

  constructor(
    private readonly world: SimWorld,
    private readonly random: SeededRandom,
    private readonly swarm: Swarm,
  ) {
    this.upgradeFromMillis = random.branch('upgrade').fraction() * swarm.spanMillis * 0.8;
  }

  isDestroyed(region: string): boolean {
    return this.givenUp.get(region)?.isDestroyed === true;
  }

  /**
   * The runbook close-region, until the region is back after `forMillis`. The
   * operator takes their steps in any order, because the product must reject a step that comes too early.
   */
  async giveUp(
    region: string,
    { isDestroyed, forMillis }: { readonly isDestroyed: boolean; readonly forMillis: number },
  ): Promise<void> {
    const { world } = this;
    const random = this.random.branch(`give up ${region} at ${world.now}`);
    const entry = { isDestroyed };
    this.givenUp.set(region, entry);
    const removes = !isDestroyed || random.chance(0.5);
    const isBack = world.pause(forMillis).then(() => {
      if (this.givenUp.get(region) === entry) this.givenUp.delete(region);
    });
    for (
      await world.pause(300);
      this.givenUp.get(region) === entry;
      await world.pause(random.between(100, 700))
    ) {
      if (removes) void this.remove(region, random.pick(world.others(region)));
      // All but the first remaining region by name must reject the command.
      for (const successor of isDestroyed && random.chance(0.5) ? world.others(region) : [])
        void this.run(successor, `escrow revoke --from ${region}`, ({ process }) =>
          allEscrowPages((after) => process.escrowAdmin.revoke(region, true, after)),
        );
    }
    await isBack;
  }

  /** Planned work over the time of the clients: deploys, moves of types, changes of voters, handovers. */
  async doPlannedWork(): Promise<void> {
    const { world, swarm } = this;
    const work: Partial<Record<Feature, (random: SeededRandom, region: string) => Promise<unknown>>> = {
      deploys: (random, region) =>
        random.chance(0.5) ? world.restart(region) : Promise.resolve(world.anyProcess(region)?.stop()),
      escrow: (random, region) => {
        if (random.chance(0.4))
          return this.run(region, 'escrow resume', ({ process }) => process.escrowAdmin.resume(true));
        const to = random.pick(world.others(region));
        return this.run(region, `escrow drain --to ${to}`, ({ process }) =>
          allEscrowPages((after) => process.escrowAdmin.drain(to, true, after)),
        );
      },
      moves: (random, region) =>
        this.moveType(region, {
          type: random.pick(swarm.entities).type,
          to: random.pick(['strong', 'eventual'] as const),
          isAbort: random.chance(0.15),
        }),
      upgrade: async (random, region) => {
        // A restart draws a version, so it can be an upgrade or a rollback.
        if (world.now < this.upgradeFromMillis) return world.restart(region);
        // The command has to reject a region that the operator has forgotten.
        for (const one of world.regions) if (random.chance(0.85)) await world.upgrade.replaceOld(one);
        await world.pause(random.between(0, 2_000));
        return this.finishUpgrade(region);
      },
      voters: (random, region) => this.changeVoters(random, region),
      handovers: (random, region) => {
        const [shard, to, force] = [
          random.between(0, world.shards - 1),
          random.pick(world.regions),
          random.chance(0.5),
        ];
        return this.run(region, `leader of ${shard} to ${to}`, ({ process }) =>
          process.leaderAdmin.handover(shard, to, force),
        );
      },
    };
    const repeat = (feature: Feature): readonly Promise<void>[] =>
      Array.from({ length: timesPlanned[feature] ?? 4 }, async (_, at) => {
        const random = this.random.branch(`${feature} ${at}`);
        await world.pause(random.fraction() * swarm.spanMillis);
        await work[feature]?.(random, random.pick(world.regions));
      });
    await Promise.all(swarm.features.filter((feature) => work[feature]).flatMap(repeat));
  }

  moveType(region: string, { type, to, isAbort }: Omit<TypeMove, 'dryRun'>) {
    return this.run(region, `type ${type} to ${to}${isAbort ? ', aborted' : ''}`, ({ process }) =>
      process.typeAdmin.move({ type, to, isAbort, dryRun: false }, { maxWaitMillis: waitMillis }),
    );
  }

  private async finishUpgrade(region: string): Promise<void> {
    this.world.upgrade.isRequested = true;
    const result = await this.run(region, 'upgrade finish', ({ process }) =>
      process.protocolSwitch.finish({ apply: true, waitMillis }),
    );
    if (result instanceof OperatingError) this.world.tally(`switch rejected: ${result.code}`);
  }

  private changeVoters(random: SeededRandom, from: string): Promise<unknown> {
    const region = random.pick(this.world.regions);
    const change: VoterChange = random.chance(0.6)
      ? { kind: 'remove', region, isStopped: false }
      : { kind: 'add', region, isWitness: random.chance(0.2) };
    return this.run(from, `voter ${change.kind} ${region}`, ({ process }) =>
      process.membershipAdmin.change(change, { dryRun: false, maxWaitMillis: 3_000 }),
    );
  }

  /** Looks at the status of each region again and again, and follows the runbook that it names. */
  async beOnCall(): Promise<void> {
    const { world } = this;
    const watch = async (region: string): Promise<void> => {
      const random = this.random.branch(`on call ${region}`);
      for (;;) {
        await world.pause(random.chance(0.05) ? random.between(2_000, 6_000) : random.between(200, 1_000));
        if (!this.givenUp.has(region)) await this.attend(region, random);
      }
    };
    await Promise.all(world.regions.map(watch));
  }

  /** What `atoll status` would report. */
  async findProblem(): Promise<string | undefined> {
    const { world } = this;
    const without = world.regions.find((region) => world.processesOf(region).length === 0);
    if (without !== undefined) return `${without} has no process`;
    const processes = world.regions.flatMap((region) => world.processesOf(region));
    for (const process of processes) {
      const problem = await world.respond(
        process.call(() => process.service.readiness.whyNotReady()),
        waitMillis,
      );
      if (problem) return `${process.id} is not ready: ${problem.message}`;
    }
    for (const process of processes) {
      const status = await this.statusOf(process);
      const [finding] = status
        ? [...status.operations, ...status.stoppedStreams, ...(await this.forksOf(process))]
        : ['no status'];
      if (finding !== undefined) return `${process.id} reports ${JSON.stringify(finding)}`;
    }
    return world.upgrade.whyNotFinished();
  }

  private async attend(region: string, random: SeededRandom): Promise<void> {
    const process = this.world.anyProcess(region);
    if (!process) return;
    if (this.world.observer.isForked) {
      await this.writeAwaitedEntities(region);
      await this.repeatLostMoves(region, random);
    }
    const rejection = process.engine.process.lifecycle.rejection;
    if (rejection?.code === 'database_replaced') return this.join(region, random);
    if (rejection?.message.includes('Start the region with an empty database')) return this.rebuild(region);
    // The region waits for evidence about its database. Mostly the operator waits too.
    if (rejection?.message.includes('atoll region join') && random.chance(0.3)) {
      const notRestored = !this.world.observer.wasRestored(region) && random.chance(0.6);
      this.world.tally(notRestored ? 'stated that nothing was restored' : 'join without evidence');
      return this.join(region, random, { notRestored });
    }
    const { operations = [], stoppedStreams = [] } = (await this.statusOf(process)) ?? {};
    const fork = stoppedStreams.find(({ reason }) => reason === 'fork');
    if (fork && process.life.isAlive) return this.endFork(regionOf(fork.dot.actor));
    const [found] = await this.forksOf(process);
    if (found && process.life.isAlive && !this.isEndingFork) {
      if (found.kind === 'other-event') return this.endFork(regionOf(found.dot.actor));
      const mayBeCopied = found.kind === 'applied-discarded' && this.swarm.has('retention');
      return mayBeCopied ? this.endAppliedWrite(region, found, random) : this.rebuild(region);
    }
    // The status of an old process shows no upgrade.
    if (operations.length === 0)
      return this.world.now < this.upgradeFromMillis ? undefined : this.world.upgrade.replaceOld(region);
    const { operation, subject, forward, back } = random.pick(operations);
    if (this.givenUp.has(subject)) return;
    if (operation === 'upgrade' && this.world.now < this.upgradeFromMillis) return;
    // A region that has returned is not closed.
    const goesBack = back.length > 0 && (operation === 'close-region' || random.chance(0.5));
    this.world.tally(`unfinished ${operation}, ${goesBack ? 'back' : 'forward'}`);
    for (const step of goesBack ? back : forward) await this.take(step, region, random);
  }

  /**
   * Step 4 of the runbook atoll-fork. The operator does not remember the direction of the move, and tries
   * both in time.
   */
  private async repeatLostMoves(region: string, random: SeededRandom): Promise<void> {
    const { world } = this;
    for (const row of world
      .database(region)
      .memory.shards.flatMap(({ unapplied }) => [...unapplied.values()])) {
      if (causeOf(row)?.kind !== 'type_moving') continue;
      const name = `move ${entityKey(row.entity)} for ${dotKey(row.dot)}`;
      if (world.now - getOrPut(this.pendingSince, name, () => world.now) < pendingMillisMax) continue;
      const to = random.pick(['strong', 'eventual'] as const);
      return void (await this.moveType(region, { type: row.entity.type, to, isAbort: false }));
    }
  }

  /** "A lost branch" in docs/operating/runbooks/atoll-fork.md. */
  private async writeAwaitedEntities(region: string): Promise<void> {
    const { world } = this;
    const { identity, shards } = world.database(region).memory;
    for (const row of shards.flatMap(({ unapplied }) => [...unapplied.values()])) {
      const cause = causeOf(row);
      if (cause?.kind !== 'predecessor' || cause.dot.actor !== identity.actor) continue;
      const name = `write ${entityKey(row.entity)} for ${dotKey(row.dot)}`;
      if (world.now - getOrPut(this.pendingSince, name, () => world.now) < pendingMillisMax) continue;
      if (!commonTypes.has(row.entity.type)) await world.deploy(region, lastRelease);
      const operations = [
        { field: visitsField, op: 'increment', by: 0 },
        ...requiredOperations(row.entity.type),
      ];
      const command = { entity: row.entity, kind: 'update', operations } as const;
      await this.run(region, name, async ({ process }) => {
        await process.commands.handle(command, { maxWaitMillis: waitMillis });
      });
    }
  }

  /** The release of the leader may not declare the type. */
  private async finishMove(from: string, step: Extract<OperatorStep, { action: 'move' }>): Promise<void> {
    const { world } = this;
    const result = await this.moveType(from, step);
    if (result instanceof OperatingError && result.code === 'unknown_type')
      await Promise.all(world.regions.map((region) => world.deploy(region, lastRelease)));
  }

  /** Takes a step that the status of a region names. */
  private async take(step: OperatorStep, from: string, random: SeededRandom): Promise<void> {
    const options = { dryRun: false, maxWaitMillis: waitMillis };
    switch (step.action) {
      case 'join':
        return this.join(step.region, random);
      case 'remove': {
        if (this.givenUp.has(step.region)) return;
        const start = this.world.switchOff(step.region);
        await this.giveUp(step.region, { isDestroyed: false, forMillis: random.between(4_000, 8_000) });
        return start();
      }
      case 'move':
        return this.finishMove(from, step);
      case 'change-voters':
        return void (await this.run(from, `voter ${step.change.kind} ${step.change.region}`, ({ process }) =>
          process.membershipAdmin.change(step.change, options),
        ));
      case 'upgrade':
        return this.world.upgrade.replaceOld(step.region);
      case 'finish-upgrade':
        return this.finishUpgrade(from);
      case 'roll-back':
        return this.world.upgrade.isDecided ? undefined : this.world.restart(from);
      // `remove` stops the region, and faults start it and end its waits. No region stays away.
      case 'stop':
      case 'start':
      case 'resolve':
      case 'take-out':
      case 'revoke':
        return;
    }
  }

  private async statusOf(process: SimProcess): Promise<ServiceStatus | undefined> {
    const status = await this.world.respond(
      process.call(() => process.service.status.read()),
      statusMillisMax,
    );
    return status instanceof OperatingError ? undefined : status;
  }

  private async forksOf(process: SimProcess): Promise<readonly Fork[]> {
    const forks = await this.world.respond(
      process.call(() => process.service.forks.find()),
      statusMillisMax,
    );
    return forks === undefined || forks instanceof OperatingError ? [] : forks;
  }

  /** The runbook database-lost. */
  private async join(region: string, random: SeededRandom, statement: JoinStatement = {}): Promise<void> {
    const { world } = this;
    const { memory } = world.database(region);
    const name = `region join ${region}${statement.notRestored === true ? ' --not-restored' : ''}`;
    const result = await this.run(region, name, ({ join }) => join(true, statement));
    if (!(result instanceof OperatingError) || memory !== world.database(region).memory) return;
    const forked = /has different events of (\w+)~/.exec(result.message)?.[1];
    if (forked === region) return this.endFork(region);
    if (result.message.includes('have different events'))
      return this.rebuild(
        random.pick(world.others(region).filter((other) => result.message.includes(`'${other}'`))),
      );
    if (result.code === 'database_replaced') this.rebuild(region);
  }

  /** The runbook atoll-fork, steps 1 to 4. */
  private async endFork(region: string): Promise<void> {
    const { world } = this;
    if (this.isEndingFork) return;
    this.isEndingFork = true;
    world.note(`operator ends the fork of ${region}`);
    world.tally('fork ended');
    const start = world.switchOff(region);
    // Requests that were on their way arrive first.
    await world.pause(1_000);
    for (const cluster of world.regions) recreateTopic(world.clusters.cluster(cluster), region);
    for (const other of world.others(region)) await world.restart(other);
    this.rebuild(region);
    start();
    this.isEndingFork = false;
  }

  /** Step 5 of the runbook atoll-fork, where a rebuilt region copies the database of another region. */
  private async endAppliedWrite(region: string, fork: Fork, random: SeededRandom): Promise<void> {
    const { world } = this;
    const isReady = (one: string): boolean =>
      world.anyProcess(one)?.service.lifecycle.state.name === 'serving';
    const hasApplied = async (one: string): Promise<boolean> => {
      const forks = await Promise.all(world.processesOf(one).map((process) => this.forksOf(process)));
      return forks.flat().some((other) => isDeepStrictEqual(other, fork));
    };
    const haveApplied = await Promise.all(world.others(region).map(hasApplied));
    if (!world.regions.every(isReady)) return;
    if (haveApplied.includes(false)) return this.rebuild(region);
    const to = random.pick(world.regions);
    await this.run(region, `leader of ${fork.shard} to ${to}`, ({ process }) =>
      process.leaderAdmin.handover(fork.shard, to, false),
    );
  }

  /** The region then stops, and names the join command. */
  private rebuild(region: string): void {
    const { world } = this;
    world.tally('database given up');
    const start = world.switchOff(region);
    world.replaceVolume(region);
    start();
  }

  private remove(region: string, from: string): Promise<unknown> {
    return this.run(from, `region remove ${region}`, ({ process }) =>
      process.removalAdmin.remove(region, { apply: true, waitMillis }),
    );
  }

  /** Runs a command in a region. `undefined`: no response. */
  private async run<T>(
    region: string,
    name: string,
    command: (engine: Region) => Promise<T>,
  ): Promise<T | OperatingError | undefined> {
    const { world } = this;
    const process = world.anyProcess(region);
    if (!process) return undefined;
    world.note(`operator in ${process.id}: ${name}`);
    try {
      const result = await world.respond(
        process.call(() => command(process.engine)),
        commandMillisMax,
      );
      const text =
        result instanceof OperatingError ? `${result.code}: ${result.message}` : JSON.stringify(result);
      world.note(`operator in ${process.id}: ${name}: ${text}`);
      return result;
    } catch (error) {
      world.fail(error);
      return undefined;
    }
  }
}

async function allEscrowPages(
  request: (after?: EntityRef) => Promise<EscrowOperationResult>,
  after?: EntityRef,
): Promise<EscrowOperationResult['counters']> {
  const { counters, next } = await request(after);
  return next ? [...counters, ...(await allEscrowPages(request, next))] : counters;
}
