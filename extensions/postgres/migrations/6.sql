-- Schema 6 of starlings-postgres. It adds the rows of durable actors, the switch to them, and the cancellation of all reminders
-- of an actor. No build needs it to start. It can run twice, because 0.1.4 gives a copy of this schema the version 5.

-- 0 undecided, 1 embedded in the states, 2 rows.
alter table starlings.meta add column if not exists durable_format smallint not null default 1;

-- Messages and request IDs. The first byte of a key is the number of its `RowTable`.
create table if not exists starlings.durable_rows (
  key bytea primary key,
  value bytea not null
) with (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 5000, autovacuum_vacuum_cost_delay = 0);

-- With a cache, a later write on another connection could draw a lower position.
create sequence if not exists starlings.row_positions cache 1;

------------------------------------------------------------------------------------------------------------------- format

-- Refuses a build of schema 5 or earlier once the format is 2. Such a build does not set `starlings.client`, and reads
-- `oldest_client` only every few seconds.
create or replace function starlings.fence_old_client() returns void language plpgsql as $$
begin
  if current_setting('starlings.client', true) <> '' then
    return;
  end if;
  -- Either the switch waits for this transaction, or this transaction sees the switch. The number is the ASCII text "starrows".
  perform pg_advisory_xact_lock_shared(8319381555834222451);
  if current_setting('transaction_isolation') <> 'read committed' then
    -- This fails if the snapshot is older than the switch.
    perform from starlings.meta for share;
  end if;
  if exists (select from starlings.meta where durable_format >= 2) then
    raise exception 'durable messages are stored as rows, which are too new for this build: upgrade this node';
  end if;
end $$;

create or replace function starlings.raise_durable_format(_format smallint) returns void
language plpgsql set lock_timeout = '2s' as $$
begin
  if _format >= 2 then
    -- The switch cannot be undone, so a user whose rights date from an earlier schema must fail here.
    perform nextval('starlings.row_positions');
    delete from starlings.durable_rows where false;
    perform pg_advisory_xact_lock(8319381555834222451);
  end if;
  update starlings.meta set
    durable_format = greatest(durable_format, _format),
    oldest_client = greatest(oldest_client, case when _format >= 2 then 6 end);
end $$;

-- Sets the format of a store whose origin is unknown. A store that no node has used counts as new.
create or replace function starlings.infer_durable_format() returns void language plpgsql as $$
begin
  if exists (select from starlings.durable_rows) then
    perform starlings.raise_durable_format(2::smallint);
  elsif not exists (
    select from starlings.states union all select from starlings.queues union all select from starlings.sessions
  ) then
    update starlings.meta set durable_format = 0 where durable_format = 1;
  end if;
end $$;

-- Reads one entry of the index for each kind.
create or replace function starlings.kinds() returns setof bytea
language plpgsql set lock_timeout = '2s' set enable_seqscan = off set jit = off as $$
declare
  latest bytea := (select kind from starlings.states order by kind limit 1);
begin
  perform starlings.require_primary();
  while latest is not null loop
    return next latest;
    latest := (select kind from starlings.states where kind > latest order by kind limit 1);
  end loop;
end $$;

--------------------------------------------------------------------------------------------------------------------- rows

-- The table is often nearly empty when it is analyzed, so these functions leave the planner no choice but the index.

-- An action is 'take', 'delete', 'update', 'put' or 'append'.
create or replace function starlings.change_rows(_actions text[], _keys bytea[], _values bytea[]) returns void language plpgsql
set lock_timeout = '200ms' set enable_seqscan = off set enable_bitmapscan = off set plan_cache_mode = force_generic_plan
set jit = off as $$
declare
  change record;
  drawn bytea;
begin
  -- In the order of the keys, so that two requests cannot deadlock.
  for change in
    select * from unnest(_actions, _keys, _values) it (action, key, value) where action <> 'append' order by key
  loop
    case change.action
    when 'take', 'delete' then
      delete from starlings.durable_rows where key = change.key;
      if not found and change.action = 'take' then
        raise exception 'the row has been taken' using errcode = 'SL005';
      end if;
    when 'update' then
      update starlings.durable_rows set value = change.value where key = change.key;
    when 'put' then
      insert into starlings.durable_rows values (change.key, change.value)
      on conflict (key) do update set value = excluded.value;
    end case;
  end loop;

  if 'append' = any (_actions) then
    drawn := int8send(nextval('starlings.row_positions'));
    insert into starlings.durable_rows select key || drawn || int4send(number::integer - 1), value
    from unnest(_actions, _keys, _values) with ordinality it (action, key, value, number) where action = 'append';
  end if;

  if pg_current_xact_id_if_assigned() is null then
    perform starlings.await_replication();
  end if;
end $$;

-- Stops after `_count` rows or about 4 MiB, and then adds a row of nulls if more rows follow.
-- The function is stable, so all its queries use one snapshot.
create or replace function starlings.read_rows(_froms bytea[], _tos bytea[], _count bigint)
returns setof starlings.durable_rows language plpgsql stable
set lock_timeout = '2s' set enable_seqscan = off set enable_bitmapscan = off set plan_cache_mode = force_generic_plan
set jit = off as $$
declare
  stored starlings.durable_rows;
  bytes bigint := 0;
begin
  perform starlings.require_primary();
  for number in 1..cardinality(_froms) loop
    for stored in
      select * from starlings.durable_rows where key >= _froms[number] and key < _tos[number] order by key limit _count + 1
    loop
      if _count = 0 or bytes >= 4194304 then
        return next null;
        return;
      end if;
      return next stored;
      _count := _count - 1;
      bytes := bytes + octet_length(stored.key) + octet_length(stored.value);
    end loop;
  end loop;
end $$;

create or replace function starlings.measure_rows(_from bytea, _to bytea, out len bigint, out bytes bigint) language plpgsql
set lock_timeout = '2s' set enable_seqscan = off set enable_bitmapscan = off set plan_cache_mode = force_generic_plan
set jit = off as $$
begin
  perform starlings.require_primary();
  select count(*), coalesce(sum(octet_length(key) - 1 + octet_length(value)), 0) into len, bytes
  from starlings.durable_rows where key >= _from and key < _to;
end $$;

-------------------------------------------------------------------------------------------------------------- saved state

-- As in schema 1, except for the fence.
create or replace function starlings.take_state_over(_kind bytea, _key bytea, _before bigint, _after bigint)
returns setof starlings.states language plpgsql set lock_timeout = '200ms' as $$
begin
  perform starlings.fence_old_client();
  if _before is null then
    insert into starlings.states values (_kind, _key, _after, 0) on conflict do nothing;
  else
    update starlings.states set owner = _after, number = 0 where kind = _kind and key = _key and owner = _before;
  end if;
  return query select * from starlings.states where kind = _kind and key = _key;
end $$;

-- The change is 'save', 'keep', 'remove' or 'remove if empty'. Returns the owner that it has found.
create or replace function starlings.write_state_and_rows(
  _kind bytea, _key bytea, _owner bigint, _number bigint, _change text, _form bigint, _value bytea, _job_changes text[],
  _row_actions text[], _row_keys bytea[], _row_values bytea[], _deadline bigint
) returns bigint language plpgsql set lock_timeout = '200ms' as $$
declare
  has_rows boolean := cardinality(_row_actions) > 0;
  job_change text;
begin
  perform starlings.fence_old_client();
  if _change in ('save', 'keep') then
    update starlings.states set number = _number, form = coalesce(_form, form), value = coalesce(_value, value)
    where kind = _kind and key = _key and owner = _owner and number < _number;
  else
    delete from starlings.states
    where kind = _kind and key = _key and owner = _owner and number < _number and (_change = 'remove' or value is null);
    if not found and has_rows then
      -- The state stays, and its number keeps a repeated write from changing the rows again.
      update starlings.states set number = _number where kind = _kind and key = _key and owner = _owner and number < _number;
    end if;
  end if;
  if not found then
    perform starlings.await_replication();
    return (select owner from starlings.states where kind = _kind and key = _key);
  end if;

  if has_rows then
    perform starlings.change_rows(_row_actions, _row_keys, _row_values);
  end if;
  foreach job_change in array _job_changes loop
    perform starlings.change_queue(job_change);
    perform starlings.require_before(_deadline);
  end loop;
  return _owner;
end $$;

-- As in schema 1, except for the fence.
create or replace function starlings.write_state(
  _kind bytea, _key bytea, _owner bigint, _number bigint, _change text, _form bigint, _value bytea,
  _job_changes text[], _deadline bigint
) returns bigint language plpgsql as $$
begin
  return starlings.write_state_and_rows(
    _kind, _key, _owner, _number, _change, _form, _value, _job_changes, '{}', '{}', '{}', _deadline);
end $$;

--------------------------------------------------------------------------------------------------------------------- jobs

-- As in schema 3, except that it adds 'cancel range', which cancels each job whose key is within a range.
create or replace function starlings.change_queue(_change text) returns text language plpgsql set enable_seqscan = off set jit = off as $$
declare
  change jsonb := _change::jsonb;
  _queue text := change->>'queue';
  _id bytea := decode(change->>'id', 'hex');
  is_done boolean := true;
  attempt_millis bigint;
begin
  case change->>'change'
  when 'add' then
    return encode(starlings.add_job(_queue, change), 'hex');
  when 'cancel' then
    is_done := starlings.cancel_job(_queue, _id, decode(change->>'key', 'hex'));
  when 'cancel range' then
    perform starlings.cancel_job(_queue, null, key) from starlings.jobs
    where queue = _queue and has_key and key >= decode(change->>'from', 'hex') and key < decode(change->>'to', 'hex');
  when 'retry' then
    is_done := starlings.retry_job(_queue, _id);
  when 'finish' then
    update starlings.jobs set decision = 1, has_key = has_key and schedule is not null, revision = revision + 1
    where id = _id and attempt = (change->>'attempt')::bigint and worker is not null and decision is null
      and (change->>'token' is null or coalesce(token, 0) = (change->>'token')::bigint)
    returning timeout_ms into attempt_millis;
    if not found then
      raise exception 'the job has been finished, cancelled or given to another worker' using errcode = 'SL002';
    end if;
    -- A worker that has vanished must not keep the job from being retried.
    perform starlings.limit_idle_time(attempt_millis);
  when 'pause' then
    insert into starlings.queues (name, is_paused) values (_queue, (change->>'is_paused')::boolean)
    on conflict (name) do update set is_paused = excluded.is_paused;
  end case;
  if not is_done then
    perform starlings.await_replication();
  end if;
  return case when is_done then 'done' else 'nothing' end;
end $$;

select starlings.infer_durable_format();
update starlings.meta set version = 6;
