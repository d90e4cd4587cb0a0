/** The migration that adds the totals of indexes: see `indexes/totals-sql.ts`. Its SQL never changes. */
export const totalsSchema = `
create table atoll.index_total (
  count bigint not null,
  shard smallint not null,
  -- atoll.group_key
  key bytea not null,
  sums numeric[] not null,
  primary key (key, shard)
) with (fillfactor = 70);

-- Statistics would keep the amounts of erased entities.
alter table atoll.index_total alter key set statistics 0, alter sums set statistics 0;

-- See indexes/recounts.ts.
alter table atoll.entity_index
  add has_totals boolean not null default false,
  add has_doubtful_totals boolean not null default false,
  add recount text;

-- Anything but a number counts as 0: no value may fail a commit.
create function atoll.amount(value jsonb) returns numeric language sql immutable parallel safe
return case jsonb_typeof(value) when 'number' then value::numeric else 0 end;

-- An earlier build that changes an index also rewrites the trigger of its type, without the totals. It can do
-- that even after the switch, if it was paused.
create function atoll.doubt_totals() returns trigger language plpgsql as $$
begin
  update atoll.entity_index set has_doubtful_totals = true, recount = 'due' where type = new.type and has_totals;
  return null;
end $$;

create trigger doubt_totals after insert or update of hash on atoll.entity_index for each row
  when (current_setting('atoll.writes_totals', true) is distinct from 'on') execute function atoll.doubt_totals();
`;
