/**
 * The background loop that keeps the event log from growing for ever. In each round, it does this for each
 * owned shard:
 *
 * 1. It adds a watermark if one is due: a record of which events the shard stores now. Old watermarks show
 *    which events are old.
 * 2. It deletes erased events that are old enough (`Erasures`).
 * 3. For each type with `historyDays`, it finds the entities with older events. `BaseSnapshots` replaces
 *    those events with the state that they produce. The position in the log is saved, so the next round
 *    continues there.
 *
 * Anything that prevents this is a hold, for example an absent region or a damaged row. The log then grows,
 * so holds are reported to operators.
 */
import {
  causalSize,
  covers,
  emptyVector,
  seqOf,
  withDot,
  type VersionVector,
} from '@atoll/core/clocks/version-vector.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import { messageOf } from '@atoll/core/errors.js';
import type { OwnedShards } from '../executor/owned-shards.js';
import type { Watermark } from '../ports/stores/retention-store.js';
import type { PeerTracker } from '../replication/peer-tracker.js';
import { BackgroundWork } from '../runtime/background-work.js';
import type { RegionContext } from '../runtime/region-context.js';
import { storedVector, type ShardState } from '../shard/shard-state.js';
import type { BaseSnapshots } from './base-snapshots.js';
import type { Erasures } from './erasures.js';
import { absenceRemedy, reportHolds, type Hold } from './held-log.js';
import type { RestartRecords } from './restart-records.js';
import { fencingTokenOf, type CompactionTarget, type Watermarks } from './watermarks.js';

export interface RetentionParts {
  readonly ownedShards: OwnedShards;
  readonly peerTracker: Pick<PeerTracker, 'findNonReportingRegion' | 'isAlive' | 'stable'>;
  readonly watermarks: Watermarks;
  readonly baseSnapshots: BaseSnapshots;
  readonly erasures: Erasures;
  readonly restartRecords: RestartRecords;
}

/** The number of consecutive events of one actor that one step covers. */
const stepEvents = 2_000;

/**
 * The maximum number of steps for one type and shard in a round. Then the others get their turn, and
 * watermarks are made in time.
 */
const stepsMax = 200;

/**
 * Makes the watermarks of the owned shards, and compacts the events that are older than the `historyDays` of
 * their type (PROTOCOL §16).
 */
export class Retention {
  private readonly background = new BackgroundWork();
  /**
   * The shards that were held in the last round. A hold is reported only if it lasts longer than one round.
   */
  private heldShards: ReadonlySet<number> = new Set();

  constructor(
    private readonly context: RegionContext,
    private readonly parts: RetentionParts,
  ) {}

  start(): void {
    this.background.repeat(this.context.clock, this.context.timing.retentionCheckMillis, () => this.run());
  }

  stop(): Promise<void> {
    return this.background.stop();
  }

  private async run(): Promise<void> {
    const holds: Hold[] = [];
    const heldShards = new Set<number>();
    for (const shard of this.parts.ownedShards.numbers()) {
      const state = this.parts.ownedShards.stateOf(shard);
      if (this.background.isStopping) return;
      if (!state?.actors.isJoined) continue;
      this.parts.restartRecords.writeIfDue(state);
      const holdsOfShard = await this.attempt(`shard ${shard}`, () => this.compactShard(state));
      if (holdsOfShard.length > 0) heldShards.add(shard);
      if (this.heldShards.has(shard)) holds.push(...holdsOfShard);
    }
    this.heldShards = heldShards;
    reportHolds(this.context.telemetry, holds);
  }

  /**
   * Runs one part of a round. An error, such as a timeout or a damaged row, becomes a hold and stops no other
   * part.
   */
  private async attempt(part: string, work: () => Promise<readonly Hold[]>): Promise<readonly Hold[]> {
    const { jobFailures } = this.context;
    try {
      const holds = await work();
      jobFailures.succeeded('compaction', part);
      return holds;
    } catch (error) {
      jobFailures.failed('compaction', error, part);
      return [{ cause: 'database', detail: messageOf(error), events: 1 }];
    }
  }

  /**
   * Makes the watermark of a shard, and compacts what is due.
   *
   * @throws LogUnavailable, ReadRejected, OperatingError
   */
  private async compactShard(state: ShardState): Promise<readonly Hold[]> {
    const { log, userTypes } = this.context;
    const { watermarks, erasures } = this.parts;
    const types = [...userTypes.values()].filter(({ historyDays }) => historyDays !== undefined);
    const holds: Hold[] = [];
    const stalledWatermark = await watermarks.advance(state);
    // A late watermark is a hold only if the shard has something to delete.
    if (stalledWatermark && (types.length > 0 || (await erasures.hasOpen(state))))
      holds.push(...this.explainLateWatermark(state, stalledWatermark));
    const erase = async (): Promise<readonly Hold[]> => {
      const obstacle = await erasures.completeDue(state);
      // The number of held events is unknown. 1 keeps the metric above zero.
      return obstacle ? [{ ...obstacle, events: 1 }] : [];
    };
    holds.push(...(await this.attempt(`the erasures of shard ${state.shard}`, erase)));
    if (types.length === 0) return holds;
    const progress = await log.retention.retentionProgress(state.shard);
    for (const [days, ofAge] of Map.groupBy(types, ({ historyDays = Infinity }) => historyDays)) {
      const target = await watermarks.target(state.shard, days);
      if (!target) continue;
      for (const type of ofAge) {
        const compact = () => this.compactType(state, type, target, progress.get(type.name) ?? emptyVector);
        holds.push(...(await this.attempt(`${type.name} in shard ${state.shard}`, compact)));
      }
    }
    return holds;
  }

  /**
   * Moves the base snapshot of each entity that has an event between `passed` and the target.
   *
   * @param passed the saved position: the events that earlier rounds have processed for this type
   * @throws LogUnavailable
   */
  private async compactType(
    state: ShardState,
    type: EntityType,
    target: CompactionTarget,
    passed: VersionVector,
  ): Promise<readonly Hold[]> {
    const { log } = this.context;
    const { ownedShards, baseSnapshots } = this.parts;
    if (covers(passed, target.upTo) || this.background.isStopping) return [];
    // Discarded events were never applied, so no base snapshot has to replace them.
    await log.compaction.deleteDiscarded(fencingTokenOf(state), { type: type.name }, target.upTo);
    let steps = 0;
    // A busy entity has events in each step. Its base snapshot reaches the target in the first, so later
    // steps skip it.
    let idsOfPreviousStep: ReadonlySet<string> = new Set();
    for (const [actor, last] of target.upTo) {
      while (seqOf(passed, actor) < last) {
        steps += 1;
        // The next round continues at the saved position. Another `ShardState` means that the shard was lost
        // meanwhile.
        if (steps > stepsMax || this.background.isStopping || ownedShards.stateOf(state.shard) !== state)
          return [];
        const from = seqOf(passed, actor) + 1;
        const to = Math.min(last, from + stepEvents - 1);
        const ids = await log.retention.entitiesIn({ shard: state.shard, actor, from, to }, type.name);
        const obstacle = await baseSnapshots.advance(
          state,
          type,
          ids.filter((id) => !idsOfPreviousStep.has(id)),
          target.upTo,
        );
        idsOfPreviousStep = new Set(ids);
        if (obstacle)
          return [{ ...obstacle, events: Math.max(1, causalSize(target.upTo) - causalSize(passed)) }];
        passed = withDot(passed, { actor, seq: to });
        await log.retention.saveRetentionProgress(fencingTokenOf(state), type.name, passed);
      }
    }
    return [];
  }

  /** Explains why no watermark could be added after the given one. */
  private explainLateWatermark(state: ShardState, { cursors, createdMillis }: Watermark): readonly Hold[] {
    const { clock, timing } = this.context;
    const { peerTracker } = this.parts;
    const { shard, unapplied } = state;
    const events = Math.max(1, causalSize(storedVector(state)) - causalSize(cursors));
    if (unapplied.quarantined > 0)
      return [{ cause: 'quarantine', detail: `shard ${shard} has quarantined events`, events }];
    const absentRegion = peerTracker.findNonReportingRegion(state);
    if (absentRegion !== undefined && !peerTracker.isAlive(absentRegion))
      return [
        { cause: 'region', detail: `region ${absentRegion} is unreachable`, events, remedy: absenceRemedy },
      ];
    if (absentRegion !== undefined)
      return [{ cause: 'region', detail: `region ${absentRegion} is joining or starting`, events }];
    if (!covers(peerTracker.stable(shard), cursors))
      return [{ cause: 'region', detail: `a region has not applied all events of shard ${shard}`, events }];
    // A short wait is normal after each start of Postgres.
    if (clock.wallMillis() - createdMillis < timing.watermarkMillis + 2 * timing.restartRecordMillis)
      return [];
    return [{ cause: 'region', detail: `shard ${shard} waits for the restart record of a region`, events }];
  }
}
