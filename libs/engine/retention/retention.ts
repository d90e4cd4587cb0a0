import {
  causalSize,
  covers,
  emptyVector,
  seqOf,
  withDot,
  type VersionVector,
} from '@atoll/core/clocks/version-vector.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import { countsForStability } from '@atoll/core/lifecycle/removals.js';
import type { WorkQueue } from '../executor/work-queue.js';
import { ReadRefused } from '../ports/event-log.js';
import type { Mark } from '../ports/retention-log.js';
import type { PeerTracker } from '../replication/peer-tracker.js';
import { isStorageError } from '../runtime/errors.js';
import { Interval } from '../runtime/interval.js';
import type { RegionContext } from '../runtime/region-context.js';
import { storedVector, type ShardState } from '../shard/shard-state.js';
import type { EntityBases } from './entity-bases.js';
import type { Erasures } from './erasures.js';
import { reportHolds, type Hold } from './held-log.js';
import { ownerOf, type BaseTarget, type Marks } from './marks.js';

export interface RetentionParts {
  readonly workQueue: Pick<WorkQueue, 'owned' | 'stateOf'>;
  readonly peerTracker: Pick<PeerTracker, 'isReporting'>;
  readonly marks: Marks;
  readonly bases: EntityBases;
  readonly erasures: Erasures;
}

/** Events of a stream that one step passes. */
const stepEvents = 2_000;

/** Steps for one type and shard in a round. Then the others get their turn, and marks are made in time. */
const stepsMax = 200;

/** Makes the marks of the owned shards, and deletes the events that are older than the `historyDays` of their type (PROTOCOL §16). */
export class Retention {
  private readonly rounds: Interval;
  /** As `shard type`, or `shard` for erasures: what had an obstacle in the last round. One round is normal, while the regions confirm a policy. */
  private hindered: ReadonlySet<string> = new Set();

  constructor(
    private readonly context: RegionContext,
    private readonly parts: RetentionParts,
  ) {
    this.rounds = new Interval(context.clock, context.timing.retentionCheckMillis, () => this.run());
  }

  start(): void {
    this.rounds.start();
  }

  stop(): Promise<void> {
    return this.rounds.stop();
  }

  private async run(): Promise<void> {
    try {
      await this.round();
    } catch (error) {
      if (!isStorageError(error) && !(error instanceof ReadRefused)) throw error;
    }
  }

  private async round(): Promise<void> {
    const { workQueue, marks } = this.parts;
    const types = [...this.context.userTypes.values()].filter(({ historyDays }) => historyDays !== undefined);
    const holds: Hold[] = [];
    const hindered = new Set<string>();
    for (const shard of workQueue.owned()) {
      const state = workQueue.stateOf(shard);
      if (this.rounds.isStopping) return;
      if (!state?.actors.isJoined) continue;
      const late = await marks.advance(state);
      const obstacle = await this.parts.erasures.completeDue(state);
      if (obstacle) hindered.add(`${shard}`);
      if (obstacle && this.hindered.has(`${shard}`)) holds.push({ ...obstacle, events: 1 });
      if (types.length === 0 && !(late && (await this.parts.erasures.hasOpen(state)))) continue;
      if (late) holds.push(this.holdOf(state, late));
      const progress = await this.context.log.retentionProgress(shard);
      for (const type of types) {
        const target = await marks.target(shard, type.historyDays ?? Infinity);
        const hold = target && (await this.pass(state, type, target, progress.get(type.name) ?? emptyVector));
        if (!hold) continue;
        hindered.add(`${shard} ${type.name}`);
        if (this.hindered.has(`${shard} ${type.name}`)) holds.push(hold);
      }
    }
    this.hindered = hindered;
    reportHolds(this.context.telemetry, holds);
  }

  /** Moves the base of each entity that has an event between `passed` and the target. @throws LogUnavailable */
  private async pass(
    state: ShardState,
    type: EntityType,
    target: BaseTarget,
    passed: VersionVector,
  ): Promise<Hold | undefined> {
    const { log } = this.context;
    const { workQueue, bases } = this.parts;
    if (covers(passed, target.upTo)) return undefined;
    await log.deleteDiscarded(ownerOf(state), { type: type.name }, target.upTo);
    let steps = 0;
    for (const [actor, last] of target.upTo) {
      while (seqOf(passed, actor) < last) {
        steps += 1;
        if (steps > stepsMax || this.rounds.isStopping || workQueue.stateOf(state.shard) !== state)
          return undefined;
        const from = seqOf(passed, actor) + 1;
        const to = Math.min(last, from + stepEvents - 1);
        const ids = await log.entitiesIn({ shard: state.shard, actor, from, to }, type.name);
        const obstacle = await bases.advance(state, type, ids, target);
        if (obstacle)
          return { ...obstacle, events: Math.max(1, causalSize(target.upTo) - causalSize(passed)) };
        passed = withDot(passed, { actor, seq: to });
        await log.saveRetentionProgress(ownerOf(state), type.name, passed);
      }
    }
    return undefined;
  }

  /** Why a mark does not become stable. */
  private holdOf(state: ShardState, { cursors }: Mark): Hold {
    const { shard, actors, unapplied } = state;
    const events = Math.max(1, causalSize(storedVector(state)) - causalSize(cursors));
    if (unapplied.quarantined > 0)
      return { cause: 'quarantine', detail: `shard ${shard} has quarantined events`, events };
    const away = this.context.peers.regions.find(
      (region) => countsForStability(actors, region) && !this.parts.peerTracker.isReporting(region, shard),
    );
    const detail =
      away === undefined
        ? `a region has not applied all events of shard ${shard}`
        : `region ${away} is away or joins`;
    return { cause: 'region', detail, events };
  }
}
