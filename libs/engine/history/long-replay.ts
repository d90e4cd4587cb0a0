import { causalSize, covers, includes } from '@atoll/core/clocks/version-vector.js';
import { attemptsOf } from '@atoll/core/crdt/duplicates.js';
import { applyEvent } from '@atoll/core/entity/apply-event.js';
import { discardsSomething, removesSomething, type Checkpoint } from '@atoll/core/entity/checkpoint.js';
import type { EntityState } from '@atoll/core/entity/entity-state.js';
import type { Event } from '@atoll/core/events/event.js';
import { outlineAfter } from '@atoll/core/retention/replay.js';
import type { RebuiltEntity } from '../batch/batch-data.js';
import type { EntityLog, History, Replayed, Start } from '../entity-log/entity-log.js';
import { stopped, type ReadFailure } from '../entity-log/read-failures.js';

/** A history that does not fit into memory. */
export interface PartialHistory extends Start {
  readonly kind: 'partial';
  /** Only the applied attempts of the added commands. */
  readonly events: readonly Event[];
}

/**
 * Computes the state after pending events page by page, because a rebuild in a batch is one synchronous step. The region may write the
 * entity between `begin` and `finish`, but not after that.
 */
export class LongReplay {
  /** The result without the events since `begin`. */
  private early: Replayed | undefined;

  constructor(
    private readonly entityLog: Pick<EntityLog, 'replay'>,
    private readonly rebuilt: RebuiltEntity,
    private readonly history: History | PartialHistory,
    private readonly shouldStop: () => boolean,
  ) {}

  /** Replays now, unless the entity's clients remove things. A new removal has seen only a part of the result, and needs another replay. */
  async begin(): Promise<void> {
    const { type, present, added } = this.rebuilt;
    if (added.some((event) => removesSomething(type, event))) return;
    const result = await this.replay(present, []);
    if (result.kind === 'replayed') this.early = result;
  }

  /**
   * @param since the events that `present` has gained. Those of each actor are in order
   * @returns `stopped` if one of them needs an earlier start of the history
   */
  async finish(present: EntityState, since: readonly Event[]): Promise<Replayed | ReadFailure> {
    const { type, entity } = this.rebuilt;
    const { state, known } = this.history.start;
    const keepsStart = (event: Event): boolean =>
      includes(known, event.dot) || (covers(event.context, state.seen) && !discardsSomething(type, event));
    if (!since.every(keepsStart)) return stopped(entity);
    const { early } = this;
    const checkpoint = early && this.merged(early.checkpoint, present, since);
    return checkpoint ? { ...early, checkpoint } : this.replay(present, since);
  }

  /** @returns `undefined` if an event needs the history */
  private merged(
    { state, known }: Checkpoint,
    present: EntityState,
    since: readonly Event[],
  ): Checkpoint | undefined {
    if (!covers(state.seen, known)) return undefined;
    const { type } = this.rebuilt;
    const { attempts } = outlineAfter(type, present, this.eventsWith(present, since));
    for (const event of since.toSorted((a, b) => causalSize(a.context) - causalSize(b.context))) {
      const result = applyEvent(type, state, event, attemptsOf(event.dot, attempts));
      if (result.kind !== 'applied') return undefined;
      state = result.state;
    }
    return { state, known: state.seen };
  }

  private replay(present: EntityState, since: readonly Event[]): Promise<Replayed | ReadFailure> {
    const { entityLog, rebuilt, history, shouldStop } = this;
    const events = this.eventsWith(present, since);
    const outline = outlineAfter(rebuilt.type, present, events);
    return entityLog.replay(
      { ...rebuilt, present },
      { kind: 'checkpoint', upTo: outline.seen, pending: [] },
      {
        outline,
        usesCheckpoint: true,
        prepared: history.start,
        history: history.kind === 'events' ? { ...history, events } : undefined,
        shouldStop,
      },
    );
  }

  private eventsWith(present: EntityState, since: readonly Event[]): readonly Event[] {
    const added = this.rebuilt.added.filter(({ dot }) => !includes(present.seen, dot));
    return [...this.history.events, ...since, ...added];
  }
}
