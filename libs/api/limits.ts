/**
 * Limits of the API. The OpenAPI description lists them, and `detail` of an error names the one that was
 * exceeded. Lengths are in UTF-16 code units.
 */

export { jsonDepthMax } from '@atoll/core/encoding/text-limits.js';
export { operationsMax } from '@atoll/core/events/event.js';

/** One change becomes one event, which must fit a Kafka record (1 MiB by default). */
export const bodyBytesMax = 1024 * 1024;
/** Body of a batch. It bounds the memory that one request can take. */
export const batchBodyBytesMax = 8 * 1024 * 1024;
/** One gRPC request: a batch, plus the overhead of its message encoding. */
export const messageBytesMax = batchBodyBytesMax + 1024 * 1024;
/** Maximum number of changes in a batch, which is about as many as one group commit takes. */
export const batchChangesMax = 500;
/** Calls in one shared request. */
export const sharedCallsMax = 64;
/** Session tokens in the changes of a batch together. Each can need a check of its signature. */
export const batchTokensMax = 16 * batchChangesMax;
/** Ids of one `get`, which takes one database round trip. */
export const getManyIdsMax = 500;
/**
 * Array elements and object properties in the JSON of one request, at all levels: 500 for each change of the
 * largest batch. Reading so many takes up to some tenths of a second, during which the process serves no
 * other request.
 */
export const jsonValuesMax = 250_000;
/** Maximum number of properties of one JSON object. Each write and read sorts them. */
export const jsonPropertiesMax = 20_000;
/** Rows per page of a list. */
export const pageSizeMax = 1_000;
export const pageSizeDefault = 100;
/**
 * A page with several items does not exceed this size, which gRPC clients receive by default. Reading and
 * writing it takes a hundred milliseconds, during which the process serves no other request.
 */
export const pageBytesMax = 4 * 1024 * 1024;
/** Entities that a query counts, which takes some milliseconds. */
export const countedEntitiesMax = 10_000;
/** Values in `in` of a query. Each reads as many index entries as the page has. */
export const inValuesMax = 100;
/**
 * A query with a `filter` reads so many entities per entity of its `limit`, within the bounds of a page and
 * its default.
 */
export const scannedPerMatch = 4;
/** The counts of all values of `in` together. Each value gets an equal part. */
export const countedEntriesMax = 20 * countedEntitiesMax;
/** Entities of one type that the summary of conflicts counts, which takes some tenths of a second. */
export const summarizedEntitiesMax = 200_000;
/** All headers of a request together. The session token is the longest of them. */
export const headerBytesMax = 64 * 1024;
/** A session token holds at most the cursors of all shards. This leaves room for the other headers. */
export const sessionLengthMax = 48 * 1024;
/** Feed positions and barrier tokens, which also hold the cursors of all shards. */
export const tokenLengthMax = 48 * 1024;

/**
 * `Atoll-Max-Wait`: the highest value, and the value without the header. Load balancers time out soon after
 * the former.
 */
export const maxWaitMillisMax = 30_000;
export const maxWaitMillisDefault = 5_000;
/**
 * A connection is closed if its request is not complete by then, so that slow senders cannot exhaust
 * connections. A body gets this time again and again while it arrives at the speed of the slowest link.
 */
export const requestReceiveMillisMax = 15_000;
/** The slowest link of a client: 32 kbit/s. */
export const slowestBytesPerMillis = 4;
/**
 * A connection is closed if nothing is sent or received for this long, so that a client that does not read
 * its responses cannot fill the memory with them. Longer than any request takes, and than the pause between
 * two comments of an idle feed.
 */
export const connectionIdleMillisMax = 40_000;

/**
 * Between two requests, a connection stays open for this long. A load balancer must close it first, or its
 * next request can meet a closed socket. Those of Google Cloud do so after 600 s.
 */
export const keepAliveMillis = 620_000;

/**
 * Waiting ends this long before `Atoll-Max-Wait` does, or a fifth of it if that is less, to leave time for
 * the error response.
 */
export const responseReserveMillis = 20;
/**
 * A response is sent this long before the deadline of a gRPC call, or a tenth of it if that is less, so that
 * it arrives in time.
 */
export const grpcReserveMillis = 100;
/** When a process stops, requests in progress may finish within this time. The whole stop has 5 s. */
export const drainMillisMax = 2_000;
/** `Retry-After` of retryable errors. */
export const retryAfterSeconds = 1;
/** A request that exceeds its maximum wait by this much fails with `deadline_exceeded`. */
export const handlingGraceMillis = 2_000;

/**
 * Change feeds that one client may have at a time in one process while no other needs any, over HTTP and
 * gRPC. Several clients share them fairly, as they share requests. Each holds a connection and a buffer.
 */
export const feedClientsMax = 256;
/**
 * Interval of comments in an idle feed. They show that the process runs, and keep proxies from closing the
 * connection.
 */
export const feedHeartbeatMillis = 1_000;
/** The client ends a feed that has sent nothing for this time. */
export const feedSilenceMillisMax = 5 * feedHeartbeatMillis;
/**
 * Larger values are left out of gRPC notifications, and of responses to writes. gRPC clients receive messages
 * of up to 4 MiB by default.
 */
export const sentValueBytesMax = 3 * 1024 * 1024;
/** Unsent bytes of one gRPC feed. A single larger notification may exceed it. */
export const feedBufferBytesMax = 256 * 1024;
/** A feed is closed if its client reads nothing for this long. The client resumes from its last position. */
export const feedStallMillisMax = 30_000;

/** Events that one request for a repair names. */
export const repairEventsMax = 64;

/**
 * URLs drop these segments (RFC 3986 §5.2.4), also percent-encoded, so nothing could address such an id over
 * HTTP.
 */
export function isDotSegment(text: string): boolean {
  return text === '.' || text === '..';
}
