/**
 * The leader checks the reads of a run before its outcome counts. So the first run of a transaction function
 * reads in the nearest region, and usually only its commit crosses the world. A later run reads from the
 * leader, and asks at once for everything that the run before it has read.
 */
import type { EntityRef } from '@atoll/api/types.js';
import { entityKey } from '@atoll/core/events/event.js';
import { AtollError } from '../../base/errors.js';
import { readEntities, type Read } from '../../session/reads.js';
import type { SessionContext } from '../../session/session-context.js';

/** Time for the nearest region to apply the writes of the session. After that, the leader is faster. */
const catchUpMillis = 250;

/**
 * The reads of one run of a transaction function. An entity is requested once, so all its reads are equal.
 */
export class RunReads {
  /** True if the nearest region has served a read. */
  hasLocalRead = false;
  private isLocal: boolean;
  /** By `entityKey`. */
  private readonly requested = new Map<string, Promise<Read<unknown>>>();

  /** @param likelyReads are requested with the first read; `undefined` in the first run */
  constructor(
    private readonly context: SessionContext,
    private readonly maxWaitMillis: number | undefined,
    private likelyReads: readonly EntityRef[] | undefined,
  ) {
    this.isLocal = likelyReads === undefined;
  }

  /** @returns one read per id */
  read(type: string, ids: readonly string[]): readonly Promise<Read<unknown>>[] {
    // Not earlier: the function may begin with slow work, during which the entities change again. It may not
    // need them. If it does, it gets their errors.
    const likely = Map.groupBy(this.likelyReads ?? [], (entity) => entity.type);
    this.likelyReads = undefined;
    for (const [other, entities] of likely)
      void Promise.allSettled(
        this.request(
          other,
          entities.map(({ id }) => id),
        ),
      );
    return this.request(type, ids);
  }

  private request(type: string, ids: readonly string[]): readonly Promise<Read<unknown>>[] {
    const missing = [...new Set(ids)].filter((id) => !this.requested.has(entityKey({ type, id })));
    const reading = this.context.runs.outside(() => this.send(type, missing));
    for (const [index, id] of missing.entries())
      this.requested.set(
        entityKey({ type, id }),
        reading.then((reads) => reads[index] as Read<unknown>),
      );
    return ids.map((id) => this.requested.get(entityKey({ type, id })) as Promise<Read<unknown>>);
  }

  private async send(type: string, ids: readonly string[]): Promise<readonly Read<unknown>[]> {
    const { context, maxWaitMillis } = this;
    if (ids.length === 0) return [];
    if (this.isLocal)
      try {
        const reads = await readEntities(context, type, ids, {
          // A region that is known to be behind would make each transaction wait.
          consistency: context.tokens.isIncomplete ? 'eventual' : 'session',
          maxWaitMillis: Math.min(catchUpMillis, maxWaitMillis ?? Infinity),
          failsFast: true,
          isRetriedByCaller: true,
        });
        this.hasLocalRead = true;
        return reads;
      } catch (error) {
        // A session gets this error only once.
        if (!(error instanceof AtollError) || error.code === 'session_lost_writes') throw error;
        this.isLocal = false;
      }
    return readEntities(context, type, ids, {
      consistency: 'strong',
      ...(maxWaitMillis !== undefined && { maxWaitMillis }),
    });
  }
}
