import { emptyVector, withDot } from '@atoll/core/clocks/version-vector.js';
import { entityIdLengthMax } from '@atoll/core/events/event-codec.js';
import { entityKey, type EntityRef } from '@atoll/core/events/event.js';
import type { FoundState, ListedRow } from '@atoll/engine/ports/entity-row.js';
import type {
  BatchRead,
  BatchRows,
  StateRow,
  CheckpointRow,
  EntityStore,
  ListScope,
  LoggedVersion,
} from '@atoll/engine/ports/stores/entity-store.js';
import type { MutationRow } from '@atoll/engine/ports/stores/mutation-store.js';
import { readDot } from '../actors.js';
import { presentState, presentValue, stateBytes } from '../entity-columns.js';
import { readError } from '../failures.js';
import { mutationIdCells } from '../mutation-columns.js';
import { writeTextArray, writeUuidArray } from '../protocol/binary-array.js';
import type { Statement, Row, ParameterWriter } from '../protocol/binary-query.js';
import { isServerChecked } from '../requirements/server-check.js';
import { loggedVersionRows } from './postgres-event-store.js';
import { floorsOfType, readFloors } from './postgres-purge-store.js';
import type { StoreContext } from './store-context.js';

/**
 * States, mutation records and logged versions in one round trip. The columns of the other kinds are null.
 */
const prepareBatch: Statement = {
  name: 'atoll_prepare',
  text: `
    select entity.type, entity.id, entity.shard,
           case when sum(${stateBytes}) over () <= $5::int4 then ${presentState} end,
           null::int8 as mutation_place, null as digest, null as actor, null::int8 as seq, null::int4 as group_index,
           null::int8 as created_millis, null as caller
    from unnest($1::text[], $2::text[]) as wanted (type, id)
    cross join lateral (select * from atoll.entity where type = wanted.type and id = wanted.id offset 0) as entity
    union all
    select mutation.entity_type, mutation.entity_id, mutation.shard, null, wanted.at, mutation.digest, actor.name,
           mutation.seq, mutation.group_index, mutation.created_millis, mutation.caller
    from unnest($3::text[], $4::uuid[]) with ordinality as wanted (origin, id, at)
    cross join lateral (select * from atoll.mutation where origin = wanted.origin and id = wanted.id offset 0) as mutation
    cross join lateral (select name from atoll.actor where id = mutation.actor offset 0) as actor
    union all
    select wanted.type, wanted.id, null, null, null, null, logged.actor, logged.seq, null, null, null
    from unnest($1::text[], $2::text[]) as wanted (type, id)
    cross join lateral (${loggedVersionRows} offset 0) as logged`,
  binaryColumns: [false, false, false, true, false, false, false, false, false, false, false],
};

const shardAt = 2;
const stateAt = 3;
const mutationPlaceAt = 4;
const int4Max = 2 ** 31 - 1;

/** `state` is a binary column: it arrives as text. */
function readState([type, id, shard, state]: Row): StateRow {
  return { entity: { type: type as string, id: id as string }, shard: Number(shard), state: state as string };
}

/** Reads the third kind of row of `readForBatch`. */
function addLogged(logged: Map<string, LoggedVersion>, [type, id, , , , , actor, seq]: Row): void {
  const key = entityKey({ type: type as string, id: id as string });
  const { last, snapshotEvents } = logged.get(key) ?? { last: emptyVector, snapshotEvents: 0 };
  if (actor === null) logged.set(key, { last, snapshotEvents: Number(seq) });
  else logged.set(key, { last: withDot(last, readDot(actor, seq)), snapshotEvents });
}

/** Reads the second kind of row of `readForBatch`: the first three columns are those of a state. */
function readMutation(row: Row, ids: readonly string[]): MutationRow {
  const [type, entityId, shard, , at, digest, actor, seq, groupIndex, createdMillis, caller] = row;
  return {
    id: ids[Number(at) - 1] as string,
    caller: caller as string,
    digest: digest as string,
    entity: { type: type as string, id: entityId as string },
    shard: Number(shard),
    dot: readDot(actor, seq),
    groupIndex: Number(groupIndex),
    createdMillis: Number(createdMillis),
  };
}

const readStates: Statement = {
  name: 'atoll_states',
  text: `
    select ${presentState}, unapplied, cardinality(changed_fields), logged, floors
    from (
      select wanted.at, entity.state, entity.whole_state, entity.changed_fields,
             (select 1 from atoll.unapplied_event where entity_type = wanted.type and entity_id = wanted.id limit 1) as unapplied,
             case when entity.state is null then (select 1 from (${loggedVersionRows}) as logged limit 1) end as logged,
             case when entity.state is null then ${floorsOfType('wanted.type')} end as floors,
             sum(${stateBytes}) over (order by wanted.at rows between unbounded preceding and 1 preceding) as before
      from unnest($1::text[], $2::text[]) with ordinality as wanted (type, id, at)
      left join lateral (select * from atoll.entity where type = wanted.type and id = wanted.id offset 0) as entity on true
    ) as found
    where coalesce(before, 0) < $3::int4
    order by at`,
  binaryColumns: [true, false, false, false, false],
};

const readStatePage: Statement = {
  name: 'atoll_list_states',
  text: `
    select type, id, shard, ${presentState}
    from (
      select page.*, sum(${stateBytes}) over (order by id rows unbounded preceding) - ${stateBytes} as before
      from (select type, id, shard, state, whole_state from atoll.entity where type = $1 and id > $2 order by id limit $3::int8) as page
    ) as entity
    where before = 0 or before < $4::int8
    order by id`,
  binaryColumns: [false, false, false, true],
};

/**
 * The columns that `readListed` reads, selected from a row named `entity`.
 *
 * @param mayBeQuarantined a condition that saves a lookup for each row if it is false
 * @param isWanted state and value are null if this condition is false
 */
export function listedColumns(mayBeQuarantined = 'true', isWanted = 'true'): string {
  return `entity.id, entity.shard, case when ${isWanted} then ${presentState} end, case when ${isWanted} then ${presentValue} end,
    entity.needs_decision, ${mayBeQuarantined} and exists (
    select from atoll.unapplied_event as unapplied
    where unapplied.entity_type = entity.type and unapplied.entity_id = entity.id and unapplied.state = 'quarantined')`;
}

export const listedBinaryColumns = [false, false, true, true, false, false];

/** @param condition must match an index, so that the limit also bounds the rows that the statement visits */
function entityPageStatement(name: string, condition: string): Statement {
  const text = `
    select ${listedColumns()}
    from (
      select page.*, sum(${stateBytes}) over (order by id rows unbounded preceding) - ${stateBytes} as before
      from (
        select * from atoll.entity
        where ${condition} and entity.id > $2
        order by entity.id limit $3::int8
      ) as page
    ) as entity
    where before = 0 or before < $4::int8
    order by entity.id`;
  return { name, text, binaryColumns: listedBinaryColumns };
}

function entityPageStatements(name: string, condition: string) {
  return {
    ofType: entityPageStatement(name, condition),
    withPrefix: entityPageStatement(`${name}_by_prefix`, `${condition} and entity.id between $5 and $6`),
  };
}

const readPages = {
  live: entityPageStatements('atoll_list_entities', `is_live and type || '' = $1`),
  all: entityPageStatements('atoll_list_entities_with_deleted', 'type = $1'),
  conflicted: entityPageStatements('atoll_list_conflicted', `conflicts is not null and type || '' = $1`),
};

/** No continuation of a prefix sorts after it. */
const lastSuffix = '\u{10FFFF}'.repeat(entityIdLengthMax);

export function readListed(
  type: string,
  [id, shard, state, value, needsDecision, isQuarantined]: Row,
): ListedRow {
  const row = {
    entity: { type, id: id as string },
    shard: Number(shard),
    state: state as string,
    value: value as string | null,
    isQuarantined: isQuarantined === 't',
  };
  return needsDecision === 't' ? { ...row, needsDecision: true } : row;
}

const readCheckpoint: Statement = {
  name: 'atoll_checkpoint',
  text: `
    select shard, events, convert_from(state, 'UTF8') from atoll.checkpoint
    where entity_type = $1 and entity_id = $2`,
};

/**
 * Saves a checkpoint without checking the owner of the shard. A checkpoint follows from committed events, so
 * that of a former owner is correct too.
 */
const upsertCheckpoint: Statement = {
  name: 'atoll_save_checkpoint',
  text: `
    insert into atoll.checkpoint (entity_type, entity_id, shard, events, state)
    select $1::text, $2::text, $3::int2, $4::int8, convert_to($5, 'UTF8')
    where ${isServerChecked} and not atoll.is_purged($3::int2, $1::text, $2::text, $6::text, $7::int8)
    on conflict (entity_type, entity_id) do update set events = excluded.events, state = excluded.state
    where checkpoint.events <= excluded.events`,
};

export class PostgresEntityStore implements EntityStore {
  constructor(private readonly context: StoreContext) {}

  async readForBatch(wanted: BatchRead): Promise<BatchRows> {
    const refs = [...new Map(wanted.entities.map((ref) => [`${ref.type}\n${ref.id}`, ref])).values()];
    const ids = [...new Set(wanted.mutations)];
    const cells = ids.map(mutationIdCells);
    const texts = [refs.map(({ type }) => type), refs.map(({ id }) => id), cells.map(([origin]) => origin)];
    const { brief, serverCheck } = this.context;
    const read = brief.runBinary(prepareBatch, [
      ...texts.map(
        (values): ParameterWriter =>
          (to) =>
            writeTextArray(to, values),
      ),
      (to) =>
        writeUuidArray(
          to,
          cells.map(([, id]) => id),
        ),
      (to) => to.int32(Math.min(wanted.bytesMax ?? int4Max, int4Max)),
    ]);
    const rows = await serverCheck.trusted(read);
    const entities: StateRow[] = [];
    const mutations: MutationRow[] = [];
    const logged = new Map<string, LoggedVersion>();
    let isTooLarge = false;
    for (const row of rows) {
      if (row[shardAt] === null) addLogged(logged, row);
      else if (row[mutationPlaceAt] !== null) mutations.push(readMutation(row, ids));
      else if (row[stateAt] === null) isTooLarge = true;
      else entities.push(readState(row));
    }
    return { entities, mutations, logged, ...(isTooLarge && { isTooLarge }) };
  }

  async states(entities: readonly EntityRef[], bytesMax: number): Promise<readonly FoundState[]> {
    const [types, ids] = [entities.map(({ type }) => type), entities.map(({ id }) => id)];
    const { brief, serverCheck } = this.context;
    const read = brief.runBinary(
      readStates,
      [
        (to) => writeTextArray(to, types),
        (to) => writeTextArray(to, ids),
        (to) => to.int32(Math.min(bytesMax, int4Max)),
      ],
      readError,
    );
    const rows = await serverCheck.trusted(read);
    return rows.map(([state, unapplied, changedFields, logged, floors]) => ({
      state: (state as string | null) ?? undefined,
      hasUnapplied: unapplied !== null,
      ...(changedFields !== null && { isPatched: true }),
      ...(logged !== null && { isRowMissing: true }),
      ...(floors !== null && { floors: readFloors(floors, Number) }),
    }));
  }

  /** Entities that exist, in the byte order of their ids, after the id `after`. */
  async listEntities(
    type: string,
    after: string | undefined,
    limit: number,
    bytesMax = Number.MAX_SAFE_INTEGER,
    { which = 'live', prefix }: ListScope = {},
  ): Promise<readonly ListedRow[]> {
    const { reads, serverCheck } = this.context;
    const bounds = prefix === undefined ? [] : [prefix, prefix + lastSuffix];
    const read = reads.runBinary(readPages[which][prefix === undefined ? 'ofType' : 'withPrefix'], [
      (to) => to.text(type, 'utf8'),
      (to) => to.text(after ?? '', 'utf8'),
      (to) => to.int64(limit),
      (to) => to.int64(bytesMax),
      ...bounds.map(
        (bound): ParameterWriter =>
          (to) =>
            to.text(bound, 'utf8'),
      ),
    ]);
    return (await serverCheck.trusted(read)).map((row) => readListed(type, row));
  }

  async listStates(
    type: string,
    after: string | undefined,
    limit: number,
    bytesMax = Number.MAX_SAFE_INTEGER,
  ): Promise<readonly StateRow[]> {
    const { reads, serverCheck } = this.context;
    const read = reads.runBinary(readStatePage, [
      (to) => to.text(type, 'utf8'),
      (to) => to.text(after ?? '', 'utf8'),
      (to) => to.int64(limit),
      (to) => to.int64(bytesMax),
    ]);
    const rows = await serverCheck.trusted(read);
    return rows.map(readState);
  }

  async checkpoint(entity: EntityRef): Promise<CheckpointRow | undefined> {
    const [row] = await this.context.reads.run(readCheckpoint, [entity.type, entity.id]);
    if (!row) return undefined;
    const [shard, events, state] = row;
    return { entity, shard: Number(shard), events: Number(events), state: state as string };
  }

  async saveCheckpoint(
    { entity, shard, events, state }: CheckpointRow,
    version = emptyVector,
  ): Promise<void> {
    const [[actor, seq] = [null, null]] = version;
    await this.context.reads.run(upsertCheckpoint, [
      entity.type,
      entity.id,
      String(shard),
      String(events),
      state,
      actor,
      seq,
    ]);
  }
}
