import { dotKey, sameDot, type Dot } from '@atoll/core/clocks/dot.js';
import {
  causalSize,
  covers,
  emptyVector,
  includes,
  intersection,
  withDot,
  type VersionVector,
} from '@atoll/core/clocks/version-vector.js';
import { commandKey } from '@atoll/core/crdt/duplicates.js';
import { getOrPut } from '@atoll/core/encoding/collections.js';
import { lastOf } from '@atoll/core/entity/checkpoint.js';
import type { EntityState } from '@atoll/core/entity/entity-state.js';
import { entityKey, type EntityRef, type Event } from '@atoll/core/events/event.js';
import { lastEvents } from '@atoll/core/retention/replay.js';
import type { PreparedRebuild, RebuiltEntity } from '../batch/batch-data.js';
import type { EntityLog, Events, History, LoggedEntity } from '../entity-log/entity-log.js';
import { turnsToReplay } from '../entity-log/events-at-once.js';
import { orFailed, type LogFault, type ReadFailure } from '../entity-log/read-failures.js';
import type { HistoryLoader, Rebuilds } from '../executor/history-loader.js';
import type { WorkQueue } from '../executor/work-queue.js';
import { sleep } from '../ports/clock.js';
import { causeOf } from '../ports/stores/pending-rows.js';
import type { UnappliedRow } from '../ports/stores/shard-store.js';
import type { PeerTracker } from '../replication/peer-tracker.js';
import { isTransient } from '../runtime/errors.js';
import { memoryOfEvents } from '../runtime/memory-size.js';
import type { RegionContext } from '../runtime/region-context.js';
import { typeNamed, type CommittedEntities } from '../shard/committed-entities.js';
import { storedVector, type ShardState } from '../shard/shard-state.js';
import { isAwaited } from '../shard/unapplied-seqs.js';
import type { EntityCheckpoints } from './entity-checkpoints.js';
import { LongReplay, type PartialHistory } from './long-replay.js';

export interface PostponedRebuildsParts {
  readonly workQueue: Pick<WorkQueue, 'task' | 'owned' | 'stateOf' | 'holdingCommands' | 'hasDelayedWriters'>;
  readonly entities: Pick<CommittedEntities, 'stateOf'>;
  readonly entityLog: Pick<EntityLog, 'scan' | 'streamFrom' | 'replay'>;
  readonly histories: Pick<HistoryLoader, 'fitting'>;
  readonly checkpoints: Pick<EntityCheckpoints, 'advanceFor' | 'keep' | 'unstable' | 'repairs'>;
  readonly peerTracker: Pick<PeerTracker, 'backlogOf'>;
}

interface Postponed {
  readonly state: ShardState;
  readonly entity: EntityRef;
}

/** A rebuild that is too long for a batch. */
interface LongRebuild extends Omit<PreparedRebuild, 'history'> {
  readonly replay: LongReplay;
}

type Preparation = PreparedRebuild | LongRebuild | ReadFailure;

interface Running {
  readonly pendingEvents: number;
  /** `EntityCheckpoints.repairs` when it began. */
  readonly repairs: number;
  reading: Promise<Preparation>;
  prepared?: PreparedRebuild;
}

const backlogCheckMillis = 50;
/** The wait ends if a backlog does not shrink for so long. Its stream may be paused because too many of its events are pending. */
const stalledMillis = 3_000;
const retryMillis = 1_000;

/** If an entity gains more events during a long replay, its commands do not wait for a second one. */
const heldCommandsMax = 32;
/** After so many further replays they do: the new removals of this entity never fit. */
const refreshesMax = 2;

/** Rebuilds that run together, so that a long one does not delay all others. While commands are delayed, no second one begins. */
const runningMin = 2;
/** Further ones run while all their pending events fit into a batch. */
const runningMax = 8;

/**
 * Prepares the rebuilds that batches have postponed (PROTOCOL §4). Commands of other entities do not wait. Those of this entity wait
 * only for the end of a long replay.
 *
 *     postponed ──► waits until the backlog ──► queued ──► its pending events and ──► a batch applies them
 *                   of all shards is stored                its history are read       with one rebuild
 *                                                               │                           ▲
 *                                                               └──► many: a long replay ───┘
 */
export class PostponedRebuilds implements Rebuilds {
  private readonly behindBacklog = new Map<ShardState, Map<string, EntityRef>>();
  private readonly queued = new Map<string, Postponed>();
  private readonly running = new Map<string, Running>();
  private backlogStored: Promise<void> | undefined;
  private cancelStart: (() => void) | undefined;
  private isStopping = false;

  constructor(
    private readonly context: RegionContext,
    private readonly parts: PostponedRebuildsParts,
  ) {}

  async stop(): Promise<void> {
    this.isStopping = true;
    this.cancelStart?.();
    await Promise.allSettled([...this.running.values()].map(({ reading }) => reading));
  }

  hasBacklog(state: ShardState): boolean {
    return (
      eventsUntil(state, this.parts.peerTracker.backlogOf(state)) >= this.context.limits.backlogEventsMin
    );
  }

  /** Applies the pending events of an entity later. */
  prepare(shard: number, entity: EntityRef): void {
    const state = this.parts.workQueue.stateOf(shard);
    if (!state) return;
    const isWaiting = this.behindBacklog.has(state);
    getOrPut(this.behindBacklog, state, () => new Map()).set(entityKey(entity), entity);
    if (!isWaiting) void this.queueAfterBacklog(state);
  }

  /** `undefined` also after a repair. The batch then postpones the entity again. */
  prepared(key: string): PreparedRebuild | undefined {
    const { prepared, repairs } = this.running.get(key) ?? {};
    return repairs === this.parts.checkpoints.repairs ? prepared : undefined;
  }

  private async queueAfterBacklog(state: ShardState): Promise<void> {
    if (this.hasBacklog(state))
      await (this.backlogStored ??= this.untilBacklogStored().finally(
        () => (this.backlogStored = undefined),
      ));
    for (const [key, entity] of this.behindBacklog.get(state) ?? [])
      if (this.owns(state)) this.queued.set(key, { state, entity });
    this.behindBacklog.delete(state);
    this.startQueued();
  }

  /**
   * Waits for all shards: Kafka delivers them in turns, and rebuilds beside a backlog leave no time for writes. Each round waits for the
   * events that exist at its start. Rounds continue only while they halve, so the wait ends also in a region that never catches up.
   */
  private async untilBacklogStored(): Promise<void> {
    const { workQueue, peerTracker } = this.parts;
    for (let eventsMax = Infinity; ;) {
      const backlogs = workQueue
        .owned()
        .flatMap((shard) => workQueue.stateOf(shard) ?? [])
        .filter((state) => this.hasBacklog(state))
        .map((state) => ({ state, last: peerTracker.backlogOf(state) }));
      const countLeft = (): number =>
        backlogs.reduce((sum, { state, last }) => sum + (this.owns(state) ? eventsUntil(state, last) : 0), 0);
      let left = countLeft();
      if (left === 0 || left > eventsMax) return;
      eventsMax = left / 2;
      for (let idleMillis = 0; left > 0; left = countLeft()) {
        if (idleMillis >= stalledMillis) return;
        await sleep(this.context.clock, backlogCheckMillis);
        idleMillis = countLeft() < left ? 0 : idleMillis + backlogCheckMillis;
      }
    }
  }

  private owns(state: ShardState): boolean {
    return !this.isStopping && this.parts.workQueue.stateOf(state.shard) === state;
  }

  private startQueued(): void {
    for (const [key, postponed] of this.queued) {
      if (this.running.has(key)) continue;
      if (!this.isStopping && this.running.size > 0 && this.parts.workQueue.hasDelayedWriters)
        return this.startQueuedLater();
      const pendingEvents = postponed.state.unapplied.byDot(key).size;
      if (!this.hasRoom(pendingEvents)) return;
      this.queued.delete(key);
      if (pendingEvents === 0 || !this.owns(postponed.state)) continue;
      const running = {
        pendingEvents,
        repairs: this.parts.checkpoints.repairs,
        reading: this.read(postponed),
      };
      this.running.set(key, running);
      void this.run(postponed, running).finally(() => {
        this.running.delete(key);
        this.startQueued();
      });
    }
  }

  private startQueuedLater(): void {
    this.cancelStart?.();
    this.cancelStart = this.context.clock.after(retryMillis, () => this.startQueued());
  }

  private hasRoom(pendingEvents: number): boolean {
    const { size } = this.running;
    const together = [...this.running.values()].reduce((sum, one) => sum + one.pendingEvents, pendingEvents);
    return size < runningMin || (size < runningMax && together <= this.context.limits.batchItemsMax);
  }

  /** After a fault of the log or a bug in the replay, the events stay pending. A repair or a restart tries them again. */
  private async run(postponed: Postponed, running: Running): Promise<void> {
    try {
      const failure = await this.apply(postponed, running);
      if (!failure || failure.kind === 'failed' || isFault(failure)) return;
    } catch (error) {
      if (!isTransient(error)) throw error;
    }
    this.context.clock.after(retryMillis, () => this.prepare(postponed.state.shard, postponed.entity));
  }

  /** Waits for the preparation, and passes it to a batch. @throws OperatingError; LogUnavailable */
  private async apply(postponed: Postponed, running: Running): Promise<ReadFailure | undefined> {
    const { state, entity } = postponed;
    const { workQueue } = this.parts;
    const result = await orFailed(this.context.telemetry, entity, running.reading);
    if (!this.owns(state)) return undefined;
    if ('kind' in result) return result;
    if ('replay' in result)
      return workQueue.holdingCommands(state.shard, entityKey(entity), async () => {
        if (!this.owns(state)) return undefined;
        running.reading = this.finish(result, running.repairs);
        return this.apply(postponed, running);
      });
    running.prepared = result;
    await workQueue.task(
      state.shard,
      (batch) => batch.applier.retryUnapplied(entity),
      () => [{ entity, mutationId: undefined }],
    );
    return undefined;
  }

  /** @throws OperatingError; LogUnavailable */
  private async read({ state, entity }: Postponed): Promise<Preparation> {
    const { entities, histories, entityLog } = this.parts;
    const type = typeNamed(entity.type, this.context.types);
    const logged = { type, entity, shard: state.shard, present: await entities.stateOf(entity) };
    const unapplied = await this.unappliedEvents(logged, state);
    if (unapplied.kind !== 'events') return unapplied;
    const rows = state.unapplied.byDot(entityKey(entity));
    const { added, upTo, isCertain } = nextEvents(logged.present.seen, unapplied.events, rows);
    const rebuilt = { ...logged, added, duplicates: await this.duplicatesOf(entity, added) };
    const short = (await histories.fitting([rebuilt], 'short')).get(rebuilt);
    const isLong = !short || short.kind === 'too-long';
    const history = isLong ? await this.longHistory(rebuilt, isCertain) : short;
    const rebuild = { ...logged, unapplied: unapplied.events, upTo, isLong };
    if (!('events' in history)) return isFault(history) ? { ...rebuild, history } : history;
    const fitsBatch =
      history.events.length + added.length <= 2 * this.context.limits.rebuildEventsMax &&
      turnsToReplay([...history.events, ...added]) <= 2;
    if (history.kind === 'events' && (fitsBatch || !isCertain)) return { ...rebuild, history };
    const replay = new LongReplay(entityLog, rebuilt, history, {
      leftEventsMax: this.leftEventsMax,
      shouldStop: () => this.isStopping,
    });
    await replay.begin();
    for (let count = 0; count < refreshesMax; count += 1) {
      const { present, since } = await this.changesSince(logged);
      if (since.kind !== 'events' || since.events.length <= heldCommandsMax) break;
      if (!(await replay.refresh(present, since.events))) break;
    }
    return { ...rebuild, replay };
  }

  /** Ends a long replay. The batch starts from its result. @throws OperatingError; LogUnavailable */
  private async finish(
    { replay, ...rebuild }: LongRebuild,
    repairs: number,
  ): Promise<PreparedRebuild | ReadFailure> {
    const { present, since } = await this.changesSince(rebuild);
    const now = { ...rebuild, present };
    const result = since.kind === 'events' ? await replay.finish(now.present, since.events) : since;
    if (result.kind !== 'replayed') return result;
    const { checkpoint: start, baseSnapshot } = result;
    this.parts.checkpoints.keep(now, start, repairs);
    const later = await this.scan(now, { above: start.state.seen, upTo: now.present.seen }, Infinity);
    return later.kind === 'events' ? { ...now, history: { ...later, start, baseSnapshot } } : later;
  }

  private async changesSince(
    before: LoggedEntity,
  ): Promise<{ readonly present: EntityState; readonly since: Events | ReadFailure }> {
    const present = await this.parts.entities.stateOf(before.entity);
    const range = { above: before.present.seen, upTo: present.seen };
    return { present, since: await this.scan({ ...before, present }, range, Infinity) };
  }

  /** The events above the checkpoint of a long replay. Batches can use it until as many further ones are applied. */
  private get leftEventsMax(): number {
    return Math.floor(this.context.limits.rebuildEventsMax / 2);
  }

  /** Memory for the pending events of one rebuild, and likewise for its history. */
  private get bytesMax(): number {
    return this.context.limits.historyBytesMax / 3 / runningMin;
  }

  /** The first unapplied events of each actor. A scan finds gaps only among applied events, so the rows show a missing one. */
  private async unappliedEvents(logged: LoggedEntity, state: ShardState): Promise<Events | ReadFailure> {
    const upTo = storedVector(state);
    const found = await this.scan(logged, { above: logged.present.seen, upTo }, this.bytesMax);
    if (found.kind !== 'events') return found;
    const dots = new Set(found.events.map(({ dot }) => dotKey(dot)));
    const scanned = new Map([...upTo, ...lastOf(found.events, emptyVector)]);
    for (const [key, row] of state.unapplied.byDot(entityKey(logged.entity))) {
      if (dots.has(key) || !isAwaited(row) || !includes(scanned, row.dot)) continue;
      // A strong event may have been decided after the scan.
      const stored = await this.parts.entityLog.streamFrom(logged, row.dot, { limit: 1, bytesMax: 1 });
      if (stored.kind !== 'events') return stored;
    }
    return found;
  }

  /**
   * Moves a checkpoint to what all added events have seen, and reads the events above it.
   *
   * @param isCertain whether the batch will apply all added events. A checkpoint that considers them is useless otherwise
   */
  private async longHistory(
    rebuilt: RebuiltEntity,
    isCertain: boolean,
  ): Promise<History | PartialHistory | ReadFailure> {
    const goal = isCertain
      ? {
          upTo: rebuilt.added.reduce(
            (seen, { context }) => intersection(seen, context),
            rebuilt.present.seen,
          ),
          pending: rebuilt.added,
        }
      : { upTo: emptyVector, pending: [] };
    const advanced = await this.parts.checkpoints.advanceFor(rebuilt, goal);
    if (advanced.kind !== 'replayed') return advanced;
    const { checkpoint: start, baseSnapshot } = advanced;
    const upTo = rebuilt.present.seen;
    const above = await this.scan(
      rebuilt,
      { above: start.state.seen, upTo },
      isCertain ? this.bytesMax : Infinity,
    );
    if (above.kind !== 'events') return above;
    const history = { ...above, start, baseSnapshot };
    return covers(lastOf(above.events, start.state.seen), upTo)
      ? history
      : this.partialHistory(rebuilt, history);
  }

  /** @param first the part of the history that fits into memory */
  private async partialHistory(
    rebuilt: RebuiltEntity,
    first: History,
  ): Promise<PartialHistory | ReadFailure> {
    const commands = new Set(rebuilt.added.map(commandKey));
    const isAttempt = (event: Event): boolean => commands.has(commandKey(event));
    let events: readonly Event[] = [];
    const visit = (page: readonly Event[]): void => {
      const all = [...events, ...page];
      const last = new Set(lastEvents(all, this.leftEventsMax + 1));
      events = all.filter((event) => last.has(event) || isAttempt(event));
    };
    visit(first.events);
    const result = await this.parts.entityLog.scan(
      rebuilt,
      { above: lastOf(first.events, first.start.state.seen) },
      { visit, shouldStop: () => this.isStopping },
    );
    return result.kind === 'scanned' ? { ...first, kind: 'partial', events } : result;
  }

  /** Reads them only if a checkpoint in memory may save a long replay. */
  private async duplicatesOf(
    entity: EntityRef,
    added: readonly Event[],
  ): Promise<RebuiltEntity['duplicates']> {
    const { log, limits } = this.context;
    if (added.length > limits.rebuildEventsMax || !this.parts.checkpoints.unstable(entity)) return undefined;
    const ids = added.map(({ mutation }) => mutation.id);
    const { mutations } = await log.entities.prepare({ entities: [], mutations: ids });
    const rows = Map.groupBy(mutations, ({ id }) => id);
    const duplicates = new Map<string, readonly Dot[]>();
    for (const { dot, mutation } of added) {
      const others = rows
        .get(mutation.id)
        ?.filter((row) => entityKey(row.entity) === entityKey(entity) && !sameDot(row.dot, dot));
      if (others?.length)
        duplicates.set(
          dotKey(dot),
          others.map((row) => row.dot),
        );
    }
    return duplicates;
  }

  /** The events of a range, or its first pages that reach `bytesMax` of memory. */
  private async scan(
    logged: LoggedEntity,
    range: Record<'above' | 'upTo', VersionVector>,
    bytesMax: number,
  ): Promise<Events | ReadFailure> {
    const events: Event[] = [];
    let bytes = 0;
    const result = await this.parts.entityLog.scan(logged, range, {
      visit: (page) => {
        events.push(...page);
        if (bytesMax < Infinity) bytes += memoryOfEvents(page);
      },
      shouldStop: () => bytes >= bytesMax || this.isStopping,
    });
    this.context.telemetry.count('rebuild_events_read_total', { type: logged.type.name }, events.length);
    return result.kind === 'scanned' || bytes >= bytesMax ? { kind: 'events', events } : result;
  }
}

/** The unapplied events that wait only for the rebuild and for each other, and the version after them. */
function nextEvents(
  seen: VersionVector,
  unapplied: readonly Event[],
  rows: ReadonlyMap<string, UnappliedRow>,
): { readonly added: readonly Event[]; readonly upTo: VersionVector; readonly isCertain: boolean } {
  const added: Event[] = [];
  let upTo = seen;
  let isCertain = true;
  for (const event of unapplied.toSorted((a, b) => causalSize(a.context) - causalSize(b.context))) {
    const row = rows.get(dotKey(event.dot));
    const cause = row && causeOf(row)?.kind;
    if ((cause !== 'rebuilding' && cause !== 'predecessor') || !covers(upTo, event.context)) continue;
    // Dependencies are checked after predecessors.
    if (cause === 'predecessor' && event.dependencies !== undefined) isCertain = false;
    added.push(event);
    upTo = withDot(upTo, event.dot);
  }
  return { added, upTo, isCertain };
}

/** The number of events that a shard has to store until it has these. */
function eventsUntil({ cursors }: ShardState, last: readonly Dot[]): number {
  return last.reduce((sum, { actor, seq }) => sum + Math.max(0, seq - (cursors.get(actor)?.stored ?? 0)), 0);
}

function isFault(failure: ReadFailure): failure is LogFault {
  return failure.kind === 'damaged' || failure.kind === 'unreadable';
}
