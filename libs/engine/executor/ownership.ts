/**
 * A region can run several processes, but each shard must have one writer, which keeps the shard's state in
 * memory. The processes agree on the owners through leases in Postgres. Each process repeats one round,
 * `updateLeases`:
 *
 * 1. Check that the database is still the region's database, and whether its server has restarted.
 * 2. Renew the leases, and forget the shards that another process has taken.
 * 3. Read all owners. Take over free shards or release some, as `planOwnership` says.
 *
 * A restart of Postgres can hide a restore from a backup. The region would then give the numbers of lost
 * events to new ones. So no shard is taken over until the restart is checked (`isServerChecked`,
 * PROTOCOL §9).
 *
 * Invariants:
 * - A takeover raises the owner epoch before it reads the shard, so it cannot miss a commit of the former
 *   owner.
 * - The process forgets a shard before it releases the lease.
 * - `leaseUntilMillis` in memory is earlier than the end of the lease in the database.
 */
import { emptyVector } from '@atoll/core/clocks/version-vector.js';
import { typeMovesEntity, shardEntity } from '@atoll/core/consensus/records.js';
import type { EntityLog } from '../entity-log/entity-log.js';
import type { LogFault } from '../entity-log/read-failures.js';
import type { DeploymentProblem } from '../ports/deployment-problems.js';
import type { ProcessRow, ShardOwner } from '../ports/stores/ownership-store.js';
import type { CommitSpeed } from './commit-speed.js';
import { planOwnership } from './plan-ownership.js';
import { generationSize, KnownMutations, type MutationHorizon } from '../shard/known-mutations.js';
import type { OwnedShards } from './owned-shards.js';
import { createShardState } from '../shard/shard-state.js';
import type { ShardListener } from './shard-listener.js';
import type { ShardOwners } from './shard-owners.js';
import { BackgroundWork } from '../runtime/background-work.js';
import { isStorageError } from '../runtime/errors.js';
import type { RegionContext } from '../runtime/region-context.js';

/** Part of a lease that this process relies on, because clocks run at slightly different rates. */
const trustedLeasePart = 0.9;

/**
 * A change of the database that a round has noticed.
 *
 * - `replaced`: the region uses another database now.
 * - `restarted`: the server has restarted, and it is not yet certain that no commits were lost.
 * - `uncertain`: as `restarted`, and some shards have no owner meanwhile.
 * - `restored`: the database is missing a commit of this process.
 */
export type DatabaseChange = 'replaced' | 'restarted' | 'uncertain' | 'restored';

export interface OwnershipParts {
  readonly ownedShards: OwnedShards;
  readonly entityLog: Pick<EntityLog, 'internalRecords'>;
  readonly owners: ShardOwners;
  readonly mutationHorizon: MutationHorizon;
  readonly commitSpeed: Pick<CommitSpeed, 'measure' | 'reset'>;
  readonly listener: ShardListener;
  /**
   * Called when this process has released shards or taken some over. Without it, the other processes would
   * notice only at their next renewal.
   */
  readonly onShardsMoved: () => void;
  /** The database was replaced, or may have been. It may be called several times for the same change. */
  readonly onDatabaseChange: (change: DatabaseChange) => void;
}

/**
 * Keeps this process's share of the region's shards: renews its leases, takes over shards whose lease has
 * lapsed, and releases surplus ones.
 *
 * The lease only avoids conflicts. The owner epoch in the database fences the transactions of a former owner
 * (PROTOCOL §1).
 */
export class Ownership {
  private readonly background = new BackgroundWork();
  private readonly startedMillis: number;
  /** Identifies the start of the database server, as read at the last renewal. */
  private serverStart: string | undefined;
  /** Resolves the promise of `leave` after a round. While it is set, the process gives its shards away. */
  private onLeft: (() => void) | undefined;

  constructor(
    private readonly context: RegionContext,
    private readonly parts: OwnershipParts,
  ) {
    this.startedMillis = context.clock.monotonicMillis();
  }

  private get process(): Omit<ProcessRow, 'ageMillis'> {
    const { processId: id, address, clientAddress } = this.context;
    return { id, address, clientAddress };
  }

  /** Takes over free shards before it resolves, if the database responds. */
  async start(): Promise<void> {
    await this.updateLeases();
    this.background.add(this.run(), this.parts.owners.outdated);
  }

  /**
   * Releases all shards if another process is alive, and takes over none. The last process of a region keeps
   * them. Resolves after the first attempt.
   */
  leave(): Promise<void> {
    if (!this.background.isRunning) return Promise.resolve();
    return new Promise((resolve) => {
      this.onLeft = resolve;
      this.parts.owners.refresh();
    });
  }

  /** Takes over no more shards and renews no more leases. */
  async stop(): Promise<void> {
    await this.background.stop();
    this.parts.commitSpeed.reset();
  }

  /**
   * Ends the leases of shards, and removes this process from the live ones. Otherwise the others would leave
   * its share free for the time of a lease. Call it after the executor has stopped: no transaction of this
   * process is in progress then.
   */
  async release(owned: readonly { readonly shard: number; readonly ownerEpoch: number }[]): Promise<void> {
    try {
      await this.context.log.ownership.release(owned, this.process.id);
    } catch (error) {
      if (!isStorageError(error)) throw error;
    }
  }

  private async run(): Promise<void> {
    while (!this.background.isStopping) {
      await this.parts.owners.outdated.wait(this.context.clock, this.context.timing.renewMillis);
      const { onLeft } = this;
      if (!this.background.isStopping) await this.updateLeases();
      onLeft?.();
    }
    this.onLeft?.();
  }

  private async updateLeases(): Promise<void> {
    try {
      // The database counts the rounds of all processes, so a count that goes back reveals a restore.
      const counted = await this.parts.commitSpeed.measure(() => this.context.log.ownership.countRenewal());
      this.parts.owners.isDatabaseFailing = false;
      if (!counted) return this.databaseReplaced();
      this.parts.owners.isServerChecked = counted.isServerChecked;
      this.context.protocol.inUse = counted.protocolInUse;
      // The count stands still until a restart is checked. It may come from a restored database, so it is not
      // recorded before that.
      if (counted.isServerChecked)
        this.parts.owners.renewals = Math.max(this.parts.owners.renewals, counted.renewals);
      this.noteServerStart(counted.serverStart);
      if (this.onLeft && (await this.releaseToOthers())) return;
      await this.renew();
      const owners = await this.readOwners();
      if (owners === 'restored') return this.parts.onDatabaseChange('restored');
      // Until a restart is checked, the process keeps its shards, because their state is in its memory. It
      // takes over no others: their rows may be missing commits.
      const hasFreeShards = await this.rebalance(owners, counted.isServerChecked);
      if (!counted.isServerChecked) this.parts.onDatabaseChange(hasFreeShards ? 'uncertain' : 'restarted');
    } catch (error) {
      if (!isStorageError(error)) throw error;
      this.parts.owners.isDatabaseFailing = true;
      this.context.jobFailures.noteOutage();
      this.context.telemetry.log('warn', 'shard leases could not be renewed', { reason: error.message });
    }
  }

  /**
   * Notes in each owned shard where its own stream stood when Postgres restarted. A shard can stay in memory
   * through a restore. While this process was paused, another owner may have created events in it.
   */
  private noteServerStart(serverStart: string): void {
    const { ownedShards } = this.parts;
    if (serverStart === this.serverStart) return;
    this.serverStart = serverStart;
    for (const state of ownedShards.numbers().flatMap((shard) => ownedShards.stateOf(shard) ?? []))
      state.restartSeq = state.fence.lastSeq;
  }

  /** @returns false if no other process is alive */
  private async releaseToOthers(): Promise<boolean> {
    const { log, clock } = this.context;
    const { listener, owners, ownedShards } = this.parts;
    if ((await this.liveProcesses()).every(({ id }) => id === this.process.id)) return false;
    const leases = this.leasesOf(ownedShards.numbers());
    for (const { shard } of leases) listener.lost(shard);
    await log.ownership.release(leases, this.process.id);
    if (leases.length > 0) this.parts.onShardsMoved();
    owners.update(await log.ownership.owners(), clock.monotonicMillis());
    return true;
  }

  private async liveProcesses(): Promise<readonly ProcessRow[]> {
    const { log, timing } = this.context;
    return (await log.ownership.processes()).filter(({ ageMillis }) => ageMillis < timing.leaseMillis);
  }

  leasesOf(shards: readonly number[]): readonly { readonly shard: number; readonly ownerEpoch: number }[] {
    return shards.flatMap((shard) => {
      const state = this.parts.ownedShards.stateOf(shard);
      return state ? [{ shard, ownerEpoch: state.fence.ownerEpoch }] : [];
    });
  }

  private databaseReplaced(): void {
    for (const shard of this.parts.ownedShards.numbers()) this.parts.listener.lost(shard);
    this.parts.onDatabaseChange('replaced');
  }

  private async renew(): Promise<void> {
    const claimed = this.parts.ownedShards.numbers().flatMap((shard) => {
      const state = this.parts.ownedShards.stateOf(shard);
      return state ? [{ shard, ownerEpoch: state.fence.ownerEpoch, state }] : [];
    });
    const leaseUntilMillis = this.leaseEndMillis();
    const lost = await this.parts.commitSpeed.measure(() =>
      this.context.log.ownership.renew(this.process, claimed, this.context.timing.leaseMillis),
    );
    for (const { shard, ownerEpoch, state } of claimed) {
      // The executor raises the owner epoch after a commit without a response. A renewal with the former
      // epoch then fails, although the shard is not lost.
      if (!lost.includes(shard)) state.leaseUntilMillis = leaseUntilMillis;
      else if (state.fence.ownerEpoch === ownerEpoch) this.parts.listener.lost(shard);
    }
  }

  /**
   * The end of a lease that is requested now. It is a safe bound, because the database starts the lease
   * later.
   */
  private leaseEndMillis(): number {
    const { clock, timing } = this.context;
    return clock.monotonicMillis() + timing.leaseMillis * trustedLeasePart;
  }

  /**
   * Reads the owners, and checks that the database still has each batch that this process has committed. The
   * count of renewals does not show a restore that has lost only the commits since the last renewal.
   */
  private async readOwners(): Promise<readonly ShardOwner[] | 'restored'> {
    // Copied first, because further batches commit while the rows are on their way.
    const committed = new Map(this.parts.owners.committedBatches);
    const owners = await this.context.log.ownership.owners();
    return owners.some(({ shard, batch }) => batch < (committed.get(shard) ?? 0)) ? 'restored' : owners;
  }

  /** @returns whether there are shards to take over */
  private async rebalance(owners: readonly ShardOwner[], mayTake: boolean): Promise<boolean> {
    const { log, clock } = this.context;
    const { ownedShards } = this.parts;
    const processes = await this.liveProcesses();
    this.parts.owners.update(owners, clock.monotonicMillis(), processes);
    this.notePeerAddresses(processes);
    const plan = planOwnership({
      self: this.process.id,
      liveProcesses: processes.map(({ id }) => id),
      // This process can have the lease of a shard without its state, for example after a failed load. Such a
      // shard counts as free, so it is taken over again.
      claims: owners.map((owner) =>
        owner.owner === this.process.id && !ownedShards.stateOf(owner.shard)
          ? { ...owner, leaseRemainingMillis: 0 }
          : owner,
      ),
    });
    // The lease of an owned shard can lapse while this process is slow. The next renewal extends it, or finds
    // the shard lost.
    const free = plan.take.filter((shard) => !ownedShards.stateOf(shard));
    const ownedBefore = ownedShards.count;
    const problems: DeploymentProblem[] = [];
    for (const shard of mayTake ? free : []) {
      const fault = await this.takeOver(shard);
      if (fault) problems.push(damagedShard(shard, fault));
    }
    this.context.telemetry.report('takeover', problems);
    const released = this.leasesOf(plan.release);
    for (const { shard } of released) this.parts.listener.lost(shard);
    if (released.length > 0) await log.ownership.release(released);
    if (ownedShards.count !== ownedBefore) this.parts.onShardsMoved();
    if (free.length > 0 || released.length > 0)
      this.parts.owners.update(await log.ownership.owners(), clock.monotonicMillis());
    return free.length > 0;
  }

  private notePeerAddresses(live: readonly ProcessRow[]): void {
    const { clock, telemetry } = this.context;
    const { id, address } = this.process;
    this.parts.owners.peerProcesses = [...new Set(live.map((one) => one.address))].filter(
      (one) => one !== address,
    );
    // A process that was killed before the start of this process may have had its address, and still looks
    // alive. So another process counts only if its last renewal (`ageMillis` ago) was well after that start.
    const runMillis = clock.monotonicMillis() - this.startedMillis;
    const isShared = live.some(
      (one) => one.id !== id && one.address === address && one.ageMillis < runMillis / 2,
    );
    telemetry.report('address', isShared ? [sharedAddress(address)] : []);
  }

  /**
   * Takes a shard over, and loads its state.
   *
   * @returns the fault, if a record of the shard is damaged. It is not thrown, because the process has to
   *   stay alive for the repair
   */
  private async takeOver(shard: number): Promise<LogFault | undefined> {
    const { log, timing, telemetry } = this.context;
    const leaseUntilMillis = this.leaseEndMillis();
    // This can fail once if the former owner releases the shard at this moment. The next round tries again.
    const taken = await log.ownership.takeOver(shard, this.process, timing.leaseMillis);
    if (taken.kind === 'held') return undefined;
    const image = await log.shards.loadShard(shard);
    // Another process may have taken it over before it was read.
    if (image.fence.ownerEpoch !== taken.ownerEpoch) return undefined;
    const stored = new Map(image.cursors.map((cursor) => [cursor.actor, cursor.stored]));
    const { entityLog } = this.parts;
    // A term start is the first log entry of a leader of strong types. A shard that has promised no epoch has
    // none, so nothing is read for it.
    const termStarts = await entityLog.internalRecords(
      { entity: shardEntity(shard), shard },
      image.promised === '' ? emptyVector : stored,
    );
    if (termStarts.kind !== 'events') return termStarts;
    const moves = await entityLog.internalRecords({ entity: typeMovesEntity(shard), shard }, stored);
    if (moves.kind !== 'events') return moves;
    const newest = await log.mutations.newestMutationMillis(this.context.allRegions);
    // The former owner may have added types and keys.
    await this.context.catalog.refresh();
    const mutations = new KnownMutations(newest, generationSize(log.identity.shards));
    // The former owner may have deleted mutation records by a clock that was ahead of the local clock.
    this.parts.mutationHorizon.raise(await log.mutations.mutationHorizonMillis());
    telemetry.count('shards_taken_over_total');
    const known = { leaseUntilMillis, termStarts: termStarts.events, moves: moves.events, mutations };
    this.parts.listener.acquired(createShardState(shard, image, known), image);
    return undefined;
  }
}

function damagedShard(shard: number, { detail }: LogFault): DeploymentProblem {
  return {
    subject: 'log',
    severity: 'error',
    problem: `No process can own shard ${shard}. ${detail}`,
    remedy: 'Run atoll verify --deep --repair --apply',
  };
}

function sharedAddress(address: string): DeploymentProblem {
  return {
    subject: 'processes',
    severity: 'error',
    problem: `Two processes of the region have the address ${address}, so commands do not reach the owner of their shard`,
    remedy: 'Set ATOLL_ADVERTISE to the address of each process itself, not to that of a load balancer',
  };
}
