import { createHash } from 'node:crypto';
import { databaseSchema } from './database-schema.js';
import { purgeSchema } from './purge-schema.js';
import { totalsSchema } from './totals-schema.js';

/**
 * One step of the database schema. After a release a step never changes; a later step changes what it
 * created.
 */
export interface Migration {
  readonly number: number;
  readonly name: string;
  readonly sql: string;
}

/**
 * A process checks the protocol version of the database only when it starts. One that was paused during the
 * switch would continue afterwards, so the database stops it. Its takeovers change no row. Neither does its
 * count of renewals, and the process then restarts as if its database had been replaced.
 *
 * A statement states its version in a setting of its transaction. Those of version 1 have none.
 */
const protocolSwitch = `
alter table atoll.migration add is_switched boolean not null default false;

create function atoll.skip_if_outdated() returns trigger language plpgsql as $$
begin
  if coalesce(nullif(current_setting('atoll.protocol_version', true), ''), '1')::integer
     < (select max(oldest_protocol_version) from atoll.migration) then return null; end if;
  return new;
end $$;

create trigger skip_if_outdated before update of renewals on atoll.region_identity
  for each row when (new.renewals > old.renewals) execute function atoll.skip_if_outdated();
create trigger skip_if_outdated before update of owner on atoll.shard_owner
  for each row when (new.owner <> '') execute function atoll.skip_if_outdated();
`;

/**
 * Processes of the version before keep running during and after a step: see "Frozen formats" in
 * CONTRIBUTING.md.
 */
export const migrations: readonly Migration[] = [
  { number: 1, name: 'initial schema', sql: databaseSchema },
  { number: 2, name: 'protocol switch', sql: protocolSwitch },
  { number: 3, name: 'purge', sql: purgeSchema },
  // The row of this step raises the protocol version of a database to at least 2, see `migrate`.
  { number: 4, name: 'protocol 3', sql: '' },
  { number: 5, name: 'totals', sql: totalsSchema },
];

/**
 * The name under which the database records an applied step. It has a hash of the SQL, so it differs if the
 * step was changed later.
 */
export function recordedName({ name, sql }: Migration): string {
  return `${name} (${createHash('sha256').update(sql).digest('hex').slice(0, 12)})`;
}
