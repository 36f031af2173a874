-- Schema 4 of starlings-postgres. It notices more kinds of restore, and corrects the due times of retries.

-- A restore of only the data must not add a second row.
delete from starlings.meta where store_id <> (select store_id from starlings.meta order by epoch desc limit 1);
create unique index if not exists meta_has_one_row on starlings.meta ((true));

-- The migration itself ends no locks.
update starlings.boot set server_run = server_run || '/' || pg_relation_filepath('starlings.boot')
where server_run = starlings.server_run();

-- Changes when the server restarts, is replaced by a standby, or is restored from a dump. The path of the file also changes if
-- the database is created from a template, or if its tables are truncated for a restore.
create or replace function starlings.server_run() returns text language sql stable as $$
  select extract(epoch from pg_postmaster_start_time()) || '/' || 'starlings.meta'::regclass::oid
    || '/' || pg_relation_filepath('starlings.boot')
$$;

-- As in schema 1, except that a dead job is due from now, and not from the time of its death.
create or replace function starlings.retry_job(_queue text, _id bytea) returns boolean language plpgsql as $$
begin
  update starlings.jobs set
    failures = case when state = 2 then 0 else failures end,
    due = case when state = 2 then starlings.micros() else least(due, starlings.micros()) end,
    state = 0, is_delayed = false, revision = revision + 1
  where id = _id and queue = _queue and worker is null;
  if not found then
    return false;
  end if;
  begin
    update starlings.jobs set has_key = true where id = _id and key is not null and not has_key;
  exception when unique_violation then
    -- Another job has the key by now, so this one continues without it.
    update starlings.jobs set key = null, schedule = null, zone = null where id = _id;
  end;
  return true;
end $$;

-- As in schema 3, except that only the first attempt of a run of a cron job covers the occurrences that were missed.
create or replace function starlings.write_step(
  _queue text, _before bytea, _after bytea[], _outcomes text,
  _functions text[], _priorities smallint[], _workers bytea[], _counts integer[], _token bigint,
  _dead_max integer, _dead_micros bigint, _first_dues bigint[], _first_ids bytea[]
) returns setof starlings.jobs language plpgsql
set lock_timeout = '2s' set enable_seqscan = off set enable_bitmapscan = off set plan_cache_mode = force_generic_plan
set jit = off as $$
declare
  clock bigint := starlings.micros();
  is_paused_now boolean;
  count bigint;
  claim_count integer := 0;
  new_head bytea;
  outcome record;
  lane record;
begin
  select is_paused into is_paused_now from starlings.queues where name = _queue and head = _before for no key update;
  if not found then
    raise exception 'the queue has another dispatcher' using errcode = 'SL003';
  end if;

  for outcome in select decode(it.id, 'hex') job, it.* from jsonb_to_recordset(_outcomes::jsonb) it (
    id text, revision bigint, state smallint, due bigint, is_delayed boolean, failures bigint, runs bigint, error text
  ) loop
    perform from starlings.jobs where id = outcome.job and revision = outcome.revision and worker is not null
    for update skip locked;
    if not found then
      return query select * from starlings.jobs where id = outcome.job;
    elsif outcome.state is null then
      delete from starlings.jobs where id = outcome.job;
    else
      update starlings.jobs set
        state = outcome.state, due = outcome.due, is_delayed = outcome.is_delayed, failures = outcome.failures,
        runs = outcome.runs, error = decode(outcome.error, 'hex'), worker = null, decision = null,
        has_key = has_key and outcome.state = 0, revision = revision + 1
      where id = outcome.job;
    end if;
  end loop;

  if _dead_max is not null then
    delete from starlings.jobs where id = any (array(
      select id from starlings.jobs where worker is null and state + 0 = 2 and id = any (array(
        (select id from starlings.jobs where queue = _queue and state = 2 order by due desc offset _dead_max limit 1024)
        union all
        (select id from starlings.jobs where queue = _queue and state = 2 and due < clock - _dead_micros limit 1024)))
      for update skip locked));
  end if;

  for lane in
    select * from unnest(_functions, _priorities, _workers, _counts, _first_dues, _first_ids)
      it (function, priority, worker, count, due, id)
    where not is_paused_now
  loop
    return query update starlings.jobs set
      state = 1, worker = lane.worker, token = _token, attempt = (attempt + 1) % 4294967296, revision = revision + 1,
      due = case when schedule is not null and is_delayed and failures = 0 then greatest(due, clock) else due end
    where ctid = any (array(
      select ctid from starlings.jobs
      where state = 0 and queue = _queue and function = lane.function collate "C" and priority = lane.priority and due <= clock
        and (due, id) >= (lane.due, lane.id)
      order by due, id limit lane.count for update skip locked))
    returning *;
    get diagnostics count = row_count;
    claim_count := claim_count + count;
  end loop;

  new_head := _after[least(claim_count + 1, cardinality(_after))];
  if new_head <> _before then
    update starlings.queues set head = new_head where name = _queue;
  end if;
end $$;

update starlings.meta set version = 4;
