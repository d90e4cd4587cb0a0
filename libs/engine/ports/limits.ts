import { clockOffsetMillisMax } from '@atoll/core/clocks/clock-check.js';

const mebibyte = 1024 * 1024;

/**
 * Limits on memory, queues and message sizes of one region process, with their defaults. Sizes are in bytes.
 */
export const limitsDefault = {
  /**
   * Commands and events in one transaction. More does not raise throughput and adds latency. One received record or range can
   * exceed it.
   */
  batchItemsMax: 512,
  /** Event bytes in one transaction. */
  batchBytesMax: 4 * mebibyte,
  /**
   * Requests in progress of one client that is alone, HTTP and gRPC together; more are answered `overloaded` (INV-15).
   * Several clients share them fairly, and hold at most 8/7 of it together (`isWithinShare`). The same holds for the limits on
   * commands below. Each request takes about 20 KiB.
   */
  requestsMax: 4_096,
  /** Bytes of their bodies, shared in the same way. Decoded bodies take several times as much memory. */
  requestBytesMax: 64 * mebibyte,
  /**
   * Requests in progress of operators. They are not taken from those of clients, so that an operator can act during an
   * overload. The value is enough for dashboards and scripts, and bounds what a faulty one can do.
   */
  operatorRequestsMax: 256,
  /** Bytes of their bodies, which are small. The value fits a few of the largest size that HTTP accepts. */
  operatorRequestBytesMax: 4 * mebibyte,
  /** Commands in progress, including those that wait for their session, for acks or for escrow. */
  commandsMax: 20_000,
  /** Commands that wait for a batch; more are answered `overloaded`. The value is about two seconds of work. */
  commandQueueMax: 10_000,
  /** Bytes of the commands that wait for a batch. */
  commandQueueBytesMax: 64 * mebibyte,
  /**
   * The adaptive bound on the command queue never goes below this, so that a region with little traffic can
   * fill its batches.
   */
  commandQueueMin: 128,
  /** Received events that wait to be applied. When it is full, the Kafka consumer pauses. */
  applyQueueBytesMax: 32 * mebibyte,
  /** Events that arrived before their predecessors. When it is full, they are dropped and fetched again later. */
  reorderBufferBytesMax: 32 * mebibyte,
  /**
   * Bounded counters for which a region requests a share of new units at the same time. For others, their first spend requests
   * it. 0: the units stay in the region that added them until another one needs some.
   */
  escrowSharesMax: 256,
  /** Entity states in memory. */
  cacheBytesMax: 256 * mebibyte,
  /** Unapplied events kept in memory; others are read from the log when they can be applied. */
  bufferedEventsBytesMax: 64 * mebibyte,
  /** Undecided strong events kept in memory per shard. A leader with more of its own accepts no further command. */
  undecidedBytesMax: 4 * mebibyte,
  /**
   * Applied events kept per cached entity, to detect conflicts without reading the log. The value covers the
   * events that are not stable yet of an entity with a thousand writes per second.
   */
  tailEventsMax: 2_048,
  /** Bytes of these events. Documents are large, and none of their changes is stable while a region is down. */
  tailBytesMax: mebibyte,
  /**
   * A checkpoint is written whenever an entity has this many more events. A rebuild reads the events above it,
   * which takes a batch a few milliseconds.
   */
  checkpointEvents: 512,
  /** Events from which a batch rebuilds an entity. With more, the rebuild is prepared outside of batches. */
  rebuildEventsMax: 1_500,
  /** One event. Must be below the record limit of Kafka, with room for the envelope (PROTOCOL §2). */
  eventBytesMax: 3 * mebibyte,
  /**
   * Stored state of one entity. A larger one accepts only deletes and removals (`too_large`), because each batch writes
   * the whole state. Concurrent writes of several regions can exceed it.
   */
  entityBytesMax: 4 * mebibyte,
  /** All events of one atomic group. A receiver buffers a group until its last event arrives. */
  groupBytesMax: 3 * mebibyte,
  /** Committed events kept per shard for the publisher; older ones are read from the log. */
  publishRingBytesMax: 4 * mebibyte,
  /** Committed events kept per shard and actor for change feeds; a feed that is further behind reads the log. */
  feedRingBytesMax: mebibyte / 2,
  /**
   * Flow control: events sent to a region and not yet confirmed by its heartbeats. The value is what a region
   * applies in half a second, which is longer than a few heartbeats plus the slowest link.
   */
  publishWindowEventsMax: 8_192,
  /** Events in one request to Kafka. */
  publishRequestEventsMax: 500,
  /** Bytes in one request to Kafka. Below the default request limit of a broker (1 MiB). */
  publishRequestBytesMax: 900 * 1024,
  /**
   * Consecutive events in one Kafka record. Set it to 1 when other consumers read the topic and expect one
   * event per record.
   */
  recordEventsMax: 500,
  /** Events that share a Kafka record. A larger event gets a record of its own. */
  recordBytesMax: 256 * 1024,
  /**
   * Producer connections per cluster, each with one request in flight. On a link with a round trip of 80 ms,
   * 16 allow one request every 5 ms. Connections open on demand: a near cluster uses one or two.
   */
  publishConnections: 16,
  /**
   * Actors of one region that were not replaced or removed. A region that writes under more, or names more actors than all
   * regions can have, is faulty: these heartbeats and events are refused.
   */
  actorsPerRegionMax: 16,
  /** Events in one response when a region fetches missing events from another. */
  fetchEventsMax: 1000,
  /** Bytes in one response when a region fetches missing events from another. */
  fetchBytesMax: 2 * mebibyte,
  /** A longer session token is replaced by one that covers all events stored in the region (PROTOCOL §7). */
  sessionTokenBytesMax: 2048,
  /** Cache of verified session tokens. The value holds the tokens of a few thousand active clients. */
  tokenCacheBytesMax: 2 * mebibyte,
};

export type Limits = Readonly<typeof limitsDefault>;

/** Intervals and timeouts, with their defaults. All in milliseconds. */
export const timingDefault = {
  /** How long a process owns a shard without renewing its lease. */
  leaseMillis: 3_000,
  /** Interval at which a process renews its leases. */
  renewMillis: 700,
  /** Interval of heartbeats to other regions. */
  heartbeatMillis: 250,
  /** Interval at which a heartbeat is also written to the control topic, for external consumers. */
  heartbeatRecordMillis: 1_000,
  /**
   * How long events may be missing before they are fetched from another region. Covers one link delay and
   * reordering between requests.
   */
  gapFetchDelayMillis: 200,
  /**
   * The same delay while the local Kafka cluster still has undelivered records of that stream, which will
   * normally close the gap.
   */
  gapFetchDelayMillisMax: 10_000,
  /** How long a write waits for acks before it requests the cursors of the regions that have not sent one. */
  ackRequestDelayMillis: 400,
  /** Timeout of such a request. */
  ackRequestMillisMax: 2_000,
  /**
   * How long after a start events of a region wait for a comparison of its merge policies. Longer than a link
   * usually takes to recover.
   */
  policyGraceMillis: 10_000,
  /** Interval at which the clock of Postgres is read. */
  clockPollMillis: 2_000,
  /**
   * Largest difference between the wall clock and those of Postgres and the peers at which this process may
   * timestamp events (PROTOCOL §10).
   */
  clockBoundMillis: clockOffsetMillisMax,
  /** First delay before a failed operation is retried; it doubles with each failure. */
  retryMillis: 50,
  /** Longest delay between retries. */
  retryMillisMax: 1_000,
  /** Interval at which published offsets and consumer offsets are saved. */
  offsetsSaveMillis: 1_000,
  /** Interval at which the cursors of shards owned by other processes are read while a request waits for them. */
  cursorPollMillis: 20,
  /** Longest time until a change feed looks for new events. */
  feedPollMillis: 250,
  /** How long a retried command is recognized by its mutation id. */
  mutationRetentionMillis: 24 * 3_600_000,
  /** Interval at which expired mutation records are deleted. */
  mutationLogCleanMillis: 60_000,
  /**
   * Election timeout: a region campaigns when it has not received anything from the leader for one to two
   * times this long.
   */
  electionMillis: 2_000,
  /** Timeout of one consensus request to another region. */
  consensusRequestMillisMax: 1_500,
  /**
   * How long the preferred leader must be healthy without an interruption before strong shards return to it. Each return
   * pauses the writes of a shard for a few round trips.
   */
  leaderReturnMillis: 300_000,
};

export type Timing = Readonly<typeof timingDefault>;
