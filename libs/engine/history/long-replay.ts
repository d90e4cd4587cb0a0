import { dotKey } from '@atoll/core/clocks/dot.js';
import { causalSize, covers, includes, type VersionVector } from '@atoll/core/clocks/version-vector.js';
import { attemptsOf } from '@atoll/core/crdt/duplicates.js';
import { applyEvent } from '@atoll/core/entity/apply-event.js';
import {
  canRebuildFrom,
  canReviseOthers,
  discardsSomething,
  removesSomething,
  type Checkpoint,
} from '@atoll/core/entity/checkpoint.js';
import type { EntityState } from '@atoll/core/entity/entity-state.js';
import type { Event } from '@atoll/core/events/event.js';
import { beforeLastEvents, outlineAfter, type LogOutline } from '@atoll/core/retention/replay.js';
import type { RebuiltEntity } from '../batch/batch-data.js';
import type { EntityLog, History, Replayed, Start } from '../entity-log/entity-log.js';
import { turnsToReplay } from '../entity-log/events-at-once.js';
import { stopped, type ReadFailure } from '../entity-log/read-failures.js';

/** A history that does not fit into memory. */
export interface PartialHistory extends Start {
  readonly kind: 'partial';
  /** Only the applied attempts of the added commands, and the last events of each actor. */
  readonly events: readonly Event[];
}

interface LongReplayOptions {
  /** The last events that the checkpoint leaves out. */
  readonly leftEventsMax: number;
  readonly shouldStop: () => boolean;
}

/**
 * Computes a checkpoint with pending events page by page, because a rebuild in a batch is one synchronous step. The region may write the
 * entity between `begin` and `finish`, but not after that. So `finish` replays only if a new event does not fit the result of `begin`.
 */
export class LongReplay {
  /** The result of `begin` or `refresh`. */
  private early: Replayed | undefined;

  constructor(
    private readonly entityLog: Pick<EntityLog, 'replay'>,
    private readonly rebuilt: RebuiltEntity,
    private readonly history: History | PartialHistory,
    private readonly options: LongReplayOptions,
  ) {}

  /** Replays now, unless a new removal is likely and could not use the result. */
  async begin(): Promise<void> {
    const { present, added } = this.rebuilt;
    if (this.leavesNoEvents() && added.some((event) => removesSomething(event))) return;
    const result = await this.replay(present, []);
    if (result.kind === 'replayed') this.early = result;
  }

  /**
   * Replays again if new events do not fit the result. Later events are likely to repeat their removals.
   *
   * @param since as for `finish`
   * @returns whether there is a new result
   */
  async refresh(present: EntityState, since: readonly Event[]): Promise<boolean> {
    if (this.leavesNoEvents() || !this.keepStart(since) || this.earlyFor(present, since)) return false;
    const result = await this.replay(present, since);
    if (result.kind === 'replayed') this.early = result;
    return result.kind === 'replayed';
  }

  /**
   * @param since the events that `present` has gained. Those of each actor are in order
   * @returns `stopped` if one of them needs an earlier start of the history
   */
  async finish(present: EntityState, since: readonly Event[]): Promise<Replayed | ReadFailure> {
    if (!this.keepStart(since)) return stopped(this.rebuilt.entity);
    return this.earlyFor(present, since) ?? this.replay(present, since);
  }

  private keepStart(since: readonly Event[]): boolean {
    const { state, known } = this.history.start;
    return since.every(
      (event) =>
        includes(known, event.dot) || (covers(event.context, state.seen) && !discardsSomething(event)),
    );
  }

  /** The last result, if the new events can use it. */
  private earlyFor(present: EntityState, since: readonly Event[]): Replayed | undefined {
    const { early } = this;
    if (!early || this.fits(early.checkpoint, present, since)) return early;
    const checkpoint = this.merged(early.checkpoint, present, since);
    return checkpoint && { ...early, checkpoint };
  }

  /** With such events above it, a checkpoint would fit no new event. */
  private leavesNoEvents(): boolean {
    const { present } = this.rebuilt;
    return this.eventsWith(present, []).some((event) => canReviseOthers(event));
  }

  private fits(checkpoint: Checkpoint, present: EntityState, since: readonly Event[]): boolean {
    const events = this.eventsWith(present, since);
    const { attempts } = outlineAfter(present, events);
    const above = events.filter(({ dot }) => !includes(checkpoint.state.seen, dot));
    return canRebuildFrom(checkpoint, above, (dot) => attempts.get(dotKey(dot)) ?? []);
  }

  /** Applies new events to a checkpoint that has left none out. @returns `undefined` if an event needs the history */
  private merged(
    { state, known }: Checkpoint,
    present: EntityState,
    since: readonly Event[],
  ): Checkpoint | undefined {
    if (!covers(state.seen, known)) return undefined;
    const { type } = this.rebuilt;
    const { attempts } = outlineAfter(present, this.eventsWith(present, since));
    for (const event of since.toSorted((a, b) => causalSize(a.context) - causalSize(b.context))) {
      const result = applyEvent(type, state, event, attemptsOf(event.dot, attempts));
      if (result.kind !== 'applied') return undefined;
      state = result.state;
    }
    return { state, known: state.seen };
  }

  private replay(present: EntityState, since: readonly Event[]): Promise<Replayed | ReadFailure> {
    const { entityLog, rebuilt, history } = this;
    const { shouldStop } = this.options;
    const events = this.eventsWith(present, since);
    const outline = outlineAfter(present, events);
    const upTo = this.leavesNoEvents() ? outline.seen : this.beforeLeftEvents(outline, events);
    return entityLog.replay(
      { ...rebuilt, present },
      { kind: 'checkpoint', upTo, pending: [] },
      {
        outline,
        usesCheckpoint: true,
        prepared: history.start,
        history: history.kind === 'events' ? { ...history, events } : undefined,
        shouldStop,
      },
    );
  }

  /** A batch replays the events that the checkpoint leaves out, so these are fewer if they are large. */
  private beforeLeftEvents(outline: LogOutline, events: readonly Event[]): VersionVector {
    for (let count = this.options.leftEventsMax; ; count >>= 1) {
      const upTo = beforeLastEvents(outline, events, count);
      if (count === 0 || turnsToReplay(events.filter(({ dot }) => !includes(upTo, dot))) <= 1 / 2)
        return upTo;
    }
  }

  private eventsWith(present: EntityState, since: readonly Event[]): readonly Event[] {
    const added = this.rebuilt.added.filter(({ dot }) => !includes(present.seen, dot));
    return [...this.history.events, ...since, ...added];
  }
}
