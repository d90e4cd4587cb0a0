import type { EntityRef, JsonObject, ListedEntity } from '@atoll/api/types.js';
import { AtollError, type LiveList } from '@atoll/client';
import {
  digestOf,
  heartbeatMillis,
  type ListQuery,
  type ListRow,
  type VersionNotification,
  type RegionClient,
  type WatchEvent,
  type WatchRequest,
} from '@atoll/client/internal';
import { seenOf } from './entity-sync.js';
import type { LiveContext } from './live-context.js';
import { isAboutInput, reasonOf } from './live-error.js';
import { whyInvalidId, whyInvalidQuery } from './live-requests.js';
import { noReadAccess, type Access } from './live-rules.js';
import type { WatchedTypes } from './watched-types.js';

/** The browser then opens the next stream, for which guards and rules run again. */
const streamMillis = 60_000;

/**
 * The events of one `POST /watch`, for one reader. Of each entity, each list and the heartbeat, only the newest event waits for it.
 *
 * ```
 *   new ──start: the rules have answered──▶ running ──▶ ended
 *                                              60 s have passed; a feed has closed; a read or a rule has failed; `end`
 * ```
 */
export class WatchStream implements AsyncIterable<WatchEvent> {
  private readonly waiting = new Map<string, WatchEvent>();
  private readonly ending = new AbortController();
  private readonly cleanups: (() => unknown)[] = [];
  private wake = (): void => undefined;
  private cancelHeartbeat = (): void => undefined;

  constructor(
    private readonly context: LiveContext,
    private readonly types: WatchedTypes,
    private readonly access: Access,
  ) {}

  /** @throws LiveError if a rule throws */
  async start({ entities, queries }: Required<WatchRequest>): Promise<void> {
    const { access } = this;
    // Before the rules: one that never answers must not keep one of the user's streams for ever.
    this.onEnd(this.context.clock.after(streamMillis, () => this.end()));
    const [ofEntities, ofQueries] = await Promise.all([
      Promise.all(entities.map(async (entity) => whyInvalidId(entity.id) ?? access.whyNotRead(entity))),
      Promise.all(queries.map(async (query) => whyInvalidQuery(query) ?? access.whyNotQuery(query))),
    ]);
    if (this.isEnded) return;

    const idsByType = new Map<string, string[]>();
    // The lists come first: a feed that was opened without values would be replaced.
    for (const [index, query] of queries.entries()) {
      const denied = ofQueries[index];
      if (denied !== undefined) this.put({ query: index, denied });
      else this.follow(query, index).catch((error: unknown) => this.fail(error));
    }
    for (const [index, { type, id }] of entities.entries()) {
      const denied = ofEntities[index];
      if (denied !== undefined) this.put({ type, id, denied });
      else idsByType.set(type, [...(idsByType.get(type) ?? []), id]);
    }
    const regions = Promise.all([...idsByType].map(([type, ids]) => this.watch(type, ids)));
    this.beat(regions);
    this.onEnd(() => this.cancelHeartbeat());
  }

  end(): void {
    this.ending.abort(new Error('the stream has ended'));
    this.waiting.clear();
    for (const cleanup of this.cleanups.splice(0)) cleanup();
    this.wake();
  }

  /** Calls `cleanup` at the end of the stream, or at once if it has ended. */
  onEnd(cleanup: () => unknown): void {
    if (this.isEnded) cleanup();
    else this.cleanups.push(cleanup);
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<WatchEvent> {
    try {
      while (!this.isEnded) {
        for (const [subject, event] of this.waiting) {
          this.waiting.delete(subject);
          yield event;
        }
        if (!this.isEnded) await new Promise<void>((resolve) => (this.wake = resolve));
      }
    } finally {
      this.end();
    }
  }

  private get isEnded(): boolean {
    return this.ending.signal.aborted;
  }

  private put(event: WatchEvent): void {
    if (this.isEnded) return;
    this.waiting.set(subjectOf(event), event);
    this.wake();
  }

  private fail(error: unknown): void {
    const isTransient = error === undefined || (error instanceof AtollError && error.retryable);
    if (!this.isEnded && !isTransient) this.context.report(error);
    this.end();
  }

  /** Resolves with the region of the feed when each entity has its first notification; with no region if there is no such type. */
  private watch(type: string, ids: readonly string[]): Promise<RegionClient | undefined> {
    return new Promise((resolve) => {
      const announce = async (region: RegionClient): Promise<void> => {
        for (const entity of await this.read(region, type, ids)) this.notifyVersion(entity);
        resolve(region);
      };
      const leave = this.types.watch(type, {
        ids,
        onOpen: (region) => void announce(region).catch((error: unknown) => this.fail(error)),
        onChangeNotification: (notification) => this.notifyVersion(notification),
        onEnd: (error) => {
          if (!(error instanceof AtollError) || error.code !== 'unknown_type') return this.fail(error);
          for (const id of ids) this.put({ type, id, denied: noReadAccess });
          leave();
          resolve(undefined);
        },
      });
      this.onEnd(leave);
    });
  }

  /** Only the versions, so that the values of the first half need no memory while the second is read. */
  private async read(
    region: RegionClient,
    type: string,
    ids: readonly string[],
  ): Promise<readonly VersionNotification[]> {
    try {
      const { entities } = await region.readMany(type, ids, { signal: this.ending.signal });
      return entities.map(({ id, seen }) => ({ type, id, seen }));
    } catch (error) {
      if (!(error instanceof AtollError) || error.code !== 'too_large' || ids.length === 1) throw error;
      const half = ids.length >> 1;
      const first = await this.read(region, type, ids.slice(0, half));
      return [...first, ...(await this.read(region, type, ids.slice(half)))];
    }
  }

  /** The first read of an entity can be older than a notification that has arrived meanwhile. */
  private notifyVersion({ type, id, seen }: EntityRef & Pick<ListedEntity, 'seen'>): void {
    const newest = {
      ...(this.waiting.get(subjectOf({ type, id, seen })) as VersionNotification | undefined)?.seen,
    };
    for (const [actor, seq] of Object.entries(seen)) newest[actor] = Math.max(seq, newest[actor] ?? 0);
    this.put({ type, id, seen: newest });
  }

  private async follow({ type, index, ...selection }: ListQuery, query: number): Promise<void> {
    const { atoll, failover, facts } = this.context;
    const entities = atoll.session().entities(type as never);
    const list: LiveList<unknown> = entities.followQuery(index as never, selection as never);
    this.onEnd(() => list.return());
    let allowed = new Map<string, boolean>();
    let sent: string | undefined;
    try {
      for await (const { entities: found, hasMore } of list) {
        const verdicts = found.map(async ({ id }) => {
          const isAllowed = allowed.get(id) ?? (await this.access.whyNotRead({ type, id })) === undefined;
          return [id, isAllowed] as const;
        });
        allowed = new Map(await Promise.all(verdicts));
        const shown = found.filter(({ id }) => allowed.get(id));
        // An event for the change of a hidden row would announce that change.
        const digest = digestOf([hasMore, shown.map(({ id, version, value }) => [id, version, value])]);
        if (digest === sent) continue;
        sent = digest;
        const fields = await failover.call((region, signal) => facts.fieldsOf(region, type, { signal }));
        this.put({ query, rows: shown.map(rowOf), hasMore, fields: fields ?? {} });
      }
    } catch (error) {
      if (!(error instanceof AtollError) || !isAboutInput(error)) throw error;
      this.put({ query, denied: reasonOf(error) });
    }
  }

  /**
   * Sends a heartbeat as soon as the staleness is known, or without it when the next one is due. It follows the first notifications:
   * otherwise a browser would call an old value fresh.
   */
  private beat(feedRegions: Promise<readonly (RegionClient | undefined)[]>): void {
    const { clock, failover, facts } = this.context;
    let isSent = false;
    const send = (stalenessMs: number | null): void => {
      if (!isSent) this.put({ region: failover.current.region, now: clock.wallMillis(), stalenessMs });
      isSent = true;
    };
    const measure = async (): Promise<void> => {
      const regions = new Set((await feedRegions).filter((region) => region !== undefined));
      if (regions.size === 0) regions.add(failover.current);
      const measured = await Promise.all([...regions].map((region) => facts.stalenessOf(region)));
      send(measured.includes(null) ? null : Math.max(...(measured as number[])));
    };
    measure().catch((error: unknown) => this.fail(error));
    this.cancelHeartbeat = clock.after(heartbeatMillis, () => {
      send(null);
      this.beat(feedRegions);
    });
  }
}

function subjectOf(event: WatchEvent): string {
  if ('query' in event) return String(event.query);
  return 'id' in event ? JSON.stringify([event.type, event.id]) : 'heartbeat';
}

function rowOf(
  row: Pick<ListedEntity, 'id' | 'version' | 'conflicts' | 'erasureVersion'> & { readonly value: unknown },
): ListRow {
  const { id, value, version, conflicts, erasureVersion } = row;
  return {
    id,
    value: value as JsonObject,
    seen: seenOf(version),
    conflicts,
    ...(erasureVersion !== undefined && { erased: seenOf(erasureVersion) }),
  };
}
