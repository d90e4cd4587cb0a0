import { setMaxListeners } from 'node:events';
import { pageBytesMax } from '@atoll/api/limits.js';
import type { EntityRef } from '@atoll/api/types.js';
import { AtollError } from '@atoll/client';
import {
  covers,
  heartbeatMillis,
  union,
  type VersionNotification,
  type RegionClient,
  type Shapes,
  type WatchEvent,
  type WatchRequest,
} from '@atoll/client/internal';
import { digestOfRead } from './entity-sync.js';
import type { LiveContext } from './live-context.js';
import { whyInvalidId } from './live-requests.js';
import { noReadAccess, type Access } from './live-rules.js';
import { SentRows } from './sent-rows.js';
import type { SharedLists, Turn } from './shared-lists.js';
import type { UserBudget, WorkBudget } from './user-budgets.js';
import { WatchedList, type StreamOfLists } from './watched-list.js';
import type { WatchedTypes } from './watched-types.js';

/** The browser then opens the next stream, for which guards and rules run again. */
const streamMillis = 60_000;
/** An entity or a list that has failed is tried again after this time. */
const retryMillis = 5_000;
/** A read of fewer entities may not have these errors. */
const codesOfSomeEntities: ReadonlySet<string> = new Set([
  'too_large',
  'entity_damaged',
  'entity_quarantined',
]);
/** A poll waits this long for its lists. A browser gives up after the time of five heartbeats. */
const pollHeartbeatsMax = 4;
const listSubject = 'list';

interface WatchStreamOptions {
  readonly context: LiveContext;
  readonly types: WatchedTypes;
  readonly lists: SharedLists;
  readonly access: Access;
  readonly budget: UserBudget;
  /** The stream has ended, and its reader holds no event any more. May be called again. */
  readonly onReleased: () => void;
}

/**
 * The events of one `POST /watch`, for one reader. Of each entity and the heartbeat, only the newest event
 * waits for it. The lists take turns, and all pause while an event of a list waits.
 *
 * The stream ends after 60 s, and when its region fails. The failure of an entity or a list does not end it,
 * because a browser saves nothing without heartbeats.
 */
export class WatchStream implements AsyncIterable<WatchEvent>, StreamOfLists {
  readonly verdicts: StreamOfLists['verdicts'] = new Map();
  private readonly context: LiveContext;
  private readonly waiting = new Map<string, WatchEvent>();
  private readonly queryTurns = new Set<Turn>();
  private readonly eventTurns = new Set<Turn>();
  /** The regions of the feeds. */
  private readonly regions = new Set<RegionClient>();
  private readonly ending = new AbortController();
  private readonly cleanups: (() => unknown)[] = [];
  /**
   * The progress of a poll: the heartbeats that were read, and the positions of the lists without an event.
   * Other streams have none.
   */
  private poll: { heartbeats: number; readonly lists: Set<number> } | undefined;
  private shapes: Shapes | undefined;
  private hasReader = false;
  private hasReported = false;
  private wakeReader = (): void => undefined;
  private wakeLists = (): void => undefined;
  private cancelHeartbeat = (): void => undefined;

  constructor(private readonly options: WatchStreamOptions) {
    this.context = options.context;
    // Each task that waits for the budget listens.
    setMaxListeners(0, this.ending.signal);
  }

  get isEnded(): boolean {
    return this.ending.signal.aborted;
  }

  start({ entities, queries, isPoll, needsShapes }: Required<WatchRequest>): void {
    const { facts, failover } = this.context;
    const hasRules = (type: string): boolean => this.options.access.hasRules(type);
    const described =
      needsShapes && facts.shapesOf(failover.current, hasRules).then((shapes) => (this.shapes = shapes));
    if (isPoll) this.poll = { heartbeats: 0, lists: new Set(queries.keys()) };
    this.onEnd(this.context.clock.after(streamMillis, () => this.end()));
    // The lists come first: a feed that was opened without values would be replaced.
    for (const [position, { known = '', ...query }] of queries.entries()) {
      const sent = new SentRows(known, queries.length);
      const list = new WatchedList({ stream: this, lists: this.options.lists, query, position, sent });
      this.onEnd(() => list.stop());
      void list.start();
    }
    // On a slow network, a large list would hold back the first heartbeat, which the browser needs to save
    // changes.
    this.beat(
      Promise.all([this.watchAll(entities), described]),
      () => void this.runLists().catch((error: unknown) => this.fail(error)),
    );
    this.onEnd(() => this.cancelHeartbeat());
  }

  end(): void {
    this.ending.abort(new Error('the stream has ended'));
    this.waiting.clear();
    for (const cleanup of this.cleanups.splice(0)) cleanup();
    this.wakeReader();
    this.wakeLists();
    if (!this.hasReader) this.options.onReleased();
  }

  /** Calls `cleanup` at the end of the stream, or at once if it has ended. */
  onEnd(cleanup: () => unknown): void {
    if (this.isEnded) cleanup();
    else this.cleanups.push(cleanup);
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<WatchEvent> {
    this.hasReader = true;
    try {
      while (!this.isEnded) {
        for (const [subject, event] of this.waiting) {
          this.waiting.delete(subject);
          if (subject === listSubject) this.wakeLists();
          yield event;
          this.advancePoll(event);
        }
        if (!this.isEnded) await new Promise<void>((resolve) => (this.wakeReader = resolve));
      }
    } finally {
      this.hasReader = false;
      this.end();
    }
  }

  put(event: WatchEvent): void {
    if (this.isEnded) return;
    this.waiting.set(subjectOf(event), event);
    this.wakeReader();
  }

  ask(question: (access: Access) => Promise<string | undefined>): Promise<string | undefined> {
    const { access, budget } = this.options;
    return budget.streamRules.run(() => question(access), this.ending.signal);
  }

  offerQuery(turn: Turn): void {
    this.queryTurns.add(turn);
    this.wakeLists();
  }

  offerEvent(turn: Turn): void {
    this.eventTurns.add(turn);
    this.wakeLists();
  }

  /** Reports only the first error of a stream, because a rule can fail for each of 1,000 rows. */
  report(error: unknown): void {
    if (this.isEnded || this.hasReported || (error instanceof AtollError && error.retryable)) return;
    this.hasReported = true;
    this.context.report(error);
  }

  retryLater(retry: () => void): () => void {
    const cancel = this.context.clock.after(retryMillis, retry);
    this.onEnd(cancel);
    return cancel;
  }

  private advancePoll(event: WatchEvent): void {
    const { poll } = this;
    if (poll === undefined) return;
    if ('query' in event) poll.lists.delete(event.query);
    if ('now' in event) poll.heartbeats += 1;
    if (poll.heartbeats >= (poll.lists.size === 0 ? 2 : pollHeartbeatsMax)) this.end();
  }

  private fail(error: unknown): void {
    this.report(error);
    this.end();
  }

  /**
   * Events and queries alternate. With all queries first, a stream that is not read would run each of them.
   */
  private async runLists(): Promise<void> {
    const { eventTurns, queryTurns, waiting } = this;
    let last = queryTurns;
    while (!this.isEnded) {
      const turns =
        eventTurns.size > 0 && (last === queryTurns || queryTurns.size === 0) ? eventTurns : queryTurns;
      const [turn] = turns;
      if (turn === undefined || waiting.has(listSubject)) {
        await new Promise<void>((resolve) => (this.wakeLists = resolve));
        continue;
      }
      last = turns;
      turns.delete(turn);
      await this.inBudget(turn);
    }
  }

  inBudget<T>(task: (budget: WorkBudget) => T | Promise<T>): Promise<T> {
    const budget = this.options.budget.streams;
    return budget.run(async () => {
      try {
        return await task(budget);
      } finally {
        // The region continues a cancelled call, and its size stays unknown.
        if (this.isEnded) budget.spend(pageBytesMax);
      }
    }, this.ending.signal);
  }

  /** Resolves when each entity has its first event. */
  private async watchAll(entities: readonly EntityRef[]): Promise<void> {
    const verdicts = await Promise.allSettled(
      entities.map(
        async (entity) => whyInvalidId(entity.id) ?? this.ask((access) => access.whyNotRead(entity)),
      ),
    );
    if (this.isEnded) return;
    const idsByType = new Map<string, string[]>();
    for (const [index, { type, id }] of entities.entries()) {
      const verdict = verdicts[index];
      if (verdict?.status !== 'fulfilled')
        this.failEntities(type, [id], verdict?.reason, () => this.watchAll([{ type, id }]));
      else if (verdict.value !== undefined) this.put({ type, id, denied: verdict.value });
      else idsByType.set(type, [...(idsByType.get(type) ?? []), id]);
    }
    await Promise.all([...idsByType].map(([type, ids]) => this.watch(type, ids)));
  }

  private failEntities(
    type: string,
    ids: readonly string[],
    error: unknown,
    retry: () => Promise<void>,
  ): void {
    this.report(error);
    for (const id of ids) this.put({ type, id, hasFailed: true });
    this.retryLater(() => void retry());
  }

  private watch(type: string, ids: readonly string[]): Promise<void> {
    return new Promise((resolve) => {
      const leave = this.options.types.watch(type, {
        ids,
        onOpen: (region) => {
          this.regions.add(region);
          resolve(this.announce(region, type, ids));
        },
        onChangeNotification: ({ id, seen }) => this.notifyVersion({ type, id, seen }),
        onEnd: (error) => {
          if (error === undefined) return this.end();
          const isUnknown = error instanceof AtollError && error.code === 'unknown_type';
          if (isUnknown) for (const id of ids) this.put({ type, id, denied: noReadAccess });
          else this.failEntities(type, ids, error, () => this.watch(type, ids));
          leave();
          resolve();
        },
      });
      this.onEnd(leave);
    });
  }

  /** Sends the present version of each entity. */
  private async announce(region: RegionClient, type: string, ids: readonly string[]): Promise<void> {
    const { signal } = this.ending;
    try {
      const fields = await this.inBudget(() => this.context.facts.fieldsOf(region, type, { signal }));
      const { entities } = await this.inBudget((budget) =>
        budget.count(region.readMany(type, ids, { signal })),
      );
      for (const read of entities)
        this.notifyVersion({ type, id: read.id, seen: read.seen, digest: digestOfRead(read, fields) });
    } catch (error) {
      if (!(error instanceof AtollError) || error.code === 'unavailable') return this.fail(error);
      if (!codesOfSomeEntities.has(error.code) || ids.length === 1)
        return this.failEntities(type, ids, error, () => this.announce(region, type, ids));
      if (error.code === 'too_large') this.options.budget.streams.spend(pageBytesMax);
      const half = ids.length >> 1;
      await this.announce(region, type, ids.slice(0, half));
      await this.announce(region, type, ids.slice(half));
    }
  }

  /** The first read of an entity can be older than a notification that has arrived meanwhile. */
  private notifyVersion(notification: VersionNotification): void {
    const { type, id, seen } = notification;
    const waiting =
      (this.waiting.get(subjectOf(notification)) as VersionNotification | undefined)?.seen ?? {};
    this.put(covers(seen, waiting) ? notification : { type, id, seen: union(seen, waiting) });
  }

  /**
   * Sends a heartbeat as soon as the staleness is known, or without it when the next one is due. It follows
   * the first notifications: otherwise a browser would call an old value fresh.
   */
  private beat(announced: Promise<unknown>, onSent?: () => void): void {
    const { clock, deployment, failover, facts } = this.context;
    let isSent = false;
    const send = (stalenessMs: number | null): void => {
      if (isSent) return;
      this.put({
        region: failover.current.region,
        now: clock.wallMillis(),
        stalenessMs,
        ...(this.shapes && { shapes: this.shapes }),
        ...(deployment !== undefined && { deployment }),
      });
      isSent = true;
      onSent?.();
    };
    const measure = async (): Promise<void> => {
      await announced;
      const regions = this.regions.size > 0 ? [...this.regions] : [failover.current];
      const measured = await Promise.all(regions.map((region) => facts.stalenessOf(region)));
      send(measured.includes(null) ? null : Math.max(...(measured as number[])));
    };
    measure().catch((error: unknown) => this.fail(error));
    this.cancelHeartbeat = clock.after(heartbeatMillis, () => {
      send(null);
      this.beat(announced);
    });
  }
}

function subjectOf(event: WatchEvent): string {
  if ('query' in event) return listSubject;
  return 'id' in event ? JSON.stringify([event.type, event.id]) : 'heartbeat';
}
