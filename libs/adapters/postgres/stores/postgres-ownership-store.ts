import { ownProtocol } from '@atoll/engine/ports/own-protocol.js';
import type { ShardActors } from '@atoll/core/lifecycle/shard-actors.js';
import type {
  Fence,
  ProcessRow,
  ShardOwner,
  OwnedShard,
  OwnershipStore,
} from '@atoll/engine/ports/stores/ownership-store.js';
import { int2Array, int8Array } from '../protocol/binary-array.js';
import type { Statement, Row } from '../protocol/binary-query.js';
import { isServerChecked } from '../requirements/server-check.js';
import { readActors, writeActors } from '../shard-actors.js';
import { protocolInUse, statesProtocol } from './postgres-protocol-store.js';
import type { StoreContext } from './store-context.js';
import type { StorePool } from './store-pool.js';

export const fenceColumns = 'shard_owner.owner_epoch, shard_owner.batch, shard_owner.last_seq';
export function readFence([ownerEpoch, batch, lastSeq]: Row): Fence {
  return { ownerEpoch: Number(ownerEpoch), batch: Number(batch), lastSeq: Number(lastSeq) };
}

/** The end of the lease of a row of `shard_owner`. */
function leaseOfShard(lock: '' | 'for share' = ''): string {
  return `
    case when isfinite(shard_owner.lease_until) then greatest(shard_owner.lease_until, (
      select case when shard_owner.shard = any (shards) then process.lease_until end
      from atoll.process where id = shard_owner.owner ${lock}
    )) else shard_owner.lease_until end`;
}

/** Selects the shards whose lease has not ended. */
export const leasedShards = `select from atoll.shard_owner where ${leaseOfShard()} > clock_timestamp()`;

const ownerColumns = `shard_owner.shard, shard_owner.owner, shard_owner.owner_address, shard_owner.owner_epoch,
  greatest(0, extract(epoch from case when isfinite(shard_owner.lease_until)
    then ${leaseOfShard()} - clock_timestamp() else interval '0' end) * 1000), shard_owner.actors, shard_owner.batch`;
function readOwner([
  shard,
  owner,
  address,
  ownerEpoch,
  leaseRemainingMillis,
  actors,
  batch,
]: Row): ShardOwner {
  return {
    shard: Number(shard),
    owner: owner as string,
    address: address as string,
    ownerEpoch: Number(ownerEpoch),
    batch: Number(batch),
    leaseRemainingMillis: Number(leaseRemainingMillis),
    actors: readActors(actors),
  };
}

/**
 * SQL for the end of a lease that begins now. Only the clock of Postgres decides about leases, so the clocks
 * of the processes may differ (PROTOCOL §1).
 */
const leaseEnd = (millis: string): string =>
  `clock_timestamp() + ${millis}::float8 * interval '1 millisecond'`;

/**
 * The lock orders it with a renewal by the owner: it sees the new lease, or it commits before the renewal
 * does.
 */
const takeOverShard: Statement = {
  name: 'atoll_take_over',
  text: `
    update atoll.shard_owner
    set owner = $2, owner_address = $3, owner_epoch = owner_epoch + 1, lease_until = ${leaseEnd('$4')}
    where shard = $1::int2 and (owner = $2 or ${leaseOfShard('for share')} < clock_timestamp())
      and ${isServerChecked} and ${statesProtocol}
    returning owner_epoch`,
};

const readOwners: Statement = {
  name: 'atoll_owners',
  text: `select ${ownerColumns} from atoll.shard_owner where shard between $1::int2 and $2::int2 order by shard`,
};

const raiseEpoch: Statement = {
  name: 'atoll_raise_owner_epoch',
  text: `
    update atoll.shard_owner set owner_epoch = owner_epoch + 1
    where shard = $1::int2 and owner_epoch = $2::int8
    returning ${fenceColumns}`,
};

/** Locks the rows in shard order, as every statement on several shards does, to avoid deadlocks. */
const lockedShards = `
  given as (select * from unnest($1::int2[], $2::int8[]) as given (shard, owner_epoch)),
  locked as (
    select shard_owner.shard from atoll.shard_owner join given using (shard, owner_epoch)
    order by shard_owner.shard for update of shard_owner
  )`;

/**
 * Writes one row, however many shards the process has. The row of an owner stays, because a takeover has to
 * lock it.
 */
const renewLease: Statement = {
  name: 'atoll_renew',
  text: `
    with expired as (
      delete from atoll.process where id <> $1 and last_seen < clock_timestamp() - interval '1 hour'
        and id not in (select owner from atoll.shard_owner)
    )
    insert into atoll.process (id, address, client_address, last_seen, shards, lease_until,
      protocol_version, oldest_protocol_version)
    values ($1, $2, nullif($3, ''), clock_timestamp(), $4::int2[], ${leaseEnd('$5')},
      ${ownProtocol.version}, ${ownProtocol.oldest})
    on conflict (id) do update set address = excluded.address, last_seen = excluded.last_seen,
      shards = excluded.shards, lease_until = excluded.lease_until`,
};

const releaseShards: Statement = {
  name: 'atoll_release',
  text: `
    with ${lockedShards}, stopped as (delete from atoll.process where id = $3)
    update atoll.shard_owner set lease_until = '-infinity'
    from locked join given using (shard)
    where shard_owner.shard = locked.shard and shard_owner.owner_epoch = given.owner_epoch`,
};

const countOneRenewal: Statement = {
  name: 'atoll_count_renewal',
  text: `
    update atoll.region_identity
    set renewals = renewals + case when server_started_at = pg_postmaster_start_time() then 1 else 0 end
    where actor = $1 and ${statesProtocol}
    returning renewals, server_started_at = pg_postmaster_start_time() and loss is null,
      extract(epoch from pg_postmaster_start_time())::text, ${protocolInUse}`,
};

const readDrained: Statement = {
  name: 'atoll_is_drained',
  text: `select 1 from atoll.setting where name = 'is_drained' and value = 'true'`,
};

const saveDrained: Statement = {
  name: 'atoll_set_drained',
  text: `
    insert into atoll.setting (name, value) values ('is_drained', $1::text)
    on conflict (name) do update set value = excluded.value`,
};

const saveShardActors: Statement = {
  name: 'atoll_save_actors',
  text: `
    update atoll.shard_owner set actors = $3::json where shard = $1::int2 and owner_epoch = $2::int8
    returning shard`,
};

const readStillOwned: Statement = {
  name: 'atoll_still_owned',
  text: `
    select shard_owner.shard from atoll.shard_owner
    join unnest($1::int2[], $2::int8[]) as given (shard, owner_epoch) using (shard, owner_epoch)`,
};

const readProcesses: Statement = {
  name: 'atoll_processes',
  text: `
    select id, address, client_address, greatest(0, extract(epoch from clock_timestamp() - last_seen) * 1000)
    from atoll.process order by id`,
};

const readProcessSecrets: Statement = {
  name: 'atoll_process_secrets',
  text: 'select secret from atoll.process_secret order by id',
};

export async function processSecrets(pool: StorePool): Promise<readonly Uint8Array[]> {
  return (await pool.run(readProcessSecrets)).map(([secret]) => secret as Buffer);
}

function shardArrays(shards: readonly OwnedShard[]): readonly [Buffer, Buffer] {
  return [int2Array(shards.map(({ shard }) => shard)), int8Array(shards.map(({ ownerEpoch }) => ownerEpoch))];
}

function shardSet(rows: readonly Row[]): ReadonlySet<number> {
  return new Set(rows.map(([shard]) => Number(shard)));
}

function ascending(shards: readonly number[]): readonly number[] {
  return [...shards].sort((a, b) => a - b);
}

export class PostgresOwnershipStore implements OwnershipStore {
  constructor(private readonly context: StoreContext) {}

  async takeOver(
    shard: number,
    process: Pick<ProcessRow, 'id' | 'address'>,
    leaseMillis: number,
  ): Promise<
    | { readonly kind: 'taken'; readonly ownerEpoch: number }
    | { readonly kind: 'held'; readonly by: ShardOwner }
  > {
    const [taken] = await this.context.brief.run(takeOverShard, [
      shard,
      process.id,
      process.address,
      leaseMillis,
    ]);
    if (taken !== undefined) return { kind: 'taken', ownerEpoch: Number(taken[0]) };
    const [holder] = await this.context.brief.run(readOwners, [shard, shard]);
    if (holder === undefined) throw new RangeError(`shard ${shard} does not exist in this region`);
    return { kind: 'held', by: readOwner(holder) };
  }

  async raiseOwnerEpoch(
    shard: number,
    ownerEpoch: number,
  ): Promise<{ readonly kind: 'kept'; readonly fence: Fence } | { readonly kind: 'lost' }> {
    const [row] = await this.context.brief.run(raiseEpoch, [shard, ownerEpoch]);
    return row === undefined ? { kind: 'lost' } : { kind: 'kept', fence: readFence(row) };
  }

  async renew(
    { id, address, clientAddress = '' }: Omit<ProcessRow, 'ageMillis'>,
    shards: readonly OwnedShard[],
    leaseMillis: number,
  ): Promise<readonly number[]> {
    const numbers = shards.map(({ shard }) => shard);
    await this.context.brief.run(renewLease, [id, address, clientAddress, int2Array(numbers), leaseMillis]);
    // A statement of its own, to see a takeover for which the renewal has waited.
    const renewed = new Set(await this.stillOwned(shards));
    return ascending(numbers.filter((shard) => !renewed.has(shard)));
  }

  async countRenewal(): ReturnType<OwnershipStore['countRenewal']> {
    const [row] = await this.context.brief.run(countOneRenewal, [this.context.identity.actor]);
    return (
      row && {
        renewals: Number(row[0]),
        isServerChecked: row[1] === true,
        serverStart: row[2] as string,
        protocolInUse: Number(row[3]),
      }
    );
  }

  async release(shards: readonly OwnedShard[], stoppedProcess?: string): Promise<void> {
    await this.context.brief.run(releaseShards, [...shardArrays(shards), stoppedProcess ?? null]);
  }

  async stillOwned(shards: readonly OwnedShard[]): Promise<readonly number[]> {
    const owned = shardSet(await this.context.brief.run(readStillOwned, shardArrays(shards)));
    return ascending(shards.map(({ shard }) => shard).filter((shard) => owned.has(shard)));
  }

  /** Does not wait for a lost database to return: the health of the region depends on the answer. */
  async owners(): Promise<readonly ShardOwner[]> {
    const { brief, identity } = this.context;
    return (await brief.run(readOwners, [0, identity.shards - 1], 0)).map(readOwner);
  }

  async processes(): Promise<readonly ProcessRow[]> {
    return (await this.context.brief.run(readProcesses)).map(([id, address, clientAddress, ageMillis]) => ({
      id: id as string,
      address: address as string,
      clientAddress: (clientAddress as string | null) ?? undefined,
      ageMillis: Number(ageMillis),
    }));
  }

  async saveActors(shard: number, ownerEpoch: number, actors: ShardActors): Promise<boolean> {
    const rows = await this.context.brief.run(saveShardActors, [shard, ownerEpoch, writeActors(actors)]);
    return rows.length > 0;
  }

  async isDrained(): Promise<boolean> {
    return (await this.context.reads.run(readDrained)).length > 0;
  }

  async setDrained(isDrained: boolean): Promise<void> {
    await this.context.brief.run(saveDrained, [String(isDrained)]);
  }
}
