-- Schema 3 of starlings-postgres. Each claim of a job stores a token, which tells its attempt from those of an earlier job
-- with the same id. A dispatcher passes over any number of locked jobs, and stores the outcomes that it cannot apply to them.

-- No order suits all callers: `commit_step` locks `queues` first, and `delete_done_jobs` locks `jobs` first. A `lock_timeout`
-- below `deadlock_timeout`, which `migrate` sets, makes the migration give way to them.
lock table starlings.queues, starlings.jobs;

-- Null until the first claim. `add_job` leaves it out.
alter table starlings.jobs add column token bigint;

-- The encoded outcomes of the attempts whose jobs were locked. Only the dispatcher writes them.
alter table starlings.queues add column deferred bytea[];

-- As in schema 1, except that 'finish' also compares the token. Older builds send none, and get the same results as before.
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

-- Reads what a dispatcher needs for a step. The arrays that begin with "ready" describe the first due jobs that are not locked.
-- Only locking a row tells whether another transaction has locked it, and that is a write. But a row whose `xmax` is 0 has
-- never been locked, which is true of nearly all waiting jobs.
--
-- A lane is the due jobs of one function and priority. `_locked` is a JSON object that has, for each function and priority,
-- the due time and id of the last of the locked jobs with which the lane begins, or null. The lane is read from there on.
-- If a wanted function is missing from the object, it is added, and `locked` returns the new object.
create function starlings.read_step(
  _queue text, _functions text[], _counts integer[], _dead_micros bigint, _locked text,
  out clock bigint, out server_run text, out head bytea, out requests bigint, out is_paused boolean,
  out has_expired boolean, out cancelled bytea[],
  out ready_functions bigint[], out ready_priorities smallint[], out ready_dues bigint[], out ready_ids bytea[],
  out ready_sizes integer[], out locked text
) language plpgsql
set enable_seqscan = off set enable_bitmapscan = off set plan_cache_mode = force_generic_plan set jit = off
set lock_timeout = '2s' as $$
declare
  known jsonb := _locked::jsonb;
begin
  perform starlings.require_primary();
  -- The locks end with this statement, so its commit need not wait for the disk.
  set local synchronous_commit = off;
  clock := starlings.micros();
  server_run := starlings.server_run();
  select it.head, it.requests, it.is_paused into head, requests, is_paused from starlings.queues it where name = _queue;
  has_expired := exists (select from starlings.jobs where queue = _queue and state = 2 and due < clock - _dead_micros);
  cancelled := array(select id from starlings.jobs where queue = _queue and decision = 2);
  if is_paused then
    return;
  end if;
  if not known ?& _functions then
    -- One statement, so that a job which is added meanwhile is not taken for a locked one.
    select known || jsonb_object_agg(wanted.function, (
      select jsonb_agg((
        select jsonb_build_array(due, encode(id, 'hex')) from starlings.jobs
        where state = 0 and queue = _queue and function = wanted.function collate "C" and priority = lane.priority
          and (due, id) < (coalesce(free.due, clock + 1), coalesce(free.id, ''))
        order by due desc, id desc limit 1
      ) order by lane.priority)
      from unnest('{0, 1, 2}'::smallint[]) lane (priority) left join lateral (
        select due, id from starlings.jobs it
        where state = 0 and queue = _queue and function = wanted.function collate "C" and priority = lane.priority and due <= clock
          and (xmax = '0' or exists (select from starlings.jobs same where same.ctid = it.ctid for update skip locked))
        order by due, id limit 1
      ) free on true))
    into known from unnest(_functions) wanted (function) where not known ? wanted.function;
    locked := known::text;
  end if;
  select array_agg(wanted.number), array_agg(job.priority), array_agg(job.due), array_agg(job.id), array_agg(job.size)
  into ready_functions, ready_priorities, ready_dues, ready_ids, ready_sizes
  from unnest(_functions, _counts) with ordinality wanted (function, count, number),
    unnest('{2, 1, 0}'::smallint[]) lane (priority),
    lateral (
      select priority, due, id, octet_length(args) size from starlings.jobs it
      where state = 0 and queue = _queue and function = wanted.function collate "C" and priority = lane.priority and due <= clock
        and (due, id) > (
          coalesce((known -> wanted.function -> lane.priority ->> 0)::bigint, -1),
          coalesce(decode(known -> wanted.function -> lane.priority ->> 1, 'hex'), ''))
        and (xmax = '0' or exists (select from starlings.jobs same where same.ctid = it.ctid for update skip locked))
      order by due, id limit wanted.count
    ) job;
end $$;

-- Deletes the jobs of attempts that have succeeded, and returns those that are still running: cron jobs, and locked ones.
-- A job whose running attempt has succeeded may be deleted by any dispatcher, so the queue's head is not checked.
create function starlings.delete_succeeded_jobs(_ids bytea[], _tokens bigint[])
returns setof bytea language plpgsql
set lock_timeout = '2s' set enable_seqscan = off set enable_bitmapscan = off set plan_cache_mode = force_generic_plan
set jit = off as $$
declare
  count bigint;
begin
  delete from starlings.jobs where ctid = any (array(
    select job.ctid from unnest(_ids, _tokens) done (id, token), lateral (
      select ctid from starlings.jobs
      where id = done.id and coalesce(token, 0) = done.token and worker is not null and schedule is null
      for update skip locked
    ) job));
  get diagnostics count = row_count;
  if count < cardinality(_ids) then
    perform starlings.await_replication();
    return query select id from starlings.jobs where id = any (_ids) and worker is not null;
  end if;
end $$;

-- Commits a step. Returns the jobs that it has claimed, and those whose outcomes it could not record.
-- It waits for no job's row, so a program's open transaction cannot stall the queue.
-- `_after` has the new head for no claim, for one claim, and so on, as far as they differ.
-- `_first_dues` and `_first_ids` say where `read_step` has found the first job of each lane that is not locked.
create function starlings.write_step(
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
      due = case when schedule is null then due else greatest(due, clock) end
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

update starlings.meta set version = 3;
