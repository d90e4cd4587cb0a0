import { regionOf, type Actor } from '@atoll/core/clocks/dot.js';
import { isWellFormed } from '@atoll/core/encoding/text-limits.js';
import type { ErrorCode } from '@atoll/core/errors.js';
import { isEntityRef } from '@atoll/core/events/event-codec.js';
import { actorLengthMax, fieldNameLengthMax } from '@atoll/core/events/event.js';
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
import { errorCatalogue } from '@atoll/api/error-catalogue.js';

/*
 * Converts between the messages of `peer.proto`, in the form of the proto loader (camel case, int64 as number, defaults
 * for absent fields), and the types of the port. Messages are not trusted: `decode…` returns undefined for one that no
 * correct peer could have sent.
 */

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
  readonly typeHashes: Readonly<Record<string, string>>;
  readonly comparisons: readonly {
    readonly region: string;
    readonly differing: readonly string[];
  }[];
  readonly wallMillis: number;
  readonly renewals: number;
  readonly renewalsSignature: string;
  readonly protocolVersion: number;
  readonly oldestProtocolVersion: number;
}

/** `actor` is an index in the `actors` of the surrounding message, because each shard has a cursor of every actor. */
interface ShardMessage {
  readonly shard: number;
  readonly lastSeq: number;
  readonly cursors: readonly { readonly actor: number; readonly stored: number; readonly applied: number }[];
  readonly isJoining: boolean;
}

export function encodeHeartbeat(heartbeat: Heartbeat): HeartbeatMessage {
  const indexes = new ActorIndexes();
  const shards = heartbeat.shards.map((shard) => encodeShard(shard, indexes));
  const { region, actor, process, number, echoes, typeHashes } = heartbeat;
  return {
    region,
    actor,
    process,
    number,
    echoes,
    actors: indexes.actors,
    shards,
    typeHashes: Object.fromEntries(typeHashes),
    comparisons: [...(heartbeat.comparisons ?? [])].map(([compared, differing]) => ({
      region: compared,
      differing,
    })),
    wallMillis: heartbeat.wallMillis ?? 0,
    renewals: heartbeat.renewals?.count ?? 0,
    renewalsSignature: heartbeat.renewals?.signature ?? '',
    protocolVersion: heartbeat.protocol?.version ?? 0,
    oldestProtocolVersion: heartbeat.protocol?.oldest ?? 0,
  };
}

export function decodeHeartbeat(message: HeartbeatMessage): Heartbeat | undefined {
  const { region, actor, process, number, echoes, actors, comparisons, wallMillis } = message;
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
    echoes: echoes.map((echo) => ({
      region: echo.region,
      process: echo.process,
      number: echo.number,
      delayMillis: echo.delayMillis,
    })),
    shards,
    typeHashes: new Map(Object.entries(message.typeHashes)),
    ...(comparisons.length > 0 && {
      comparisons: new Map(comparisons.map((one) => [one.region, one.differing])),
    }),
    ...(wallMillis > 0 && { wallMillis }),
    ...(renewals > 0 && { renewals: { actor, count: renewals, signature } }),
    ...(version > 0 && { protocol: { version, oldest } }),
  };
}

export interface CursorsMessage {
  readonly actor: string;
  readonly actors: readonly string[];
  readonly shard: ShardMessage | null;
  readonly stalenessMillis?: number;
}

export function encodeCursors(shard: number, cursors: ShardCursors): CursorsMessage {
  const indexes = new ActorIndexes();
  const { actor, stalenessMillis } = cursors;
  const message = encodeShard({ shard, ...cursors }, indexes);
  return {
    actor,
    actors: indexes.actors,
    shard: message,
    ...(stalenessMillis !== null && { stalenessMillis }),
  };
}

/** Decodes the response of `expected.region` to a request for `expected.shard`. */
export function decodeCursors(
  message: CursorsMessage,
  expected: { readonly region: string; readonly shard: number },
): ShardCursors | undefined {
  const { actor, actors, shard, stalenessMillis } = message;
  if (regionOf(actor) !== expected.region || shard?.shard !== expected.shard) return undefined;
  const decoded = decodeShard(shard, actors);
  if (!decoded) return undefined;
  const { lastSeq, stored, applied } = decoded;
  return { actor, lastSeq, stored, applied, stalenessMillis: stalenessMillis ?? null };
}

/** Decodes an ack, which must be for an actor of `ownRegion`. */
export function decodeAck({ shard, actor, stored }: Ack, ownRegion: string): Ack | undefined {
  if (regionOf(actor) !== ownRegion || !isCount(stored) || stored < 1) return undefined;
  return { shard, actor, stored };
}

export interface EscrowRequestMessage {
  readonly entityType: string;
  readonly entityId: string;
  readonly field: string;
  readonly side: string;
  readonly to: string;
  readonly need: number;
  readonly want: number;
  readonly mutationId: string;
}

export function encodeEscrowRequest({ entity, ...rest }: EscrowRequest): EscrowRequestMessage {
  return { entityType: entity.type, entityId: entity.id, ...rest };
}

export function decodeEscrowRequest(message: EscrowRequestMessage): EscrowRequest | undefined {
  const { entityType: type, entityId: id, field, side, to, need, want, mutationId } = message;
  if ([type, id, field, to, mutationId].includes('') || !isEntityRef({ type, id })) return undefined;
  if (field.length > fieldNameLengthMax || to.length > actorLengthMax) return undefined;
  if (mutationId.length > mutationIdLengthMax || ![field, to, mutationId].every(isWellFormed))
    return undefined;
  if (side !== 'spend' && side !== 'increment') return undefined;
  if (!Number.isSafeInteger(need) || !Number.isSafeInteger(want) || need < 1 || want < need) return undefined;
  return { entity: { type, id }, field, side, to, need, want, mutationId };
}

export interface EscrowResponseMessage {
  readonly actor: string;
  readonly seq: number;
  readonly errorCode: string;
}

export function encodeEscrowResponse(response: EscrowResponse): EscrowResponseMessage {
  if (response.kind === 'rejected') return { actor: '', seq: 0, errorCode: response.reason };
  return { ...response.dot, errorCode: '' };
}

export function decodeEscrowResponse(message: EscrowResponseMessage): EscrowResponse | undefined {
  const { actor, seq, errorCode } = message;
  if (Object.hasOwn(errorCatalogue, errorCode)) return { kind: 'rejected', reason: errorCode as ErrorCode };
  if (actor === '' || !Number.isSafeInteger(seq) || seq < 1) return undefined;
  return { kind: 'granted', dot: { actor, seq } };
}

/** Assigns indexes to actors in the order of their first use. */
class ActorIndexes {
  readonly #indexes = new Map<Actor, number>();

  of(actor: Actor): number {
    const index = this.#indexes.get(actor) ?? this.#indexes.size;
    this.#indexes.set(actor, index);
    return index;
  }

  get actors(): readonly Actor[] {
    return [...this.#indexes.keys()];
  }
}

function encodeShard(
  { shard, lastSeq, stored, applied, isJoining = false }: ShardHeartbeat,
  indexes: ActorIndexes,
): ShardMessage {
  const actors = new Set([...stored.keys(), ...applied.keys()]);
  const cursors = [...actors].map((actor) => ({
    actor: indexes.of(actor),
    stored: stored.get(actor) ?? 0,
    applied: applied.get(actor) ?? 0,
  }));
  return { shard, lastSeq, cursors, isJoining };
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
  const { shard, lastSeq, isJoining } = encoded;
  return { shard, lastSeq, stored, applied, ...(isJoining && { isJoining }) };
}

/** An int64 above 2^53-1 has lost digits in the conversion to a number, so it is rejected. */
function isCount(value: number): boolean {
  return Number.isSafeInteger(value) && value >= 0;
}
