/**
 * A type can publish its changes to a public Kafka topic. Postgres and Kafka share no transaction, so a batch
 * commits these records to an outbox table, and the relay sends them later. This file builds the records.
 * Each has one of three causes:
 *
 * - `write`: an event was applied. The id of the record is derived from the command, so it is the same in
 *   every region.
 * - `correction`: the value has changed without a new write. For example, a second region had executed the
 *   same retried command with another result, or a repair has replaced the row.
 * - `snapshot`: the current value was requested.
 *
 * The value in a record is that after the whole commit, and not that after the record's own event.
 */
import { regionOf } from '@atoll/core/clocks/dot.js';
import { encodeVector } from '@atoll/core/clocks/version-vector.js';
import { isBoundedCounter } from '@atoll/core/crdt/escrow/bounded-counter.js';
import { sameValue } from '@atoll/core/encoding/canonical-json.js';
import type { JsonObject } from '@atoll/core/encoding/json.js';
import { declaredFields, entityValue, named } from '@atoll/core/entity/declared-fields.js';
import type { EntityState } from '@atoll/core/entity/entity-state.js';
import { isBookkeeping, type EntityType } from '@atoll/core/entity/entity-type.js';
import { isErased } from '@atoll/core/entity/erasure.js';
import { fieldKeyLengthMax, endsLifetime, type EntityRef, type Event } from '@atoll/core/events/event.js';
import { publishedFormat, type PublishedChange } from '@atoll/core/events/published-event.js';
import type { RegionIdentity } from '../ports/event-log.js';
import type { OutboxRecord, OutboxRow } from '../ports/stores/outbox-store.js';
import { digestOfText } from '../shard/prepared-command.js';
import type { BatchContext } from './batch-context.js';

/** An entity of a published type, as a commit or a repair stores it. */
interface PublishedEntity {
  readonly entity: EntityRef;
  readonly type: EntityType;
  readonly state: EntityState;
  /** The length of the value in its row, if that is known. */
  readonly valueLength?: number | undefined;
}

/** A published entity with the changes of one batch. */
interface PublishedChanges extends PublishedEntity {
  readonly before: EntityState;
  readonly applied: readonly Event[];
  /** The events in `applied` whose command had an applied attempt already. */
  readonly laterAttempts: ReadonlySet<Event> | undefined;
  readonly needsSnapshot: boolean;
}

type RecordContext = Pick<BatchContext, 'hashing' | 'nowMillis'>;

/** The part of a record that does not depend on the state, nor on its place in the outbox. */
interface Change extends Pick<OutboxRecord, 'id'> {
  readonly type: string;
  readonly traceparent?: string | undefined;
  readonly timeMillis: number;
  readonly data: Omit<PublishedChange, 'value' | 'valueOmitted' | 'seen' | 'actor' | 'shard' | 'sequence'>;
}

/**
 * Each record repeats the value of its entity, and a commit can apply a whole backlog of pending events. Once
 * the repeated values of a commit exceed this total length, only the last record of each entity includes the
 * value.
 */
const repeatedLengthMax = 8 * 1024 * 1024;

/** The total length of the values that the records of one commit have repeated, in all its shards. */
export interface RepeatedValues {
  length: number;
}

/** The records that a commit publishes for one entity (PROTOCOL §19). */
export function outboxRecords(
  entity: PublishedChanges,
  repeated: RepeatedValues,
  context: RecordContext,
): readonly OutboxRecord[] {
  const changes = changesOf(entity, context);
  if (changes.length === 0) return [];
  const value = valueJson(entity, context);
  return changes.map((change, index) => {
    if (index === changes.length - 1) return recordOf(entity, change, value);
    repeated.length += value?.length ?? 0;
    return recordOf(entity, change, repeated.length <= repeatedLengthMax ? value : undefined);
  });
}

export function repairRecord(entity: PublishedEntity, context: RecordContext): OutboxRecord {
  const change = changeWithoutWrite('correction', publishedFieldNames(entity.type), context);
  return recordOf(entity, change, valueJson(entity, context));
}

function changesOf(entity: PublishedChanges, context: RecordContext): Change[] {
  const { type, state, applied, laterAttempts } = entity;
  const changes: Change[] = [];
  let mayNeedCorrection = false;
  for (const event of applied) {
    const isLater = laterAttempts?.has(event) === true;
    // Each attempt of an erasure can erase further events, so each is published. A later attempt gets no id
    // from its command, because consumers would drop it as a duplicate.
    if (event.erasure !== undefined)
      changes.push(changeOfWrite(type, event, isLater ? undefined : recordIdOf(event, context)));
    else if (isErased(event, state.erased?.by)) continue;
    else if (isLater || isInternal(event)) mayNeedCorrection = true;
    else changes.push(changeOfWrite(type, event, recordIdOf(event, context)));
  }
  const corrected = mayNeedCorrection ? correctedFields(entity, changes) : undefined;
  if (corrected) changes.push(changeWithoutWrite('correction', corrected, context));
  if (entity.needsSnapshot) changes.push(changeWithoutWrite('snapshot', publishedFieldNames(type), context));
  return changes;
}

/**
 * Whether the regions created the event for their own bookkeeping. A transfer of escrow that a client has
 * sent is a write.
 */
function isInternal(event: Event): boolean {
  return event.caller === undefined && !event.domainEvent && isBookkeeping(event);
}

function recordIdOf({ caller = '', mutation, entity }: Event, { hashing }: RecordContext): string {
  return digestOfText(JSON.stringify([caller, mutation.id, entity.type, entity.id]), hashing);
}

function changeOfWrite(type: EntityType, event: Event, id: string | undefined): Change {
  const written = new Set(named(type, event.changes).map(({ field }) => field));
  return {
    id,
    type: recordTypeOf(event),
    timeMillis: event.time.wallMillis,
    traceparent: event.trace,
    data: {
      cause: 'write',
      origin: regionOf(event.dot.actor),
      caller: event.caller ?? null,
      user: event.user ?? null,
      schemaVersion: event.schemaVersion,
      changedFields: publishedFieldNames(type).filter((name) => written.has(name)),
      eventData: event.domainEvent?.data ?? null,
      metadata: event.metadata ?? {},
    },
  };
}

function recordTypeOf(event: Event): string {
  if (event.erasure !== undefined) return 'erased';
  if (endsLifetime(event)) return 'expired';
  return event.domainEvent?.name ?? (event.kind === 'delete' ? 'deleted' : 'updated');
}

function changeWithoutWrite(
  cause: 'correction' | 'snapshot',
  changedFields: readonly string[],
  { nowMillis }: RecordContext,
): Change {
  const data = {
    cause,
    origin: null,
    caller: null,
    user: null,
    schemaVersion: null,
    changedFields,
    eventData: null,
    metadata: {},
  };
  return { id: undefined, type: 'updated', timeMillis: nowMillis, data };
}

function publishedFieldNames({ publish }: EntityType): readonly string[] {
  return publish?.fields.toSorted() ?? [];
}

/**
 * The published fields whose value has changed, although no `write` record of the commit lists them.
 *
 * @returns `undefined` if no correction is needed. The list can be empty: a type that publishes no fields
 *   still needs a correction when the entity appears or disappears
 */
function correctedFields(
  { type, before, state }: PublishedChanges,
  writes: readonly Change[],
): readonly string[] | undefined {
  const [earlier, present] = [publishedValue(type, before), publishedValue(type, state)];
  if (!earlier && !present) return undefined;
  // The entity has appeared or disappeared. Any `write` record shows that already.
  if (!earlier || !present) return writes.length > 0 ? undefined : publishedFieldNames(type);
  const written = new Set(writes.flatMap(({ data }) => data.changedFields));
  const corrected = publishedFieldNames(type).filter(
    (name) => !written.has(name) && !sameValue(earlier[name] ?? null, present[name] ?? null),
  );
  return corrected.length > 0 ? corrected : undefined;
}

/** The published fields as reads show them, but without escrow, which regions move among themselves. */
function publishedValue(type: EntityType, state: EntityState): JsonObject | undefined {
  const fields = declaredFields(type, type.publish?.fields ?? []);
  let value = entityValue(type, state, undefined, fields);
  for (const { name, policy } of fields) {
    if (!value || !isBoundedCounter(policy)) continue;
    const { escrow: _escrow, ...units }: JsonObject = value[name] as JsonObject;
    value = { ...value, [name]: units };
  }
  return value;
}

/**
 * The JSON of the published fields, or `undefined` if it is too large. If all fields are published, the
 * length of the row often shows that without computing the value.
 */
function valueJson(
  { type, state, valueLength = 0 }: PublishedEntity,
  { hashing }: RecordContext,
): string | undefined {
  const { fields = [], valueBytesMax: bytesMax = 0 } = type.publish ?? {};
  const areAllPublished = fields.length === type.fields.size && !type.undeclaredKeys;
  // The row has field keys, which are longer than the field names in the record. So allow for one key per
  // field.
  if (areAllPublished && valueLength > bytesMax + state.fields.size * fieldKeyLengthMax) return undefined;
  const value = publishedValue(type, state);
  if (!value) return 'null';
  if (fields.length === 0) return '{}';
  const json = JSON.stringify(value);
  // A UTF-16 code unit takes at most 3 bytes in UTF-8, so a short string needs no encoding.
  return 3 * json.length <= bytesMax || hashing.utf8(json).length <= bytesMax ? json : undefined;
}

function recordOf(
  { entity, state }: PublishedEntity,
  change: Change,
  value: string | undefined,
): OutboxRecord {
  const { id, type, timeMillis, traceparent, data } = change;
  // eslint-disable-next-line no-restricted-globals -- it formats a given time, and reads no clock
  const time = new Date(timeMillis).toISOString();
  const json = JSON.stringify({
    type,
    subject: entity.id,
    time,
    dataschema: publishedFormat,
    traceparent,
    data,
  });
  const shown = value === undefined ? '"valueOmitted":true' : `"value":${value}`;
  const body = addToData(json, `${shown},"seen":${JSON.stringify(encodeVector(state.seen))}`);
  return { entity, id, body };
}

/**
 * The JSON of a `PublishedRecord`. The actor is added only now, so a restored database sends its waiting
 * records under its new actor. A record without an id gets one from its place in the outbox.
 */
export function cloudEventOf(row: OutboxRow, { deployment, actor }: RegionIdentity): string {
  const { entity, shard, sequence, body, id = `${actor}:${sequence}` } = row;
  const source = `/atoll/${deployment}/${entity.type}`;
  const head = `{"specversion":"1.0","id":"${id}","source":"${source}","datacontenttype":"application/json",`;
  return head + addToData(body.slice(1), `"actor":"${actor}","shard":${shard},"sequence":${sequence}`);
}

/**
 * Appends properties to `data`, which must be the last property of the record. Texts are joined, so that a
 * value is encoded once and never parsed.
 */
function addToData(json: string, properties: string): string {
  return `${json.slice(0, -2)},${properties}}}`;
}
