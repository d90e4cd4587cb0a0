/**
 * Frees the space of deleted entities of types with `expires` or `purge`. `core/retention/floor.ts` has the
 * idea. Each round does this for the owned shards:
 *
 * 1. It lists the tombstones from before the first closing record of a type. Commits list the later ones.
 * 2. It purges the closed tombstones of every type with a floor (the sweep).
 * 3. Once a day, it closes the tombstones of such a type that are older than its history.
 *
 * The first record of a type closes nothing. It only makes every release list the tombstones of that type.
 */
import { covers, emptyVector, type VersionVector } from '@atoll/core/clocks/version-vector.js';
import { decodeEntity } from '@atoll/core/entity/entity-state.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import { isPurged } from '@atoll/core/entity/lifetime.js';
import { OperatingError } from '@atoll/core/errors.js';
import type { EntityRef } from '@atoll/core/events/event.js';
import { isFloorStable, type Closing, type TypeFloor } from '@atoll/core/retention/floor.js';
import type { ShardBatch } from '../batch/shard-batch.js';
import { decodeIfIntact } from '@atoll/core/encoding/decode-if-intact.js';
import type { OwnedShards } from '../executor/owned-shards.js';
import type { WorkQueue } from '../executor/work-queue.js';
import { entriesOf, type TombstoneEntry } from '../ports/stores/purge-store.js';
import type { PeerTracker } from '../replication/peer-tracker.js';
import { BackgroundWork } from '../runtime/background-work.js';
import type { RegionContext } from '../runtime/region-context.js';
import { withTimeout } from '../runtime/with-timeout.js';
import { storedVector, type ShardState } from '../shard/shard-state.js';
import { fencingTokenOf, type Watermarks } from './watermarks.js';

export interface PurgesParts {
  readonly ownedShards: OwnedShards;
  readonly workQueue: Pick<WorkQueue, 'task'>;
  readonly peerTracker: Pick<PeerTracker, 'stable' | 'findNonReportingRegion' | 'awaitsRestartRecord'>;
  readonly watermarks: Watermarks;
}

/** A record that is written if the events that its shard has now become stable. */
interface DueClosing {
  readonly state: ShardState;
  readonly closing: Closing;
  readonly stored: VersionVector;
}

/** Entities per step: half of a batch, so that writes continue. */
const pageRows = 256;
const pageBytesMax = 1024 * 1024;
/** The steps of one scan or one stream in a round. Then the others get their turn. */
const stepsMax = 200;
/** The number of heartbeats within which events become stable while all regions are healthy. */
const settleHeartbeats = 8;
/** While the database is down, no batch commits, and the stop of the process waits for this loop. */
const taskMillisMax = 5_000;

export class Purges {
  private readonly background = new BackgroundWork();

  constructor(
    private readonly context: RegionContext,
    private readonly parts: PurgesParts,
  ) {}

  start(): void {
    this.background.repeat(this.context.clock, this.context.timing.retentionCheckMillis, () => this.run());
  }

  stop(): Promise<void> {
    return this.background.stop();
  }

  private async run(): Promise<void> {
    const { userTypes, clock, timing, protocol } = this.context;
    const { ownedShards, peerTracker } = this.parts;
    const purged = [...userTypes.values()].filter((type) =>
      protocol.mayWrite(3) ? isPurged(type) : type.expires,
    );
    const due: DueClosing[] = [];
    for (const shard of ownedShards.numbers()) {
      const state = ownedShards.stateOf(shard);
      if (!state?.actors.isJoined) continue;
      for (const [type, floor] of [...state.floors])
        await this.attempt(state, type, async () => {
          if (shard === 0) await this.listEarlierTombstones(type);
          await this.sweep(state, type, floor);
        });
      for (const type of purged)
        await this.attempt(state, `the record of ${type.name}`, async () => {
          const closing = await this.findDueClosing(state, type);
          if (closing) due.push({ state, closing, stored: storedVector(state) });
        });
    }
    if (due.length === 0) return;
    // A record blocks its ids until it is stable. So none is written while something else is not becoming
    // stable, for example because of a quarantined event or a full disk in another region.
    await this.background.sleep(clock, settleHeartbeats * timing.heartbeatMillis);
    for (const { state, closing, stored } of due)
      if (covers(peerTracker.stable(state.shard), stored))
        await this.attempt(state, `the record of ${closing.type}`, () => this.close(state, closing));
  }

  private async attempt(state: ShardState, part: string, work: () => Promise<void>): Promise<void> {
    if (this.mayContinue(state))
      await this.context.jobFailures.attempt('purge', work, `${part} in shard ${state.shard}`);
  }

  private mayContinue(state: ShardState): boolean {
    return !this.background.isStopping && this.parts.ownedShards.stateOf(state.shard) === state;
  }

  /** One scan for all shards. It begins when the commits of each list their tombstones. */
  private async listEarlierTombstones(type: string): Promise<void> {
    const { log, identity } = this.context;
    let after = await log.purges.scannedTo(type);
    if (after === null || (await log.purges.floors(type)).size < identity.shards) return;
    for (let steps = 0; after !== null && steps < stepsMax && !this.background.isStopping; steps += 1) {
      const rows = await log.entities.listStates(type, after, 2 * pageRows, pageBytesMax);
      const entries = rows.flatMap(({ entity, shard, state: text }) => {
        const state = decodeIfIntact(text, (json) => decodeEntity(json));
        return state?.exists === false ? entriesOf(shard, entity, state.seen) : [];
      });
      after = rows.at(-1)?.entity.id ?? null;
      await log.purges.addTombstones(type, entries, after);
    }
  }

  private async sweep(state: ShardState, type: string, floor: TypeFloor): Promise<void> {
    const { log } = this.context;
    const { shard } = state;
    if (!this.isSettled(state, floor)) return;
    let hasPurged = false;
    for (const [actor, to] of floor.upTo) {
      for (let from = 1, steps = 0; steps < stepsMax && this.mayContinue(state); steps += 1) {
        const entries = await log.purges.tombstones(type, { shard, actor, from, to }, pageRows);
        const last = entries.at(-1);
        if (!last) break;
        const areDone = await Promise.all(entries.map((entry) => this.purge(state, entry)));
        await log.purges.dropTombstones(entries.filter((_entry, at) => areDone[at]));
        hasPurged = true;
        from = last.dot.seq + 1;
      }
    }
    // Discarded events contain data of their entities too, and this region may not compact the type.
    if (hasPurged) await log.compaction.deleteDiscarded(fencingTokenOf(state), { type }, floor.upTo);
  }

  /** @returns false if the entry must stay, because its entity is damaged or a later record is not stable */
  private async purge(state: ShardState, { entity }: TombstoneEntry): Promise<boolean> {
    try {
      return await this.inBatch(state, [entity], (batch) => batch.purges.purgeIfClosed(entity));
    } catch (error) {
      // Its row cannot be decoded. A verification reports that.
      if (error instanceof OperatingError && error.code === 'internal') return false;
      throw error;
    }
  }

  private async findDueClosing(state: ShardState, type: EntityType): Promise<Closing | undefined> {
    const { shard } = state;
    const floor = state.floors.get(type.name);
    if (!this.mayClose(state, type.name)) return undefined;
    if (!floor) return { type: type.name, upTo: emptyVector, untilMillis: 0 };
    const target = await this.parts.watermarks.target(shard, type.historyDays ?? Infinity);
    if (!target) return undefined;
    const { upTo, untilMillis } = target;
    for (const [actor, to] of upTo) {
      const part = { shard, actor, from: (floor.upTo.get(actor) ?? 0) + 1, to };
      if ((await this.context.log.purges.tombstones(type.name, part, 1)).length > 0)
        return { type: type.name, upTo, untilMillis };
    }
    return undefined;
  }

  private close(state: ShardState, closing: Closing): Promise<void> {
    return this.inBatch(state, [], (batch) => {
      // Another region may have written a record meanwhile. Two at the same moment do no harm.
      if (this.mayClose(state, closing.type)) batch.addClosingRecord(closing);
    });
  }

  private mayClose(state: ShardState, type: string): boolean {
    const { clock, timing } = this.context;
    const floor = state.floors.get(type);
    if (this.parts.peerTracker.findNonReportingRegion(state) !== undefined) return false;
    if (!floor) return true;
    // The clock of the last record's region may have been ahead.
    const isDayOld = Math.abs(clock.wallMillis() - floor.closedMillis) >= timing.historyDayMillis;
    return (isDayOld || floor.upTo.size === 0) && this.isSettled(state, floor);
  }

  private isSettled({ shard }: ShardState, floor: TypeFloor): boolean {
    const { peerTracker } = this.parts;
    return isFloorStable(floor, peerTracker.stable(shard)) && !peerTracker.awaitsRestartRecord(shard);
  }

  private inBatch<Result>(
    { shard }: ShardState,
    entities: readonly EntityRef[],
    run: (batch: ShardBatch) => Result,
  ): Promise<Result> {
    const { clock } = this.context;
    const subjects = () => entities.map((entity) => ({ entity, mutationId: undefined }));
    return withTimeout(clock, this.parts.workQueue.task(shard, run, subjects), {
      deadlineMillis: clock.monotonicMillis() + taskMillisMax,
      timeoutError: () => new OperatingError('deadline_exceeded', `shard ${shard} has not committed in time`),
    });
  }
}
