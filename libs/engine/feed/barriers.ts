import { formatDot } from '@atoll/core/clocks/dot.js';
import { covers, includes } from '@atoll/core/clocks/version-vector.js';
import { OperatingError } from '@atoll/core/errors.js';
import { firstUncovered, type SessionCursors } from '@atoll/core/sessions/session-token.js';
import { vectorOf, type RegionCursors } from '../anti-entropy/region-cursors.js';
import type { CallOptions } from '../ports/commands.js';
import type { Sessions } from '../reads/sessions.js';
import { mapStorageErrors } from '../runtime/errors.js';
import type { RegionContext } from '../runtime/region-context.js';
import type { Wait } from '../overload/waiting-calls.js';

export interface BarrierState {
  readonly reached: boolean;
  /** Ids of events of the barrier that are not applied here yet: at most one per shard. */
  readonly missing: readonly string[];
  /** Events of the barrier that are stored here and need an operator. Nothing waits for them. */
  readonly quarantined: readonly string[];
}

export interface BarriersParts {
  readonly cursors: RegionCursors;
  readonly sessions: Sessions;
}

/** Unapplied events of a shard that are searched for quarantined ones. */
const unappliedRowsMax = 1_000;
/**
 * The age up to which `positionBeforeRead` reuses cursors. Old cursors are safe: a feed from there only
 * repeats more changes. So not every page of a list has to read them from the database.
 */
const cursorsAgeMillisMax = 100;

/**
 * Lets a client wait until one region has caught up with another region.
 *
 * A barrier is a signed token with the cursors of a region: how far it stores the events of each actor in
 * each shard. The client calls `create` in us and passes the token to `wait` in eu. A change feed can start
 * at such a token too.
 */
export class Barriers {
  constructor(
    private readonly context: RegionContext,
    private readonly parts: BarriersParts,
  ) {}

  /**
   * A token that covers everything stored in this region now. All cursors come from the database, because
   * this process may not know yet that it has lost a shard.
   *
   * @throws OperatingError unavailable
   */
  async create(): Promise<string> {
    const { sessions, cursors } = this.parts;
    const { shards } = await mapStorageErrors(() => cursors.readCommitted());
    const stored = [...shards].map(([shard, rows]) => [shard, vectorOf(rows, 'stored')] as const);
    return sessions.signPosition(new Map(stored.filter(([, vector]) => vector.size > 0)));
  }

  /**
   * Returns a position from which a feed delivers every change that a later read in this region does not
   * show.
   */
  async positionBeforeRead(): Promise<string> {
    const { sessions, cursors } = this.parts;
    if (cursors.ageMillis > cursorsAgeMillisMax) await cursors.readUnownedShards(0);
    return sessions.signPosition(cursors.all('applied'));
  }

  /**
   * Waits until this region has applied everything that the token covers, except for quarantined events.
   *
   * @throws OperatingError invalid_session, overloaded
   */
  wait(token: string, options: CallOptions): Promise<BarrierState> {
    return this.context.waitingCalls.forRead(options.ticket, (wait) =>
      this.waitUntilReached(token, options, wait),
    );
  }

  private async waitUntilReached(token: string, options: CallOptions, wait: Wait): Promise<BarrierState> {
    const { sessions, cursors } = this.parts;
    const barrier = sessions.readWithoutLost(token);
    try {
      const deadlineMillis = this.context.clock.monotonicMillis() + options.maxWaitMillis;
      await cursors.waitUntilCovered(barrier, 'settled', { deadlineMillis, wait });
      return { reached: true, missing: [], quarantined: await this.quarantinedIn(barrier) };
    } catch (error) {
      if (!(error instanceof OperatingError) || error.code !== 'not_caught_up') throw error;
      // If too many calls are waiting, this call has not waited at all. `takeSlot` then throws `overloaded`,
      // unless a place has become free. After an early `reached: false`, the client would ask again at once.
      if (wait.isRejected) wait.takeSlot();
      const missing = [...barrier].flatMap(([shard, vector]) => {
        const first = firstUncovered(new Map([[shard, vector]]), (of) => cursors.vector(of, 'settled'));
        return first ? [formatDot(first.dot, shard)] : [];
      });
      return {
        // The last events may have been applied since the wait failed.
        reached: missing.length === 0,
        missing,
        quarantined: await this.quarantinedIn(barrier),
      };
    }
  }

  /** The quarantined events that a barrier covers: the first ones of each shard. */
  private async quarantinedIn(barrier: SessionCursors): Promise<BarrierState['quarantined']> {
    const { cursors } = this.parts;
    const found = await Promise.all(
      [...barrier].map(async ([shard, vector]) => {
        if (covers(cursors.vector(shard, 'applied'), vector)) return [];
        const rows = await this.context.log.shards.unapplied({ shard, limit: unappliedRowsMax });
        return rows.filter(({ state, dot }) => state === 'quarantined' && includes(vector, dot));
      }),
    );
    return found.flat().map(({ dot, shard }) => formatDot(dot, shard));
  }
}
