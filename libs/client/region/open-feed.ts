import { StringDecoder } from 'node:string_decoder';
import { feedSilenceMillisMax } from '@atoll/api/limits.js';
import { omitRepeatsPreference, RepeatDecoder } from '@atoll/api/repeated-values.js';
import { parseJson } from '@atoll/core/encoding/parse-json.js';
import { buildCall, problemIn, requestOf } from '../connection/api-call.js';
import { startTimeLimit, type Clock } from '../base/clock.js';
import { NoResponse, RequestRejected } from '../base/errors.js';
import type { HttpStream } from '../connection/http-connection.js';
import type { HttpCall, TimedConnection } from '../connection/timed-connection.js';
import type { ChangeNotification, FeedQuery } from '@atoll/api/types.js';

/**
 * The notifications of a running change feed, to be read once. It ends when it is stopped, or the connection
 * breaks or is silent; the reader then resumes it with a new feed. Notifications are read from the connection
 * only as fast as the reader takes them.
 */
export interface Feed extends AsyncIterable<ChangeNotification> {
  /**
   * Where the feed began. A new feed can resume here, in any region, until there is a notification with a
   * later position.
   */
  readonly start: string;
  stop(): void;
}

/**
 * Resolves when the feed has started.
 *
 * @throws RequestRejected, NoResponse; so does reading the feed
 */
export async function openFeed(
  clock: Clock,
  connection: TimedConnection,
  query: FeedQuery,
  options: Pick<HttpCall, 'signal'>,
): Promise<Feed> {
  const decoder = query.values === false ? undefined : new RepeatDecoder();
  const stream = await connection.open({
    ...requestOf(buildCall('GET /v1/changes', { query })),
    headers: { accept: 'text/event-stream', ...(decoder && { prefer: omitRepeatsPreference }) },
    timeoutMillis: feedSilenceMillisMax,
    ...options,
  });
  if (stream.statusCode !== 200) throw await errorOfStream(clock, stream, connection.name);
  const events = eventsOf(clock, stream);
  const first = await events.next();
  if (first.done === true || first.value.id === undefined)
    throw new NoResponse(`${connection.name}: the feed ended before it started`, false);
  return {
    start: first.value.id,
    stop: () => stream.destroy(),
    async *[Symbol.asyncIterator]() {
      for await (const { event, data } of events)
        if (data !== undefined)
          yield decoder?.decode({ event, data }) ?? (parseJson(data) as ChangeNotification);
    },
  };
}

/** The error in a response whose body was not read yet. A proxy may have sent it, without a problem. */
export async function errorOfStream(clock: Clock, stream: HttpStream, name: string): Promise<Error> {
  let text = '';
  for await (const chunk of chunksOf(clock, stream)) text += chunk;
  const problem = problemIn(text);
  if (problem) return new RequestRejected(problem);
  return new NoResponse(`${name}: the request failed with status ${stream.statusCode}`, false);
}

/** A server-sent event. */
interface StreamEvent {
  readonly event: string;
  readonly id?: string | undefined;
  readonly data?: string | undefined;
}

/**
 * The events of a stream, without comments.
 *
 * @throws RequestRejected for an event `problem`
 */
async function* eventsOf(clock: Clock, stream: HttpStream): AsyncGenerator<StreamEvent> {
  let rest = '';
  for await (const chunk of chunksOf(clock, stream)) {
    const blocks = (rest + chunk).split('\n\n');
    rest = blocks.pop() ?? '';
    for (const block of blocks) {
      const [event = 'message', id, data] = [
        valueOf(block, 'event'),
        valueOf(block, 'id'),
        valueOf(block, 'data'),
      ];
      const problem = event === 'problem' ? problemIn(data ?? '') : undefined;
      if (problem) throw new RequestRejected(problem);
      if (id !== undefined || data !== undefined) yield { event, id, data };
    }
  }
}

/**
 * Ends when the stream is silent: a process that hangs does not close it. The time that the reader takes does
 * not count.
 */
async function* chunksOf(clock: Clock, stream: HttpStream): AsyncGenerator<string> {
  const decoder = new StringDecoder();
  const watch = () => startTimeLimit(clock, feedSilenceMillisMax, () => stream.destroy(), true);
  let cancel = watch();
  try {
    for await (const chunk of stream) {
      cancel();
      yield decoder.write(chunk);
      cancel = watch();
    }
  } catch (error) {
    // A stopped feed and a broken connection are normal ends.
    if (!stream.destroyed) throw error;
  } finally {
    cancel();
  }
}

/** The value of a field of an event; several lines with the same field are joined. */
function valueOf(block: string, field: 'id' | 'event' | 'data'): string | undefined {
  const prefix = `${field}:`;
  const lines = block.split('\n').filter((line) => line.startsWith(prefix));
  return lines.length === 0
    ? undefined
    : lines.map((line) => line.slice(prefix.length).trimStart()).join('\n');
}
