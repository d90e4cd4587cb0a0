/**
 * Generates the SQL that computes the entries of indexes (ADR 0031). The trigger and the build share the
 * expressions of the keys. `keysOf` in libs/core defines the same keys for the adapter in memory.
 *
 * No expression may fail, whatever JSON a field has: it would fail the commit of an event that other regions
 * have accepted.
 */

import { createHash } from 'node:crypto';
import {
  indexIdentity,
  type IndexDefinition,
  type IndexedField,
} from '@atoll/core/entity/index-definition.js';
import { presentValue } from '../entity-columns.js';
import { jsonLiteral, literal, quoted, shortened } from '../sql-text.js';
import { comparedKeySql } from './instant-sql.js';
import { addToTotal, totalVariable, type TotalChange } from './totals-sql.js';

export interface StoredIndex {
  /** The first bytes of each of its keys. */
  readonly id: number;
  readonly definition: IndexDefinition;
}

/** Each query needs one. */
const hashes = new WeakMap<IndexDefinition, string>();

/** Identifies an index in `entity_index`. In hex digits. */
export function hashOf(index: IndexDefinition): string {
  const hash = hashes.get(index) ?? createHash('sha256').update(indexIdentity(index)).digest('hex');
  hashes.set(index, hash);
  return hash;
}

/**
 * Replaces the triggers of a type and their function. It waits for the commits in progress, and later commits
 * wait for it.
 *
 * Without indexes the triggers stay, and never fire. Dropping one would also wait for each open transaction
 * that has read a view.
 */
export function triggerSql(type: string, indexes: readonly StoredIndex[]): string {
  const name = (purpose: string): string => quoted(shortened(`${purpose}_${type}`));
  const indexed = indexes
    .flatMap(({ definition }) => fieldsOf(definition))
    .map((field) => literal(field.fieldKey));
  const body = `
    declare
      entity_id text := coalesce(new.id, old.id);
      before jsonb;
      after jsonb;
      old_key bytea;
      new_key bytea;
      ${indexes.some(({ definition }) => definition.totals) ? totalVariable : ''}
    begin
      if tg_op = 'UPDATE' and not new.changed_fields && array[${indexed.join()}]::text[] then return null; end if;
      before := atoll.parse_value(atoll.patched(old.value, old.whole_value));
      after := atoll.parse_value(atoll.patched(new.value, new.whole_value));
      ${indexes.map(replaceEntries).join('')}
      return null;
    end`;
  const trigger = (purpose: string, events: string, row: string): string => `
    create or replace trigger ${name(purpose)} after ${events} on atoll.entity for each row
    when (${indexes.length === 0 ? 'false' : `${row}.type = ${literal(type)}`}) execute function atoll.${name('index')}()`;
  return `
    create or replace function atoll.${name('index')}() returns trigger language plpgsql as ${literal(body)};
    ${trigger('index', 'insert or update of value', 'new')};
    ${trigger('unindex', 'delete', 'old')}`;
}

function fieldsOf({ by, orderBy, totals = [] }: IndexDefinition): readonly IndexedField[] {
  return [...by, ...(orderBy ? [orderBy] : []), ...totals];
}

/** An entry may exist already, or be missing, while the index is built. */
function replaceEntries({ id, definition }: StoredIndex): string {
  const changes = fieldsOf(definition).map(
    ({ fieldKey }) => `before -> ${literal(fieldKey)} is distinct from after -> ${literal(fieldKey)}`,
  );
  const keyIn = (value: string): string =>
    `case when ${value} is not null then ${keySql(id, bySql(definition, value), sortKeySql(definition, value))} end`;
  const keysOnlyIn = (value: string, other: string): string =>
    keysQuery(id, `${partsQuery(definition, value)} except ${partsQuery(definition, other)}`);
  const statements = definition.by.some(hasSeveralKeys)
    ? `delete from atoll.index_entry where key = any (array(${keysOnlyIn('before', 'after')})) and id = entity_id;
       insert into atoll.index_entry select key, entity_id from (${keysOnlyIn('after', 'before')}) as added
       on conflict do nothing;`
    : `old_key := ${keyIn('before')};
       new_key := ${keyIn('after')};
       ${definition.totals ? moveCountedEntry(definition.totals) : moveEntry('', '')}`;
  return `
    if (before is null) <> (after is null) or ${changes.join(' or ')} then
      ${statements}
    end if;`;
}

/** Each argument is a statement that follows the delete or the insert. */
function moveEntry(afterDelete: string, afterInsert: string): string {
  return `
    if old_key is not null then delete from atoll.index_entry where key = old_key and id = entity_id; ${afterDelete} end if;
    if new_key is not null then
      insert into atoll.index_entry values (new_key, entity_id) on conflict do nothing; ${afterInsert}
    end if;`;
}

/** Most writes change only an amount, and so need not move the entry. */
function moveCountedEntry(summed: readonly IndexedField[]): string {
  const change = (
    row: 'old' | 'new',
    count: TotalChange['count'],
    amountOf: (field: IndexedField) => string,
  ) => addToTotal({ entry: `${row}_key`, shard: `${row}.shard`, count, amounts: summed.map(amountOf) });
  const added = (field: IndexedField): string => amountSql(field, 'after');
  const removed = (field: IndexedField): string => `-${amountSql(field, 'before')}`;
  return `
    if old_key = new_key and exists (select from atoll.index_entry where key = old_key and id = entity_id) then
      ${change('new', '0', (field) => `${added(field)} ${removed(field)}`)}
    else
      ${moveEntry(ifFound(change('old', '-1', removed)), ifFound(change('new', '1', added)))}
    end if;`;
}

function ifFound(statements: string): string {
  return `if found then ${statements} end if;`;
}

/** Commits wait so long for the rows that a step has locked. */
const stepMillis = 10;

/**
 * The entities of a larger table are estimated from a sample of so many pages. A slow disk must read them
 * within one statement.
 */
const countedPagesMax = 2_000;

/**
 * A step can change the totals of any shard, so it locks all shards, in the order in which commits do. The
 * pause leaves commits half of the time, however many processes take steps. The timeout keeps one blocked
 * shard from blocking the others for long.
 */
const lockAllShards = `
  perform pg_sleep(${stepMillis / 1_000});
  set local lock_timeout = 250;
  perform from atoll.shard_owner order by shard for update;`;

/**
 * One step of a build: adds the entries of the next entities in id order, and stores the progress. It does
 * nothing while another process does a step. It is a single statement, so a process that pauses holds no
 * lock.
 *
 * A row is locked before it is read. Otherwise the step could add a key that a commit has just replaced. The
 * step waits only for its first row, and ends at any other locked one: a commit locks rows in any order, so
 * waiting could deadlock. A deleted entity needs no lock: it has no keys, and the trigger adds all of them if
 * a commit creates it again.
 *
 * @param hash that of the row in `entity_index`
 */
export function buildStepSql(index: IndexDefinition, hash = hashOf(index)): string {
  const amounts = index.totals?.map((field) => amountSql(field, 'parsed'));
  const entry = `atoll.group_key(build.id, ${bySql(index, 'parsed')})`;
  const body = `
    declare
      build atoll.entity_index;
      percent float8;
      deadline timestamptz;
      entity_id text;
      stored bytea;
      parsed jsonb;
      entity_shard smallint;
      ${totalVariable}
    begin
      select * into build from atoll.entity_index
      where hash = ${literal(hash)} and built_to is not null for update skip locked;
      if not found then return; end if;
      -- A step that a crash loses is retried. Commits need not wait for its flush.
      set local synchronous_commit = off;
      if build.total is null then
        percent := least(100, 100.0 * ${countedPagesMax} * 8192 / greatest(1, pg_relation_size('atoll.entity')));
        select count(*) * 100 / percent into build.total
        from atoll.entity tablesample system (percent) where type = build.type and value is not null;
      end if;
      ${amounts ? lockAllShards : ''}
      <<step>> begin
        for entity_id, entity_shard in
          select id, shard from atoll.entity where is_live and type || '' = build.type and id > build.built_to order by id
        loop
          exit step when clock_timestamp() > deadline;
          if deadline is null then
            select ${presentValue} into stored from atoll.entity where type = build.type and id = entity_id for share;
            deadline := clock_timestamp() + interval '${stepMillis} ms';
          else
            select ${presentValue} into stored from atoll.entity where type = build.type and id = entity_id for share skip locked;
          end if;
          exit step when not found;
          parsed := atoll.parse_value(stored);
          insert into atoll.index_entry select key, entity_id from (${keysQuery('build.id', partsQuery(index, 'parsed'))}) as added
          on conflict do nothing;
          ${amounts ? ifFound(addToTotal({ entry, shard: 'entity_shard', count: '1', amounts })) : ''}
          build.built_to := entity_id;
          build.done := build.done + (stored is not null)::int;
        end loop;
        build.built_to := null;
      end;
      update atoll.entity_index set built_to = build.built_to, done = build.done, total = build.total where id = build.id;
    end`;
  return `do ${literal(body)}`;
}

function keySql(id: number | string, by: string, sortKey: string): string {
  return `atoll.group_key(${id}, ${by}) || ${sortKey}`;
}

function sortKeySql(index: IndexDefinition, value: string): string {
  return `atoll.sort_key(${orderSql(index, value)})`;
}

/** Selects `key` for each row of a `partsQuery`. */
function keysQuery(id: number | string, parts: string): string {
  return `select ${keySql(id, 'by_keys', 'order_key')} as key from (${parts}) as parts (by_keys, order_key)`;
}

/**
 * Selects the keys of `by` and the sort key for each entry of an entity. They are not hashed yet, so a large
 * set is cheap to compare. The subquery computes the sort key once for all entries.
 *
 * @param value variable with the stored value; null if the entity does not exist
 */
function partsQuery(index: IndexDefinition, value: string): string {
  const several = index.by.find(hasSeveralKeys);
  const from = several ? `from jsonb_array_elements(${severalKeysSql(several, value)}) as element` : '';
  return `select ${bySql(index, value)}, (select ${sortKeySql(index, value)}) ${from} where ${value} is not null`;
}

function hasSeveralKeys({ shape }: IndexedField): boolean {
  return shape === 'elements' || shape === 'siblings';
}

/** An array. `element` stands for the field with several keys. */
function bySql({ by }: IndexDefinition, value: string): string {
  const keys = by.map((field) =>
    comparedKeySql(field.times, hasSeveralKeys(field) ? 'element' : fieldSql(field, value)),
  );
  return `jsonb_build_array(${keys.join(', ')})`;
}

function orderSql({ orderBy }: IndexDefinition, value: string): string {
  if (!orderBy) return `'null'::jsonb`;
  return orderBy.shape === 'bounded'
    ? unitsSql(orderBy, value)
    : comparedKeySql(orderBy.times, fieldSql(orderBy, value));
}

function amountSql(field: IndexedField, value: string): string {
  return `atoll.amount(${field.shape === 'bounded' ? unitsSql(field, value) : fieldSql(field, value)})`;
}

function unitsSql(boundedCounter: IndexedField, value: string): string {
  const shown = fieldSql(boundedCounter, value);
  return `case jsonb_typeof(${shown}) when 'object' then coalesce(${shown} -> 'value', 'null') else ${shown} end`;
}

/** An array. A field has a value of another shape until its entity is computed again under a new policy. */
function severalKeysSql(field: IndexedField, value: string): string {
  const shown = fieldSql(field, value);
  const keys = field.shape === 'siblings' ? `${shown} -> 'siblings'` : shown;
  return `case jsonb_typeof(${keys}) when 'array' then ${keys} else jsonb_build_array(${shown}) end`;
}

function fieldSql({ fieldKey, missing }: IndexedField, value: string): string {
  return `coalesce(nullif(${value} -> ${literal(fieldKey)}, 'null'), ${jsonLiteral(missing)})`;
}
