import {
  anyObject,
  count,
  custom,
  flag,
  list,
  Malformed,
  mapped,
  mergedVariants,
  millis,
  object,
  oneOf,
  optional,
  orNull,
  pair,
  text,
  UnknownKind,
  variants,
  variantsOfRows,
  type Codec,
  type TypeOf,
} from '@atoll/core/encoding/codec.js';
import type { Json } from '@atoll/core/encoding/json.js';
import { parseJson } from '@atoll/core/encoding/parse-json.js';
import { errorCodes } from '@atoll/core/error-codes.js';
import { OperatingError } from '@atoll/core/errors.js';
import { entityIdLengthMax, eventDepthMax, isFieldKey } from '@atoll/core/events/event-codec.js';
import { fieldKeyLengthMax, type FieldKey } from '@atoll/core/events/event.js';
import { mutationIdLengthMax } from '@atoll/core/events/mutation-id.js';
import { shardsMax } from '@atoll/core/events/sharding.js';
import type { Ack } from '@atoll/core/consensus/promises.js';
import type { Position } from '@atoll/core/consensus/strong-log.js';
import { placesPerReadMax } from '../ports/conflicts.js';
import { PeerUnavailable } from '../ports/peers.js';
import { ownProtocol } from '../ports/own-protocol.js';
import type { Hashing } from '../ports/record-auth.js';
import {
  actor,
  decidedCommand,
  dependencies,
  entityFields,
  epoch,
  preparedCommand,
  rejection,
  vector,
} from './command-codec.js';
import { heartbeat } from './heartbeat-codec.js';
import { notification, request } from './message-rows.js';
import { processReport } from './process-report.js';
import { storedText, verificationRequests } from './verification-messages.js';

/*
 * The table of messages between regions: `requestRows` and `notificationRows`. A row has the fields of a
 * message, its permitted senders and its response; `message-rows.ts` explains the columns. Only fetched
 * events are not here, because they travel as bytes.
 *
 *   PeerRequests.send, sendNotification ──► port `Peers` ──► RequestRouter, which asks PeerAccess ──► handler
 *
 * Each message is declared once. Its type and its checked decoder follow from the schema, so a handler
 * receives only what has the declared form, also from a faulty region. Fields that a later release has added
 * are ignored. So are its new kinds of notifications. Its new kinds of requests fail with a transient error,
 * because the upgrade will replace this process.
 *
 * An actor is one database of a region, and a stream is its events in one shard. Strong types have one leader
 * per shard, as in Raft: an epoch is a term, `promised` is the highest epoch voted in, and decided means
 * committed.
 */

const shard = count(shardsMax - 1);
const region = text(32, 1);
const consistency = oneOf('eventual', 'strong');
/** The limit is longer than any client waits. */
const waitMillis = millis(600_000);

const position = mapped(pair(epoch, count()), {
  write: (value: Position) => [value.epoch, value.seq] as const,
  read: ([of, seq]) => ({ epoch: of, seq }),
});
const ack = mapped(pair(epoch, position), {
  write: (value: Ack) => [value.promised, value.position] as const,
  read: ([promised, at]) => ({ promised, position: at }),
});

/** A region gets a new actor only with a new database. */
export const actorsMax = 1_000;
const regionsMax = 100;
const replacementRecord = object({ actor, replaces: list(actor, actorsMax), signature: text(100) });
/** The number of the last event of each replaced or removed actor. */
const lastSeqs = list(pair(actor, count()), actorsMax * regionsMax);
/** The databases of each region that an operator has removed. */
const removed = list(pair(region, list(actor, actorsMax)), regionsMax);
/** How often a database has renewed its leases. A restore sets the count back, which reveals the restore. */
const renewals = object({ actor, count: count(), signature: text(100) });

const streamHeads = list(object({ shard, actor, seq: count(), hash: text(64) }), actorsMax * shardsMax);
/** A string that only the adapter of the database reads. The size of a message limits it. */
const opaque = text(Number.MAX_SAFE_INTEGER);
/**
 * `format`: see `BootstrapSource`. `source`: the database from which the sender has copied its earlier pages.
 */
const bootstrap = { format: text(100), source: orNull(actor) };

/** Entities of one shard to read from its leader. As many as a page of a list may have. */
const shardRead = object({ shard, entities: list(object(entityFields), 1_000) });

/**
 * The place of a conflict in an entity. The keys in a path need no limit, because the entity's size bounds
 * them.
 */
const place = object({ fieldKey: text(fieldKeyLengthMax), path: list(text(Infinity), eventDepthMax) });

/** The value has field keys in place of names, because the two processes may run different releases. */
const foundValue = object({
  value: orNull(anyObject(eventDepthMax)),
  seen: vector,
  conflicts: list(place, placesPerReadMax),
});

const shardValues = variants({
  /**
   * `values` are those of the first entities, in order; the others did not fit into the response and have to
   * be requested again. `epoch` is the one in which the leader answered. `isSnapshot`: values with the same
   * partition key are of one moment. `dependencies` are those of all values together.
   */
  found: {
    shard,
    epoch,
    values: list(foundValue, 1_000),
    isSnapshot: flag,
    dependencies: optional(dependencies),
  },
  failed: { shard, error: rejection },
});

/** Response to a `ShardRead`. */
export type ShardValues = TypeOf<typeof shardValues>;
export type FoundValues = Extract<ShardValues, { readonly kind: 'found' }>;

const positive = count(Number.MAX_SAFE_INTEGER, 1);
const stalenessMillis = mapped(orNull(millis(Number.MAX_SAFE_INTEGER)), {
  write: (age: number | null) => age ?? undefined,
  read: (age) => age ?? null,
});
const fieldKey = custom('a field key', {
  write: (key: FieldKey) => key,
  read: (json) => (isFieldKey(json) ? json : undefined),
});
/** The event that transferred escrow, or the reason for a final rejection. */
const transferResult = variants({
  granted: { dot: object({ actor, seq: positive }) },
  rejected: { reason: oneOf(...errorCodes) },
});

// Several requests share each of these responses.
const leader = { leader: { region, epoch } };
/**
 * Whether a type is written as strong or eventual in a shard, as far as the responding region knows.
 * `closing`: it is being moved to strong, and the regions in `closed` create no more eventual events of it.
 * `phase` counts the moves that have ended or were aborted.
 */
const mode = {
  mode: { mode: oneOf('eventual', 'strong', 'closing'), phase: count(), closed: list(region, 1_000) },
};
/**
 * The state of a shard in the database `actor`. Despite its name, it is also the response to `remove`,
 * `removal` and `give-up`. `isAccepted`: the replacement, removal or loss in question is recorded there.
 * `replacementRecords`: the databases that the regions use in place of earlier ones, its own included.
 */
const joined = {
  joined: {
    actor,
    isJoining: optional(flag),
    isAccepted: flag,
    promised: epoch,
    stored: vector,
    removed,
    lastSeqs,
    replacementRecords: list(replacementRecord, regionsMax),
  },
};

/**
 * A request with the field `shard` is executed by the process that owns this shard. Any process serves the
 * others. The field `actor` of a response must be a database of the responding region.
 */
export const requestRows = {
  // Replication
  /**
   * Asks what a region stores of a shard. Any process reads that from the database, after the request arrived
   * (PROTOCOL §1).
   */
  cursors: request({
    senders: 'peers',
    // A field named `shard` would route the request to the owner.
    fields: { ofShard: shard },
    failover: 'at-once',
    /**
     * `lastSeq` is the last event that `actor` created. `stalenessMillis` bounds the age of a read there, or
     * is null if unknown.
     */
    response: { cursors: { actor, lastSeq: count(), stored: vector, applied: vector, stalenessMillis } },
  }),

  // Consensus
  /** Asks whether the receiver would vote for `candidate`. It changes nothing. */
  prevote: request({
    senders: 'peers',
    fields: { shard, epoch, candidate: region },
    claims: ({ candidate }) => [candidate],
    response: { prevoted: { granted: flag, promised: epoch } },
  }),
  /** Asks for a vote: the promise to reject the leaders of lower epochs. */
  promise: request({
    senders: 'peers',
    fields: { shard, epoch },
    /**
     * `position` and `stored` say what the database `actor` stores of the shard. The candidate fetches from
     * it what it is missing.
     */
    response: {
      promised: { granted: flag, promised: epoch, position, stored: vector, actor: optional(actor) },
    },
  }),
  /** A leader checks that it still leads. `actor` is its database. */
  confirm: request({
    senders: 'peers',
    fields: { shard, actor: optional(actor) },
    claims: (message) => [message.actor],
    response: { confirmed: { promised: epoch, actor: optional(actor) } },
  }),
  /**
   * Asks the receiver to become the leader. `stopped` is a lost voter that does not count for the majority.
   * Only an operator of the receiving region may set it.
   */
  campaign: request({
    senders: 'peers',
    fields: { shard, stopped: optional(region) },
    response: leader,
  }),
  /** Asks which leader and epochs the receiver knows for the shard. */
  status: request({
    senders: 'peers',
    fields: { shard, firstVoters: optional(oneOf('read', 'propose')) },
    /**
     * `leaderSilenceMillis`: the time since the last heartbeat of `leader`. Absent unless that is an active
     * leader with a majority. `firstVoters`: only on request. With `propose`, the sender may record them.
     */
    response: {
      status: {
        promised: epoch,
        decided: epoch,
        leader: orNull(region),
        isLeaderless: flag,
        leaderSilenceMillis: optional(count()),
        firstVoters: optional(
          object({
            voters: list(region, regionsMax, 1),
            witnesses: list(region, regionsMax),
            isRecorded: flag,
            needsAll: optional(flag),
          }),
        ),
      },
    },
  }),
  /**
   * Asks the leader to pass the shard to another region. `force`: that region campaigns without waiting for
   * the leader.
   */
  handover: request({
    senders: 'peers',
    fields: { shard, to: region, force: flag },
    response: leader,
  }),
  /**
   * Moves a type between eventual and strong in one shard, or aborts such a move.
   *
   * `phase`: the type's count of earlier moves (see `mode`) at the time when the request was decided.
   * `mayForward`: the receiver may forward the request to the leader's region.
   */
  move: request({
    senders: 'peers',
    fields: {
      shard,
      type: entityFields.type,
      to: consistency,
      phase: count(),
      isAbort: flag,
      mayForward: flag,
    },
    response: mode,
  }),
  /** Asks whether a type is strong or eventual in the shard. */
  mode: request({
    senders: 'peers',
    fields: { shard, type: entityFields.type },
    response: mode,
  }),
  /** A strong command, for the leader. */
  command: request({
    senders: 'peers',
    fields: { shard, command: preparedCommand, waitMillis },
    response: { outcome: { outcome: decidedCommand } },
  }),
  /** Strong reads from all shards that one region leads, or that one process of this region owns. */
  read: request({
    senders: 'peers',
    fields: { reads: list(shardRead, shardsMax), mayForward: flag, waitMillis },
    response: { values: { shards: list(shardValues, shardsMax) } },
  }),

  // Escrow
  /**
   * Asks for escrow: a share of a bounded counter, which a region can use without coordination. Waiting
   * commands `need` some units, and the sender would `want` more. Beyond `need`, the receiver keeps half of
   * its escrow. A retry has the same `mutationId`, and transfers nothing twice.
   */
  escrow: request({
    senders: 'peers',
    fields: {
      entity: object({ ...entityFields, id: text(entityIdLengthMax, 1) }),
      fieldKey,
      side: oneOf('spend', 'increment'),
      to: actor,
      need: count(),
      want: positive,
      mutationId: text(mutationIdLengthMax, 1),
    },
    claims: ({ to }) => [to],
    failover: 'in-turn',
    response: { transfer: { result: transferResult } },
  }),
  /** Takes the escrow of `holder`. An operator has stated that this database is destroyed. */
  revoke: request({
    senders: 'own-region',
    fields: { shard, ...entityFields, holder: actor },
    response: { revoked: { isRevoked: flag } },
  }),
  /** Transfers the usable escrow of one entity, for an operator. */
  drain: request({
    senders: 'own-region',
    fields: { shard, ...entityFields, to: region },
    response: { drained: { isDrained: flag } },
  }),

  // Joins and removals. From `database` and `join`, a region learns that it was removed or cannot join yet.
  /** Asks what the region knows about the databases of the asking region. */
  database: request({
    senders: 'any-region',
    // A region learns of the switch from the response, even while one of its processes is older.
    allowsAnyVersion: true,
    fields: {},
    /**
     * `streams`: the last stored event of each stream that a database of the asking region has created, or
     * that has ended. `end`: the last one that any region had when they continued without that database.
     * `replacementRecord`: the latest one that was accepted.
     * `isStopped`: the database of the responding region is missing commits itself. `isJoining`: it may be
     * missing events. `isChecking`: it may have been restored. `compacted`: the last compacted event of each
     * stream. `protocol`: see `RegionProtocol`. A process of protocol version 1 does not send it.
     */
    response: {
      database: {
        protocol: optional(
          object({ inUse: positive, isSwitched: flag, version: positive, hasOlderProcess: flag }),
        ),
        isStopped: optional(flag),
        isJoining: optional(flag),
        isChecking: optional(flag),
        compacted: optional(list(object({ shard, actor, seq: count() }), actorsMax * shardsMax)),
        streams: list(
          object({ shard, actor, seq: count(), hash: text(64), end: optional(count()) }),
          actorsMax * shardsMax,
        ),
        renewals: orNull(renewals),
        /**
         * The time for which the responding process has known this count. Another process may know a lower
         * one.
         */
        renewalsAgeMillis: optional(count()),
        replacementRecord: orNull(replacementRecord),
        removed,
      },
    },
  }),
  /**
   * Asks a region to accept a database in place of earlier ones of the asking region. `lastSeqs`: where these
   * end, once that is certain.
   */
  join: request({
    senders: 'any-region',
    fields: { shard, replacementRecord, lastSeqs },
    claims: (message) => [message.replacementRecord.actor],
    response: joined,
  }),
  /** Removes another region, for an operator. `actors` are its databases. */
  remove: request({
    senders: 'own-region',
    fields: { shard, region, actors: list(actor, actorsMax) },
    response: joined,
  }),
  /** Asks whether the receiver has removed a region too, and which of its databases and events it knows. */
  removal: request({
    senders: 'peers',
    fields: { shard, region },
    response: joined,
  }),
  /**
   * Asks whether the receiver divides the units of a new bounded counter among the same regions. Only a
   * region that has switched to protocol version 2 sends it.
   */
  sharing: request({
    senders: 'peers',
    fields: { shard, regions: list(region, regionsMax) },
    response: { shared: { isSame: flag, stored: vector } },
  }),
  /** Asks to end the stream of `actor`, because pending events have waited too long for it. */
  'give-up': request({
    senders: 'own-region',
    fields: { shard, actor },
    response: joined,
  }),
  /**
   * Asks for a page of events. With this request and the next three, an empty database copies that of the
   * receiver (see `BootstrapStage`). `heads`: the last event that the sender has of each stream.
   */
  'bootstrap-events': request({
    senders: 'peers',
    fields: { ...bootstrap, snapshot: orNull(text(200)), heads: streamHeads, fromShard: shard },
    copiesDatabase: true,
    /** See `CopiedEvents` and `BootstrapStep`. */
    response: {
      'copied-events': {
        source: actor,
        parts: list(object({ rows: opaque, proof: optional(text(1_000)) }), 1_000),
        heads: streamHeads,
        events: count(),
        eventsLeft: count(),
        nextShard: orNull(shard),
      },
    },
  }),
  'open-snapshot': request({
    senders: 'peers',
    fields: bootstrap,
    copiesDatabase: true,
    response: { snapshot: { id: text(200), rows: count() } },
  }),
  /**
   * Asks for a page of the other tables. A large page comes in pieces, and `offset` counts the characters
   * received.
   */
  'bootstrap-tables': request({
    senders: 'peers',
    fields: { ...bootstrap, snapshot: text(200), after: orNull(opaque), offset: count() },
    copiesDatabase: true,
    /** See `TableRows`. `isPartial`: `rows` is only a part, and the rest has to be requested. */
    response: { 'copied-tables': { rows: opaque, count: count(), next: orNull(opaque), isPartial: flag } },
  }),
  'close-snapshot': request({
    senders: 'peers',
    fields: bootstrap,
    response: { 'snapshot-closed': {} },
  }),

  // Verification and repair
  ...verificationRequests,
  /**
   * Repairs an entity, for an operator. `baseSnapshotBefore` is the hash of the base snapshot that was
   * examined.
   */
  rebuild: request({
    senders: 'own-region',
    fields: { shard, ...entityFields, baseSnapshotBefore: text(64), baseSnapshot: optional(storedText) },
    response: { rebuilt: {} },
  }),
  /** Adds the states of entities to the outbox, for an operator. */
  publish: request({
    senders: 'own-region',
    fields: { shard, type: entityFields.type, ids: list(entityFields.id, 1_000) },
    response: { published: { damaged: list(entityFields.id, 1_000) } },
  }),
};

/** Notifications have no response, and can be lost. */
export const notificationRows = {
  /**
   * Reports what the sender stores (PROTOCOL §6). It also carries the protocol version, which the other rows
   * are checked against.
   */
  heartbeat: notification({
    senders: 'peers',
    fields: { heartbeat },
    claims: (message) => [message.heartbeat.region, message.heartbeat.actor],
    buffer: 'heartbeats',
    allowsAnyVersion: true,
  }),
  /**
   * Confirms that the sender has committed the events of `actor`, a database of the receiver, up to `stored`.
   */
  ack: notification({
    senders: 'peers',
    fields: { shard, actor, stored: positive },
    buffer: 'acks',
  }),
  /**
   * A leader reports its epoch, and how far its log is decided. `hasLostMajority` holds for all of these
   * shards.
   */
  'leader-heartbeat': notification({
    senders: 'peers',
    fields: { shards: list(pair(shard, position), shardsMax), hasLostMajority: optional(flag) },
    buffer: 'consensus',
  }),
  /**
   * A voter reports the epoch that it has promised, and what its database, `actor`, stores. With
   * `cannotStore`, that database does not respond, or fails commits.
   */
  'voter-ack': notification({
    senders: 'peers',
    fields: {
      shards: list(pair(shard, ack), shardsMax),
      actor: optional(actor),
      cannotStore: optional(flag),
    },
    claims: (message) => [message.actor],
    buffer: 'consensus',
  }),
};

const anyRequest = variantsOfRows(requestRows);
const anyNotification = variantsOfRows(notificationRows);
const anyResponse = mergedVariants([
  ...Object.values(requestRows).map((row) => row.response),
  { report: { report: processReport }, rejected: { error: rejection } },
]);

export type Notification = TypeOf<typeof anyNotification>;
export type NotificationOf<Kind> = Extract<Notification, { readonly kind: Kind }>;

export type Request = TypeOf<typeof anyRequest>;
export type RequestOf<Kind> = Extract<Request, { readonly kind: Kind }>;
export type ShardRead = TypeOf<typeof shardRead>;
export type StrongReadRequest = RequestOf<'read'>;
export type ShardRequest = Extract<Request, { readonly shard: number }>;

/** The response that the row of a request declares. */
export type ResponseTo<Kind extends Request['kind']> = {
  [K in Request['kind']]: Extract<Response, { readonly kind: keyof (typeof requestRows)[K]['response'] }>;
}[Kind];
export type ShardCursors = ResponseTo<'cursors'>;
export type TransferResult = TypeOf<typeof transferResult>;
export type Response = Exclude<TypeOf<typeof anyResponse>, { readonly kind: 'rejected' }>;
export type JoinResponse = Extract<Response, { readonly kind: 'joined' }>;
export type DatabaseResponse = Extract<Response, { readonly kind: 'database' }>;
export type ModeResponse = Extract<Response, { readonly kind: 'mode' }>;

/** The messages that a process sends to another process of its region. A notification has no response. */
const localMessage = variants({
  /**
   * A notification of another region. A load balancer brings it to one process, which checks it and passes it
   * on.
   */
  notification: { region, notification: anyNotification },
  /** The sender has released shards, or taken some over. */
  moved: {},
  request: { request: anyRequest },
  /**
   * A command for the owner of its shard. `failsFast`: it fails early if a majority is known to be out of
   * reach.
   */
  command: { command: preparedCommand, waitMillis, failsFast: flag },
  /** Asks for the response `report`. */
  report: {},
});

export type LocalMessage = TypeOf<typeof localMessage>;

function write<T>(codec: Codec<T>, message: T, hashing: Hashing): Uint8Array {
  return hashing.utf8(JSON.stringify(codec.encode(message)));
}

/** @throws Malformed */
function read<T>(codec: Codec<T>, payload: Uint8Array, hashing: Hashing): T {
  return codec.decode(parse(hashing.fromUtf8(payload)));
}

function parse(json: string | undefined): Json {
  try {
    if (json !== undefined) return parseJson(json) as Json;
  } catch {
    // Not JSON.
  }
  throw new Malformed('JSON');
}

/** @throws OperatingError invalid_request; unavailable for a message of a later release */
function receive<T>(codec: Codec<T>, payload: Uint8Array, hashing: Hashing): T {
  try {
    return read(codec, payload, hashing);
  } catch (error) {
    if (!(error instanceof Malformed)) throw error;
    if (error instanceof UnknownKind)
      throw new OperatingError(
        'unavailable',
        `a process with protocol version ${ownProtocol.version} does not know the message '${error.kind}': finish the upgrade of Atoll`,
        { cause: error },
      );
    const detail = `another region or process sent a message that cannot be read: ${error.message}`;
    throw new OperatingError('invalid_request', detail, { cause: error });
  }
}

export function encodeNotification(message: Notification, hashing: Hashing): Uint8Array {
  return write(anyNotification, message, hashing);
}

/**
 * @returns `undefined` for a notification of a later release. An error would end the stream, and lose the
 *   notifications behind it
 * @throws OperatingError invalid_request
 */
export function decodeNotification(payload: Uint8Array, hashing: Hashing): Notification | undefined {
  try {
    return receive(anyNotification, payload, hashing);
  } catch (error) {
    if (error instanceof OperatingError && error.cause instanceof UnknownKind) return undefined;
    throw error;
  }
}

export function encodeRequest(message: Request, hashing: Hashing): Uint8Array {
  return write(anyRequest, message, hashing);
}

/** @throws OperatingError as `receive` does */
export function decodeRequest(payload: Uint8Array, hashing: Hashing): Request {
  return receive(anyRequest, payload, hashing);
}

export function encodeLocalMessage(message: LocalMessage, hashing: Hashing): Uint8Array {
  return write(localMessage, message, hashing);
}

/** @throws OperatingError as `receive` does */
export function decodeLocalMessage(payload: Uint8Array, hashing: Hashing): LocalMessage {
  return receive(localMessage, payload, hashing);
}

export function encodeResponse(message: Response, hashing: Hashing): Uint8Array {
  return write(anyResponse, message, hashing);
}

export function encodeRejection(error: OperatingError, hashing: Hashing): Uint8Array {
  return write(anyResponse, { kind: 'rejected', error }, hashing);
}

/**
 * @throws OperatingError the error with which the request was rejected
 * @throws PeerUnavailable if the response cannot be read: it is unknown what became of the request
 */
export function decodeResponse(payload: Uint8Array, hashing: Hashing): Response {
  let decoded: TypeOf<typeof anyResponse>;
  try {
    decoded = read(anyResponse, payload, hashing);
  } catch (error) {
    if (!(error instanceof Malformed)) throw error;
    throw new PeerUnavailable(`the response cannot be read: ${error.message}`, { cause: error });
  }
  if (decoded.kind === 'rejected') throw decoded.error;
  return decoded;
}
