import type { Checkpoint } from '@atoll/core/entity/checkpoint.js';
import type { EntityState } from '@atoll/core/entity/entity-state.js';
import { entityKey, type EntityRef } from '@atoll/core/events/event.js';
import {
  checkpointEventsMin,
  fitsHistory,
  type BatchData,
  type MissingHistory,
  type PreparedRebuild,
  type RebuiltEntity,
} from '../batch/batch-data.js';
import type { EntityLog, HistoryRequest, HistoryResult } from '../entity-log/entity-log.js';
import { turnsToReplay } from '../entity-log/events-at-once.js';
import { tooLong } from '../entity-log/read-failures.js';
import type { RegionContext } from '../runtime/region-context.js';
import type { ShardState } from '../shard/shard-state.js';

/** The part of `EntityCheckpoints` that batches need. */
export interface Checkpoints {
  grown(shard: number, entity: EntityRef, state: EntityState): void;
  unstable(entity: EntityRef): Checkpoint | undefined;
}

/** The part of `PostponedRebuilds` that batches need. */
export interface Rebuilds {
  hasBacklog(shard: ShardState): boolean;
  prepare(shard: number, entity: EntityRef): void;
  prepared(key: string): PreparedRebuild | undefined;
}

export interface HistoryLoaderParts {
  readonly entityLog: Pick<EntityLog, 'histories'>;
  readonly checkpoints: Pick<Checkpoints, 'unstable'>;
}

/** With the data of the batch that needs it. */
type OfBatch<Subject> = Subject & { readonly data: BatchData };

/** Of `historyBytesMax`, for the stored bytes of one read. Two batches share a third of it, and decoding takes four times the bytes. */
const storedShare = 1 / 24;

/** Reads the histories for rebuilds, those of many entities together. Methods throw `LogUnavailable`. */
export class HistoryLoader {
  constructor(
    private readonly context: RegionContext,
    private readonly parts: HistoryLoaderParts,
  ) {}

  /** @returns the data of the batches that have to be decided again, because a history is too long or faulty */
  async load(missing: readonly OfBatch<MissingHistory>[]): Promise<ReadonlySet<BatchData>> {
    const results = new Map<OfBatch<MissingHistory>, HistoryResult>();
    for (const one of missing) {
      const history = one.data.prepared(entityKey(one.entity))?.history;
      if (history && history.kind !== 'events') results.set(one, history);
    }
    const unknown = missing.filter((one) => !results.has(one));
    for (const [length, group] of Map.groupBy(unknown, ({ isPostponable }) =>
      isPostponable ? 'short' : 'any',
    ))
      for (const [one, result] of await this.fitting(group, length)) results.set(one, result);
    const outdated = new Set<BatchData>();
    for (const [{ entity, data }, result] of results) {
      const key = entityKey(entity);
      if (result.kind === 'events') data.addHistory(key, result);
      else if (result.kind === 'too-long') data.markTooLong(key);
      else data.addFault(key, result);
      if (result.kind !== 'events') outdated.add(data);
    }
    return outdated;
  }

  /** For each entity, the history from the latest start that its added events allow: a checkpoint in memory, the stored checkpoint, or the base snapshot. */
  async fitting<One extends RebuiltEntity>(
    entities: readonly One[],
    length: 'short' | 'any',
  ): Promise<ReadonlyMap<One, HistoryResult>> {
    const { limits } = this.context;
    const eventsMax = length === 'short' ? limits.rebuildEventsMax : Infinity;
    const bytesMax = length === 'short' ? limits.historyBytesMax * storedShare : Infinity;
    const results = new Map<One, HistoryResult>();
    let requests = entities.map((one) => {
      const usesCheckpoint =
        one.present.events > Math.min(checkpointEventsMin(limits), limits.rebuildEventsMax);
      return {
        ...one,
        one,
        eventsMax,
        usesCheckpoint,
        prepared: this.parts.checkpoints.unstable(one.entity),
      };
    });
    while (requests.length > 0) {
      const found = await this.read(requests, bytesMax);
      requests = [];
      for (const [request, result] of found) {
        if (result.kind === 'events' && length === 'short' && turnsToReplay(result.events) > 1)
          results.set(request.one, tooLong(request.entity));
        else if (result.kind !== 'events' || fitsHistory(request, result)) results.set(request.one, result);
        else
          requests.push({ ...request, usesCheckpoint: request.prepared !== undefined, prepared: undefined });
      }
    }
    return results;
  }

  /** Passes prepared histories to their batches, with the events that were applied since. If that fails, a batch misses its history. */
  async addPrepared(rebuilds: readonly OfBatch<PreparedRebuild>[]): Promise<void> {
    const requests = [];
    // Without `upTo`, which includes pending events.
    for (const { type, entity, shard, present: before, history, data } of rebuilds) {
      if (history.kind !== 'events') continue;
      const present = data.entity(entityKey(entity))?.state ?? before;
      const prepared = { state: before, known: before.seen };
      if (present.events === before.events) data.addHistory(entityKey(entity), history);
      else
        requests.push({
          type,
          entity,
          shard,
          present,
          history,
          data,
          eventsMax: Infinity,
          usesCheckpoint: true,
          prepared,
        });
    }
    for (const [request, since] of await this.read(requests, Infinity)) {
      const { entity, prepared, history, data } = request;
      if (since.kind === 'events' && since.start === prepared)
        data.addHistory(entityKey(entity), { ...history, events: [...history.events, ...since.events] });
    }
  }

  private async read<Request extends HistoryRequest>(
    requests: readonly Request[],
    bytesMax: number,
  ): Promise<readonly (readonly [Request, HistoryResult])[]> {
    const results = await this.parts.entityLog.histories(requests, bytesMax);
    return requests.map((request, at) => {
      const result = results[at] as HistoryResult;
      if (result.kind === 'events')
        this.context.telemetry.count(
          'rebuild_events_read_total',
          { type: request.type.name },
          result.events.length,
        );
      return [request, result];
    });
  }
}
