import { ownProtocol } from '@atoll/engine/ports/own-protocol.js';
import type { ProtocolStore, StoredProtocol } from '@atoll/engine/ports/stores/protocol-store.js';
import type { Statement } from '../protocol/binary-query.js';
import type { StoreContext } from './store-context.js';

/** An earlier build compares this column with its own version when it starts. */
export const protocolInUse = '(select max(oldest_protocol_version) from atoll.migration)';

/** A condition that is always true. It states the version for the triggers `skip_if_outdated`. */
export const statesProtocol = `set_config('atoll.protocol_version', '${ownProtocol.version}', true) <> ''`;

const isSwitched = '(select bool_or(is_switched) from atoll.migration)';

const readProtocol: Statement = { name: 'atoll_protocol', text: `select ${protocolInUse}, ${isSwitched}` };

const findOlderProcess: Statement = {
  name: 'atoll_older_process',
  text: `
    select 1 from atoll.process
    where protocol_version < $1::int4 and last_seen > clock_timestamp() - $2::float8 * interval '1 millisecond'
    limit 1`,
};

/**
 * The locks order the switch with each takeover. An earlier takeover shows in `locked`, and the trigger skips
 * a later one. A raised epoch fails all further commits of the owner.
 */
const switchProtocol: Statement = {
  name: 'atoll_switch_protocol',
  text: `
    with locked as (
      select shard, owner from atoll.shard_owner
      where (${protocolInUse}, ${isSwitched}) < ($1::int4, true) order by shard for update
    ), fenced as (
      update atoll.shard_owner
      set owner = '', owner_address = '', owner_epoch = owner_epoch + 1, lease_until = '-infinity'
      where shard = any (array(
        select shard from locked where owner <> ''
          and not exists (select from atoll.process where id = locked.owner and protocol_version >= $1::int4)))
    )
    update atoll.migration set oldest_protocol_version = $1::int4, is_switched = true
    where (select count(*) from locked) > 0 and (oldest_protocol_version, is_switched) < ($1::int4, true)
    returning number`,
};

const lowerProtocol: Statement = {
  name: 'atoll_lower_protocol',
  text: `
    update atoll.migration set oldest_protocol_version = $1::int4
    where oldest_protocol_version > $1::int4 and not is_switched
      and not exists (select from atoll.shard_owner where last_seq > 0)
      and not exists (select from atoll.region_identity, atoll.cursor where is_confirmed and stored > 0)`,
};

export class PostgresProtocolStore implements ProtocolStore {
  constructor(private readonly context: StoreContext) {}

  async read(): Promise<StoredProtocol> {
    const [row] = await this.context.brief.run(readProtocol);
    return { inUse: Number(row?.[0]), isSwitched: row?.[1] === true };
  }

  async hasProcessBelow(version: number, ageMillisMax: number): Promise<boolean> {
    return (await this.context.brief.run(findOlderProcess, [version, ageMillisMax])).length > 0;
  }

  async switchTo(version: number): Promise<boolean> {
    return (await this.context.brief.run(switchProtocol, [version])).length > 0;
  }

  async lowerTo(version: number): Promise<void> {
    await this.context.brief.run(lowerProtocol, [version]);
  }
}
