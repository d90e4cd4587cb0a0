import { regionOf, type Actor } from '@atoll/core/clocks/dot.js';
import { decodeVector, encodeVector } from '@atoll/core/clocks/version-vector.js';
import {
  count,
  custom,
  Malformed,
  mapped,
  millis,
  object,
  oneOf,
  orNull,
  text,
  variants,
  type Codec,
} from '@atoll/core/encoding/codec.js';
import type { Json } from '@atoll/core/encoding/json.js';
import { parseJson } from '@atoll/core/encoding/parse-json.js';
import { errorCodes } from '@atoll/core/errors.js';
import { entityIdLengthMax, isFieldKey, typeNameLengthMax } from '@atoll/core/events/event-codec.js';
import { actorLengthMax, type FieldKey } from '@atoll/core/events/event.js';
import { mutationIdLengthMax } from '@atoll/core/events/mutation-id.js';
import type {
  Ack,
  Echo,
  EscrowRequest,
  EscrowResponse,
  Heartbeat,
  ShardCursors,
  ShardHeartbeat,
} from '@atoll/engine/ports/peers.js';

/*
 * Converts between the messages of `peer.proto` and the types of the port. Messages are not trusted: `decode…` returns undefined
 * for one that no correct peer could have sent.
 *
 * Heartbeats and acks flow all the time, so they have protobuf fields, here in the form of the proto loader (camel case, int64 as
 * number, defaults for absent fields). The other messages are declared as those of the engine are, and travel in a `Payload`.
 */

const actorName = text(actorLengthMax, 1);
const vector = custom('a version vector', { write: encodeVector, read: decodeVector });

export const shardCursors: Codec<ShardCursors> = object({
  actor: actorName,
  lastSeq: count(),
  stored: vector,
  applied: vector,
  stalenessMillis: mapped(orNull(millis(Number.MAX_SAFE_INTEGER)), {
    write: (age: number | null) => age ?? undefined,
    read: (age) => age ?? null,
  }),
});

const positive = count(Number.MAX_SAFE_INTEGER, 1);

export const escrowRequest: Codec<EscrowRequest> = object({
  entity: object({ type: text(typeNameLengthMax, 1), id: text(entityIdLengthMax, 1) }),
  fieldKey: custom('a field key', {
    write: (key: FieldKey) => key,
    read: (json) => (isFieldKey(json) ? json : undefined),
  }),
  side: oneOf('spend', 'increment'),
  to: actorName,
  need: count(Number.MAX_SAFE_INTEGER),
  want: positive,
  mutationId: text(mutationIdLengthMax, 1),
});

export const escrowResponse: Codec<EscrowResponse> = variants({
  granted: { dot: object({ actor: actorName, seq: positive }) },
  rejected: { reason: oneOf(...errorCodes) },
});

export interface PayloadMessage {
  readonly payload: Buffer;
}

export function encodePayload<T>(codec: Codec<T>, value: T): PayloadMessage {
  return { payload: Buffer.from(JSON.stringify(codec.encode(value))) };
}

export function decodePayload<T>(codec: Codec<T>, { payload }: PayloadMessage): T | undefined {
  try {
    return codec.decode(parseJson(payload.toString()) as Json);
  } catch (error) {
    if (error instanceof Malformed || error instanceof SyntaxError) return undefined;
    throw error;
  }
}

/** Decodes a request for escrow, which must be for an actor of `caller`. */
export function decodeEscrowRequest(message: PayloadMessage, caller: string): EscrowRequest | undefined {
  const request = decodePayload(escrowRequest, message);
  return request && regionOf(request.to) === caller && request.want >= request.need ? request : undefined;
}

/** Of an Ed25519 signature as base64url, and some room. */
const signatureLengthMax = 100;

export interface HeartbeatMessage {
  readonly region: string;
  readonly actor: string;
  readonly process: string;
  readonly number: number;
  readonly echoes: readonly Echo[];
  readonly actors: readonly string[];
  readonly shards: readonly ShardMessage[];
  readonly wallMillis: number;
  readonly renewals: number;
  readonly renewalsSignature: string;
  readonly protocolVersion: number;
  readonly oldestProtocolVersion: number;
  readonly publishFailure: string;
}

/** `actor` is an index in the `actors` of the surrounding message, because each shard has a cursor of every actor. */
interface ShardMessage {
  readonly shard: number;
  readonly lastSeq: number;
  readonly cursors: readonly { readonly actor: number; readonly stored: number; readonly applied: number }[];
  readonly isJoining: boolean;
  readonly mayHaveLostEvents: boolean;
}

export function encodeHeartbeat(heartbeat: Heartbeat): HeartbeatMessage {
  const indexes = new ActorIndexes();
  const shards = heartbeat.shards.map((shard) => encodeShard(shard, indexes));
  const { region, actor, process, number, echoes } = heartbeat;
  return {
    region,
    actor,
    process,
    number,
    echoes,
    actors: indexes.actors,
    shards,
    wallMillis: heartbeat.wallMillis ?? 0,
    renewals: heartbeat.renewals?.count ?? 0,
    renewalsSignature: heartbeat.renewals?.signature ?? '',
    protocolVersion: heartbeat.protocol?.version ?? 0,
    oldestProtocolVersion: heartbeat.protocol?.oldest ?? 0,
    publishFailure: heartbeat.publishFailure ?? '',
  };
}

export function decodeHeartbeat(message: HeartbeatMessage): Heartbeat | undefined {
  const { region, actor, process, number, echoes, actors, wallMillis, publishFailure } = message;
  const { renewals, renewalsSignature: signature } = message;
  const { protocolVersion: version, oldestProtocolVersion: oldest } = message;
  if (!isCount(renewals) || signature.length > signatureLengthMax) return undefined;
  if (region === '' || process === '' || regionOf(actor) !== region || !isCount(number)) return undefined;
  if (!Number.isFinite(wallMillis) || wallMillis < 0) return undefined;
  if (!echoes.every((echo) => isCount(echo.number) && echo.delayMillis >= 0)) return undefined;
  const shards: ShardHeartbeat[] = [];
  for (const encoded of message.shards) {
    const shard = decodeShard(encoded, actors);
    if (shard === undefined) return undefined;
    shards.push(shard);
  }
  return {
    region,
    actor,
    process,
    number,
    echoes,
    shards,
    ...(wallMillis > 0 && { wallMillis }),
    ...(renewals > 0 && { renewals: { actor, count: renewals, signature } }),
    ...(version > 0 && { protocol: { version, oldest } }),
    ...(publishFailure !== '' && { publishFailure }),
  };
}

/** Decodes an ack, which must be for an actor of `ownRegion`. */
export function decodeAck({ shard, actor, stored }: Ack, ownRegion: string): Ack | undefined {
  if (regionOf(actor) !== ownRegion || !isCount(stored) || stored < 1) return undefined;
  return { shard, actor, stored };
}

/** Assigns indexes to actors in the order of their first use. */
class ActorIndexes {
  private readonly indexes = new Map<Actor, number>();

  of(actor: Actor): number {
    const index = this.indexes.get(actor) ?? this.indexes.size;
    this.indexes.set(actor, index);
    return index;
  }

  get actors(): readonly Actor[] {
    return [...this.indexes.keys()];
  }
}

function encodeShard(
  { shard, lastSeq, stored, applied, isJoining = false, mayHaveLostEvents = false }: ShardHeartbeat,
  indexes: ActorIndexes,
): ShardMessage {
  const actors = new Set([...stored.keys(), ...applied.keys()]);
  const cursors = [...actors].map((actor) => ({
    actor: indexes.of(actor),
    stored: stored.get(actor) ?? 0,
    applied: applied.get(actor) ?? 0,
  }));
  return { shard, lastSeq, cursors, isJoining, mayHaveLostEvents };
}

function decodeShard(encoded: ShardMessage, actors: readonly string[]): ShardHeartbeat | undefined {
  if (!isCount(encoded.lastSeq)) return undefined;
  const stored = new Map<Actor, number>();
  const applied = new Map<Actor, number>();
  for (const cursor of encoded.cursors) {
    const actor = actors[cursor.actor];
    if (actor === undefined || !isCount(cursor.stored) || !isCount(cursor.applied)) return undefined;
    if (cursor.stored > 0) stored.set(actor, cursor.stored);
    if (cursor.applied > 0) applied.set(actor, cursor.applied);
  }
  const { shard, lastSeq, isJoining, mayHaveLostEvents } = encoded;
  return {
    shard,
    lastSeq,
    stored,
    applied,
    ...(isJoining && { isJoining }),
    ...(mayHaveLostEvents && { mayHaveLostEvents }),
  };
}

/** An int64 above 2^53-1 has lost digits in the conversion to a number, so it is rejected. */
function isCount(value: number): boolean {
  return Number.isSafeInteger(value) && value >= 0;
}
