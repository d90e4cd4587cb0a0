import type { ClientBase } from 'pg';
import type { EntityRef, StoredEvent } from '@atoll/core/events/event.js';
import type { EntityRow } from '@atoll/engine/ports/entity-row.js';
import type { PageSize } from '@atoll/engine/ports/stores/event-store.js';
import type { EntityReplacement, VerificationStore } from '@atoll/engine/ports/stores/verification-store.js';
import { presentState, presentValue, stateBytes } from '../entity-columns.js';
import { bodyCells } from '../event-columns.js';
import { sqlStateOf } from '../failures.js';
import { doubtTotals, lockTotals } from '../indexes/recounts.js';
import { writeTextArray } from '../protocol/binary-array.js';
import type { Statement, ParameterWriter } from '../protocol/binary-query.js';
import type { StoreContext } from './store-context.js';

/** The first ids of both tables, so that neither is read further than a page. */
const readEntityRows: Statement = {
  name: 'atoll_entity_rows',
  text: `
    select id, shard, ${presentState}, ${presentValue}, conflicts::text, needs_decision::int4
    from (
      select page.*, sum(${stateBytes}) over (order by id rows unbounded preceding) - ${stateBytes} as before
      from (
        select wanted.id, coalesce(entity.shard, 0) as shard, coalesce(entity.state, ''::bytea) as state, entity.value,
          entity.whole_state, entity.whole_value, entity.conflicts, entity.needs_decision
        from (
          (select id from atoll.entity where type = $1::text and id >= $2::text order by id limit $3::int8)
          union
          (select entity_id from atoll.base_snapshot where entity_type = $1::text and entity_id >= $2::text order by entity_id limit $3::int8)
          order by id limit $3::int8
        ) as wanted
        left join lateral (select * from atoll.entity where type = $1::text and id = wanted.id offset 0) as entity on true
      ) as page
    ) as entity
    where before = 0 or before < $4::int8
    order by id`,
  binaryColumns: [false, false, true, true, false, false],
};

/** `reltuples` is as old as the last vacuum, and the live count starts at 0 after a crash or in a clone. */
const estimateRows: Statement = {
  name: 'atoll_estimate_entities',
  text: `select greatest(reltuples::int8, pg_stat_get_live_tuples(oid)) from pg_class where oid = 'atoll.entity'::regclass`,
};

const findRows: Statement = {
  name: 'atoll_has_rows',
  text: `
    select wanted.at from unnest($1::text[], $2::text[]) with ordinality as wanted (type, id, at)
    where exists (select from atoll.entity where type = wanted.type and id = wanted.id offset 0)`,
  binaryColumns: [false],
};

function parametersOfEntities(entities: readonly EntityRef[]): readonly ParameterWriter[] {
  return [
    (to) =>
      writeTextArray(
        to,
        entities.map(({ type }) => type),
      ),
    (to) =>
      writeTextArray(
        to,
        entities.map(({ id }) => id),
      ),
  ];
}

const readRecord: Statement = {
  name: 'atoll_verification_record',
  text: `select value from atoll.setting where name = 'verification_' || $1::text`,
};

const upsertRecord: Statement = {
  name: 'atoll_replace_verification_record',
  text: `
    insert into atoll.setting (name, value) values ('verification_' || $1::text, $3::text)
    on conflict (name) do update set value = excluded.value where setting.value = $2::text
    returning 1`,
};

/**
 * Restores an event without checking the owner of the shard, because the hash decides the content. The
 * arrival number of a missing event is lost, so the event follows its predecessor. It leaves room for missing
 * events between the two, because the history needs arrival numbers that grow along a stream.
 */
const upsertEvent: Statement = {
  name: 'atoll_restore_event',
  text: `
    insert into atoll.event (seq, arrival, shard, actor, entity_type, entity_id, hash, prev, body, proof, has_met)
    select $3::int8,
      coalesce((
        select earlier.arrival + $3::int8 - earlier.seq from atoll.event as earlier
        where earlier.shard = $1::int2 and earlier.actor = actor.id and earlier.seq < $3::int8 order by earlier.seq desc limit 1
      ), $3::int8 - 1),
      $1::int2, actor.id, $4::text, $5::text, decode($6::text, 'hex'), decode($7::text, 'hex'), $8::bytea, ''::bytea, $9::int2 = 1
    from atoll.actor where actor.name = $2::text and not atoll.is_purged($1::int2, $4::text, $5::text, $2::text, $3::int8)
    on conflict (shard, actor, seq) do update
    set entity_type = excluded.entity_type, entity_id = excluded.entity_id, hash = excluded.hash, prev = excluded.prev,
        body = excluded.body, has_met = excluded.has_met`,
};

/** The class of SQL states for data that has not the expected form. */
const dataException = '22';

/**
 * The triggers fail for a value that is no JSON, so the entries of the entity are still those of its last
 * correct value. No trigger fires for a change of the type, or for a row without one.
 */
async function deleteUnparsableRow(client: ClientBase, key: string[]): Promise<void> {
  await client.query('savepoint parsing');
  try {
    await client.query(
      `select atoll.parse_value(${presentValue}) is null from atoll.entity where type = $1 and id = $2`,
      key,
    );
  } catch (error) {
    if (!sqlStateOf(error)?.startsWith(dataException)) throw error;
    await client.query('rollback to savepoint parsing');
    await client.query(`update atoll.entity set type = '' where type = $1 and id = $2`, key);
    await client.query(`delete from atoll.entity where type = ''`);
  }
}

export class PostgresVerificationStore implements VerificationStore {
  constructor(private readonly context: StoreContext) {}

  async entityRows(type: string, from: string, { limit, bytesMax }: PageSize): Promise<readonly EntityRow[]> {
    const rows = await this.context.reads.runBinary(readEntityRows, [
      (to) => to.text(type, 'utf8'),
      (to) => to.text(from, 'utf8'),
      (to) => to.int64(limit),
      (to) => to.int64(bytesMax),
    ]);
    return rows.map(([id, shard, state, value, conflicts, needsDecision]) => ({
      entity: { type, id: id as string },
      shard: Number(shard),
      state: state as string,
      value: value as string | null,
      ...(conflicts !== null && { conflicts: conflicts as string }),
      ...(Number(needsDecision) === 1 && { needsDecision: true }),
    }));
  }

  async estimateEntities(): Promise<number> {
    const [row] = await this.context.reads.run(estimateRows, []);
    return Number(row?.[0]);
  }

  async hasRows(entities: readonly EntityRef[]): Promise<readonly boolean[]> {
    const rows = await this.context.reads.runBinary(findRows, parametersOfEntities(entities));
    const found = new Set(rows.map(([at]) => Number(at) - 1));
    return entities.map((_entity, at) => found.has(at));
  }

  async restoreEvent(stored: StoredEvent): Promise<void> {
    const { event, hash } = stored;
    const [prev, body] = bodyCells(stored);
    const { shard, dot, entity } = event;
    await this.context.reads.run(upsertEvent, [
      shard,
      dot.actor,
      dot.seq,
      entity.type,
      entity.id,
      hash,
      prev,
      Buffer.from(body),
      event.met ? 1 : 0,
    ]);
  }

  /** The triggers of the indexes replace the entries of the entity. */
  replaceEntity({
    entity,
    shard,
    fence,
    row,
    baseSnapshotBefore,
    baseSnapshot,
    outbox,
  }: EntityReplacement): Promise<boolean> {
    const key = [entity.type, entity.id];
    const isOfEntity = 'entity_type = $1 and entity_id = $2';
    return this.context.reads.transaction(async (client) => {
      await lockTotals(client, entity.type);
      const owned = await client.query(
        'select from atoll.shard_owner where shard = $1::int2 and owner_epoch = $2::int8 and batch = $3::int8 for share',
        [shard, fence.ownerEpoch, fence.batch],
      );
      const baseSnapshots = await client.query<{ state: Buffer }>(
        `select state from atoll.base_snapshot where ${isOfEntity} for update`,
        key,
      );
      if (owned.rowCount === 0 || baseSnapshots.rows[0]?.state.toString() !== baseSnapshotBefore)
        return false;
      await doubtTotals(client, entity.type);
      if (baseSnapshot)
        await client.query(
          `insert into atoll.base_snapshot (entity_type, entity_id, shard, events, state) values ($1, $2, $3, $4, $5)
           on conflict (entity_type, entity_id) do update set shard = excluded.shard, events = excluded.events, state = excluded.state`,
          [...key, shard, baseSnapshot.events, Buffer.from(baseSnapshot.state)],
        );
      await client.query(`delete from atoll.checkpoint where ${isOfEntity}`, key);
      await deleteUnparsableRow(client, key);
      if (row)
        await client.query(
          `insert into atoll.entity (type, id, shard, state, value, conflicts, needs_decision) values ($1, $2, $3, $4, $5, $6, $7)
           on conflict (type, id) do update set shard = excluded.shard, state = excluded.state, value = excluded.value,
             conflicts = excluded.conflicts, needs_decision = excluded.needs_decision,
             whole_state = null, whole_value = null, whole_events = null, changed_fields = null`,
          [
            ...key,
            shard,
            Buffer.from(row.state),
            row.value === null ? null : Buffer.from(row.value),
            row.conflicts ?? null,
            row.needsDecision ?? false,
          ],
        );
      else await client.query('delete from atoll.entity where type = $1 and id = $2', key);
      if (outbox)
        await client.query(
          'insert into atoll.outbox (entity_type, entity_id, shard, batch, id, body) values ($1, $2, $3, $4, $5, $6)',
          [...key, shard, fence.batch, outbox.id ?? null, outbox.body],
        );
      return true;
    });
  }

  async verificationRecord(name: string): Promise<string | undefined> {
    const [row] = await this.context.reads.run(readRecord, [name]);
    return row?.[0] as string | undefined;
  }

  async replaceVerificationRecord(name: string, before: string | undefined, text: string): Promise<boolean> {
    return (await this.context.reads.run(upsertRecord, [name, before ?? null, text])).length > 0;
  }
}
