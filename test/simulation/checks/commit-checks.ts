import { assert } from '@atoll/core/encoding/assert.js';
import { dotKey, formatDot, regionOf, type Dot } from '@atoll/core/clocks/dot.js';
import {
  covers,
  decodeVector,
  emptyVector,
  includes,
  seqOf,
  type VersionVector,
} from '@atoll/core/clocks/version-vector.js';
import { canonicalText } from '@atoll/core/encoding/canonical-json.js';
import { decodeEvent } from '@atoll/core/events/event-codec.js';
import { entityKey, type EntityRef, type Event } from '@atoll/core/events/event.js';
import type { Json } from '@atoll/core/encoding/json.js';
import { resolvedBy } from '@atoll/core/conflicts/resolutions.js';
import { conflictKeyText } from '@atoll/core/conflicts/conflicts.js';
import { isBoundedCounter } from '@atoll/core/crdt/escrow/bounded-counter.js';
import { decodeEntity, type EntityState, entityValue } from '@atoll/core/entity/entity-state.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import { withDescriptions } from '@atoll/core/entity/known-types.js';
import { balanceOf, regionsWithEscrow, type Escrow } from '@atoll/core/crdt/escrow/escrow.js';
import { rebuildFromLog } from '@atoll/core/entity/rebuild-from-log.js';
import { parseJson } from '@atoll/core/encoding/parse-json.js';
import type { ShardCommit } from '@atoll/engine/ports/event-log.js';
import { lastCompactedVector } from '@atoll/engine/ports/retention-log.js';
import { testHashing } from '@atoll/simulation/memory-auth.js';
import { conflictsByDefinition } from '@atoll/test/properties/entity-definition.js';
import { findSeq, type MemoryDatabase } from '@atoll/simulation/memory-database.js';
import { typesOfRelease, type Release } from '../world/entity-types.js';

/** A violated invariant. The message begins with its number. */
export class BrokenInvariant extends Error {
  override readonly name = 'BrokenInvariant';
}

export function check(condition: boolean, sentence: string): asserts condition {
  if (!condition) throw new BrokenInvariant(sentence);
}

/** Checks every commit of every region: the safety properties. */
export class CommitChecks {
  private readonly hashes = new Map<string, string>();
  private readonly valuesBySeen = new Map<string, string>();

  check(database: MemoryDatabase, part: ShardCommit): void {
    const { region } = database.identity;
    const last = new Map<string, number>();
    for (const { event, hash, bytes } of part.events) {
      const { actor, seq } = event.dot;
      const name = `${actor}:${part.shard}:${seq}`;
      const known = this.hashes.get(name);
      check(known === undefined || known === hash, `INV-8: ${name} is two events`);
      check(testHashing.sha256Hex(bytes) === hash, `INV-8: ${name} has another hash than its bytes`);
      if (known === undefined) {
        check(regionOf(actor) === region, `INV-5: ${name} was created by ${region}`);
        this.hashes.set(name, hash);
      }
      check(last.get(actor) === undefined || last.get(actor) === seq - 1, `INV-3: ${name} follows a gap`);
      last.set(actor, seq);
    }
    for (const cursor of part.cursors) {
      const { events, lastCompacted } = database.shard(part.shard);
      const compacted = seqOf(lastCompactedVector([...lastCompacted.values()]), cursor.actor);
      const stream = events.get(cursor.actor) ?? [];
      const count = compacted + stream.length - findSeq(stream, compacted + 1).at;
      check(
        count === cursor.stored,
        `INV-3: ${region} stores ${count} of ${cursor.actor}, its cursor says ${cursor.stored}`,
      );
      check(cursor.applied <= cursor.stored, `INV-3: applied cursor above the stored one in ${region}`);
    }
    for (const row of part.entities) {
      const name = entityKey(row.entity);
      const type = typesOfRelease.first.get(row.entity.type);
      if (!type) continue;
      const state = decodeEntity(type, parseJson(row.state) as Json);
      checkBounds(`${name} in ${region}`, type, state);
      // The fields that all releases declare alike.
      const value = canonicalText(
        [...type.fields].map(([field, { policy }]) =>
          policy.value(state.fields.get(field) ?? policy.initial()),
        ),
      );
      const key = `${name} ${canonicalText([...state.seen].sort() as unknown as Json)}`;
      const known = this.valuesBySeen.get(key) ?? value;
      check(known === value, `INV-4: equal seen, different values: ${key}: ${known} and ${value}`);
      this.valuesBySeen.set(key, value);
    }
  }
}

/** INV-12: every bounded counter is within its bounds, and no region holds negative escrow, at any time. */
function checkBounds(name: string, type: EntityType, state: EntityState): void {
  for (const [field, { policy }] of type.fields) {
    if (!isBoundedCounter(policy) || !state.fields.has(field)) continue;
    const escrow = state.fields.get(field) as Escrow;
    const { value } = policy.value(escrow) as { readonly value: number };
    const { min, max = Infinity } = policy.bounds;
    check(value >= min && value <= max, `INV-12: ${field} of ${name} is ${value}`);
    for (const region of regionsWithEscrow(escrow)) {
      for (const side of ['spend', 'increment'] as const) {
        const own = balanceOf(escrow, policy.initialEscrow, region, side);
        check(own >= 0, `INV-12: ${region} holds ${own} of ${field} of ${name} to ${side}`);
      }
    }
  }
}

/** `undefined` if all regions store the same events, and none is unapplied. */
export function whyNotQuiet(databases: readonly MemoryDatabase[]): string | undefined {
  for (const { identity, shards } of databases)
    for (const [shard, { unapplied }] of shards.entries())
      for (const { dot, state, reason = '' } of unapplied.values())
        return `${formatDot(dot, shard)} is ${state} in ${identity.region} ${reason}`;
  const cursors = databases.map(cursorsOf);
  return new Set(cursors).size === 1
    ? undefined
    : `the regions store different events:\n${cursors.join('\n')}`;
}

function cursorsOf({ shards }: MemoryDatabase): string {
  const streams = shards.flatMap(({ cursors }, shard) =>
    [...cursors.values()]
      .filter(({ stored }) => stored > 0)
      .map(({ actor, stored, hash }) => `${formatDot({ actor, seq: stored }, shard)} ${hash.slice(0, 8)}`),
  );
  return streams.sort().join(', ');
}

/** The entities of clients, as the last release reads them. */
export function storedEntities(database: MemoryDatabase) {
  const types = withDescriptions(typesOfRelease.second, [...database.types.values()]);
  return [...database.entities.values()].flatMap(({ entity, shard, state }) => {
    const type = types.get(entity.type);
    return type ? [{ entity, shard, type, state: decodeEntity(type, parseJson(state) as Json) }] : [];
  });
}

/** `undefined` if each state is stored under the policies that its region knows. */
export function whyOutdated(databases: readonly MemoryDatabase[]): string | undefined {
  for (const database of databases)
    for (const { entity, state } of storedEntities(database))
      if (state.isOutdated) return `${entityKey(entity)} is outdated in ${database.identity.region}`;
  return undefined;
}

/**
 * Checks that the states and conflicts of each region are those of a fresh replay of the log (INV-1, INV-4, INV-6, INV-7).
 *
 * @param mayMissConflicts an event may have returned after the compaction of concurrent ones (PROTOCOL §16)
 */
export function checkConverged(databases: readonly MemoryDatabase[], mayMissConflicts = false): void {
  const [first] = databases;
  check(first !== undefined && whyNotQuiet(databases) === undefined, 'the regions store the same events');
  const replayed = replay(first);
  for (const database of databases) {
    const { region } = database.identity;
    check(
      discardedIn(database) === discardedIn(first),
      `INV-11: ${region} has discarded other events than ${first.identity.region}`,
    );
    const stored = new Map(storedEntities(database).map((one) => [entityKey(one.entity), one]));
    for (const [key, { events, value }] of replayed.entities) {
      const found = stored.get(key);
      check(found !== undefined, `INV-1: ${key} has no state in ${region}`);
      checkClosed(`${key} in ${region}`, found.state.seen, events);
      const shown = canonicalText(entityValue(found.type, found.state) ?? null);
      check(shown === value, `INV-4: ${key} is ${shown} in ${region}, and its log gives ${value}`);
    }
    const conflicts = [...database.conflicts.values()].map(({ id, resolutions }) =>
      conflictText(id, resolvedBy(resolutions)),
    );
    const required = mayMissConflicts ? [] : [...replayed.conflicts];
    const other =
      conflicts.find((one) => !replayed.conflicts.has(one)) ??
      required.find(([one]) => !conflicts.includes(one))?.join(' of ');
    check(other === undefined, `INV-7: the conflicts of ${region} differ from those of its log: ${other}`);
  }
}

const conflictText = (id: string, by: Dot | null | undefined): string => `${id} ${by ? dotKey(by) : 'open'}`;

function discardedIn({ shards }: MemoryDatabase): string {
  return JSON.stringify(shards.map(({ discarded }) => [...discarded.keys()].sort()));
}

/** The value of an entity at the time of one of its events: without later events, and without those that had seen one (ADR 0032). */
export function replayToPointInTime(
  { database, release }: { readonly database: MemoryDatabase; readonly release: Release },
  entity: EntityRef,
  draw: (times: readonly number[]) => number,
) {
  const type = withDescriptions(typesOfRelease[release], [...database.types.values()]).get(entity.type);
  const events = database.shards.flatMap(({ histories, discarded }) =>
    (histories.get(entityKey(entity)) ?? [])
      .filter((record) => !discarded.has(dotKey(record)))
      .map(({ bytes }) => readEvent(bytes)),
  );
  if (!type || events.length === 0) return undefined;
  const atMillis = draw(events.map(({ time }) => time.wallMillis));
  const later = events.filter(({ time }) => time.wallMillis > atMillis);
  const left = withoutErased(events);
  const earlier = events.filter(
    (event) =>
      !left.includes(event) || !later.some((one) => one === event || includes(event.context, one.dot)),
  );
  const reader = { actor: database.identity.actor, isStable: () => true };
  return { atMillis, value: entityValue(type, rebuildFromLog(type, earlier), reader) };
}

/** The events that had seen every erasure (PROTOCOL §17). */
export function withoutErased(events: readonly Event[]): readonly Event[] {
  const erasures = events.filter(({ erasure }) => erasure !== undefined);
  return events.filter(({ context }) => erasures.every(({ dot }) => includes(context, dot)));
}

function replay(database: MemoryDatabase) {
  const types = withDescriptions(typesOfRelease.second, [...database.types.values()]);
  const entities = new Map<string, { readonly events: readonly Event[]; readonly value: string }>();
  /** By `conflictText`: where the conflict is. */
  const conflicts = new Map<string, string>();
  for (const [shard, { histories, discarded }] of database.shards.entries())
    for (const [key, records] of histories) {
      const events = records
        .filter((record) => !discarded.has(dotKey(record)))
        .map(({ bytes }) => readEvent(bytes));
      const entity = events[0]?.entity;
      const type = entity && types.get(entity.type);
      if (!entity || !type) continue;
      entities.set(key, {
        events,
        value: canonicalText(entityValue(type, rebuildFromLog(type, withoutErased(events))) ?? null),
      });
      for (const { field, low, high, resolvedBy: by } of conflictsByDefinition(type, withoutErased(events))) {
        const text = conflictKeyText({ entity, field, low, high }, shard);
        const id = testHashing.sha256Hex(testHashing.utf8(text)).slice(0, 32);
        conflicts.set(conflictText(id, by), `${key} ${field} ${dotKey(low)} ${dotKey(high)}`);
      }
    }
  return { entities, conflicts };
}

export function seenOf(state: string): VersionVector {
  const { seen } = parseJson(state) as { readonly seen: Json };
  return decodeVector(seen) ?? emptyVector;
}

function checkClosed(name: string, seen: VersionVector, events: readonly Event[]): void {
  for (const { dot, context } of events) {
    check((seen.get(dot.actor) ?? 0) >= dot.seq, `INV-1: ${name} is missing ${dot.actor}:${dot.seq}`);
    check(covers(seen, context), `INV-6: ${name} has ${dot.actor}:${dot.seq} without its context`);
  }
}

export function readEvent(bytes: Uint8Array): Event {
  const event = decodeEvent(textOf(bytes));
  assert(event !== undefined, 'the log holds events');
  return event;
}

function textOf(bytes: Uint8Array): string {
  const text = testHashing.fromUtf8(bytes);
  assert(text !== undefined, 'stored bytes are UTF-8');
  return text;
}
