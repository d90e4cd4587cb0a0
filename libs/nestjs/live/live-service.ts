import { contextOf, type SyncResponse, outsideTrace } from '@atoll/client/internal';
import { EntitySync } from './entity-sync.js';
import type { LiveContext } from './live-context.js';
import { LiveError } from './live-error.js';
import { readSyncRequest, readWatchRequest } from './live-requests.js';
import { Access, type Caller } from './live-rules.js';
import { RegionFacts } from './region-facts.js';
import { SharedLists } from './shared-lists.js';
import { UserBudgets } from './user-budgets.js';
import { WatchStream } from './watch-stream.js';
import { WatchedTypes } from './watched-types.js';

const streamsPerUserMax = 16;
/** A tab sends at most 16 requests at a time. */
const waitingSyncsMax = 64;
/** A browser gives up a request after 10 s of silence. */
const syncWaitMillisMax = 5_000;

interface LiveServiceOptions extends Pick<LiveContext, 'deployment' | 'report'> {
  /** An `AtollClient` of any schema. */
  readonly atoll: object;
}

/**
 * Answers the requests of browsers, without HTTP. A process has one per deployment. It stores nothing, so any
 * process can answer any request.
 */
export class LiveService {
  private readonly context: LiveContext;
  private readonly types: WatchedTypes;
  private readonly lists: SharedLists;
  private readonly budgets: UserBudgets;
  private readonly streams = new Map<string, Set<WatchStream>>();
  private isClosed = false;

  constructor({ atoll, deployment, report }: LiveServiceOptions) {
    const client = contextOf(atoll);
    const { failover, feeds } = client;
    const { clock } = failover;
    const facts = new RegionFacts(clock, client.types);
    this.context = { client, deployment, failover, facts, clock, report };
    this.types = new WatchedTypes(feeds);
    this.lists = new SharedLists(this.context);
    this.budgets = new UserBudgets(clock, (user) => this.streams.has(user));
  }

  /**
   * @param body a `SyncRequest`, not checked yet
   * @throws LiveError
   */
  async sync(caller: Caller, body: unknown): Promise<SyncResponse> {
    const { context } = this;
    const request = readSyncRequest(body, { user: caller.user, deployment: context.deployment });
    const needsOtherRegions = request.changes.length > 0 && context.facts.isStrong(request.type);
    const budget = this.budgets.of(caller.user)[needsOtherRegions ? 'strongSyncs' : 'syncs'];
    if (budget.waitingCount >= waitingSyncsMax) throw tooManyRequests();
    const sync = new EntitySync(
      context,
      new Access(caller, context.clock),
      budget,
      request,
      caller.traceparent,
    );
    const waiting = new AbortController();
    const cancel = context.clock.after(syncWaitMillisMax, () => waiting.abort(tooManyRequests()));
    return budget.run(() => sync.run(), waiting.signal).finally(cancel);
  }

  /**
   * @param body a `WatchRequest`, not checked yet
   * @throws LiveError
   */
  async watch(caller: Caller, body: unknown): Promise<WatchStream> {
    const { user } = caller;
    const request = readWatchRequest(body, { user, deployment: this.context.deployment });
    if (this.isClosed) throw new LiveError('unavailable', 'The service is stopping. Send the request again.');
    const ofUser = this.streams.get(user) ?? new Set();
    if (ofUser.size >= streamsPerUserMax)
      throw new LiveError(
        'overloaded',
        `A user can have at most ${streamsPerUserMax} streams. Close some tabs.`,
      );
    const stream = new WatchStream({
      context: this.context,
      types: this.types,
      lists: this.lists,
      access: new Access(caller, this.context.clock),
      budget: this.budgets.of(user),
      onReleased: () => {
        if (ofUser.delete(stream) && ofUser.size === 0) this.streams.delete(user);
      },
    });
    this.streams.set(user, ofUser.add(stream));
    outsideTrace(() => stream.start(request));
    return stream;
  }

  /** Ends all streams, and rejects new ones. */
  close(): void {
    this.isClosed = true;
    for (const ofUser of this.streams.values()) for (const stream of ofUser) stream.end();
  }
}

function tooManyRequests(): LiveError {
  return new LiveError('overloaded', 'This user has sent too many requests. Send the request again later.');
}
