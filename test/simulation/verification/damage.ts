import { canonicalText } from '@atoll/core/encoding/canonical-json.js';
import type { Json } from '@atoll/core/encoding/json.js';
import { parseJson } from '@atoll/core/encoding/parse-json.js';
import { decodeEntity, storedValue } from '@atoll/core/entity/entity-state.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import { entityKey, type EntityRef } from '@atoll/core/events/event.js';
import type { EntityRow } from '@atoll/engine/ports/entity-row.js';
import type { Cause } from '@atoll/engine/ports/verification.js';
import { testHashing } from '../harness/memory-auth.js';
import type { EventRecord, MemoryDatabase } from '@atoll/adapters/memory/memory-database.js';

/** An entity in one database. Its last event has raised the counter `field`. */
export interface Victim {
  readonly database: MemoryDatabase;
  readonly entity: EntityRef;
  readonly type: EntityType;
  readonly field: string;
  /** Its row before the last event. */
  readonly earlier: EntityRow;
}

interface Damage {
  readonly cause: Cause;
  readonly plant: (victim: Victim) => void;
}

/** What an operator or a disk can do to a database. No process notices it. */
export const damages = {
  'state changed': {
    cause: 'row',
    plant: (victim) => changeState(victim, (state) => raiseCounter(state, victim.field)),
  },
  /** The entity needs a last-writer-wins field. */
  'timestamp changed': {
    cause: 'row',
    plant: (victim) => changeState(victim, (state) => state.replace(/\[1(\d{12})/, '[2$1')),
  },
  'version raised': {
    cause: 'row',
    plant: (victim) =>
      changeState(victim, (state) => state.replace(/("seen":\{"[^"]+":)(?!.*"seen")/, '$199')),
  },
  'value changed': {
    cause: 'row',
    plant: (victim) =>
      changeRow(victim, ({ value }) => ({
        value: value!.replace(new RegExp(keyPattern(victim.field)), '$&9'),
      })),
  },
  'conflict counts changed': {
    cause: 'row',
    plant: (victim) => changeRow(victim, () => ({ conflicts: '{"*":9}' })),
  },
  'row unreadable': {
    cause: 'row',
    plant: (victim) => changeRow(victim, ({ state }) => ({ state: state.slice(1) })),
  },
  'row deleted': {
    cause: 'row',
    plant: ({ database, entity }) => void database.entities.delete(entityKey(entity)),
  },
  'earlier row': { cause: 'row', plant: (victim) => changeRow(victim, () => victim.earlier) },
  /** The entity has no events, and `earlier` is the row of another entity. */
  'row added': {
    cause: 'row',
    plant: ({ database, entity, earlier }) =>
      void database.entities.set(entityKey(entity), { ...earlier, entity }),
  },
  'event deleted': { cause: 'log', plant: (victim) => changeLastEvent(victim, () => []) },
  'event changed': {
    cause: 'log',
    plant: (victim) => changeLastEvent(victim, (record) => [withText(record, raiseIncrement)]),
  },
  'event unreadable': {
    cause: 'log',
    plant: (victim) => changeLastEvent(victim, (record) => [withText(record, (text) => text.slice(1))]),
  },
  'event and hash changed': {
    cause: 'log',
    plant: (victim) =>
      changeLastEvent(victim, (record) => {
        const { bytes } = withText(record, raiseIncrement);
        return [{ ...record, bytes, hash: testHashing.sha256Hex(bytes) }];
      }),
  },
  /** The entity needs a base snapshot with the counter. */
  'base snapshot and row changed': {
    cause: 'result',
    plant(victim) {
      const { database, entity, field } = victim;
      const baseSnapshot = database.baseSnapshots.get(entityKey(entity))!;
      database.baseSnapshots.set(entityKey(entity), {
        ...baseSnapshot,
        state: raiseCounter(baseSnapshot.state, field),
      });
      changeState(victim, (state) => raiseCounter(state, field));
    },
  },
} satisfies Record<string, Damage>;
export type DamageKind = keyof typeof damages;

/** The key of a field in JSON, with any policy. */
const keyPattern = (field: string): string => `"${field}:[^"]+":`;

/** Raises the running total of one actor, in the text of a state or a base snapshot. */
export const raiseCounter = (text: string, field: string): string =>
  text.replace(new RegExp(`${keyPattern(field)}\\[?\\{"[^"]+":\\[\\d+,`), '$&9');

/** In the text of an event. */
export const raiseIncrement = (text: string): string => text.replace('"by":', '$&7');

function changeRow({ database, entity }: Victim, change: (row: EntityRow) => Partial<EntityRow>): void {
  const row = database.entities.get(entityKey(entity))!;
  database.entities.set(entityKey(entity), { ...row, ...change(row) });
}

/** State and value agree afterwards. */
function changeState(victim: Victim, change: (state: string) => string): void {
  changeRow(victim, (row) => {
    const state = change(row.state);
    const value = storedValue(decodeEntity(parseJson(state) as Json));
    return { state, value: canonicalText(value!) };
  });
}

/** The last event of an entity that is not discarded. */
export function lastEventOf(database: MemoryDatabase, entity: EntityRef): EventRecord {
  const { histories, discarded } = database.shard(database.entities.get(entityKey(entity))!.shard);
  return histories.get(entityKey(entity))!.findLast(({ actor, seq }) => !discarded.has(`${actor}:${seq}`))!;
}

function changeLastEvent(
  { database, entity }: Victim,
  change: (record: EventRecord) => readonly EventRecord[],
): void {
  const record = lastEventOf(database, entity);
  const { histories, events } = database.shard(database.entities.get(entityKey(entity))!.shard);
  const changed = change(record);
  for (const list of [histories.get(entityKey(entity))!, events.get(record.actor)!]) {
    const at = list.findIndex(({ actor, seq }) => actor === record.actor && seq === record.seq);
    list.splice(at, 1, ...changed);
  }
}

function withText(record: EventRecord, change: (text: string) => string): EventRecord {
  return { ...record, bytes: Buffer.from(change(Buffer.from(record.bytes).toString())) };
}
