import {
  anyObject,
  count,
  flag,
  list,
  Malformed,
  mapped,
  millis,
  object,
  oneOf,
  optional,
  orNull,
  pair,
  text,
  UnknownKind,
  variants,
  type Codec,
  type TypeOf,
} from '@atoll/core/encoding/codec.js';
import type { Json } from '@atoll/core/encoding/json.js';
import { parseJson } from '@atoll/core/encoding/parse-json.js';
import { OperatingError } from '@atoll/core/errors.js';
import { eventDepthMax } from '@atoll/core/events/event-codec.js';
import { fieldKeyLengthMax } from '@atoll/core/events/event.js';
import { shardsMax } from '@atoll/core/events/sharding.js';
import type { Ack } from '@atoll/core/consensus/promises.js';
import type { Position } from '@atoll/core/consensus/strong-log.js';
import { placesPerReadMax } from '../ports/conflicts.js';
import { PeerUnavailable } from '../ports/peers.js';
import { ownProtocol } from '../ports/protocol-version.js';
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
import { processReport } from './process-report.js';
import { storedText, verificationRequests, verificationResponses } from './verification-messages.js';

/*
 * Messages between regions about strong shards, escrow, joins and removals. A process sends them to the other
 * regions, or passes them on to the process of its own region that owns the shard. A request needs a handler, see `RequestTable`.
 *
 * Each message is declared once. Its type and its checked decoder follow from the schema, so a handler receives only
 * what has the declared form, also from a faulty region. Fields that a later release has added are ignored. So are
 * its notifications. Its requests fail with a transient error, because this process is about to be replaced.
 */

const shard = count(shardsMax - 1);
const region = text(32, 1);
const consistency = oneOf('eventual', 'strong');
/** Longer than any client waits. */
const waitMillis = millis(600_000);

const position = mapped(pair(epoch, count()), {
  write: (value: Position) => [value.epoch, value.seq] as const,
  read: ([of, seq]) => ({ epoch: of, seq }),
});
const ack = mapped(pair(epoch, position), {
  write: (value: Ack) => [value.promised, value.position] as const,
  read: ([promised, at]) => ({ promised, position: at }),
});

/** A message without a response. It may be about several shards. */
const notification = variants({
  /** From the leader: its epoch, and how far its log is decided. `hasLostMajority` holds for all of these shards. */
  heartbeat: { shards: list(pair(shard, position), shardsMax), hasLostMajority: optional(flag) },
  /** From any voter: the epoch that it has promised, and what its database, `actor`, stores. */
  ack: { shards: list(pair(shard, ack), shardsMax), actor: optional(actor) },
});

export type Notification = TypeOf<typeof notification>;

/** A region gets a new actor only with a new database. */
export const actorsMax = 1_000;
const regionsMax = 100;
const replacementRecord = object({ actor, replaces: list(actor, actorsMax), signature: text(100) });
/** By replaced or removed actor: the number of its last event. */
const lastSeqs = list(pair(actor, count()), actorsMax * regionsMax);
/** By region that an operator has removed: its databases. */
const removed = list(pair(region, list(actor, actorsMax)), regionsMax);
const renewals = object({ actor, count: count(), signature: text(100) });

const streamHeads = list(object({ shard, actor, seq: count(), hash: text(64) }), actorsMax * shardsMax);
/** Only the adapter of the database reads it. The size of a message limits it. */
const opaque = text(Number.MAX_SAFE_INTEGER);
/** `format`: see `BootstrapSource`. `source`: the database of which the asking region has pages. */
const bootstrap = { format: text(100), source: orNull(actor) };

/** A formatted dot. */

/** A request about one shard. The process that owns the shard in the receiving region responds. */
const shardRequest = {
  promise: { shard, epoch },
  /** `candidate` is the region that campaigns. */
  prevote: { shard, epoch, candidate: region },
  /** `actor`: the database of the leader. */
  confirm: { shard, actor: optional(actor) },
  /** `stopped`, only inside a region: a voter that an operator declared as lost. It does not count for the majority. */
  campaign: { shard, stopped: optional(region) },
  /** Asks for a `ShardStatus`. */
  status: { shard },
  handover: { shard, to: region, force: flag },
  /** Only inside a region, from an operator who states that the holder's database is destroyed. */
  revoke: { shard, ...entityFields, holder: actor },
  /** Only inside a region, from an operator: transfers the usable escrow of one entity. */
  drain: { shard, ...entityFields, to: region },
  /**
   * `phase`: the phase of the type that the request was decided for. `mayForward`: the receiver may forward the request to the
   * leader's region.
   */
  move: {
    shard,
    type: entityFields.type,
    to: consistency,
    phase: count(),
    isAbort: flag,
    mayForward: flag,
  },
  /** Asks for the response `mode`. */
  mode: { shard, type: entityFields.type },
  /** A strong command, for the leader. */
  command: { shard, command: preparedCommand, waitMillis },
  /** Asks a region to accept a database in place of earlier ones of the asking region. `lastSeqs`: where these end, once that is certain. */
  join: { shard, replacementRecord, lastSeqs },
  /** Only inside a region, from an operator who removes another region. `actors`: its databases. */
  remove: { shard, region, actors: list(actor, actorsMax) },
  /** Asks whether the receiver has removed a region too. */
  removal: { shard, region },
  /** Only inside a region: pending events have waited for long for events of `actor` in this shard. */
  'give-up': { shard, actor },
  /** Only inside a region, from an operator who repairs an entity. `baseSnapshotBefore` is the hash of the base snapshot that was examined. */
  rebuild: { shard, ...entityFields, baseSnapshotBefore: text(64), baseSnapshot: optional(storedText) },
  /** Only inside a region, from an operator: adds the states of entities to the outbox. */
  publish: { shard, type: entityFields.type, ids: list(entityFields.id, 1_000) },
};

/** Entities of one shard to read from its leader. As many as a page of a list may have. */
const shardRead = object({ shard, entities: list(object(entityFields), 1_000) });

const request = variants({
  ...shardRequest,
  ...verificationRequests,
  /** Asks what the region knows about the databases of the asking region. */
  database: {},
  /** The steps of a region that bootstraps its database, see `BootstrapStage`. `heads`: how far it has the streams. */
  'bootstrap-events': { ...bootstrap, snapshot: orNull(text(200)), heads: streamHeads, fromShard: shard },
  'open-snapshot': bootstrap,
  /** `offset`: the characters of this page that it has. */
  'bootstrap-tables': { ...bootstrap, snapshot: text(200), after: orNull(opaque), offset: count() },
  'close-snapshot': bootstrap,
  /** Strong reads from all shards that one region leads, or that one process of this region owns. */
  read: { reads: list(shardRead, shardsMax), mayForward: flag, waitMillis },
});

export type Request = TypeOf<typeof request>;
export type ShardRead = TypeOf<typeof shardRead>;
export type StrongReadRequest = Extract<Request, { readonly kind: 'read' }>;
export type ShardRequest = Extract<Request, { readonly shard: number }>;

/** The size of the entity bounds the keys in a path. */
const place = object({ fieldKey: text(fieldKeyLengthMax), path: list(text(Infinity), eventDepthMax) });

/** By field keys: the two processes may run different releases. */
const foundValue = object({
  value: orNull(anyObject(eventDepthMax)),
  seen: vector,
  conflicts: list(place, placesPerReadMax),
});

const shardValues = variants({
  /**
   * `values` are those of the first entities, in order; the others did not fit into the response and have to be requested
   * again. `epoch` is the one in which the leader answered. `isSnapshot`: values with the same partition key are of one moment.
   * `dependencies` are those of all values together.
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

const response = variants({
  /** `position` and `stored` say what the database `actor` stores of the shard. The candidate fetches from it what it is missing. */
  promised: { granted: flag, promised: epoch, position, stored: vector, actor: optional(actor) },
  prevoted: { granted: flag, promised: epoch },
  confirmed: { promised: epoch, actor: optional(actor) },
  leader: { region, epoch },
  status: { promised: epoch, decided: epoch, leader: orNull(region) },
  /**
   * Whether a type is written as strong or eventual in a shard, as far as the responding region knows. `closing`: it is being
   * moved to strong, and the regions in `closed` create no more eventual events of it. `phase` counts the moves that have
   * ended or were aborted.
   */
  mode: { mode: oneOf('eventual', 'strong', 'closing'), phase: count(), closed: list(region, 1_000) },
  revoked: { isRevoked: flag },
  drained: { isDrained: flag },
  published: { damaged: list(entityFields.id, 1_000) },
  outcome: { outcome: decidedCommand },
  /**
   * What the database `actor` knows of a shard. `replacementRecords`: the databases that the regions use in place of earlier ones, its own
   * included.
   */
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
  /**
   * `streams`: the last stored event of each stream that a database of the asking region has created, or that has ended. `end`: the
   * last one that any region had when they continued without that database. `replacementRecord`: the latest one that was accepted.
   * `isStopped`: the database of the responding region is missing commits itself. `isJoining`: it may be missing events. `isChecking`: it
   * may have been restored. `compacted`: the last compacted event of each stream.
   */
  database: {
    isStopped: optional(flag),
    isJoining: optional(flag),
    isChecking: optional(flag),
    compacted: optional(list(object({ shard, actor, seq: count() }), actorsMax * shardsMax)),
    streams: list(
      object({ shard, actor, seq: count(), hash: text(64), end: optional(count()) }),
      actorsMax * shardsMax,
    ),
    renewals: orNull(renewals),
    /** For how long the responding process has known this count. Another process may know a lower one. */
    renewalsAgeMillis: optional(count()),
    replacementRecord: orNull(replacementRecord),
    removed,
  },
  /** See `CopiedEvents` and `BootstrapStep`. */
  'copied-events': {
    source: actor,
    parts: list(object({ rows: opaque, proof: optional(text(1_000)) }), 1_000),
    heads: streamHeads,
    events: count(),
    eventsLeft: count(),
    nextShard: orNull(shard),
  },
  snapshot: { id: text(200), rows: count() },
  /** See `TableRows`. `isPartial`: `rows` is only a part, and the rest has to be requested. */
  'copied-tables': { rows: opaque, count: count(), next: orNull(opaque), isPartial: flag },
  'snapshot-closed': {},
  values: { shards: list(shardValues, shardsMax) },
  report: { report: processReport },
  ...verificationResponses,
  rejected: { error: rejection },
});

export type Response = Exclude<TypeOf<typeof response>, { readonly kind: 'rejected' }>;
export type JoinResponse = Extract<Response, { readonly kind: 'joined' }>;
export type DatabaseResponse = Extract<Response, { readonly kind: 'database' }>;
export type ModeResponse = Extract<Response, { readonly kind: 'mode' }>;

/** What a process sends to another process of its region. A notification has no response. */
const localMessage = variants({
  /** A notification of another region, for the shards that the receiver owns. */
  notification: { region, notification },
  /** An `Ack` of another region. The write that waits for it may be in any process. */
  ack: { region, shard, actor, stored: count() },
  /** The sender has released shards, or taken some over. */
  moved: {},
  request: { request },
  /** A command for the owner of its shard. */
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
  return write(notification, message, hashing);
}

/**
 * @returns `undefined` for a notification of a later release. An error would end the stream, and lose the notifications behind it
 * @throws OperatingError invalid_request
 */
export function decodeNotification(payload: Uint8Array, hashing: Hashing): Notification | undefined {
  try {
    return receive(notification, payload, hashing);
  } catch (error) {
    if (error instanceof OperatingError && error.cause instanceof UnknownKind) return undefined;
    throw error;
  }
}

export function encodeRequest(message: Request, hashing: Hashing): Uint8Array {
  return write(request, message, hashing);
}

/** @throws OperatingError as `receive` does */
export function decodeRequest(payload: Uint8Array, hashing: Hashing): Request {
  return receive(request, payload, hashing);
}

export function encodeLocalMessage(message: LocalMessage, hashing: Hashing): Uint8Array {
  return write(localMessage, message, hashing);
}

/** @throws OperatingError as `receive` does */
export function decodeLocalMessage(payload: Uint8Array, hashing: Hashing): LocalMessage {
  return receive(localMessage, payload, hashing);
}

export function encodeResponse(message: Response, hashing: Hashing): Uint8Array {
  return write(response, message, hashing);
}

export function encodeRejection(error: OperatingError, hashing: Hashing): Uint8Array {
  return write(response, { kind: 'rejected', error }, hashing);
}

/**
 * @throws OperatingError the error with which the request was rejected
 * @throws PeerUnavailable if the response cannot be read: it is unknown what became of the request
 */
export function decodeResponse(payload: Uint8Array, hashing: Hashing): Response {
  let decoded: TypeOf<typeof response>;
  try {
    decoded = read(response, payload, hashing);
  } catch (error) {
    if (!(error instanceof Malformed)) throw error;
    throw new PeerUnavailable(`the response cannot be read: ${error.message}`, { cause: error });
  }
  if (decoded.kind === 'rejected') throw decoded.error;
  return decoded;
}
