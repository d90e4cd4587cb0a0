import type { VersionVector } from '@atoll/core/clocks/version-vector.js';
import { originOf } from '@atoll/core/events/mutation-id.js';
import type { MutationStore } from '@atoll/engine/ports/stores/mutation-store.js';
import { int2Array, int8Array, textArray } from '../protocol/binary-array.js';
import type { Statement } from '../protocol/binary-query.js';
import { isServerChecked } from '../requirements/server-check.js';
import type { StoreContext } from './store-context.js';

const horizonName = 'mutation_horizon_millis';

const raiseHorizon: Statement = {
  name: 'atoll_raise_mutation_horizon',
  text: `
    insert into atoll.setting (name, value) values ('${horizonName}', $1)
    on conflict (name) do update set value = excluded.value where setting.value::int8 < excluded.value::int8`,
};

/** Rows per transaction. A long transaction would delay the vacuum of all tables. */
const rowsPerDelete = 10_000;

/** Reads from the oldest row up to the horizon, so that it does not scan the rows of a whole day each minute. */
const deleteMutations: Statement = {
  name: 'atoll_drop_mutations',
  text: `
    with deleted as (
      delete from atoll.mutation where ctid = any (array(
        select mutation.ctid
        from atoll.mutation
        where mutation.created_millis <= $1::int8 and ${isServerChecked} and exists (
          select from atoll.actor
          join unnest($2::int2[], $3::text[], $4::int8[]) as stable (shard, actor, seq) on stable.actor = actor.name
          where actor.id = mutation.actor and stable.shard = mutation.shard and mutation.seq <= stable.seq)
        order by mutation.created_millis
        limit ${rowsPerDelete}
      ))
      returning 1
    )
    select count(*) from deleted`,
};

const readHorizon: Statement = {
  name: 'atoll_mutation_horizon',
  text: `select value from atoll.setting where name = '${horizonName}'`,
};

/** A generated id has a UUID of version 7, so the ids of a region are ordered by time. */
const readNewestMutations: Statement = {
  name: 'atoll_newest_mutations',
  text: `
    select given.region, (
      select mutation.id from atoll.mutation where mutation.origin = given.region order by mutation.id desc limit 1)
    from unnest($1::text[]) as given (region)`,
};

export class PostgresMutationStore implements MutationStore {
  constructor(private readonly context: StoreContext) {}

  /**
   * Deletes the mutations up to the horizon whose events are stable, and returns their number.
   *
   * The horizon is raised first: commands older than it are rejected, because their mutation may be gone (PROTOCOL §5).
   */
  async dropMutations(horizonMillis: number, stable: ReadonlyMap<number, VersionVector>): Promise<number> {
    await this.context.reads.run(raiseHorizon, [String(horizonMillis)]);
    const rows = [...stable].flatMap(([shard, vector]) =>
      [...vector].map(([actor, seq]) => ({ shard, actor, seq })),
    );
    const values = [
      horizonMillis,
      int2Array(rows.map(({ shard }) => shard)),
      textArray(rows.map(({ actor }) => actor)),
      int8Array(rows.map(({ seq }) => seq)),
    ];
    let total = 0;
    for (;;) {
      const [row] = await this.context.reads.run(deleteMutations, values);
      const count = Number(row?.[0] ?? 0);
      total += count;
      if (count < rowsPerDelete) return total;
    }
  }

  /** Returns 0 before the first `dropMutations`. */
  async mutationHorizonMillis(): Promise<number> {
    const [row] = await this.context.reads.run(readHorizon);
    return row === undefined ? 0 : Number(row[0]);
  }

  async newestMutationMillis(regions: readonly string[]): Promise<ReadonlyMap<string, number>> {
    const rows = await this.context.brief.run(readNewestMutations, [textArray([...regions])]);
    return new Map(
      rows.map(([region, id]) => {
        const origin = id === null ? undefined : originOf(`${region as string}.${id as string}`);
        return [region as string, origin?.createdMillis ?? -Infinity];
      }),
    );
  }
}
