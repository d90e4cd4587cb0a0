import { covers, type VersionVector } from '@atoll/core/clocks/version-vector.js';
import { canonicalText } from '@atoll/core/encoding/canonical-json.js';
import { encodeCheckpoint, type Checkpoint } from '@atoll/core/entity/checkpoint.js';
import type { EntityState } from '@atoll/core/entity/entity-state.js';
import { entityKey, type EntityRef, type Event } from '@atoll/core/events/event.js';
import type { EntityLog, LoggedEntity, Replayed } from '../entity-log/entity-log.js';
import { orFailed, type ReadFailure } from '../entity-log/read-failures.js';
import type { Checkpoints } from '../executor/history-loader.js';
import type { WorkQueue } from '../executor/work-queue.js';
import { isTransient } from '../runtime/errors.js';
import { Interval } from '../runtime/interval.js';
import type { RegionContext } from '../runtime/region-context.js';
import { typeNamed, type CommittedEntities } from '../shard/committed-entities.js';

export interface EntityCheckpointsParts {
  readonly workQueue: Pick<WorkQueue, 'stateOf'>;
  readonly entities: Pick<CommittedEntities, 'stateOf'>;
  readonly entityLog: Pick<EntityLog, 'replay'>;
  readonly stable: (shard: number) => VersionVector;
}

interface Goal {
  readonly upTo: VersionVector;
  readonly pending: readonly Event[];
}

interface Grown {
  readonly shard: number;
  readonly entity: EntityRef;
  /** The entity's version when it had grown. The checkpoint is written once these events are stable. */
  readonly seen: VersionVector;
}

/** How often it is checked which events have become stable, in milliseconds. */
const checkMillis = 1_000;

/** Entities that wait for their events to become stable. With more, the oldest is forgotten until it grows again. */
const grownMax = 10_000;

/** Checkpoints that are kept in memory. */
const unstableMax = 32;

/**
 * Keeps checkpoints of entities with a long history, so that a batch rebuilds them from few events (PROTOCOL §4). All work
 * happens outside of batches, one page of events at a time, so that it delays nothing else.
 */
export class EntityCheckpoints implements Checkpoints {
  /** Rises when a repair begins and ends. What was read before its end may be damaged. */
  repairs = 0;
  private runningRepairs = 0;
  private saving = Promise.resolve();
  private readonly grownEntities = new Map<string, Grown>();
  /** Checkpoints for the events that are stored now. Events that still arrive may not have seen them. */
  private readonly unstableCheckpoints = new Map<string, Checkpoint>();
  private readonly checks: Interval;

  constructor(
    private readonly context: RegionContext,
    private readonly parts: EntityCheckpointsParts,
  ) {
    this.checks = new Interval(context.clock, checkMillis, () => this.saveStable());
  }

  start(): void {
    this.checks.start();
  }

  async stop(): Promise<void> {
    await this.checks.stop();
  }

  lost(shard: number): void {
    for (const [key, one] of this.grownEntities) if (one.shard === shard) this.grownEntities.delete(key);
  }

  /** Runs the statement that repairs an entity. No checkpoint from its damaged data is stored or used afterwards. */
  async whileRepairing<Result>(key: string, replace: () => Promise<Result>): Promise<Result> {
    this.runningRepairs += 1;
    this.forget(key);
    try {
      await Promise.allSettled([this.saving]);
      return await replace();
    } finally {
      this.runningRepairs -= 1;
      this.forget(key);
    }
  }

  private forget(key: string): void {
    this.repairs += 1;
    this.unstableCheckpoints.delete(key);
  }

  /** An entity has enough new events for a checkpoint. */
  grown(shard: number, entity: EntityRef, { seen }: EntityState): void {
    const key = entityKey(entity);
    // The first version is kept, because that of a busy entity is never stable.
    if (!this.grownEntities.has(key)) putBounded(this.grownEntities, key, { shard, entity, seen }, grownMax);
  }

  /** Makes a checkpoint from which pending events can be applied. It is not stored, because its events may not be stable. */
  async advanceFor(logged: LoggedEntity, goal: Goal): Promise<Replayed | ReadFailure> {
    const { repairs } = this;
    const result = await this.advance(logged, goal);
    if (result.kind === 'replayed') this.keep(logged, result.checkpoint, repairs);
    return result;
  }

  /** Keeps a checkpoint in memory for the next rebuilds. @param repairs their number when its replay began */
  keep({ entity }: LoggedEntity, checkpoint: Checkpoint, repairs: number): void {
    if (repairs === this.repairs)
      putBounded(this.unstableCheckpoints, entityKey(entity), checkpoint, unstableMax);
  }

  /** The last one that was kept. While a region is down, no event becomes stable, and the stored checkpoint falls behind. */
  unstable(entity: EntityRef): Checkpoint | undefined {
    return this.unstableCheckpoints.get(entityKey(entity));
  }

  private async saveStable(): Promise<void> {
    for (const [key, grown] of this.grownEntities) {
      const upTo = this.parts.stable(grown.shard);
      if (this.checks.isStopping || this.runningRepairs > 0) return;
      if (!covers(upTo, grown.seen)) continue;
      this.grownEntities.delete(key);
      try {
        await this.save(grown, upTo);
      } catch (error) {
        if (!isTransient(error)) throw error;
      }
    }
  }

  /** Moves the stored checkpoint forward. @throws OperatingError; LogUnavailable */
  private async save({ shard, entity }: Grown, upTo: VersionVector): Promise<void> {
    const { types, limits, log, telemetry } = this.context;
    const { repairs } = this;
    // Read after the stable events: it has everything that is concurrent with them.
    const present = await this.parts.entities.stateOf(entity);
    const type = typeNamed(entity.type, types);
    // A type that was moved has eventual events, whatever it declares.
    const wasMoved = this.parts.workQueue.stateOf(shard)?.strong.moves.has(entity.type) === true;
    if (type.consistency === 'strong' && !wasMoved && present.events <= limits.replayEventsMax) return;
    const advancing = this.advance({ type, entity, shard, present }, { upTo, pending: [] });
    const result = await orFailed(telemetry, entity, advancing);
    if (result.kind !== 'replayed') return;
    if (repairs !== this.repairs) return this.grown(shard, entity, present);
    const { events } = result.checkpoint.state;
    this.saving = log.entities.saveCheckpoint({
      entity,
      shard,
      events,
      state: canonicalText(encodeCheckpoint(result.checkpoint)),
    });
    await this.saving;
    if (events >= (this.unstable(entity)?.state.events ?? 0))
      this.unstableCheckpoints.delete(entityKey(entity));
    // It may have grown again while its first events became stable.
    const hasGrown = present.events - events >= limits.checkpointEvents;
    if (hasGrown && !covers(upTo, present.seen)) this.grown(shard, entity, present);
  }

  private advance(logged: LoggedEntity, goal: Goal): Promise<Replayed | ReadFailure> {
    const { telemetry } = this.context;
    return this.parts.entityLog.replay(
      logged,
      { kind: 'checkpoint', ...goal },
      {
        usesCheckpoint: true,
        visit: ({ length }) =>
          telemetry.count('rebuild_events_read_total', { type: logged.type.name }, length),
        shouldStop: () => this.checks.isStopping,
      },
    );
  }
}

function putBounded<T>(map: Map<string, T>, key: string, value: T, sizeMax: number): void {
  map.delete(key);
  map.set(key, value);
  const [oldest] = map.keys();
  if (map.size > sizeMax && oldest !== undefined) map.delete(oldest);
}
