import type { AtollClient } from '@atoll/client';
import { contextOf, type SyncResponse } from '@atoll/client/internal';
import { EntitySync } from './entity-sync.js';
import type { LiveContext } from './live-context.js';
import { LiveError } from './live-error.js';
import { readSyncRequest, readWatchRequest } from './live-requests.js';
import { Access, type Caller } from './live-rules.js';
import { RegionFacts } from './region-facts.js';
import { WatchStream } from './watch-stream.js';
import { WatchedTypes } from './watched-types.js';

const streamsPerUserMax = 16;

interface LiveServiceOptions extends Pick<LiveContext, 'report'> {
  /** An `AtollClient` of any schema. */
  readonly atoll: object;
}

/** Answers the requests of browsers, without HTTP. A process has one. It stores nothing, so any process can answer any request. */
export class LiveService {
  private readonly context: LiveContext;
  private readonly types: WatchedTypes;
  private readonly streams = new Map<string, Set<WatchStream>>();
  private isClosed = false;

  constructor({ atoll, report }: LiveServiceOptions) {
    const { failover, feeds } = contextOf(atoll);
    const { clock } = failover;
    this.context = { atoll: atoll as AtollClient, failover, facts: new RegionFacts(clock), clock, report };
    this.types = new WatchedTypes(feeds);
  }

  /** @param body a `SyncRequest`, not checked yet @throws LiveError */
  async sync(caller: Caller, body: unknown): Promise<SyncResponse> {
    return new EntitySync(this.context, new Access(caller), readSyncRequest(body, caller.user)).run();
  }

  /** @param body a `WatchRequest`, not checked yet @throws LiveError */
  async watch(caller: Caller, body: unknown): Promise<WatchStream> {
    const { user } = caller;
    const request = readWatchRequest(body, user);
    if (this.isClosed) throw new LiveError('unavailable', 'The service is stopping. Send the request again.');
    const ofUser = this.streams.get(user) ?? new Set();
    if (ofUser.size >= streamsPerUserMax)
      throw new LiveError('overloaded', `A user can have ${streamsPerUserMax} streams. Close some tabs.`);
    const stream = new WatchStream(this.context, this.types, new Access(caller));
    this.streams.set(user, ofUser.add(stream));
    stream.onEnd(() => {
      ofUser.delete(stream);
      if (ofUser.size === 0) this.streams.delete(user);
    });
    try {
      await stream.start(request);
      return stream;
    } catch (error) {
      stream.end();
      throw error;
    }
  }

  /** Ends all streams, and rejects new ones. */
  close(): void {
    this.isClosed = true;
    for (const ofUser of this.streams.values()) for (const stream of ofUser) stream.end();
  }
}
